//! Metrics of an agent.

use crate::local::Local;
use algorithms::sync::lock;
use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, EncodeMetric};
use prometheus_client::metrics::MetricType;
use prometheus_client::metrics::counter::ConstCounter;
use prometheus_client::metrics::gauge::ConstGauge;
use prometheus_client::registry::Unit;
use std::collections::BTreeMap;
use std::fmt;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};
use tokio::sync::watch;

/// Counts since the agent started.
#[derive(Debug, Default)]
pub struct Metrics {
    /// Accepted registrations and deregistrations.
    pub changes: AtomicU64,
    /// Accepted reports on TTL checks.
    pub reports: AtomicU64,
    /// How many times the agent's store was synced to disk.
    pub store_syncs: AtomicU64,
    /// Runs of probes.
    pub check_runs: AtomicU64,
    /// Successful passes of anti-entropy.
    pub sync_passes: AtomicU64,
    /// Failed passes of anti-entropy.
    pub sync_failures: AtomicU64,
    /// Log entries that anti-entropy wrote.
    pub sync_entries: AtomicU64,
    /// Rows that are registered here, but owned by another reconciler; as of the last pass.
    pub conflicts: AtomicU64,
    /// Instances that were deregistered because they were critical for too long.
    pub reaped: AtomicU64,
    synced: Mutex<Option<Instant>>,
}

/// Increments a counter.
pub fn count(counter: &AtomicU64) {
    counter.fetch_add(1, Ordering::Relaxed);
}

impl Metrics {
    /// Records a successful pass of anti-entropy.
    pub fn synced(&self) {
        count(&self.sync_passes);
        *lock(&self.synced) = Some(Instant::now());
    }

    /// Time since the last successful pass.
    fn synced_ago(&self) -> Option<Duration> {
        let synced = lock(&self.synced);
        synced.map(|synced| synced.elapsed())
    }

    /// Name, help text and value of each counter.
    fn totals(&self) -> [(&'static str, &'static str, &AtomicU64); 8] {
        [
            ("agent_changes", "Accepted registrations and deregistrations", &self.changes),
            ("agent_reports", "Accepted reports on TTL checks", &self.reports),
            ("agent_store_syncs", "Syncs of the agent's own store", &self.store_syncs),
            ("agent_check_runs", "Runs of checks", &self.check_runs),
            ("agent_sync_passes", "Successful passes of anti-entropy", &self.sync_passes),
            ("agent_sync_failures", "Failed passes of anti-entropy", &self.sync_failures),
            (
                "agent_sync_entries",
                "Entries that anti-entropy wrote to the log",
                &self.sync_entries,
            ),
            ("agent_reaped", "Instances deregistered for being critical too long", &self.reaped),
        ]
    }
}

/// Reports the counts and the registered checks to a metrics registry.
#[derive(Debug)]
pub(crate) struct AgentCollector {
    pub metrics: Arc<Metrics>,
    pub published: watch::Receiver<Local>,
}

impl Collector for AgentCollector {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> Result<(), fmt::Error> {
        for (name, help, total) in self.metrics.totals() {
            let counter = encoder.encode_descriptor(name, help, None, MetricType::Counter)?;
            ConstCounter::new(total.load(Ordering::Relaxed)).encode(counter)?;
        }
        let conflicts = encoder.encode_descriptor(
            "agent_conflicts",
            "Rows registered here that another reconciler owns, as of the last pass",
            None,
            MetricType::Gauge,
        )?;
        ConstGauge::new(self.metrics.conflicts.load(Ordering::Relaxed)).encode(conflicts)?;
        if let Some(ago) = self.metrics.synced_ago() {
            let help = "Time since the last successful pass of anti-entropy";
            let unit = Some(&Unit::Seconds);
            let gauge =
                encoder.encode_descriptor("agent_synced_ago", help, unit, MetricType::Gauge)?;
            ConstGauge::new(ago.as_secs_f64()).encode(gauge)?;
        }
        let local = self.published.borrow().clone();
        let instances = encoder.encode_descriptor(
            "agent_instances",
            "Instances registered on this node",
            None,
            MetricType::Gauge,
        )?;
        ConstGauge::new(local.instances().count() as u64).encode(instances)?;
        let mut checks = encoder.encode_descriptor(
            "agent_checks",
            "Checks registered on this node by kind and status",
            None,
            MetricType::Gauge,
        )?;
        for ((kind, status), count) in by_kind_and_status(&local) {
            let labels = [("kind", kind.as_str()), ("status", status.as_str())];
            ConstGauge::new(count).encode(checks.encode_family(&labels)?)?;
        }
        Ok(())
    }
}

fn by_kind_and_status(local: &Local) -> BTreeMap<(String, String), u64> {
    let mut counts = BTreeMap::new();
    for (_, held) in local.checks() {
        let kind = match held.check.kind.as_str() {
            "" => "none",
            kind => kind,
        };
        let key = (kind.to_owned(), held.check.status.as_str().to_owned());
        *counts.entry(key).or_default() += 1;
    }
    counts
}
