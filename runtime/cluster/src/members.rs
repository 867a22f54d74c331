//! The members of the datacenter and the servers of the log, for operators.
//!
//! Changes of the log's servers are sent to the leader, as lines of text:
//!
//! | request | the leader |
//! |---|---|
//! | `remove ID` | removes the server; one that is alive is first notified with `removed` |
//! | `leave ID` | removes the server, which sends this itself |
//! | `transfer [ID]` | makes another server the leader |
//!
//! Each request begins with the cluster's ID. The response is `ok` or an error. `protocol/operator` encodes both.

use crate::addresses::Addresses;
use crate::autopilot::Settings;
use crate::autopilot::has_majority_without;
use crate::clock::Clock;
use crate::clones::Clones;
use crate::forward::route;
use crate::joining::SearchState;
use crate::local_state::LocalState;
use crate::log::{all, established_cluster};
use crate::network::{Kind, Messenger, OwnIdentity};
use crate::port::Port;
use crate::protocol::operator::{Request, STATE_LIMIT, decode, state_request};
use crate::tags::ServerTags;
use algorithms::sync::lock;
use consensus::{ChangeError, Consensus, Server, Status};
use gossip::{Affiliation, Gossip};
use net::peers::Identity;
use rutter_core::{LogServer, MembershipError, Reporter, ServerRef};
use std::collections::BTreeSet;
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};
use tracing::{error, info, warn};

/// The message of a server that an operator has removed.
pub(crate) const REMOVED: &str = "an operator removed this server from its cluster; to add it again, stop it, move \
                                  its data directory away and start it";

static UNPUBLISHED_TAGS: Reporter = Reporter::new();

/// How long a change may take, with the election of a new leader.
const CHANGE_LIMIT: Duration = Duration::from_secs(10);

/// How long the leader waits until the members know that a server was removed.
const NOTICE_LIMIT: Duration = Duration::from_secs(2);

/// The time between two attempts of a change.
const PAUSE: Duration = Duration::from_millis(100);

/// Who asks for the removal of a server.
#[derive(Clone, Copy, PartialEq, Eq)]
enum RemovedBy {
    Operator,
    /// The server is leaving.
    Itself,
}

/// The members as this server knows them.
pub(crate) struct Members {
    pub consensus: Consensus,
    /// `None` if this server is always alone.
    pub gossip: Option<Gossip>,
    /// Its gossip with the servers of all datacenters.
    pub wan: Option<Gossip>,
    pub messenger: Option<Arc<dyn Messenger>>,
    /// This node.
    pub own: gossip::Member,
    /// The gossip tags that this node published last.
    pub published: Mutex<ServerTags>,
    pub identity: OwnIdentity,
    pub clock: Arc<Clock>,
    /// Detects copies of this server; `None` if this server is always alone.
    pub clones: Option<Arc<Clones>>,
    pub search: SearchState,
    /// What this server remembers about its cluster across restarts.
    pub kept: LocalState,
    pub port: Port,
    /// The TLS between nodes; `None` if this server is always alone.
    pub tls: Option<net::tls::Tls>,
    /// The addresses at which gossip currently sees the servers.
    pub addresses: Arc<Addresses>,
    pub autopilot: Arc<Settings>,
    /// Held during a change of the log's servers, also by the leader's duty.
    pub changing: Arc<tokio::sync::Mutex<()>>,
}

impl Members {
    /// Publishes the cluster of this server and whether it was removed, if that has changed.
    pub fn publish(&self) {
        let status = self.consensus.status();
        let mut published = lock(&self.published);
        let new = ServerTags {
            cluster: established_cluster(&status),
            is_removed: self.kept.is_removed(),
            ..published.clone()
        };

        let identity = Identity { cluster: new.cluster, ..Identity::clone(&self.identity.load()) };
        for gossip in self.gossip.iter().chain(&self.wan) {
            let former = status.former_cluster;
            let server_address = identity.address.clone();
            gossip.set_affiliation(Affiliation { cluster: new.cluster, former, server_address });
        }
        self.identity.store(Arc::new(identity));

        let Some(gossip) = &self.gossip else { return };
        if *published == new {
            return;
        }

        let mut tags = self.own.tags.clone();
        new.add_to(&mut tags);
        match gossip.set_tags(tags) {
            Ok(()) => {
                *published = new;
                UNPUBLISHED_TAGS.clear();
            }
            Err(error) => {
                error!(%error, "this server cannot publish what others must know of it");
                UNPUBLISHED_TAGS.set([crate::tags::of_unpublished_tags(error)]);
            }
        }
    }

    /// All members and their changes; none if this server is always alone.
    pub fn watch(&self) -> watch::Receiver<Arc<Vec<gossip::Member>>> {
        self.gossip.as_ref().map_or_else(|| watch::channel(Arc::default()).1, Gossip::members)
    }

