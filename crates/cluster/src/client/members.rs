//! The members of the datacenter as a client agent knows them, and how it finds the servers again.

use super::Shared;
use super::follower::jittered;
use crate::following::to_remember;
use crate::joining::attempt;
use crate::kept::Kept;
use crate::membership::shown;
use crate::options::Join;
use crate::tags::ServerTags;
use gossip::{Gossip, JoinError, Status};
use model::{Autopilot, Index};
use seams::{
    BoxFuture, LogServer, Member, Membership, MembershipError, ServerHealth, ServerRef,
    Surroundings,
};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};
use tracing::{debug, warn};

/// How long `join` waits until the leader has registered this node, so that the caller can use it at once.
const REGISTERED_LIMIT: Duration = Duration::from_secs(1);

/// The first and the longest time between two attempts to find the servers again.
const FIRST_PAUSE: Duration = Duration::from_secs(1);
const LONGEST_PAUSE: Duration = Duration::from_secs(30);

/// How many other members of the last run are tried in one attempt, besides the servers.
const MOST_REMEMBERED: usize = 8;

/// The members of a client agent.
pub(super) struct ClientMembers {
    pub gossip: Gossip,
    pub shared: Arc<Shared>,
    pub kept: Kept,
    pub log: super::log_servers::LogServers,
}

impl ClientMembers {
    fn now(&self) -> Arc<Vec<gossip::Member>> {
        Arc::clone(&self.gossip.members().borrow())
    }

    /// Remembers the members for the next run, and publishes what anti-entropy depends on.
    pub async fn follow(self: Arc<Self>, surroundings: watch::Sender<Surroundings>) {
        let (mut members, mut own) = (self.gossip.members(), self.shared.own.subscribe());
        loop {
            let now = Arc::clone(&members.borrow_and_update());
            let registered = own.borrow_and_update().registered;
            let new = Surroundings { members: now.len(), registered };
            surroundings.send_if_modified(|old| std::mem::replace(old, new) != new);
            if let Some(others) = to_remember(self.shared.node.name.as_str(), &now) {
                let this = Arc::clone(&self);
                // An error means that the process ends.
                let _ = tokio::task::spawn_blocking(move || this.kept.set_members(&others)).await;
            }
            tokio::select! {
                changed = members.changed() => if changed.is_err() { return },
                _ = own.changed() => {}
            }
        }
    }

    /// Joins the servers again whenever gossip has lost all of them, or they have lost this node.
    ///
    /// Gossip itself tries failed members only now and then, and not at all after it has forgotten them.
    pub async fn reconnect(self: Arc<Self>, configured: Join, remembered: Vec<SocketAddr>) {
        let mut contact = self.shared.link.contact.subscribe();
        let (mut changes, mut own) = (self.gossip.members(), self.shared.own.subscribe());
        let (mut pause, mut has_joined) = (FIRST_PAUSE, false);
        loop {
            let members = self.now();
            has_joined |= members.len() > 1;
            let servers = members.iter().filter(|member| ServerTags::of(member).is_some());
            let servers: Vec<_> = servers.filter(|member| member.status != Status::Left).collect();
            let is_known = self.shared.own.borrow().is_alive || contact.borrow().leader.is_none();
            if is_known && servers.iter().any(|member| member.status == Status::Alive) {
                pause = FIRST_PAUSE;
                tokio::select! {
                    changed = changes.changed() => if changed.is_err() { return },
                    _ = own.changed() => {}
                    _ = contact.changed() => {}
                }
                // Not all agents join at once.
                sleep(jittered(FIRST_PAUSE)).await;
                continue;
            }
            let former = remembered.iter().take(MOST_REMEMBERED).filter(|_| servers.is_empty());
            let known = servers.iter().map(|member| &member.address).chain(former);
            let mut addresses: Vec<String> = known.map(SocketAddr::to_string).collect();
            // Until then, the configured nodes are being tried anyway.
            addresses.extend(configured.addresses.iter().filter(|_| has_joined).cloned());
            let tried = attempt(&self.gossip, &Join { addresses, ..configured.clone() }).await;
            debug!(nodes = tried.joined, reason = tried.problems.join("; "), "servers searched");
            if !is_known && pause == LONGEST_PAUSE {
                warn!("the leader does not register this node; its log says why");
            }
            pause = (pause * 2).min(LONGEST_PAUSE);
            tokio::select! {
                () = sleep(jittered(pause * 2).min(LONGEST_PAUSE)) => {}
                // A server that responds again is joined soon, but not by all agents at once.
                _ = contact.changed() => {
                    pause = FIRST_PAUSE;
                    sleep(jittered(FIRST_PAUSE)).await;
                }
            }
        }
    }
}

impl Membership for ClientMembers {
    fn members(&self) -> Vec<Member> {
        self.now().iter().map(shown).collect()
    }

    fn join(&self, address: SocketAddr) -> BoxFuture<'_, Result<(), MembershipError>> {
        Box::pin(async move {
            match self.gossip.join(address).await {
                Ok(()) => drop(timeout(REGISTERED_LIMIT, self.shared.registered()).await),
                Err(JoinError::Itself) => {}
                Err(error) => return Err(MembershipError::Refused(error.to_string())),
            }
            Ok(())
        })
    }

    fn force_leave(&self, name: String, prune: bool) -> BoxFuture<'_, Result<(), MembershipError>> {
        let is_known = self.gossip.force_leave(&name, prune);
        let done = if is_known { Ok(()) } else { Err(MembershipError::NotFound(name)) };
        Box::pin(std::future::ready(done))
    }

    fn leave(&self) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            self.kept.set_left();
            self.gossip.leave().await;
        })
    }

    fn servers(&self) -> Vec<LogServer> {
        self.log.servers()
    }

    fn servers_at_leader(&self) -> BoxFuture<'_, Result<Vec<ServerHealth>, MembershipError>> {
        self.log.servers_at_leader()
    }

    fn autopilot(
        &self,
        is_stale: bool,
    ) -> BoxFuture<'_, Result<(Autopilot, Index), MembershipError>> {
        self.log.autopilot(is_stale)
    }

    fn remove_server(&self, server: ServerRef) -> BoxFuture<'_, Result<(), MembershipError>> {
        self.log.remove_server(server)
    }

    fn transfer_leadership(
        &self,
        to: Option<ServerRef>,
    ) -> BoxFuture<'_, Result<(), MembershipError>> {
        self.log.transfer_leadership(to)
    }

    fn allow_joining(&self) -> BoxFuture<'_, Result<(), MembershipError>> {
        let text = "this is a client agent; send the request to the server that is to be joined";
        Box::pin(std::future::ready(Err(MembershipError::Refused(text.to_owned()))))
    }
}
