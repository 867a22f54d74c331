//! Sends a recorded DNS query, and compares the response.

use std::net::{SocketAddr, TcpStream};
use std::time::Duration;

use anyhow::{Context, Result};
use serde_json::Value;

use super::compare::Comparison;
use super::placeholders::Bindings;
use super::{items, members};
use crate::packet;

/// Sends the query of a step. A response that does not arrive is a difference.
pub fn query_and_compare(
    server: SocketAddr,
    step: &Value,
    bindings: &Bindings,
) -> Result<Comparison> {
    let query = serde_json::from_str(&bindings.fill(&step["query"].to_string())?)?;
    let mut comparison = Comparison::new(step, bindings.clone());
    match exchange(server, &query) {
        Ok(response) => compare(&mut comparison, step, &testkit::dns::read(&response)),
        Err(error) => comparison.differences.push(format!("{error:#}")),
    }
    Ok(comparison)
}

fn exchange(server: SocketAddr, query: &Value) -> Result<Vec<u8>> {
    let timeout = Duration::from_secs(query["options"]["patience"].as_u64().unwrap_or(8));
    let message = testkit::dns::packet(query);
    if query["options"]["tcp"] != true {
        return packet::query(&packet::udp(server, timeout)?, &message)?.context("no response");
    }
    let mut stream = TcpStream::connect(server)?;
    stream.set_read_timeout(Some(timeout))?;
    packet::query_tcp(&mut stream, &message)
}

/// A section that is `sampled` has the recorded number of records, any of its pool.
fn compare(comparison: &mut Comparison, step: &Value, received: &Value) {
    let mut recorded = step["response"].clone();
    for (section, pool) in members(&step["sampled"]) {
        let records = items(&received[section]);
        let count = items(&recorded[section]).len();
        if records.len() != count {
            comparison
                .differences
                .push(format!("{section}: {} records instead of {count}", records.len()));
        }
        let foreign = records.iter().filter(|record| !items(pool).contains(record));
        comparison
            .differences
            .extend(foreign.map(|it| format!("{section}: {it} is not in the pool")));
        recorded[section] = received[section].clone();
    }
    comparison.values("", &recorded, received);
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn a_sample_has_the_recorded_size_and_only_records_of_the_pool() {
        let step = json!({ "response": { "answer": [1] }, "sampled": { "answer": [1, 2] } });
        let mut comparison = Comparison::new(&step, Bindings::default());
        compare(&mut comparison, &step, &json!({ "answer": [2, 3] }));
        assert_eq!(
            comparison.differences,
            ["answer: 2 records instead of 1", "answer: 3 is not in the pool"]
        );
    }
}
