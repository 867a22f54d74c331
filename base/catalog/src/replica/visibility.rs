//! On a server: what an agent may receive, from the tokens and the names of prepared queries that it has presented.
//!
//! Of the objects of access control it gets those that decide about these tokens. The token of a query is sent under an
//! alias, without its secret.

use crate::acl::{Access, Resource, Stored};
use crate::tables::acl::ObjectKey;
use crate::{Authorizer, Interest, ServiceKey, Token, View, query};
use imbl::ordmap::DiffItem;
use imbl::{OrdMap, OrdSet};
use model::acl::{Key, Kind, Links, Object, SecretDigest};
use model::{Folded, QueryId, Row, Tenant};
use std::sync::Arc;
use uuid::Uuid;

const TENANT: Tenant = Tenant::DEFAULT;

/// What a node receives whatever its tokens are.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Exposure {
    /// The rows on its own node.
    #[default]
    OwnNode,
    /// Everything: without ACLs, and for the servers of other datacenters.
    All,
}

/// What an agent may receive. Cloning is cheap.
#[derive(Debug, Clone, Default)]
pub struct Visibility {
    pub(crate) exposure: Exposure,
    /// Its own node, if it has proved to be that one.
    pub(super) node: Option<Folded>,
    /// The different permissions of its tokens.
    pub(super) readers: Arc<Vec<Authorizer>>,
    /// The queries that it executes.
    pub(crate) queries: OrdSet<QueryId>,
    /// The services of those that have a token, with its permissions.
    pub(super) executions: Arc<Vec<(Folded, Authorizer)>>,
    /// The objects that it gets besides those of its exposure.
    pub(super) objects: OrdMap<ObjectKey, Stored>,
    /// The tokens, roles and policies that this depends on, whether or not they exist.
    pub(super) digests: OrdSet<SecretDigest>,
    pub(super) linked: OrdSet<Key>,
    lists_all_keys: bool,
    /// Whether one of `readers` may read all nodes and services. It saves searching their rules for each row.
    has_registry_reader: bool,
    fingerprint: u64,
}

impl Visibility {
    /// That of an agent without tokens.
    pub fn new(view: &View, exposure: Exposure, node: Option<Folded>) -> Visibility {
        let mut new = Visibility { exposure, ..Visibility::default() };
        if exposure == Exposure::All {
            return new;
        }

        // Servers of 0.3 must compute the same fingerprint, so the text keeps its leading number.
        new.mix(&format!("0 {node:?} {:?}", view.acl_settings()));
        new.node = node;

        new.add_object(view, Kind::Enabled.key(""));
        new.add_object(view, Kind::Bootstrapped.key(""));
        new.add_token(view, &Token::default());
        new
    }

    /// Is equal on all servers for the same permissions; 0 if nothing is left out or added.
    pub fn fingerprint(&self) -> u64 {
        self.fingerprint
    }

    /// Whether tokens decide what the agent receives.
    pub fn is_filtered(&self) -> bool {
        self.exposure == Exposure::OwnNode
    }

    /// The different permissions of the agent's tokens.
    pub fn permissions(&self) -> &[Authorizer] {
        &self.readers
    }

    /// Whether the agent may receive all nodes, instances and checks.
    pub(super) fn reads_registry(&self) -> bool {
        !self.is_filtered() || self.has_registry_reader
    }

    /// Whether one token may read the instances of a service on every node.
    pub(super) fn reads_service(&self, key: &ServiceKey) -> bool {
        self.readers.iter().any(|permissions| {
            permissions.service_read(key.service.as_str())
                && permissions.allows_all(Resource::Node, "", Access::Read)
        })
    }

    /// Whether the rules alone show that no row of an interest is left out, so that its rows need not be examined.
    pub(super) fn reads_all_of(&self, interest: &Interest) -> bool {
        let reads_all = |resource, prefix: &str| {
            self.readers.iter().any(|it| it.allows_all(resource, prefix, Access::Read))
        };

        match interest {
            Interest::Nodes(_) | Interest::Coordinates(_) => {
                self.reads_registry() || reads_all(Resource::Node, "")
            }
            Interest::ServiceNames(_) => self.reads_registry() || reads_all(Resource::Service, ""),
            Interest::Node(_)
            | Interest::Services(_)
            | Interest::Service(_)
            | Interest::Checks(_)
            | Interest::Registry(_)
            | Interest::Address(..)
            | Interest::Owner(..) => self.reads_registry(),
            Interest::Sessions(_) => reads_all(Resource::Session, ""),
            Interest::Kv(prefix) => {
                let prefix = std::str::from_utf8(prefix.key.as_bytes());
                !self.hides_unlisted_keys() && prefix.is_ok_and(|it| reads_all(Resource::Key, it))
            }
            _ => false,
        }
    }

    pub(super) fn hides_unlisted_keys(&self) -> bool {
        self.is_filtered() && !self.lists_all_keys
    }

    /// Adds the nodes that are shut out.
    pub fn add_exclusions(&mut self, view: &View) {
        view.acl(TENANT).all(Kind::Exclusion).for_each(|row| self.insert(Arc::clone(row)));
    }

