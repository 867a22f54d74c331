//! Updates an encoded view: encodes the rows that a publish changed, and shares all others.
//!
//! This runs before a writer gets its result. So its work depends only on the size of the change: a part that cannot be
//! updated row by row is dropped, and the next query encodes it again.

use super::{Encoder, Entity, ReadableView, TENANT};
use crate::encoded::part::QueryRows;
use crate::encoded::service::{Replacement, ServiceDraft};
use crate::encoded::view::{CONSUL, EncodedView};
use crate::encoded::{Draft, NodeFacts, Part};
use crate::naming::{Renewal, Rows, Selection};
use catalog::{InstanceKey, Interest, NodeKey, Offer, Touched, View, Watch};
use model::Folded;
use std::collections::BTreeMap;
use std::sync::Arc;

/// A list of encoded rows.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
enum List {
    /// The rows under a key of a scheme.
    Key { scheme: usize, key: Folded },
    /// The rows of one of a service's prepared queries.
    Query { service: Folded, nth: usize },
}

/// The new rows of a change in each list. They are empty in a list that only had rows before.
type NewRows = BTreeMap<List, Vec<Draft>>;

/// A node with all its instances, or one instance, before and after a publish.
struct Change<'v> {
    node: Folded,
    /// The instance; `None` for the whole node.
    id: Option<Folded>,
    old: Vec<Entity<'v>>,
    new: Vec<Entity<'v>>,
}

impl<'v> Change<'v> {
    fn of_node(key: &NodeKey, before: &'v View, now: &'v View) -> Change<'v> {
        let entities = |view: &'v View| {
            let Some(node) = view.state().node(key) else { return Vec::new() };
            let instances = view.state().listed_on(key).map(Some);
            let instances = std::iter::once(None).chain(instances);
            instances.map(|instance| Entity { node: Some(node), instance }).collect()
        };

        Change { node: key.node.clone(), id: None, old: entities(before), new: entities(now) }
    }

    fn of_instance(key: &InstanceKey, before: &'v View, now: &'v View) -> Change<'v> {
        let entities = |view: &'v View| {
            let offer = view.state().instance(key).and_then(|row| view.offer(TENANT, row));
            Vec::from_iter(offer.map(Entity::from))
        };

        let id = Some(key.id.clone());
        Change { node: key.node.clone(), id, old: entities(before), new: entities(now) }
    }

    /// Whether only checks have changed, which is the most frequent change. It leaves keys and addresses as they are.
    fn is_of_health(&self) -> bool {
        self.old.len() == self.new.len()
            && self.old.iter().zip(&self.new).all(|(old, new)| old.is(new))
    }
}

/// The changes of a publish, each instance in one of them.
fn changes<'v>(
    touched: &'v Touched,
    before: &'v View,
    now: &'v View,
) -> impl Iterator<Item = Change<'v>> {
    let nodes = touched.whole_nodes().filter(|key| key.tenant == TENANT);
    let instances = touched.instances().map(|(key, _)| key);
    let instances =
        instances.filter(|key| key.tenant == TENANT && !touched.is_whole(&key.node_key()));

    let of_nodes = nodes.map(move |key| Change::of_node(key, before, now));
    of_nodes.chain(instances.map(move |key| Change::of_instance(key, before, now)))
}

impl Encoder {
    /// The encoded view after a publish that changed only what `touched` contains; `None` if no part can be kept.
    pub fn next(
        &self,
        before: &EncodedView,
        view: &Arc<View>,
        touched: &Touched,
    ) -> Option<EncodedView> {
        let permissions = self.permissions(view);
        let has_registry = view.require(Interest::Registry(TENANT)).is_ok();
        let has_lost_rows = before.has_registry && !has_registry
            || before.has_all_nodes && view.require(Interest::Nodes(TENANT)).is_err();
        if touched.is_everything() || has_lost_rows || !before.shows_the_same_to(&permissions) {
            return None;
        }

        let mut encoded = before.clone();
        encoded.view = Arc::clone(view);
        encoded.permissions = permissions;
        encoded.has_registry = has_registry;

        self.drop_outdated(&mut encoded, touched);
        if !encoded.is_empty() {
            self.follow(&mut encoded, &before.view, view, touched);
        }
        Some(encoded)
    }

