//! Limits the processor time of a blocking query that reads a whole table again at each write.
//!
//! Some reads have no index, such as a list of services with a filter. Every change of the table wakes them, and mostly
//! their result stays the same. After such an evaluation they pause, and so handle all changes of the pause at once.

use catalog::Watch;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

/// The first pause is this many times as long as the evaluation before it.
const PAUSE_PER_COST: u32 = 20;

/// How often the pause doubles while the result stays the same. Then a waiter uses a third of a percent of one processor.
const MAX_DOUBLINGS: u32 = 4;

/// The longest time by which a pause delays a change.
const MAX_PAUSE: Duration = Duration::from_secs(2);

/// Cheaper evaluations get no pause, which would cost about as much as they do.
const MIN_COST: Duration = Duration::from_micros(500);

/// The processor time of a request's last evaluation, in microseconds.
#[derive(Debug, Default)]
pub(super) struct Pace(AtomicU64);

impl Pace {
    /// Evaluates a read, and notes its cost.
    pub fn measure<T>(&self, evaluate: impl FnOnce() -> T) -> T {
        let before = os::thread_cpu_time();
        let result = evaluate();
        self.note(os::thread_cpu_time().saturating_sub(before));
        result
    }

    /// Notes the cost of a result. That of a cached result counts too, or many waiters would take turns without a pause.
    pub fn note(&self, cost: Duration) {
        self.0.store(u64::try_from(cost.as_micros()).unwrap_or(u64::MAX), Ordering::Relaxed);
    }

    pub fn cost(&self) -> Duration {
        Duration::from_micros(self.0.load(Ordering::Relaxed))
    }

    /// The pause after an evaluation that has found no change.
    ///
    /// A query for one service, node or key never pauses. Only changes of its own rows wake it, and they are urgent.
    pub fn pause(&self, watches: &[Watch], earlier_pauses: u32) -> Option<Duration> {
        let is_narrow =
            |watch: &Watch| matches!(watch, Watch::Service(_) | Watch::Node(_) | Watch::Kv(_));
        let cost = self.cost();
        if cost < MIN_COST || watches.iter().all(is_narrow) {
            return None;
        }

        let factor = PAUSE_PER_COST << earlier_pauses.min(MAX_DOUBLINGS);
        Some(cost.saturating_mul(factor).min(MAX_PAUSE))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use catalog::ServiceKey;
    use model::Tenant;

    #[test]
    fn only_expensive_reads_of_whole_tables_pause() {
        let table = Watch::Services(Tenant::DEFAULT);
        let service = Watch::Service(ServiceKey::new(Tenant::DEFAULT, &"web".into()));

        for (cost_us, watches, earlier_pauses, pause_ms) in [
            (100, vec![table.clone()], 0, None),
            (4_000, vec![table.clone()], 0, Some(80)),
            (4_000, vec![service.clone(), table.clone()], 1, Some(160)),
            (4_000, vec![table.clone()], 1000, Some(1280)),
            (900_000, vec![table], 0, Some(2000)),
            (900_000, vec![service], 0, None),
        ] {
            let pace = Pace::default();
            pace.note(Duration::from_micros(cost_us));

            let pause = pace.pause(&watches, earlier_pauses);
            assert_eq!(pause, pause_ms.map(Duration::from_millis), "{cost_us} {watches:?}");
        }
    }
}
