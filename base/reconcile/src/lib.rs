//! Finds the commands that bring the catalog to the state that an owner wants.
//!
//! All reconcilers use this: the anti-entropy of agents, and every source. It reads all rows of the
//! owner, on any node, and those with the desired keys. It never removes rows of other owners.
//!
//! `guard` holds instances that a source suddenly no longer lists, and `doctor` finds rows that are wrong.

mod batches;
pub mod doctor;
pub mod guard;
mod marked;

use catalog::Command;
use catalog::assessment::CheckRole;
use catalog::{CheckKey, InstanceKey, NodeKey};
use catalog::{IfCached, View};
use marked::Marked;
use model::{Check, Folded, Instance, Node, NodeName, Owner, Row, Tenant, Text};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

pub use batches::{Batch, Batches, Split};

/// All rows that an owner wants in the catalog. Its other rows are removed.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Desired {
    /// The rows, grouped by node.
    pub nodes: Vec<DesiredNode>,
}

/// The rows that an owner wants on one node.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct DesiredNode {
    /// The name of the node; all instances and checks must have it too.
    pub name: NodeName,
    /// The address with which a source creates the node if it does not exist. A node that an agent
    /// or a client registered keeps its own address.
    pub address: Text,
    /// The desired instances.
    pub instances: Vec<Instance>,
    /// The desired checks.
    pub checks: Vec<Check>,
}

/// The commands that bring the catalog to the desired state, and the conflicts.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Difference {
    /// The commands that write rows: each node, then its instances, then its checks. Each can be
    /// proposed in an entry of its own, in this order.
    pub writes: Vec<Command>,
    /// The commands that remove rows, to be proposed after the writes. The checks of a removed
    /// instance are removed with it and not listed. A node comes after its instances and checks.
    pub removals: Vec<Command>,
    /// The desired rows that cannot be written.
    pub conflicts: Vec<Conflict>,
}

/// A desired row that belongs to another reconciler. Neither it nor the desired checks of it are written.
///
/// If `owner` is the reconciler itself, it wants two rows with the same key; the first one is written.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Conflict {
    /// The row.
    pub row: Contested,
    /// The present owner.
    pub owner: Owner,
}

/// The key of a row that two reconcilers want.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum Contested {
    /// An instance.
    Instance(InstanceKey),
    /// A check.
    Check(CheckKey),
}

impl fmt::Display for Contested {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Contested::Instance(key) => write!(f, "instance {} on {}", key.id, key.node),
            Contested::Check(key) => write!(f, "check {} on {}", key.id, key.node),
        }
    }
}

/// Compares all rows of an owner in the catalog with the desired ones.
///
/// If the view does not hold the rows, the error names what to fetch first.
pub fn reconcile(
    view: &View,
    tenant: Tenant,
    owner: &Owner,
    desired: &Desired,
) -> IfCached<Difference> {
    let mut comparison = Comparison::new(view, tenant, owner, Lookups::Nodes);
    comparison.add(desired)?;
    comparison.remove()?;
    Ok(comparison.difference)
}

/// Like [`reconcile`], but without removals. It only reads the desired rows, so it can be called with a
/// part of them at a cost proportional to that part.
pub fn additions(
    view: &View,
    tenant: Tenant,
    owner: &Owner,
    desired: &Desired,
) -> IfCached<Difference> {
    let mut comparison = Comparison::new(view, tenant, owner, Lookups::Rows);
    comparison.add(desired)?;
    Ok(comparison.difference)
}

/// How the rows of the catalog are found.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Lookups {
    /// Each by itself.
    Rows,
    /// All rows of each desired node at once: for many rows, this takes a fraction of the time.
    Nodes,
}

struct Comparison<'v, 'w> {
    view: &'v View,
    tenant: Tenant,
    owner: &'w Owner,
    lookups: Lookups,
    /// The desired rows, by the folded name of their node.
    desired: BTreeMap<Folded, OnNode<'v, 'w>>,
    difference: Difference,
}

/// The rows on a node.
#[derive(Default)]
struct OnNode<'v, 'w> {
    /// The desired ones are marked with the instance, or with `None` if it belongs to another reconciler.
    instances: Marked<'v, Instance, Option<&'w Instance>>,
    checks: Marked<'v, Check, ()>,
}

