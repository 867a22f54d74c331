//! Metrics of the members, gossip and the servers of the log. All are counted when the metrics are read.

use crate::members::Members;
use gossip::{Counts, Gossip, Status};
use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, EncodeMetric};
use prometheus_client::metrics::MetricType;
use prometheus_client::metrics::counter::ConstCounter;
use prometheus_client::metrics::gauge::ConstGauge;
use prometheus_client::registry::Unit;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

/// The metrics of a server's members.
pub(crate) struct MemberCounts(pub Arc<Members>);

impl fmt::Debug for MemberCounts {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str("MemberCounts")
    }
}

impl Collector for MemberCounts {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> Result<(), fmt::Error> {
        encode_members(&mut encoder, &self.0.now())?;

        let log = self.0.consensus.status();
        let by_vote = [("true", log.voters.len() as u64), ("false", log.learners.len() as u64)];
        let help = "Servers of the replicated log by whether they have a vote";
        gauges(&mut encoder, "log_servers", help, "vote", &by_vote)?;

        encode_last_contact(&mut encoder, self.0.consensus.last_contact())?;
        crate::margins::encode(&mut encoder, &self.0, &log)?;
        encode_gossip(&mut encoder, self.0.gossip.as_ref().map(Gossip::counts).unwrap_or_default())
    }
}

/// Encodes the number of members by status.
pub(crate) fn encode_members(
    encoder: &mut DescriptorEncoder<'_>,
    members: &[gossip::Member],
) -> Result<(), fmt::Error> {
    let with = |status| members.iter().filter(|member| member.status == status).count() as u64;
    let by_status = [
        ("alive", with(Status::Alive)),
        ("leaving", with(Status::Leaving)),
        ("left", with(Status::Left)),
        ("failed", with(Status::Failed)),
    ];

    let help = "Members of the datacenter by status, as this node knows them";
    gauges(encoder, "members", help, "status", &by_status)
}

/// Encodes how old this node's catalog may be.
pub(crate) fn encode_last_contact(
    encoder: &mut DescriptorEncoder<'_>,
    age: Duration,
) -> Result<(), fmt::Error> {
    let help = "Time since the last contact with the leader or, on the leader, with a majority";
    let seconds = Some(&Unit::Seconds);
    let gauge = encoder.encode_descriptor("last_contact", help, seconds, MetricType::Gauge)?;
    ConstGauge::new(age.as_secs_f64()).encode(gauge)
}

/// Encodes what gossip has counted.
pub(crate) fn encode_gossip(
    encoder: &mut DescriptorEncoder<'_>,
    counts: Counts,
) -> Result<(), fmt::Error> {
    let help = "How slowly this node itself responds to gossip: 0 is best, up to 8";
    let score = encoder.encode_descriptor("gossip_health_score", help, None, MetricType::Gauge)?;
    ConstGauge::new(u64::from(counts.health_score)).encode(score)?;

    let datagrams = [("sent", counts.sent), ("received", counts.received)];
    counters(encoder, "gossip_datagrams", "Datagrams of gossip", "direction", &datagrams)?;

    let exchanges = [("done", counts.exchanges), ("failed", counts.failed_exchanges)];
    let help = "Exchanges of the full state with other nodes by result";
    counters(encoder, "gossip_exchanges", help, "result", &exchanges)?;

    let dropped = [
        ("key", counts.dropped_unreadable),
        ("malformed", counts.dropped_malformed),
        ("repeated", counts.dropped_repeated),
        ("closed", counts.dropped_closed),
    ];
    let help = "Messages of gossip that were dropped, by reason";
    counters(encoder, "gossip_dropped", help, "reason", &dropped)
}

/// Encodes a family of gauges that differ in one label. `values` pairs each value of the label with its number.
fn gauges(
    encoder: &mut DescriptorEncoder<'_>,
    name: &str,
    help: &str,
    label: &str,
    values: &[(&str, u64)],
) -> Result<(), fmt::Error> {
    let mut family = encoder.encode_descriptor(name, help, None, MetricType::Gauge)?;
    for (label_value, value) in values {
        ConstGauge::new(*value).encode(family.encode_family(&[(label, *label_value)])?)?;
    }
    Ok(())
}

/// Encodes a family of counters, like [`gauges`].
fn counters(
    encoder: &mut DescriptorEncoder<'_>,
    name: &str,
    help: &str,
    label: &str,
    values: &[(&str, u64)],
) -> Result<(), fmt::Error> {
    let mut family = encoder.encode_descriptor(name, help, None, MetricType::Counter)?;
    for (label_value, value) in values {
        ConstCounter::new(*value).encode(family.encode_family(&[(label, *label_value)])?)?;
    }
    Ok(())
}
