//! On a server: collects the rows that an agent lacks.
//!
//! An agent replicates only the rows of its *interests*, such as one service or one KV prefix.
//!
//! The history says which keys have changed since the agent's position, and the current view supplies their rows. If
//! the history does not continue from that position, the agent gets all rows of its interests again.

use super::needs::Needs;
use super::{Changes, Position};
use crate::changed_keys;
use crate::interest::{Interest, Interests};
use crate::keys::{KvRowKey, NodeKey};
use crate::service_names::Listing;
use crate::state::State;
use crate::tables::history::PastRow;
use crate::tables::{Before, Listed, RowKey};
use crate::tables::{acl, coordinates, leases};
use crate::{ServiceKey, View};
use model::{Index, Instance, Row, Tenant};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

impl View {
    /// The changes for an agent that has the rows of the interests `held` as of `from`, and now also asks for the
    /// rows of the interests `added`.
    ///
    /// `sent` is the view from which the agent's last changes were made, if the caller has kept it. It saves sending
    /// coordinates and service names that have not changed.
    pub fn changes(
        &self,
        from: Position,
        sent: Option<&View>,
        held: &Interests,
        added: &[Interest],
    ) -> Changes {
        self.collect(from, sent, held, added, true)
    }

    /// Like [`View::changes`]. `includes_acl` says whether an agent that starts over gets all ACL objects.
    pub(super) fn collect(
        &self,
        from: Position,
        sent: Option<&View>,
        held: &Interests,
        added: &[Interest],
        includes_acl: bool,
    ) -> Changes {
        let state = self.state();
        let is_whole = !state.continues(from);
        let mut all = held.clone();
        for interest in added {
            all.insert(interest.clone());
        }

        let mut collector = Collector::new(state, held);
        let has_all_coordinates = !is_whole && collector.add_coordinates_since(from.index, sent);

        // A row that the agent has for an old interest may now be kept for a new one, so it must learn of its removal.
        collector.needs.interests = &all;
        let mut near = Vec::new();
        if is_whole {
            collector.add_table::<leases::Leases>();
            if includes_acl {
                collector.add_table::<acl::Objects>();
            }
            held.iter().for_each(|interest| collector.add_interest(interest));
        } else {
            near = collector.add_changed_since(from.index);
        }
        added.iter().for_each(|interest| collector.add_interest(interest));

        let has_all_names = all
            .service_names()
            .any(|tenant| is_whole || !held.contains(&Interest::ServiceNames(tenant)));
        let names = if has_all_names {
            self.all_names(&all)
        } else {
            self.names_since(from.index, sent, held)
        };

        let history = if all.cover(&Interest::History) {
            let had_history = !is_whole && held.cover(&Interest::History);
            let since = if had_history { from.index } else { Index(0) };
            state.entries_after(since).map(|(index, entry)| (*index, Arc::clone(entry))).collect()
        } else {
            Vec::new()
        };

        Changes {
            position: state.position_at(state.index),
            time: state.time,
            tables: state.tables,
            is_whole,
            has_all_coordinates,
            rows: collector.rows.into_values().collect(),
            names,
            has_all_names,
            near,
            history,
            dropped: state.history.dropped,
            visibility: 0,
            omitted: None,
        }
    }

    /// All service names of the tenants whose list of services is among the interests.
    pub(super) fn all_names(&self, interests: &Interests) -> Vec<(ServiceKey, Listing)> {
        interests.service_names().flat_map(|tenant| self.listings(tenant)).collect()
    }

    /// The service names whose listing may have changed after `index`.
    fn names_since(
        &self,
        index: Index,
        sent: Option<&View>,
        held: &Interests,
    ) -> Vec<(ServiceKey, Listing)> {
        if held.service_names().next().is_none() {
            return Vec::new();
        }

        let sent = sent.filter(|view| view.index() == index);
        let keys = self.state().relisted_since(index).into_iter();
        let keys = keys.filter(|key| held.contains(&Interest::ServiceNames(key.tenant)));
        let names = keys.map(|key| {
            let listing = self.listing(&key);
            (key, listing)
        });
        names.filter(|(key, now)| sent.is_none_or(|then| then.listing(key) != *now)).collect()
    }

