//! What the leader does around an entry, so that the entry cannot put a drained program back into use.
//!
//! `apply` resumes a drain only for the same node and id, and must stay so: servers of all versions apply the same log. So the
//! leader first keeps a drain for the new node and id, and then appends the registration, which is never served.

use super::kept::{self, InstanceDrain, KeptDrain};
use super::selection::Selection;
use super::{PREFIX, check_id};
use crate::assessment::CheckRole;
use crate::{Claim, Command, Entry, NodeKey, View};
use model::{Check, Folded, Instance, Owner, Tenant};
use std::collections::{BTreeMap, BTreeSet};

/// The changes of drains that the registrations in one entry cause.
#[derive(Debug, Default)]
pub struct Succession {
    /// The commands to apply before the entry, with the HTTP API as their owner.
    pub preparation: Vec<Command>,
    heirs: Vec<Heir>,
}

/// An instance that gains a selection, or loses a selected tag.
#[derive(Debug)]
struct Heir {
    instance: Instance,
    inherited: Vec<Selection>,
}

/// The selections of a service, each with a check that has its reason.
type Selections = BTreeMap<Selection, Check>;

impl Succession {
    /// Returns `None` if the entry changes no drain, which is the usual case.
    pub fn plan(view: &View, entry: &Entry) -> Option<Succession> {
        if view.state().steering.is_empty() || entry.tenant != Tenant::DEFAULT {
            return None;
        }

        let mut succession = Succession::default();
        let mut by_service = BTreeMap::new();
        for instance in registrations(&entry.commands) {
            let selections = by_service
                .entry(instance.service.fold())
                .or_insert_with(|| selections(&kept::of_service(view, &instance.service)));

            if !selections.is_empty() {
                succession.add(view, instance, &entry.owner, selections);
            }
        }

        (!succession.heirs.is_empty()).then_some(succession)
    }

    fn add(&mut self, view: &View, instance: &Instance, owner: &Owner, selections: &Selections) {
        let key = NodeKey::new(Tenant::DEFAULT, &instance.node).instance(&instance.id);
        let earlier = view.state().instance(&key);
        let earlier = earlier.filter(|row| row.service.fold() == instance.service.fold());
        let mut own = kept::of_instance(view, instance);
        let mut inherited = Vec::new();

        for (selection, model) in selections {
            // If a covered row lacks the drain, an operator has put it back into use.
            let was_covered = earlier.is_some_and(|row| selection.covers(row, &row.owner));
            if was_covered || !selection.covers(instance, owner) {
                continue;
            }

            let drain = own.get_or_insert_with(|| InstanceDrain::like(model, instance));
            if !drain.selections.contains(selection) {
                drain.add(selection.clone());
                inherited.push(selection.clone());
            }
        }

        let Some(drain) = own else { return };
        if !inherited.is_empty() {
            self.preparation.extend(drain.save(view));

            // `apply` resumes a drain only for a new row.
            if earlier.is_some_and(|row| !view.is_draining(Tenant::DEFAULT, row)) {
                self.preparation.push(Command::PutCheck(Box::new(drain.check.clone())));
            }
        }

        let loses_tag =
            drain.selections.iter().any(|it| it.is_by_tag() && !it.covers(instance, owner));
        if loses_tag || !inherited.is_empty() {
            self.heirs.push(Heir { instance: instance.clone(), inherited });
        }
    }

    /// The commands to apply after the entry, given a view that has its outcome.
    pub fn conclusion(&self, view: &View) -> Vec<Command> {
        let mut by_service: BTreeMap<Folded, Vec<&Heir>> = BTreeMap::new();
        for heir in &self.heirs {
            by_service.entry(heir.instance.service.fold()).or_default().push(heir);
        }

        by_service.values().flat_map(|heirs| conclude(view, heirs)).collect()
    }
}

