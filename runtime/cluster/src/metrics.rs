//! Metrics of the replicated log and the catalog.
//!
//! Histograms are updated where the time is spent. Sizes are read from the newest view when the metrics
//! are scraped, so that they cost the writers nothing.

use catalog::View;
use consensus::Leadership;
use prometheus_client::collector::Collector;
use prometheus_client::encoding::{
    DescriptorEncoder, EncodeCounterValue, EncodeGaugeValue, EncodeMetric,
};
use prometheus_client::metrics::counter::{ConstCounter, Counter};
use prometheus_client::metrics::gauge::ConstGauge;
use prometheus_client::metrics::histogram::{Histogram, exponential_buckets};
use prometheus_client::metrics::{MetricType, TypedMetric};
use prometheus_client::registry::{Registry, Unit};
use std::fmt;
use tokio::sync::watch;

/// The metrics of a server; clones share them.
#[derive(Debug, Clone)]
pub struct Metrics {
    /// Seconds from a proposal to its response, without proposals that failed.
    pub(crate) commit: Histogram,
    /// Entries in each applied batch.
    pub(crate) batch: Histogram,
    /// Seconds from the start of applying a batch until its view and DNS records are published.
    pub(crate) publish: Histogram,
    /// Proposals that were not written to the log, or whose outcome is unknown.
    pub(crate) failed: Counter,
    /// Proposals that were sent to another server because it leads, including retries.
    pub(crate) forwarded: Counter,
    /// Leaders that were elected after the first one that this server knew.
    leader_changes: Counter,
    /// Terms that this server has seen begin.
    elections: Counter,
    /// Terms in which this server became the leader.
    elections_won: Counter,
}

impl Default for Metrics {
    fn default() -> Metrics {
        let seconds = || Histogram::new(exponential_buckets(0.000_05, 2.0, 18));
        Metrics {
            commit: seconds(),
            batch: Histogram::new(exponential_buckets(1.0, 2.0, 12)),
            publish: seconds(),
            failed: Counter::default(),
            forwarded: Counter::default(),
            leader_changes: Counter::default(),
            elections: Counter::default(),
            elections_won: Counter::default(),
        }
    }
}

impl Metrics {
    /// Counts the changes of the leader, until the log ends.
    pub(crate) async fn count_leaders(self, mut leadership: watch::Receiver<Leadership>) {
        let mut last_elected = None;
        let mut term = leadership.borrow().term;
        let mut last_won_term = None;

        loop {
            let now = leadership.borrow_and_update().clone();

            if now.term > term {
                self.elections.inc();
            }
            term = now.term;

            if now.is_leader && last_won_term != Some(term) {
                self.elections_won.inc();
                last_won_term = Some(term);
            }

            if let Some(leader) = now.leader {
                // The same server counts again if it is elected for another term.
                let elected = (term, leader.id);
                if last_elected.is_some_and(|last| last != elected) {
                    self.leader_changes.inc();
                }
                last_elected = Some(elected);
            }

            if leadership.changed().await.is_err() {
                return;
            }
        }
    }

    pub(crate) fn register(&self, registry: &mut Registry) {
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
            "Proposals sent to another server because it leads, including retries",
            self.forwarded.clone(),
        );

        registry.register(
            "leader_changes",
            "Leaders elected after the first one that this server knew",
            self.leader_changes.clone(),
        );
        registry.register(
            "elections",
            "Elections that this server has seen begin",
            self.elections.clone(),
        );
        registry.register(
            "elections_won",
            "Times that this server became the leader",
            self.elections_won.clone(),
        );
    }
}

/// Adds metrics that `encode` reads whenever the registry is scraped.
pub(crate) fn on_scrape<F>(registry: &mut Registry, encode: F)
where
    F: Fn(&mut DescriptorEncoder<'_>) -> fmt::Result + Send + Sync + 'static,
{
    registry.register_collector(Box::new(OnScrape(encode)));
}

struct OnScrape<F>(F);

impl<F> fmt::Debug for OnScrape<F> {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str("OnScrape")
    }
}

impl<F> Collector for OnScrape<F>
where
    F: Fn(&mut DescriptorEncoder<'_>) -> fmt::Result + Send + Sync + 'static,
{
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> fmt::Result {
        self.0(&mut encoder)
    }
}

/// Encodes gauges without a unit, each given as `(name, help, value)`.
pub(crate) fn encode_gauges(
    encoder: &mut DescriptorEncoder<'_>,
    gauges: &[(&str, &str, u64)],
) -> fmt::Result {
    gauges.iter().try_for_each(|(name, help, value)| gauge(encoder, name, help, None, *value))
}

/// Encodes the number of rows of each table.
pub(crate) fn encode_rows(encoder: &mut DescriptorEncoder<'_>, view: &View) -> fmt::Result {
    let rows = view.counts().map(|(table, count)| (table, ConstGauge::new(count as u64)));
    encode_family(encoder, "catalog_rows", "Rows of the catalog by table", "table", rows)
}

pub(crate) fn gauge(
    encoder: &mut DescriptorEncoder<'_>,
    name: &str,
    help: &str,
    unit: Option<&Unit>,
    value: impl EncodeGaugeValue,
) -> fmt::Result {
    let gauge = encoder.encode_descriptor(name, help, unit, MetricType::Gauge)?;
    ConstGauge::new(value).encode(gauge)
}

pub(crate) fn counter(
    encoder: &mut DescriptorEncoder<'_>,
    name: &str,
    help: &str,
    unit: Option<&Unit>,
    value: impl EncodeCounterValue,
) -> fmt::Result {
    let counter = encoder.encode_descriptor(name, help, unit, MetricType::Counter)?;
    ConstCounter::new(value).encode(counter)
}

/// Encodes metrics that differ in one label. `metrics` pairs each value of the label with its metric.
pub(crate) fn encode_family<M: EncodeMetric + TypedMetric>(
    encoder: &mut DescriptorEncoder<'_>,
    name: &str,
    help: &str,
    label: &str,
    metrics: impl IntoIterator<Item = (impl AsRef<str>, M)>,
) -> fmt::Result {
    let mut family = encoder.encode_descriptor(name, help, None, M::TYPE)?;
    for (value, metric) in metrics {
        metric.encode(family.encode_family(&[(label, value.as_ref())])?)?;
    }
    Ok(())
}
