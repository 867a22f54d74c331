//! Consul's key metrics, computed from rutter's when they are read. So they cost a request nothing.
//!
//! Source: Consul, "Agent telemetry". `docs/manual/metrics.md` describes each.

use super::{Families, RESIDENT, labels};
use Kind::{Count, Counter, Gauge, Remaining, Timer};
use rutter_http::exposition::Telemetry;
use std::collections::BTreeMap;

/// How a metric is computed from the samples of a family.
#[derive(Clone, Copy)]
enum Kind {
    /// Their sum, and at least 0.
    Gauge,
    /// The seconds until the earliest of these times.
    Remaining,
    /// Their sum.
    Counter,
    /// The number of values in a histogram.
    Count,
    /// The histograms together, in milliseconds.
    Timer,
}

const HTTP: &str = "rutter_http_request_seconds";

/// Consul's name, the family of rutter, and a part of the labels that count. Reads over HTTP count in no timer.
const NAMES: &[(&str, Kind, &str, &str)] = &[
    ("agent.tls.cert.expiry", Remaining, "rutter_tls_", ""),
    ("autopilot.failure_tolerance", Gauge, "rutter_quorum_margin", ""),
    ("autopilot.healthy", Gauge, "rutter_servers_healthy", ""),
    ("catalog.deregister", Timer, HTTP, "/deregister"),
    ("catalog.register", Timer, HTTP, "/register"),
    ("client.rpc", Counter, "rutter_http_requests", ""),
    ("client.rpc.exceeded", Counter, "rutter_http_refused", ""),
    ("client.rpc.failed", Counter, "rutter_http_requests", "status=\"5"),
    ("kvs.apply", Timer, HTTP, "/v1/kv/"),
    ("memberlist.health.score", Gauge, "rutter_gossip_health_score", ""),
    ("members.servers", Gauge, "rutter_log_servers", ""),
    ("mesh.active-root-ca.expiry", Remaining, "rutter_ca_root_", ""),
    ("mesh.active-signing-ca.expiry", Remaining, "rutter_ca_root_", ""),
    ("raft.applied_index", Gauge, "rutter_log_index", ""),
    ("raft.apply", Count, "rutter_commit_seconds", ""),
    ("raft.commitTime", Timer, "rutter_commit_seconds", ""),
    ("raft.fsm.apply", Timer, "rutter_publish_seconds", ""),
    ("raft.leader.lastContact", Timer, "rutter_replication_overdue_seconds", ""),
    ("raft.state.candidate", Counter, "rutter_elections", ""),
    ("raft.state.leader", Counter, "rutter_elections_won", ""),
    ("rpc.queries_blocking", Gauge, "rutter_http_blocked_queries", ""),
    ("rpc.rate_limit.exceeded", Counter, "rutter_request_limit_exceeded", ""),
    ("runtime.alloc_bytes", Gauge, RESIDENT, ""),
    ("runtime.sys_bytes", Gauge, RESIDENT, ""),
    ("server.isLeader", Gauge, "rutter_leader", ""),
    ("session.apply", Timer, HTTP, "/v1/session/"),
    ("txn.apply", Timer, HTTP, "/v1/txn"),
];

/// What the names of gauges have after the prefix: the name of the host and a dot, or nothing.
pub(super) fn host(settings: &Telemetry) -> String {
    if settings.omits_host {
        return String::new();
    }
    net::host::name().map_or(String::new(), |name| name + ".")
}

