//! The time to live of sessions: the leader runs the timers, and a log entry ends the session (invariant 3).
//!
//! A renewal resets the timer and writes nothing to the log; other servers forward it to the leader
//! (`forward/renewals`). A new leader gives every session its full time again, so sessions survive a change of
//! leader, and without a leader no session expires. A leader that only loses its majority for a while keeps its timers.
//! The clock is monotonic: a jump of the wall clock ends no session.

use algorithms::sync::lock;
use catalog::View;
use model::{Index, Row, Session, SessionId, Tenant};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;
use tokio::time::Instant;

/// A session expires after this many times its TTL without a renewal.
///
/// Source: Consul, "Sessions": the TTL is a lower bound, and Consul's leader waits twice as long.
const GRACE: u32 = 2;

/// The maximum extension of a session's deadline.
const MAX_EXTENSION: Duration = Duration::from_secs(60);

/// How often the leader notes that its process runs. After twice this time without a note, it has been suspended.
const PULSE: Duration = Duration::from_secs(1);

/// The pause between two updates grows by this much for each thousand timers.
const PAUSE_PER_THOUSAND: Duration = Duration::from_millis(20);

/// The timers of all sessions that have a TTL. They start when this server becomes leader.
#[derive(Debug, Default)]
pub(crate) struct SessionTimers(Mutex<Timers>);

/// The period in which timers stay valid: no other server can have accepted a renewal, and no backup was restored.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Epoch {
    pub term: u64,
    /// The index of the last restore.
    pub restored: Index,
}

/// The deadlines of sessions; reads no clock.
#[derive(Debug, Default)]
struct Timers {
    epoch: Option<Epoch>,
    /// Since when this server has not been able to accept renewals.
    interrupted_at: Option<Instant>,
    /// When this process was last seen running as the leader.
    last_pulse: Option<Instant>,
    deadlines: BTreeMap<SessionId, Instant>,
    /// The same deadlines, the earliest first.
    order: BTreeSet<(Instant, SessionId)>,
    /// Expired sessions whose end is being written; they cannot be renewed.
    ending: BTreeSet<SessionId>,
    /// Sessions whose deadline was extended since their last renewal.
    extended: BTreeSet<SessionId>,
}

impl SessionTimers {
    /// Starts the timers of new sessions and drops those of ended ones; returns the next deadline.
    pub fn update(&self, view: &View, now: Instant) -> Option<Instant> {
        let Ok(sessions) = view.sessions(Tenant::DEFAULT) else { return None };
        let mut timers = self.lock();
        timers.update(&sessions.value, now);
        timers.next()
    }

    /// Pauses so that changes accumulate before the next [`update`](Self::update), which is expensive because it reads
    /// all sessions. A timer may start late, because a TTL is a lower bound.
    pub async fn collect_changes(&self) {
        let thousands = u32::try_from(self.lock().deadlines.len() / 1000).unwrap_or(u32::MAX);
        if thousands > 0 {
            tokio::time::sleep(PAUSE_PER_THOUSAND * thousands).await;
        }
    }

    /// Gives a session its full time again; returns false if it has expired.
    ///
    /// The caller must have confirmed that this server leads.
    pub fn renew(&self, session: &Session, now: Instant) -> bool {
        self.lock().renew(session, now)
    }

    /// Extends the deadline of expired sessions by the time for which the process had no CPU time.
    ///
    /// A renewal that was sent in time may not have been handled yet. Between two renewals, a session is
    /// extended at most once.
    pub fn extend(&self, lost: Duration, now: Instant) {
        self.lock().extend(lost, now);
    }

    /// Returns the expired sessions; they can no longer be renewed.
    pub fn expired(&self, now: Instant) -> Vec<SessionId> {
        self.lock().expired(now)
    }

    /// Makes a session expire again at this time, because its end could not be written.
    pub fn retry(&self, id: SessionId, at: Instant) {
        self.lock().retry(id, at);
    }

    /// Notes that this server has lost its majority or its leadership.
    pub fn interrupt(&self, now: Instant) {
        self.lock().interrupt(now);
    }

    /// Keeps noting that the process runs, so that the length of a suspension is known afterwards. Never returns.
    pub async fn notice_suspensions(&self) {
        loop {
            tokio::time::sleep(PULSE).await;
            self.lock().pulse(Instant::now());
        }
    }

    /// Lets the timers go on if they belong to this epoch, and drops them otherwise.
    pub fn resume(&self, epoch: Epoch, now: Instant) {
        self.lock().resume(epoch, now);
    }

    fn lock(&self) -> MutexGuard<'_, Timers> {
        lock(&self.0)
    }
}

