//! The KV store: keys with their values and locks, and the tombstones of deleted keys.
//!
//! Source: Consul, "KV store HTTP API"; observed on Consul 1.21 (stories 04 to 10).

use super::rows::{Name, Needed, Rows, Touch, Visible, replace, stored_in};
use crate::entry::{KvCondition, KvWrite, Reply};
use crate::keys::KvRowKey;
use crate::state::{State, Tombstone, Tx};
use crate::{Interest, Rejection, Watch};
use algorithms::common_length;
use model::{Index, KvEntry, KvKey, Row, SessionId, Tenant, Timestamp};
use std::sync::Arc;

/// Values by key; maintains the indexes of folders, and of the keys that each session has locked.
pub(crate) struct Values;

/// The tombstones of deleted keys.
pub(crate) struct Tombstones;

/// Until when each key cannot be locked; maintains the index by time.
pub(crate) struct LockDelays;

impl Rows for Values {
    stored_in!(kv: KvRowKey => Arc<Row<KvEntry>>);
    const COUNTED: Option<&'static str> = Some("kv");
    const INTEREST: fn(Tenant) -> Interest = |tenant| Interest::Kv(KvRowKey::new(tenant, b""));
    const NEEDED: Needed<Self> = |needs, key, _, _| needs.has(Interest::Key(key.clone()));
    const TOUCH: Touch<Self> = |to, key, _, _| to.touch(Watch::Kv(key.clone()));
    const VISIBLE: Visible<Self> = |by, key, _| by.key(key);
    const NAME: Name<Self> = |key| Some(format!("key/{}", key.key));

    fn put(state: &mut State, key: &KvRowKey, row: Option<Arc<Row<KvEntry>>>) {
        let new = row.as_ref().and_then(|row| row.session);
        let modified = row.as_ref().map(|row| row.modified);
        let old = replace(&mut state.kv, key, row);
        state.folders.replace(key, old.as_ref().map(|old| old.modified), modified);

        let old = old.and_then(|old| old.session);
        if old == new {
            return;
        }
        if let Some(session) = old {
            state.session_keys.remove(&(key.tenant, session, key.key.clone()));
        }
        if let Some(session) = new {
            state.session_keys.insert((key.tenant, session, key.key.clone()));
        }
    }
}

impl Rows for Tombstones {
    stored_in!(tombstones: KvRowKey => Tombstone);
    const COUNTED: Option<&'static str> = Some("tombstones");
    const INTEREST: fn(Tenant) -> Interest = |tenant| Interest::Kv(KvRowKey::new(tenant, b""));
    const NEEDED: Needed<Self> = |needs, key, _, _| needs.has(Interest::Key(key.clone()));
    const VISIBLE: Visible<Self> = |by, key, _| by.key(key);

    fn put(state: &mut State, key: &KvRowKey, row: Option<Tombstone>) {
        let old = replace(&mut state.tombstones, key, row);
        state.folders.replace(key, old.map(|old| old.index), row.map(|row| row.index));
    }

    fn weight(key: &KvRowKey, _: Option<&Tombstone>) -> u64 {
        key.key.as_bytes().len() as u64
    }
}

impl Rows for LockDelays {
    stored_in!(lock_delays: KvRowKey => Timestamp);
    const COUNTED: Option<&'static str> = Some("lock_delays");
    const INTEREST: fn(Tenant) -> Interest = |_| Interest::Everything;
    // Only `apply` reads them.
    const NEEDED: Needed<Self> = |_, _, _, _| false;
    const VISIBLE: Visible<Self> = |_, _, _| false;

    fn put(state: &mut State, key: &KvRowKey, until: Option<Timestamp>) {
        if let Some(old) = replace(&mut state.lock_delays, key, until) {
            state.lock_delay_ends.remove(&(old, key.clone()));
        }
        if let Some(until) = until {
            state.lock_delay_ends.insert((until, key.clone()));
        }
    }

    fn weight(key: &KvRowKey, _: Option<&Timestamp>) -> u64 {
        key.key.as_bytes().len() as u64
    }
}

