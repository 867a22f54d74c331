//! Drains that outlive their instances, and the commands that begin and end them.
//!
//! `steering` stores one check for each drained instance. Its `service_tags` hold the operator's selections: `apply` replaces
//! that field when it writes the check, so clients never see them, and older servers store them unread (decision 0056).

use super::selection::{Ids, Selection};
use super::{check, check_id};
use crate::steering::{Change, Selector, Steer};
use crate::{Command, InstanceKey, NodeKey, ServiceKey, View};
use model::{Check, Folded, Instance, InstanceId, NodeName, ServiceName, Tenant};

/// The most characters of a reason that are kept, because one row has all drains of a service.
const MAX_REASON: usize = 256;

/// The most selections that are kept for one instance. A further selection replaces the oldest.
const MAX_SELECTIONS: usize = 8;

/// The node of the placeholder that keeps the selection of a tag while no instance has that tag.
const PLACEHOLDER_NODE: &str = "_drain:tag";

/// The drain of one instance, which need not be registered at the moment.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct KeptDrain {
    /// The check that drains the instance.
    pub check: Check,
    /// The selections that cover the instance. The drain ends with the last of them.
    pub selections: Vec<Selection>,
}

impl KeptDrain {
    /// Reads a check of `steering`. Older versions stored no selection, and meant only the instance itself.
    pub fn read(check: &Check) -> KeptDrain {
        let selections = Selection::decode_all(&check.service_tags);
        let mut drain = KeptDrain { check: check.clone(), selections };

        if drain.selections.is_empty() {
            let ids = Ids::Exactly(check.instance.fold());
            drain.add(Selection { node: check.node.fold(), ids, ..Selection::default() });
        }
        drain
    }

    /// A drain without selections, with the reason and the time of `model`.
    pub(super) fn like(model: &Check, instance: &Instance) -> KeptDrain {
        let check = Check {
            node: instance.node.clone(),
            id: check_id(&instance.id),
            instance: instance.id.clone(),
            service: instance.service.clone(),
            output: model.output.chars().take(MAX_REASON).collect(),
            ..model.clone()
        };

        KeptDrain { check, selections: Vec::new() }
    }

    /// The key of its instance.
    pub fn key(&self) -> InstanceKey {
        NodeKey::new(Tenant::DEFAULT, &self.check.node).instance(&self.check.instance)
    }

    /// Whether it stands for a tag instead of an instance.
    pub fn is_placeholder(&self) -> bool {
        self.check.node.as_str() == PLACEHOLDER_NODE
    }

    /// Whether its instance is registered. Another service may have taken the id meanwhile.
    pub fn is_registered(&self, view: &View) -> bool {
        let row = view.state().instance(&self.key());
        row.is_some_and(|row| Folded::same(row.service.as_str(), self.check.service.as_str()))
    }

    /// Whether the instance is on this node, or was there when the operator drained it.
    pub fn is_on(&self, node: &Folded) -> bool {
        !self.is_placeholder()
            && (self.check.node.fold() == *node
                || self.selections.iter().any(|selection| selection.node == *node))
    }

    pub(super) fn add(&mut self, selection: Selection) {
        if self.selections.contains(&selection) {
            return;
        }

        if self.selections.len() >= MAX_SELECTIONS {
            self.selections.remove(0);
        }
        self.selections.push(selection);
    }

    /// The commands that store the drain, or end it if no selection is left.
    pub(super) fn save(&self, view: &View) -> Vec<Command> {
        if self.selections.is_empty() {
            return self.end(view);
        }

        let service_tags = self.selections.iter().flat_map(Selection::encode).collect();
        vec![self.steer(Change::KeepDrain(Box::new(Check { service_tags, ..self.check.clone() })))]
    }

    /// The commands that forget the drain, and put its instance back into use.
    pub(super) fn end(&self, view: &View) -> Vec<Command> {
        let mut commands = vec![self.steer(Change::ForgetDrains(Selector::of_check(&self.check)))];

        if self.is_registered(view) {
            commands.push(Command::RemoveCheck(self.check.node.clone(), self.check.id.clone()));
        }
        commands
    }

    fn steer(&self, change: Change) -> Command {
        Command::Steer(Box::new(Steer { service: self.check.service.clone(), change }))
    }
}

fn stored<'v>(view: &'v View, service: &ServiceName) -> &'v [Check] {
    let row = view.state().steering.get(&ServiceKey::new(Tenant::DEFAULT, service));
    row.map_or(&[], |row| &row.drains)
}

/// On a server: the kept drains of a service.
pub fn of_service(view: &View, service: &ServiceName) -> Vec<KeptDrain> {
    stored(view, service).iter().map(KeptDrain::read).collect()
}

/// On a server: the kept drain of an instance.
pub(super) fn of_instance(view: &View, instance: &Instance) -> Option<KeptDrain> {
    let own =
        Selector { id: instance.id.fold(), node: instance.node.fold(), ..Selector::default() };
    let mut checks = stored(view, &instance.service).iter();

    checks.find(|check| own.matches_check(check)).map(KeptDrain::read)
}

/// The commands that make the drain by this check outlive its instance. Earlier selections stay in effect.
pub fn keep(view: &View, instance: &Instance, check: &Check, selection: Selection) -> Vec<Command> {
    let mut drain = of_instance(view, instance).unwrap_or_else(|| KeptDrain::like(check, instance));
    drain.add(selection);

    drain.save(view)
}

/// The commands that keep the selection of a tag, whatever becomes of the instances that have the tag now.
pub fn keep_tag(
    view: &View,
    service: &ServiceName,
    selection: &Selection,
    reason: &str,
    began: &str,
) -> Vec<Command> {
    let placeholder = Instance {
        node: NodeName::new(PLACEHOLDER_NODE),
        id: InstanceId::new(format!("{}@{}", selection.tag, selection.node)),
        service: service.clone(),
        ..Instance::default()
    };

    keep(view, &placeholder, &check(&placeholder, reason, began), selection.clone())
}

/// The commands that end the drain of a tag. An instance that another selection covers stays drained.
pub fn end_tag(view: &View, service: &ServiceName, ended: &Selection) -> Vec<Command> {
    let mut commands = Vec::new();

    for mut drain in of_service(view, service) {
        if drain.selections.contains(ended) {
            drain.selections.retain(|selection| selection != ended);
            commands.extend(drain.save(view));
        }
    }

    commands
}

/// The commands that end some drains of a service.
///
/// Other instances that were drained together with these keep their drains, but only under their present ids. Otherwise
/// they would drain a released program again at its next start.
pub fn end(
    view: &View,
    service: &ServiceName,
    is_ended: impl Fn(&KeptDrain) -> bool,
) -> Vec<Command> {
    let (ended, others): (Vec<_>, Vec<_>) =
        of_service(view, service).into_iter().partition(is_ended);
    let mut commands = Vec::from_iter(ended.iter().flat_map(|drain| drain.end(view)));

    for mut other in others {
        let mut is_narrowed = false;
        for selection in other.selections.iter_mut().filter(|selection| !selection.is_by_tag()) {
            if ended.iter().any(|drain| drain.selections.contains(selection)) {
                selection.ids = Ids::Exactly(other.check.instance.fold());
                is_narrowed = true;
            }
        }

        // An agentless instance that has moved can leave a drain with its own id at its former server.
        let is_former_copy = ended.iter().any(|drain| drain.check.instance == other.check.instance);
        if is_narrowed && is_former_copy {
            commands.extend(other.end(view));
        } else if is_narrowed {
            commands.extend(other.save(view));
        }
    }

    commands
}
