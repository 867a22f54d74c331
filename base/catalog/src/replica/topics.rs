//! On a server: the keys by which a change finds the agents that it concerns.
//!
//! An agent has the topics of its interests and of its permissions, and a change has those of its rows. If they have none in
//! common, the agent's changes are empty. So a server reads each entry once, however many agents it has.

use super::Visibility;
use super::collect::node_of;
use crate::state::State;
use crate::tables::history::PastRow;
use crate::tables::{Before, apps};
use crate::{Interest, Interests, ServiceKey, View};
use imbl::ordset::DiffItem;
use model::acl::{Key, Kind, SecretDigest};
use model::{Owner, ServiceName, Tenant};

/// Something that changes.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Topic {
    /// The rows of one key, or of a table. The change of a key has only [`Interest::Key`], and not its prefixes.
    Rows(Interest),
    /// One object of access control.
    Object(Key),
    /// The token with this digest.
    Token(SecretDigest),
    /// Any object that agents get if their tokens do not select them.
    Objects,
    /// Any entry, for rows that need not arrive at once.
    AnyEntry,
    /// What all agents get. They have it without naming it.
    Everybody,
}

impl Topic {
    /// Those of the rows by which a server decides whether an agent is the node with this name.
    pub fn of_agent(name: &str) -> [Topic; 2] {
        let node = crate::NodeKey::new(Tenant::DEFAULT, &name.into());
        [Topic::Rows(Interest::Node(node)), Topic::Object(Kind::Enrolment.key(name))]
    }
}

impl Interests {
    /// Those of an agent's interests that may have changed, given all of its topics that have. They are sorted, so
    /// that agents can be compared. Returns `None` if something else than rows has changed, such as a token.
    pub fn concerned_by<'t>(
        &self,
        topics: impl IntoIterator<Item = &'t Topic>,
    ) -> Option<Vec<Interest>> {
        let mut concerned = Vec::new();
        let mut has_table = false;

        for topic in topics {
            let Topic::Rows(changed) = topic else { return None };
            match changed {
                // The topic may be a near prefix, which stands for longer prefixes without keys.
                Interest::Kv(near) => {
                    let below = self.prefixes().filter(|prefix| prefix.is_below(near));
                    concerned.extend(below.cloned().map(Interest::Kv));
                }
                _ if !changed.is_own_topic() => has_table = true,
                _ if self.contains(changed) => concerned.push(changed.clone()),
                _ => {}
            }
        }
        if has_table {
            concerned.extend(self.iter().filter(|it| !it.is_own_topic()).cloned());
        }

        concerned.sort_unstable();
        concerned.dedup();
        Some(concerned)
    }
}

impl Interest {
    /// Whether its only topic is the interest itself. The other interests subscribe to whole tables.
    fn is_own_topic(&self) -> bool {
        use Interest::*;
        matches!(
            self,
            Node(_)
                | Service(_)
                | ServiceNames(_)
                | Key(_)
                | Kv(_)
                | Session(..)
                | Address(..)
                | Owner(..)
        )
    }

    /// The topics of its rows.
    pub fn topics(&self) -> Vec<Topic> {
        use Interest::*;
        let tables = || self.tables().map(|it| Topic::Rows((it.interest)(self.tenant())));
        match self {
            _ if self.is_own_topic() => vec![Topic::Rows(self.clone())],
            Query(tenant, _) => vec![Topic::Rows(Queries(*tenant))],
            History => vec![Topic::AnyEntry],
            // Whether a check may be read depends on its instance.
            Checks(tenant) => tables().chain([Topic::Rows(Services(*tenant))]).collect(),
            Everything => tables().chain([Topic::AnyEntry]).collect(),
            _ => tables().collect(),
        }
    }
}

impl Visibility {
    /// Calls `changed` with each topic that only one of both depends on, and with whether that is this one.
    pub fn topics_since(&self, earlier: &Visibility, mut changed: impl FnMut(Topic, bool)) {
        fn side<'d, T>(item: DiffItem<'d, 'd, T>) -> (&'d T, bool) {
            match item {
                DiffItem::Add(it) => (it, true),
                DiffItem::Remove(it) => (it, false),
            }
        }
        for (digest, is_new) in earlier.digests.diff(&self.digests).map(side) {
            changed(Topic::Token(*digest), is_new);
        }
        for (key, is_new) in earlier.linked.diff(&self.linked).map(side) {
            changed(Topic::Object(key.clone()), is_new);
        }
        if self.exposure != earlier.exposure {
            changed(Topic::Objects, !self.is_filtered());
        }
    }
}

