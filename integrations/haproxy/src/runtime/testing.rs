//! Servers for HAProxy, and clients that count failed requests.

use std::io;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed};
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpSocket, TcpStream};
use tokio::task::JoinSet;
use tokio::time::timeout;

/// How long a client waits for a response.
const LIMIT: Duration = Duration::from_secs(20);

/// The path at which an origin closes the connection instead of responding.
pub const CRASH: &str = "/crash";

/// A server behind HAProxy. It ends when it is dropped, as a container that is stopped.
pub struct Origin {
    address: SocketAddr,
    seen: Arc<Seen>,
    /// Reserves the port until it listens.
    reserved: Option<TcpSocket>,
    _tasks: JoinSet<()>,
}

/// What an origin has received.
#[derive(Default)]
struct Seen {
    requests: AtomicUsize,
    connections: AtomicUsize,
    last: Mutex<Vec<u8>>,
}

impl Origin {
    pub async fn start() -> Origin {
        Origin::reserve().await.listen().await
    }

    /// Does not accept connections yet.
    pub async fn reserve() -> Origin {
        let socket = TcpSocket::new_v4().unwrap();
        socket.bind("127.0.0.1:0".parse().unwrap()).unwrap();
        let address = socket.local_addr().unwrap();
        Origin { address, seen: Arc::default(), reserved: Some(socket), _tasks: JoinSet::new() }
    }

    pub async fn listen(mut self) -> Origin {
        let listener = self.reserved.take().unwrap().listen(1024).unwrap();
        self._tasks.spawn(serve(listener, Arc::clone(&self.seen)));
        self
    }

    pub fn address(&self) -> SocketAddr {
        self.address
    }

    pub fn port(&self) -> u16 {
        self.address.port()
    }

    /// Its name in HAProxy.
    pub fn name(&self) -> String {
        format!("s{}", self.port())
    }

    pub fn requests(&self) -> usize {
        self.seen.requests.load(Relaxed)
    }

    /// How many connections have carried a request.
    pub fn connections(&self) -> usize {
        self.seen.connections.load(Relaxed)
    }

    /// The request line and the headers of the last request, in lower case.
    pub fn last_request(&self) -> String {
        String::from_utf8_lossy(&self.seen.last.lock().unwrap()).to_lowercase()
    }
}

async fn serve(listener: TcpListener, seen: Arc<Seen>) {
    let mut connections = JoinSet::new();
    while let Ok((mut connection, _)) = listener.accept().await {
        let seen = Arc::clone(&seen);
        connections.spawn(async move {
            let mut is_first = true;
            while let Some(head) = read_head(&mut connection).await.ok().filter(|it| !it.is_empty())
            {
                if std::mem::take(&mut is_first) {
                    seen.connections.fetch_add(1, Relaxed);
                }
                let crashes = head.split(|byte| *byte == b' ').nth(1) == Some(CRASH.as_bytes());
                *seen.last.lock().unwrap() = head;
                seen.requests.fetch_add(1, Relaxed);

                let response = b"HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nok";
                if crashes || connection.write_all(response).await.is_err() {
                    break;
                }
            }
        });
    }
}

/// Reads until an empty line.
pub async fn read_head(connection: &mut TcpStream) -> io::Result<Vec<u8>> {
    let mut head = Vec::new();
    while !head.ends_with(b"\r\n\r\n") {
        match connection.read_u8().await {
            Ok(byte) => head.push(byte),
            Err(_) if head.is_empty() => break,
            Err(error) => return Err(error),
        }
    }
    Ok(head)
}

/// Clients that send one request after the other on connections that stay open.
pub struct Load {
    ends: Arc<AtomicBool>,
    requests: Arc<AtomicUsize>,
    failures: Arc<Mutex<Vec<String>>>,
    clients: JoinSet<()>,
}

impl Load {
    pub fn start(port: u16, clients: usize) -> Load {
        let mut load = Load {
            ends: Arc::default(),
            requests: Arc::default(),
            failures: Arc::default(),
            clients: JoinSet::new(),
        };
        for _ in 0..clients {
            let ends = Arc::clone(&load.ends);
            let requests = Arc::clone(&load.requests);
            let failures = Arc::clone(&load.failures);
            load.clients.spawn(async move {
                let mut connection = None;
                while !ends.load(Relaxed) {
                    let request = timeout(LIMIT, request(port, &mut connection)).await;
                    let no_response = |_| Err("no response".to_owned());
                    if let Err(error) = request.unwrap_or_else(no_response) {
                        failures.lock().unwrap().push(error);
                        connection = None;
                    }
                    requests.fetch_add(1, Relaxed);
                }
            });
        }
        load
    }

    /// Waits for more requests.
    pub async fn wait_for(&self, more: usize) {
        let until = self.requests.load(Relaxed) + more;
        while self.requests.load(Relaxed) < until {
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
    }

    /// The number of requests, and why some have failed.
    pub async fn end(mut self) -> (usize, Vec<String>) {
        self.ends.store(true, Relaxed);
        while self.clients.join_next().await.is_some() {}
        (self.requests.load(Relaxed), std::mem::take(&mut self.failures.lock().unwrap()))
    }
}

async fn request(port: u16, open: &mut Option<TcpStream>) -> Result<(), String> {
    let connection = match open {
        Some(connection) => connection,
        None => {
            let new = TcpStream::connect(("127.0.0.1", port)).await;
            open.insert(new.map_err(|error| format!("connect: {error}"))?)
        }
    };
    let sent = connection.write_all(b"GET / HTTP/1.1\r\nHost: a\r\n\r\n").await;
    sent.map_err(|error| format!("send: {error}"))?;
    let head = read_head(connection).await.map_err(|error| format!("receive: {error}"))?;
    let head = String::from_utf8_lossy(&head).into_owned();
    if !head.starts_with("HTTP/1.1 200") {
        return Err(format!("response: {head:?}"));
    }
    let mut body = [0; 2];
    connection.read_exact(&mut body).await.map_err(|error| format!("body: {error}"))?;
    if head.to_lowercase().contains("\r\nconnection: close\r\n") {
        *open = None;
    }
    Ok(())
}
