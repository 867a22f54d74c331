//! Drains that outlive their instances, and the commands that begin and end them.
//!
//! `steering` stores them: a check with the operator's selections for each drained instance, and each drained tag.
//! Decision 0056.

use super::selection::{Ids, Selection};
use super::{check, check_id};
use crate::assessment::CheckRole;
use crate::steering::{Change, Selector, Steer};
use crate::{Command, InstanceKey, NodeKey, ServiceKey, View};
use model::{Check, Folded, Instance, ServiceName, Tenant, Text, Timestamp, empty_tags};

/// The most characters of a reason that are kept, because one row has all drains of a service.
const MAX_REASON: usize = 256;

/// The most selections that are kept for one instance. A further selection replaces the oldest.
const MAX_SELECTIONS: usize = 8;

/// A drain in the settings of a service.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum KeptDrain {
    /// The drain of one instance.
    Instance(InstanceDrain),
    /// The drain of a tag.
    Tag(TagDrain),
}

/// The drain of one instance, which need not be registered at the moment.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct InstanceDrain {
    /// The check that drains the instance, which is written again when the instance returns.
    pub check: Check,
    /// The selections that cover the instance. The drain ends with the last of them.
    pub selections: Vec<Selection>,
}

/// The drain of a tag. It lasts also while no instance has that tag.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TagDrain {
    /// The service.
    pub service: ServiceName,
    /// The tag.
    pub tag: Folded,
    /// The node of the instances; empty for all nodes.
    pub node: Folded,
    /// The operator's reason.
    pub reason: Text,
    /// When the drain began.
    pub since: Timestamp,
}

impl KeptDrain {
    /// The drain of an instance; `None` for that of a tag.
    pub fn of_instance(&self) -> Option<&InstanceDrain> {
        match self {
            KeptDrain::Instance(drain) => Some(drain),
            KeptDrain::Tag(_) => None,
        }
    }

    /// What the operator has selected.
    pub fn selections(&self) -> Vec<Selection> {
        match self {
            KeptDrain::Instance(drain) => drain.selections.clone(),
            KeptDrain::Tag(drain) => vec![drain.selection()],
        }
    }

    /// A check with its reason and its time, after which the checks of newly covered instances are made.
    pub fn model(&self) -> Check {
        match self {
            KeptDrain::Instance(drain) => drain.check.clone(),
            KeptDrain::Tag(drain) => check(&Instance::default(), &drain.reason, drain.since),
        }
    }

    /// The service.
    pub fn service(&self) -> &ServiceName {
        match self {
            KeptDrain::Instance(drain) => &drain.check.service,
            KeptDrain::Tag(drain) => &drain.service,
        }
    }

    /// When the drain began; `None` if a client has written its check.
    pub fn since(&self) -> Option<Timestamp> {
        match self {
            KeptDrain::Instance(drain) => drain.check.draining_since(),
            KeptDrain::Tag(drain) => Some(drain.since),
        }
    }

    /// The operator's reason.
    pub fn reason(&self) -> &Text {
        match self {
            KeptDrain::Instance(drain) => &drain.check.output,
            KeptDrain::Tag(drain) => &drain.reason,
        }
    }

    /// Whether it is the drain of an instance that the selector selects.
    pub(crate) fn is_of_instance(&self, selector: &Selector) -> bool {
        self.of_instance().is_some_and(|drain| selector.matches_check(&drain.check))
    }

    /// Whether it is the drain of exactly the selector's tag and node.
    pub(crate) fn is_of_tag(&self, selector: &Selector) -> bool {
        matches!(self, KeptDrain::Tag(drain) if drain.selector() == *selector)
    }
}

impl TagDrain {
    /// What it selects.
    pub fn selection(&self) -> Selection {
        Selection { tag: self.tag.clone(), node: self.node.clone(), ..Selection::default() }
    }

    /// Identifies it among the drains of its service.
    pub(crate) fn selector(&self) -> Selector {
        Selector { tag: self.tag.clone(), node: self.node.clone(), ..Selector::default() }
    }
}

impl InstanceDrain {
    /// A drain without selections, with the reason and the time of `model`.
    pub(super) fn like(model: &Check, instance: &Instance) -> InstanceDrain {
        let check = Check {
            node: instance.node.clone(),
            id: check_id(&instance.id),
            instance: instance.id.clone(),
            service: instance.service.clone(),
            output: shortened(&model.output),
            ..model.clone()
        };

        InstanceDrain { check, selections: Vec::new() }
    }

    /// The key of its instance.
    pub fn key(&self) -> InstanceKey {
        NodeKey::new(Tenant::DEFAULT, &self.check.node).instance(&self.check.instance)
    }

    /// Whether its instance is registered. Another service may have taken the id meanwhile.
    pub fn is_registered(&self, view: &View) -> bool {
        let row = view.state().instance(&self.key());
        row.is_some_and(|row| Folded::same(row.service.as_str(), self.check.service.as_str()))
    }

