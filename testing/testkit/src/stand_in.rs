//! A small HTTP server on loopback, with which the sources are tested.

use http::HeaderMap;
use http::header::{HeaderName, HeaderValue};
use std::sync::Arc;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;
use url::Url;

/// A request that waits for its response.
pub struct Exchange {
    /// Path and query.
    pub path: String,
    /// Its headers.
    pub headers: HeaderMap,
    /// Its body.
    pub body: Vec<u8>,
    stream: BufReader<TcpStream>,
}

/// The server; it ends when this is dropped, with all connections.
pub struct StandIn {
    /// Where it listens.
    pub url: Url,
    _serving: JoinSet<()>,
}

impl StandIn {
    /// Serves each request with the handler, each connection for one request.
    pub async fn start<F: Future<Output = ()> + Send + 'static>(
        handler: impl Fn(Exchange) -> F + Send + Sync + 'static,
    ) -> StandIn {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("loopback has a free port");
        let address = listener.local_addr().expect("the listener is bound");
        let url = Url::parse(&format!("http://{address}")).expect("an address is a valid host");
        let handler = Arc::new(handler);
        let mut serving = JoinSet::new();
        serving.spawn(async move {
            let mut connections = JoinSet::new();
            while let Ok((stream, _)) = listener.accept().await {
                let handler = Arc::clone(&handler);
                connections.spawn(async move {
                    if let Some(exchange) = Exchange::read(stream).await {
                        handler(exchange).await;
                    }
                });
            }
        });
        StandIn { url, _serving: serving }
    }
}

impl Exchange {
    async fn read(stream: TcpStream) -> Option<Exchange> {
        let mut stream = BufReader::new(stream);
        let mut line = String::new();
        stream.read_line(&mut line).await.ok()?;
        let path = line.split(' ').nth(1)?.to_owned();
        let mut headers = HeaderMap::new();
        loop {
            line.clear();
            stream.read_line(&mut line).await.ok()?;
            let Some((name, value)) = line.trim_end().split_once(": ") else { break };
            let name = HeaderName::from_bytes(name.as_bytes()).ok()?;
            headers.insert(name, HeaderValue::from_str(value).ok()?);
        }
        let length = headers.get("content-length").and_then(|length| length.to_str().ok());
        let mut body =
            vec![0; length.map_or(0, |length| length.parse().expect("our clients send a number"))];
        stream.read_exact(&mut body).await.ok()?;
        Some(Exchange { path, headers, body, stream })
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

    /// Returns when the client closes the connection.
    pub async fn closed(&mut self) {
        while self.stream.read(&mut [0; 64]).await.is_ok_and(|read| read > 0) {}
    }
}
