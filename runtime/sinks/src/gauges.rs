//! Metrics that are computed from the state of the sinks at each scrape.

use crate::running::{Running, SinkState};
use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, EncodeMetric};
use prometheus_client::metrics::MetricType;
use prometheus_client::metrics::gauge::ConstGauge;
use prometheus_client::registry::Unit;
use std::fmt;
use std::sync::Arc;
use std::time::SystemTime;

/// A gauge: its name, its help text, its unit, and its value for a sink.
type Gauge = (&'static str, &'static str, Option<Unit>, fn(&SinkState) -> f64);

const GAUGES: [Gauge; 4] = [
    ("sink_lag_entries", "Entries of the log that a sink has not applied yet", None, |sink| {
        sink.lag as f64
    }),
    (
        "sink_behind",
        "How long what a sink updates has not matched the catalog",
        Some(Unit::Seconds),
        |sink| sink.report.behind.unwrap_or_default().as_secs_f64(),
    ),
    (
        "sink_last_success_timestamp",
        "When a sink was last applied completely, as Unix time; 0 before the first time",
        Some(Unit::Seconds),
        |sink| {
            let since = sink.succeeded.map(|at| at.duration_since(SystemTime::UNIX_EPOCH));
            since.and_then(Result::ok).unwrap_or_default().as_secs_f64()
        },
    ),
    ("sink_complaints", "What is wrong with a sink", None, |sink| {
        sink.report.diagnostics.len() as f64
    }),
];

/// The gauges of all sinks.
pub struct Gauges(pub Arc<Running>);

impl fmt::Debug for Gauges {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Gauges")
    }
}

impl Collector for Gauges {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> Result<(), fmt::Error> {
        let sinks = self.0.states();
        for (name, help, unit, value) in &GAUGES {
            let mut gauge =
                encoder.encode_descriptor(name, help, unit.as_ref(), MetricType::Gauge)?;
            for sink in &sinks {
                let labels = [("sink", sink.label.as_str())];
                ConstGauge::new(value(sink)).encode(gauge.encode_family(&labels)?)?;
            }
        }
        Ok(())
    }
}