/// The metrics with Consul's dotted names, in the format of `own`. Each gauge is there once for each of `hosts`.
pub(super) fn translate(own: &str, settings: &Telemetry, hosts: &[String]) -> String {
    let families = Families::of(own);
    let mut text = String::new();
    let prefix = settings
        .prefix
        .as_deref()
        .unwrap_or("consul")
        .replace(|it: char| it.is_whitespace() || "{:|".contains(it), "_");
    for (short, kind, source, part) in NAMES {
        let name = format!("{prefix}.{short}");
        let is_source = |name: &str| match kind {
            Remaining => name.starts_with(source) && name.ends_with("expiry_timestamp_seconds"),
            _ => name == *source,
        };
        let found = families.0.iter().filter(|it| is_source(it.name));
        // The families of HTTP are absent until the first request.
        if found.clone().next().is_none() && !source.starts_with("rutter_http_request")
            || !is_reported(&name, settings)
        {
            continue;
        }
        let samples = found
            .flat_map(|it| it.samples.iter().copied())
            .filter(|(sample, _)| sample.contains(part));
        let sum = |end| {
            samples
                .clone()
                .filter(|(sample, _)| sample.ends_with(end))
                .fold(0.0, |sum, (_, value)| sum + value)
        };
        let gauge = |value: f64| {
            String::from_iter(
                hosts.iter().map(|host| single(&format!("{prefix}.{host}{short}"), "gauge", value)),
            )
        };
        text += &match kind {
            Gauge => gauge(sum("").max(0.0)),
            Remaining => {
                let first = samples.map(|(_, end)| end).filter(|end| *end > 0.0).reduce(f64::min);
                first
                    .map(|end| gauge(end - jiff::Timestamp::now().as_second() as f64))
                    .unwrap_or_default()
            }
            Counter => single(&name, "counter", sum("")),
            Count => single(&name, "counter", sum("_count")),
            Timer => timer(&name, samples.filter(|(sample, _)| !sample.contains("\"GET\""))),
        };
    }
    text
}

fn single(name: &str, kind: &str, value: f64) -> String {
    format!("# TYPE {name} {kind}\n{name} {value}\n")
}

fn timer<'t>(name: &str, samples: impl Iterator<Item = (&'t str, f64)>) -> String {
    // Positive numbers have the order of their bits.
    let mut buckets = BTreeMap::<u64, f64>::new();
    let mut sum = 0.0;
    for (sample, value) in samples {
        if let Some(edge) = labels(sample, "").get("le") {
            *buckets.entry(edge.parse().unwrap_or(f64::INFINITY).to_bits()).or_default() += value;
        } else if sample.contains("_seconds_sum") {
            sum += value * 1000.0;
        }
    }
    let count = buckets.values().next_back().unwrap_or(&0.0);
    let mut text = format!("# TYPE {name} histogram\n{name}_sum {sum}\n{name}_count {count}\n");
    for (edge, count) in buckets {
        text += &format!("{name}_bucket{{le=\"{}\"}} {count}\n", f64::from_bits(edge) * 1000.0);
    }
    text
}

fn is_reported(name: &str, settings: &Telemetry) -> bool {
    let longest = |prefixes: &[String]| {
        prefixes.iter().filter(|it| name.starts_with(*it)).map(String::len).max()
    };
    match (longest(&settings.allowed), longest(&settings.blocked)) {
        (None, None) => !settings.blocks_by_default,
        (allowed, blocked) => allowed > blocked,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn writes_are_added_up_in_milliseconds_and_the_longest_prefix_decides() {
        let mut own = format!("# TYPE {HTTP} histogram\n");
        for method in ["GET", "PUT", "DELETE"] {
            let of = format!("route=\"/v1/kv/\",method=\"{method}\"");
            own += &format!("{HTTP}_sum{{{of}}} 0.25\n{HTTP}_bucket{{le=\"0.5\",{of}}} 1\n");
        }
        let settings = Telemetry {
            prefix: Some("x".into()),
            allowed: vec!["x.kvs".into()],
            blocked: vec!["x".into()],
            ..Telemetry::default()
        };
        let text = translate(&own, &settings, &[]);
        assert_eq!(
            Vec::from_iter(text.lines().skip(1)),
            ["x.kvs.apply_sum 500", "x.kvs.apply_count 2", "x.kvs.apply_bucket{le=\"500\"} 2"]
        );
    }

    #[test]
    fn the_manual_has_each_name() {
        let page = include_str!("../../../../docs/manual/metrics.md");
        for (name, ..) in NAMES {
            assert!(page.contains(&format!("`{name}`")), "{name}");
        }
    }
}
