//! Single DNS queries, for benchmarks that wait for an answer instead of counting answers.

use std::net::UdpSocket;
use std::time::Duration;

use anyhow::{Context, Result};

use crate::process::Server;
use crate::queries::{A, question};

const ANSWER_LIMIT: Duration = Duration::from_secs(5);

/// A socket that queries one server.
pub struct Resolver(UdpSocket);

impl Resolver {
    pub fn of(server: &Server) -> Result<Resolver> {
        let socket = UdpSocket::bind("127.0.0.1:0")?;
        socket.connect(("127.0.0.1", server.dns_port))?;
        socket.set_read_timeout(Some(ANSWER_LIMIT))?;
        Ok(Resolver(socket))
    }

    /// The number of A records in the response for a service.
    pub fn addresses(&self, service: &str) -> Result<u32> {
        let name = format!("{service}.service.consul");
        let labels = Vec::from_iter(name.split('.').map(str::to_owned));
        self.0.send(&question(1, &labels, A))?;

        let mut response = [0; 1232];
        self.0.recv(&mut response).with_context(|| format!("query for {name}"))?;
        Ok(u16::from_be_bytes([response[6], response[7]]).into())
    }
}
