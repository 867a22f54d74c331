//! Metrics of the sources.

use crate::running::Running;
use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, EncodeMetric};
use prometheus_client::metrics::MetricType;
use prometheus_client::metrics::gauge::ConstGauge;
use prometheus_client::registry::{Registry, Unit};
use rutter_core::{SourceReport, Sources};
use std::fmt;
use std::sync::Arc;

/// A gauge: its name, its help text, and its value in a report.
type Gauge = (&'static str, &'static str, fn(&SourceReport) -> u64);

const GAUGES: [Gauge; 4] = [
    ("source_listed", "Instances that a source lists", |report| report.listed as u64),
    ("source_in_catalog", "Instances that the catalog has of a source", |report| {
        report.in_catalog as u64
    }),
    ("source_held", "Instances that a source no longer lists and the loss guard keeps", |report| {
        report.held as u64
    }),
    ("source_complaints", "What is wrong with a source", |report| report.diagnostics.len() as u64),
];

impl Running {
    /// Adds the gauges of all sources.
    pub fn register(self: &Arc<Running>, registry: &mut Registry) {
        registry.register_collector(Box::new(Gauges(Arc::clone(self))));
    }
}

struct Gauges(Arc<Running>);

impl fmt::Debug for Gauges {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Gauges")
    }
}

impl Collector for Gauges {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> Result<(), fmt::Error> {
        let reports = self.0.reports();
        let labels = |report: &SourceReport| {
            [("kind", report.kind.to_owned()), ("name", report.name.clone())]
        };
        for (name, help, value) in GAUGES {
            let mut gauge = encoder.encode_descriptor(name, help, None, MetricType::Gauge)?;
            for report in &reports {
                ConstGauge::new(value(report)).encode(gauge.encode_family(&labels(report))?)?;
            }
        }
        let help = "Time since a source was last read";
        let unit = Some(&Unit::Seconds);
        let mut gauge = encoder.encode_descriptor("source_age", help, unit, MetricType::Gauge)?;
        for report in &reports {
            if let Some(age) = report.age {
                ConstGauge::new(age.as_secs_f64()).encode(gauge.encode_family(&labels(report))?)?;
            }
        }
        Ok(())
    }
}
