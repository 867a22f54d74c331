//! A recursor that responds by a script.

use super::server::{Running, framed, serve, small_world};
use dns::{Config, Recursors};
use serde_json::Value;
use std::io::{Read, Write};
use std::net::{SocketAddr, TcpListener, UdpSocket};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;
use testkit::dns::read;

/// How long a recursor may be silent in these tests.
pub const TIMEOUT: Duration = Duration::from_millis(200);

/// A recursor that responds as scripted, and the queries that it received.
pub struct Upstream {
    pub address: SocketAddr,
    pub received: Arc<Mutex<Vec<Value>>>,
    stop: Arc<AtomicBool>,
}

/// What to send for a query; the flag is true over TCP.
type Script = dyn Fn(&[u8], bool) -> Vec<Vec<u8>> + Send + Sync;

impl Upstream {
    pub fn new(script: impl Fn(&[u8], bool) -> Vec<Vec<u8>> + Send + Sync + 'static) -> Upstream {
        let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
        let address = listener.local_addr().expect("bound");
        let socket = UdpSocket::bind(address).expect("the same port");
        socket.set_read_timeout(Some(Duration::from_millis(20))).expect("a limit");
        listener.set_nonblocking(true).expect("a socket");
        let received = Arc::<Mutex<Vec<Value>>>::default();
        let stop = Arc::<AtomicBool>::default();
        let log = Arc::clone(&received);
        let ended = Arc::clone(&stop);
        let script: Arc<Script> = Arc::new(script);
        std::thread::spawn(move || {
            let mut packet = [0; 4096];
            while !ended.load(Ordering::Relaxed) {
                if let Ok((length, from)) = socket.recv_from(&mut packet) {
                    log.lock().expect("a list").push(read(&packet[..length]));
                    let packet = packet[..length].to_vec();
                    let script = Arc::clone(&script);
                    let socket = socket.try_clone().expect("a socket");
                    // A recursor that waits receives further queries.
                    std::thread::spawn(move || {
                        for response in script(&packet, false) {
                            let _ = socket.send_to(&response, from);
                        }
                    });
                }
                if let Ok((mut stream, _)) = listener.accept() {
                    stream.set_nonblocking(false).expect("blocking");
                    let mut length = [0; 2];
                    stream.read_exact(&mut length).expect("a length");
                    let mut packet = vec![0; usize::from(u16::from_be_bytes(length))];
                    stream.read_exact(&mut packet).expect("a query");
                    log.lock().expect("a list").push(read(&packet));
                    for response in script(&packet, true) {
                        stream.write_all(&framed(&response)).expect("sent");
                    }
                }
            }
        });
        Upstream { address, received, stop }
    }

    /// One that has an address for all names.
    pub fn good() -> Upstream {
        Upstream::new(|query, _| vec![respond(query, 0, &[("192.0.2.1", 60)])])
    }

    /// The names that were queried, without the one that only shows whether the recursor is alive.
    pub fn names(&self) -> Vec<String> {
        let received = self.received.lock().expect("a list");
        let name = |query: &Value| query["question"][0][0].as_str().expect("a name").to_owned();
        received.iter().map(name).filter(|name| name != "localhost.").collect()
    }
}

impl Drop for Upstream {
    fn drop(&mut self) {
        self.stop.store(true, Ordering::Relaxed);
    }
}

/// The response to a query, with an RCODE and addresses with their TTLs.
pub fn respond(query: &[u8], code: u8, addresses: &[(&str, u32)]) -> Vec<u8> {
    let question = 12 + query[12..].iter().position(|byte| *byte == 0).expect("a name") + 5;
    let mut response = query[..question].to_vec();
    response[2] |= 0x80;
    response[3] = 0x80 | code;
    response[6..12].copy_from_slice(&[0, addresses.len() as u8, 0, 0, 0, 0]);
    for (address, ttl) in addresses {
        let (rtype, data) = match address.parse().expect("an address") {
            std::net::IpAddr::V4(v4) => (1, v4.octets().to_vec()),
            std::net::IpAddr::V6(v6) => (28, v6.octets().to_vec()),
        };
        response.extend([0xC0, 12, 0, rtype, 0, 1]);
        response.extend(ttl.to_be_bytes());
        response.extend([0, data.len() as u8]);
        response.extend(data);
    }
    response
}

pub fn config(recursors: &[&Upstream]) -> Config {
    let servers = recursors.iter().map(|recursor| recursor.address).collect();
    let recursors = Recursors { servers, timeout: TIMEOUT, ..Recursors::default() };
    Config { recursors, ..Config::default() }
}

pub fn serve_with(config: Config) -> Running {
    serve(small_world(config))
}

pub fn addresses(response: &Value) -> Vec<(&str, u64)> {
    let records = response["answer"].as_array().expect("records").iter();
    records
        .map(|record| {
            (record["rdata"].as_str().expect("text"), record["ttl"].as_u64().expect("a number"))
        })
        .collect()
}