    /// Whether the changes since a position are known, so that [`View::changes`] need not send all rows.
    pub fn continues(&self, from: Position) -> bool {
        self.state().continues(from)
    }

    /// The KV prefixes that concern an agent besides its interests: for each held prefix that has no keys, the
    /// longest prefix that it shares with an existing key.
    pub fn near_prefixes(&self, held: &Interests) -> Vec<KvRowKey> {
        empty_prefixes(self.state(), held).map(|(_, near)| near).collect()
    }
}

/// The rows that belong to the interests in `of`, as far as an agent with `interests` needs them.
pub(super) fn rows_of<'i>(
    state: &State,
    interests: &Interests,
    of: impl Iterator<Item = &'i Interest>,
) -> impl Iterator<Item = Before> {
    let mut collector = Collector::new(state, interests);
    of.for_each(|interest| collector.add_interest(interest));
    collector.rows.into_values()
}

/// The held prefixes without keys, each with the longest prefix that it has in common with a key.
fn empty_prefixes<'p>(
    state: &'p State,
    held: &'p Interests,
) -> impl Iterator<Item = (&'p KvRowKey, KvRowKey)> {
    let all = held.prefixes().map(|prefix| (prefix, state.common_prefix(prefix)));
    all.filter(|(prefix, near)| *prefix != near)
}

/// The rows to send, each once.
struct Collector<'c> {
    needs: Needs<'c>,
    /// Despite the type's name, each value is the row as it is now, or its removal.
    rows: BTreeMap<RowKey, Before>,
}

impl<'c> Collector<'c> {
    fn new(state: &'c State, interests: &'c Interests) -> Self {
        Collector { needs: Needs { interests, state }, rows: BTreeMap::new() }
    }

    /// Adds the rows that changed after an index. Returns the agent's prefixes that contain no keys, but whose nearest
    /// prefix with keys (see `empty_prefixes`) saw a change.
    fn add_changed_since(&mut self, index: Index) -> Vec<KvRowKey> {
        let Needs { state, interests } = self.needs;
        // For broad interests, such as all nodes, the key of a row does not tell whether it matters. No entry can be
        // skipped then.
        let reads_all = index < state.index && interests.have_rows_without_key();
        let mut changed_kv_keys = Vec::new();
        // The agent may have rows on these nodes that no interest needed for a while, and that it needs again now.
        let mut nodes = BTreeSet::new();

        for (_, entry) in state.entries_after(index) {
            changed_kv_keys.extend(entry.rows.iter().filter_map(|row| match row {
                PastRow::Kv(key, _) => Some(key),
                PastRow::Row(_) => None,
            }));

            let is_on_known_node =
                |row| !nodes.is_empty() && node_of(row).is_some_and(|key| nodes.contains(&key));
            if reads_all
                || entry.rows.iter().any(|row| self.may_concern(row) || is_on_known_node(row))
            {
                if !reads_all {
                    nodes.extend(entry.rows.iter().filter_map(node_of));
                }
                entry.rows.iter().for_each(|row| self.add_changed(row));
            }
        }

        if changed_kv_keys.is_empty() {
            return Vec::new();
        }
        let is_near = |near: &KvRowKey| changed_kv_keys.iter().any(|key| key.is_below(near));
        let near = empty_prefixes(state, interests).filter(|(_, near)| is_near(near));
        near.map(|(prefix, _)| prefix.clone()).collect()
    }

    /// Adds the coordinates that changed after an index. Returns whether it had to add all of them.
    fn add_coordinates_since(&mut self, index: Index, sent: Option<&View>) -> bool {
        let Needs { state, interests } = self.needs;
        if state.tables.coordinates <= index
            || !interests.cover(&Interest::Coordinates(Tenant::DEFAULT))
        {
            return false;
        }

        // Coordinates have no history, so their changes can only be found by comparing two views.
        let Some(sent) = sent.filter(|view| view.index() == index) else {
            self.add_table::<coordinates::Coordinates>();
            return true;
        };

        for key in changed_keys(&sent.state().coordinates, &state.coordinates) {
            let row = state.row_now(&Before::Coordinate(key.clone(), None));
            if interests.cover(&Interest::Coordinates(key.0.tenant)) {
                self.rows.insert(row.key(), row);
            }
        }
        false
    }

