//! What a server does for client agents: it authorizes and executes their requests, and sends them the rows that they
//! hold and may read.
//!
//! | to find | look in |
//! |---|---|
//! | who sends a request; what it needs | `sender`; `permissions`, `writes`, `enrolment` |
//! | what is done for it | `execute`, `relay`, `leases`, `sites` |
//! | the requests for rows and changes; what is remembered of one agent; which rows it gets | `feeds`; `feed`; `presented` |
//! | which agents a change concerns; its bytes, which they share | `dispatch`; `feeds/frames`, `encoded` |
//! | how many agents may begin to follow in a second; how many get rows at a time | `pace`; `turns` |
//! | what operators are shown; the findings that agents send | `findings`; `reported` |
//! | the other end | `client/` |
//!
//! Decisions 0022, 0028 and 0043.

mod dispatch;
mod encoded;
mod enrolment;
mod execute;
mod feed;
mod feeds;
mod findings;
mod leases;
mod log_state;
mod pace;
mod permissions;
mod presented;
mod relay;
mod reported;
mod sender;
mod sites;
mod turns;
mod writes;
pub(crate) mod zones;

use crate::authority::Signer;
use crate::backups::ServerBackups;
use crate::clock::Clock;
use crate::federation::pool::ServerWan;
use crate::liveness::Liveness;
use crate::network::AgentHandler;
use crate::port::is_removed;
use crate::protocol::agents::{Cause, Follow, Operation, Request, Response, RpcFailure};
use crate::protocol::authority::Operation::Sign;
use crate::writer::Writer;
use bytes::Bytes;
use catalog::View;
use findings::Activity;
use net::peers::Peer;
use prost::Message;
use rutter_core::{BoxFuture, CatalogAccess, Consistency, Denied, Membership, ServerApi};
use sender::{Sender, is_shut_out};
use std::sync::{Arc, Mutex, OnceLock};

pub(crate) use feeds::Feeds;
pub use feeds::bare::{BareFeed, BareFeeds};
pub(crate) use findings::Findings;

/// Responds to the requests of client agents.
pub(crate) struct Agents {
    pub access: CatalogAccess,
    pub writer: Arc<Writer>,
    /// Passes requests about leases to the leader.
    pub board: Arc<dyn crate::leases::BoardAccess>,
    pub clock: Arc<Clock>,
    pub liveness: Arc<Liveness>,
    /// Executes the requests of operators.
    pub membership: Arc<dyn Membership>,
    pub feeds: Arc<Feeds>,
    pub findings: Arc<Findings>,
    pub signer: Arc<Signer>,
    pub backups: Arc<ServerBackups>,
    pub wan: Arc<ServerWan>,
    /// The description of this server's DNS zones, once its catalog is complete.
    pub zones: Mutex<Option<zones::ZoneOffer>>,
    /// Executes the requests that agents pass on, once the HTTP API runs.
    pub api: OnceLock<Arc<dyn ServerApi>>,
}

impl AgentHandler for Agents {
    fn answer(self: Arc<Self>, peer: Arc<Peer>, request: Bytes) -> BoxFuture<'static, Bytes> {
        Box::pin(async move { self.respond(peer, request).await })
    }
}

impl Agents {
    /// Handles one encoded request. A failure is sent as a part of the response.
    async fn respond(&self, peer: Arc<Peer>, request: Bytes) -> Bytes {
        // An unreadable request has no operation, and so is refused as one of a newer version.
        let mut request = Request::decode(request).unwrap_or_default();
        let sender = self.identify(peer, &mut request);
        let reported = reported_activity(&sender, &request);

        // The agent repeats a refused write with its new tokens. If that fails too, it is reported again.
        if let Some(Operation::Follow(Follow { configured: Some(_), .. })) = &request.operation {
            self.findings.allowed(&sender, Activity::Write);
        }

        let result = self.authorize_and_execute(&sender, request).await;
        if let Some(activity) = reported {
            self.update_findings(&sender, activity, &result);
        }

        let response = result
            .unwrap_or_else(|failure| Response { failure: Some(failure), ..Response::default() });
        response.encode_to_vec().into()
    }

