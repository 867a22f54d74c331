//! The sets of rows that a client agent requests and holds (invariant 5).

use crate::keys::{KvRowKey, NodeKey, ServiceKey};
use crate::tables::{Declared, TABLES};
use crate::watch::Watch;
use algorithms::common_length;
use imbl::OrdSet;
use model::{KvKey, Owner, SessionId, Tenant};
use std::collections::BTreeSet;
use std::fmt;
use std::mem::discriminant;
use std::net::{IpAddr, Ipv4Addr};

/// A set of rows that can be requested and held together.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Interest {
    /// All nodes.
    Nodes(Tenant),
    /// A node with its instances and checks.
    Node(NodeKey),
    /// The instances of all services, and all nodes.
    Services(Tenant),
    /// The names of all services with their tags, without the instances.
    ServiceNames(Tenant),
    /// The instances of a service, with their nodes and checks.
    Service(ServiceKey),
    /// All checks.
    Checks(Tenant),
    /// All nodes, instances and checks.
    Registry(Tenant),
    /// The nodes and instances with this address.
    Address(Tenant, IpAddr),
    /// All nodes, instances and checks of one owner.
    Owner(Tenant, Owner),
    /// One key.
    Key(KvRowKey),
    /// All keys with this prefix.
    Kv(KvRowKey),
    /// One session.
    Session(Tenant, SessionId),
    /// All sessions.
    Sessions(Tenant),
    /// All resources of Cloud Map, and the registry, which has their instances.
    CloudMap(Tenant),
    /// All prepared queries.
    Queries(Tenant),
    /// What executing the prepared query of this name or id shows, beyond the permissions of the agent's tokens.
    Query(Tenant, model::Text),
    /// All config entries.
    ConfigEntries(Tenant),
    /// The coordinates of all nodes.
    Coordinates(Tenant),
    /// The secrets of all tokens. Only the servers of other datacenters get them.
    Secrets(Tenant),
    /// The roots and the settings of the certificate authority.
    Authority,
    /// The recent changes with their authors.
    History,
    /// The whole catalog.
    Everything,
}

/// The rows that a view holds.
#[derive(Debug, Clone, Default)]
pub enum Holdings {
    /// All rows, as on a server.
    #[default]
    Everything,
    /// The rows that were requested, as on a client agent.
    Only(Interests),
}

/// The view has not cached the requested rows; they may exist.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("not held here: {0}")]
pub struct NotCached(pub Interest);

/// The result of a lookup, which fails on a client agent that has not cached the rows.
pub type IfCached<T> = Result<T, NotCached>;

/// A set of interests. Cloning is free.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Interests(OrdSet<Interest>);

impl Interest {
    /// The interest that has this one and all others of its kind, for a reader that needs many of them.
    pub fn widened(self) -> Interest {
        match self {
            Interest::Node(NodeKey { tenant, .. })
            | Interest::Service(ServiceKey { tenant, .. }) => Interest::Registry(tenant),
            other => other,
        }
    }

    /// Whether its rows are found by one key. For the others, a table is read or searched.
    pub fn has_one_key(&self) -> bool {
        matches!(
            self,
            Interest::Node(_)
                | Interest::Service(_)
                | Interest::Key(_)
                | Interest::Session(..)
                | Interest::Query(..)
        )
    }

    /// The keys that are touched when its rows change; none if that needs no immediate reaction.
    pub fn watches(&self) -> Vec<Watch> {
        let own = match self {
            Interest::Node(key) => Watch::Node(key.clone()),
            Interest::Service(key) => Watch::Service(key.clone()),
            Interest::ServiceNames(tenant) => Watch::Services(*tenant),
            Interest::Key(key) => Watch::Kv(key.clone()),
            Interest::Kv(prefix) => Watch::KvPrefix(prefix.clone()),
            Interest::Session(tenant, _) => Watch::Sessions(*tenant),
            Interest::Query(tenant, _) => Watch::Queries(*tenant),
            Interest::Address(..) | Interest::Owner(..) | Interest::History => return Vec::new(),
            _ => {
                let keys = Watch::KvPrefix(KvRowKey::new(Tenant::DEFAULT, b""));
                let keys = (*self == Interest::Everything).then_some(keys);
                let tables = self.tables().filter_map(|table| Some(table.watch?(self.tenant())));
                return BTreeSet::from_iter(tables.chain(keys)).into_iter().collect();
            }
        };
        vec![own]
    }

