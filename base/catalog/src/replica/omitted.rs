//! On an agent: what it knows about the rows that its server has left out.

use crate::acl::{Access, Resource};
use crate::{Authorizer, IfCached, Interest, Interests, View, Watch};
use model::Tenant;
use std::sync::Arc;

/// What a server has left out, or how that has changed.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Omitted {
    /// Whether a prefix may lack keys that a token may read but not list.
    pub hides_unlisted_keys: bool,
    /// The interests that lack rows.
    pub incomplete: Interests,
    /// In changes: those that no longer do.
    pub complete: Vec<Interest>,
}

impl Omitted {
    /// Whether the held interests have all rows of another one that the agent may receive.
    pub fn cover(omitted: Option<&Omitted>, held: &Interests, interest: &Interest) -> bool {
        match interest {
            Interest::Key(_) | Interest::Kv(_)
                if omitted.is_some_and(|it| it.hides_unlisted_keys) =>
            {
                held.contains(interest)
            }
            Interest::ServiceNames(tenant)
                if omitted.is_some_and(|it| it.hides_instances(*tenant)) =>
            {
                held.contains(interest)
            }
            _ => held.cover(interest),
        }
    }

    /// Whether the list of all instances lacks some. The names of services cannot be derived from it then, because a
    /// token may read the name of a service whose nodes are all hidden.
    pub fn hides_instances(&self, tenant: Tenant) -> bool {
        self.incomplete.cover(&Interest::Services(tenant))
    }

    /// What is known after these changes.
    pub fn after(self, known: Option<&Omitted>) -> Omitted {
        let mut incomplete = known.map(|it| it.incomplete.clone()).unwrap_or_default();
        self.complete.iter().for_each(|interest| incomplete.remove(interest));
        self.incomplete.iter().for_each(|interest| _ = incomplete.insert(interest.clone()));
        Omitted { incomplete, complete: Vec::new(), ..self }
    }
}

impl View {
    pub(super) fn omitting(mut self, omitted: Option<Arc<Omitted>>) -> View {
        self.omitted = omitted;
        self
    }

    /// Whether it has only the rows that the tokens of a client agent may read. Others may exist.
    pub fn is_filtered(&self) -> bool {
        self.omitted.is_some()
    }

    /// Whether holding a prefix is not enough to read the keys below it.
    pub fn hides_unlisted_keys(&self) -> bool {
        self.omitted.as_ref().is_some_and(|it| it.hides_unlisted_keys)
    }

    /// Whether the server has left out rows of any list that is held.
    pub fn omits_any(&self) -> bool {
        self.omitted.as_ref().is_some_and(|it| !it.incomplete.is_empty())
    }

    /// Whether a token's result with these keys lacks rows that the server has left out.
    pub fn omits(&self, permissions: &Authorizer, watches: &[Watch]) -> bool {
        let Some(omitted) = self.omitted.as_ref().filter(|it| !it.incomplete.is_empty()) else {
            return false;
        };
        let lacks = |interest| omitted.incomplete.cover(&interest);
        let all = |resource| permissions.allows_all(resource, "", Access::Read);
        watches.iter().any(|watch| match watch {
            Watch::Nodes(tenant) => lacks(Interest::Nodes(*tenant)) && !all(Resource::Node),
            Watch::Coordinates(tenant) => {
                lacks(Interest::Coordinates(*tenant)) && !all(Resource::Node)
            }
            Watch::Services(tenant) => {
                lacks(Interest::Services(*tenant)) && !permissions.reads_registry()
                    || omitted.incomplete.contains(&Interest::ServiceNames(*tenant))
                        && !all(Resource::Service)
            }
            Watch::Checks(tenant) => {
                lacks(Interest::Checks(*tenant)) && !permissions.reads_registry()
            }
            Watch::Node(key) => {
                lacks(Interest::Node(key.clone()))
                    && !(permissions.node_read(key.node.as_str()) && all(Resource::Service))
            }
            Watch::Service(key) => {
                lacks(Interest::Service(key.clone()))
                    && !(permissions.service_read(key.service.as_str()) && all(Resource::Node))
            }
            Watch::KvPrefix(key) => {
                lacks(Interest::Kv(key.clone()))
                    && !permissions.allows_all(Resource::Key, &key.key.to_string(), Access::Read)
            }
            Watch::Sessions(tenant) => {
                lacks(Interest::Sessions(*tenant)) && !all(Resource::Session)
            }
            Watch::ConfigEntries(tenant) => {
                lacks(Interest::ConfigEntries(*tenant)) && !all(Resource::Service)
            }
            _ => false,
        })
    }

    /// Checks that the server has sent what the query of this name needs.
    pub(crate) fn holds_query(&self, tenant: Tenant, name: &str) -> IfCached<()> {
        match self.is_filtered() && !name.is_empty() {
            true => self.holds(|| Interest::Query(tenant, name.into())),
            false => Ok(()),
        }
    }
}
