//! An operator's requests about the members and the Raft servers of a datacenter that this node follows.

use super::ClientState;
use super::members::ClientMembers;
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

/// The `Membership` of a client agent, and that of another datacenter, of which a node knows only the servers.
pub(super) struct ClientMembership {
    pub shared: Arc<ClientState>,
    pub members: watch::Receiver<Arc<Vec<gossip::Member>>>,
    /// `None` if this node is not a member of the datacenter.
    pub own: Option<Arc<ClientMembers>>,
}

impl ClientMembership {
    fn now(&self) -> Arc<Vec<gossip::Member>> {
        Arc::clone(&self.members.borrow())
    }

    /// Refuses a request that only a member of the datacenter can execute.
    fn as_member(&self) -> Result<&ClientMembers, MembershipError> {
        let text = "send this to a node of that datacenter";
        self.own.as_deref().ok_or_else(|| MembershipError::Refused(text.to_owned()))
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

impl Membership for ClientMembership {
    fn members(&self) -> Vec<Member> {
        self.now().iter().map(shown).collect()
    }

    fn join(&self, address: SocketAddr) -> BoxFuture<'_, Result<(), MembershipError>> {
        Box::pin(async move { self.as_member()?.join(address).await })
    }

    fn force_leave(&self, name: String, prune: bool) -> BoxFuture<'_, Result<(), MembershipError>> {
        let done = self.as_member().and_then(|own| own.force_leave(name, prune));
        Box::pin(std::future::ready(done))
    }

    fn leave(&self) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            if let Some(own) = &self.own {
                own.leave().await;
            }
        })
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
        let of_servers = async move {
            let response = self.call_server(credential, Operation::ListFindings(())).await;
            crate::protocol::findings::decode(response.unwrap_or_default().bytes)
        };

        match &self.own {
            Some(own) => Box::pin(own.findings(of_servers)),
            None => Box::pin(of_servers),
        }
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
        Box::pin(async move {
            self.as_member()?;

            let text =
                "this is a client agent; send the request to the server that is to be joined";
            Err(MembershipError::Refused(text.to_owned()))
        })
    }
}