    /// Ends gossip and the connections of others.
    pub async fn shutdown(&self) {
        self.port.shutdown().await;
        if let Some(gossip) = &self.gossip {
            gossip.shutdown().await;
        }
    }

    /// The current members, including this node.
    pub fn now(&self) -> Arc<Vec<gossip::Member>> {
        match &self.gossip {
            Some(gossip) => Arc::clone(&gossip.members().borrow()),
            None => Arc::new(vec![self.own.clone()]),
        }
    }

    /// The leader. Like a read, this waits for an election, so that clients do not notice a transfer of the leadership.
    pub async fn leader(&self) -> Result<Server, MembershipError> {
        let mut leadership = self.consensus.leadership();

        match timeout(route::TIMEOUT, leadership.wait_for(|now| now.leader.is_some())).await {
            Ok(Ok(now)) => now.leader.clone().ok_or(MembershipError::NoLeader),
            // The log has stopped, or the time is over.
            Ok(Err(_)) | Err(_) => Err(MembershipError::NoLeader),
        }
    }

    /// Executes a change at the leader. While there is no leader, retries for up to `CHANGE_LIMIT`.
    pub async fn at_leader(&self, request: &Request) -> Result<(), MembershipError> {
        let attempts = async {
            loop {
                match self.try_at_leader(request).await {
                    Err(MembershipError::NoLeader) => sleep(PAUSE).await,
                    done => return done,
                }
            }
        };

        timeout(CHANGE_LIMIT, attempts).await.unwrap_or(Err(MembershipError::NoLeader))
    }

    async fn try_at_leader(&self, request: &Request) -> Result<(), MembershipError> {
        let now = self.consensus.leadership().borrow().clone();
        if now.is_leader {
            return self.execute(request).await;
        }

        let (Some(leader), Some(messenger)) = (now.leader, &self.messenger) else {
            return Err(MembershipError::NoLeader);
        };
        self.send(&**messenger, leader, request).await
    }

    async fn send(
        &self,
        messenger: &dyn Messenger,
        to: Server,
        request: &Request,
    ) -> Result<(), MembershipError> {
        let Some(cluster) = self.consensus.status().cluster_id else {
            return Err(MembershipError::NoLeader);
        };

        match messenger.call(to, Kind::Operate, request.encode(cluster)).await {
            Ok(response) => decode(&response),
            // The request was not sent, so it can be repeated.
            Err(error) if error.kind() == std::io::ErrorKind::NotConnected => {
                Err(MembershipError::NoLeader)
            }
            Err(error) => Err(MembershipError::Unknown(error.to_string())),
        }
    }

    /// Executes a request on this server, without forwarding it to the leader.
    pub async fn execute(&self, request: &Request) -> Result<(), MembershipError> {
        match request {
            Request::Remove(id) => self.remove(*id, RemovedBy::Operator).await,
            Request::Leave(id) => self.remove(*id, RemovedBy::Itself).await,
            Request::Transfer(to) => self.transfer(*to).await,
            Request::Removed => {
                let kept = self.kept.set_removed();
                error!("{REMOVED}");
                self.publish();
                kept.map_err(|error| MembershipError::Refused(error.to_string()))
            }
        }
    }

    /// Removes a server from the log, unless the cluster would lose its majority.
    async fn remove(&self, id: u64, by: RemovedBy) -> Result<(), MembershipError> {
        let _changing = self.changing.lock().await;
        let status = self.consensus.status();
        let Some(server) = all(&status).find(|server| server.id == id).cloned() else {
            // The leader's duty may have removed it already.
            return Ok(());
        };

        let mut alive = self.alive();
        alive.insert(status.node_id);
        if by == RemovedBy::Itself {
            // The server has left gossip already, but it still votes.
            alive.insert(id);
        }
        if !has_majority_without(&status.voters, id, &alive) {
            return Err(MembershipError::Refused(format!(
                "without {}, the servers that are alive would not be a majority, and the cluster would stop",
                server.address
            )));
        }

        if id == status.node_id {
            // `NoLeader` makes the caller repeat the request at the new leader.
            self.transfer(None).await?;
            return Err(MembershipError::NoLeader);
        }

        if by == RemovedBy::Operator && alive.contains(&id) {
            self.notify_removed(server.clone()).await;
        }

        info!(address = server.address, "server removed");
        self.consensus.remove_server(id).await.map_err(change_error)
    }

