//! On an agent: applies the changes of a server to the rows that it holds.

use super::needs::Needs;
use super::{Changes, Omitted, Position};
use crate::acl::Acl;
use crate::interest::{Holdings, Interest, Interests};
use crate::keys::{NodeKey, ServiceKey};
use crate::service_names::{self, Listing};
use crate::state::State;
use crate::tables::history::History;
use crate::tables::{Before, RowKey};
use crate::watch::{EntryChanges, Touched};
use crate::{View, Watch};
use model::{Instance, Row, Tenant};
use std::collections::BTreeSet;
use std::sync::Arc;

/// The rows of some interests at a position. Cloning is free.
#[derive(Debug, Clone, Default)]
pub struct Replica {
    state: State,
    interests: Interests,
    position: Position,
    visibility: u64,
    omitted: Option<Arc<Omitted>>,
    service_names: service_names::Table,
    /// The sum of the sizes of its rows.
    bytes: u64,
}

impl Replica {
    /// The interests whose rows it has.
    pub fn interests(&self) -> &Interests {
        &self.interests
    }

    /// The state of the catalog that the rows show.
    pub fn position(&self) -> Position {
        self.position
    }

    /// A view in which lookups succeed for `shown`, which its interests must cover.
    pub fn view(&self, acl: Acl, shown: Interests) -> View {
        let mut view = View::new(acl)
            .restricted(Holdings::Only(shown))
            .replaced_by(self.state.clone())
            .omitting(self.omitted.clone());
        view.service_names =
            self.interests.service_names().next().map(|_| self.service_names.clone());
        view
    }

    /// The estimated memory of its rows, without the history and the names of services.
    pub fn bytes(&self) -> u64 {
        self.bytes
    }

    /// The fingerprint of what the server has allowed it to receive.
    pub fn visibility(&self) -> u64 {
        self.visibility
    }

    /// Whether changes may remove rows because the agent's permissions have changed. Its own tokens do not count.
    pub fn is_restricted_by(&self, changes: &Changes) -> bool {
        let is_removal = |row: &Before| !row.exists() && !matches!(row, Before::Acl(..));

        changes.visibility != self.visibility && changes.rows.iter().any(is_removal)
    }

    /// Makes the next changes have all rows.
    pub fn forget_position(&mut self) {
        self.position = Position::default();
    }

    /// Whether its rows include all rows of an interest that it may receive.
    pub fn covers(&self, interest: &Interest) -> bool {
        Omitted::cover(self.omitted.as_deref(), &self.interests, interest)
    }

    fn hides_instances(&self) -> bool {
        self.omitted.as_ref().is_some_and(|omitted| omitted.hides_instances(Tenant::DEFAULT))
    }

    /// Adds an interest if the others cover it, so that it needs no rows. Returns whether they do.
    pub fn add_covered(&mut self, interest: &Interest) -> bool {
        let is_covered = match interest {
            // They can be read from the instances, but are kept apart only if a server sends them.
            Interest::ServiceNames(_) => self.interests.contains(interest),
            _ => self.covers(interest),
        };
        if is_covered {
            self.interests.insert(interest.clone());
        }
        is_covered
    }

