//! The stand-in HTTP server of tests and benchmarks. Each connection carries one request.
//!
//! A handler decides every byte of a response and when it is sent, so it can also play a peer that is broken or hangs.

use std::fmt::Display;
use std::io::{self, Write};
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::{Arc, mpsc};
use std::thread::JoinHandle;
use std::time::Duration;

use anyhow::{Context, Result};
use http::HeaderMap;
use http::header::{HeaderName, HeaderValue};
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::oneshot;
use tokio::task::JoinSet;
use url::Url;

/// Any free port of loopback.
pub const ANY_PORT: SocketAddr = SocketAddr::new(std::net::IpAddr::V4(Ipv4Addr::LOCALHOST), 0);

/// How long a [`Background`] server that ends still serves the connections that it has accepted.
const GRACE: Duration = Duration::from_secs(1);

/// A complete response. `status` is the status line without its version, and may be followed by lines with headers.
pub fn response(status: impl Display, body: impl AsRef<[u8]>) -> Vec<u8> {
    let body = body.as_ref();
    let length = body.len();
    let head =
        format!("HTTP/1.1 {status}\r\nContent-Length: {length}\r\nConnection: close\r\n\r\n");

    [head.as_bytes(), body].concat()
}

/// A server on the runtime of an asynchronous test. It ends when this is dropped, with all connections.
pub struct StandIn {
    /// Where it listens.
    pub url: Url,
    _serving: JoinSet<()>,
}

impl StandIn {
    /// Serves each request with the handler.
    pub async fn start<F: Future<Output = ()> + Send + 'static>(
        handler: impl Fn(Exchange) -> F + Send + Sync + 'static,
    ) -> StandIn {
        let listener = TcpListener::bind(ANY_PORT).await.expect("loopback has a free port");
        let address = listener.local_addr().expect("the listener is bound");
        let url = Url::parse(&format!("http://{address}")).expect("an address is a valid host");

        let mut serving = JoinSet::new();
        serving.spawn(async move { accept(listener, handler, &mut JoinSet::new()).await });
        StandIn { url, _serving: serving }
    }
}

/// A server on a thread of its own. Once this is dropped, its port refuses connections.
#[derive(Debug)]
pub struct Background {
    /// Where it listens.
    pub addr: SocketAddr,
    stop: Option<oneshot::Sender<()>>,
    thread: Option<JoinHandle<()>>,
}

impl Background {
    /// Answers each request with the bytes that `answer` returns, usually those of a [`response`].
    pub fn answering(
        addr: SocketAddr,
        answer: impl Fn(&Exchange) -> Vec<u8> + Send + Sync + 'static,
    ) -> Result<Background> {
        Background::start(addr, move |mut exchange| {
            let bytes = answer(&exchange);
            async move {
                exchange.send(bytes).await;
            }
        })
    }

    /// Serves each request with the handler.
    pub fn start<F: Future<Output = ()> + Send + 'static>(
        addr: SocketAddr,
        handler: impl Fn(Exchange) -> F + Send + Sync + 'static,
    ) -> Result<Background> {
        let listener = std::net::TcpListener::bind(addr).with_context(|| format!("bind {addr}"))?;
        listener.set_nonblocking(true)?;
        let addr = listener.local_addr()?;

        let (stop, stopped) = oneshot::channel();
        let serve = async move {
            let listener =
                TcpListener::from_std(listener).expect("the runtime has a driver for IO");
            let mut connections = JoinSet::new();
            tokio::select! {
                () = accept(listener, handler, &mut connections) => {}
                _ = stopped => {}
            }

            let _ = tokio::time::timeout(GRACE, connections.join_all()).await;
        };

        let thread = std::thread::spawn(move || {
            let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
            runtime.expect("a runtime can be started").block_on(serve);
        });
        Ok(Background { addr, stop: Some(stop), thread: Some(thread) })
    }

    /// Lets it run until the process ends, and returns its address.
    pub fn detach(self) -> SocketAddr {
        let addr = self.addr;
        std::mem::forget(self);
        addr
    }
}

impl Drop for Background {
    fn drop(&mut self) {
        drop(self.stop.take());

        if let Some(thread) = self.thread.take() {
            let _ = thread.join();
        }
    }
}

/// A server whose requests the test takes and answers one by one.
#[derive(Debug)]
pub struct Inbox {
    requests: mpsc::Receiver<Exchange>,
    server: Background,
}

