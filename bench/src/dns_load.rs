//! Sends DNS queries as fast as the server responds.
//!
//! Closed loop: each socket always has a batch of queries outstanding, so that every server sees full queues.

use std::io::{Read, Write};
use std::net::TcpStream;
use std::ops::RangeInclusive;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};

use crate::contest::Side;
use crate::packets::{BATCH, UdpClient};
use crate::process::Server;
use crate::queries::{Queries, Tally};

/// With twice as many, a peer with one socket of the default size drops queries.
const SOCKETS: usize = 8;

/// How long a response over TCP may take.
const TCP_LIMIT: Duration = Duration::from_secs(10);

/// The share of NXDOMAIN is checked once there are this many responses. In fewer, it varies too much.
const ENOUGH_RESPONSES: u64 = 10_000;

/// Sends queries to one server, and goes on in their list from one turn to the next.
pub struct Querier<'a> {
    server: &'a Server,
    questions: &'a Queries,
    /// How many records a response may have.
    records: RangeInclusive<u16>,
    next: usize,
    tally: Tally,
}

impl<'a> Querier<'a> {
    /// `records` is how many records a response may have.
    pub fn new(server: &'a Server, questions: &'a Queries, records: RangeInclusive<u16>) -> Self {
        Self { server, questions, records, next: 0, tally: Tally::default() }
    }

    /// Sends queries for `length`, and returns the number of responses. It is an error if they are not plausible.
    pub fn push(&mut self, length: Duration) -> Result<u64> {
        let before = self.tally.answered();
        self.send(length)?;

        if self.tally.answered() == before || self.next as u64 >= ENOUGH_RESPONSES {
            self.tally.is_plausible()?;
        }
        Ok(self.tally.answered() - before)
    }

    /// Makes it the load of a side in a contest.
    pub fn into_side(mut self) -> Result<Side<'a>> {
        Ok(Side::new(self.server.cpu_clock()?, move |length| self.push(length)))
    }

    /// Sends queries for `length`, and at least one batch on each socket.
    fn send(&mut self, length: Duration) -> Result<()> {
        // The kernel assigns a socket to one of the server's threads by its port. With new ports in each turn, no side
        // keeps a lucky or an unlucky assignment.
        let open = |_| UdpClient::open(self.server.dns_port);
        let mut clients: Vec<UdpClient> = (0..SOCKETS).map(open).collect::<Result<_>>()?;
        let mut outstanding = [0; SOCKETS];

        let began = Instant::now();
        let mut is_running = true;
        while is_running || outstanding.iter().any(|&count| count > 0) {
            for (client, outstanding) in clients.iter_mut().zip(&mut outstanding) {
                if is_running && *outstanding == 0 {
                    *outstanding = client.send(&self.questions.batch(self.next, BATCH))?;
                    self.next += *outstanding;
                }
            }

            for (client, outstanding) in clients.iter_mut().zip(&mut outstanding) {
                if *outstanding > 0 {
                    *outstanding = self.receive(client, *outstanding)?;
                }
            }

            is_running = began.elapsed() < length;
        }
        Ok(())
    }

    /// Counts the responses that have arrived, and returns how many are still outstanding.
    fn receive(&mut self, client: &mut UdpClient, outstanding: usize) -> Result<usize> {
        let received = client.receive(outstanding)?;
        if received == 0 {
            self.tally.lost += outstanding as u64;
            return Ok(0);
        }

        for answer in client.answers(received) {
            self.tally.count(answer, &self.records);
        }
        Ok(outstanding - received)
    }
}

/// Waits until a server returns records.
pub fn until_ready(
    server: &Server,
    questions: &Queries,
    records: &RangeInclusive<u16>,
) -> Result<()> {
    server.wait(|server| {
        let mut querier = Querier::new(server, questions, records.clone());
        querier.send(Duration::ZERO)?;
        Ok(querier.tally.full > 0 && querier.tally.wrong == 0)
    })
}

/// Sends the same query repeatedly over one TCP connection, one at a time, and returns the number of bytes received.
pub fn over_tcp(port: u16, question: &[u8], times: u64) -> Result<u64> {
    let mut stream = TcpStream::connect(("127.0.0.1", port)).context("connect")?;
    stream.set_nodelay(true)?;
    stream.set_read_timeout(Some(TCP_LIMIT))?;
    let length = u16::try_from(question.len()).expect("a query is short");
    let framed = [&length.to_be_bytes()[..], question].concat();
    let mut answer = vec![0; usize::from(u16::MAX)];
    let mut bytes = 0;
    for _ in 0..times {
        stream.write_all(&framed).context("send a query")?;
        let mut length = [0; 2];
        stream.read_exact(&mut length).context("answer")?;
        let length = u16::from_be_bytes(length);
        stream.read_exact(&mut answer[..usize::from(length)]).context("answer")?;
        ensure!(answer[3] & 0x0f == 0, "rejected with {}", answer[3] & 0x0f);
        bytes += u64::from(length);
    }
    Ok(bytes)
}