    /// Drops the parts that depend on changed tables other than nodes, instances and checks, and renews the zones.
    fn drop_outdated(&self, encoded: &mut EncodedView, touched: &Touched) {
        let mut most = Renewal::Nothing;
        for (number, scheme) in self.schemes.iter().enumerate() {
            let renewal = scheme.renewal(touched);
            most = most.max(renewal);
            if renewal == Renewal::Rows {
                encoded.rows[number] = self.empty_rows(number);
            }
        }
        if most > Renewal::Nothing {
            encoded.zones = self.zones(&encoded.view);
        }

        // Their rows are still right, but a query that was changed or removed would never ask for them again.
        if touched.concerns(&Watch::Queries(TENANT)) {
            encoded.queries.clear();
        }
    }

    fn follow(&self, encoded: &mut EncodedView, before: &View, view: &View, touched: &Touched) {
        let readable = ReadableView::new(view, self);

        let mut replacements: BTreeMap<List, Vec<Replacement>> = BTreeMap::new();
        for change in changes(touched, before, view) {
            if !change.is_of_health() {
                self.follow_node(encoded, &change);
                forget_addresses(encoded, &change);
            }

            for (list, rows) in self.new_rows(encoded, &readable, &change) {
                let replacement =
                    Replacement { node: change.node.clone(), id: change.id.clone(), rows };
                replacements.entry(list).or_default().push(replacement);
            }
        }

        for (list, replacements) in replacements {
            self.replace(encoded, &list, replacements);
        }

        for key in touched.services().filter(|key| key.tenant == TENANT) {
            let is_held = view.require(Interest::Service(key.clone())).is_ok();
            if !is_held || !encoded.should_keep(&Part::Service(key.service.clone())) {
                encoded.rows[CONSUL].remove(&key.service);
                encoded.queries.remove(key.service.as_str().as_bytes());
            }
        }
    }

    /// Updates the entry of a changed node, if it has or needs one.
    fn follow_node(&self, encoded: &mut EncodedView, change: &Change<'_>) {
        if change.id.is_some() || !encoded.has(&Part::Node(change.node.clone())) {
            return;
        }

        let row = change.new.first().and_then(|entity| entity.node);
        match row.and_then(|row| self.readable_node(encoded, row)) {
            Some(facts) => encoded.put_node(facts),
            None => encoded.drop_node(&change.node),
        }
    }

    /// The rows of a change in all encoded lists that it concerns.
    fn new_rows(
        &self,
        encoded: &EncodedView,
        readable: &ReadableView<'_>,
        change: &Change<'_>,
    ) -> NewRows {
        let mut new_rows = NewRows::new();
        if !change.is_of_health() {
            for old in &change.old {
                self.clear_rows(encoded, *old, &mut new_rows);
            }
        }

        for new in &change.new {
            if self.is_in_a_list(encoded, *new) {
                let facts = self.facts_of(new.node);
                self.add_rows(encoded, readable, &facts, *new, &mut new_rows);
            }
        }
        new_rows
    }

    /// The schemes in which an entity's rows are encoded.
    fn followed_schemes(
        &self,
        encoded: &EncodedView,
        entity: Entity<'_>,
    ) -> impl Iterator<Item = usize> {
        let has_service = entity.instance.is_some_and(|instance| {
            encoded.rows[CONSUL].shared(&instance.service.fold()).is_some()
        });

        (0..self.schemes.len()).filter(move |scheme| match *scheme {
            CONSUL => has_service,
            other => encoded.rows[other].is_complete,
        })
    }

