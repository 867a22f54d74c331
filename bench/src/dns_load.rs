//! Sends DNS queries as fast as the server responds.
//!
//! Closed loop: each socket always has a batch of queries outstanding, so that every server sees full queues.

use std::ops::RangeInclusive;
use std::time::{Duration, Instant};

use anyhow::Result;

use crate::contest::Side;
use crate::packets::{BATCH, UdpClient};
use crate::process::Server;
use crate::queries::{Queries, Tally};

/// With twice as many, a peer with one socket of the default size drops queries.
const SOCKETS: usize = 8;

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
