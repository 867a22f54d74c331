//! Held instances: their source no longer lists them, but they are still served.
//!
//! `reconcile::guard` decides which instances are held. This table has the start of each hold in
//! log time. A hold ends when its instance is removed or written again, so a held instance always
//! belongs to the source that lost it.

use super::rows::{Needed, Rows, Visible, stored_in};
use crate::keys::{InstanceKey, NodeKey};
use crate::state::{State, Tx};
use crate::{IfCached, Interest, View};
use model::{InstanceId, NodeName, Owner, Tenant, Timestamp};

/// The maximum duration of a hold, in milliseconds of log time.
pub const MAX_HOLD: u64 = 10 * 60_000;

/// The hold on an instance.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Hold {
    /// The source that no longer lists it.
    pub source: Owner,
    /// The start of the hold.
    pub since: Timestamp,
    /// When the instance is removed, unless its source confirms the loss or lists it again before.
    pub until: Timestamp,
}

/// The start of each hold, by instance.
pub(crate) struct Holds;

impl Rows for Holds {
    stored_in!(plain holds: InstanceKey => Timestamp);
    const COUNTED: Option<&'static str> = Some("holds");
    const INTEREST: fn(Tenant) -> Interest = Interest::Services;
    const NEEDED: Needed<Self> = |needs, key, _, _| needs.has_instances_of(&key.node_key());
    const VISIBLE: Visible<Self> = |by, key, _| by.instance_at(key);
}

impl View {
    /// The hold on an instance; `None` if it is not held.
    pub fn hold(&self, key: &InstanceKey) -> IfCached<Option<Hold>> {
        let Some(row) = self.instance(key)? else { return Ok(None) };
        Ok(self.state().holds.get(key).map(|since| Hold {
            source: row.owner.clone(),
            since: *since,
            until: Timestamp(since.0.saturating_add(MAX_HOLD)),
        }))
    }

    /// The start of each hold, for all tenants. The leader uses it to end holds in time.
    pub fn held_since(&self) -> impl Iterator<Item = Timestamp> {
        self.state().holds.values().copied()
    }
}

impl Tx<'_> {
    /// Holds an instance. An existing hold keeps its start.
    pub fn hold_instance(&mut self, node: &NodeName, id: &InstanceId) {
        let key = NodeKey::new(self.tenant, node).instance(id);
        let is_own = self.state.instance(&key).is_some_and(|row| self.may_remove(&row.owner));
        if is_own && !self.state.holds.contains_key(&key) {
            self.write::<Holds>(&key, Some(self.time));
        }
    }

    /// Removes the instances that have been held since this time or longer.
    pub fn end_holds(&mut self, since: Timestamp) {
        let holds = self.state.holds.iter();
        let expired = holds.filter(|(key, at)| key.tenant == self.tenant && **at <= since);
        let expired: Vec<InstanceKey> = expired.map(|(key, _)| key.clone()).collect();
        for key in expired {
            self.remove_instance_at(&key);
        }
    }

    /// Ends the hold on an instance, because it is written or removed.
    #[inline]
    pub(super) fn release(&mut self, key: &InstanceKey) {
        if !self.state.holds.is_empty() {
            self.mark::<Holds>(key, None);
        }
    }
}

#[cfg(test)]
mod tests {
    use crate::entry::Command;
    use crate::tables::rig::{HELD, Rig, instance_key, put_instance, put_node};
    use crate::{Hold, MAX_HOLD};
    use model::{Owner, Timestamp};

    const SOURCE: &str = "source/file/main";

    fn hold(id: &str) -> Command {
        Command::HoldInstance("n1".into(), id.into())
    }

    /// Two instances of a source.
    fn rig() -> Rig {
        let mut rig = Rig::new();
        rig.does(put_node("n1", 0, "10.0.0.1"));
        for id in ["a", "b"] {
            rig.reconciles(SOURCE, put_instance("n1", id, "web"));
        }
        rig
    }

    fn held(rig: &Rig, id: &str) -> Option<Hold> {
        rig.view.hold(&instance_key("n1", id)).expect(HELD)
    }

    #[test]
    fn a_hold_keeps_its_start_and_its_instance_stays_registered() {
        let mut rig = rig();
        let since = Timestamp(rig.now);
        rig.reconciles(SOURCE, hold("A"));
        rig.now += 1_000;
        rig.reconciles(SOURCE, hold("a"));
        let until = Timestamp(since.0 + MAX_HOLD);
        assert_eq!(held(&rig, "a"), Some(Hold { source: Owner::new(SOURCE), since, until }));
        assert_eq!(held(&rig, "b"), None);
        assert!(rig.instance("n1", "a").is_some());
    }

    #[test]
    fn only_the_owner_of_an_instance_can_hold_it() {
        let mut rig = rig();
        rig.reconciles("source/file/other", hold("a"));
        rig.reconciles(SOURCE, hold("absent"));
        assert_eq!(rig.view.held_since().count(), 0);
    }

    #[test]
    fn writing_or_removing_an_instance_ends_its_hold() {
        let same = put_instance("n1", "a", "web");
        let other = put_instance("n1", "a", "cache");
        for command in [same, other, Command::RemoveInstance("n1".into(), "a".into())] {
            for is_source in [true, false] {
                let mut rig = rig();
                rig.reconciles(SOURCE, hold("a"));
                match is_source {
                    true => rig.reconciles(SOURCE, command.clone()),
                    false => drop(rig.does(command.clone())),
                }
                assert_eq!(rig.view.held_since().count(), 0, "{command:?}");
            }
        }
    }

    #[test]
    fn only_instances_that_are_held_long_enough_are_removed() {
        let mut rig = rig();
        let first = Timestamp(rig.now);
        rig.reconciles(SOURCE, hold("a"));
        rig.now += 1;
        rig.reconciles(SOURCE, hold("b"));
        rig.does(Command::EndHolds(Timestamp(first.0 - 1)));
        assert!(held(&rig, "a").is_some());
        rig.reconciles("leader", Command::EndHolds(first));
        assert!(rig.instance("n1", "a").is_none());
        assert!(held(&rig, "b").is_some());
        assert_eq!(rig.view.held_since().count(), 1);
    }
}