/// Concludes the succession within one service.
fn conclude(view: &View, heirs: &[&Heir]) -> Vec<Command> {
    let own_drains = heirs.iter().filter_map(|heir| {
        kept::of_instance(view, &heir.instance).map(|drain| (drain.key(), (heir, drain)))
    });
    let own_drains = BTreeMap::from_iter(own_drains);

    let mut others = kept::of_service(view, &heirs[0].instance.service);
    others.retain(|drain| drain.of_instance().is_none_or(|it| !own_drains.contains_key(&it.key())));
    let in_effect = selections(&others);

    let mut commands = Vec::new();
    let mut passed_on = BTreeSet::new();
    for (key, (heir, mut drain)) in own_drains {
        let row = view.state().instance(&key);
        let count = drain.selections.len();

        // The entry may have been refused, or an operator may have ended the drain meanwhile.
        drain.selections.retain(|selection| {
            let covers = row.is_some_and(|row| selection.covers(row, &row.owner));
            if heir.inherited.contains(selection) {
                covers && in_effect.contains_key(selection)
            } else {
                covers || !selection.is_by_tag()
            }
        });

        if drain.selections.len() < count {
            commands.extend(drain.save(view));
        }
        passed_on.extend(drain.selections);
    }

    // Without this, a crash loop would fill the service's row with drains of ids that never return.
    for drain in others.iter().filter_map(KeptDrain::of_instance) {
        let is_passed_on = drain.selections.iter().all(|selection| passed_on.contains(selection));
        if is_passed_on && !drain.is_registered(view) {
            commands.extend(drain.end(view));
        }
    }

    commands
}

fn selections(drains: &[KeptDrain]) -> Selections {
    let mut found = Selections::new();

    for drain in drains {
        for selection in drain.selections() {
            found.entry(selection).or_insert_with(|| drain.model());
        }
    }

    found
}

/// The instances that these commands write, also within transactions.
fn registrations(commands: &[Command]) -> Vec<&Instance> {
    let mut found = Vec::new();

    for command in commands {
        match command {
            Command::PutInstance(instance) => found.push(&**instance),
            Command::Transact(operations) => {
                for inner in operations.iter().filter_map(|operation| operation.does.as_deref()) {
                    found.extend(registrations(std::slice::from_ref(inner)));
                }
            }
            _ => {}
        }
    }

    found
}

/// Replaces each command that would overwrite the check of a drain by a command without effect. The rest of the entry
/// succeeds, and its writer gets as many replies as it expects.
pub fn protect(view: &View, entry: &mut Entry) {
    if entry.tenant != Tenant::DEFAULT || !entry.commands.iter().any(writes_reserved_id) {
        return;
    }

    let registered = registrations(&entry.commands).into_iter();
    let resumed =
        Vec::from_iter(registered.filter_map(|instance| kept::of_instance(view, instance)));

    for command in &mut entry.commands {
        disarm(view, &resumed, entry.claim, command);
    }
}

fn writes_reserved_id(command: &Command) -> bool {
    match command {
        Command::PutCheck(check) => {
            let start = check.id.as_str().get(..PREFIX.len());
            start.is_some_and(|start| start.eq_ignore_ascii_case(PREFIX))
        }
        Command::Transact(operations) => {
            operations.iter().filter_map(|it| it.does.as_deref()).any(writes_reserved_id)
        }
        _ => false,
    }
}

fn disarm(view: &View, resumed: &[InstanceDrain], claim: Claim, command: &mut Command) {
    match command {
        Command::PutCheck(check) => {
            let Some(drain) = overwritten_by(view, resumed, check) else { return };

            *command = if claim == Claim::Explicit {
                Command::PutCheck(Box::new(drain))
            } else {
                // A reconciler would become the owner of a row that it writes, but it cannot remove another owner's row.
                Command::RemoveCheck(drain.node, drain.id)
            };
        }
        Command::Transact(operations) => {
            for inner in operations.iter_mut().filter_map(|it| it.does.as_deref_mut()) {
                disarm(view, resumed, claim, inner);
            }
        }
        _ => {}
    }
}

/// The check of the drain that `check` would replace. A client may still change a drain that it has written by itself.
fn overwritten_by(view: &View, resumed: &[InstanceDrain], check: &Check) -> Option<Check> {
    let key = NodeKey::new(Tenant::DEFAULT, &check.node).check(&check.id);

    if let Some(row) = view.state().check(&key) {
        let is_drain = CheckRole::of(row) == CheckRole::Drain && row.draining_since().is_some();
        return is_drain.then(|| row.claim.clone());
    }

    let mut checks = resumed.iter().map(|drain| &drain.check);
    checks.find(|it| it.node.fold() == key.node && check_id(&it.instance).fold() == key.id).cloned()
}

#[cfg(test)]
mod tests;