impl Tx<'_> {
    /// Writes a value, if its condition holds. Writing the same value again changes nothing.
    pub fn kv_put(&mut self, write: KvWrite) -> Result<Reply, Rejection> {
        let key = KvRowKey { tenant: self.tenant, key: write.key };
        let old = self.state.kv.get(&key).cloned();
        let old = old.as_deref();
        let Some((session, lock_index)) = self.lock_after(&key, old, write.condition)? else {
            return Ok(Reply::ConditionFailed);
        };
        let value = KvEntry { value: write.value, flags: write.flags, lock_index, session };
        if old.is_some_and(|old| old.claim == value) {
            return Ok(Reply::Done);
        }
        let row = self.row(value, old);
        self.write::<Values>(&key, Some(Arc::new(row)));
        self.kv_changed(&key);
        Ok(Reply::Done)
    }

    /// The lock holder and the lock index after a write; `None` if the condition does not hold.
    fn lock_after(
        &self,
        key: &KvRowKey,
        old: Option<&Row<KvEntry>>,
        condition: KvCondition,
    ) -> Result<Option<(Option<SessionId>, u64)>, Rejection> {
        let held = old.and_then(|old| old.session);
        let locked = old.map_or(0, |old| old.lock_index);
        Ok(match condition {
            // A plain write keeps the lock but, as in Consul, resets the lock index.
            KvCondition::Always => Some((held, 0)),
            KvCondition::Unchanged(index) => {
                let modified = old.map_or(Index(0), |old| old.modified);
                (modified == index).then_some((held, 0))
            }
            KvCondition::Acquire(session) => {
                if self.state.lock_delays.get(key).is_some_and(|until| self.time < *until) {
                    return Ok(None);
                }
                if !self.state.sessions.contains_key(&(self.tenant, session)) {
                    return Err(Rejection::InvalidSession(session));
                }
                match held {
                    None => Some((Some(session), locked + 1)),
                    Some(holder) => (holder == session).then_some((held, locked)),
                }
            }
            KvCondition::Release(session) => (held == Some(session)).then_some((None, locked)),
        })
    }

    /// Deletes a key; with an index, only if the key was last changed at that index. Succeeds if
    /// there is no such key.
    pub fn kv_delete(&mut self, key: KvKey, unchanged: Option<Index>) -> Reply {
        let key = KvRowKey { tenant: self.tenant, key };
        let Some(row) = self.state.kv.get(&key) else { return Reply::Done };
        if unchanged.is_some_and(|index| index != row.modified) {
            return Reply::ConditionFailed;
        }
        self.kv_delete_at(&key);
        Reply::Done
    }

    /// Deletes all keys with this prefix.
    pub fn kv_delete_tree(&mut self, prefix: KvKey) {
        let first = KvRowKey { tenant: self.tenant, key: prefix };
        let keys: Vec<KvRowKey> = self
            .state
            .kv
            .range(first.clone()..)
            .map(|(key, _)| key)
            .take_while(|key| {
                key.tenant == first.tenant && key.key.starts_with(first.key.as_bytes())
            })
            .cloned()
            .collect();
        for key in keys {
            self.kv_delete_at(&key);
        }
    }

    pub(super) fn kv_delete_at(&mut self, key: &KvRowKey) {
        self.write::<Values>(key, None);
        self.mark::<Tombstones>(key, Some(Tombstone { index: self.index, time: self.time }));
        self.state.tables.kv = self.index;
        self.touched.touch(Watch::Kv(key.clone()));
    }

    /// Releases a lock whose session ended. The value and the lock index stay the same.
    pub(super) fn kv_unlock_at(&mut self, key: &KvRowKey) {
        let Some(old) = self.state.kv.get(key).cloned() else { return };
        let free = KvEntry { session: None, ..old.claim.clone() };
        let row = Row { owner: old.owner.clone(), ..self.row(free, Some(&old)) };
        self.write::<Values>(key, Some(Arc::new(row)));
        self.kv_changed(key);
    }

    /// Reaps the tombstones up to `index`. Lists that had their index from one of them then have
    /// `kv_reaped`.
    pub fn reap_tombstones(&mut self, index: Index) {
        let reaped: Vec<(KvRowKey, Index)> = self
            .state
            .tombstones
            .iter()
            .filter(|(_, stone)| stone.index <= index)
            .map(|(key, stone)| (key.clone(), stone.index))
            .collect();
        for (key, deleted) in reaped {
            self.mark::<Tombstones>(&key, None);
            self.state.tables.kv_reaped = self.state.tables.kv_reaped.max(deleted);
        }
        self.reap_lock_delays();
    }

    /// Removes the lock-delays that have ended.
    pub(super) fn reap_lock_delays(&mut self) {
        let time = self.time;
        let ended: Vec<KvRowKey> = self
            .state
            .lock_delay_ends
            .iter()
            .take_while(|(until, _)| *until <= time)
            .map(|(_, key)| key.clone())
            .collect();
        for key in ended {
            self.mark::<LockDelays>(&key, None);
        }
    }

    fn kv_changed(&mut self, key: &KvRowKey) {
        self.mark::<Tombstones>(key, None);
        self.state.tables.kv = self.index;
        self.touched.touch(Watch::Kv(key.clone()));
    }
}