impl Timers {
    fn resume(&mut self, epoch: Epoch, now: Instant) {
        if self.epoch != Some(epoch) {
            *self = Timers { epoch: Some(epoch), last_pulse: Some(now), ..Timers::default() };
            return;
        }

        self.last_pulse = Some(now);
        if let Some(since) = self.interrupted_at.take() {
            self.make_up_for(since, now);
        }

        // The writes that were to end these sessions have been cancelled.
        for id in self.ending.clone() {
            self.retry(id, now);
        }
    }

    fn interrupt(&mut self, now: Instant) {
        // A suspended leader learns only afterwards that it has lost its majority.
        self.pulse(now);

        self.last_pulse = None;
        self.interrupted_at.get_or_insert(now);
    }

    /// Notes that the process runs, and makes up for a suspension, such as that of a virtual machine.
    ///
    /// After a suspension, all timers fire in any order, so whatever uses a deadline calls this first.
    fn pulse(&mut self, now: Instant) {
        let Some(last) = self.last_pulse else { return };
        self.last_pulse = Some(now);

        if now > last + 2 * PULSE {
            self.make_up_for(last + PULSE, now);
        }
    }

    /// Holders could not renew in this period, so each gets as long as it lasted to catch up. Nobody gets more than was
    /// left before it, or repeated interruptions would keep a dead holder's lock for ever.
    fn make_up_for(&mut self, since: Instant, now: Instant) {
        for (id, deadline) in self.deadlines.clone() {
            let grace = deadline.min(now).saturating_duration_since(since);
            self.set(id, Some(deadline.max(now + grace)));
        }
    }

    fn update(&mut self, sessions: &[&Arc<Row<Session>>], now: Instant) {
        self.pulse(now);

        let alive: BTreeSet<SessionId> = sessions.iter().map(|row| row.id).collect();

        let gone: Vec<SessionId> =
            self.deadlines.keys().filter(|id| !alive.contains(id)).copied().collect();
        for id in gone {
            self.set(id, None);
        }

        self.ending.retain(|id| alive.contains(id));
        self.extended.retain(|id| alive.contains(id));

        for row in sessions {
            let is_known = self.deadlines.contains_key(&row.id) || self.ending.contains(&row.id);
            if !is_known && let Some(timeout) = timeout(row) {
                self.set(row.id, Some(now + timeout));
            }
        }
    }

    fn renew(&mut self, session: &Session, now: Instant) -> bool {
        self.pulse(now);

        if self.ending.contains(&session.id) {
            return false;
        }

        if let Some(timeout) = timeout(session) {
            self.set(session.id, Some(now + timeout));
            self.extended.remove(&session.id);
        }
        true
    }

    fn due(&self, now: Instant) -> Vec<SessionId> {
        let due = self.order.iter().take_while(|(deadline, _)| *deadline <= now);
        due.map(|(_, id)| *id).collect()
    }

    fn extend(&mut self, lost: Duration, now: Instant) {
        self.pulse(now);

        for id in self.due(now) {
            if self.extended.insert(id) {
                self.set(id, Some(now + lost.min(MAX_EXTENSION)));
            }
        }
    }

    fn expired(&mut self, now: Instant) -> Vec<SessionId> {
        self.pulse(now);

        let expired = self.due(now);
        for id in &expired {
            self.set(*id, None);
            self.ending.insert(*id);
        }
        expired
    }

    fn retry(&mut self, id: SessionId, at: Instant) {
        self.set(id, Some(at));
    }

    fn next(&self) -> Option<Instant> {
        self.order.first().map(|(deadline, _)| *deadline)
    }

    /// Sets or removes a deadline, in both collections.
    fn set(&mut self, id: SessionId, deadline: Option<Instant>) {
        let old = match deadline {
            Some(deadline) => self.deadlines.insert(id, deadline),
            None => self.deadlines.remove(&id),
        };

        if let Some(old) = old {
            self.order.remove(&(old, id));
        }
        if let Some(deadline) = deadline {
            self.order.insert((deadline, id));
        }
    }
}

/// How long a session lasts without a renewal; `None` without a TTL.
fn timeout(session: &Session) -> Option<Duration> {
    session.ttl_nanos.positive().map(|ttl| ttl.saturating_mul(GRACE))
}

#[cfg(test)]
mod tests {
    use super::*;
    use model::{Index, Nanos, Owner};

    fn session(id: u128, ttl: i64) -> Arc<Row<Session>> {
        let claim = Session {
            id: SessionId::from_u128(id),
            ttl_nanos: Nanos::seconds(ttl),
            ..Session::default()
        };
        Arc::new(Row { claim, owner: Owner::http(), created: Index(1), modified: Index(1) })
    }

