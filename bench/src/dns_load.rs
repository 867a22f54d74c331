//! Sends DNS queries as fast as the server responds.
//!
//! Closed loop: each socket always has a batch of queries outstanding, so that every server sees full queues.

use std::io::{Read, Write};
use std::net::TcpStream;
use std::ops::RangeInclusive;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};

use crate::measure::{self, Turn};
use crate::packets::{BATCH, UdpClient};
use crate::process::Server;
use crate::queries::{Queries, Tally};

/// With twice as many, a peer with one socket of the default size drops queries.
const SOCKETS: usize = 8;

/// How long a response over TCP may take.
const TCP_LIMIT: Duration = Duration::from_secs(10);

/// Sends queries for `length`. The responses must be plausible, with a number of records in the given range.
pub fn turn(
    server: &Server,
    questions: &Queries,
    length: Duration,
    records: &RangeInclusive<u16>,
) -> Result<Turn> {
    measure::turn(server.pid(), || plausible(server, questions, length, records))
}

/// The same without measuring. Returns the number of responses.
pub fn plausible(
    server: &Server,
    questions: &Queries,
    length: Duration,
    records: &RangeInclusive<u16>,
) -> Result<u64> {
    let tally = send_queries(server.dns_port, questions, length, records)?;
    tally.is_plausible()?;
    Ok(tally.full + tally.nx)
}

/// Waits until a server returns records.
pub fn until_ready(
    server: &mut Server,
    questions: &Queries,
    records: &RangeInclusive<u16>,
) -> Result<()> {
    server.wait(|server| {
        Ok(send_queries(server.dns_port, questions, Duration::ZERO, records)?.full > 0)
    })
}

/// Sends the same query repeatedly over one TCP connection, one at a time, and returns the number of bytes received.
pub fn over_tcp(port: u16, question: &[u8], times: u64) -> Result<u64> {
    let mut stream = TcpStream::connect(("127.0.0.1", port)).context("connect")?;
    stream.set_nodelay(true)?;
    stream.set_read_timeout(Some(TCP_LIMIT))?;
    let length = u16::try_from(question.len()).expect("a query is short");
    let framed = [&length.to_be_bytes()[..], question].concat();
    let (mut answer, mut bytes) = (vec![0; usize::from(u16::MAX)], 0);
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

/// Sends queries for `length`, and at least one batch for each socket.
fn send_queries(
    port: u16,
    questions: &Queries,
    length: Duration,
    records: &RangeInclusive<u16>,
) -> Result<Tally> {
    let mut clients: Vec<UdpClient> =
        (0..SOCKETS).map(|_| UdpClient::open(port)).collect::<Result<_>>()?;
    let mut outstanding = [0; SOCKETS];
    let (mut tally, mut next, began) = (Tally::default(), 0, Instant::now());
    let mut is_running = true;
    while is_running || outstanding.iter().any(|&count| count > 0) {
        for (client, outstanding) in clients.iter_mut().zip(&mut outstanding) {
            if is_running && *outstanding == 0 {
                *outstanding = client.send(&questions.take(next, BATCH))?;
                next += *outstanding;
            }
        }
        for (client, outstanding) in clients.iter_mut().zip(&mut outstanding) {
            if *outstanding == 0 {
                continue;
            }
            let received = client.receive(*outstanding)?;
            client.answers(received).for_each(|answer| tally.count(answer, records));
            if received == 0 {
                tally.lost += *outstanding as u64;
                *outstanding = 0;
            } else {
                *outstanding -= received;
            }
        }
        is_running = began.elapsed() < length;
    }
    Ok(tally)
}