impl State {
    /// The longest prefix that `key` has in common with an existing key; it may be empty.
    pub(crate) fn common_prefix(&self, key: &KvRowKey) -> KvRowKey {
        // In byte order, the key with the longest common prefix is a neighbour.
        let neighbours = [self.kv.get_prev(key), self.kv.get_next(key)];
        let shared = neighbours
            .into_iter()
            .flatten()
            .filter(|(near, _)| near.tenant == key.tenant)
            .map(|(near, _)| common_length(near.key.as_bytes(), key.key.as_bytes()))
            .max();
        KvRowKey::new(key.tenant, &key.key.as_bytes()[..shared.unwrap_or(0)])
    }
}

/// An empty value.
pub(crate) fn no_value() -> Arc<[u8]> {
    Arc::from([])
}

#[cfg(test)]
mod tests {
    use crate::Rejection;
    use crate::entry::{
        Command,
        KvCondition::{Acquire, Always, Release, Unchanged},
    };
    use crate::tables::rig::{HELD, Rig, delete_kv, kv_key, put_kv, put_node, session_id};
    use model::{Index, KvKey, Nanos, Session};

    fn session(rig: &mut Rig, number: u128, lock_delay: Nanos) {
        let node = "n1".into();
        let session = Session { id: session_id(number), node, lock_delay, ..Session::default() };
        rig.does(Command::CreateSession(Box::new(session)));
    }

    /// A rig with a node, and two sessions without lock-delay.
    fn rig() -> Rig {
        let mut rig = Rig::new();
        rig.does(put_node("n1", 0, ""));
        session(&mut rig, 1, Nanos(0));
        session(&mut rig, 2, Nanos(0));
        rig
    }

    #[track_caller]
    fn check_row(rig: &Rig, key: &str, value: &str, lock_index: u64, holder: Option<u128>) {
        let row = rig.kv(key).expect("written");
        assert_eq!(&*row.value, value.as_bytes());
        assert_eq!((row.lock_index, row.session), (lock_index, holder.map(session_id)));
    }

    /// Story 06.
    #[test]
    fn a_cas_succeeds_only_with_the_index_of_the_last_change() {
        let mut rig = rig();
        rig.fails(put_kv("c", "no", Unchanged(Index(1))));
        let made = rig.does(put_kv("c", "one", Unchanged(Index(0))));
        rig.fails(put_kv("c", "two", Unchanged(Index(0))));
        let changed = rig.does(put_kv("c", "three", Unchanged(made)));
        rig.fails(put_kv("c", "four", Unchanged(made)));
        rig.does(put_kv("c", "three", Unchanged(changed)));
        let row = rig.kv("c").expect("written");
        assert_eq!((row.created, row.modified), (made, changed), "the same value changes nothing");
        rig.fails(delete_kv("c", Some(0)));
        rig.fails(delete_kv("c", Some(made.0)));
        rig.does(delete_kv("c", Some(changed.0)));
        rig.does(delete_kv("c", Some(changed.0)));
        rig.does(delete_kv("c", Some(0)));
        assert!(rig.kv("c").is_none());
    }

    /// Story 07.
    #[test]
    fn a_lock_has_one_holder_and_counts_its_acquisitions() {
        let mut rig = rig();
        rig.does(put_kv("l", "a", Acquire(session_id(1))));
        check_row(&rig, "l", "a", 1, Some(1));
        rig.does(put_kv("l", "a2", Acquire(session_id(1))));
        check_row(&rig, "l", "a2", 1, Some(1));
        rig.fails(put_kv("l", "b", Acquire(session_id(2))));
        rig.fails(put_kv("l", "b", Release(session_id(2))));
        rig.does(put_kv("l", "plain", Always));
        check_row(&rig, "l", "plain", 0, Some(1));
        rig.does(put_kv("l", "freed", Release(session_id(1))));
        check_row(&rig, "l", "freed", 0, None);
        rig.fails(put_kv("l", "again", Release(session_id(1))));
        rig.fails(put_kv("absent", "x", Release(session_id(1))));
        let taken = rig.does(put_kv("l", "b", Acquire(session_id(2))));
        check_row(&rig, "l", "b", 1, Some(2));
        rig.does(put_kv("l", "cas", Unchanged(taken)));
        check_row(&rig, "l", "cas", 0, Some(2));
        rig.does(delete_kv("l", None));
        rig.does(put_kv("l", "a", Acquire(session_id(1))));
        rig.does(Command::DestroySession(session_id(1)));
        check_row(&rig, "l", "a", 1, None);
        rig.does(put_kv("l", "b", Acquire(session_id(2))));
        check_row(&rig, "l", "b", 2, Some(2));
        let refusal = rig.refuses(put_kv("l", "a", Acquire(session_id(1))));
        assert_eq!(refusal, Rejection::InvalidSession(session_id(1)));
    }

