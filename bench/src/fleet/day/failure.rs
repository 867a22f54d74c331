//! A check fails. How long does it take until the DNS of each agent leaves its instance out?

use std::collections::BTreeSet;
use std::net::UdpSocket;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use serde_json::json;

use super::Cluster;
use super::rows::{FAILING, Instance};
use crate::http::Connection;

const FAILURES: usize = 20;

/// After this time without a response, the queries are sent again.
const SILENCE: Duration = Duration::from_millis(500);

const LIMIT: Duration = Duration::from_secs(60);

fn query() -> Vec<u8> {
    let mut packet = vec![0, 1, 1, 0, 0, 1, 0, 0, 0, 0, 0, 0];
    for label in [FAILING, "service", "consul", ""] {
        packet.push(label.len() as u8);
        packet.extend(label.as_bytes());
    }
    packet.extend([0, 1, 0, 1]);
    packet
}

/// Queries each agent until it returns this many addresses. Returns how long after `began` each one did.
fn until_all_return(cluster: &Cluster, addresses: u8, began: Instant) -> Result<Vec<Duration>> {
    let socket = UdpSocket::bind("127.0.0.1:0")?;
    socket.set_read_timeout(Some(SILENCE))?;
    let query = query();

    let mut waiting: BTreeSet<u16> = cluster.agents.iter().map(|agent| agent.dns_port).collect();
    let mut times = Vec::new();
    let mut response = [0; 512];

    while !waiting.is_empty() {
        ensure!(
            began.elapsed() < LIMIT,
            "{} agents do not return {addresses} addresses",
            waiting.len()
        );
        for port in &waiting {
            socket.send_to(&query, ("127.0.0.1", *port))?;
        }

        for _ in 0..waiting.len() {
            let Ok((_, agent)) = socket.recv_from(&mut response) else { break };
            let records = response[7];
            if records == addresses && waiting.remove(&agent.port()) {
                times.push(began.elapsed());
            }
        }
    }
    Ok(times)
}

/// The 99th percentile over all agents and failures in milliseconds, from the moment at which the write is sent.
pub fn measure(cluster: &Cluster) -> Result<f64> {
    let instance = Instance { service: FAILING.to_owned(), number: 0 };
    let mut connection = Connection::open(cluster.leader)?;
    let mut set = |status| {
        connection.put("/v1/txn", json!([instance.with_status(status)]).to_string().as_bytes())
    };

    let mut times = Vec::new();
    for _ in 0..FAILURES {
        set("passing")?;
        until_all_return(cluster, 2, Instant::now())?;

        let began = Instant::now();
        set("critical")?;
        times.extend(until_all_return(cluster, 1, began)?);
    }

    times.sort();
    Ok(times[times.len() * 99 / 100].as_secs_f64() * 1000.0)
}
