//! An encoded view: some rows of one catalog view in wire form, immutable.

use super::encoder::TENANT;
use super::key::Key;
use super::parents::Parents;
use super::part::QueryRows;
use super::{NodeFacts, QueryFacts, ServiceRow};
use crate::zone::Zones;
use catalog::{Authorizer, Interest, View};
use foldhash::quality::RandomState;
use imbl::shared_ptr::DefaultSharedPtr;
use model::Folded;
use std::hash::{BuildHasher, Hash};
use std::net::IpAddr;
use std::num::NonZeroU32;
use std::sync::Arc;

type Map<V, K = Key> = imbl::GenericHashMap<K, V, RandomState, DefaultSharedPtr>;

/// The parts of one state that have been encoded. Cheap to clone: unchanged rows are shared.
#[derive(Debug, Clone)]
pub(crate) struct EncodedView {
    /// The catalog view that the rows are from.
    pub view: Arc<View>,
    /// The permissions of DNS clients in that view.
    pub permissions: Authorizer,
    /// The zones, with their naming schemes.
    pub zones: Arc<Zones>,
    /// The rows of each scheme, Consul's first.
    pub(super) rows: Box<[SchemeRows]>,
    nodes: Map<Arc<NodeFacts>>,
    /// Empty non-terminals above nodes' names.
    parents: Parents,
    /// The names of addresses, nodes before services.
    pub(super) addresses: Map<Arc<[Pointer]>, IpAddr>,
    /// The rows of prepared queries, by service.
    pub(super) queries: Map<Vec<QueryRows>>,
    /// Whether the catalog view has all nodes, instances and checks. If not, a row that it lacks may still exist.
    pub has_registry: bool,
    /// Whether all nodes are encoded.
    pub has_all_nodes: bool,
    /// Whether the token of DNS may not read all services and nodes.
    pub may_hide: bool,
    /// Whether that token does not exist. Then no row is visible, and no name may be denied.
    pub has_unknown_token: bool,
    /// The datacenter of the rows, lower-cased.
    pub datacenter: Box<[u8]>,
    /// How many near instances of a service are enough; `None` if no availability zone is preferred.
    pub enough_near: Option<NonZeroU32>,
    /// The prepared query whose result was added for one response; never set in the table.
    pub query: Option<Arc<QueryFacts>>,
    hasher: RandomState,
}

/// A name of an address. Unhealthy instances have one too, as in Consul: the name of an address is needed most when
/// something is wrong with it.
#[derive(Debug, Clone)]
pub(crate) enum Pointer {
    Node(Arc<NodeFacts>),
    Service(Folded),
}

/// The index of Consul's scheme. Its rows include the servers, which the NS records of every zone need.
pub(crate) const CONSUL: usize = 0;

/// The rows of a scheme by their keys.
#[derive(Debug, Clone)]
pub(crate) struct SchemeRows {
    services: Map<Arc<ServiceRow>>,
    /// Empty non-terminals above the keys, if keys are names.
    parents: Option<Parents>,
    /// Whether all rows of the scheme are encoded. Consul's scheme is encoded key by key instead.
    pub is_complete: bool,
}

/// Folds a name that is not ASCII as the catalog does; the parser lower-cases ASCII only. Allocates, so the hot
/// path leaves such queries to the slow path.
pub(super) fn folded(name: &[u8]) -> Option<Folded> {
    std::str::from_utf8(name).ok().map(Folded::new)
}

fn look_up<'m, V>(rows: &'m Map<Arc<V>>, name: &[u8]) -> Option<&'m V> {
    let row = match name.is_ascii() {
        true => rows.get(name),
        false => rows.get(folded(name)?.as_str().as_bytes()),
    };
    row.map(Arc::as_ref)
}

fn has_below(parents: &Parents, name: &[u8]) -> bool {
    match name.is_ascii() {
        true => parents.has(name),
        false => folded(name).is_some_and(|name| parents.has(name.as_str().as_bytes())),
    }
}

impl SchemeRows {
    pub fn new(hasher: &RandomState, keys_are_names: bool) -> SchemeRows {
        let parents = keys_are_names.then(|| Parents::new(hasher));
        SchemeRows { services: Map::with_hasher(hasher.clone()), parents, is_complete: false }
    }

    /// The rows under a key. ASCII letters must be lower-cased.
    pub fn service(&self, key: &[u8]) -> Option<&ServiceRow> {
        look_up(&self.services, key)
    }

    /// Whether there are no rows.
    pub fn is_empty(&self) -> bool {
        self.services.is_empty()
    }

    /// Whether there is a key that ends in a dot and this one; `None` if keys are not names. ASCII letters must
    /// be lower-cased.
    pub fn has_key_below(&self, key: &[u8]) -> Option<bool> {
        self.parents.as_ref().map(|parents| has_below(parents, key))
    }

    pub(super) fn shared(&self, key: &Folded) -> Option<&Arc<ServiceRow>> {
        self.services.get(key.as_str().as_bytes())
    }

