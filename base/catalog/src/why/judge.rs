//! Evaluates many instances. The checks of a node affect all instances on it, so they are evaluated
//! once for consecutive instances of the same node.
//!
//! A node with a thousand failing checks and ten thousand instances has ten million causes. Only the
//! first [`MAX_CAUSES`] of each instance are kept, and the others are counted.

use super::{Cause, Terms, has_tag};
use crate::assessment::NodeDependence;
use crate::{Health, View};
use model::{Check, Instance, NodeName, Phase, Row, Tenant, Text};
use std::cell::{Ref, RefCell};
use std::sync::Arc;

/// The maximum number of causes that are kept for an instance.
pub const MAX_CAUSES: usize = 20;

/// The maximum number of instances for which causes are kept; for others they are only counted.
pub const MAX_EXPLAINED: usize = 1_000;

/// The causes for which an instance is withheld, in order of precedence.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Causes {
    /// The first [`MAX_CAUSES`]; empty for instances after the first [`MAX_EXPLAINED`].
    pub first: Vec<Cause>,
    /// The total number of causes.
    pub count: usize,
}

impl Causes {
    /// Whether there are none, so that the instance is served.
    pub fn is_empty(&self) -> bool {
        self.count == 0
    }

    /// Adds a cause after the others.
    pub fn push(&mut self, cause: Cause) {
        if self.first.len() < MAX_CAUSES {
            self.first.push(cause);
        }
        self.count += 1;
    }

    /// Adds a cause before the others.
    pub fn push_front(&mut self, cause: Cause) {
        self.first.truncate(MAX_CAUSES - 1);
        self.first.insert(0, cause);
        self.count += 1;
    }

    /// Drops the causes, but not their number, after the first [`MAX_EXPLAINED`] withheld instances.
    /// `explained` counts these over all calls.
    pub fn settle(&mut self, explained: &mut usize) {
        *explained += usize::from(!self.is_empty());
        if *explained > MAX_EXPLAINED {
            self.first = Vec::new();
        }
    }

    fn extend(&mut self, others: &Causes) {
        let free = MAX_CAUSES - self.first.len();
        self.first.extend(others.first.iter().take(free).cloned());
        self.count += others.count;
    }
}

/// The causes from the checks of one node or instance.
#[derive(Debug, Default)]
struct Group {
    maintenance: Causes,
    others: Causes,
    worst: Option<Health>,
}

impl Group {
    /// The causes for checks that are worse than the judge accepts, the critical ones first.
    fn of<'v>(checks: impl Iterator<Item = &'v Arc<Row<Check>>>, judge: &Judge<'_>) -> Group {
        let mut group = Group::default();
        // Warnings are added after all critical checks.
        let mut warnings = Causes::default();
        for check in checks {
            if judge.ignored.contains(check.id.text()) {
                continue;
            }
            let health = Health::of(check);
            group.worst = group.worst.max(Some(health));
            if health <= judge.terms.worst {
                continue;
            }

            let cause = Cause::of(check);
            if health == Health::Warning {
                warnings.push(cause);
            } else if matches!(cause, Cause::Check(_) | Cause::NodeCheck(_)) {
                group.others.push(cause);
            } else {
                group.maintenance.push(cause);
            }
        }

        group.others.extend(&warnings);
        group
    }
}

/// The causes that a node gives to the instances with one dependence on it.
#[derive(Debug)]
struct JudgedNode {
    name: NodeName,
    dependence: NodeDependence,
    causes: Group,
}

/// Decides for the instances of a view whether they meet the same [`Terms`].
#[derive(Debug)]
pub struct Judge<'v> {
    terms: Terms,
    view: &'v View,
    tenant: Tenant,
    /// The ids of checks that do not count.
    ignored: &'v [Text],
    /// The node of the last instance, and the causes from its checks.
    node: RefCell<Option<JudgedNode>>,
}

impl<'v> Judge<'v> {
    /// Reads nothing yet.
    pub fn new(terms: Terms, view: &'v View, tenant: Tenant) -> Judge<'v> {
        Judge { terms, view, tenant, ignored: &[], node: RefCell::new(None) }
    }

    /// The same judge, for which the checks with exactly these ids do not count.
    pub fn ignoring(self, ignored: &'v [Text]) -> Judge<'v> {
        Judge { ignored, ..self }
    }

    /// The health of an instance that is served; the first cause for one that is withheld.
    pub fn judge(&self, instance: &Instance) -> Result<Health, Box<Cause>> {
        let node = self.node(instance);
        let own = self.own(instance);
        let by_checks = [&node.maintenance, &own.maintenance, &node.others, &own.others];
        if let Some(first) = by_checks.into_iter().find_map(|causes| causes.first.first()) {
            return Err(Box::new(first.clone()));
        }
        match self.other_causes(instance).next() {
            Some(cause) => Err(Box::new(cause)),
            None => Ok(node.worst.max(own.worst).unwrap_or(Health::Passing)),
        }
    }

    /// All causes for which an instance is withheld; none if it is served.
    pub fn causes(&self, instance: &Instance) -> Causes {
        let mut causes = Causes::default();
        let node = self.node(instance);
        let own = self.own(instance);
        for found in [&node.maintenance, &own.maintenance, &node.others, &own.others] {
            causes.extend(found);
        }
        self.other_causes(instance).for_each(|cause| causes.push(cause));
        causes
    }

    /// The causes that do not depend on checks: the phase and missing tags.
    fn other_causes<'a>(&'a self, instance: &'a Instance) -> impl Iterator<Item = Cause> + 'a {
        let phase = (self.terms.running && instance.phase != Phase::Running)
            .then_some(Cause::Phase(instance.phase));
        let missing = self.terms.tags.iter().filter(|tag| !has_tag(instance, tag));
        phase.into_iter().chain(missing.map(|tag| Cause::lacks(tag.as_str(), instance)))
    }

    fn node(&self, instance: &Instance) -> Ref<'_, Group> {
        let dependence = self.view.node_dependence(self.tenant, instance);
        let is_known = self
            .node
            .borrow()
            .as_ref()
            .is_some_and(|node| node.name == instance.node && node.dependence == dependence);

        if !is_known {
            let causes = Group::of(self.view.state().node_checks_for(self.tenant, instance), self);
            self.node.replace(Some(JudgedNode { name: instance.node.clone(), dependence, causes }));
        }

        Ref::map(self.node.borrow(), |node| &node.as_ref().expect("it was just set").causes)
    }

    fn own(&self, instance: &Instance) -> Group {
        Group::of(self.view.own_checks(self.tenant, instance), self)
    }
}
