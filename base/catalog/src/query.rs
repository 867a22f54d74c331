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

mod template;

pub use template::check_template;

use crate::why::{Cause, Causes, Judge, Terms, has_tag};
use crate::{Health, Held, Interest, Offer, ServiceKey, Token, View};
use model::Failover;
use model::{Folded, NodeName, PreparedQuery, Row, ServiceQuery, Tenant, Text, TextMap};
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
    /// Whether instances were omitted because of the token's rights.
    pub filtered: bool,
    /// The peers that were tried because no instance is served.
    pub failovers: Vec<Text>,
}

/// Finds the query for an id or a name.
pub fn resolve<'v>(
    view: &'v View,
    tenant: Tenant,
    name: &str,
) -> Held<Result<Resolved<'v>, Unresolved>> {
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
        let Failover { nearest, datacenters, targets } = &self.service.failover;
        let listed =
            datacenters.iter().flatten().chain(targets.iter().flatten().map(|to| &to.datacenter));
        let listed = listed
            .filter_map(|name| others.iter().position(|other| name.eq_ignore_ascii_case(other)));
        let mut order: Vec<usize> =
            (0..others.len()).take(usize::try_from(*nearest).unwrap_or(usize::MAX)).collect();
        for other in listed {
            if !order.contains(&other) {
                order.push(other);
            }
        }
        order
    }

    /// The same query for the view of another datacenter, whose coordinates say nothing about the caller.
    pub fn elsewhere<'o>(&'o self, view: &'o View) -> Resolved<'o> {
        let service =
            Cow::Owned(ServiceQuery { near: Text::EMPTY, ..self.service.clone().into_owned() });
        Resolved { view, name: self.name.clone(), tenant: self.tenant, row: self.row, service }
    }

    /// Executes the query.
    pub fn execute(&self, caller: &Caller<'_>) -> Held<Execution<'v>> {
        let (judged, filtered) = self.judge(caller)?;
        let (mut served, mut withheld) = (Vec::new(), Vec::new());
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
        let targets = self.service.failover.targets.iter().flatten().filter(|_| served.is_empty());
        let peers = targets.filter(|to| to.datacenter.is_empty() && !to.peer.is_empty());
        let failovers = peers.map(|to| to.peer.clone()).collect();
        Ok(Execution { served, withheld, is_sorted: near.is_some(), filtered, failovers })
    }

    /// All instances of the service that the caller may read, by node and id, and whether there are others.
    pub fn judge(&self, caller: &Caller<'_>) -> Held<(Vec<Judged<'v>>, bool)> {
        let (view, wanted) = (self.view, &*self.service);
        let key = ServiceKey { tenant: self.tenant, service: Folded::new(&wanted.service) };
        let mut offers = match wanted.connect || caller.connect {
            _ if !wanted.peer.is_empty() => Vec::new(),
            true => view.mesh_service(&key)?.0,
            false => view.service(&key)?,
        };
        let mut own = Token::new(&self.row.token);
        if view.is_filtered() && !own.is_anonymous() {
            view.holds_query(self.tenant, &self.name)?;
            own = Token::alias(&self.row.token);
        }
        let auth = view.authorizer(if own.is_anonymous() { caller.token } else { &own });
        let all = offers.len();
        offers.retain(|of| {
            auth.service_read(of.instance.service.as_str()) && auth.node_read(of.node.name.as_str())
        });
        let filtered = offers.len() < all || view.omits(&auth, &[crate::Watch::Service(key)]);
        let tags = wanted.tags.iter().flatten().filter(|tag| !tag.starts_with('!'));
        let tags = tags.map(|tag| Folded::new(tag)).collect();
        let terms = Terms { tags, ..Terms::dns(wanted.only_passing) };
        let ignored = wanted.ignored_checks.as_deref().unwrap_or_default();
        let judge = Judge::new(terms, view, self.tenant).ignoring(ignored);
        let mut explained = 0;
        let judged = offers.into_iter().map(|offer| {
            let mut others = unselected(wanted, offer).peekable();
            if let (None, Ok(health)) = (others.peek(), judge.judge(offer.instance)) {
                return (offer, Ok(health));
            }
            let mut causes = judge.causes(offer.instance);
            others.for_each(|cause| causes.push(cause));
            causes.settle(&mut explained);
            (offer, Err(causes))
        });
        Ok((judged.collect(), filtered))
    }

    /// The node by whose distance the result is sorted.
    fn near(&self, caller: &Caller<'_>) -> Held<Option<NodeName>> {
        let near = if caller.near.is_empty() { self.service.near.as_str() } else { caller.near };
        Ok(match (near, caller.address) {
            ("", _) | ("_ip", None) => None,
            ("_agent", _) => Some(NodeName::new(caller.agent)),
            ("_ip", Some(address)) => {
                let address = address.to_canonical();
                let mut nodes = self.view.nodes(self.tenant)?.value.into_iter();
                nodes.find(|node| node.address.parse() == Ok(address)).map(|node| node.name.clone())
            }
            (node, _) => Some(NodeName::new(node)),
        })
    }
}

/// The conditions of a query that only queries have, and that an instance does not meet.
fn unselected<'a>(wanted: &'a ServiceQuery, of: Offer<'a>) -> impl Iterator<Item = Cause> + 'a {
    let excluded = wanted.tags.iter().flatten().filter_map(|tag| tag.strip_prefix('!'));
    let excluded = excluded.filter(move |tag| has_tag(of.instance, &Folded::new(tag)));
    let lacks = |who: &'static str, wanted: &'a Option<TextMap>, has: &'a Option<TextMap>| {
        let pairs = wanted.iter().flatten();
        pairs
            .filter(move |(key, value)| has.as_ref().and_then(|has| has.get(key)) != Some(*value))
            .map(move |(key, value)| format!("{who} has no metadata {key}={value}"))
    };
    excluded
        .map(|tag| format!("it has the tag {tag:?}"))
        .chain(lacks("its node", &wanted.node_meta, &of.node.meta))
        .chain(lacks("it", &wanted.service_meta, &of.instance.meta))
        .map(|text| Cause::Unselected(text.into()))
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