impl View {
    /// Calls `changed` with the topics of all that has changed since an earlier view, possibly several times with one.
    pub fn topics_since(&self, earlier: &View, mut changed: impl FnMut(Topic)) {
        if !self.follows(earlier) {
            return changed(Topic::Everybody);
        }
        if self.index() > earlier.index() {
            changed(Topic::AnyEntry);
        }
        if self.tables().coordinates != earlier.tables().coordinates {
            changed(Topic::Rows(Interest::Coordinates(Tenant::DEFAULT)));
        }
        if let Some((now, then)) = self.service_names.as_ref().zip(earlier.service_names.as_ref())
            && now.diff(then).next().is_some()
        {
            changed(Topic::Rows(Interest::ServiceNames(Tenant::DEFAULT)));
        }
        for row in self.state().entries_after(earlier.index()).flat_map(|(_, entry)| &entry.rows) {
            if let Some(node) = node_of(row) {
                changed(Topic::Rows(Interest::Node(node)));
            }
            match row {
                PastRow::Kv(key, _) => changed(Topic::Rows(Interest::Key(key.clone()))),
                PastRow::Row(row) => {
                    of_row(self.state(), row, &mut changed);
                    of_addresses_and_owners(self.state(), row, &mut changed);
                    of_new_owner(self.state(), row, &mut changed);
                }
            }
        }
    }
}

/// The topics of the interests that select rows by their content, for the old and the present version of a row.
fn of_addresses_and_owners(state: &State, row: &Before, changed: &mut impl FnMut(Topic)) {
    let mut report = |tenant, owner: &Owner, address: &str| {
        changed(Topic::Rows(Interest::Owner(tenant, owner.clone())));
        if let Ok(ip) = address.parse() {
            changed(Topic::Rows(Interest::Address(tenant, ip)));
        }
    };

    match row {
        Before::Node(key, old) => {
            for node in old.iter().chain(state.nodes.get(key)) {
                report(key.tenant, &node.owner, &node.address);
            }
            // Whoever holds an instance also holds its node.
            for instance in state.instances_of(key) {
                report(key.tenant, &instance.owner, &instance.address);
            }
        }
        Before::Instance(key, old) => {
            for instance in old.iter().chain(state.instance(key)) {
                report(key.tenant, &instance.owner, &instance.address);

                // This row decides whether the other row of its task is listed at its address.
                if let Some(other) = state.other_row(key.tenant, instance) {
                    report(key.tenant, &instance.owner, &other.address);
                }
            }
        }
        Before::Check(key, old) => {
            for check in old.iter().chain(state.check(key)) {
                report(key.tenant, &check.owner, "");
            }
        }
        _ => {}
    }
}

/// The services whose agents hold a row that has got another owner. That change alone does not write their indexes.
fn of_new_owner(state: &State, row: &Before, changed: &mut impl FnMut(Topic)) {
    let mut report = |tenant, service: &ServiceName| {
        changed(Topic::Rows(Interest::Service(ServiceKey::new(tenant, service))));
    };

    match (row, state.row_now(row)) {
        (Before::Instance(key, Some(old)), Before::Instance(_, Some(new)))
            if old.owner != new.owner =>
        {
            report(key.tenant, &new.service);
        }
        (Before::Check(key, Some(old)), Before::Check(_, Some(new))) if old.owner != new.owner => {
            if new.instance.is_empty() {
                state.instances_of(&key.node_key()).for_each(|it| report(key.tenant, &it.service));
            } else {
                report(key.tenant, &new.service);
            }
        }
        (Before::Node(key, Some(old)), Before::Node(_, Some(new))) if old.owner != new.owner => {
            state.instances_of(key).for_each(|it| report(key.tenant, &it.service));
        }
        _ => {}
    }
}

/// The topics of a row besides that of its node. An entry that changes what is served for a service writes the service's
/// indexes, so the other rows need not name it.
fn of_row(state: &State, row: &Before, changed: &mut impl FnMut(Topic)) {
    let narrow = match row {
        Before::LockDelay(..) => return,
        Before::Lease(..) => return changed(Topic::Everybody),
        Before::Tombstone(key, _) => return changed(Topic::Rows(Interest::Key(key.clone()))),
        Before::Acl(both @ (_, key), old) => {
            let versions = old.iter().chain(state.acl.objects.get(both));
            versions.filter_map(|it| it.token()).for_each(|it| changed(Topic::Token(it.digest)));
            changed(Topic::Object(key.clone()));
            if [Kind::Enabled, Kind::AgentRules, Kind::Exclusion].iter().any(|it| key.is_of(*it)) {
                changed(Topic::Everybody);
            } else if !key.is_of_nodes() {
                changed(Topic::Objects);
            }
            None
        }
        Before::App(key, old) => {
            for app in old.iter().chain(state.apps.get(key)) {
                changed(Topic::Rows(Interest::Service(apps::service_of(key, app))));
            }
            None
        }
        Before::Service(key, _) => Some(Interest::Service(key.clone())),
        Before::Session((tenant, id), _) => Some(Interest::Session(*tenant, *id)),
        // It may be held because of the other row of its task, whose service is not written.
        Before::Instance(key, Some(old)) => {
            let other = state.other_row(key.tenant, old);
            other.map(|it| Interest::Service(ServiceKey::new(key.tenant, &it.service)))
        }
        _ => None,
    };
    narrow.into_iter().chain([row.table_interest()]).for_each(|it| changed(Topic::Rows(it)));
}
