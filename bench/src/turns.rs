//! 16 connections read one list, alone and while 128 others read another list: compares their rates.
//!
//! The first list is rendered for each request; the second is cached, and sent as it is or compressed for each request.
//! All connections come from few addresses, as clients of one machine do. The limit is a quarter of the rate that the
//! 16 have alone; the other clients also take processor time from them, which no server can prevent.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use anyhow::{Context, Result};

use crate::load;
use crate::measure::{ROUNDS, Spread};
use crate::process::Server;
use crate::storm::{Counts, read, registration};

const SERVICES: u64 = 1_000;
const FEW: usize = 16;
const CROWD: usize = 128;
const TURN: Duration = Duration::from_secs(3);
const LEAST_SHARE: f64 = 0.25;

const MADE: &str = "/v1/agent/services";
const KEPT: &str = "/v1/health/state/any";

/// The load during the measurement.
const CROWDS: [(&str, usize, &str); 3] = [
    ("alone", 0, ""),
    ("with 128 others", CROWD, ""),
    ("with 128 others, compressed", CROWD, "Accept-Encoding: gzip\r\n"),
];

/// Fills a server, then measures alternately with and without the other clients.
pub fn run() -> Result<()> {
    let server = Server::rutter()?;
    load::fill_at(server.http_port, "/v1/agent/service/register", SERVICES, registration)?;
    let mut rates = CROWDS.map(|_| Vec::new());
    for _ in 0..ROUNDS {
        for ((_, crowd, headers), rates) in CROWDS.iter().zip(&mut rates) {
            rates.push(few_beside(server.http_port, *crowd, headers)?);
        }
    }
    let rates = rates.map(Spread::of);
    let alone = rates[0].median;
    for ((name, ..), rate) in CROWDS.iter().zip(&rates) {
        println!("  {name}: lists/s {}, × {:.2}", rate.show(0), rate.median / alone);
    }
    println!("  limit: × {LEAST_SHARE}");
    Ok(())
}

/// The responses a second that the 16 connections get.
fn few_beside(port: u16, crowd: usize, headers: &'static str) -> Result<f64> {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .context("start a runtime")?;
    let few = Arc::new(Counts::default());
    let many = Arc::new(Counts::default());
    runtime.block_on(async {
        let mut readers = tokio::task::JoinSet::new();
        for client in 0..FEW {
            readers.spawn(read(client, port, MADE, "", Arc::clone(&few)));
        }
        for client in FEW..FEW + crowd {
            readers.spawn(read(client, port, KEPT, headers, Arc::clone(&many)));
        }
        tokio::select! {
            Some(ended) = readers.join_next() => ended.context("a client panicked")?,
            () = tokio::time::sleep(TURN) => Ok(()),
        }
    })?;
    Ok(few.answered.load(Ordering::Relaxed) as f64 / TURN.as_secs_f64())
}