    /// Tells a living server that it is being removed, and waits until its gossip tags say so. Otherwise the leader
    /// would add it again at once.
    async fn notify_removed(&self, server: Server) {
        let (Some(gossip), Some(messenger)) = (&self.gossip, &self.messenger) else { return };
        let id = server.id;

        let noticed = async {
            let sent = self.send(&**messenger, server, &Request::Removed).await;
            let is_removed = |member: &gossip::Member| {
                ServerTags::of(member).is_some_and(|tags| tags.log == id && tags.is_removed)
            };
            let mut members = gossip.members();
            // An error means that gossip has ended.
            let _ = members.wait_for(|members| members.iter().any(is_removed)).await;
            sent
        };

        if !matches!(timeout(NOTICE_LIMIT, noticed).await, Ok(Ok(()))) {
            warn!("the removed server was not notified; it joins again when it is reachable");
        }
    }

    /// Transfers leadership to the server `to`, or lets the log choose a successor.
    async fn transfer(&self, to: Option<u64>) -> Result<(), MembershipError> {
        let changed = match to {
            Some(id) if id == self.consensus.status().node_id => return Ok(()),
            // Its log may be complete, so the leader would step down for it, and the cluster would have to hold an election.
            Some(id) if self.is_unreachable(id).await => {
                let why = "the new leader cannot be reached; nothing changed";
                return Err(MembershipError::Refused(why.to_owned()));
            }
            Some(id) => self.consensus.transfer_leadership(id).await,
            None => self.consensus.hand_over().await,
        };
        changed.map_err(change_error)
    }

    /// Whether a request to another server of the log evidently fails.
    /// A server that is only slow gets the benefit of the doubt.
    async fn is_unreachable(&self, id: u64) -> bool {
        let status = self.consensus.status();
        let Some(server) = all(&status).find(|server| server.id == id) else { return false };
        let (Some(messenger), Some(cluster)) = (&self.messenger, status.cluster_id) else {
            return false;
        };

        let call = messenger.call(server.clone(), Kind::Operate, state_request(cluster).into());
        matches!(timeout(STATE_LIMIT, call).await, Ok(Err(_)))
    }

    /// The IDs in the log of the members that are alive.
    pub fn alive(&self) -> BTreeSet<u64> {
        let members = self.now();
        let alive = members.iter().filter(|member| member.status == gossip::Status::Alive);
        alive.filter_map(|member| Some(ServerTags::of(member)?.log)).collect()
    }

    /// The ID in the log of a server that an operator has named by its node ID, its ID in the log, or its address.
    pub fn find(&self, named: &ServerRef) -> Result<u64, MembershipError> {
        let status = self.consensus.status();
        let found = all(&status).find(|server| match named {
            ServerRef::Id(id) => {
                *id == self.shown(server, None, false).id || *id == format!("{:016x}", server.id)
            }
            ServerRef::Address(address) => *address == server.address,
        });

        found.map(|server| server.id).ok_or_else(|| {
            MembershipError::NotFound(match named {
                ServerRef::Id(id) => format!("a server with the ID {id:?}"),
                ServerRef::Address(address) => format!("a server with the address {address:?}"),
            })
        })
    }

    /// The servers of the log as operators see them, first those with a vote.
    pub fn list(&self, status: &Status) -> Vec<LogServer> {
        let leader = self.consensus.leadership().borrow().leader.as_ref().map(|server| server.id);
        self.list_with_leader(status, leader)
    }

    /// The servers of the log as operators see them, with a leader that the caller has determined.
    pub fn list_with_leader(&self, status: &Status, leader: Option<u64>) -> Vec<LogServer> {
        let voters = status.voters.iter().map(|server| self.shown(server, leader, true));
        let learners = status.learners.iter().map(|server| self.shown(server, leader, false));
        voters.chain(learners).collect()
    }

    /// A server of the log as operators see it.
    fn shown(&self, server: &Server, leader: Option<u64>, has_vote: bool) -> LogServer {
        let members = self.now();
        let member = members.iter().find_map(|member| {
            let tags = ServerTags::of(member)?;
            (tags.log == server.id).then_some((member, tags))
        });

        LogServer {
            id: match &member {
                Some((_, tags)) => tags.node_id.clone(),
                None => format!("{:016x}", server.id),
            },
            name: member.map(|(member, _)| member.name.clone()),
            address: server.address.clone(),
            is_leader: leader == Some(server.id),
            has_vote,
        }
    }
}

/// The error for a request that needs gossip on a server without it.
pub(crate) fn alone() -> MembershipError {
    MembershipError::Refused("this server runs without gossip, and so without others".to_owned())
}

fn change_error(error: ChangeError) -> MembershipError {
    match error {
        ChangeError::NoLeader | ChangeError::Stopped => MembershipError::NoLeader,
        ChangeError::Refused(reason) => MembershipError::Refused(reason),
        ChangeError::Unconfirmed => MembershipError::Unknown(error.to_string()),
        ChangeError::CatchingUp => MembershipError::Refused(error.to_string()),
    }
}