    /// The tables of which it has all rows.
    pub(crate) fn tables(&self) -> impl Iterator<Item = &'static Declared> {
        let only = Interests::from_iter([self.clone()]);
        TABLES.iter().filter(move |table| only.cover(&(table.interest)(self.tenant())))
    }

    /// The tenant of an interest in whole tables.
    pub(crate) fn tenant(&self) -> Tenant {
        use Interest::*;
        match *self {
            Nodes(it) | Services(it) | Checks(it) | Registry(it) | CloudMap(it) => it,
            Sessions(it) | Queries(it) | ConfigEntries(it) | Coordinates(it) | Secrets(it) => it,
            _ => Tenant::DEFAULT,
        }
    }
}

impl fmt::Display for Interest {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let text = |key: &KvRowKey| String::from_utf8_lossy(key.key.as_bytes()).into_owned();
        match self {
            Interest::Nodes(_) => write!(out, "the nodes"),
            Interest::Node(key) => write!(out, "node {:?}", key.node.as_str()),
            Interest::Services(_) => write!(out, "the services"),
            Interest::ServiceNames(_) => write!(out, "the names of the services"),
            Interest::Service(key) => write!(out, "service {:?}", key.service.as_str()),
            Interest::Checks(_) => write!(out, "the checks"),
            Interest::Registry(_) => write!(out, "the nodes, services and checks"),
            Interest::Address(_, address) => write!(out, "the names of {address}"),
            Interest::Owner(_, owner) => write!(out, "the rows of {owner}"),
            Interest::Key(key) => write!(out, "key {:?}", text(key)),
            Interest::Kv(prefix) => write!(out, "the keys below {:?}", text(prefix)),
            Interest::Session(_, id) => write!(out, "session {id}"),
            Interest::Sessions(_) => write!(out, "the sessions"),
            Interest::CloudMap(_) => write!(out, "the resources of Cloud Map"),
            Interest::Queries(_) => write!(out, "the prepared queries"),
            Interest::Query(_, name) => write!(out, "prepared query {:?}", name.as_str()),
            Interest::ConfigEntries(_) => write!(out, "the config entries"),
            Interest::Coordinates(_) => write!(out, "the coordinates"),
            Interest::Secrets(_) => write!(out, "the secrets of tokens"),
            Interest::Authority => write!(out, "the certificate authority"),
            Interest::History => write!(out, "the history"),
            Interest::Everything => write!(out, "the catalog"),
        }
    }
}

impl Interests {
    /// Adds an interest; returns whether it is new.
    pub fn insert(&mut self, interest: Interest) -> bool {
        self.0.insert(interest).is_none()
    }

    /// Removes an interest.
    pub fn remove(&mut self, interest: &Interest) {
        self.0.remove(interest);
    }

    /// Whether the set has exactly this interest; see also [`Interests::cover`].
    pub fn contains(&self, interest: &Interest) -> bool {
        self.0.contains(interest)
    }

    /// All interests, in order.
    pub fn iter(&self) -> impl Iterator<Item = &Interest> {
        self.0.iter()
    }

    /// The number of interests.
    pub fn len(&self) -> usize {
        self.0.len()
    }

    /// Whether there are none.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Whether the rows of these interests include all rows of another one.
    pub fn cover(&self, interest: &Interest) -> bool {
        let is_rows = !matches!(interest, Interest::Query(..));
        if self.contains(interest) || is_rows && self.contains(&Interest::Everything) {
            return true;
        }
        let registry = |tenant| self.have_instances(tenant) && self.have_checks(tenant);
        match interest {
            Interest::Nodes(tenant)
            | Interest::Services(tenant)
            | Interest::ServiceNames(tenant)
            | Interest::Address(tenant, _) => self.have_instances(*tenant),
            Interest::Checks(tenant) => self.have_checks(*tenant),
            Interest::Node(NodeKey { tenant, .. })
            | Interest::Service(ServiceKey { tenant, .. })
            | Interest::Owner(tenant, _)
            | Interest::Registry(tenant) => registry(*tenant),
            Interest::Key(key) | Interest::Kv(key) => self.have_prefix_of(key),
            Interest::Session(tenant, _) => self.contains(&Interest::Sessions(*tenant)),
            _ => false,
        }
    }