    /// Whether the log entry that changed this row may concern the agent. This is judged without looking up other rows:
    /// most entries concern few agents, but the lookups would be repeated for every agent.
    ///
    /// An agent that follows a service notices changes through the service's own row, which is written whenever the
    /// served data changes. It misses only a change of a row's owner, which its readers cannot see anyway.
    fn may_concern(&self, row: &PastRow) -> bool {
        let needs = self.needs;
        match row {
            PastRow::Kv(key, _) | PastRow::Row(Before::Tombstone(key, _)) => {
                needs.has(Interest::Key(key.clone()))
            }
            // A task can have two rows. The agent may hold this row because it follows the service of the other row,
            // which this entry does not write.
            PastRow::Row(Before::Instance(_, Some(row))) if row.is_task() => true,
            PastRow::Row(Before::Service(key, _)) => {
                needs.interests.contains(&Interest::Service(key.clone()))
            }
            PastRow::Row(Before::LockDelay(..)) => false,
            _ => node_of(row).is_none_or(|key| needs.interests.contains(&Interest::Node(key))),
        }
    }

    /// Adds a row as it is now, or its removal if the agent may have it and no longer needs it.
    fn add_changed(&mut self, past: &PastRow) {
        let state = self.needs.state;
        let (before, was_needed) = match past {
            PastRow::Row(before) => (before, self.needs.row(before)),
            PastRow::Kv(key, row) => {
                let was_needed = row.is_some() && self.needs.has(Interest::Key(key.clone()));
                (&Before::Kv(key.clone(), None), was_needed)
            }
        };
        let now = state.row_now(before);

        if !self.needs.row(&now) {
            if was_needed {
                self.rows.insert(now.key(), now.without_row());
            }
            return;
        }

        // An instance that is new to an interest brings its node and its checks, even if those have not changed.
        if let (Before::Instance(key, old), Before::Instance(_, Some(new))) = (before, &now)
            && !old.as_ref().is_some_and(|old| is_needed_alike(old, new))
            && !self.needs.whole_node(&key.node_key())
        {
            self.add_instance(key.tenant, new);
        }

        self.rows.insert(now.key(), now);
    }

    /// Adds all rows of an interest.
    fn add_interest(&mut self, interest: &Interest) {
        let state = self.needs.state;
        match interest {
            Interest::Node(key) => self.add_node(key),
            Interest::Service(key) => {
                self.add(Before::Service(key.clone(), state.services.get(key).copied()));
                state.instances_of_service(key).for_each(|row| self.add_instance(key.tenant, row));
                self.add_apps(key);
            }
            Interest::Owner(tenant, owner) if owner.is_source() => {
                for (node, _) in state.by_source.nodes(*tenant, owner) {
                    self.add_node(&NodeKey { tenant: *tenant, node: node.clone() });
                }
            }
            // Only sources have an index of their rows, and agents request no other owner.
            Interest::Owner(tenant, _) => self.add_interest(&Interest::Registry(*tenant)),
            Interest::Address(tenant, ip) => {
                for key in state.by_address.nodes(*tenant, *ip) {
                    self.add(state.row_now(&Before::Node(key.clone(), None)));
                }
                for row in state.by_address.instances(*tenant, *ip) {
                    self.add_instance(*tenant, row);
                }
            }
            Interest::Key(key) => self.add_keys(key, |found| found == key),
            Interest::Kv(prefix) => self.add_keys(prefix, |found| found.is_below(prefix)),
            Interest::Session(tenant, id) => {
                self.add(state.row_now(&Before::Session((*tenant, *id), None)));
            }
            _ => interest.tables().flat_map(|it| (it.rows)(state)).for_each(|row| self.add(row)),
        }
    }