    fn is_in_a_list(&self, encoded: &EncodedView, entity: Entity<'_>) -> bool {
        self.followed_schemes(encoded, entity).next().is_some()
            || queries_with(encoded, entity).next().is_some()
    }

    /// Notes the lists in which an entity may have had rows.
    fn clear_rows(&self, encoded: &EncodedView, entity: Entity<'_>, new_rows: &mut NewRows) {
        for scheme in self.followed_schemes(encoded, entity) {
            for key in self.keys(&encoded.view, scheme, entity) {
                new_rows.entry(List::Key { scheme, key }).or_default();
            }
        }

        for (list, _) in queries_with(encoded, entity) {
            new_rows.entry(list).or_default();
        }
    }

    /// Collects an entity's rows.
    fn add_rows(
        &self,
        encoded: &EncodedView,
        readable: &ReadableView<'_>,
        facts: &Arc<NodeFacts>,
        entity: Entity<'_>,
        new_rows: &mut NewRows,
    ) {
        match self.input(readable, facts, entity) {
            // It may have had rows before, also if it is the same as then.
            None => self.clear_rows(encoded, entity, new_rows),
            Some(input) => {
                for scheme in self.followed_schemes(encoded, entity) {
                    let mut rows = Rows::at(&input, None);
                    self.schemes[scheme].rows(entity.subject(readable.view), &mut rows);

                    // A key without a row may have had one before.
                    for (key, draft) in rows.into_found() {
                        new_rows.entry(List::Key { scheme, key }).or_default().extend(draft);
                    }
                }
            }
        }

        // A prepared query may have a token of its own, so it can have rows that DNS clients may not read otherwise.
        let Some((node, instance)) = entity.node.zip(entity.instance) else { return };
        for (list, query) in queries_with(encoded, entity) {
            let rows = self.query_drafts(encoded, &query.selection, vec![Offer { node, instance }]);
            new_rows.entry(list).or_default().extend(rows);
        }
    }

    /// Applies the replacements to one list.
    fn replace(&self, encoded: &mut EncodedView, list: &List, replacements: Vec<Replacement>) {
        match list {
            List::Key { scheme, key } => {
                let mut draft =
                    ServiceDraft::of(encoded.rows[*scheme].shared(key).map(Arc::as_ref));
                draft.replace_all(replacements);

                match draft.is_empty() && encoded.rows[*scheme].is_complete {
                    true => encoded.rows[*scheme].remove(key),
                    false => self.store(encoded, *scheme, key, draft),
                }
            }
            List::Query { service, nth } => {
                let QueryRows { selection, rows } = encoded.queries_of(service)[*nth].clone();
                let mut draft = ServiceDraft::of(Some(&rows));
                draft.replace_all(replacements);

                let rows = Arc::new(draft.finish(selection.ttl.into(), Selection::All));
                encoded.put_query(QueryRows { selection, rows });
            }
        }
    }
}

/// The encoded prepared queries for an entity's service.
fn queries_with<'e>(
    encoded: &'e EncodedView,
    entity: Entity<'_>,
) -> impl Iterator<Item = (List, &'e QueryRows)> + use<'e> {
    let service = entity.instance.map(|row| row.service.fold());

    service.into_iter().flat_map(move |service| {
        let queries = encoded.queries_of(&service).iter().enumerate();
        queries.map(move |(nth, query)| (List::Query { service: service.clone(), nth }, query))
    })
}

/// Drops the names of all addresses that a change has or had. They are few, and cheap to find again.
fn forget_addresses(encoded: &mut EncodedView, change: &Change<'_>) {
    if encoded.addresses.is_empty() {
        return;
    }

    for entity in change.old.iter().chain(&change.new) {
        let address = match (entity.instance, entity.node) {
            (Some(instance), _) => &instance.address,
            (None, Some(node)) => &node.address,
            (None, None) => continue,
        };
        if let Ok(ip) = address.parse::<std::net::IpAddr>() {
            encoded.addresses.remove(&ip);
        }
    }
}
