//! A small HTTP/1.1 client with one persistent connection.
//!
//! It distinguishes a response from a connection that ended before one: for a write the latter means "outcome unknown",
//! which the histories need to know.

use std::io::{BufRead, BufReader, Write};
use std::net::{SocketAddr, TcpStream};
use std::time::Duration;

use anyhow::{Context, Result, anyhow, bail, ensure};
use serde_json::Value;

/// A server's response.
#[derive(Debug, Clone)]
pub struct Response {
    /// The status code.
    pub status: u16,
    /// Names in lower case, values as sent.
    pub headers: Vec<(String, String)>,
    /// The body, with chunks joined.
    pub body: Vec<u8>,
}

impl Response {
    /// The first header of this name, which must be in lower case.
    pub fn header(&self, name: &str) -> Option<&str> {
        self.headers.iter().find(|(n, _)| n == name).map(|(_, v)| v.as_str())
    }

    /// The body as text; invalid UTF-8 is replaced.
    pub fn text(&self) -> String {
        String::from_utf8_lossy(&self.body).into_owned()
    }

    /// The body as JSON.
    pub fn json(&self) -> Result<Value> {
        serde_json::from_slice(&self.body)
            .with_context(|| format!("{} {}", self.status, self.text()))
    }

    /// `X-Consul-Index`.
    pub fn index(&self) -> Result<u64> {
        let text = self.header("x-consul-index").ok_or_else(|| anyhow!("no X-Consul-Index"))?;
        text.parse().with_context(|| format!("X-Consul-Index {text:?}"))
    }

    /// Returns this response, or an error with its text if it has another status.
    pub fn expect_status(self, status: u16) -> Result<Response> {
        ensure!(self.status == status, "{} instead of {status}: {}", self.status, self.text());
        Ok(self)
    }
}

/// A client of one server.
#[derive(Debug)]
pub struct Http {
    addr: SocketAddr,
    host: String,
    limit: Duration,
    token: Option<String>,
    stream: Option<BufReader<TcpStream>>,
}

impl Http {
    /// A client that connects at its first request and waits up to 30 seconds for a response.
    pub fn new(addr: SocketAddr) -> Http {
        let limit = Duration::from_secs(30);
        Http { addr, host: addr.to_string(), limit, token: None, stream: None }
    }

    /// The same client, which sends this name in the header `Host`.
    pub fn host(mut self, name: &str) -> Http {
        name.clone_into(&mut self.host);
        self
    }

    /// The same client with another time limit.
    pub fn timeout(mut self, limit: Duration) -> Http {
        self.limit = limit;
        self
    }

    /// The same client, which sends this ACL token with each request.
    pub fn token(mut self, secret: &str) -> Http {
        self.token = Some(secret.to_owned());
        self
    }

    /// GET.
    pub fn get(&mut self, path: &str) -> Result<Response> {
        self.send("GET", path, b"")
    }

    /// GET; the response must be 200 with JSON.
    pub fn get_json(&mut self, path: &str) -> Result<Value> {
        self.get(path)?.expect_status(200).with_context(|| format!("GET {path}"))?.json()
    }

    /// PUT.
    pub fn put(&mut self, path: &str, body: impl AsRef<[u8]>) -> Result<Response> {
        self.send("PUT", path, body.as_ref())
    }

    /// PUT; the response must be 200.
    pub fn put_ok(&mut self, path: &str, body: impl AsRef<[u8]>) -> Result<Response> {
        self.put(path, body)?.expect_status(200).with_context(|| format!("PUT {path}"))
    }

    /// Creates a session and returns its id.
    pub fn create_session(&mut self, session: &Value) -> Result<String> {
        let created = self.put_ok("/v1/session/create", session.to_string())?.json()?;
        Ok(created["ID"].as_str().context("no ID")?.to_owned())
    }

    /// DELETE.
    pub fn delete(&mut self, path: &str) -> Result<Response> {
        self.send("DELETE", path, b"")
    }

    /// Sends one request. If the server has closed the persistent connection meanwhile, a new one is opened first.
    pub fn send(&mut self, method: &str, path: &str, body: &[u8]) -> Result<Response> {
        self.send_with(method, path, &[], body)
    }

