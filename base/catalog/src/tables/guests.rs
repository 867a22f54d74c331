//! Guests: instances on other machines that have registered with the agent of a server, which is their host.
//!
//! The host stores and checks a guest like any of its instances. This table has a copy of the registration, so that
//! the other servers can pass heartbeats to the host, and can take its place. Decision 0000.

use super::rows::{Needed, Rows, Visible, replace, stored_in};
use crate::keys::{InstanceKey, NodeKey};
use crate::state::{State, Tx};
use crate::{Interest, Reply, View, Watch};
use model::{Check, CheckId, Folded, Index, Instance, InstanceId, NodeName, Status, Tenant, Text};
use std::collections::BTreeSet;
use std::sync::Arc;

/// The most guests of a cluster. A further instance is known only to the server at which it has registered.
pub const MAX_GUESTS: usize = 20_000;

/// The registration of a guest.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Guest {
    /// The instance, whose node is the host.
    pub instance: Instance,
    /// Its checks, with their definitions and statuses.
    pub checks: Vec<Check>,
    /// The index at which the host wrote these statuses.
    pub since: Index,
    /// The last heartbeat of each check that has arrived at another server.
    pub reports: Vec<GuestReport>,
    /// Whether it has moved or was deregistered. The row stays until the host has dropped its own copy.
    pub is_released: bool,
}

/// A heartbeat for a guest's host.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct GuestReport {
    /// The check.
    pub check: CheckId,
    /// Its status.
    pub status: Status,
    /// Its output.
    pub output: Text,
    /// The index of its entry, which the catalog fills in.
    pub index: Index,
}

/// A change of the row of a guest.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum GuestChange {
    /// The host writes its registration. The condition fails for a released guest, and if there are too many.
    Host(Box<Guest>),
    /// Another server passes a heartbeat on. The condition fails unless the guest is hosted there.
    Report(Box<GuestReport>),
    /// Another server ends the stay and removes the instance. The condition fails unless the guest is hosted there.
    Release,
    /// Removes the row.
    Forget,
}

/// The guests by host and id.
pub(crate) struct Guests;

impl Rows for Guests {
    stored_in!(guests: InstanceKey => Arc<Guest>);
    const COUNTED: Option<&'static str> = Some("guests");
    const INTEREST: fn(Tenant) -> Interest = |_| Interest::Everything;
    // The definition of a check can contain a password, so only servers have these rows.
    const NEEDED: Needed<Self> = |_, _, _, _| false;
    const VISIBLE: Visible<Self> = |_, _, _| false;
    const VISIBLE_UNFILTERED: Visible<Self> = |_, _, _| false;
    const IN_HISTORY: bool = false;
    // The rows describe the stores of the running servers, which a restore does not change.
    const KEEP: fn(&State, &mut State, u32) = |running, to, _| {
        to.guests = running.guests.clone();
        to.guest_ids = running.guest_ids.clone();
    };

    fn put(state: &mut State, key: &InstanceKey, row: Option<Arc<Guest>>) {
        let new_ids = row.as_deref().map(Guest::ids).unwrap_or_default();
        let old = replace(&mut state.guests, key, row);
        let old_ids = old.as_deref().map(Guest::ids).unwrap_or_default();

        for id in old_ids.difference(&new_ids) {
            state.guest_ids.remove(&(id.clone(), key.clone()));
        }
        for id in new_ids.difference(&old_ids) {
            state.guest_ids.insert((id.clone(), key.clone()));
        }
    }
}

impl Guest {
    /// The ids by which requests name it: its own, and those of its checks.
    fn ids(&self) -> BTreeSet<Folded> {
        let of_checks = self.checks.iter().map(|check| check.id.fold());

        of_checks.chain([self.instance.id.fold()]).collect()
    }
}

impl View {
    /// On a server: all guests, by host and id.
    pub fn guests(&self) -> impl Iterator<Item = &Arc<Guest>> {
        self.state().guests.values()
    }

    /// On a server: the guests of any host that have this id, or a check with this id.
    pub fn guests_with_id(&self, id: &str) -> impl Iterator<Item = &Arc<Guest>> {
        let state = self.state();
        let id = Folded::new(id);
        let first =
            InstanceKey { tenant: Tenant::DEFAULT, node: Folded::new(""), id: Folded::new("") };

        let entries = state.guest_ids.range((id.clone(), first)..);
        entries
            .take_while(move |(other, _)| *other == id)
            .filter_map(|(_, key)| state.guests.get(key))
    }