    /// Whether the instance is on this node, or was there when the operator drained it.
    pub fn is_on(&self, node: &Folded) -> bool {
        self.check.node.fold() == *node
            || self.selections.iter().any(|selection| selection.node == *node)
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

        // `apply` takes the tags from the instance whenever it writes the check.
        let mut drain = self.clone();
        drain.check.service_tags = empty_tags();

        vec![steer(&self.check.service, Change::KeepDrain(Box::new(KeptDrain::Instance(drain))))]
    }

    /// The commands that forget the drain, and put its instance back into use.
    pub(super) fn end(&self, view: &View) -> Vec<Command> {
        let forget = Change::ForgetDrains(Selector::of_check(&self.check));
        let mut commands = vec![steer(&self.check.service, forget)];

        if self.is_registered(view) {
            commands.push(Command::RemoveCheck(self.check.node.clone(), self.check.id.clone()));
        }
        commands
    }
}

fn steer(service: &ServiceName, change: Change) -> Command {
    Command::Steer(Box::new(Steer { service: service.clone(), change }))
}

fn shortened(reason: &str) -> Text {
    reason.chars().take(MAX_REASON).collect()
}

fn stored<'v>(view: &'v View, service: &ServiceName) -> &'v [KeptDrain] {
    let row = view.state().steering.get(&ServiceKey::new(Tenant::DEFAULT, service));
    row.map_or(&[], |row| &row.drains)
}

/// A stored drain without selections covers only its own instance.
fn completed(drain: &KeptDrain) -> KeptDrain {
    let mut drain = drain.clone();

    if let KeptDrain::Instance(own) = &mut drain
        && own.selections.is_empty()
    {
        let ids = Ids::Exactly(own.check.instance.fold());
        own.add(Selection { node: own.check.node.fold(), ids, ..Selection::default() });
    }
    drain
}

/// On a server: the kept drains of a service, the oldest first.
pub fn of_service(view: &View, service: &ServiceName) -> Vec<KeptDrain> {
    stored(view, service).iter().map(completed).collect()
}

/// On a server: the drains that are only a check and so end with their registrations, in the form of kept drains.
pub fn of_registrations(view: &View) -> Vec<KeptDrain> {
    let mut drains = Vec::new();

    for check in view.failing_checks(Tenant::DEFAULT).into_iter().flatten() {
        if CheckRole::of(check) != CheckRole::Drain {
            continue;
        }

        let own = Selector::of_check(check);
        let is_kept = stored(view, &check.service).iter().any(|drain| drain.is_of_instance(&own));
        if !is_kept {
            let drain = InstanceDrain { check: check.claim.clone(), selections: Vec::new() };
            drains.push(completed(&KeptDrain::Instance(drain)));
        }
    }

    drains
}

/// On a server: the kept drain of an instance.
pub(super) fn of_instance(view: &View, instance: &Instance) -> Option<InstanceDrain> {
    let own =
        Selector { id: instance.id.fold(), node: instance.node.fold(), ..Selector::default() };
    let drain = stored(view, &instance.service).iter().find(|drain| drain.is_of_instance(&own))?;

    completed(drain).of_instance().cloned()
}

/// The commands that make the drain by this check outlive its instance. Earlier selections stay in effect.
pub fn keep(view: &View, instance: &Instance, check: &Check, selection: Selection) -> Vec<Command> {
    let mut drain =
        of_instance(view, instance).unwrap_or_else(|| InstanceDrain::like(check, instance));
    drain.add(selection);

    drain.save(view)
}

/// The command that keeps the drain of a tag. A tag that is drained already keeps its reason and its time.
pub fn keep_tag(view: &View, mut new: TagDrain) -> Command {
    new.reason = shortened(&new.reason);

    let service = new.service.clone();
    let selector = new.selector();
    let earlier = stored(view, &service).iter().find(|drain| drain.is_of_tag(&selector));
    let drain = earlier.cloned().unwrap_or(KeptDrain::Tag(new));

    steer(&service, Change::KeepDrain(Box::new(drain)))
}

/// The commands that end the drain of a tag. An instance that another selection covers stays drained.
pub fn end_tag(view: &View, service: &ServiceName, ended: &Selection) -> Vec<Command> {
    let mut commands = Vec::new();

    for drain in of_service(view, service) {
        match drain {
            KeptDrain::Tag(drain) if drain.selection() == *ended => {
                commands.push(steer(service, Change::ForgetTagDrain(drain.selector())));
            }
            KeptDrain::Instance(mut drain) if drain.selections.contains(ended) => {
                drain.selections.retain(|selection| selection != ended);
                commands.extend(drain.save(view));
            }
            _ => {}
        }
    }

    commands
}

/// The commands that end the drains of some instances of a service.
///
/// Other instances that were drained together with these keep their drains, but only under their present ids. Otherwise
/// they would drain a released program again at its next start.
pub fn end(
    view: &View,
    service: &ServiceName,
    is_ended: impl Fn(&InstanceDrain) -> bool,
) -> Vec<Command> {
    let drains = of_service(view, service);
    let (ended, others): (Vec<_>, Vec<_>) =
        drains.iter().filter_map(KeptDrain::of_instance).cloned().partition(is_ended);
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
