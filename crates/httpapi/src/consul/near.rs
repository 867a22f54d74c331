//! `?near=NODE`: sorts a list by the estimated round-trip time from a node.
//!
//! As in Consul, a change of coordinates does not end a blocking query.

use super::catalog::datacenter;
use crate::read::ReadInput;
use catalog::Held;
use model::{Index, NodeName};

/// Sorts rows by the distance of their nodes, if the request has `near` and that node has a coordinate.
pub fn sort<T>(input: &ReadInput, rows: &mut [T], node: impl Fn(&T) -> &NodeName) -> Held<()> {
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

/// The index by which the cache of responses recognises a result. That of a sorted list is one that no result
/// has, so that the list is not kept while the coordinates change.
pub fn cached_index(input: &ReadInput, index: Index) -> Index {
    if input.call.query.given("near").is_some() { Index(0) } else { index }
}
