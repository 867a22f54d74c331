//! The clients and the endpoint. A client's first byte selects a short response or an endless one.

use std::io::{Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::os::fd::AsRawFd;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};

use super::Load;

/// The kinds of traffic, each with its unit.
pub const LOADS: [(&str, Load); 2] = [("MB", download), ("connection", connections)];

const TIMEOUT: Duration = Duration::from_secs(5);
/// How many clients connect at the same time, and how many threads of the endpoint accept.
const CLIENTS: usize = 8;
const CHUNK_BYTES: usize = 256 << 10;
const SHORT: u8 = b's';
const ENDLESS: u8 = b'e';
const RESPONSE: [u8; 100] = [b'r'; 100];

/// A server that ends when it is dropped.
pub struct Endpoint {
    /// Where it listens.
    pub address: SocketAddr,
    listener: Arc<TcpListener>,
}

impl Endpoint {
    /// Listens on a free port of `ip`.
    pub fn start(ip: &str) -> Result<Self> {
        let listener = Arc::new(TcpListener::bind((ip, 0)).context("bind the endpoint")?);
        for _ in 0..CLIENTS {
            let listener = Arc::clone(&listener);
            std::thread::spawn(move || {
                while let Ok((stream, _)) = listener.accept() {
                    // Each download ends with an error.
                    drop(respond(stream));
                }
            });
        }
        Ok(Self { address: listener.local_addr()?, listener })
    }
}

impl Drop for Endpoint {
    fn drop(&mut self) {
        // It makes `accept` fail.
        let _ =
            nix::sys::socket::shutdown(self.listener.as_raw_fd(), nix::sys::socket::Shutdown::Read);
    }
}

fn respond(mut stream: TcpStream) -> std::io::Result<()> {
    let mut request = [0];
    stream.read_exact(&mut request)?;
    if request == [SHORT] {
        stream.write_all(&RESPONSE)?;
        // The client closes first, as most do.
        return stream.read(&mut request).map(drop);
    }
    let chunk = vec![b'r'; CHUNK_BYTES];
    loop {
        stream.write_all(&chunk)?;
    }
}

/// One connection with a short request and its response.
pub fn exchange(address: SocketAddr) -> Result<()> {
    request(address, SHORT)?.read_exact(&mut [0; RESPONSE.len()]).context("read a response")
}

fn request(address: SocketAddr, kind: u8) -> Result<TcpStream> {
    let mut stream = TcpStream::connect_timeout(&address, TIMEOUT).context("connect")?;
    stream.set_read_timeout(Some(TIMEOUT))?;
    stream.write_all(&[kind])?;
    Ok(stream)
}

/// Reads one stream for this time, and returns the megabytes.
fn download(address: SocketAddr, length: Duration) -> Result<u64> {
    let mut stream = request(address, ENDLESS)?;
    let mut quarter = vec![0; 250_000];

    let began = Instant::now();
    let mut megabytes = 0;
    while megabytes == 0 || began.elapsed() < length {
        for _ in 0..4 {
            stream.read_exact(&mut quarter).context("read the stream")?;
        }
        megabytes += 1;
    }
    Ok(megabytes)
}

/// Repeats [`exchange`] for this time, and returns how often.
fn connections(address: SocketAddr, length: Duration) -> Result<u64> {
    let began = Instant::now();
    let client = || {
        let mut count = 0;
        while count == 0 || began.elapsed() < length {
            exchange(address)?;
            count += 1;
        }
        Ok(count)
    };
    std::thread::scope(|scope| {
        let clients: Vec<_> = (0..CLIENTS).map(|_| scope.spawn(client)).collect();
        clients.into_iter().map(|client| client.join().expect("a client panicked")).sum()
    })
}
