//! Metrics of the members, gossip and the servers of the log. All are counted when the metrics are read.

use crate::members::Members;
use crate::metrics::{encode_family, gauge};
use gossip::{Counts, Gossip, Status};
use prometheus_client::encoding::DescriptorEncoder;
use prometheus_client::metrics::counter::ConstCounter;
use prometheus_client::metrics::gauge::ConstGauge;
use prometheus_client::registry::Unit;
use std::fmt;
use std::time::Duration;

/// Encodes the metrics of a server's members.
pub(crate) fn encode(encoder: &mut DescriptorEncoder<'_>, members: &Members) -> fmt::Result {
    encode_members(encoder, &members.now())?;

    let log = members.consensus.status();
    let by_vote = [("true", log.voters.len() as u64), ("false", log.learners.len() as u64)];
    let help = "Servers of the replicated log by whether they have a vote";
    let by_vote = by_vote.map(|(label, count)| (label, ConstGauge::new(count)));
    encode_family(encoder, "log_servers", help, "vote", by_vote)?;

    encode_last_contact(encoder, members.consensus.last_contact())?;
    crate::margins::encode(encoder, members, &log)?;
    encode_gossip(encoder, members.gossip.as_ref().map(Gossip::counts).unwrap_or_default())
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
    let by_status = by_status.map(|(label, count)| (label, ConstGauge::new(count)));
    encode_family(encoder, "members", help, "status", by_status)
}

/// Encodes how old this node's catalog may be.
pub(crate) fn encode_last_contact(
    encoder: &mut DescriptorEncoder<'_>,
    age: Duration,
) -> Result<(), fmt::Error> {
    let help = "Time since the last contact with the leader or, on the leader, with a majority";
    let seconds = Some(&Unit::Seconds);
    gauge(encoder, "last_contact", help, seconds, age.as_secs_f64())
}

/// Encodes what gossip has counted.
pub(crate) fn encode_gossip(
    encoder: &mut DescriptorEncoder<'_>,
    counts: Counts,
) -> Result<(), fmt::Error> {
    let help = "How slowly this node itself responds to gossip: 0 is best, up to 8";
    gauge(encoder, "gossip_health_score", help, None, u64::from(counts.health_score))?;

    let datagrams = [("sent", counts.sent), ("received", counts.received)];
    let datagrams = datagrams.map(|(label, count)| (label, ConstCounter::new(count)));
    encode_family(encoder, "gossip_datagrams", "Datagrams of gossip", "direction", datagrams)?;

    let exchanges = [("done", counts.exchanges), ("failed", counts.failed_exchanges)];
    let help = "Exchanges of the full state with other nodes by result";
    let exchanges = exchanges.map(|(label, count)| (label, ConstCounter::new(count)));
    encode_family(encoder, "gossip_exchanges", help, "result", exchanges)?;

    let dropped = [
        ("key", counts.dropped_unreadable),
        ("malformed", counts.dropped_malformed),
        ("repeated", counts.dropped_repeated),
        ("closed", counts.dropped_closed),
    ];
    let help = "Messages of gossip that were dropped, by reason";
    let dropped = dropped.map(|(label, count)| (label, ConstCounter::new(count)));
    encode_family(encoder, "gossip_dropped", help, "reason", dropped)
}
