//! Updates an encoded view: encodes the rows that a publish changed, and shares all others.

use super::{Encoder, Entity, ReadableView, TENANT, holds};
use crate::encoded::service::{Replacement, ServiceDraft};
use crate::encoded::view::EncodedView;
use crate::encoded::{Draft, NodeFacts};
use crate::naming::{Renewal, Rows};
use catalog::{InstanceKey, NodeKey, Touched, View};
use model::{Folded, Instance, Row};
use std::collections::BTreeMap;
use std::sync::Arc;

/// The changed rows, by scheme and key.
type Replacements = BTreeMap<(usize, Folded), Vec<Replacement>>;

/// An instance before and after.
type Change<'c> = (Option<&'c Arc<Row<Instance>>>, Option<&'c Arc<Row<Instance>>>);

/// The new rows of an entity, by scheme and key; empty under a key that it no longer has.
type Changed = BTreeMap<(usize, Folded), Vec<Draft>>;

impl Encoder {
    /// The encoded view after a publish that changed only what `touched` contains.
    pub fn next(&self, before: &EncodedView, view: &View, touched: &Touched) -> EncodedView {
        let (is_complete, has_all_nodes) = holds(view);
        if touched.is_everything()
            || (is_complete, has_all_nodes) != (before.is_complete, before.has_all_nodes)
        {
            return self.whole(view);
        }
        let mut encoded = before.clone();
        encoded.index = view.index();
        let readable = ReadableView::new(view, self);
        if is_complete {
            self.follow(&mut encoded, &readable, touched);
        } else {
            self.follow_held(&mut encoded, &readable, touched);
        }
        self.renew(&mut encoded, &readable, touched);
        encoded
    }

    /// Rebuilds zones and rows that depend on other tables.
    fn renew(&self, encoded: &mut EncodedView, readable: &ReadableView<'_>, touched: &Touched) {
        let mut most = Renewal::Nothing;
        for (at, scheme) in self.schemes.iter().enumerate() {
            let renewal = scheme.renewal(touched);
            most = most.max(renewal);
            if renewal == Renewal::Rows && encoded.is_complete {
                encoded.rows[at] = self.empty_rows(at);
                self.fill(encoded, readable, at);
            }
        }
        if most > Renewal::Nothing {
            encoded.zones = self.zones(readable.view);
        }
    }

    /// With the whole catalog: updates the rows of touched instances, and all rows of touched nodes.
    fn follow(&self, encoded: &mut EncodedView, readable: &ReadableView<'_>, touched: &Touched) {
        let mut replacements = Replacements::new();
        for key in touched.whole_nodes().filter(|key| key.tenant == TENANT) {
            self.follow_node(encoded, readable, touched, key, &mut replacements);
        }
        for (key, before) in touched.instances().filter(|(key, _)| key.tenant == TENANT) {
            if !touched.is_whole(&key.node_key()) {
                let now = readable.view.instance(key).ok().flatten();
                self.follow_instance(encoded, readable, key, (before, now), &mut replacements);
            }
        }
        for ((scheme, key), all) in replacements {
            let mut draft = ServiceDraft::of(encoded.rows[scheme].service(key.as_str().as_bytes()));
            draft.replace_all(all);
            self.store(encoded, readable.view, scheme, &key, draft);
        }
    }

    /// Updates one instance on an unchanged node.
    fn follow_instance(
        &self,
        encoded: &mut EncodedView,
        readable: &ReadableView<'_>,
        key: &InstanceKey,
        (before, now): Change<'_>,
        replacements: &mut Replacements,
    ) {
        // If DNS clients may not read the node, its instances have no rows.
        let Some(entry) = encoded.entry(&key.node).cloned() else { return };
        let node = Some(&entry.row);
        encoded.update_service_pointer(readable, (node, before), (node, now));
        let mut changed = Changed::new();
        let [old, new] = [before, now].map(|row| row.map(|_| Entity { node, instance: row }));
        self.replace(readable, &entry.facts, (old, new), &mut changed);
        for (service, rows) in changed {
            let (node, id) = (key.node.clone(), Some(key.id.clone()));
            replacements.entry(service).or_default().push(Replacement { node, id, rows });
        }
    }