    /// Adds what a token may read.
    pub fn add_token(&mut self, view: &View, token: &Token) {
        if !self.is_filtered() {
            return;
        }
        self.digests.insert(token.digest());
        let permissions = view.authorizer(token);
        if permissions.is_unknown() {
            return;
        }
        if let Some(row) = view.acl(TENANT).presented(token) {
            self.add_object(view, row.key());
        }
        if !self.readers.contains(&permissions) {
            self.lists_all_keys |= view.acl_settings().is_none_or(|it| !it.checks_key_lists)
                || permissions.allows_all(Resource::Key, "", Access::List);
            self.has_registry_reader |= permissions.reads_registry();
            Arc::make_mut(&mut self.readers).push(permissions);
        }
    }

    /// Adds the prepared query with this name or id, which everyone may execute.
    pub fn add_query(&mut self, view: &View, name: &str) {
        if !self.is_filtered() {
            return;
        }

        let Some(row) = query::find(view, TENANT, name) else {
            return;
        };
        if self.queries.insert(row.id).is_none() {
            self.mix(&format!("query {}", row.id));
        }
        if let Ok(Ok(found)) = query::resolve(view, TENANT, name) {
            self.add_execution(view, &row.token, &found.service.service);
        }
    }

    /// Adds the instances of a service that the token of a query may read, and the alias of that token.
    pub fn add_execution(&mut self, view: &View, secret: &str, service: &str) {
        let token = Token::new(secret);
        if token.is_anonymous() || !self.is_filtered() {
            return;
        }
        self.digests.insert(token.digest());
        let Some(row) = view.acl(TENANT).presented(&token) else { return };
        let Some(real) = row.token() else { return };
        let digest = Token::alias(secret).digest();
        let alias = model::acl::Token {
            accessor: Uuid::from_u128(digest.0[1]),
            digest,
            description: "the token of a prepared query".into(),
            ..real.clone()
        };
        self.insert(Arc::new(Row {
            claim: Object::Token(alias),
            owner: row.owner.clone(),
            ..**row
        }));
        let execution = (Folded::new(service), view.authorizer(&token));
        self.add_links(view, &real.links);
        if !self.executions.contains(&execution) {
            self.mix(&format!("service {}", execution.0));
            Arc::make_mut(&mut self.executions).push(execution);
        }
    }

    /// Whether it was made for the view `then`, and may be another one `now`.
    pub fn is_outdated(&self, then: &View, now: &View) -> bool {
        let old = then.tables();
        let new = now.tables();
        let concerns = |(_, key): &ObjectKey, row: &Stored| {
            self.linked.contains(key)
                || key.is_of(Kind::Exclusion)
                || row.token().is_some_and(|token| self.digests.contains(&token.digest))
        };
        let has_changed = |difference| match difference {
            DiffItem::Add(key, row) | DiffItem::Remove(key, row) => concerns(key, row),
            DiffItem::Update { old, new } => concerns(old.0, old.1) || concerns(new.0, new.1),
        };
        (old.queries, old.restored) != (new.queries, new.restored)
            || old.acl != new.acl
                && then.state().acl.objects.diff(&now.state().acl.objects).any(has_changed)
    }

    /// The permissions that only one of both has; `None` if they show the same rows.
    pub(super) fn difference(&self, other: &Visibility) -> Option<Visibility> {
        fn either<T: Clone + PartialEq>(one: &[T], other: &[T]) -> Arc<Vec<T>> {
            let common = one.iter().zip(other).take_while(|(one, other)| one == other).count();
            let one = &one[common..];
            let other = &other[common..];
            let only_one = one.iter().filter(|it| !other.contains(it));
            Arc::new(only_one.chain(other.iter().filter(|it| !one.contains(it))).cloned().collect())
        }
        if self.fingerprint == other.fingerprint {
            return None;
        }
        let found = Visibility {
            node: self.node.clone().xor(other.node.clone()),
            readers: either(&self.readers, &other.readers),
            executions: either(&self.executions, &other.executions),
            queries: self.queries.clone().symmetric_difference(other.queries.clone()),
            lists_all_keys: true,
            ..Visibility::default()
        };
        let is_empty = found.node.is_none()
            && found.readers.is_empty()
            && found.executions.is_empty()
            && found.queries.is_empty();
        (!is_empty).then_some(found)
    }

    /// Adds an object with those that it links.
    fn add_object(&mut self, view: &View, key: Key) {
        if self.linked.insert(key.clone()).is_none()
            && let Some(row) = view.acl(TENANT).get(key)
        {
            self.insert(Arc::clone(row));
            row.links().into_iter().for_each(|links| self.add_links(view, links));
        }
    }

    fn add_links(&mut self, view: &View, links: &Links) {
        links.policies.iter().for_each(|id| self.add_object(view, Kind::Policy.key(id)));
        links.roles.iter().for_each(|id| self.add_object(view, Kind::Role.key(id)));
    }

    fn insert(&mut self, row: Stored) {
        let key = row.key();
        let modified = row.modified;
        if self.objects.insert((TENANT, key.clone()), row).is_none() {
            self.mix(&format!("{} {modified}", key.0));
        }
    }

    /// A sum does not depend on the order in which tokens were presented.
    fn mix(&mut self, part: &str) {
        self.fingerprint = self.fingerprint.wrapping_add(crate::acl::digest(part).0[0] as u64);
    }
}