    /// On a server: the guest with this host and id.
    pub fn guest(&self, key: &InstanceKey) -> Option<&Arc<Guest>> {
        self.state().guests.get(key)
    }
}

impl Tx<'_> {
    /// Changes the row of a guest.
    pub fn change_guest(&mut self, host: &NodeName, id: &InstanceId, change: GuestChange) -> Reply {
        let key = NodeKey::new(self.tenant, host).instance(id);
        let old = Guests::get(self.state, &key).map(Arc::unwrap_or_clone);
        let has_room = self.state.guests.len() < MAX_GUESTS;

        let new = match (change, old) {
            (GuestChange::Forget, _) => None,
            (_, Some(old)) if old.is_released => return Reply::ConditionFailed,
            (GuestChange::Host(new), old) if has_room || old.is_some() => {
                let mut reports = old.map(|old| old.reports).unwrap_or_default();
                reports.retain(|report| new.checks.iter().any(|check| check.id == report.check));
                Some(Guest { since: self.index, reports, ..*new })
            }
            (GuestChange::Report(report), Some(mut guest)) => {
                guest.reports.retain(|earlier| earlier.check != report.check);
                guest.reports.push(GuestReport { index: self.index, ..*report });
                Some(guest)
            }
            (GuestChange::Release, Some(guest)) => {
                self.remove_instance_at(&key);
                Some(Guest { instance: guest.instance, is_released: true, ..Guest::default() })
            }
            _ => return Reply::ConditionFailed,
        };

        self.write::<Guests>(&key, new.map(Arc::new));
        self.touched.touch(Watch::Guests(self.tenant));
        Reply::Done
    }

    /// Whether a former host tries to write a guest, for example before it has caught up after a restart.
    pub(super) fn revives_guest(&self, key: &InstanceKey, instance: &Instance) -> bool {
        let is_gone = |guest: &Arc<Guest>| guest.is_released && guest.instance == *instance;

        self.reconciles && self.state.guests.get(key).is_some_and(is_gone)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Command;
    use crate::tables::rig::{Rig, put_instance, put_node};

    #[test]
    fn a_guest_is_found_by_the_ids_that_it_has_now() {
        let host = |node: &str, check: &str| {
            let instance = Instance { node: node.into(), id: "A".into(), ..Instance::default() };
            let checks = vec![Check { id: check.into(), ..Check::default() }];
            let guest = Guest { instance, checks, ..Guest::default() };
            Command::Guest(node.into(), "A".into(), GuestChange::Host(Box::new(guest)))
        };
        let hosts = |rig: &Rig, id| {
            Vec::from_iter(rig.view.guests_with_id(id).map(|guest| guest.instance.node.to_string()))
        };

        let mut rig = Rig::new();
        rig.does(host("s1", "first"));
        rig.does(host("s2", "first"));
        rig.does(host("s2", "second"));
        assert_eq!(hosts(&rig, "a"), ["s1", "s2"]);
        assert_eq!(hosts(&rig, "FIRST"), ["s1"]);
        assert_eq!(hosts(&rig, "second"), ["s2"]);

        rig.does(Command::Guest("s1".into(), "A".into(), GuestChange::Forget));
        assert_eq!(hosts(&rig, "a"), ["s2"]);
        assert_eq!(rig.view.state().guest_ids.len(), 2);
    }

    #[test]
    fn a_guest_is_released_once_and_its_former_host_cannot_revive_it() {
        let change = |change| Command::Guest("s1".into(), "a".into(), change);
        let mut rig = Rig::new();
        rig.does(put_node("s1", 0, "10.0.0.1"));
        rig.reconciles("agent/s1", put_instance("s1", "a", "web"));

        let instance = rig.instance("s1", "a").unwrap().claim.clone();
        let host = GuestChange::Host(Box::new(Guest { instance, ..Guest::default() }));
        rig.fails(change(GuestChange::Release));
        rig.does(change(host.clone()));
        rig.does(change(GuestChange::Release));

        rig.fails(change(GuestChange::Release));
        rig.fails(change(host));
        rig.reconciles("agent/s1", put_instance("s1", "a", "web"));
        assert_eq!(rig.instance("s1", "a"), None);

        rig.does(change(GuestChange::Forget));
        rig.reconciles("agent/s1", put_instance("s1", "a", "web"));
        assert!(rig.instance("s1", "a").is_some());
    }
}