    /// Finds out who sends a request, and takes the sender's statement out of it.
    fn identify(&self, peer: Arc<Peer>, request: &mut Request) -> Sender {
        // A relayed request arrives on a server's connection, but is an agent's.
        let is_server =
            request.sender.is_server && request.relayed.is_none() && self.wan.is_server(&peer);
        let now = self.access.reader.now();

        Sender { is_server, ..Sender::new(peer, request, now) }
    }

    /// Reports a refusal to operators, or withdraws the report after a success.
    fn update_findings(
        &self,
        sender: &Sender,
        activity: Activity,
        result: &Result<Response, RpcFailure>,
    ) {
        // The operator who has shut an agent out expects it to be refused.
        let is_expected = || {
            let view = self.access.reader.view();
            is_shut_out(&view, &sender.name) || is_removed(&view, &sender.peer)
        };

        match result {
            Err(failure) if failure.denied().is_some() && !is_expected() => {
                self.findings.refused(sender, activity, &failure.text);
            }
            // A successful write withdraws nothing, because the agent's other writes may still be refused.
            Ok(_) if activity != Activity::Write => self.findings.allowed(sender, activity),
            _ => {}
        }
    }

    async fn authorize_and_execute(
        &self,
        sender: &Sender,
        request: Request,
    ) -> Result<Response, RpcFailure> {
        let operation = request.operation.ok_or_else(RpcFailure::too_new)?;
        let view = self.access.reader.view();

        // A server without the whole catalog may not know that the cluster has ACLs.
        if !self.access.reader.is_complete() {
            return Err(RpcFailure::new(Cause::Unavailable, "the server has no cluster yet"));
        }

        // A sender that is shut out may do nothing. A sender whose certificate is missing or unusable may only request
        // a new certificate.
        if is_removed(&view, &sender.peer) {
            return Err(RpcFailure::removed());
        }
        sender.admit(&view)?;
        if let Some(fault) = sender.certificate_fault(&view)
            && activity_of(&operation) != Some(Activity::Certificate)
        {
            if sender.certified().is_some() {
                self.findings.refused(sender, Activity::Following, &fault);
            }
            return Err(RpcFailure::new(Cause::Unavailable, fault));
        }
        // The request may wait for long, and must not keep old rows in memory.
        drop(view);

        self.decide(|view| permissions::check(view, sender, &operation)).await?;
        self.execute(sender, operation, request.relayed.unwrap_or_default()).await
    }

    /// Runs a permission check on this server's view. If the check fails, it runs again on a view that the leader has
    /// confirmed, because this server may lack a new token or row.
    async fn decide<T>(
        &self,
        mut decision: impl FnMut(&View) -> Result<T, Denied>,
    ) -> Result<T, RpcFailure> {
        if let Ok(allowed) = decision(&self.access.reader.view()) {
            return Ok(allowed);
        }

        let view = self.access.reader.current(Consistency::Default).await;
        let view = view.map_err(|_| RpcFailure::new(Cause::NoLeader, ""))?;
        Ok(decision(&view)?)
    }
}

/// The activity under which operators are told if this request is refused.
///
/// A request that carries only a client's tokens is not reported, because that client gets the error. Refused snapshots
/// are always reported.
fn reported_activity(sender: &Sender, request: &Request) -> Option<Activity> {
    let activity = activity_of(request.operation.as_ref()?)?;
    (sender.own.is_some() || activity == Activity::Snapshot).then_some(activity)
}

/// What an agent cannot do if this request is refused.
fn activity_of(operation: &Operation) -> Option<Activity> {
    match operation {
        Operation::Follow(follow) if follow.is_first => Some(Activity::Following),
        Operation::Write(_) => Some(Activity::Write),
        Operation::Save(_) => Some(Activity::Snapshot),
        Operation::Authority(request) => {
            matches!(&request.operation, Some(Sign(it)) if it.service.is_empty())
                .then_some(Activity::Certificate)
        }
        _ => None,
    }
}

#[cfg(test)]
mod sim;
#[cfg(test)]
mod tests;
