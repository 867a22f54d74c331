//! Finds a prepared query by its name and executes it, for DNS and HTTP alike.
//!
//! | step | what happens |
//! |---|---|
//! | [`resolve`] | the query with this id, else with this name, else the template with the longest prefix |
//! | [`Resolved::judge`] | each instance of the service is served or withheld |
//! | [`Resolved::execute`] | the served ones are shuffled, sorted by distance, and limited |
//!
//! A failover executes the same query on the view of another datacenter. There are no peers.
//!
//! Source: Consul, "Prepared Query HTTP API"; story 30.

mod criteria;
mod template;

pub use criteria::Criteria;
pub use template::{TemplateError, check_template};

use crate::why::Causes;
use crate::{Health, IfCached, Interest, Offer, ServiceKey, Token, View};
use model::Failover;
use model::{Folded, NodeName, PreparedQuery, Row, ServiceQuery, Tenant, Text};
use std::borrow::Cow;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

/// The longest name that a template matches, in bytes. A name in DNS has at most 253.
pub const MAX_NAME: usize = 1024;

/// Why a name stands for no query that can be executed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Unresolved {
    /// No query has this id or name, and no template matches it.
    #[error("Query not found")]
    NotFound,
    /// It is the id of a template, which needs a name to fill in.
    #[error("prepared query templates can only be resolved up by name, not by ID")]
    TemplateById,
    /// The template cannot be filled in with this name.
    #[error("{0}")]
    Template(String),
}

/// The query that a name stands for.
#[derive(Debug, Clone)]
pub struct Resolved<'v> {
    view: &'v View,
    tenant: Tenant,
    /// The name or id by which it was found.
    name: Text,
    /// The query as it is stored.
    pub row: &'v Row<PreparedQuery>,
    /// Which instances it returns; of a template, after interpolation.
    pub service: Cow<'v, ServiceQuery>,
}

/// The caller of a query, with its parameters.
#[derive(Debug, Clone, Copy)]
pub struct Caller<'c> {
    /// Its token, which applies unless the query has one.
    pub token: &'c Token,
    /// The node of the agent that it sent the request to, for `_agent`.
    pub agent: &'c str,
    /// Its address, for `_ip`.
    pub address: Option<IpAddr>,
    /// Replaces the query's `near`, unless it is empty.
    pub near: &'c str,
    /// Whether it wants the instances in the mesh, whatever the query says.
    pub connect: bool,
    /// The most instances that it wants.
    pub limit: usize,
    /// A random number, which decides the order.
    pub random: u64,
}

/// An instance with its health if it is served, or with the reasons why it is withheld.
pub type Judged<'v> = (Offer<'v>, Result<Health, Causes>);

/// The result of a query.
#[derive(Debug, Clone)]
pub struct Execution<'v> {
    /// The instances with their health, in the order of the response.
    pub served: Vec<(Offer<'v>, Health)>,
    /// The other instances of the service that the caller may read.
    pub withheld: Vec<(Offer<'v>, Causes)>,
    /// Whether the order has a meaning; otherwise it is random.
    pub is_sorted: bool,
    /// Whether instances were omitted because of the token's permissions.
    pub filtered: bool,
    /// The peers that were tried because no instance is served.
    pub failovers: Vec<Text>,
}

/// Finds the query for an id or a name.
pub fn resolve<'v>(
    view: &'v View,
    tenant: Tenant,
    name: &str,
) -> IfCached<Result<Resolved<'v>, Unresolved>> {
    view.holds(|| Interest::Queries(tenant))?;
    view.holds_query(tenant, name)?;
    let Some(row) = find(view, tenant, name) else { return Ok(Err(Unresolved::NotFound)) };
    if row.is_template() && PreparedQuery::parse_id(name) == Some(row.id) {
        return Ok(Err(Unresolved::TemplateById));
    }
    let service = match row.is_template() {
        true => template::fill(row, name).map(Cow::Owned).map_err(Unresolved::Template),
        false => Ok(Cow::Borrowed(&row.service)),
    };
    Ok(service.map(|service| Resolved { view, tenant, name: name.into(), row, service }))
}

/// The stored query for an id or a name.
pub(crate) fn find<'v>(
    view: &'v View,
    tenant: Tenant,
    name: &str,
) -> Option<&'v Arc<Row<PreparedQuery>>> {
    let state = view.state();
    let by_id = |id| state.queries.get(&(tenant, id));
    let by_name = |name: &str| by_id(*state.query_names.get(&(tenant, Folded::new(name)))?);
    let by_prefix = || {
        let prefixes = name.char_indices().rev().map(|(end, _)| &name[..end]);
        let prefixes = prefixes.take_while(|_| name.len() <= MAX_NAME);
        prefixes.filter_map(by_name).find(|row| row.is_template())
    };
    match PreparedQuery::parse_id(name).and_then(by_id) {
        None if !name.is_empty() => by_name(name).or_else(by_prefix),
        found => found,
    }
}

impl<'v> Resolved<'v> {
    /// The TTL of the query's DNS records, if it has one.
    pub fn ttl(&self) -> Option<Duration> {
        let nanos = gocompat::duration::parse(&self.row.dns_ttl).ok()?;
        u64::try_from(nanos).ok().map(Duration::from_nanos)
    }

