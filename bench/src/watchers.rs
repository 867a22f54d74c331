//! What thousands of waiting HTTP clients in one process need: an address for each, and a reader without a lasting buffer.

use std::io::ErrorKind;
use std::net::{Ipv4Addr, SocketAddr, SocketAddrV4};

use anyhow::{Context, Result, bail};
use tokio::net::TcpStream;

/// Connections from each address, because a server limits them.
const OF_ONE_ADDRESS: usize = 100;

/// The loopback address of a client.
pub fn source(client: usize) -> SocketAddr {
    let number = client / OF_ONE_ADDRESS;
    let part = |number: usize| u8::try_from(number % 250 + 1).expect("below 251");
    SocketAddrV4::new(Ipv4Addr::new(127, 1, part(number / 250), part(number)), 0).into()
}

/// A response without its body.
pub struct Answer {
    /// Its status.
    pub status: u16,
    /// Its index; 0 without one.
    pub index: u64,
    length: usize,
}

/// Reads one response. While nothing arrives, no buffer is kept.
pub async fn receive(stream: &mut TcpStream) -> Result<Answer> {
    stream.readable().await?;
    let mut chunk = vec![0; 64 << 10];
    let mut head = Vec::new();
    let mut answer: Option<Answer> = None;
    let mut got = 0;
    loop {
        let read = match stream.try_read(&mut chunk) {
            Ok(0) => bail!("the connection was closed"),
            Ok(read) => read,
            Err(error) if error.kind() == ErrorKind::WouldBlock => {
                stream.readable().await?;
                continue;
            }
            Err(error) => return Err(error).context("receive"),
        };
        let mut body = &chunk[..read];
        if answer.is_none() {
            head.extend_from_slice(body);
            let Some(end) = head.windows(4).position(|part| part == b"\r\n\r\n") else { continue };
            answer = Some(parse(&head[..end])?);
            body = &head[end + 4..];
        }
        got += body.len();
        if let Some(answer) = answer.take_if(|answer| got >= answer.length) {
            return Ok(answer);
        }
    }
}

fn parse(head: &[u8]) -> Result<Answer> {
    let head = std::str::from_utf8(head)?;
    let status = head.get(9..12).context("no status")?.parse()?;
    let value = |name: &str| {
        let mut lines = head.lines().filter_map(|line| line.split_once(':'));
        lines.find(|(held, _)| held.eq_ignore_ascii_case(name)).map(|(_, value)| value.trim())
    };
    let length = value("content-length").context("no Content-Length")?.parse()?;
    let index = value("x-consul-index").map(str::parse).transpose()?.unwrap_or(0);
    Ok(Answer { status, index, length })
}