    /// Applies the changes that a server computed for this position, these interests and `added`.
    pub fn apply(&mut self, changes: Changes, added: &[Interest]) -> Touched {
        let Changes { position, time, tables, is_whole, rows, near, history, dropped, .. } =
            changes;
        added.iter().for_each(|interest| _ = self.interests.insert(interest.clone()));
        let mode = |it: Option<&Omitted>| it.map(|it| it.hides_unlisted_keys);
        let is_filtered_anew = mode(self.omitted.as_deref()) != mode(changes.omitted.as_ref());
        let hid_instances = self.hides_instances();
        let known = if is_whole { None } else { self.omitted.take() };
        self.omitted = changes.omitted.map(|omitted| Arc::new(omitted.after(known.as_deref())));
        self.visibility = changes.visibility;
        let is_renamed = self.apply_names(changes.names, is_whole || changes.has_all_names);
        // Clients wait for the index of the list too. A server wakes no agent for that alone, but its heartbeats have it.
        let is_relisted = is_renamed || tables.services != self.state.tables.services;
        let begins_to_hide = self.hides_instances() && !hid_instances;
        let lone_tasks = self.state.lone_tasks.checks();
        let mut writing = Writing::new(&mut self.state, &mut self.bytes);
        if begins_to_hide {
            // Readers that have derived the names of services from the instances must fetch the names now.
            writing.touch(Watch::Services(Tenant::DEFAULT));
        }
        if is_relisted {
            self.interests.service_names().for_each(|it| writing.touch(Watch::Services(it)));
        }
        let sent = || rows.iter().map(Before::key).collect::<BTreeSet<RowKey>>();
        if is_whole {
            let sent = sent();
            writing.remove_where(|_, row| !sent.contains(&row.key()));
            writing.state.history = History::default();
        } else if changes.has_all_coordinates {
            let sent = sent();
            let held = writing.state.coordinates.clone();
            let held = held.keys().map(|key| Before::Coordinate(key.clone(), None));
            held.filter(|row| !sent.contains(&row.key())).for_each(|row| writing.write(row));
        }
        rows.into_iter().for_each(|row| writing.write(row));
        writing.remove_unneeded_on_nodes(&self.interests);
        near.into_iter().for_each(|prefix| writing.changes.touch(Watch::Kv(prefix)));
        lone_tasks.touch_changed(writing.state, &mut writing.changes);
        let touched = writing.touched();
        // The indexes of rows that do not exist have changed too.
        let is_restored = tables.restored != self.state.tables.restored;
        let touched = if is_restored || is_filtered_anew { Touched::everything() } else { touched };
        self.state.index = position.index;
        self.state.time = time;
        self.state.tables = tables;
        self.position = position;
        let own = &mut self.state.history;
        history.into_iter().for_each(|(index, entry)| own.insert(index, entry));
        while let Some(&(oldest, _)) = own.entries.get_min().filter(|(at, _)| *at <= dropped) {
            own.remove(oldest);
        }
        // Without the history, no past state can be restored.
        own.dropped =
            if self.interests.cover(&Interest::History) { dropped } else { position.index };
        touched
    }

    /// Returns whether the names have changed.
    fn apply_names(&mut self, names: Vec<(ServiceKey, Listing)>, has_all: bool) -> bool {
        let before = has_all.then(|| std::mem::take(&mut self.service_names));
        let is_sent = !names.is_empty();
        for (key, listing) in names {
            service_names::put(&mut self.service_names, key, listing);
        }
        before.map_or(is_sent, |before| before != self.service_names)
    }

    /// Removes interests, and the rows that only they needed.
    pub fn release(&mut self, released: &[Interest]) {
        released.iter().for_each(|interest| self.interests.remove(interest));
        if let Some(omitted) = self.omitted.as_mut().map(Arc::make_mut) {
            released.iter().for_each(|interest| omitted.incomplete.remove(interest));

            // A token may have been allowed to list keys only by a released interest. The server no longer updates them.
            if omitted.hides_unlisted_keys
                && released.iter().any(|it| shares_keys(it, &self.interests))
            {
                self.forget_position();
            }
        }
        let interests = &self.interests;
        let is_unneeded = |state: &State, row: &Before| !Needs { interests, state }.row(row);
        Writing::new(&mut self.state, &mut self.bytes).remove_where(is_unneeded);
        if interests.service_names().next().is_none() {
            self.service_names.clear();
        }
        if !interests.cover(&Interest::History) {
            self.state.history = History { dropped: self.state.index, ..History::default() };
        }
    }

    /// All rows, as the changes that turn an empty replica into this one.
    pub fn as_changes(&self) -> Changes {
        let state = &self.state;
        Changes {
            position: self.position,
            time: state.time,
            tables: state.tables,
            is_whole: true,
            has_all_coordinates: false,
            rows: state.rows().collect(),
            names: self.service_names.clone().into_iter().collect(),
            has_all_names: false,
            near: Vec::new(),
            history: state.history.entries.iter().map(|(at, it)| (*at, Arc::clone(it))).collect(),
            dropped: state.history.dropped,
            visibility: self.visibility,
            omitted: self.omitted.as_deref().cloned(),
        }
    }
}

