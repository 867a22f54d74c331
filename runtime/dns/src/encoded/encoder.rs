//! Encodes the rows of the catalog. Servers and client agents use the same code; an agent's view just holds fewer rows.
//!
//! | module | contains |
//! |---|---|
//! | `build` | encodes a part when it is first needed |
//! | `follow` | updates the encoded parts after a change, row by row |
//! | `carry` | decides which parts outlive new settings or permissions |
//! | `query` | prepared queries |
//! | `listing` | lists a whole zone |
//! | `entry_points` | lists the names of a service in all zones |

mod build;
mod carry;
mod entry_points;
mod follow;
mod listing;
mod query;
mod shared_facts;

pub(crate) use query::{QUERY_KEY, QueryFacts, QueryRequest, QueryResult};

use super::service::ServiceDraft;
use super::view::{CONSUL, EncodedView, SchemeRows};
use super::{Draft, NodeFacts};
use crate::adopted::Claim;
use crate::config::Config;
use crate::naming::consul::{self, Consul};
use crate::naming::{RowInput, Rows, Scheme, Selection, Subject, Ttl};
use crate::zone::{Zone, Zones};
use catalog::why::{Judge, Terms};
use catalog::{Authorizer, IfCached, InstanceKey, Interest, NodeKey, Offer, Token, View};
use foldhash::quality::RandomState;
use model::{Folded, Instance, Node, Row, Tenant, Text};
use shared_facts::SharedFacts;
use std::hash::BuildHasher;
use std::sync::Arc;

/// Encodes the rows of catalog views.
#[derive(Debug)]
pub(crate) struct Encoder {
    config: Config,
    /// Decides which instances are served.
    terms: Terms,
    datacenter: String,
    /// Consul's first. An encoded view has the rows of the schemes in the same order.
    schemes: Box<[Arc<dyn Scheme>]>,
    hasher: RandomState,
    /// The facts for rows that belong to no node.
    no_node: Arc<NodeFacts>,
    shared_facts: SharedFacts,
}

/// A catalog view, and what DNS clients may read of it.
pub(super) struct ReadableView<'v> {
    pub view: &'v View,
    pub authorizer: Authorizer,
    judge: Judge<'v>,
}

impl<'v> ReadableView<'v> {
    fn new(view: &'v View, encoder: &Encoder) -> ReadableView<'v> {
        let judge = Judge::new(encoder.terms.clone(), view, TENANT);
        let authorizer = encoder.permissions(view);
        ReadableView { view, authorizer, judge }
    }
}

/// What rows are made of: an instance with its node, a node, or the whole catalog.
#[derive(Debug, Clone, Copy, Default)]
struct Entity<'v> {
    node: Option<&'v Arc<Row<Node>>>,
    instance: Option<&'v Arc<Row<Instance>>>,
}

impl<'v> Entity<'v> {
    fn subject(self, view: &'v View) -> Subject<'v> {
        match (self.node, self.instance) {
            (Some(node), Some(instance)) => Subject::Instance(node, instance),
            (Some(node), None) => Subject::Node(node),
            _ => Subject::Catalog(view),
        }
    }

    /// Whether both are the same, unchanged rows of the catalog.
    fn is(&self, other: &Entity<'_>) -> bool {
        let rows =
            |entity: &Entity<'_>| (entity.node.map(Arc::as_ptr), entity.instance.map(Arc::as_ptr));
        rows(self) == rows(other)
    }
}

impl<'v> From<Offer<'v>> for Entity<'v> {
    fn from(offer: Offer<'v>) -> Entity<'v> {
        Entity { node: Some(offer.node), instance: Some(offer.instance) }
    }
}

pub(super) const TENANT: Tenant = Tenant::DEFAULT;

/// All entities: nodes by name, each followed by its instances by id.
fn all_entities(view: &View) -> IfCached<Vec<Entity<'_>>> {
    view.require(Interest::Registry(TENANT))?;
    let mut entities = vec![Entity::default()];
    for node in view.nodes(TENANT)?.value {
        entities.push(Entity { node: Some(node), instance: None });
        let instances = view.instances_on(&NodeKey::new(TENANT, &node.name))?;
        let instances = instances.into_iter().map(Some);
        entities.extend(instances.map(|instance| Entity { node: Some(node), instance }));
    }
    Ok(entities)
}

impl Encoder {
    pub fn new(config: &Config, datacenter: &str) -> Encoder {
        Encoder::with_hasher(config, datacenter, RandomState::default())
    }

    fn with_hasher(config: &Config, datacenter: &str, hasher: RandomState) -> Encoder {
        let consul: Arc<dyn Scheme> = Arc::new(Consul::new(config, datacenter));
        let others = config.schemes.iter().chain(&config.adopted.schemes);
        let schemes = std::iter::once(consul).chain(others.cloned());
        let node = Node::default();
        let no_node =
            NodeFacts::new(&NodeKey::new(TENANT, &node.name), &node, datacenter, 0, false);

        Encoder {
            config: config.clone(),
            terms: Terms::dns(config.only_passing),
            datacenter: datacenter.to_owned(),
            schemes: schemes.collect(),
            hasher,
            no_node: Arc::new(no_node),
            shared_facts: SharedFacts::default(),
        }
    }