    #[test]
    fn a_lost_lock_cannot_be_acquired_during_the_lock_delay() {
        // lock-delay of the session, time during which the lock cannot be acquired
        for (delay, held) in [(2_000, 2_000), (600_000, 60_000), (0, 0), (-1_000, 0)] {
            let mut rig = rig();
            session(&mut rig, 3, Nanos(delay * 1_000_000));
            rig.does(put_kv("l", "x", Acquire(session_id(3))));
            rig.does(Command::DestroySession(session_id(3)));
            let lost = rig.now;
            if held > 0 {
                rig.now = lost + held - 1;
                rig.fails(put_kv("l", "y", Acquire(session_id(2))));
                rig.does(put_kv("l", "plain", Always));
            }
            rig.now = lost + held;
            rig.does(put_kv("l", "y", Acquire(session_id(2))));
            assert_eq!(rig.view.state().lock_delays.len(), usize::from(held > 0));
            rig.does(Command::DestroySession(session_id(2)));
            assert!(rig.view.state().lock_delays.is_empty(), "ended lock-delays are removed");
        }
    }

    #[test]
    fn a_release_starts_no_lock_delay() {
        let mut rig = rig();
        session(&mut rig, 3, Nanos::seconds(60));
        rig.does(put_kv("e", "x", Acquire(session_id(3))));
        rig.does(put_kv("e", "y", Release(session_id(3))));
        rig.does(put_kv("e", "z", Acquire(session_id(2))));
    }

    #[track_caller]
    fn check_lists(rig: &Rig, expected: &[(&str, usize, u64)]) {
        for (prefix, count, index) in expected {
            let list = rig.view.kv_list(&kv_key(prefix)).expect(HELD);
            assert_eq!((list.value.len(), list.index), (*count, Index(*index)), "list of {prefix}");
        }
    }

    /// Story 09, with one difference: Consul has one tombstone for a deleted prefix, which lists of
    /// longer prefixes do not see. Here each deleted key has its own.
    #[test]
    fn the_index_of_a_list_is_its_last_change_or_deletion() {
        let mut rig = Rig::new();
        check_lists(&rig, &[("", 0, 1), ("x", 0, 1)]);
        rig.does(put_kv("a/1", "1", Always));
        rig.does(put_kv("b/1", "1", Always));
        check_lists(&rig, &[("a/", 1, 1), ("b/", 1, 2), ("", 2, 2), ("x", 0, 2)]);
        rig.does(put_kv("a/1", "1", Always));
        check_lists(&rig, &[("a/", 1, 1), ("", 2, 2)]);
        rig.does(put_kv("a/2", "2", Always));
        rig.does(delete_kv("a/2", None));
        check_lists(&rig, &[("a/", 1, 5), ("b/", 1, 2), ("", 2, 5), ("x", 0, 5)]);
        rig.does(Command::KvDeleteTree(KvKey::new(b"a")));
        check_lists(&rig, &[("a/", 0, 6), ("b/", 1, 2), ("", 1, 6)]);
        rig.does(Command::ReapTombstones(Index(5)));
        check_lists(&rig, &[("a/", 0, 6), ("b/", 1, 5), ("", 1, 6)]);
        rig.does(Command::ReapTombstones(Index(6)));
        check_lists(&rig, &[("a/", 0, 6), ("b/", 1, 6), ("", 1, 6)]);
        assert_eq!(rig.view.tombstones().count(), 0);
    }

    #[test]
    fn an_empty_list_has_the_index_of_its_last_deletion_or_of_the_table() {
        let mut rig = Rig::new();
        rig.does(put_kv("a/1", "1", Always));
        rig.does(delete_kv("a/1", None));
        rig.does(put_kv("b", "1", Always));
        check_lists(&rig, &[("a/", 0, 2), ("never/", 0, 3)]);
    }

    #[test]
    fn an_empty_list_watches_the_longest_common_prefix_with_an_existing_key() {
        let mut rig = Rig::new();
        let nearest = |rig: &Rig, prefix: &str| {
            let watched = rig.view.kv_nearest(&kv_key(prefix)).expect(HELD);
            String::from_utf8(watched.key.as_bytes().to_vec()).expect("text")
        };
        assert_eq!(nearest(&rig, "config/app,default/"), "", "nothing exists");
        for key in ["config/shore/a", "zoo"] {
            rig.does(put_kv(key, "1", Always));
        }
        for (prefix, beginning) in [
            ("config/application,default/", "config/"),
            ("config/shore,default/", "config/shore"),
            ("config/shore/b", "config/shore/"),
            ("config/shore/a/b", "config/shore/a"),
            ("config/zzz", "config/"),
            ("other/", ""),
            ("zoom", "zoo"),
            ("zz", "z"),
            ("a", ""),
        ] {
            assert_eq!(nearest(&rig, prefix), beginning, "{prefix}");
        }
        rig.does(delete_kv("config/shore/a", None));
        assert_eq!(nearest(&rig, "config/application,default/"), "", "deleted keys do not count");
    }
}