impl Inbox {
    /// Listens at this address.
    pub fn start(addr: SocketAddr) -> Result<Inbox> {
        let (sender, requests) = mpsc::channel();

        let server = Background::start(addr, move |exchange| {
            // The test may be over.
            let _ = sender.send(exchange);
            std::future::ready(())
        })?;
        Ok(Inbox { requests, server })
    }

    /// Where it listens.
    pub fn addr(&self) -> SocketAddr {
        self.server.addr
    }

    /// Waits for the next request, which [`Exchange::finish`] answers.
    pub fn receive(&self, limit: Duration) -> Result<Exchange> {
        self.requests.recv_timeout(limit).with_context(|| format!("no request within {limit:?}"))
    }
}

/// Accepts connections until the future is dropped.
async fn accept<F: Future<Output = ()> + Send + 'static>(
    listener: TcpListener,
    handler: impl Fn(Exchange) -> F + Send + Sync + 'static,
    connections: &mut JoinSet<()>,
) {
    let handler = Arc::new(handler);

    loop {
        // A client may give up before its connection is accepted.
        let Ok((stream, peer)) = listener.accept().await else { continue };

        let handler = Arc::clone(&handler);
        connections.spawn(async move {
            if let Some(exchange) = Exchange::read(stream, peer).await {
                handler(exchange).await;
            }
        });
        while connections.try_join_next().is_some() {}
    }
}

/// A request that waits for its response.
#[derive(Debug)]
pub struct Exchange {
    /// The address of the client.
    pub peer: SocketAddr,
    /// Its method.
    pub method: String,
    /// Path and query.
    pub path: String,
    /// Its headers.
    pub headers: HeaderMap,
    /// The request line and the headers as they were sent, with the empty line after them.
    pub head: String,
    /// Its body.
    pub body: Vec<u8>,
    stream: BufReader<TcpStream>,
}

impl Exchange {
    /// Returns `None` for a connection without a complete request, such as that of a TCP check.
    async fn read(stream: TcpStream, peer: SocketAddr) -> Option<Exchange> {
        let mut stream = BufReader::new(stream);
        if !stream.fill_buf().await.ok()?.first()?.is_ascii_uppercase() {
            // This is a client of another protocol, such as TLS, which real servers refuse in the same way. Its bytes must
            // be read, because a reset could overtake the response.
            let _ = stream.get_mut().write_all(&response("400 Bad Request", "")).await;
            let _ = tokio::io::copy(&mut stream, &mut tokio::io::sink()).await;
            return None;
        }

        let mut head = String::new();
        while !head.ends_with("\n\r\n") && !head.ends_with("\n\n") {
            if stream.read_line(&mut head).await.ok()? == 0 {
                return None;
            }
        }

        let mut words = head.split(' ');
        let method = words.next()?.to_owned();
        let path = words.next()?.to_owned();
        let headers: HeaderMap = head.lines().skip(1).filter_map(parse_header).collect();

        let length = match headers.get("content-length") {
            Some(length) => length.to_str().ok()?.parse().ok()?,
            None => 0,
        };
        let mut body = vec![0; length];
        stream.read_exact(&mut body).await.ok()?;

        Some(Exchange { peer, method, path, headers, head, body, stream })
    }

    /// The value of a header; empty if it is missing.
    pub fn header(&self, name: &str) -> &str {
        self.headers.get(name).map_or("", |value| value.to_str().expect("our clients send text"))
    }

    /// Sends a complete response: the status line without its version, more header lines, the body.
    pub async fn respond(mut self, status: &str, headers: &str, body: &str) {
        let length = body.len();
        let head = format!("HTTP/1.1 {status}\r\nContent-Length: {length}\r\n{headers}\r\n");
        self.send(&(head + body)).await;
    }

    /// Sends bytes as they are; `false` if the client has gone.
    pub async fn send(&mut self, bytes: impl AsRef<[u8]>) -> bool {
        self.stream.get_mut().write_all(bytes.as_ref()).await.is_ok()
    }

    /// Sends these bytes from a thread without a runtime, and closes the connection.
    pub fn finish(self, bytes: impl AsRef<[u8]>) -> io::Result<()> {
        let mut stream = self.stream.into_inner().into_std()?;
        stream.set_nonblocking(false)?;
        stream.write_all(bytes.as_ref())
    }

    /// Returns when the client closes the connection.
    pub async fn closed(&mut self) {
        while self.stream.read(&mut [0; 64]).await.is_ok_and(|read| read > 0) {}
    }
}

fn parse_header(line: &str) -> Option<(HeaderName, HeaderValue)> {
    let (name, value) = line.split_once(':')?;
    Some((name.parse().ok()?, value.trim().parse().ok()?))
}
