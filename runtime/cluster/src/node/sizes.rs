//! The metrics of the sizes of a server's catalog and log.

use crate::agents::Feeds;
use crate::machine::Published;
use crate::metrics::{counter, encode_gauges, encode_rows, gauge};
use consensus::{Consensus, Status};
use prometheus_client::encoding::DescriptorEncoder;
use prometheus_client::registry::Unit;
use std::fmt;

/// Encodes the metrics that are read when they are scraped: rows of the view, position of the log, waiters.
pub(super) fn encode(
    encoder: &mut DescriptorEncoder<'_>,
    published: &Published,
    consensus: &Consensus,
    feeds: &Feeds,
) -> fmt::Result {
    let view = published.view.load();
    let status = consensus.status();
    encode_rows(encoder, &view)?;

    let waiters = &published.waiters;
    let gauges = [
        ("log_index", "The index of the newest entry applied", view.index().0),
        ("leader", "1 while this server leads", u64::from(status.is_leader)),
        ("term", "The term of the log's leader", status.term),
        (
            "log_first_index",
            "The index of the first entry still in the log",
            status.first_log_index,
        ),
        (
            "log_snapshot_index",
            "The index of the last entry in the newest snapshot",
            status.last_snapshot_index,
        ),
        ("proposals_queued", "Proposals in flight", status.queued as u64),
        ("waiters", "Subscriptions of waiting requests to keys", waiters.waiting() as u64),
        ("agents", "Client agents that follow this server", feeds.agents() as u64),
    ];
    encode_gauges(encoder, &gauges)?;

    let bytes = Some(&Unit::Bytes);
    gauge(encoder, "log_size", "Size of the log on disk", bytes, status.log_bytes)?;
    let queued = status.queued_bytes as u64;
    gauge(encoder, "proposals_queued_size", "Size of proposals in flight", bytes, queued)?;

    let signals = "Wake-ups of waiters because a subscribed key was touched";
    counter(encoder, "waiters_signalled", signals, None, waiters.woken())?;

    encode_log(encoder, &status)
}

/// The counters of the log since the start.
fn encode_log(encoder: &mut DescriptorEncoder<'_>, status: &Status) -> Result<(), fmt::Error> {
    let (appends, append_time) = status.appends;
    let (snapshots, snapshot_time) = status.snapshots;

    let counts = [
        ("log_appends", "Synced appends of entries to the log", appends),
        ("log_syncs", "Syncs of the log; one covers many appends", status.log_syncs),
        ("snapshots", "Snapshots taken", snapshots),
        (
            "proposals_refused",
            "Proposals rejected because too many were in flight",
            status.refused as u64,
        ),
    ];
    for (name, help, value) in counts {
        counter(encoder, name, help, None, value)?;
    }

    let seconds = Some(&Unit::Seconds);
    let help = "Total time from each append until it is synced";
    counter(encoder, "log_append", help, seconds, append_time.as_secs_f64())?;

    let help = "Total time spent on taking snapshots";
    counter(encoder, "snapshot", help, seconds, snapshot_time.as_secs_f64())
}
