//! What an operator sets for a service apart from its registrations: weights, drains and its service port.
//!
//! These settings outlive every instance. The catalog copies their effect into each instance that is written
//! (`tables/steering`), so readers need only the rows that they read anyway. Decision 0056.

use crate::Command;
use crate::drain::kept::KeptDrain;
use model::{Check, Folded, Instance, NodeName, ServiceName, Steered, Text};
use std::num::NonZeroU16;

/// The highest weight. HAProxy accepts no higher one.
pub const MAX_WEIGHT: u16 = 256;

/// The most weights of one service.
pub const MAX_WEIGHTS: usize = 1_000;

/// The most drains that are remembered for one service. A further one replaces the oldest.
pub const MAX_DRAINS: usize = 1_000;

/// The most services that have such settings.
pub const MAX_SERVICES: usize = 50_000;

/// The settings of one service.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Steering {
    /// Its fixed port at proxies. No other service has it.
    pub port: Option<NonZeroU16>,
    /// Whether that port carries HTTP.
    pub is_http: bool,
    /// Its weights, in the order in which they were set.
    pub weights: Vec<WeightRule>,
    /// The drains of its instances and tags, the oldest first.
    pub drains: Vec<KeptDrain>,
}

/// The weight of each instance that a selector matches.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct WeightRule {
    /// The instances.
    pub selector: Selector,
    /// The weight.
    pub weight: NonZeroU16,
}

/// Selects instances of a service, without regard to case. An empty part matches every instance.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Selector {
    /// The instance's id.
    pub id: Folded,
    /// Its node.
    pub node: Folded,
    /// One of its tags.
    pub tag: Folded,
}

/// A change of the settings of a service.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Steer {
    /// The service.
    pub service: ServiceName,
    /// The change.
    pub change: Change,
}

/// What changes. The condition of the command fails if the change would exceed a limit.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Change {
    /// Sets the weight for a selector.
    SetWeight(WeightRule),
    /// Removes the weight for exactly this selector.
    RemoveWeight(Selector),
    /// Sets the service port, for TCP, or releases it. The condition fails if another service has it.
    SetPort(Option<NonZeroU16>),
    /// Sets the service port, for HTTP. The condition fails if another service has it.
    SetHttpPort(NonZeroU16),
    /// Remembers a drain, in place of an earlier one of the same instance or tag. The drain of an instance ends when its
    /// check is removed on purpose.
    KeepDrain(Box<KeptDrain>),
    /// Forgets the drains of the selected instances.
    ForgetDrains(Selector),
    /// Forgets the drain of exactly this tag and node.
    ForgetTagDrain(Selector),
}

impl Selector {
    /// Selects the instance of a check.
    pub fn of_check(check: &Check) -> Selector {
        Selector { id: check.instance.fold(), node: check.node.fold(), tag: Folded::default() }
    }

    /// Whether it selects an instance.
    pub fn matches(&self, instance: &Instance) -> bool {
        let is_the_tag = |tag: &Text| Folded::same(self.tag.as_str(), tag);

        self.matches_place(instance.node.as_str(), instance.id.as_str())
            && (self.tag.is_empty() || instance.tags.iter().any(is_the_tag))
    }

    /// Whether it selects the instance of a check.
    pub fn matches_check(&self, check: &Check) -> bool {
        self.matches_place(check.node.as_str(), check.instance.as_str())
    }

    fn matches_place(&self, node: &str, id: &str) -> bool {
        let allows = |part: &Folded, name| part.is_empty() || Folded::same(part.as_str(), name);

        allows(&self.node, node) && allows(&self.id, id)
    }

    /// An id counts more than a node, and a node more than a tag.
    fn precision(&self) -> [bool; 3] {
        [&self.id, &self.node, &self.tag].map(|part| !part.is_empty())
    }
}

impl Steering {
    /// The settings that apply to an instance. Of equally precise weights, the newest counts.
    pub fn of(&self, instance: &Instance) -> Steered {
        let matching = self.weights.iter().filter(|rule| rule.selector.matches(instance));
        let rule = matching.max_by_key(|rule| rule.selector.precision());

        Steered {
            weight: rule.map(|rule| rule.weight),
            service_port: self.port,
            is_http: self.is_http,
        }
    }

    /// The commands by which the drain and the weight of one instance follow it to another node.
    pub fn move_instance(&self, instance: &Instance, to: &NodeName) -> Vec<Command> {
        let old =
            Selector { id: instance.id.fold(), node: instance.node.fold(), ..Selector::default() };
        let mut changes = Vec::new();

        if let Some(KeptDrain::Instance(drain)) =
            self.drains.iter().find(|it| it.is_of_instance(&old))
        {
            let mut moved = drain.clone();
            moved.check.node = to.clone();

            changes.push(Change::ForgetDrains(old.clone()));
            changes.push(Change::KeepDrain(Box::new(KeptDrain::Instance(moved))));
        }
        if let Some(rule) = self.weights.iter().find(|rule| rule.selector == old) {
            let selector = Selector { node: to.fold(), ..old.clone() };
            changes.push(Change::RemoveWeight(old));
            changes.push(Change::SetWeight(WeightRule { selector, weight: rule.weight }));
        }

        let command =
            |change| Command::Steer(Box::new(Steer { service: instance.service.clone(), change }));
        changes.into_iter().map(command).collect()
    }

    pub(crate) fn apply(&mut self, change: Change) {
        match change {
            Change::SetWeight(new) => {
                self.weights.retain(|rule| rule.selector != new.selector);
                self.weights.push(new);
            }
            Change::RemoveWeight(selector) => self.weights.retain(|rule| rule.selector != selector),
            Change::SetPort(port) => {
                self.port = port;
                self.is_http = false;
            }
            Change::SetHttpPort(port) => {
                self.port = Some(port);
                self.is_http = true;
            }
            Change::KeepDrain(drain) => {
                self.apply(match &*drain {
                    KeptDrain::Instance(new) => {
                        Change::ForgetDrains(Selector::of_check(&new.check))
                    }
                    KeptDrain::Tag(new) => Change::ForgetTagDrain(new.selector()),
                });

                // Orchestrators never use an id again, so nobody ends the drains of their tasks.
                if self.drains.len() >= MAX_DRAINS {
                    self.drains.remove(0);
                }
                self.drains.push(*drain);
            }
            Change::ForgetDrains(selector) => {
                self.drains.retain(|drain| !drain.is_of_instance(&selector))
            }
            Change::ForgetTagDrain(selector) => {
                self.drains.retain(|drain| !drain.is_of_tag(&selector))
            }
        }
    }
}
