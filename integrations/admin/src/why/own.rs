//! What only the node that a client has asked knows: its registrations, its sinks and the clients that it pushes to.
//!
//! A server leaves its own out when it explains a name for one of its agents.

use super::outcome::MAX_INSTANCES;
use super::unsynced;
use crate::subscribers;
use api::Explanation;
use catalog::{IfCached, Interest, NodeKey, Offer, ServiceKey};
use model::{Folded, NodeName};
use rutter_core::Sinks;
use rutter_http::call::Call;
use rutter_http::read::ReadInput;
use std::sync::Arc;

/// The sinks that belong in the response.
pub fn sinks(call: &Call) -> Option<&Arc<dyn Sinks>> {
    if call.is_forwarded() { None } else { call.context.sinks.as_ref() }
}

/// The name of this node; empty if the caller may not read it, or asks about another datacenter.
pub fn name(input: &ReadInput) -> String {
    let name = input.call.context.identity.node_name.as_str();

    if input.call.remote.is_none() && input.auth.node_read(name) {
        name.to_owned()
    } else {
        String::new()
    }
}

/// Adds the unsynced instances and the clients of a service.
pub fn add<Instance>(input: &ReadInput, key: &ServiceKey, answer: &mut Explanation<Instance>) {
    if input.view.is_past() || input.call.is_forwarded() {
        return;
    }

    (answer.clients, answer.more_clients) = subscribers::of_service(input.call, key);

    if input.call.remote.is_none() {
        answer.unsynced = unsynced::of(input, key);
        answer.more_unsynced = answer.unsynced.len().saturating_sub(MAX_INSTANCES);
        answer.unsynced.truncate(MAX_INSTANCES);
    }
}

/// Whether this agent runs a service, but can neither have nor fetch its instances on other nodes.
pub fn has_only_own_instances(input: &ReadInput, key: &ServiceKey) -> bool {
    let call = input.call;
    if !call.is_cut_off()
        || call.remote.is_some()
        || input.view.require(Interest::Service(key.clone())).is_ok()
    {
        return false;
    }

    let registered = call.context.registrar.instances();
    registered.iter().any(|own| ServiceKey::new(key.tenant, &own.service) == *key)
        || offers_here(input, key).is_ok_and(|offers| !offers.is_empty())
}

/// The instances of a service, on one node or on all, as far as this node can know them.
pub fn offers<'v>(
    input: &ReadInput<'v>,
    key: &ServiceKey,
    node: Option<&str>,
) -> IfCached<Vec<Offer<'v>>> {
    let own = input.call.context.identity.node_name.as_str();
    if node.is_none_or(|node| Folded::same(node, own)) && has_only_own_instances(input, key) {
        return offers_here(input, key);
    }

    match node {
        Some(node) => input.view.service_on(key, &NodeName::new(node)),
        None => input.view.service(key),
    }
}

fn offers_here<'v>(input: &ReadInput<'v>, key: &ServiceKey) -> IfCached<Vec<Offer<'v>>> {
    let view = input.view;
    let node = NodeKey::new(key.tenant, &input.call.context.identity.node_name);

    let mut offers = Vec::new();
    for row in view.instances_on(&node)? {
        if ServiceKey::new(key.tenant, &row.service) == *key {
            offers.extend(view.offer(key.tenant, row));
        }
    }
    Ok(offers)
}
