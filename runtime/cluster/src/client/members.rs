//! The members of the datacenter as a client agent knows them.

use super::ClientState;
use crate::following::Remembered;
use crate::joining::SearchState;
use crate::leader::own_node::OwnNode;
use crate::local_state::LocalState;
use crate::network::OwnIdentity;
use crate::protocol::agents::Operation;
use gossip::{Affiliation, Gossip, JoinError};
use net::peers::Identity;
use rutter_core::{Finding, FindingKind, MembershipError, Surroundings};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::{Instant, timeout};

/// How long `join` waits until the leader has registered this node, so that the caller can use it at once.
const REGISTERED_LIMIT: Duration = Duration::from_secs(1);

/// How long an agent that leaves waits until its name is free.
const RELEASE_LIMIT: Duration = Duration::from_secs(1);

/// A client agent's part in the gossip of its datacenter.
pub(super) struct ClientMembers {
    pub gossip: Gossip,
    pub shared: Arc<ClientState>,
    /// The files that the agent keeps between runs.
    pub kept: Arc<LocalState>,
    pub identity: OwnIdentity,
    pub search: SearchState,
}

impl ClientMembers {
    /// Opens gossip to the nodes of this agent's cluster.
    pub fn open(
        gossip: Gossip,
        shared: &Arc<ClientState>,
        kept: Arc<LocalState>,
        identity: OwnIdentity,
    ) -> Arc<ClientMembers> {
        let shared = Arc::clone(shared);
        let search = SearchState::default();
        let members = ClientMembers { gossip, shared, kept, identity, search };

        // In this order, no connection is made without stating the cluster.
        members.affiliate();
        members.gossip.open();
        Arc::new(members)
    }

    /// The members now.
    pub fn now(&self) -> Arc<Vec<gossip::Member>> {
        Arc::clone(&self.gossip.members().borrow())
    }

    /// Saves the cluster's ID and the members for the next run whenever they change. Also publishes
    /// `surroundings`, from which anti-entropy decides when to compare the agent's registrations
    /// with the catalog.
    pub async fn follow(self: Arc<Self>, surroundings: watch::Sender<Surroundings>) {
        let mut members = self.gossip.members();
        let mut own = self.shared.own.subscribe();
        let mut cluster = self.shared.cluster.subscribe();
        let mut histories = self.shared.histories.subscribe();
        let mut remembered = Remembered::default();
        // The cluster may have been set before this task began, and must be saved too.
        cluster.mark_changed();

        loop {
            let now = Arc::clone(&members.borrow_and_update());
            let OwnNode { registered, failed_at, .. } = *own.borrow_and_update();
            let new = Surroundings {
                members: now.len(),
                registered,
                failed_at,
                histories: *histories.borrow_and_update(),
            };
            surroundings.send_if_modified(|old| std::mem::replace(old, new) != new);

            let others = remembered.update(self.shared.node.name.as_str(), &now);
            drop(now);
            if let Some(others) = others {
                let this = Arc::clone(&self);
                // An error means that the process ends.
                let _ = tokio::task::spawn_blocking(move || this.kept.set_members(&others)).await;
            }

            tokio::select! {
                changed = members.changed() => if changed.is_err() { return },
                _ = own.changed() => {}
                _ = histories.changed() => {}
                _ = cluster.changed() => self.on_cluster_changed().await,
            }
        }
    }

    /// States the new cluster to other nodes, and saves it for the next run.
    async fn on_cluster_changed(&self) {
        self.affiliate();

        let kept = Arc::clone(&self.kept);
        let id = self.shared.cluster();
        // An error means that the process ends.
        let _ = tokio::task::spawn_blocking(move || id.map(|id| kept.set_cluster(id))).await;
    }

    /// States the cluster of this agent on all connections from now on.
    pub fn affiliate(&self) {
        let cluster = self.shared.cluster();
        self.gossip.set_affiliation(Affiliation { cluster, ..Affiliation::default() });
        self.identity.rcu(|old| Identity { cluster, ..Identity::clone(old) });
    }

    /// Joins the cluster of the node at this address.
    pub async fn join(&self, address: SocketAddr) -> Result<(), MembershipError> {
        match self.join_given(address).await {
            Ok(()) => {
                // The join has succeeded even if the leader takes longer.
                let _ = timeout(REGISTERED_LIMIT, self.shared.registered()).await;
            }
            Err(JoinError::Itself) => {}
            Err(error) => return Err(MembershipError::Refused(error.to_string())),
        }
        Ok(())
    }

    /// Makes a failed member one that has left. With `prune`, it is also forgotten.
    pub fn force_leave(&self, name: String, prune: bool) -> Result<(), MembershipError> {
        let is_known = self.gossip.force_leave(&name, prune);
        if is_known { Ok(()) } else { Err(MembershipError::NotFound(name)) }
    }

    /// Leaves the cluster gracefully.
    pub async fn leave(&self) {
        self.kept.set_left();

        // The secret reserves this node's name for certificates. Free the name for other
        // machines.
        if self.kept.has_node_secret() {
            let release = self.shared.link.call(Operation::ReleaseName(()).own(), Instant::now());
            // If this fails, the leader frees the name later.
            let _ = timeout(RELEASE_LIMIT, release).await;
        }

        self.gossip.leave().await;
    }

    /// The faults that this agent sees. `of_servers` is awaited and added only while a server responds.
    pub async fn findings(&self, of_servers: impl Future<Output = Vec<Finding>>) -> Vec<Finding> {
        let own = self.shared.node.name.as_str();
        let contact = self.shared.link.contact.borrow().clone();

        let mut findings = crate::findings::of_gossip(&self.gossip, own).await;
        // `false` says that this node does not lead. Only the leader reports that the cluster's time is wrong.
        findings.extend(self.shared.published.clock.findings(own, false));
        findings.extend(crate::findings::of_disks(&self.now()));
        findings.extend(crate::findings::of_own_tasks(own));
        findings.extend(crate::findings::of_own_parts(own));
        if contact.server.is_some() {
            // The server's copy of this agent's own findings may be outdated.
            let of_servers = of_servers.await;
            findings.extend(
                of_servers.into_iter().filter(|it| !it.is_published || it.subject.node != own),
            );
            return findings;
        }

        let causes: Vec<_> = [contact.failure].into_iter().chain(self.search.causes()).collect();
        let text = format!("{own} has no server: {}", causes.join("; "));
        findings.push(FindingKind::NotJoined.about(own, text));
        findings
    }
}