    /// The encoder for new settings. It hashes tags in the same way, so it can take over rows.
    pub fn reconfigured(&self, config: &Config) -> Encoder {
        Encoder::with_hasher(config, &self.datacenter, self.hasher.clone())
    }

    /// The permissions of DNS clients.
    pub fn permissions(&self, view: &View) -> Authorizer {
        view.authorizer(&self.config.token)
    }

    /// The settings with another token.
    pub fn config_with(&self, token: Token) -> Config {
        Config { token, ..self.config.clone() }
    }

    /// The same encoder with `only_passing` set.
    pub fn only_passing(&self) -> Encoder {
        self.reconfigured(&Config { only_passing: true, ..self.config.clone() })
    }

    fn zones(&self, view: &View) -> Arc<Zones> {
        let zones = self.schemes.iter().enumerate().flat_map(|(number, scheme)| {
            let zone = move |apex| Zone::new(apex, scheme, number);
            scheme.zones(view).into_iter().map(zone)
        });

        let Config { adopted, recursors, .. } = &self.config;
        let served = zones.filter(|zone| {
            !self.is_adopted(zone.number) || adopted.claim(&zone.apex, recursors) == Claim::Served
        });
        Arc::new(Zones::new(served.collect()))
    }

    /// Whether the scheme with this number comes from the servers.
    pub fn is_adopted(&self, scheme: usize) -> bool {
        scheme > self.config.schemes.len()
    }

    fn empty_rows(&self, at: usize) -> SchemeRows {
        SchemeRows::new(&self.hasher, self.schemes[at].keys_are_names())
    }

    /// The schemes by their numbers.
    pub fn schemes(&self) -> &[Arc<dyn Scheme>] {
        &self.schemes
    }

    /// What responses need of a node.
    pub fn facts(&self, node: &Node) -> Arc<NodeFacts> {
        let key = NodeKey::new(TENANT, &node.name);
        let domain = consul::longest_domain(&self.config);
        Arc::new(NodeFacts::new(&key, node, &self.datacenter, domain, self.config.is_translated))
    }

    /// The facts for the rows of an entity on this node, or on none.
    fn facts_of(&self, node: Option<&Arc<Row<Node>>>) -> Arc<NodeFacts> {
        match node {
            Some(node) => self.shared_facts.of(node, || self.facts(node)),
            None => Arc::clone(&self.no_node),
        }
    }

    /// An encoded view of which no part is encoded yet.
    pub fn empty(&self, view: &Arc<View>) -> EncodedView {
        let rows = (0..self.schemes.len()).map(|at| self.empty_rows(at)).collect();
        let mut encoded = EncodedView::new(
            Arc::clone(view),
            self.permissions(view),
            &self.datacenter,
            self.zones(view),
            rows,
            &self.hasher,
        );
        encoded.enough_near = self.preferred_zone().map(|_| self.config.prefer_min_instances);
        encoded
    }

    /// The availability zone whose instances are near, if one is preferred.
    pub fn preferred_zone(&self) -> Option<&Text> {
        self.config.preferred_zone(&self.datacenter)
    }

