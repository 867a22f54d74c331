//! Sets the time of the log back, after wrong clocks have moved it into the future.
//!
//! | what has a time after the new one | what happens to it |
//! |---|---|
//! | lock-delays, holds, tombstones, unused virtual IPs, pending health, ends of labels | moved back too: the time that is left stays |
//! | the creation of a token or an invitation | moved back with its expiry, so its lifetime stays; older tokens keep their end |
//! | entries of the history | moved back, but not before an earlier entry |
//! | operations of Cloud Map, whose ids contain the time | removed |
//! | checks of flap damping, the chunks of a running restore | removed |
//!
//! Decision 0038.

use super::acl::Objects;
use super::cloud_map::{Operations, PendingHealth};
use super::history::HistoryEntry;
use super::holds::Holds;
use super::kv::{LockDelays, Tombstones};
use super::labels::LabelEnds;
use super::rows::Listed;
use super::vips::{Addresses, Assignment};
use crate::damping::is_damping;
use crate::state::{State, Tombstone, Tx};
use crate::{Command, Entry};
use model::acl::{Object, Token};
use model::{Row, Timestamp};
use std::sync::Arc;

/// A step back in time.
#[derive(Debug, Clone, Copy)]
struct Step {
    to: Timestamp,
    by_ms: u64,
}

impl Step {
    /// `None` if the new time is not earlier.
    fn between(from: Timestamp, to: Timestamp) -> Option<Step> {
        (to < from).then(|| Step { to, by_ms: from.0 - to.0 })
    }

    /// What a time becomes; `None` if it stays.
    fn moved(self, time: Timestamp) -> Option<Timestamp> {
        (time > self.to).then(|| Timestamp(time.0.saturating_sub(self.by_ms)))
    }

    /// What an object of access control becomes; `None` if it stays.
    fn moved_object(self, object: &Object) -> Option<Object> {
        let move_back = |time| self.moved(time).unwrap_or(time);

        match object {
            Object::Token(token) => {
                let created = self.moved(token.created)?;
                let expires = token.expires.map(move_back);
                Some(Object::Token(Token { created, expires, ..token.clone() }))
            }
            Object::Invitation(invitation) => {
                let mut moved = invitation.clone();
                moved.created = self.moved(invitation.created)?;
                moved.expires = invitation.expires.map(move_back);
                moved.revoked = invitation.revoked.map(move_back);
                moved.last_used = invitation.last_used.map(move_back);
                Some(Object::Invitation(moved))
            }
            Object::Admission(admission) => {
                let mut moved = admission.clone();
                moved.created = move_back(admission.created);
                moved.absent_since = admission.absent_since.map(move_back);
                (moved != *admission).then_some(Object::Admission(moved))
            }
            _ => None,
        }
    }
}

impl Entry {
    /// The time that this entry sets, if it does.
    #[inline]
    pub fn new_time(&self) -> Option<Timestamp> {
        if let [Command::SetTime(time)] = self.commands[..] { Some(time) } else { None }
    }
}

impl Tx<'_> {
    /// Changes the rows for a new time of the log. [`State::set_time`] follows after the entry.
    #[cold]
    pub fn move_rows_back(&mut self, to: Timestamp) {
        let Some(step) = Step::between(self.time, to) else { return };
        let modified = self.index;
        self.rewrite::<LockDelays>(|until| step.moved(until).map(Some));
        self.rewrite::<Holds>(|since| step.moved(since).map(Some));
        self.rewrite::<LabelEnds>(|end| step.moved(end).map(Some));
        self.rewrite::<PendingHealth>(|due| step.moved(due).map(Some));
        self.rewrite::<Tombstones>(|it| Some(Some(Tombstone { time: step.moved(it.time)?, ..it })));
        self.rewrite::<Operations>(|row| step.moved(row.claim.created).map(|_| None));
        self.rewrite::<Addresses>(|row| {
            let unused_since = Some(step.moved(row.unused_since?)?);
            Some(Some(Box::new(Assignment { unused_since, ..*row })))
        });
        let tokens = self.rewrite::<Objects>(|row| {
            let claim = step.moved_object(&row.claim)?;
            Some(Some(Arc::new(Row { claim, owner: row.owner.clone(), modified, ..*row })))
        });
        if tokens > 0 {
            self.state.tables.acl = modified;
        }
        let damping = self.state.checks.of(self.tenant).filter(|check| is_damping(check));
        for check in damping.cloned().collect::<Vec<_>>() {
            self.remove_check(&check.node, &check.id);
        }
    }

    /// Replaces or removes the rows for which `change` returns something, and returns their number.
    fn rewrite<T: Listed>(&mut self, change: impl Fn(T::Row) -> Option<Option<T::Row>>) -> usize {
        let changed: Vec<_> =
            T::all(self.state).filter_map(|(key, row)| Some((key, change(row)?))).collect();
        let count = changed.len();
        changed.into_iter().for_each(|(key, row)| self.write::<T>(&key, row));
        count
    }
}

impl State {
    /// Sets the time, and changes the parts of the state that are no rows.
    #[cold]
    pub(crate) fn set_time(&mut self, to: Timestamp) {
        let Some(step) = Step::between(std::mem::replace(&mut self.time, to), to) else { return };
        self.requests = self.requests.set_back(to);
        self.restores.upload = None;
        let mut time = Timestamp(0);
        for (index, entry) in self.history.entries.clone() {
            time = step.moved(entry.time).unwrap_or(entry.time).max(time);
            if time != entry.time {
                self.history
                    .entries
                    .insert(index, Arc::new(HistoryEntry { time, ..(*entry).clone() }));
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use crate::tables::rig::*;
    use crate::{Command, KvCondition};
    use model::{Nanos, Session, Timestamp};

    const DAY: u64 = 86_400_000;

    fn set_back(rig: &mut Rig, to: u64) {
        rig.does(Command::SetTime(Timestamp(to)));
        rig.now = to;
        assert_eq!(rig.view.time().0, to);
    }

    #[test]
    fn a_lock_delay_and_a_hold_keep_the_time_that_they_have_left() {
        let mut rig = Rig { now: 40 * DAY, ..Rig::new() };
        rig.does(put_node("n", 1, "10.0.0.1"));
        rig.does(put_instance("n", "web-1", "web"));
        rig.does(Command::HoldInstance("n".into(), "web-1".into()));
        for id in [1, 2].map(session_id) {
            let session = Session {
                id,
                node: "n".into(),
                lock_delay: Nanos(15_000_000_000),
                ..Session::default()
            };
            rig.does(Command::CreateSession(Box::new(session)));
        }
        let acquire = |number| put_kv("lock", "", KvCondition::Acquire(session_id(number)));
        rig.does(acquire(1));
        rig.does(Command::DestroySession(session_id(1)));
        rig.now += 5_000;
        set_back(&mut rig, 10 * DAY);
        assert_eq!(Vec::from_iter(rig.view.held_since()), [Timestamp(10 * DAY - 5_000)]);
        rig.now += 9_999;
        rig.fails(acquire(2));
        rig.now += 1;
        rig.does(acquire(2));
    }

    #[test]
    fn the_history_keeps_its_order_and_its_right_times() {
        let mut rig = Rig::new();
        for now in [10_000, 50_000, 59_000] {
            rig.now = now;
            rig.does(put_kv("key", &now.to_string(), KvCondition::Always));
        }
        rig.now = 60_000;
        set_back(&mut rig, 15_000);
        let times: Vec<u64> = rig.view.history().map(|(_, entry)| entry.time.0).collect();
        assert_eq!(times, [10_000, 10_000, 14_000]);
    }
}