    /// The same with more headers.
    pub fn send_with(
        &mut self,
        method: &str,
        path: &str,
        headers: &[(&str, &str)],
        body: &[u8],
    ) -> Result<Response> {
        let token = self.token.as_deref().map(|secret| ("X-Consul-Token", secret));
        let headers = headers.iter().copied().chain(token);
        let more: String = headers.map(|(name, value)| format!("{name}: {value}\r\n")).collect();

        let mut stream = match self.stream.take().filter(is_open) {
            Some(kept) => kept,
            None => self.connect()?,
        };
        let head = format!(
            "{method} {path} HTTP/1.1\r\nHost: {}\r\n{more}Content-Length: {}\r\n\r\n",
            self.host,
            body.len()
        );
        let message = [head.as_bytes(), body].concat();
        // A server may reject a body before it has read all of it, so there may be a response although sending failed.
        let sent = stream.get_mut().write_all(&message);
        let response = match read_response(&mut stream) {
            Ok(response) => response,
            Err(error) => {
                sent.with_context(|| format!("sending {method} {path}"))?;
                return Err(error.context(format!("response to {method} {path}")));
            }
        };
        if response.header("connection").is_none_or(|c| !c.eq_ignore_ascii_case("close")) {
            self.stream = Some(stream);
        }
        Ok(response)
    }

    fn connect(&self) -> Result<BufReader<TcpStream>> {
        let stream = TcpStream::connect_timeout(&self.addr, self.limit)?;
        stream.set_read_timeout(Some(self.limit))?;
        stream.set_write_timeout(Some(self.limit))?;
        stream.set_nodelay(true)?;
        Ok(BufReader::with_capacity(1 << 16, stream))
    }
}

/// Whether a persistent connection can be used again: there must be no data and no end of file to read.
fn is_open(stream: &BufReader<TcpStream>) -> bool {
    let socket = stream.get_ref();
    if !stream.buffer().is_empty() || socket.set_nonblocking(true).is_err() {
        return false;
    }
    let idle =
        matches!(socket.peek(&mut [0]), Err(e) if e.kind() == std::io::ErrorKind::WouldBlock);
    idle && socket.set_nonblocking(false).is_ok()
}

/// Reads one response from a stream.
pub fn read_response(stream: &mut impl BufRead) -> Result<Response> {
    let mut response = read_head(stream)?;
    if response.header("transfer-encoding").is_some() {
        read_chunks(stream, &mut response.body)?;
    } else if let Some(length) = response.header("content-length") {
        response.body = vec![0; length.parse()?];
        stream.read_exact(&mut response.body)?;
    }
    Ok(response)
}

/// Reads a response up to its body.
pub(crate) fn read_head(stream: &mut impl BufRead) -> Result<Response> {
    let mut line = String::new();
    stream.read_line(&mut line)?;
    let status = line.split(' ').nth(1).and_then(|s| s.parse().ok());
    let Some(status) = status else { bail!("no status in {line:?}") };
    let mut headers = Vec::new();
    loop {
        line.clear();
        stream.read_line(&mut line)?;
        let Some((name, value)) = line.trim_end().split_once(':') else { break };
        headers.push((name.to_ascii_lowercase(), value.trim().to_owned()));
    }
    ensure!(line == "\r\n", "headers end with {line:?}");
    Ok(Response { status, headers, body: Vec::new() })
}

fn read_chunks(stream: &mut impl BufRead, body: &mut Vec<u8>) -> Result<()> {
    loop {
        let mut line = String::new();
        stream.read_line(&mut line)?;
        let size = usize::from_str_radix(line.trim(), 16)
            .with_context(|| format!("chunk size {line:?}"))?;
        let start = body.len();
        body.resize(start + size, 0);
        stream.read_exact(&mut body[start..])?;
        stream.read_line(&mut line)?;
        if size == 0 {
            return Ok(());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn chunks_are_joined() {
        let wire = "HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n3\r\nabc\r\n2\r\nde\r\n0\r\n\r\nnext";
        let mut stream = BufReader::new(wire.as_bytes());
        let response = read_response(&mut stream).unwrap();
        assert_eq!((response.status, response.text().as_str()), (200, "abcde"));
        assert_eq!(stream.buffer(), b"next");
    }

    #[test]
    fn a_truncated_response_is_an_error() {
        for wire in ["", "HTTP/1.1 200 OK\r\n", "HTTP/1.1 200 OK\r\nContent-Length: 5\r\n\r\nabc"] {
            assert!(read_response(&mut BufReader::new(wire.as_bytes())).is_err(), "{wire:?}");
        }
    }
}