    /// The instances under a key, perhaps only those on one node, each with its rows. Skips instances that DNS
    /// clients may not read.
    pub fn drafts<'v>(
        &self,
        view: &'v View,
        scheme: usize,
        key: &str,
        on: Option<&str>,
    ) -> impl Iterator<Item = (&'v Row<Instance>, Vec<Draft>)> {
        let readable = ReadableView::new(view, self);
        let key = Folded::new(key);
        let entities = self.entities(view, scheme, &key, on).unwrap_or_default();
        entities.into_iter().filter_map(move |entity| {
            let facts = self.facts(entity.node?);
            let drafts = self.rows_under(&readable, &facts, entity, scheme, &key);
            Some((&**entity.instance?, drafts)).filter(|(_, drafts)| !drafts.is_empty())
        })
    }

    /// The rows of these instances under a key of Consul's scheme, for a client with its own permissions.
    pub fn rows_for<'v>(
        &self,
        view: &'v View,
        offers: Vec<Offer<'v>>,
        key: &Folded,
        permissions: &Authorizer,
    ) -> Vec<(Offer<'v>, Draft)> {
        let readable =
            ReadableView { authorizer: permissions.clone(), ..ReadableView::new(view, self) };
        let rows = |offer: Offer<'v>| {
            let drafts =
                self.rows_under(&readable, &self.facts(offer.node), offer.into(), CONSUL, key);
            drafts.into_iter().map(move |draft| (offer, draft))
        };
        offers.into_iter().flat_map(rows).collect()
    }

    /// The keys of an instance in the schemes that have its addresses, with the TTLs of their records; none if it does not exist.
    pub fn names_of(&self, view: &View, instance: &InstanceKey) -> Vec<(usize, Folded, Ttl)> {
        let node = view.node(&instance.node_key()).ok().and_then(|node| node.value);
        let row = view.instance(instance).ok().flatten();
        let Some((node, row)) = node.zip(row) else { return Vec::new() };
        let entity = Entity { node: Some(node), instance: Some(row) };
        let of_scheme = |scheme: usize| {
            let keys = self.keys(view, scheme, entity);
            keys.map(move |key| {
                let ttl = self.schemes[scheme].ttl(view, &key);
                (scheme, key, ttl)
            })
        };
        let direct = |scheme: &usize| self.schemes[*scheme].has_addresses_of_instances();
        (0..self.schemes.len()).filter(direct).flat_map(of_scheme).collect()
    }

    /// How many of the rows under a key a response has.
    pub fn selection(&self, view: &View, scheme: usize, key: &str) -> Selection {
        self.schemes[scheme].selection(view, &Folded::new(key))
    }

    /// The judge that decides which instances are withheld, and why.
    pub fn judge<'v>(&self, view: &'v View) -> Judge<'v> {
        Judge::new(self.terms.clone(), view, TENANT)
    }

    /// The hash by which rows with a tag are found.
    pub fn tag(&self, tag: &Folded) -> u64 {
        self.hasher.hash_one(tag.as_str().as_bytes())
    }

    /// The entities that may have rows under a key of a scheme, perhaps only those on one node.
    fn entities<'v>(
        &self,
        view: &'v View,
        scheme: usize,
        key: &Folded,
        on: Option<&str>,
    ) -> IfCached<Vec<Entity<'v>>> {
        if let Some(offers) = self.schemes[scheme].offers(view, key, on) {
            return Ok(offers?.into_iter().map(Entity::from).collect());
        }
        let is_on = |entity: &Entity<'_>| match (on, entity.node) {
            (None, _) => true,
            (Some(on), node) => node.is_some_and(|node| Folded::same(node.name.as_str(), on)),
        };
        Ok(all_entities(view)?.into_iter().filter(is_on).collect())
    }

    /// Finishes the rows under a key, and puts them into an encoded view.
    fn store(&self, encoded: &mut EncodedView, scheme: usize, key: &Folded, draft: ServiceDraft) {
        let ttl = self.schemes[scheme].ttl(&encoded.view, key);
        let selection = self.schemes[scheme].selection(&encoded.view, key);
        encoded.rows[scheme].put(key, Arc::new(draft.finish(ttl, selection)));
    }

    /// The facts of a node; `None` if DNS clients may not read it.
    fn readable_node(&self, encoded: &EncodedView, row: &Arc<Row<Node>>) -> Option<Arc<NodeFacts>> {
        encoded.permissions.node_read(row.name.as_str()).then(|| self.facts_of(Some(row)))
    }

    /// The keys of an entity in a scheme, perhaps with repetitions.
    fn keys<'v>(
        &self,
        view: &'v View,
        scheme: usize,
        entity: Entity<'v>,
    ) -> impl Iterator<Item = Folded> + use<> {
        let mut rows = Rows::keys();
        self.schemes[scheme].rows(entity.subject(view), &mut rows);
        rows.into_keys()
    }

    /// The rows of an entity under a key; none if DNS clients may not read it.
    fn rows_under(
        &self,
        readable: &ReadableView<'_>,
        facts: &Arc<NodeFacts>,
        entity: Entity<'_>,
        scheme: usize,
        key: &Folded,
    ) -> Vec<Draft> {
        let Some(input) = self.input(readable, facts, entity) else { return Vec::new() };
        let mut rows = Rows::at(&input, Some(key));
        self.schemes[scheme].rows(entity.subject(readable.view), &mut rows);
        rows.into_drafts().map(|(_, draft)| draft).collect()
    }

    /// The input for an entity's rows; `None` if it has none, because DNS clients may not read it.
    fn input<'s>(
        &'s self,
        readable: &ReadableView<'s>,
        facts: &'s Arc<NodeFacts>,
        entity: Entity<'s>,
    ) -> Option<RowInput<'s>> {
        let authorizer = &readable.authorizer;
        let instance = entity.instance;
        let is_seen = entity.node.is_none_or(|node| authorizer.node_read(node.name.as_str()))
            && instance.is_none_or(|row| authorizer.service_read(row.service.as_str()));
        if !is_seen {
            return None;
        }
        let judged = instance.map(|row| (&row.claim, readable.judge.judge(row)));
        Some(RowInput { view: readable.view, node: facts, hasher: &self.hasher, judged })
    }
}
