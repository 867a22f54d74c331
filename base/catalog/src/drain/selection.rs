//! What an operator has selected for a drain, and which later instances that covers.

use crate::{NodeKey, View};
use model::{Folded, Instance, Owner, Row, Tenant};

/// The lengths of a UUID with and without hyphens.
const UUID_LENGTHS: [usize; 2] = [36, 32];

/// How far a drain of `SERVICE@NODE` reaches beyond the instances that exist when it begins.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Scope {
    /// It ends when its instance is deregistered.
    Registration,
    /// It follows a program that returns under the same id, or under an id with another port or UUID at its end.
    Program,
    /// It covers every later instance of the service on that machine.
    #[default]
    Service,
}

impl Scope {
    /// The names of all scopes, for error messages.
    pub const NAMES: &str = "registration, program or service";

    /// The name in configurations and requests.
    pub fn name(self) -> &'static str {
        match self {
            Scope::Registration => "registration",
            Scope::Program => "program",
            Scope::Service => "service",
        }
    }

    /// The scope with this name.
    pub fn parse(name: &str) -> Option<Scope> {
        let all = [Scope::Registration, Scope::Program, Scope::Service];
        all.into_iter().find(|scope| scope.name() == name)
    }
}

/// The ids that a selection covers.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Default)]
pub enum Ids {
    /// All ids.
    #[default]
    Any,
    /// Only this id.
    Exactly(Folded),
    /// This text, followed by the instance's own port or by a UUID.
    Generated(Folded),
}

/// Selects present and later instances of one service.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Default)]
pub struct Selection {
    /// The node that the operator has named; empty for all nodes.
    pub node: Folded,
    /// The address of an agentless instance. It counts in place of the node, because any server may list the instance.
    pub address: Folded,
    /// A tag that the instances must have; empty if none is required.
    pub tag: Folded,
    /// Their ids.
    pub ids: Ids,
}

impl Selection {
    /// Selects the instances with a tag, on all nodes if `node` is empty.
    pub fn of_tag(tag: &str, node: &str) -> Selection {
        Selection { tag: Folded::new(tag), node: Folded::new(node), ..Selection::default() }
    }

    /// Selects an instance that the operator has named by its id.
    pub fn of_instance(view: &View, instance: &Instance) -> Selection {
        let key = NodeKey::new(Tenant::DEFAULT, &instance.node).instance(&instance.id);
        let is_agentless = instance.is_agentless() || view.guest(&key).is_some();
        let address = if is_agentless { instance.address.as_str() } else { "" };

        Selection {
            node: key.node,
            address: Folded::new(address),
            tag: Folded::default(),
            ids: Ids::Exactly(key.id),
        }
    }

    /// Selects an instance that the operator has named by its service and node, together with its successors.
    pub fn of_service(view: &View, row: &Row<Instance>, scope: Scope) -> Selection {
        let exact = Selection::of_instance(view, row);
        if is_orchestrated(row, &row.owner) {
            return exact;
        }

        match (scope, stem(row)) {
            (Scope::Service, _) => Selection { ids: Ids::Any, ..exact },
            (Scope::Program, Some(stem)) => Selection { ids: Ids::Generated(stem), ..exact },
            (Scope::Program, None) | (Scope::Registration, _) => exact,
        }
    }

    /// Whether the operator has selected a tag.
    pub fn is_by_tag(&self) -> bool {
        !self.tag.is_empty()
    }

    /// Whether it covers an instance of its service.
    pub fn covers(&self, instance: &Instance, owner: &Owner) -> bool {
        // A task keeps its unique id when it moves to the node of an agent that has joined on its host.
        let is_named_task = instance.is_task() && self.ids == Ids::Exactly(instance.id.fold());
        if is_named_task {
            return true;
        }

        if !self.covers_place(instance) {
            return false;
        }
        if self.is_by_tag() {
            return instance.tags.iter().any(|tag| Folded::same(self.tag.as_str(), tag));
        }

        match &self.ids {
            Ids::Exactly(id) => Folded::same(id.as_str(), instance.id.as_str()),
            // Nobody ends the drain of a task that was killed, so its node would never serve that service again.
            _ if is_orchestrated(instance, owner) => false,
            // It does not run on the drained machine, which only lists it.
            _ if instance.is_agentless() && self.address.is_empty() => false,
            Ids::Generated(selected) => stem(instance).as_ref() == Some(selected),
            Ids::Any => true,
        }
    }

    fn covers_place(&self, instance: &Instance) -> bool {
        if !self.address.is_empty() {
            return Folded::same(self.address.as_str(), &instance.address);
        }

        self.node.is_empty() || Folded::same(self.node.as_str(), instance.node.as_str())
    }
}

/// Nomad and consul-k8s register through the HTTP API, and identify themselves in the metadata.
fn is_orchestrated(instance: &Instance, owner: &Owner) -> bool {
    let mut meta = instance.meta.iter().flatten();

    owner.is_source()
        || instance.cloud_map.is_some()
        || meta.any(|(key, _)| key.as_str() == "external-source")
}

/// The id without the port or UUID at its end, which a program may change at each start. `None` if it has neither.
fn stem(instance: &Instance) -> Option<Folded> {
    let id = instance.id.as_str();

    for length in UUID_LENGTHS {
        if let Some(start) = id.len().checked_sub(length)
            && let Some((stem, end)) = id.split_at_checked(start)
            && uuid::Uuid::try_parse(end).is_ok()
        {
            return Some(Folded::new(stem));
        }
    }

    let stem = id.trim_end_matches(|character: char| character.is_ascii_digit());
    let ends_with_port = instance.port > 0 && id[stem.len()..] == instance.port.to_string();
    ends_with_port.then(|| Folded::new(stem))
}