    /// Updates a node and the rows of all its instances.
    fn follow_node(
        &self,
        encoded: &mut EncodedView,
        readable: &ReadableView<'_>,
        touched: &Touched,
        key: &NodeKey,
        replacements: &mut Replacements,
    ) {
        let before = encoded.entry(&key.node).cloned();
        let row = readable.view.node(key).ok().and_then(|node| node.value);
        let row = row.filter(|row| readable.authorizer.node_read(row.name.as_str()));
        let facts = match (&before, row) {
            (Some(entry), Some(row)) if Arc::ptr_eq(&entry.row, row) => Arc::clone(&entry.facts),
            (_, Some(row)) => self.facts(row),
            (Some(entry), None) => Arc::clone(&entry.facts),
            (None, None) => return,
        };
        match row {
            Some(row) => encoded.put_node(Arc::clone(row), Arc::clone(&facts)),
            None => encoded.drop_node(&key.node),
        }
        let old_row = before.as_ref().map(|entry| &entry.row);
        let mut changed = Changed::new();
        // The node's own rows, then those of its instances. A node that clients may not read has no rows.
        let of_node = [old_row, row].map(|node| node.map(|_| Entity { node, instance: None }));
        self.replace(readable, &facts, of_node.into(), &mut changed);
        for (old, new) in changes_on(readable, touched, key) {
            encoded.update_service_pointer(readable, (old_row, old), (row, new));
            let [old, new] = [(old_row, old), (row, new)].map(|(node, instance)| {
                (node.is_some() && instance.is_some()).then_some(Entity { node, instance })
            });
            self.replace(readable, &facts, (old, new), &mut changed);
        }
        for (service, rows) in changed {
            let node = key.node.clone();
            replacements.entry(service).or_default().push(Replacement { node, id: None, rows });
        }
    }

    /// Collects the keys that an entity had, and its new rows.
    fn replace<'c>(
        &self,
        readable: &ReadableView<'c>,
        facts: &'c Arc<NodeFacts>,
        (old, new): (Option<Entity<'c>>, Option<Entity<'c>>),
        changed: &mut Changed,
    ) {
        // The most frequent change is one of health, which leaves the keys as they are.
        let is_same = old.zip(new).is_some_and(|(old, new)| old.is(&new));
        if let Some(old) = old.filter(|_| !is_same) {
            self.leave(readable, old, changed);
        }
        if let Some(new) = new {
            self.enter(readable, facts, new, changed);
        }
    }

    /// Collects the keys that an entity had.
    fn leave(&self, readable: &ReadableView<'_>, old: Entity<'_>, changed: &mut Changed) {
        for at in 0..self.schemes.len() {
            for key in self.keys(readable.view, at, old) {
                changed.entry((at, key)).or_default();
            }
        }
    }

    /// Collects an entity's rows.
    fn enter(
        &self,
        readable: &ReadableView<'_>,
        facts: &Arc<NodeFacts>,
        entity: Entity<'_>,
        changed: &mut Changed,
    ) {
        let Some(input) = self.input(readable, facts, entity) else {
            // It may have had rows before, also if it is the same as then.
            return self.leave(readable, entity, changed);
        };
        for (at, scheme) in self.schemes.iter().enumerate() {
            let mut rows = Rows::at(&input, None);
            scheme.rows(entity.subject(readable.view), &mut rows);
            // A key without a row may have had one before.
            for (key, draft) in rows.into_found() {
                changed.entry((at, key)).or_default().extend(draft);
            }
        }
    }
}

/// All instances of a node, before and after; also unchanged ones.
fn changes_on<'c>(
    readable: &ReadableView<'c>,
    touched: &'c Touched,
    node: &NodeKey,
) -> impl Iterator<Item = Change<'c>> {
    let before: BTreeMap<&InstanceKey, Option<&Arc<Row<Instance>>>> =
        touched.instances_on(node).collect();
    let gone = before.iter().filter(|(key, _)| matches!(readable.view.instance(key), Ok(None)));
    let gone: Vec<Change<'c>> = gone.map(|(_, old)| (*old, None)).collect();
    let now = readable.view.instances_on(node).unwrap_or_default();
    let node = node.clone();
    let kept = now.into_iter().map(move |row| {
        let old = before.get(&node.instance(&row.id)).copied();
        (old.unwrap_or(Some(row)), Some(row))
    });
    gone.into_iter().chain(kept)
}
