//! The units in which rows are encoded on demand, and how they move between encoded views.

use super::ServiceRow;
use super::encoder::TENANT;
use super::view::{CONSUL, EncodedView};
use catalog::query::Criteria;
use catalog::{ServiceKey, View};
use model::Folded;
use std::net::IpAddr;
use std::sync::Arc;

/// The most results of prepared queries that are kept for one service. A template has a result for each name that a client
/// invents, and every change of the service updates all of them.
const MAX_QUERIES_PER_SERVICE: usize = 16;

/// Encoding more instances than this takes too long for a thread that the log also uses.
const MAX_SMALL: u64 = 128;

/// Rows that are encoded together, because a query needs all of them.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Part {
    /// The instances of a service, in Consul's scheme.
    Service(Folded),
    /// All rows of another scheme. The catalog has no index by their keys, and a missing name may have others below it.
    Scheme(usize),
    /// A node. If it does not exist, all nodes, because their names may end in this one.
    Node(Folded),
    /// The names of an address.
    Address(IpAddr),
    /// The instances that a prepared query selects.
    Query(Arc<QuerySelection>),
}

/// All that decides about the rows of a prepared query.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct QuerySelection {
    pub service: Folded,
    pub criteria: Criteria,
    pub ttl: u32,
}

/// The rows of a prepared query.
#[derive(Debug, Clone)]
pub(super) struct QueryRows {
    pub selection: Arc<QuerySelection>,
    pub rows: Arc<ServiceRow>,
}

/// The number of instances of a service; 0 if the view does not hold them.
fn instances(view: &View, service: &Folded) -> u64 {
    let key = ServiceKey { tenant: TENANT, service: service.clone() };
    view.service_mark(&key).map_or(0, |mark| mark.count)
}

impl Part {
    /// The part with the rows under a key of a scheme.
    pub fn of_key(scheme: usize, key: &[u8]) -> Part {
        match scheme {
            CONSUL => Part::Service(Folded::new(&String::from_utf8_lossy(key))),
            _ => Part::Scheme(scheme),
        }
    }

    /// Whether encoding it may take longer than a fraction of a millisecond.
    pub fn is_large(&self, view: &View) -> bool {
        match self {
            Part::Service(service) => instances(view, service) > MAX_SMALL,
            Part::Query(query) => instances(view, &query.service) > MAX_SMALL,
            Part::Scheme(_) => true,
            Part::Node(node) => view
                .state()
                .node(&catalog::NodeKey { tenant: TENANT, node: node.clone() })
                .is_none(),
            Part::Address(_) => false,
        }
    }
}

impl EncodedView {
    /// Whether it has encoded a part.
    pub fn has(&self, part: &Part) -> bool {
        match part {
            Part::Service(key) => self.rows[CONSUL].shared(key).is_some(),
            Part::Scheme(scheme) => self.rows.get(*scheme).is_some_and(|rows| rows.is_complete),
            Part::Node(node) => self.has_all_nodes || self.shared_node(node).is_some(),
            Part::Address(ip) => self.addresses.contains_key(ip),
            Part::Query(selection) => self.query_rows(selection).is_some(),
        }
    }

    /// Whether adding a part would drop another one to make room.
    pub fn would_evict(&self, part: &Part) -> bool {
        matches!(part, Part::Query(query) if self.queries_of(&query.service).len() == MAX_QUERIES_PER_SERVICE)
    }

    /// Whether the table should keep a part.
    ///
    /// It keeps nothing for names that do not exist, because clients can invent any number of them. A client agent that
    /// holds single services is the exception: it cannot tell otherwise, and the number of its interests is limited.
    pub fn should_keep(&self, part: &Part) -> bool {
        let is_absent = |service: &Folded| {
            self.has_registry && !self.view.has_service(TENANT, service.as_str().as_bytes())
        };

        match part {
            Part::Service(service) => !is_absent(service),
            Part::Query(query) => !is_absent(&query.service),
            Part::Address(ip) => !self.has_registry || self.view.has_address(TENANT, *ip),
            Part::Scheme(_) | Part::Node(_) => true,
        }
    }

    /// Takes over a part from another encoded view, if that has it. The rows are shared, not copied.
    pub fn adopt(&mut self, part: &Part, from: &EncodedView) {
        match part {
            Part::Service(key) => {
                if let Some(row) = from.rows[CONSUL].shared(key) {
                    self.rows[CONSUL].put(key, Arc::clone(row));
                }
            }
            Part::Scheme(scheme) => {
                if let Some((own, other)) = self.rows.get_mut(*scheme).zip(from.rows.get(*scheme)) {
                    own.clone_from(other);
                }
            }
            Part::Node(_) if from.has_all_nodes => self.adopt_nodes(from),
            Part::Node(node) => {
                if let Some(facts) = from.shared_node(node) {
                    self.put_node(Arc::clone(facts));
                }
            }
            Part::Address(ip) => {
                if let Some(names) = from.addresses.get(ip) {
                    self.addresses.insert(*ip, Arc::clone(names));
                }
            }
            Part::Query(selection) => {
                if let Some(rows) = from.query_rows(selection) {
                    self.put_query(QueryRows {
                        selection: Arc::clone(selection),
                        rows: Arc::clone(rows),
                    });
                }
            }
        }
    }

    /// The rows that a prepared query selects, if they are encoded.
    pub fn query_rows(&self, selection: &QuerySelection) -> Option<&Arc<ServiceRow>> {
        let query =
            self.queries_of(&selection.service).iter().find(|it| *it.selection == *selection);
        query.map(|query| &query.rows)
    }

    pub(super) fn queries_of(&self, service: &Folded) -> &[QueryRows] {
        self.queries.get(service.as_str().as_bytes()).map_or(&[], Vec::as_slice)
    }

    /// Adds or replaces the rows of a prepared query. If its service has too many, the oldest are dropped.
    pub(super) fn put_query(&mut self, query: QueryRows) {
        let all = self.queries.entry((&query.selection.service).into()).or_default();

        if let Some(known) = all.iter_mut().find(|known| known.selection == query.selection) {
            *known = query;
            return;
        }

        if all.len() == MAX_QUERIES_PER_SERVICE {
            all.remove(0);
        }
        all.push(query);
    }
}