    pub(super) fn put(&mut self, key: &Folded, row: Arc<ServiceRow>) {
        let before = self.services.insert(key.into(), row);
        if let (None, Some(parents)) = (before, &mut self.parents) {
            parents.add(key);
        }
    }

    pub(super) fn remove(&mut self, key: &Folded) {
        let before = self.services.remove(key.as_str().as_bytes());
        if let (Some(_), Some(parents)) = (before, &mut self.parents) {
            parents.remove(key);
        }
    }
}

impl EncodedView {
    /// An encoded view without rows.
    pub(super) fn new(
        view: Arc<View>,
        permissions: Authorizer,
        datacenter: &str,
        zones: Arc<Zones>,
        rows: Box<[SchemeRows]>,
        hasher: &RandomState,
    ) -> EncodedView {
        EncodedView {
            has_registry: view.require(Interest::Registry(TENANT)).is_ok(),
            view,
            may_hide: !permissions.reads_registry(),
            has_unknown_token: permissions.is_unknown(),
            permissions,
            zones,
            rows,
            nodes: Map::with_hasher(hasher.clone()),
            parents: Parents::new(hasher),
            addresses: Map::with_hasher(hasher.clone()),
            queries: Map::with_hasher(hasher.clone()),
            has_all_nodes: false,
            enough_near: None,
            query: None,
            datacenter: datacenter.to_ascii_lowercase().into_bytes().into(),
            hasher: hasher.clone(),
        }
    }

    /// Whether nothing is encoded.
    pub(super) fn is_empty(&self) -> bool {
        self.rows.iter().all(|rows| rows.is_empty() && !rows.is_complete)
            && self.nodes.is_empty()
            && !self.has_all_nodes
            && self.addresses.is_empty()
            && self.queries.is_empty()
    }

    /// For a key without encoded rows: whether it has no rows in the catalog either. ASCII letters must be lower-cased.
    pub fn is_absent(&self, scheme: usize, key: &[u8]) -> bool {
        match scheme {
            CONSUL if !self.has_registry => false,
            CONSUL if key.is_ascii() => !self.view.has_service(TENANT, key),
            CONSUL => folded(key)
                .is_none_or(|key| !self.view.has_service(TENANT, key.as_str().as_bytes())),
            _ => self.rows[scheme].is_complete,
        }
    }

    /// The rows of a scheme.
    pub fn rows(&self, scheme: usize) -> &SchemeRows {
        &self.rows[scheme]
    }

    /// How many near instances are enough in this response; `None` also for a prepared query that has its own order.
    pub fn enough_near_now(&self) -> Option<NonZeroU32> {
        let enough = self.enough_near?;
        let has_own_order = self.query.as_ref().is_some_and(|query| query.is_sorted);
        if has_own_order { None } else { Some(enough) }
    }

    /// A node by its name. ASCII letters must be lower-cased.
    pub fn node(&self, name: &[u8]) -> Option<&NodeFacts> {
        look_up(&self.nodes, name)
    }

    pub(super) fn shared_node(&self, name: &Folded) -> Option<&Arc<NodeFacts>> {
        self.nodes.get(name.as_str().as_bytes())
    }

    /// The hash by which rows with a tag are found. ASCII letters must be lower-cased.
    pub fn tag(&self, tag: &[u8]) -> u64 {
        if tag.is_ascii() {
            return self.hasher.hash_one(tag);
        }
        // No tag is invalid UTF-8.
        let folded = folded(tag).unwrap_or_default();
        self.hasher.hash_one(folded.as_str().as_bytes())
    }

    /// A hash that is the same for equal values in this process.
    pub fn hash(&self, value: impl Hash) -> u64 {
        self.hasher.hash_one(value)
    }

    /// The names of an address, nodes before services; `None` if they have to be encoded first.
    pub fn pointers(&self, address: IpAddr) -> Option<&[Pointer]> {
        match self.addresses.get(&address) {
            Some(names) => Some(names),
            None if self.has_registry && !self.view.has_address(TENANT, address) => Some(&[]),
            None => None,
        }
    }

    /// Treats an address as if it had no names.
    pub fn ignore_address(&mut self, address: IpAddr) {
        self.addresses.insert(address, Arc::default());
    }

    pub(super) fn put_node(&mut self, facts: Arc<NodeFacts>) {
        let node = facts.key.clone();
        if self.nodes.insert((&node).into(), facts).is_none() {
            self.parents.add(&node);
        }
    }

    pub(super) fn drop_node(&mut self, node: &Folded) {
        if self.nodes.remove(node.as_str().as_bytes()).is_some() {
            self.parents.remove(node);
        }
    }

    /// Replaces its nodes with those of another encoded view.
    pub(super) fn adopt_nodes(&mut self, from: &EncodedView) {
        self.nodes.clone_from(&from.nodes);
        self.parents.clone_from(&from.parents);
        self.has_all_nodes = from.has_all_nodes;
    }

    /// Whether there is a node whose name ends in a dot and this name. ASCII letters must be lower-cased.
    pub fn has_node_below(&self, name: &[u8]) -> bool {
        has_below(&self.parents, name)
    }
}
