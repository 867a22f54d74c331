//! Authorizes the requests of agents about leases, and passes them to the leader.
//!
//! A lease selects the single node that runs a job, such as a source, for which several nodes are configured.

use super::sender::Sender;
use super::{Agents, writes};
use crate::leases::proposal;
use crate::protocol::agents::{Response, RpcFailure};
use crate::protocol::leases::{Operation, Renewal, Report, Standby};
use crate::writer::entry_of;
use catalog::acl::{Access, Resource};
use catalog::{TakeLease, View};
use model::{Folded, Owner, RequestKey};
use prost::Message;
use rutter_core::{Credential, Denied, LeaseReport};

impl Agents {
    pub(super) async fn on_lease(
        &self,
        sender: &Sender,
        operation: Operation,
    ) -> Result<Response, RpcFailure> {
        if let Operation::Renew(Renewal { owner, node, .. })
        | Operation::StandBy(Standby { owner, node, .. }) = &operation
        {
            self.decide(|view| may_compete(view, sender, &Owner::new(owner), node)).await?;
        }

        // This server calls in its own name, because it checks the agent's permissions itself: above for competing, and
        // below for reading reports.
        let mut reply = self.board.call(Credential::OWN, operation).await?;

        let view = self.access.reader.view();
        let reports = std::mem::take(&mut reply.reports).into_iter();
        reply.reports = reports.filter_map(|report| visible(&view, sender, report)).collect();

        Ok(Response { bytes: reply.encode_to_vec().into(), ..Response::default() })
    }
}

/// An agent may compete in its own name, for a lease that it may take.
fn may_compete(view: &View, sender: &Sender, owner: &Owner, node: &str) -> Result<(), Denied> {
    // A relayed sender is an agent of another datacenter, so it is not the local node of that name.
    if !Folded::same(node, &sender.name) || sender.is_relayed {
        return Err(Denied::Agent(format!(
            "{} may not compete for a lease as {node}",
            sender.name
        )));
    }

    // Build the write that would take the lease, and apply the rules for writes to it. It is never committed, so a
    // dummy request key is enough.
    let take = TakeLease { holder: Some(node.into()), expected: None, tenure: None };
    let key = || RequestKey { client: uuid::Uuid::nil(), sequence: 0 };
    let mut entry = entry_of(proposal(owner, take), view.time(), key);

    writes::authorize(view, sender, &mut entry)
}

/// The part of a report that the sender's tokens may read.
fn visible(view: &View, sender: &Sender, report: Report) -> Option<Report> {
    let may_read =
        |resource, name: &str| sender.require(view, resource, name, Access::Read).is_ok();
    let may_read_agent =
        |node: &str| may_read(Resource::Agent, node) || may_read(Resource::Operator, "");

    LeaseReport::from(report).as_seen_by(may_read_agent).map(Report::from)
}
