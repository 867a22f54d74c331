//! The rules of one policy, and the rule that applies to a name.

use crate::near_misses::NearMisses;
use algorithms::common_length;
use gocompat::quote;
use model::Text;
use std::fmt;

/// What rules are about.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Resource {
    /// Tokens, policies and roles.
    Acl,
    /// The agent on a node.
    Agent,
    /// User events.
    Event,
    /// The intentions of a destination service.
    Intention,
    /// Keys of the KV store.
    Key,
    /// The keys of gossip.
    Keyring,
    /// The configuration of the mesh; without a rule, as [`Resource::Operator`].
    Mesh,
    /// Nodes and their own checks.
    Node,
    /// The cluster.
    Operator,
    /// Peerings; without a rule, as [`Resource::Operator`].
    Peering,
    /// Prepared queries.
    Query,
    /// Instances and their checks.
    Service,
    /// The sessions of a node.
    Session,
}

/// What a rule gives, or a request needs. Of several rules for the same name, the greatest applies.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Access {
    /// Reading.
    Read,
    /// Reading, and listing keys.
    List,
    /// Everything.
    Write,
    /// Nothing.
    Deny,
}

/// One rule. A resource without names has a rule for the empty prefix.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Rule {
    /// What it is about.
    pub resource: Resource,
    /// Whether it is for all names that begin with its own.
    pub is_prefix: bool,
    /// Folded if the resource's names are compared without case.
    pub name: Text,
    /// What it gives.
    pub access: Access,
}

/// Limits for the tokens that have a policy.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Quota {
    /// Its name in errors and metrics.
    pub name: Text,
    /// The most writes of one token in a second, at each agent.
    pub writes_per_second: Option<u64>,
    /// The keys that `keys` and `bytes` count.
    pub key_prefix: Text,
    /// The most keys.
    pub keys: Option<u64>,
    /// The most bytes of keys and their values.
    pub bytes: Option<u64>,
    /// The services whose instances are counted, folded.
    pub service_prefix: Text,
    /// The most instances.
    pub instances: Option<u64>,
}

/// The rules of a policy.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Rules {
    /// Sorted, and one for each resource, kind and name.
    rules: Box<[Rule]>,
    pub(super) quotas: Box<[Quota]>,
    pub(super) ignored: Box<[String]>,
    pub(super) near_misses: NearMisses,
}

impl Resource {
    /// All resources.
    pub const ALL: [Resource; 13] = {
        use Resource::*;
        [
            Acl, Agent, Event, Intention, Key, Keyring, Mesh, Node, Operator, Peering, Query,
            Service, Session,
        ]
    };

    /// Its name in rules and errors.
    pub fn as_str(self) -> &'static str {
        match self {
            Resource::Acl => "acl",
            Resource::Agent => "agent",
            Resource::Event => "event",
            Resource::Intention => "intention",
            Resource::Key => "key",
            Resource::Keyring => "keyring",
            Resource::Mesh => "mesh",
            Resource::Node => "node",
            Resource::Operator => "operator",
            Resource::Peering => "peering",
            Resource::Query => "query",
            Resource::Service => "service",
            Resource::Session => "session",
        }
    }

    /// The resource with this name.
    pub fn named(name: &str) -> Option<Resource> {
        Resource::ALL.into_iter().find(|one| one.as_str() == name)
    }

    /// Whether its rules are for names.
    pub fn has_names(self) -> bool {
        use Resource::{Acl, Keyring, Mesh, Operator, Peering};
        !matches!(self, Acl | Keyring | Mesh | Operator | Peering)
    }

    /// Whether its names are compared without case, as the catalog does. Otherwise `DB` would evade a rule for `db`.
    pub fn ignores_case(self) -> bool {
        !matches!(self, Resource::Key | Resource::Event)
    }
}

impl Access {
    /// All kinds of access.
    pub const ALL: [Access; 4] = [Access::Read, Access::List, Access::Write, Access::Deny];

    /// Its name in rules and errors.
    pub fn as_str(self) -> &'static str {
        match self {
            Access::Read => "read",
            Access::List => "list",
            Access::Write => "write",
            Access::Deny => "deny",
        }
    }

    /// The access with this name, in any case.
    pub fn named(name: &str) -> Option<Access> {
        Access::ALL.into_iter().find(|one| one.as_str().eq_ignore_ascii_case(name))
    }

    /// Whether a rule with it allows a request.
    pub fn includes(self, needed: Access) -> bool {
        self != Access::Deny && self >= needed
    }
}

impl Rule {
    /// Of the rules that match a name, that with the greatest rank applies.
    pub fn rank(&self) -> (bool, usize, Access) {
        (!self.is_prefix, self.name.len(), self.access)
    }

    fn key(&self) -> (Resource, bool, &[u8]) {
        (self.resource, self.is_prefix, self.name.as_bytes())
    }
}

/// The rule in HCL.
impl fmt::Display for Rule {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let access = self.access.as_str();
        let name = quote(&self.name);
        let prefix = if self.is_prefix { "_prefix" } else { "" };
        match self.resource {
            Resource::Intention => {
                write!(out, "service{prefix} {name} {{ intentions = {access:?} }}")
            }
            one if one.has_names() => {
                write!(out, "{}{prefix} {name} {{ policy = {access:?} }}", one.as_str())
            }
            one => write!(out, "{} = {access:?}", one.as_str()),
        }
    }
}

impl Rules {
    /// Of several rules for one name, that with the greatest access is kept.
    pub fn new(mut rules: Vec<Rule>) -> Rules {
        // The first of equal ones is kept, so the greatest access must come first.
        rules.sort_by(|one, other| one.key().cmp(&other.key()).then(other.access.cmp(&one.access)));
        rules.dedup_by(|later, first| later.key() == first.key());
        Rules { rules: rules.into(), ..Rules::default() }
    }

    /// The keys in the text that are no rules, such as those of Consul Enterprise, or misspelt ones.
    pub fn ignored(&self) -> &[String] {
        &self.ignored
    }

    /// Its quotas.
    pub fn quotas(&self) -> &[Quota] {
        &self.quotas
    }

    /// The rule for exactly this name.
    pub fn exact(&self, resource: Resource, name: &[u8]) -> Option<&Rule> {
        let found = self.rules.binary_search_by(|rule| rule.key().cmp(&(resource, false, name)));
        found.ok().map(|at| &self.rules[at])
    }

    /// The rule for the longest prefix of a name.
    pub fn longest_prefix(&self, resource: Resource, mut name: &[u8]) -> Option<&Rule> {
        // If the rule before the name is not for a prefix of it, only one for a prefix of their common part can be.
        loop {
            let end = self.rules.partition_point(|rule| rule.key() <= (resource, true, name));
            let rule = self.rules[..end].last();
            let rule = rule.filter(|rule| rule.resource == resource && rule.is_prefix)?;
            match common_length(rule.name.as_bytes(), name) {
                common if common == rule.name.len() => return Some(rule),
                common => name = &name[..common],
            }
        }
    }

    /// All rules for a resource.
    pub fn of(&self, resource: Resource) -> &[Rule] {
        let first = self.rules.partition_point(|rule| rule.resource < resource);
        &self.rules[first..self.rules.partition_point(|rule| rule.resource <= resource)]
    }
}
