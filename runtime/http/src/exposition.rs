//! The metrics of the whole process, and the interval over which Consul's JSON reports changes.

use prometheus_client::encoding::text;
use prometheus_client::registry::Registry;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;
use tokio::time::Instant;

/// The shortest interval over which changes are reported, as in Consul.
pub const INTERVAL: Duration = Duration::from_secs(10);

/// The metrics of the whole process, and the beginning of the reported interval.
#[derive(Clone)]
pub struct Exposition {
    registry: Arc<Registry>,
    since: Arc<Mutex<Since>>,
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
        let began = SampleValues { at: Instant::now(), samples: BTreeMap::new() };
        let since = Arc::new(Mutex::new(Since { began, next: None }));
        Exposition { registry: Arc::new(registry), since }
    }

    /// The metrics in the OpenMetrics format.
    pub fn text(&self) -> String {
        let mut text = String::new();
        text::encode(&mut text, &self.registry).expect("writing to a string does not fail");
        text
    }

    /// Compares the current values with those at the beginning of the interval, which is at least
    /// [`INTERVAL`] ago or the start of the process.
    pub fn since<T>(&self, now: SampleValues, compare: impl FnOnce(&SampleValues) -> T) -> T {
        let mut since = self.since.lock().unwrap_or_else(PoisonError::into_inner);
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
