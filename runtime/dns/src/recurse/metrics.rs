//! The metrics of recursors.

use prometheus_client::encoding::EncodeLabelSet;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::histogram::Histogram;
use prometheus_client::registry::Registry;
use std::net::SocketAddr;
use std::time::Duration;

/// How a query for a name outside our zones was answered.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Result {
    /// From the cache.
    Cached,
    /// By a recursor.
    Forwarded,
    /// With an expired response, because all recursors failed.
    Stale,
    /// Not at all: all recursors failed.
    Failed,
    /// Not at all: too many queries were waiting.
    Shed,
}

impl Result {
    fn name(self) -> &'static str {
        match self {
            Result::Cached => "cached",
            Result::Forwarded => "forwarded",
            Result::Stale => "stale",
            Result::Failed => "failed",
            Result::Shed => "shed",
        }
    }
}

/// The metrics of recursors. Clones share their values.
#[derive(Debug, Clone)]
pub(crate) struct Metrics {
    results: Family<ResultLabel, Counter>,
    responses: Family<ResponseLabels, Counter>,
    seconds: Histogram,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash, EncodeLabelSet)]
struct ResultLabel {
    result: &'static str,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash, EncodeLabelSet)]
struct ResponseLabels {
    recursor: String,
    result: &'static str,
}

/// From a neighbour's cache to the longest usual timeout.
const BUCKETS: [f64; 10] = [0.000_5, 0.002, 0.01, 0.03, 0.1, 0.3, 1.0, 2.0, 5.0, 10.0];

impl Default for Metrics {
    fn default() -> Metrics {
        Metrics {
            results: Family::default(),
            responses: Family::default(),
            seconds: Histogram::new(BUCKETS),
        }
    }
}

impl Metrics {
    pub fn register(&self, registry: &mut Registry) {
        let results = "DNS queries for names outside the zones by result";
        registry.register("dns_recursions", results, self.results.clone());
        let responses = "Queries to DNS recursors by recursor and result";
        registry.register("dns_recursor_queries", responses, self.responses.clone());
        let seconds = "Response time of DNS recursors";
        registry.register("dns_recursor_seconds", seconds, self.seconds.clone());
    }

    pub(super) fn count(&self, result: Result) {
        self.results.get_or_create(&ResultLabel { result: result.name() }).inc();
    }

    pub(super) fn responded(&self, recursor: SocketAddr, result: &'static str, took: Duration) {
        let labels = ResponseLabels { recursor: recursor.to_string(), result };
        self.responses.get_or_create(&labels).inc();
        self.seconds.observe(took.as_secs_f64());
    }
}
