//! The Raft servers of a datacenter that this node follows, and an operator's requests about them.

use super::ClientState;
use crate::forward::route::TIMEOUT;
use crate::protocol::agents::{Operation, Response};
use crate::tags::{ServerTags, server_address, shown};
use catalog::format::decode_autopilot;
use model::{Autopilot, Index};
use rutter_core::{
    BoxFuture, Credential, Finding, LogServer, Member, Membership, MembershipError, ServerHealth,
    ServerRef,
};
use std::net::SocketAddr;
use std::sync::Arc;
use tokio::sync::watch;
use tokio::time::Instant;

/// The Raft servers of a datacenter. For another datacenter this is the whole `Membership`, because
/// a node knows only the servers there.
pub(super) struct LogServers {
    pub shared: Arc<ClientState>,
    pub members: watch::Receiver<Arc<Vec<gossip::Member>>>,
}

impl LogServers {
    fn now(&self) -> Arc<Vec<gossip::Member>> {
        Arc::clone(&self.members.borrow())
    }

    async fn call_server(
        &self,
        credential: Credential,
        operation: Operation,
    ) -> Result<Response, MembershipError> {
        let request = operation.authorized_by(credential);
        Ok(self.shared.link.call(request, Instant::now() + TIMEOUT).await?)
    }
}

/// Refuses a request that only a member of that datacenter can execute.
fn refuse_as_non_member() -> BoxFuture<'static, Result<(), MembershipError>> {
    let text = "send this to a node of that datacenter";
    Box::pin(std::future::ready(Err(MembershipError::Refused(text.to_owned()))))
}

impl Membership for LogServers {
    fn members(&self) -> Vec<Member> {
        self.now().iter().map(shown).collect()
    }

    fn join(&self, _: SocketAddr) -> BoxFuture<'_, Result<(), MembershipError>> {
        refuse_as_non_member()
    }

    fn force_leave(&self, _: String, _: bool) -> BoxFuture<'_, Result<(), MembershipError>> {
        refuse_as_non_member()
    }

    /// Does nothing, because this node is not a member of that datacenter.
    fn leave(&self) -> BoxFuture<'_, ()> {
        Box::pin(std::future::ready(()))
    }

    fn servers(&self) -> Vec<LogServer> {
        let members = self.now();
        let contact = self.shared.link.contact.borrow().clone();
        let servers = members.iter().filter_map(|member| Some((member, ServerTags::of(member)?)));
        let servers: Vec<_> = servers.collect();

        // The server lists only addresses and votes. Names and IDs come from gossip.
        let listed = contact.servers.into_iter().map(|server| {
            let member = servers
                .iter()
                .find(|(member, tags)| server_address(member, tags) == server.address);
            LogServer {
                id: member.map(|(_, tags)| tags.node_id.clone()).unwrap_or_default(),
                name: member.map(|(member, _)| member.name.clone()),
                is_leader: contact.leader.as_ref() == Some(&server.address),
                has_vote: server.has_vote,
                address: server.address,
            }
        });
        listed.collect()
    }

    fn servers_at_leader(
        &self,
        credential: Credential,
    ) -> BoxFuture<'_, Result<Vec<ServerHealth>, MembershipError>> {
        Box::pin(async move {
            let response = self.call_server(credential, Operation::ListServers(())).await?;
            Ok(response.servers.into_iter().map(Into::into).collect())
        })
    }

    fn findings(&self, credential: Credential) -> BoxFuture<'_, Vec<Finding>> {
        Box::pin(async move {
            let response = self.call_server(credential, Operation::ListFindings(())).await;
            crate::protocol::findings::decode(response.unwrap_or_default().bytes)
        })
    }

    fn autopilot(
        &self,
        credential: Credential,
        is_stale: bool,
    ) -> BoxFuture<'_, Result<(Autopilot, Index), MembershipError>> {
        Box::pin(async move {
            let response = self.call_server(credential, Operation::ReadAutopilot(is_stale)).await?;
            let unreadable = || MembershipError::Refused("the server's response is invalid".into());
            let configuration = decode_autopilot(&response.bytes).ok_or_else(unreadable)?;
            Ok((configuration, Index(response.index)))
        })
    }

    fn remove_server(
        &self,
        credential: Credential,
        server: ServerRef,
    ) -> BoxFuture<'_, Result<(), MembershipError>> {
        let operation = Operation::RemoveServer(Some(server).into());
        Box::pin(async move { self.call_server(credential, operation).await.map(drop) })
    }

    fn transfer_leadership(
        &self,
        credential: Credential,
        to: Option<ServerRef>,
    ) -> BoxFuture<'_, Result<(), MembershipError>> {
        let operation = Operation::TransferLeadership(to.into());
        Box::pin(async move { self.call_server(credential, operation).await.map(drop) })
    }

    fn allow_joining(&self) -> BoxFuture<'_, Result<(), MembershipError>> {
        refuse_as_non_member()
    }
}