    /// Whether the key of a changed row does not tell if it belongs to one of them.
    pub(crate) fn have_rows_without_key(&self) -> bool {
        let tenant = Tenant(0);
        let lowest_of_each_kind = [
            Interest::Nodes(tenant),
            Interest::Services(tenant),
            Interest::Checks(tenant),
            Interest::Registry(tenant),
            Interest::CloudMap(tenant),
            Interest::Secrets(tenant),
            Interest::History,
            Interest::Everything,
        ];

        // An agent may have thousands of interests, and this runs for each of its changes.
        let has_kind = |lowest: &Interest| {
            self.0.get_next(lowest).is_some_and(|next| discriminant(next) == discriminant(lowest))
        };

        // Owners have no lowest value. They sort between addresses and keys.
        let first_address = Interest::Address(tenant, Ipv4Addr::UNSPECIFIED.into());
        let first_key = Interest::Key(KvRowKey::new(tenant, b""));

        lowest_of_each_kind.iter().any(has_kind)
            || self.0.range(first_address..first_key).next().is_some()
    }

    /// The names of prepared queries among them.
    pub fn queries(&self) -> impl Iterator<Item = &str> {
        self.0.range(Interest::Query(Tenant(0), model::Text::EMPTY)..).map_while(|interest| {
            match interest {
                Interest::Query(_, name) => Some(name.as_str()),
                _ => None,
            }
        })
    }

    /// The tenants whose names of services are among them.
    pub(crate) fn service_names(&self) -> impl Iterator<Item = Tenant> {
        self.0.range(Interest::ServiceNames(Tenant(0))..).map_while(|interest| match interest {
            Interest::ServiceNames(tenant) => Some(*tenant),
            _ => None,
        })
    }

    /// The prefixes of keys among them.
    pub(crate) fn prefixes(&self) -> impl Iterator<Item = &KvRowKey> {
        let first = Interest::Kv(KvRowKey::new(Tenant(0), b""));
        self.0.range(first..).map_while(|interest| match interest {
            Interest::Kv(prefix) => Some(prefix),
            _ => None,
        })
    }

    fn have_instances(&self, tenant: Tenant) -> bool {
        self.contains(&Interest::Services(tenant)) || self.have_registry(tenant)
    }

    fn have_checks(&self, tenant: Tenant) -> bool {
        self.contains(&Interest::Checks(tenant)) || self.have_registry(tenant)
    }

    fn have_registry(&self, tenant: Tenant) -> bool {
        self.contains(&Interest::Registry(tenant)) || self.contains(&Interest::CloudMap(tenant))
    }

    /// If the prefix before a key in byte order is not one of the key, only a prefix of their common part can be.
    fn have_prefix_of(&self, key: &KvRowKey) -> bool {
        let mut asked = key.clone();
        loop {
            let before = self.0.get_prev(&Interest::Kv(asked.clone()));
            let Some(Interest::Kv(prefix)) = before else { return false };
            if prefix.tenant != asked.tenant {
                return false;
            }
            let common = common_length(prefix.key.as_bytes(), asked.key.as_bytes());
            if common == prefix.key.as_bytes().len() {
                return true;
            }
            asked.key = KvKey::new(&asked.key.as_bytes()[..common]);
        }
    }
}

impl FromIterator<Interest> for Interests {
    fn from_iter<T: IntoIterator<Item = Interest>>(interests: T) -> Interests {
        Interests(interests.into_iter().collect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tables::rig::{kv_key, node_key, service_key};

    const TENANT: Tenant = Tenant::DEFAULT;

    #[track_caller]
    fn check(held: &[Interest], asked: Interest, expected: bool) {
        assert_eq!(Interests::from_iter(held.iter().cloned()).cover(&asked), expected);
    }

    #[test]
    fn a_key_is_covered_by_each_of_its_prefixes() {
        let held = ["a/", "a/b/c", "a/b/d", "b"].map(|prefix| Interest::Kv(kv_key(prefix)));
        check(&held, Interest::Key(kv_key("a/b/e")), true);
        check(&held, Interest::Kv(kv_key("b")), true);
        check(&held, Interest::Kv(kv_key("a")), false);
        check(&held[1..], Interest::Key(kv_key("a/b/e")), false);
        check(&[Interest::Key(kv_key("a"))], Interest::Key(kv_key("ab")), false);
    }

    #[test]
    fn a_service_needs_the_instances_and_the_checks() {
        let web = Interest::Service(service_key("web"));
        let n1 = Interest::Node(node_key("n1"));
        check(&[Interest::Services(TENANT)], web.clone(), false);
        check(&[Interest::Services(TENANT)], Interest::Nodes(TENANT), true);
        check(&[Interest::Services(TENANT), Interest::Checks(TENANT)], web.clone(), true);
        check(&[Interest::CloudMap(TENANT)], n1.clone(), true);
        check(&[n1], web, false);
        check(&[Interest::Registry(TENANT)], Interest::History, false);
        check(&[Interest::Everything], Interest::History, true);
    }
}