    #[test]
    fn a_session_ends_after_twice_its_ttl_unless_it_is_renewed() {
        let start = Instant::now();
        let second = Duration::from_secs(1);
        let short = session(1, 10);
        let endless = session(2, 0);
        let mut timers = Timers::default();
        timers.update(&[&short, &endless], start);
        assert_eq!(timers.next(), Some(start + 20 * second));
        assert!(timers.renew(&short, start + 15 * second));
        assert!(timers.expired(start + 34 * second).is_empty());
        assert_eq!(timers.expired(start + 35 * second), vec![short.id]);
        assert!(!timers.renew(&short, start + 35 * second), "its end is being written");
        assert!(timers.renew(&endless, start));
        timers.update(&[&short, &endless], start + 36 * second);
        assert_eq!(timers.next(), None, "no new timer while its end is being written");
        timers.retry(short.id, start + 40 * second);
        assert_eq!(timers.expired(start + 40 * second), vec![short.id]);
        timers.update(&[&endless], start + 41 * second);
        assert!(timers.ending.is_empty() && timers.deadlines.is_empty());
    }

    const FIRST: Epoch = Epoch { term: 1, restored: Index(0) };

    /// When a session expires that has 20 s at second 0, if the leader is interrupted during these seconds.
    fn expiry(interruptions: impl IntoIterator<Item = std::ops::Range<u64>>, then: Epoch) -> u64 {
        let start = Instant::now();
        let at = |second| start + Duration::from_secs(second);
        let row = session(1, 10);

        let mut timers = Timers::default();
        timers.resume(FIRST, start);
        timers.update(&[&row], start);

        for interruption in interruptions {
            if timers.next() <= Some(at(interruption.start)) {
                break;
            }
            timers.interrupted_at = Some(at(interruption.start));
            timers.resume(then, at(interruption.end));
            timers.update(&[&row], at(interruption.end));
        }

        (timers.next().unwrap() - start).as_secs()
    }

    #[test]
    fn timers_go_on_within_a_term_and_start_again_in_the_next() {
        assert_eq!(expiry(Some(5..6), FIRST), 20);
        assert_eq!(expiry((0..100).map(|nth| 3 * nth + 1..3 * nth + 3), FIRST), 22);
        assert_eq!(expiry(Some(5..300), FIRST), 315, "a living holder can still renew");
        assert_eq!(expiry(Some(5..6), Epoch { term: 2, ..FIRST }), 26);
        assert_eq!(expiry(Some(5..6), Epoch { restored: Index(9), ..FIRST }), 26);
    }

    #[test]
    fn a_suspension_costs_a_session_no_time_whichever_timer_fires_first() {
        let awakenings: [fn(&mut Timers, Instant); 4] = [
            |timers, now| timers.pulse(now),
            |timers, now| timers.extend(Duration::from_secs(1), now),
            |timers, now| assert!(timers.expired(now).is_empty()),
            |timers, now| {
                timers.interrupt(now);
                timers.resume(FIRST, now);
            },
        ];

        for awaken in awakenings {
            let start = Instant::now();
            let mut timers = Timers::default();
            timers.resume(FIRST, start);
            timers.update(&[&session(1, 10)], start);

            awaken(&mut timers, start + Duration::from_secs(21));

            assert_eq!(timers.next(), Some(start + Duration::from_secs(41) - PULSE));
        }
    }

    #[test]
    fn repeated_suspensions_do_not_keep_a_dead_holders_session() {
        let start = Instant::now();
        let mut timers = Timers::default();
        timers.resume(FIRST, start);
        timers.update(&[&session(1, 10)], start);

        let mut awakenings = (1..=20).map(|nth| start + Duration::from_secs(30 * nth));

        assert!(awakenings.any(|now| !timers.expired(now).is_empty()));
    }

    #[test]
    fn the_end_of_a_session_is_written_again_after_an_interruption() {
        let start = Instant::now();
        let later = start + Duration::from_secs(20);
        let row = session(1, 10);

        let mut timers = Timers::default();
        timers.resume(FIRST, start);
        timers.update(&[&row], start);
        for nth in 1..20 {
            timers.pulse(start + nth * PULSE);
        }
        assert_eq!(timers.expired(later), [row.id]);

        timers.resume(FIRST, later);
        assert_eq!(timers.expired(later), [row.id]);
    }

    #[test]
    fn a_deadline_is_extended_once_for_each_renewal() {
        let start = Instant::now();
        let second = Duration::from_secs(1);
        let short = session(1, 10);
        let mut timers = Timers::default();
        timers.update(&[&short], start);
        timers.extend(5 * second, start + 25 * second);
        assert!(timers.expired(start + 29 * second).is_empty());
        assert!(timers.renew(&short, start + 29 * second));
        assert!(timers.expired(start + 48 * second).is_empty());
        timers.extend(second, start + 50 * second);
        timers.extend(9 * second, start + 51 * second);
        assert_eq!(timers.expired(start + 51 * second), vec![short.id], "only once");
        timers.update(&[], start + 52 * second);
        assert!(timers.extended.is_empty());
    }
}
