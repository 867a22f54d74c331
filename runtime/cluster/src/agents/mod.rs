//! What a server does for client agents: it authorizes and executes their requests, and sends them the rows that they
//! hold and may read.
//!
//! | to find | look in |
//! |---|---|
//! | who sends a request; what it needs | `sender`; `permissions`, `writes`, `enrolment` |
//! | what is done for it | `execute`, `relay`, `leases` |
//! | the requests for rows and changes; what is remembered of one agent; which rows it gets | `feeds`; `feed`; `presented` |
//! | which agents a change concerns; its bytes, which they share | `dispatch`; `encoded` |
//! | how many agents may begin to follow in a second; how many get rows at a time | `pace`; `turns` |
//! | what operators are shown | `findings` |
//! | the other end | `client/` |
//!
//! Decisions 0022, 0028 and 0043.

mod dispatch;
mod encoded;
mod enrolment;
mod execute;
mod feed;
mod feeds;
pub(crate) mod findings;
mod leases;
mod log_state;
mod pace;
mod permissions;
mod presented;
mod relay;
mod sender;
mod turns;
mod writes;

use crate::backups::ServerBackups;
use crate::members::Members;
use crate::network::AgentHandler;
use crate::protocol::agents::{Cause, Failure, Follow, Operation, Request, Response};
use crate::protocol::authority::Operation::Sign;
use crate::writer::Writer;
use bytes::Bytes;
use catalog::View;
use findings::Topic;
use model::Tenant;
use net::peers::Peer;
use prost::Message;
use rutter_core::{BoxFuture, CatalogAccess, Consistency, Denied};
use sender::Sender;
use std::sync::Arc;

pub(crate) use feeds::Feeds;
pub(crate) use findings::Findings;
pub(crate) use sender::rules;

/// Responds to the requests of client agents.
pub(crate) struct Agents {
    pub access: CatalogAccess,
    pub writer: Arc<Writer>,
    pub board: Arc<dyn crate::leases::BoardAccess>,
    pub members: Arc<Members>,
    pub feeds: Arc<Feeds>,
    pub signer: Arc<crate::authority::Signer>,
    pub backups: Arc<ServerBackups>,
    pub wan: Arc<crate::federation::pool::ServerWan>,
}

impl AgentHandler for Agents {
    fn answer(self: Arc<Self>, peer: Arc<Peer>, request: Bytes) -> BoxFuture<'static, Bytes> {
        Box::pin(async move { self.respond(peer, request).await })
    }
}

impl Agents {
    async fn respond(&self, peer: Arc<Peer>, request: Bytes) -> Bytes {
        let mut request = Request::decode(request).unwrap_or_default();
        let is_server = request.relayed.is_none()
            && self.wan.is_server(&peer, request.sender.as_ref().map(|it| it.is_server));
        let cluster = self.members.identity.load().cluster;
        let now = self.access.reader.now();
        let sender = Sender { is_server, ..Sender::new(peer, &mut request, cluster, now) };
        let topic =
            request.operation.as_ref().and_then(topic).filter(|topic| {
                sender.is_older || sender.own.is_some() || *topic == Topic::Snapshot
            });

        // The agent repeats a refused write with its new tokens. If that fails too, it is reported again.
        if let Some(Operation::Follow(Follow { configured: Some(_), .. })) = &request.operation {
            self.members.agents.allowed(&sender, Topic::Write);
        }

        let result = self.authorize_and_execute(&sender, request).await;
        let is_shut_out = || {
            self.access
                .reader
                .view()
                .acl(Tenant::DEFAULT)
                .exclusion(&sender.name)
                .is_some_and(|it| it.lifted.is_none())
        };
        match (topic, &result) {
            (Some(topic), Err(failure)) if failure.denied().is_some() && !is_shut_out() => {
                self.members.agents.refused(&sender, topic, &failure.text)
            }
            // One write says nothing about the next.
            (Some(topic), Ok(_)) if topic != Topic::Write => {
                self.members.agents.allowed(&sender, topic)
            }
            _ => {}
        }
        let response = result.unwrap_or_else(|mut failure| {
            if sender.is_older && failure.denied().is_some() {
                failure.set_cause(Cause::Unsupported);
            }
            Response { failure: Some(failure), ..Response::default() }
        });
        response.encode_to_vec().into()
    }

    async fn authorize_and_execute(
        &self,
        sender: &Sender,
        request: Request,
    ) -> Result<Response, Failure> {
        let operation = request.operation.ok_or_else(Failure::too_new)?;
        let view = self.access.reader.view();
        // Until then it may not know that the cluster has ACLs.
        if !self.access.reader.is_complete() {
            return Err(Failure::new(Cause::Unavailable, "the server has no cluster yet"));
        }
        if !request.enforces_acls && view.acl_settings().is_some() {
            let text = "the cluster has ACLs, which this agent cannot enforce; upgrade it";
            return Err(Failure::new(Cause::Unsupported, text));
        }
        sender.admit(&view)?;
        if let Some(fault) = sender
            .certificate_fault(&view)
            .filter(|_| topic(&operation) != Some(Topic::Certificate))
        {
            if sender.certified().is_some() {
                self.members.agents.refused(sender, Topic::Following, &fault);
            }
            return Err(Failure::new(Cause::Unavailable, fault));
        }
        drop(view);
        self.decide(|view| permissions::check(view, sender, &operation)).await?;
        self.execute(sender, operation, request.relayed.unwrap_or_default()).await
    }

    /// Makes a decision. A refusal is repeated on a current view, because this server may lack a new token or row.
    async fn decide<T>(
        &self,
        mut decision: impl FnMut(&View) -> Result<T, Denied>,
    ) -> Result<T, Failure> {
        if let Ok(allowed) = decision(&self.access.reader.view()) {
            return Ok(allowed);
        }
        let view = self.access.reader.current(Consistency::Default).await;
        Ok(decision(&*view.map_err(|_| Failure::new(Cause::NoLeader, ""))?)?)
    }
}

/// What an agent cannot do if this request is refused.
fn topic(operation: &Operation) -> Option<Topic> {
    match operation {
        Operation::Follow(follow) if follow.is_first => Some(Topic::Following),
        Operation::Write(_) => Some(Topic::Write),
        Operation::Save(_) => Some(Topic::Snapshot),
        Operation::Authority(request) => {
            matches!(&request.operation, Some(Sign(it)) if it.service.is_empty())
                .then_some(Topic::Certificate)
        }
        _ => None,
    }
}

#[cfg(test)]
mod sim;
#[cfg(test)]
mod tests;
