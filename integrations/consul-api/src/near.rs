//! `?near=NODE`: sorts a list by the estimated round-trip time from a node. `?near=_zone` puts the instances in
//! the agent's availability zone first.
//!
//! As in Consul, a change of coordinates does not end a blocking query.

use super::catalog::datacenter;
use catalog::{IfCached, Offer};
use model::{Index, Node, NodeName};
use rutter_http::read::{IndexInput, ReadInput};

/// Sorts rows by the distance of their nodes, if the request has `near` and that node has a coordinate.
pub fn sort<T>(input: &ReadInput, rows: &mut [T], node: impl Fn(&T) -> &NodeName) -> IfCached<()> {
    let context = &input.call.context;
    let from = match input.call.query.given("near") {
        None => return Ok(()),
        // Coordinates of different datacenters cannot be compared.
        Some(_) if datacenter(input) != context.datacenters.own() => return Ok(()),
        Some("_agent") => context.identity.node_name.clone(),
        Some(name) => NodeName::new(name),
    };
    input.view.sort_by_distance(input.tenant(), &from, rows, node)
}

/// Sorts instances in the same way; with `_zone`, those in the agent's availability zone come first.
pub fn sort_instances(input: &ReadInput, offers: &mut [&Offer<'_>]) -> IfCached<()> {
    let context = &input.call.context;
    if input.call.query.given("near") != Some("_zone") {
        return sort(input, offers, |offer| &offer.node.name);
    }
    let agent = Node { meta: Some(context.node_meta()), ..Node::default() };
    // In another datacenter, a zone of the same name is not near.
    let own = agent.availability_zone();
    if own.is_some() && datacenter(input) == context.datacenters.own() {
        offers.sort_by_cached_key(|offer| offer.instance.availability_zone(offer.node) != own);
    }
    Ok(())
}

/// The index by which the cache of responses recognises a result. That of a sorted list is one that no result
/// has, so that the list is not kept while the coordinates change.
pub fn cached_index(input: &IndexInput, index: Index) -> Index {
    if input.query.given("near").is_some() { Index(0) } else { index }
}
