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
        self.ask(&question(1, &name, A)).with_context(|| format!("query for {name}"))
    }

    /// Sends a query, and returns the number of records in the answer section of its response.
    pub fn ask(&self, query: &[u8]) -> Result<u32> {
        self.0.send(query)?;

        let mut response = [0; 1232];
        self.0.recv(&mut response).context("receive a response")?;
        Ok(u16::from_be_bytes([response[6], response[7]]).into())
    }
}