/// Writes rows, and records what `apply` would have touched for them.
pub(crate) struct Writing<'w> {
    pub state: &'w mut State,
    bytes: &'w mut u64,
    pub changes: EntryChanges,
    /// The nodes on which an instance was replaced or removed, so that other rows may no longer be needed.
    pub nodes: BTreeSet<NodeKey>,
}

impl<'w> Writing<'w> {
    fn new(state: &'w mut State, bytes: &'w mut u64) -> Writing<'w> {
        Writing { state, bytes, changes: EntryChanges::default(), nodes: BTreeSet::new() }
    }

    fn touched(self) -> Touched {
        let mut touched = Touched::default();
        touched.add(self.changes);
        touched
    }

    fn remove_where(&mut self, is_removed: impl Fn(&State, &Before) -> bool) {
        let removed: Vec<Before> =
            self.state.rows().filter(|row| is_removed(self.state, row)).collect();
        removed.iter().for_each(|row| self.write(row.without_row()));
    }

    fn remove_unneeded_on_nodes(&mut self, interests: &Interests) {
        for key in std::mem::take(&mut self.nodes) {
            let state = &*self.state;
            let needs = Needs { interests, state };
            if needs.whole_node(&key) {
                continue;
            }
            let instances = state
                .instances_of(&key)
                .map(|row| Before::Instance(key.instance(&row.id), Some(Arc::clone(row))));
            let checks = state.checks_of(&key);
            let checks = checks.map(|row| Before::Check(key.check(&row.id), Some(Arc::clone(row))));
            let rows =
                instances.chain(checks).chain([state.row_now(&Before::Node(key.clone(), None))]);
            let unneeded: Vec<Before> = rows.filter(|row| !needs.row(row)).collect();
            unneeded.iter().for_each(|row| self.write(row.without_row()));
        }
    }

    fn write(&mut self, mut row: Before) {
        let old = self.state.row_now(&row);
        if old == row {
            return;
        }
        *self.bytes = (*self.bytes + row.size()).saturating_sub(old.size());
        self.share(&mut row);
        old.touch(&row, self);
        self.state.restore(row);
    }

    /// Lets an instance share texts and tags with another of its service, as on a server.
    fn share(&self, row: &mut Before) {
        let Before::Instance(key, Some(row)) = row else { return };
        let Some(row) = Arc::get_mut(row) else { return };
        let service = ServiceKey::new(key.tenant, &row.service);
        self.state.share_with_siblings(&service, &mut row.claim);
    }

    pub fn touch(&mut self, watch: Watch) {
        self.changes.touch(watch);
    }

    pub fn touch_whole_node(&mut self, key: NodeKey) {
        self.changes.touch_whole_node(key.clone());
        self.touch(Watch::Node(key));
    }

    /// Touches an instance whose checks change.
    pub fn touch_instance(&mut self, tenant: Tenant, row: &Arc<Row<Instance>>) {
        let key = NodeKey::new(tenant, &row.node).instance(&row.id);
        self.changes.touch_instance(&key, Some(Arc::clone(row)));
        self.touch_service_of(tenant, row);
    }

    /// Touches the service of an instance, and the other row of its task.
    pub fn touch_service_of(&mut self, tenant: Tenant, row: &Instance) {
        self.changes.touch(Watch::Service(ServiceKey::new(tenant, &row.service)));
        let state = &*self.state;
        if let Some(other) = state.other_row(tenant, row) {
            let key = NodeKey::new(tenant, &other.node).instance(&other.id);
            self.changes.touch_instance(&key, Some(Arc::clone(other)));
        }
    }
}

/// Whether some keys of an interest also belong to a shorter or a longer prefix among the others.
fn shares_keys(interest: &Interest, others: &Interests) -> bool {
    match interest {
        Interest::Key(_) => others.cover(interest),
        Interest::Kv(prefix) => {
            others.cover(interest) || others.prefixes().any(|other| other.is_below(prefix))
        }
        _ => false,
    }
}
