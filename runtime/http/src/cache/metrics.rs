//! The metrics of the cache.

use prometheus_client::encoding::EncodeLabelSet;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::{Registry, Unit};

/// The metrics of the cache. Clones share the counters.
#[derive(Debug, Clone)]
pub struct Metrics {
    lookups: Family<LookupLabels, Counter>,
    /// By kind, then hit and miss.
    handles: [[Counter; 2]; 2],
    pub(super) repeated: Counter,
    pub(super) dropped: Counter,
    pub(super) rendered: Counter,
    pub(super) compressed: Counter,
    pub(super) bytes: Gauge,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash, EncodeLabelSet)]
struct LookupLabels {
    kind: &'static str,
    result: &'static str,
}

#[derive(Debug, Clone, Copy)]
pub(super) enum Kind {
    Read,
    Row,
}

impl Default for Metrics {
    fn default() -> Metrics {
        let lookups: Family<LookupLabels, Counter> = Family::default();
        let counter = |kind, result| lookups.get_or_create(&LookupLabels { kind, result }).clone();
        let handles = ["read", "row"].map(|kind| [counter(kind, "hit"), counter(kind, "miss")]);

        Metrics {
            lookups,
            handles,
            repeated: Counter::default(),
            dropped: Counter::default(),
            rendered: Counter::default(),
            compressed: Counter::default(),
            bytes: Gauge::default(),
        }
    }
}

impl Metrics {
    /// Registers the metrics.
    pub fn register(&self, registry: &mut Registry) {
        registry.register(
            "http_kept_looked",
            "Lookups in the cache of rendered responses and rows by kind and result",
            self.lookups.clone(),
        );
        registry.register(
            "http_kept_dropped",
            "Entries evicted from the cache of rendered responses and rows",
            self.dropped.clone(),
        );
        registry.register(
            "http_kept_repeated",
            "Cache hits that were answered with a finished response, headers included",
            self.repeated.clone(),
        );
        registry.register_with_unit(
            "http_lists_rendered",
            "Rendered size of lists that are too long to be rendered at once",
            Unit::Bytes,
            self.rendered.clone(),
        );
        registry.register_with_unit(
            "http_lists_compressed",
            "Size of the chunks of long lists that had to be compressed or indented",
            Unit::Bytes,
            self.compressed.clone(),
        );
        registry.register_with_unit(
            "http_kept",
            "Size of the cache of rendered responses and rows",
            Unit::Bytes,
            self.bytes.clone(),
        );
    }

    pub(super) fn count_lookup(&self, kind: Kind, hit: bool) {
        self.handles[kind as usize][usize::from(!hit)].inc();
    }
}