impl<'v, 'w> Comparison<'v, 'w> {
    fn new(view: &'v View, tenant: Tenant, owner: &'w Owner, lookups: Lookups) -> Self {
        let difference = Difference::default();
        Comparison { view, tenant, owner, lookups, desired: BTreeMap::new(), difference }
    }

    fn add(&mut self, desired: &'w Desired) -> IfCached<()> {
        for node in &desired.nodes {
            // A node is only created for its instances and checks.
            if node.instances.is_empty() && node.checks.is_empty() {
                continue;
            }
            let key = NodeKey::new(self.tenant, &node.name);
            let mut here = match self.desired.remove(&key.node) {
                Some(known) => known,
                None => {
                    self.add_node(&key, node)?;
                    self.existing_on(&key)?
                }
            };
            for instance in &node.instances {
                self.add_instance(&key, &mut here, instance)?;
            }
            for check in &node.checks {
                self.add_check(&key, &mut here, check)?;
            }
            self.desired.insert(key.node, here);
        }
        Ok(())
    }

    fn existing_on(&self, key: &NodeKey) -> IfCached<OnNode<'v, 'w>> {
        if self.lookups == Lookups::Rows {
            return Ok(OnNode::default());
        }
        let instances = Marked::new(self.view.stored_on(key)?);
        Ok(OnNode { instances, checks: Marked::new(self.view.checks_on(key)?.value) })
    }

    /// A source creates its nodes with an address and owns them. An agent only makes sure that its
    /// node exists; the address is registered elsewhere.
    fn add_node(&mut self, key: &NodeKey, desired: &DesiredNode) -> IfCached<()> {
        let existing = self.view.node(key)?.value;
        if !self.owner.is_source() {
            if existing.is_none() {
                self.difference.writes.push(Command::EnsureNode(desired.name.clone()));
            }
            return Ok(());
        }
        let is_up_to_date = |row: &Row<Node>| {
            let is_writable = row.owner == *self.owner || row.owner == Owner::nobody();
            !is_writable || (row.owner == *self.owner && row.address == desired.address)
        };
        if !existing.is_some_and(|row| is_up_to_date(row)) {
            let name = desired.name.clone();
            let address = desired.address.clone();
            self.difference.writes.push(Command::PutNode(Node {
                name,
                address,
                ..Node::default()
            }));
        }
        Ok(())
    }

    fn add_instance(
        &mut self,
        node: &NodeKey,
        here: &mut OnNode<'v, 'w>,
        desired: &'w Instance,
    ) -> IfCached<()> {
        let place = here.instances.place(desired.id.as_str());
        if here.instances.mark(&place).is_some() {
            return self.conflict(Contested::Instance(node.instance(&desired.id)), self.owner);
        }
        let existing = match self.lookups {
            Lookups::Rows => self.view.instance(&node.instance(&desired.id))?,
            Lookups::Nodes => here.instances.row(&place),
        };
        if let Some(row) = existing.filter(|row| self.is_of_other_reconciler(&row.owner)) {
            here.instances.set_mark(place, None);
            return self.conflict(Contested::Instance(node.instance(&desired.id)), &row.owner);
        }
        let is_up_to_date =
            existing.is_some_and(|row| row.is_registered_as(desired) && row.owner == *self.owner);
        // Writing a held instance again ends the hold.
        let holds = self.view.state().holds();
        let is_held = !holds.is_empty() && holds.contains_key(&node.instance(&desired.id));
        if !is_up_to_date || is_held {
            self.difference.writes.push(Command::PutInstance(Box::new(desired.clone())));
        }
        here.instances.set_mark(place, Some(desired));
        Ok(())
    }