    /// The datacenters of its failover in their order, as positions in `others`, which has the nearest first.
    pub fn failover(&self, others: &[&str]) -> Vec<usize> {
        let nearest = self.service.failover.nearest;
        let listed = self
            .listed_datacenters()
            .filter_map(|name| others.iter().position(|other| name.eq_ignore_ascii_case(other)));
        let mut order: Vec<usize> =
            (0..others.len()).take(usize::try_from(nearest).unwrap_or(usize::MAX)).collect();
        for other in listed {
            if !order.contains(&other) {
                order.push(other);
            }
        }
        order
    }

    /// The datacenters that the failover names, in their order.
    pub fn listed_datacenters(&self) -> impl Iterator<Item = &Text> {
        let Failover { datacenters, targets, .. } = &self.service.failover;

        datacenters.iter().flatten().chain(targets.iter().flatten().map(|to| &to.datacenter))
    }

    /// The same query for the view of another datacenter, whose coordinates say nothing about the caller.
    pub fn elsewhere<'o>(&'o self, view: &'o View) -> Resolved<'o> {
        let service =
            Cow::Owned(ServiceQuery { near: Text::EMPTY, ..self.service.clone().into_owned() });
        Resolved { view, name: self.name.clone(), tenant: self.tenant, row: self.row, service }
    }

    /// Executes the query.
    pub fn execute(&self, caller: &Caller<'_>) -> IfCached<Execution<'v>> {
        let (judged, filtered) = self.judge(caller)?;
        let mut served = Vec::new();
        let mut withheld = Vec::new();
        for (offer, verdict) in judged {
            match verdict {
                Ok(health) => served.push((offer, health)),
                Err(causes) => withheld.push((offer, causes)),
            }
        }
        shuffle(&mut served, caller.random);
        let near = if served.len() > 1 { self.near(caller)? } else { None };
        if let Some(near) = &near {
            self.view.sort_by_distance(self.tenant, near, &mut served, |(of, _)| &of.node.name)?;
            // Estimates are not exact, and the node may have no coordinate.
            served.sort_by_key(|(of, _)| !Folded::same(of.node.name.as_str(), near.as_str()));
        }
        served.truncate(caller.limit);

        let failovers = if served.is_empty() {
            let targets = self.service.failover.targets.iter().flatten();
            let peers = targets.filter(|to| to.datacenter.is_empty() && !to.peer.is_empty());
            peers.map(|to| to.peer.clone()).collect()
        } else {
            Vec::new()
        };
        Ok(Execution { served, withheld, is_sorted: near.is_some(), filtered, failovers })
    }

    /// All instances of the service that the caller may read, by node and id, and whether there are others.
    pub fn judge(&self, caller: &Caller<'_>) -> IfCached<(Vec<Judged<'v>>, bool)> {
        let view = self.view;
        let key = self.service_key();
        let offers = match self.service.connect || caller.connect {
            _ if !self.service.peer.is_empty() => Vec::new(),
            true => view.mesh_service(&key)?.0,
            false => view.service(&key)?,
        };

        let criteria = self.criteria(caller.token)?;
        let count = offers.len();
        let judged = criteria.judge(view, offers);
        let filtered = judged.len() < count
            || view.omits(&criteria.permissions, &[crate::Watch::Service(key)]);

        Ok((judged, filtered))
    }

    /// Whether its result is a part of one service's instances, in no particular order.
    pub fn is_plain(&self) -> bool {
        self.service.near.is_empty() && self.service.peer.is_empty() && !self.service.connect
    }

    /// The service whose instances it returns.
    pub fn service_key(&self) -> ServiceKey {
        ServiceKey { tenant: self.tenant, service: Folded::new(&self.service.service) }
    }

    /// What decides about each instance for a caller with this token.
    pub fn criteria(&self, caller: &Token) -> IfCached<Criteria> {
        let mut own = Token::new(&self.row.token);
        if self.view.is_filtered() && !own.is_anonymous() {
            self.view.holds_query(self.tenant, &self.name)?;
            own = Token::alias(&self.row.token);
        }
        let permissions = self.view.authorizer(if own.is_anonymous() { caller } else { &own });

        Ok(Criteria { tenant: self.tenant, query: self.service.clone().into_owned(), permissions })
    }

    /// The node by whose distance the result is sorted.
    fn near(&self, caller: &Caller<'_>) -> IfCached<Option<NodeName>> {
        let near = if caller.near.is_empty() { self.service.near.as_str() } else { caller.near };
        Ok(match (near, caller.address) {
            ("", _) | ("_ip", None) => None,
            ("_agent", _) => Some(NodeName::new(caller.agent)),
            ("_ip", Some(address)) => {
                let address = address.to_canonical();
                self.view.require(Interest::Nodes(self.tenant))?;
                self.view.nodes_at(self.tenant, address).next().map(|node| node.name.clone())
            }
            (node, _) => Some(NodeName::new(node)),
        })
    }
}

/// Fisher-Yates.
fn shuffle<T>(rows: &mut [T], mut state: u64) {
    for last in (1..rows.len()).rev() {
        state = algorithms::hash::mix(state);
        rows.swap(last, (state % (last as u64 + 1)) as usize);
    }
}

#[cfg(test)]
mod tests;
