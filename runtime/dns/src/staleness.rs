//! Decides whether responses from the table need the leader's confirmation.
//!
//! They do on a server that has only a part of the catalog, whose "no such name" resolvers would keep, and beyond
//! `max_stale`. Such queries take the slow path, and get SERVFAIL without a leader, so that clients try another
//! server. Responses from rows without a leader state their age. That is behind a lock, so a task follows it, and DNS
//! threads read only a flag and a number.

use crate::live::Settings;
use rutter_core::{CatalogReader, Consistency, LeaderContact};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering::Relaxed};
use std::time::Duration;
use tokio::sync::Notify;
use tokio::time::{sleep, timeout};

/// The shortest time between two decisions, and so how much older than `max_stale` a response can be.
const PERIOD: Duration = Duration::from_millis(100);

/// The longest time between two decisions, and so until responses state their age.
const MAX_PERIOD: Duration = Duration::from_secs(1);

/// The latest decision.
#[derive(Debug, Default)]
pub(crate) struct Staleness {
    needs_leader: AtomicBool,
    age_s: AtomicU32,
    changed: Notify,
}

impl Staleness {
    /// Whether responses from the table need the leader's confirmation.
    pub fn needs_leader(&self) -> bool {
        self.needs_leader.load(Relaxed)
    }

    /// For how many seconds the rows have been without a leader; 0 while there is one.
    pub fn age_s(&self) -> u32 {
        self.age_s.load(Relaxed)
    }

    /// Makes the task decide again.
    pub fn settings_changed(&self) {
        self.changed.notify_one();
    }
}

/// Decides now, and returns the task that repeats it whenever the decision may have changed.
pub(crate) fn follow(
    settings: Arc<Settings>,
    reader: Arc<dyn CatalogReader>,
) -> impl Future<Output = ()> {
    let mut valid_for = decide(&settings, &*reader);
    async move {
        loop {
            let _either = timeout(valid_for, settings.staleness.changed.notified()).await;
            valid_for = decide(&settings, &*reader);
        }
    }
}

/// Waits until the rows may be served: the leader has confirmed them, or they need no confirmation any more. Returns false
/// if neither happens within `limit`.
///
/// The flag that sent the query here can be a whole [`PERIOD`] old. A server that has received the catalog meanwhile must
/// answer from it, even if it has lost its leader since.
pub(crate) async fn confirm(
    settings: &Settings,
    reader: &dyn CatalogReader,
    limit: Duration,
) -> bool {
    let is_fresh = || !fresh_for(settings, reader).is_zero();
    let becomes_fresh = async {
        while !is_fresh() {
            sleep(PERIOD).await;
        }
    };

    tokio::select! {
        biased;
        () = becomes_fresh => true,
        confirmed = reader.current(Consistency::Default) => confirmed.is_ok() || is_fresh(),
        () = sleep(limit) => is_fresh(),
    }
}

/// For how long the rows may be served without the leader's confirmation.
fn fresh_for(settings: &Settings, reader: &dyn CatalogReader) -> Duration {
    match settings.load().max_stale {
        _ if !reader.is_complete() => Duration::ZERO,
        None => Duration::MAX,
        // A single server has every write.
        Some(limit) if reader.leased().is_some() => limit.max(PERIOD),
        Some(limit) => limit.saturating_sub(reader.contact().age),
    }
}

/// Sets the flag, and returns for how long it is valid.
fn decide(settings: &Settings, reader: &dyn CatalogReader) -> Duration {
    let fresh_for = fresh_for(settings, reader);
    settings.staleness.needs_leader.store(fresh_for.is_zero(), Relaxed);

    let LeaderContact { has_leader, age } = reader.contact();
    let age_s = if has_leader { 0 } else { u32::try_from(age.as_secs()).unwrap_or(u32::MAX) };
    settings.staleness.age_s.store(age_s, Relaxed);

    if age_s > 0 { PERIOD } else { fresh_for.clamp(PERIOD, MAX_PERIOD) }
}
