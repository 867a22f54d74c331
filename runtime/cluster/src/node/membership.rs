//! The requests of operators about members and servers, from this node's API or from another server.

use super::findings;
use crate::agents::Findings;
use crate::authority::Signer;
use crate::health;
use crate::liveness::Liveness;
use crate::members::{Members, alone};
use crate::network::{Handler, Kind};
use crate::protocol::operator::{Request, encode};
use crate::tags::shown;
use bytes::Bytes;
use gossip::Gossip;
use model::{Autopilot, Index};
use rutter_core::{
    BoxFuture, Credential, Finding, LogServer, Member, Membership, MembershipError, ServerHealth,
    ServerRef,
};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::timeout;
use tracing::{info, warn};

/// How long a server that leaves waits until the others have removed it.
const LEAVE_LIMIT: Duration = Duration::from_secs(3);

/// Executes the requests of operators, and those that other servers send on their behalf.
#[derive(Clone)]
pub(super) struct Operator {
    pub members: Arc<Members>,
    pub liveness: Arc<Liveness>,
    /// What this server has found about its agents.
    pub agents: Arc<Findings>,
    pub signer: Arc<Signer>,
}

impl Membership for Operator {
    fn members(&self) -> Vec<Member> {
        self.members.now().iter().map(shown).collect()
    }

    fn join(&self, address: SocketAddr) -> BoxFuture<'_, Result<(), MembershipError>> {
        Box::pin(async move {
            let Some(gossip) = &self.members.gossip else { return Err(alone()) };
            if !self.members.kept.is_joinable() && self.members.port.is_closed() {
                return Err(MembershipError::Refused(
                    "this server's data is from a version without clusters; run `rutter operator allow-join` first"
                        .to_owned(),
                ));
            }

            match gossip.join(address).await {
                Ok(()) | Err(gossip::JoinError::Itself) => Ok(()),
                Err(error) => Err(MembershipError::Refused(error.to_string())),
            }
        })
    }

    fn force_leave(&self, name: String, prune: bool) -> BoxFuture<'_, Result<(), MembershipError>> {
        let is_known = match &self.members.gossip {
            Some(gossip) => gossip.force_leave(&name, prune),
            None => self.members.own.name == name,
        };

        let done = if is_known { Ok(()) } else { Err(MembershipError::NotFound(name)) };
        Box::pin(std::future::ready(done))
    }

    fn leave(&self) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            let Some(gossip) = &self.members.gossip else { return };
            let status = self.members.consensus.status();

            tokio::join!(
                gossip.leave(),
                futures_util::future::OptionFuture::from(
                    self.members.wan.as_ref().map(Gossip::leave)
                )
            );

            let is_alone = status.voters.iter().all(|voter| voter.id == status.node_id);
            if is_alone || status.cluster_id.is_none() {
                return;
            }

            let removed =
                timeout(LEAVE_LIMIT, self.members.at_leader(&Request::Leave(status.node_id))).await;
            match removed {
                Ok(Ok(())) => info!("left the cluster"),
                Ok(Err(error)) => warn!(%error, "the other servers keep this one in their log"),
                Err(_) => warn!("the other servers did not confirm in time that this one has left"),
            }
        })
    }

    fn servers(&self) -> Vec<LogServer> {
        self.members.list(&self.members.consensus.status())
    }

    fn servers_at_leader(
        &self,
        _: Credential,
    ) -> BoxFuture<'_, Result<Vec<ServerHealth>, MembershipError>> {
        Box::pin(health::examine(&self.members))
    }

    fn findings(&self, _: Credential) -> BoxFuture<'_, Vec<Finding>> {
        Box::pin(findings::of_all(self))
    }

    fn autopilot(
        &self,
        _: Credential,
        is_stale: bool,
    ) -> BoxFuture<'_, Result<(Autopilot, Index), MembershipError>> {
        Box::pin(self.members.autopilot.read(is_stale))
    }

    fn remove_server(
        &self,
        _: Credential,
        server: ServerRef,
    ) -> BoxFuture<'_, Result<(), MembershipError>> {
        Box::pin(async move {
            let id = self.members.find(&server)?;
            self.members.at_leader(&Request::Remove(id)).await
        })
    }

    fn transfer_leadership(
        &self,
        _: Credential,
        to: Option<ServerRef>,
    ) -> BoxFuture<'_, Result<(), MembershipError>> {
        Box::pin(async move {
            let to = to.map(|server| self.members.find(&server)).transpose()?;
            self.members.at_leader(&Request::Transfer(to)).await
        })
    }

    fn allow_joining(&self) -> BoxFuture<'_, Result<(), MembershipError>> {
        Box::pin(async move {
            let Some(gossip) = &self.members.gossip else { return Err(alone()) };
            let refused = |error: std::io::Error| MembershipError::Refused(error.to_string());

            self.members.kept.allow_joining().map_err(refused)?;
            gossip.open();
            self.members.wan.iter().for_each(Gossip::open);
            self.members.port.open().map_err(refused)?;

            info!("other servers may join this one");
            Ok(())
        })
    }
}

impl Handler for Operator {
    fn answer(&self, kind: Kind, request: Bytes) -> BoxFuture<'static, Bytes> {
        let this = self.clone();
        Box::pin(async move {
            if kind == Kind::Findings {
                return crate::protocol::findings::encode(findings::of_this(&this).await);
            }
            if kind == Kind::Followers {
                return crate::liveness::answer(&this.liveness, request).await;
            }
            // What remains is `Kind::Operate`: either a query for this server's state, or a change of the servers.
            if let Some(state) = health::answer(&this.members, &request) {
                return state;
            }

            encode(execute_change(&this.members, &request).await)
        })
    }
}

/// Executes another server's request to change the servers of the log.
async fn execute_change(members: &Members, request: &Bytes) -> Result<(), MembershipError> {
    let own_cluster = members.consensus.status().cluster_id;
    let Some((cluster, request)) = Request::decode(request) else {
        return Err(MembershipError::Refused("the server does not know this request".into()));
    };
    if Some(cluster) != own_cluster {
        return Err(MembershipError::Refused("the server is in another cluster".into()));
    }

    // `Removed` is the leader's notice to a follower. All other requests are for the leader.
    let needs_leader = !matches!(request, Request::Removed);
    if needs_leader && !members.consensus.leadership().borrow().is_leader {
        return Err(MembershipError::NoLeader);
    }

    members.execute(&request).await
}
