//! Marks an agent's request for another datacenter, whose servers would otherwise take it for this server's own.

use super::sender::Sender;
use crate::protocol::agents::{Cause, Operation, Relayed, Request, RpcFailure};
use crate::protocol::federation::Relay;
use catalog::{View, query};
use model::Tenant;
use prost::Message;

/// Marks the request as relayed. Also adds the tokens of the prepared queries that fail over to the target datacenter,
/// because the agent does not know their secrets.
pub(super) fn mark(view: &View, sender: &Sender, relay: &mut Relay) -> Result<(), RpcFailure> {
    let invalid = || RpcFailure::new(Cause::Refused, "the request to pass on is invalid");
    let request = Request::decode(relay.request.clone()).map_err(|_| invalid())?;

    // The agent must neither set the mark itself, nor pose as another version over there.
    let is_older = request.sender.is_none();
    if request.relayed.is_some() || is_older != sender.is_older {
        return Err(invalid());
    }

    let mut relayed = Relayed::default();
    let mut add = |token: &str, service: &str| {
        if !token.is_empty() {
            relayed.tokens.secrets.push(token.to_owned());
            relayed.services.push(service.to_owned());
        }
    };
    match &request.operation {
        // An older agent does not say which queries it executes.
        Some(Operation::Follow(_)) if sender.is_older => {
            for row in view.queries(Tenant::DEFAULT).iter().flat_map(|all| &all.value) {
                add(&row.token, "");
            }
        }
        Some(Operation::Follow(follow)) => {
            for name in &follow.queries {
                if let Ok(Ok(query)) = query::resolve(view, Tenant::DEFAULT, name)
                    && !query.failover(&[&relay.datacenter]).is_empty()
                {
                    add(&query.row.token, &query.service.service);
                }
            }
        }
        _ => {}
    }

    // Protobuf merges concatenated messages. Appending the mark keeps the fields that this version cannot decode.
    let mark = Request { relayed: Some(relayed), ..Request::default() }.encode_to_vec();
    relay.request = [&relay.request[..], &mark].concat().into();
    Ok(())
}
