//! Marks an agent's request for another datacenter, whose servers would otherwise take it for this server's own.

use super::sender::Sender;
use crate::protocol::agents::{Cause, Failure, Operation, Relayed, Request};
use crate::protocol::federation::Relay;
use catalog::{View, query};
use model::Tenant;
use prost::Message;

/// Adds the mark, with the tokens of the prepared queries that fail over there: the agent does not have their secrets.
pub(super) fn mark(view: &View, sender: &Sender, relay: &mut Relay) -> Result<(), Failure> {
    let request = Request::decode(relay.request.clone()).ok();
    let request =
        request.filter(|it| it.relayed.is_none() && it.sender.is_none() == sender.is_older);
    let request =
        request.ok_or_else(|| Failure::new(Cause::Refused, "the request to pass on is invalid"))?;
    let mut relayed = Relayed::default();
    let mut add = |token: &str, service: &str| {
        if !token.is_empty() {
            relayed.tokens.secrets.push(token.to_owned());
            relayed.services.push(service.to_owned());
        }
    };
    match &request.operation {
        Some(Operation::Follow(_)) if sender.is_older => {
            view.queries(Tenant::DEFAULT)
                .iter()
                .flat_map(|all| &all.value)
                .for_each(|row| add(&row.token, ""));
        }
        Some(Operation::Follow(follow)) => {
            let found = follow
                .queries
                .iter()
                .filter_map(|name| query::resolve(view, Tenant::DEFAULT, name).ok()?.ok());
            let found = found.filter(|it| !it.failover(&[&relay.datacenter]).is_empty());
            found.for_each(|it| add(&it.row.token, &it.service.service));
        }
        _ => {}
    }
    // Appended, so that fields which this version does not know are kept.
    let mark = Request { relayed: Some(relayed), ..Request::default() }.encode_to_vec();
    relay.request = [&relay.request[..], &mark].concat().into();
    Ok(())
}
