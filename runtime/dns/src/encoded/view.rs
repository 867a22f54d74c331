//! An encoded view: the rows of one catalog view in wire form, immutable.

mod pointers;

use super::key::Key;
use super::names::{Pointer, Reverse};
use super::parents::Parents;
use super::{NodeFacts, QueryFacts, ServiceRow};
use crate::zone::Zones;
use foldhash::quality::RandomState;
use imbl::shared_ptr::DefaultSharedPtr;
use model::{Folded, Index, Node, Row};
use std::hash::{BuildHasher, Hash};
use std::net::IpAddr;
use std::num::NonZeroU32;
use std::sync::Arc;

type Map<V> = imbl::GenericHashMap<Key, V, RandomState, DefaultSharedPtr>;

/// One state of all rows. Cheap to clone: unchanged parts are shared.
#[derive(Debug, Clone)]
pub(crate) struct EncodedView {
    /// The zones, with their naming schemes.
    pub zones: Arc<Zones>,
    /// The rows of each scheme, Consul's first.
    pub(super) rows: Box<[SchemeRows]>,
    nodes: Map<Arc<NodeEntry>>,
    /// Empty non-terminals above nodes' names.
    parents: Parents,
    /// The names of each address. Looked up without imbl's iterators, which allocate.
    reverse: Reverse,
    /// Whether the view has the whole catalog. If not, missing rows may exist and are just not held.
    pub is_complete: bool,
    /// Whether it has all nodes, although it may not be complete.
    pub has_all_nodes: bool,
    /// Whether the token of DNS may not read all services and nodes.
    pub may_hide: bool,
    /// Whether that token does not exist. Then no row is visible, and no name may be denied.
    pub has_unknown_token: bool,
    /// An address of which it has all names, although it is not complete.
    pub held_address: Option<IpAddr>,
    /// The index of the catalog view.
    pub index: Index,
    /// The datacenter of the rows, lower-cased.
    pub datacenter: Box<[u8]>,
    /// How many near instances of a service are enough; `None` if no availability zone is preferred.
    pub enough_near: Option<NonZeroU32>,
    /// The prepared query whose result was added for one response; never set in the table.
    pub query: Option<Arc<QueryFacts>>,
    hasher: RandomState,
}

/// The index of Consul's scheme. Its rows include the servers, which the NS records of every zone need.
pub(crate) const CONSUL: usize = 0;

/// The rows of a scheme by their keys.
#[derive(Debug, Clone)]
pub(crate) struct SchemeRows {
    services: Map<Arc<ServiceRow>>,
    /// Empty non-terminals above the keys, if keys are names.
    parents: Option<Parents>,
}

#[derive(Debug)]
pub(super) struct NodeEntry {
    pub facts: Arc<NodeFacts>,
    pub row: Arc<Row<Node>>,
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
        SchemeRows { services: Map::with_hasher(hasher.clone()), parents }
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

    pub(super) fn put(&mut self, key: &Folded, row: ServiceRow) {
        let before = self.services.insert(key.into(), Arc::new(row));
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
        datacenter: &str,
        zones: Arc<Zones>,
        rows: Box<[SchemeRows]>,
        hasher: &RandomState,
    ) -> EncodedView {
        EncodedView {
            zones,
            rows,
            nodes: Map::with_hasher(hasher.clone()),
            parents: Parents::new(hasher),
            reverse: Reverse::new(),
            is_complete: false,
            has_all_nodes: false,
            held_address: None,
            index: Index(0),
            enough_near: None,
            may_hide: false,
            has_unknown_token: false,
            query: None,
            datacenter: datacenter.to_ascii_lowercase().into_bytes().into(),
            hasher: hasher.clone(),
        }
    }

    /// The rows of a scheme.
    pub fn rows(&self, scheme: usize) -> &SchemeRows {
        &self.rows[scheme]
    }

    /// How many near instances are enough in this response; `None` also for a prepared query that has its own order.
    pub fn enough_near_now(&self) -> Option<NonZeroU32> {
        self.enough_near.filter(|_| !self.query.as_ref().is_some_and(|query| query.is_sorted))
    }

    /// A node by its name. ASCII letters must be lower-cased.
    pub fn node(&self, name: &[u8]) -> Option<&NodeFacts> {
        look_up(&self.nodes, name).map(|entry| &*entry.facts)
    }

    /// A node by its folded name.
    pub fn node_of(&self, name: &Folded) -> Option<&NodeFacts> {
        self.entry(name).map(|entry| &*entry.facts)
    }

    pub(super) fn entry(&self, name: &Folded) -> Option<&Arc<NodeEntry>> {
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

    /// The names of an address, nodes before services.
    pub fn pointers(&self, address: IpAddr) -> impl Iterator<Item = &Pointer> {
        self.reverse.names(address)
    }

    /// Whether there is a node whose name ends in a dot and this name. ASCII letters must be lower-cased.
    pub fn has_node_below(&self, name: &[u8]) -> bool {
        has_below(&self.parents, name)
    }
}
