//! Marks an agent's request for another datacenter, whose servers would otherwise take it for this server's own.

use crate::protocol::agents::{Cause, Operation, Relayed, Request, RpcFailure};
use crate::protocol::federation::Relay;
use catalog::{View, query};
use model::Tenant;
use prost::Message;

/// Marks the request as relayed. Also adds the tokens of the prepared queries that fail over to the target datacenter,
/// because the agent does not know their secrets.
pub(super) fn mark(view: &View, relay: &mut Relay) -> Result<(), RpcFailure> {
    let invalid = || RpcFailure::new(Cause::Refused, "the request to pass on is invalid");
    let request = Request::decode(relay.request.clone()).map_err(|_| invalid())?;

    // The agent must not set the mark itself.
    if request.relayed.is_some() {
        return Err(invalid());
    }

    let mut relayed = Relayed::default();
    if let Some(Operation::Follow(follow)) = &request.operation {
        for name in &follow.queries {
            if let Ok(Ok(query)) = query::resolve(view, Tenant::DEFAULT, name)
                && !query.row.token.is_empty()
                && !query.failover(&[&relay.datacenter]).is_empty()
            {
                relayed.tokens.secrets.push(query.row.token.to_string());
                relayed.services.push(query.service.service.to_string());
            }
        }
    }

    // Protobuf merges concatenated messages. Appending the mark keeps the fields that this version cannot decode.
    let mark = Request { relayed: Some(relayed), ..Request::default() }.encode_to_vec();
    relay.request = [&relay.request[..], &mark].concat().into();
    Ok(())
}
