//! Metrics of the replicated log and the catalog.
//!
//! Histograms are updated where the time is spent. Sizes are read from the newest view when the metrics
//! are scraped, so that they cost the writers nothing.

use crate::agents::Feeds;
use crate::machine::Published;
use catalog::View;
use consensus::{Consensus, Leadership, Status};
use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, EncodeMetric};
use prometheus_client::metrics::MetricType;
use prometheus_client::metrics::counter::{ConstCounter, Counter};
use prometheus_client::metrics::gauge::ConstGauge;
use prometheus_client::metrics::histogram::{Histogram, exponential_buckets};
use prometheus_client::registry::{Registry, Unit};
use std::fmt;
use std::sync::Arc;
use tokio::sync::watch;

/// The metrics of a server; clones share them.
#[derive(Debug, Clone)]
pub struct Meters {
    /// Seconds from a proposal to its response, without proposals that failed.
    pub(crate) commit: Histogram,
    /// Entries in each applied batch.
    pub(crate) batch: Histogram,
    /// Seconds from the start of applying a batch until its view and DNS records are published.
    pub(crate) publish: Histogram,
    /// Proposals that were not written to the log, or whose outcome is unknown.
    pub(crate) failed: Counter,
    /// Proposals that were sent to another server because it leads, with repetitions.
    pub(crate) forwarded: Counter,
    /// Leaders that were elected after the first one that this server knew.
    leader_changes: Counter,
}

impl Default for Meters {
    fn default() -> Meters {
        let seconds = || Histogram::new(exponential_buckets(0.000_05, 2.0, 18));
        Meters {
            commit: seconds(),
            batch: Histogram::new(exponential_buckets(1.0, 2.0, 12)),
            publish: seconds(),
            failed: Counter::default(),
            forwarded: Counter::default(),
            leader_changes: Counter::default(),
        }
    }
}

impl Meters {
    /// Counts the changes of the leader, until the log ends.
    pub(crate) async fn count_leaders(self, mut leadership: watch::Receiver<Leadership>) {
        let mut last = None;
        loop {
            let now = leadership.borrow_and_update().clone();
            let elected = now.leader.map(|leader| (now.term, leader.id));
            if elected.is_some_and(|new| last.replace(new).is_some_and(|old| old != new)) {
                self.leader_changes.inc();
            }
            if leadership.changed().await.is_err() {
                return;
            }
        }
    }

    pub(crate) fn register(&self, registry: &mut Registry, sizes: Sizes) {
        registry.register_with_unit(
            "commit",
            "Time from a proposal to its response",
            Unit::Seconds,
            self.commit.clone(),
        );
        registry.register(
            "commit_batch_entries",
            "Entries in each applied batch",
            self.batch.clone(),
        );
        registry.register_with_unit(
            "publish",
            "Time from the start of applying a batch until its view and DNS records are published",
            Unit::Seconds,
            self.publish.clone(),
        );
        registry.register(
            "proposals_failed",
            "Proposals that were not written to the log, or whose outcome is unknown",
            self.failed.clone(),
        );
        registry.register(
            "proposals_forwarded",
            "Proposals sent to another server because it leads, with repetitions",
            self.forwarded.clone(),
        );
        registry.register(
            "leader_changes",
            "Leaders elected after the first one that this server knew",
            self.leader_changes.clone(),
        );
        registry.register_collector(Box::new(sizes));
    }
}

/// The metrics that are read when they are scraped: rows of the view, position of the log, waiters.
pub(crate) struct Sizes {
    pub published: Arc<Published>,
    pub consensus: Consensus,
    pub feeds: Arc<Feeds>,
}

impl fmt::Debug for Sizes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Sizes")
    }
}

impl Collector for Sizes {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> Result<(), fmt::Error> {
        let (view, status) = (self.published.view.load(), self.consensus.status());
        encode_rows(&mut encoder, &view)?;
        let waiters = &self.published.waiters;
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
            ("agents", "Client agents that follow this server", self.feeds.agents() as u64),
        ];
        encode_gauges(&mut encoder, &gauges)?;
        let bytes = Some(&Unit::Bytes);
        gauge(&mut encoder, "log_size", "Size of the log on disk", bytes, status.log_bytes)?;
        let queued = status.queued_bytes as u64;
        gauge(&mut encoder, "proposals_queued_size", "Size of proposals in flight", bytes, queued)?;
        let signals = "Wake-ups of waiters because a subscribed key was touched";
        counter(&mut encoder, "waiters_signalled", signals, None, waiters.woken())?;
        encode_log(&mut encoder, &status)
    }
}

/// Encodes gauges without a unit, each with its name and help.
pub(crate) fn encode_gauges(
    encoder: &mut DescriptorEncoder<'_>,
    gauges: &[(&str, &str, u64)],
) -> Result<(), fmt::Error> {
    gauges.iter().try_for_each(|(name, help, value)| gauge(encoder, name, help, None, *value))
}

/// Encodes the number of rows of each table.
pub(crate) fn encode_rows(
    encoder: &mut DescriptorEncoder<'_>,
    view: &View,
) -> Result<(), fmt::Error> {
    let help = "Rows of the catalog by table";
    let mut family = encoder.encode_descriptor("catalog_rows", help, None, MetricType::Gauge)?;
    for (table, count) in view.counts() {
        ConstGauge::new(count as u64).encode(family.encode_family(&[("table", table)])?)?;
    }
    Ok(())
}

/// The counters of the log since the start.
fn encode_log(encoder: &mut DescriptorEncoder<'_>, status: &Status) -> Result<(), fmt::Error> {
    let counts = [
        ("log_appends", "Synced appends of entries to the log", status.appends.0),
        ("log_syncs", "Syncs of the log; one covers many appends", status.log_syncs),
        ("snapshots", "Snapshots taken", status.snapshots.0),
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
    counter(encoder, "log_append", help, seconds, status.appends.1.as_secs_f64())?;
    let help = "Total time spent on taking snapshots";
    counter(encoder, "snapshot", help, seconds, status.snapshots.1.as_secs_f64())
}

fn gauge(
    encoder: &mut DescriptorEncoder<'_>,
    name: &str,
    help: &str,
    unit: Option<&Unit>,
    value: u64,
) -> Result<(), fmt::Error> {
    let gauge = encoder.encode_descriptor(name, help, unit, MetricType::Gauge)?;
    ConstGauge::new(value).encode(gauge)
}

fn counter<N>(
    encoder: &mut DescriptorEncoder<'_>,
    name: &str,
    help: &str,
    unit: Option<&Unit>,
    value: N,
) -> Result<(), fmt::Error>
where
    ConstCounter<N>: EncodeMetric,
{
    let counter = encoder.encode_descriptor(name, help, unit, MetricType::Counter)?;
    ConstCounter::new(value).encode(counter)
}