    fn add_apps(&mut self, service: &ServiceKey) {
        for (key, app) in self.needs.state.lone_tasks.apps_of(service) {
            self.add(Before::App(key.clone(), Some(Arc::clone(app))));
        }
    }

    /// Adds a node with all its instances and checks.
    fn add_node(&mut self, key: &NodeKey) {
        let state = self.needs.state;
        self.add(state.row_now(&Before::Node(key.clone(), None)));
        self.add(state.row_now(&Before::NodeMark(key.clone(), None)));

        for row in state.instances_of(key) {
            self.add(state.row_now(&Before::Hold(key.instance(&row.id), None)));
            self.add(Before::Instance(key.instance(&row.id), Some(Arc::clone(row))));
        }
        for row in state.checks_of(key) {
            self.add(Before::Check(key.check(&row.id), Some(Arc::clone(row))));
        }
    }

    /// Adds a needed instance with the rows that are needed because of it.
    fn add_instance(&mut self, tenant: Tenant, row: &Arc<Row<Instance>>) {
        let state = self.needs.state;
        let node = NodeKey::new(tenant, &row.node);

        // `add` would search all instances of the node for one that needs these rows, and this instance does.
        self.add_needed(state.row_now(&Before::Node(node.clone(), None)));
        if self.needs.has_service(tenant, row) {
            // The empty id selects the checks of the node itself.
            for check in state.checks_of_instance(tenant, row.node.as_str(), "") {
                self.add_needed(Before::Check(node.check(&check.id), Some(Arc::clone(check))));
            }
        }

        // A task can be registered twice. Only one of its rows is served, but the checks of both apply.
        let other = state.other_row(tenant, row);

        let mut ids = Vec::new();
        for row in std::iter::once(row).chain(other) {
            self.add(Before::Instance(node.instance(&row.id), Some(Arc::clone(row))));
            ids.push(row.id.as_str());
        }

        for row in ids.iter().flat_map(|id| state.checks_of_instance(tenant, row.node.as_str(), id))
        {
            self.add(Before::Check(node.check(&row.id), Some(Arc::clone(row))));
        }
    }

    /// Adds the values and tombstones from a key on, as long as `is_in_range`.
    fn add_keys(&mut self, first: &KvRowKey, is_in_range: impl Fn(&KvRowKey) -> bool) {
        let state = self.needs.state;
        for (key, row) in state.kv.range(first.clone()..).take_while(|(key, _)| is_in_range(key)) {
            self.add(Before::Kv(key.clone(), Some(Arc::clone(row))));
        }

        let tombstones = state.tombstones.range(first.clone()..);
        for (key, tombstone) in tombstones.take_while(|(key, _)| is_in_range(key)) {
            self.add(Before::Tombstone(key.clone(), Some(*tombstone)));
        }
    }

    fn add_table<T: Listed>(&mut self) {
        T::all(self.needs.state).for_each(|(key, row)| self.add(T::before(key, Some(row))));
    }

    fn add_needed(&mut self, row: Before) {
        if row.exists() {
            self.rows.insert(row.key(), row);
        }
    }

    /// Adds a row if the agent needs it. It replaces a removal that was collected for the same key.
    fn add(&mut self, row: Before) {
        let key = row.key();
        if !self.rows.get(&key).is_some_and(Before::exists) && self.needs.row(&row) {
            self.rows.insert(key, row);
        }
    }
}

/// The node that a row describes or belongs to; `None` for other rows, such as keys.
pub(super) fn node_of(row: &PastRow) -> Option<NodeKey> {
    match row {
        PastRow::Row(Before::Node(key, _) | Before::NodeMark(key, _)) => Some(key.clone()),
        PastRow::Row(Before::Instance(key, _) | Before::Hold(key, _)) => Some(key.node_key()),
        PastRow::Row(Before::Check(key, _)) => Some(key.node_key()),
        _ => None,
    }
}

/// Whether two versions of an instance belong to the same interests.
fn is_needed_alike(old: &Row<Instance>, new: &Row<Instance>) -> bool {
    old.service == new.service
        && old.owner == new.owner
        && old.address == new.address
        && old.is_task() == new.is_task()
}
