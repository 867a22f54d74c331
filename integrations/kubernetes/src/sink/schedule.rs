//! Decides which Service the writer compares next, and which ones it comes back to later.

use algorithms::Backoff;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound::{Excluded, Unbounded};
use std::time::Duration;
use tokio::time::Instant;
use tracing::debug;

/// How often per `REPAIR_PERIOD` foreign changes to one Service are reverted at once. Further repairs are postponed, so
/// that the sink does not fight another controller at full speed.
const MAX_REPAIRS: u32 = 10;
const REPAIR_PERIOD: Duration = Duration::from_secs(10);

/// The names of the Services that may differ from the catalog, and when each is compared.
#[derive(Default)]
pub struct Schedule {
    pub due: BTreeSet<String>,
    /// The Service that was compared last. The next one follows it, so that each gets its turn.
    last: String,
    /// The Services that are due at a later time.
    later: BTreeMap<String, Instant>,
    /// The earliest of those times.
    next_wakeup: Option<Instant>,
    /// When all postponed Services are tried again. `backoff` supplies the wait.
    retry_at: Option<Instant>,
    backoff: Backoff,
    /// How often others have changed each Service in the current period.
    repairs: BTreeMap<String, u32>,
    repairs_since: Option<Instant>,
}

impl Schedule {
    /// Takes the next Service that is due.
    pub fn pop(&mut self) -> Option<String> {
        let mut following = self.due.range::<String, _>((Excluded(&self.last), Unbounded));
        self.last = following.next().or(self.due.first())?.clone();

        self.later.remove(&self.last);
        self.due.take(&self.last)
    }

    /// Makes a Service due at this time.
    pub fn revisit(&mut self, name: &str, at: Instant) {
        self.later.insert(name.to_owned(), at);
        self.next_wakeup = Some(self.next_wakeup.map_or(at, |next| next.min(at)));
    }

    /// Makes a Service due after a wait that grows while Services keep failing.
    pub fn postpone(&mut self, name: &str) {
        let at = *self.retry_at.get_or_insert_with(|| Instant::now() + self.backoff.next_wait());
        self.revisit(name, at);
    }

    /// Notes that nothing is due. If nothing is postponed either, the next failure gets the shortest wait.
    pub fn rest(&mut self) {
        if self.retry_at.is_none() {
            self.backoff.reset();
        }
    }

    /// Waits until further Services are due. Nothing is lost if the future is dropped.
    pub async fn wake(&mut self) {
        match self.next_wakeup {
            Some(at) => tokio::time::sleep_until(at).await,
            None => std::future::pending().await,
        }

        let now = Instant::now();
        self.due.extend(self.later.extract_if(.., |_, at| *at <= now).map(|(name, _)| name));
        self.next_wakeup = self.later.values().min().copied();
        self.retry_at = self.retry_at.filter(|at| *at > now);
    }

    /// Adds the Services whose objects others have changed.
    pub fn repair(&mut self, names: Vec<String>) {
        if self.repairs_since.is_none_or(|since| since.elapsed() > REPAIR_PERIOD) {
            self.repairs.clear();
            self.repairs_since = Some(Instant::now());
        }

        for name in names {
            let count = self.repairs.entry(name.clone()).or_default();
            *count += 1;

            if *count > MAX_REPAIRS {
                debug!(name, "repair of a Kubernetes Service that keeps changing is postponed");
                self.postpone(&name);
            } else {
                self.due.insert(name);
            }
        }
    }
}
