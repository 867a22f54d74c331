//! The metrics of the whole process, and the interval over which Consul's JSON reports changes.

use algorithms::sync::lock;
use prometheus_client::encoding::text;
use prometheus_client::registry::Registry;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::time::Instant;

/// The shortest interval over which changes are reported, as in Consul.
pub const INTERVAL: Duration = Duration::from_secs(10);

/// The metrics of the whole process, and the beginning of the reported interval.
#[derive(Clone)]
pub struct Exposition {
    registry: Arc<Registry>,
    /// The settings for the metrics under Consul's names.
    pub telemetry: Arc<Telemetry>,
    /// The interval of the JSON.
    pub changes: Interval,
    /// The interval of the quantiles for Prometheus.
    pub quantiles: Interval,
}

/// The block `telemetry`.
#[derive(Debug, Clone, Default)]
pub struct Telemetry {
    /// What names begin with instead of `consul`.
    pub prefix: Option<String>,
    /// Whether the names of gauges lack the name of the host.
    pub omits_host: bool,
    /// The address of statsd.
    pub statsd: Option<String>,
    /// The address of DogStatsD.
    pub dogstatsd: Option<String>,
    /// Its tags.
    pub tags: Vec<String>,
    /// The prefixes of names that are reported.
    pub allowed: Vec<String>,
    /// Those that are not. The longest prefix counts, and of equal ones this.
    pub blocked: Vec<String>,
    /// Whether names without a listed prefix are left out.
    pub blocks_by_default: bool,
}

/// The values with which present ones are compared. Clones share them.
#[derive(Clone)]
pub struct Interval(Arc<Mutex<Since>>);

impl Default for Interval {
    fn default() -> Interval {
        let began = SampleValues { at: Instant::now(), samples: BTreeMap::new() };
        Interval(Arc::new(Mutex::new(Since { began, next: None })))
    }
}

impl Interval {
    /// Compares the current values with those at the beginning of the interval, which is at least
    /// [`INTERVAL`] ago or the start of the process.
    pub fn since<T>(&self, now: SampleValues, compare: impl FnOnce(&SampleValues) -> T) -> T {
        let mut since = lock(&self.0);
        let compared = compare(&since.began);
        match since.next.take() {
            Some(next) if now.at - next.at >= INTERVAL => {
                since.began = next;
                since.next = Some(now);
            }
            None => since.next = Some(now),
            kept => since.next = kept,
        }
        compared
    }
}

/// The values of all samples at one time, by sample name with labels.
pub struct SampleValues {
    /// The time.
    pub at: Instant,
    /// The values.
    pub samples: BTreeMap<String, f64>,
}

/// The beginning of the reported interval, and that of the next one.
struct Since {
    began: SampleValues,
    next: Option<SampleValues>,
}

impl Default for Exposition {
    fn default() -> Exposition {
        Exposition::new(Registry::default())
    }
}

impl Exposition {
    /// The metrics of a complete registry.
    pub fn new(registry: Registry) -> Exposition {
        let (telemetry, changes, quantiles) = Default::default();
        Exposition { registry: Arc::new(registry), telemetry, changes, quantiles }
    }

    /// The same with these settings.
    pub fn with(self, telemetry: Telemetry) -> Exposition {
        Exposition { telemetry: Arc::new(telemetry), ..self }
    }

    /// The metrics in the OpenMetrics format.
    pub fn text(&self) -> String {
        let mut text = String::new();
        text::encode(&mut text, &self.registry).expect("writing to a string does not fail");
        text
    }
}