    fn add_check(
        &mut self,
        node: &NodeKey,
        here: &mut OnNode<'v, 'w>,
        desired: &'w Check,
    ) -> IfCached<()> {
        let watched = here.instances.place(desired.instance.as_str());
        let watched = match (here.instances.mark(&watched), self.lookups) {
            (Some(None), _) => return Ok(()),
            (Some(Some(instance)), _) => Some(instance),
            (None, Lookups::Nodes) => here.instances.row(&watched).map(|row| &row.claim),
            (None, Lookups::Rows) => {
                self.view.instance(&node.instance(&desired.instance))?.map(|row| &row.claim)
            }
        };
        let place = here.checks.place(desired.id.as_str());
        let is_repeated = here.checks.mark(&place).is_some();
        let existing = match self.lookups {
            Lookups::Rows => self.view.check(&node.check(&desired.id))?,
            Lookups::Nodes => here.checks.row(&place),
        };
        here.checks.set_mark(place, ());
        if is_repeated {
            return self.conflict(Contested::Check(node.check(&desired.id)), self.owner);
        }
        if let Some(row) = existing.filter(|row| self.is_of_other_reconciler(&row.owner)) {
            return self.conflict(Contested::Check(node.check(&desired.id)), &row.owner);
        }

        // Writing the check would take over the row, and so put a drained instance back into use.
        if existing
            .is_some_and(|row| row.owner != *self.owner && CheckRole::of(row) == CheckRole::Drain)
        {
            return Ok(());
        }

        let is_up_to_date = existing
            .is_some_and(|row| same_check(row, desired, watched) && row.owner == *self.owner);
        if !is_up_to_date {
            self.difference.writes.push(Command::PutCheck(Box::new(desired.clone())));
        }
        Ok(())
    }

    /// Adds the commands that remove the owner's rows that are not desired.
    fn remove(&mut self) -> IfCached<()> {
        let rows = self.view.rows_of(self.tenant, self.owner)?;
        let removals = &mut self.difference.removals;
        let mut gone = BTreeSet::new();
        let mut on = OnLastNode::new(&self.desired);
        for row in rows.instances {
            let is_desired =
                on.get(&row.node).is_some_and(|here| here.instances.has(row.id.as_str()));
            if !is_desired {
                removals.push(Command::RemoveInstance(row.node.clone(), row.id.clone()));
                gone.insert((row.node.fold(), row.id.fold()));
            }
        }
        for row in rows.checks {
            let is_desired = on.get(&row.node).is_some_and(|here| here.checks.has(row.id.as_str()));
            if !is_desired && !gone.contains(&(row.node.fold(), row.instance.fold())) {
                removals.push(Command::RemoveCheck(row.node.clone(), row.id.clone()));
            }
        }
        if self.owner.is_source() {
            let empty =
                rows.nodes.into_iter().filter(|row| !self.desired.contains_key(&row.name.fold()));
            removals.extend(empty.map(|row| Command::RemoveNode(row.name.clone())));
        }
        Ok(())
    }

    fn is_of_other_reconciler(&self, owner: &Owner) -> bool {
        owner != self.owner && owner.reconciles()
    }

    fn conflict(&mut self, row: Contested, owner: &Owner) -> IfCached<()> {
        self.difference.conflicts.push(Conflict { row, owner: owner.clone() });
        Ok(())
    }
}

/// Finds the desired rows of a node, and remembers the last node: rows are sorted by node.
struct OnLastNode<'c, 'v, 'w> {
    desired: &'c BTreeMap<Folded, OnNode<'v, 'w>>,
    last: Option<(&'v NodeName, Option<&'c OnNode<'v, 'w>>)>,
}

impl<'c, 'v, 'w> OnLastNode<'c, 'v, 'w> {
    fn new(desired: &'c BTreeMap<Folded, OnNode<'v, 'w>>) -> Self {
        OnLastNode { desired, last: None }
    }

    fn get(&mut self, node: &'v NodeName) -> Option<&'c OnNode<'v, 'w>> {
        match self.last {
            Some((last, here)) if last == node => here,
            _ => {
                let here = self.desired.get(&node.fold());
                self.last = Some((node, here));
                here
            }
        }
    }
}

/// Whether writing the desired check would leave the existing one as it is. The catalog copies the service
/// and the tags of the instance into the check.
fn same_check(existing: &Check, desired: &Check, watched: Option<&Instance>) -> bool {
    let Check { node, id, name, status, output, instance, definition, details, .. } = desired;
    let has_service = match watched {
        None => existing.service.is_empty() && existing.service_tags.is_empty(),
        Some(of) => existing.service == of.service && existing.service_tags == of.tags,
    };
    has_service
        && (&existing.status, &existing.output) == (status, output)
        && (&existing.node, &existing.id, &existing.name) == (node, id, name)
        && existing.instance == *instance
        && (&existing.definition, &existing.details) == (definition, details)
}
