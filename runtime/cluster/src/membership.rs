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
//! Each begins with the cluster's ID. The response is `ok` or an error (`encode`).

use crate::autopilot::Settings;
use crate::clock::Clock;
use crate::clones::Clones;
use crate::duties::servers::has_majority_without;
use crate::joining::SearchState;
use crate::kept::Kept;
use crate::network::{Handler, Kind, Messenger, OwnIdentity};
use crate::port::Port;
use crate::tags::{PRIVATE, ServerTags};
use crate::{conditions, health};
use bytes::Bytes;
use consensus::{ChangeError, Consensus, Server, Status};
use gossip::{Affiliation, Gossip, Tags};
use model::{Autopilot, Index};
use net::peers::Identity;
use seams::{
    BoxFuture, Condition, Credential, LogServer, Member, MemberStatus, Membership, MembershipError,
    ServerHealth, ServerRef,
};
use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};
use tracing::{error, info, warn};

/// The message of a server that an operator has removed.
pub(crate) const REMOVED: &str = "an operator removed this server from its cluster; to add it again, stop it, move \
                                  its data directory away and start it";

/// How long a change may take, with the election of a new leader.
const CHANGE_LIMIT: Duration = Duration::from_secs(10);

/// How long a server that leaves waits until the others have removed it.
const LEAVE_LIMIT: Duration = Duration::from_secs(3);

/// How long the leader waits until the members know that a server was removed.
const NOTICE_LIMIT: Duration = Duration::from_secs(2);

/// The time between two attempts of a change.
const PAUSE: Duration = Duration::from_millis(100);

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
    /// What this node published last.
    pub published: Mutex<ServerTags>,
    pub identity: OwnIdentity,
    pub clock: Arc<Clock>,
    /// `None` if this server is always alone.
    pub clones: Option<Arc<Clones>>,
    pub search: SearchState,
    pub kept: Kept,
    pub port: Port,
    /// What this server has found about its agents.
    pub agents: crate::agents::Findings,
    /// Executes the requests that they pass on, once the HTTP API runs.
    pub api: std::sync::OnceLock<Arc<dyn seams::ServerApi>>,
    pub autopilot: Arc<Settings>,
    /// Held during a change of the log's servers, also by the leader's duty.
    pub changing: Arc<tokio::sync::Mutex<()>>,
}

impl Members {
    /// Publishes the cluster of this server and whether it was removed, if that has changed.
    pub fn publish(&self) {
        let status = self.consensus.status();
        let mut published = self.published.lock().unwrap_or_else(PoisonError::into_inner);
        let new = ServerTags {
            cluster: status.cluster_id.filter(|_| status.last_log_index > 0),
            is_removed: self.kept.is_removed(),
            ..published.clone()
        };
        let identity = Identity { cluster: new.cluster, ..Identity::clone(&self.identity.load()) };
        for gossip in self.gossip.iter().chain(&self.wan) {
            let (former, server_address) = (status.former_cluster, identity.address.clone());
            gossip.set_affiliation(Affiliation { cluster: new.cluster, former, server_address });
        }
        self.identity.store(Arc::new(identity));
        let Some(gossip) = self.gossip.as_ref().filter(|_| *published != new) else { return };
        let mut tags = self.own.tags.clone();
        new.add_to(&mut tags);
        match gossip.set_tags(tags) {
            Ok(()) => *published = new,
            Err(error) => error!(%error, "this server cannot publish what others must know of it"),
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

    /// The members now, with this one.
    pub fn now(&self) -> Arc<Vec<gossip::Member>> {
        match &self.gossip {
            Some(gossip) => Arc::clone(&gossip.members().borrow()),
            None => Arc::new(vec![self.own.clone()]),
        }
    }

    /// Executes a change at the leader, and repeats it while there is none.
    async fn at_leader(&self, request: &Request) -> Result<(), MembershipError> {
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
            return self.carry_out(request).await;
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
            Err(error) if error.kind() == std::io::ErrorKind::NotConnected => {
                Err(MembershipError::NoLeader)
            }
            Err(error) => Err(MembershipError::Unknown(error.to_string())),
        }
    }

    async fn carry_out(&self, request: &Request) -> Result<(), MembershipError> {
        match request {
            Request::Remove(id) => self.remove(*id, false).await,
            Request::Leave(id) => self.remove(*id, true).await,
            Request::Transfer(to) => self.transfer(*to).await,
            Request::Removed => {
                let kept = self.kept.set_removed();
                error!("{REMOVED}");
                self.publish();
                kept.map_err(|error| MembershipError::Refused(error.to_string()))
            }
        }
    }

    async fn remove(&self, id: u64, is_leaving: bool) -> Result<(), MembershipError> {
        let _changing = self.changing.lock().await;
        let status = self.consensus.status();
        let Some(server) = all(&status).find(|server| server.id == id).cloned() else {
            // The leader's duty may have removed it already.
            return Ok(());
        };
        let mut alive = self.alive();
        alive.extend([status.node_id]);
        if is_leaving {
            alive.insert(id);
        }
        if !has_majority_without(&status.voters, id, &alive) {
            return Err(MembershipError::Refused(format!(
                "without {}, the servers that are alive would not be a majority, and the cluster would stop",
                server.address
            )));
        }
        if id == status.node_id {
            // The new leader does it.
            self.transfer(None).await?;
            return Err(MembershipError::NoLeader);
        }
        if !is_leaving && alive.contains(&id) {
            self.notify_removed(server.clone()).await;
        }
        info!(
            address = all(&status).find(|server| server.id == id).map(|one| one.address.as_str()),
            "server removed"
        );
        self.consensus.remove_server(id).await.map_err(change_error)
    }

    /// Makes sure that a removed server that is alive is not added again at once.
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

    async fn transfer(&self, to: Option<u64>) -> Result<(), MembershipError> {
        let changed = match to {
            Some(id) if id == self.consensus.status().node_id => return Ok(()),
            Some(id) => self.consensus.transfer_leadership(id).await,
            None => self.consensus.hand_over().await,
        };
        changed.map_err(change_error)
    }

    /// The IDs in the log of the members that are alive.
    pub fn alive(&self) -> BTreeSet<u64> {
        let members = self.now();
        let alive = members.iter().filter(|member| member.status == gossip::Status::Alive);
        alive.filter_map(|member| Some(ServerTags::of(member)?.log)).collect()
    }

    fn find(&self, server: &ServerRef) -> Result<u64, MembershipError> {
        let (wanted, is_id) = match server {
            ServerRef::Id(id) => (id, true),
            ServerRef::Address(address) => (address, false),
        };
        let status = self.consensus.status();
        let found = all(&status).find(|server| {
            let shown = self.shown(server, None, false);
            (if is_id { &shown.id } else { &shown.address }) == wanted
                || is_id && *wanted == format!("{:016x}", server.id)
        });
        found.map(|server| server.id).ok_or_else(|| {
            let what = if is_id { "ID" } else { "address" };
            MembershipError::NotFound(format!("a server with the {what} {wanted:?}"))
        })
    }

    /// The servers of the log as operators see them, first those with a vote.
    pub fn list(&self, status: &Status) -> Vec<LogServer> {
        let leader = self.consensus.leadership().borrow().leader.as_ref().map(|server| server.id);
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
            id: member
                .as_ref()
                .map_or(format!("{:016x}", server.id), |(_, tags)| tags.node_id.clone()),
            name: member.map(|(member, _)| member.name.clone()),
            address: server.address.clone(),
            is_leader: leader == Some(server.id),
            has_vote,
        }
    }
}

/// All servers of the log, in the order of [`Members::list`].
pub(crate) fn all(status: &Status) -> impl Iterator<Item = &Server> {
    status.voters.iter().chain(&status.learners)
}

impl Membership for Members {
    fn agent_rules(&self, view: &catalog::View) -> Option<model::acl::AgentRules> {
        Some(crate::agents::rules(view, self.consensus.status().cluster_id))
    }

    fn members(&self) -> Vec<Member> {
        self.now().iter().map(shown).collect()
    }

    fn join(&self, address: SocketAddr) -> BoxFuture<'_, Result<(), MembershipError>> {
        Box::pin(async move {
            let Some(gossip) = &self.gossip else { return Err(alone()) };
            if !self.kept.is_joinable() && self.port.is_closed() {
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
        let is_known = match &self.gossip {
            Some(gossip) => gossip.force_leave(&name, prune),
            None => self.own.name == name,
        };
        let done = if is_known { Ok(()) } else { Err(MembershipError::NotFound(name)) };
        Box::pin(std::future::ready(done))
    }

    fn leave(&self) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            let Some(gossip) = &self.gossip else { return };
            let status = self.consensus.status();
            tokio::join!(
                gossip.leave(),
                futures_util::future::OptionFuture::from(self.wan.as_ref().map(Gossip::leave))
            );
            let is_alone = status.voters.iter().all(|voter| voter.id == status.node_id);
            if is_alone || status.cluster_id.is_none() {
                return;
            }
            let removed =
                timeout(LEAVE_LIMIT, self.at_leader(&Request::Leave(status.node_id))).await;
            match removed {
                Ok(Ok(())) => info!("left the cluster"),
                Ok(Err(error)) => warn!(%error, "the other servers keep this one in their log"),
                Err(_) => warn!("the other servers did not confirm in time that this one has left"),
            }
        })
    }

    fn servers(&self) -> Vec<LogServer> {
        self.list(&self.consensus.status())
    }

    fn servers_at_leader(
        &self,
        _: Credential,
    ) -> BoxFuture<'_, Result<Vec<ServerHealth>, MembershipError>> {
        Box::pin(health::examine(self))
    }

    fn conditions(&self, _: Credential) -> BoxFuture<'_, Vec<Condition>> {
        Box::pin(conditions::of_all(self))
    }

    fn autopilot(
        &self,
        _: Credential,
        is_stale: bool,
    ) -> BoxFuture<'_, Result<(Autopilot, Index), MembershipError>> {
        Box::pin(self.autopilot.read(is_stale))
    }

    fn remove_server(
        &self,
        _: Credential,
        server: ServerRef,
    ) -> BoxFuture<'_, Result<(), MembershipError>> {
        Box::pin(async move {
            let id = self.find(&server)?;
            self.at_leader(&Request::Remove(id)).await
        })
    }

    fn transfer_leadership(
        &self,
        _: Credential,
        to: Option<ServerRef>,
    ) -> BoxFuture<'_, Result<(), MembershipError>> {
        Box::pin(async move {
            let to = to.map(|server| self.find(&server)).transpose()?;
            self.at_leader(&Request::Transfer(to)).await
        })
    }

    fn allow_joining(&self) -> BoxFuture<'_, Result<(), MembershipError>> {
        Box::pin(async move {
            let Some(gossip) = &self.gossip else { return Err(alone()) };
            let refused = |error: std::io::Error| MembershipError::Refused(error.to_string());
            self.kept.allow_joining().map_err(refused)?;
            gossip.open();
            self.wan.iter().for_each(Gossip::open);
            self.port.open().map_err(refused)?;
            info!("other servers may join this one");
            Ok(())
        })
    }
}

fn alone() -> MembershipError {
    MembershipError::Refused("this server runs without gossip, and so without others".to_owned())
}

/// A member without the tags that only servers use.
pub(crate) fn shown(member: &gossip::Member) -> Member {
    let tags: Tags = member.tags.clone();
    Member {
        name: member.name.clone(),
        address: member.address.ip(),
        port: member.address.port(),
        tags: tags.into_iter().filter(|(name, _)| !name.starts_with(PRIVATE)).collect(),
        status: match member.status {
            gossip::Status::Alive => MemberStatus::Alive,
            gossip::Status::Leaving => MemberStatus::Leaving,
            gossip::Status::Left => MemberStatus::Left,
            gossip::Status::Failed => MemberStatus::Failed,
        },
    }
}

fn change_error(error: ChangeError) -> MembershipError {
    match error {
        ChangeError::NoLeader | ChangeError::Stopped => MembershipError::NoLeader,
        ChangeError::Refused(reason) => MembershipError::Refused(reason),
        ChangeError::Unconfirmed => MembershipError::Unknown(error.to_string()),
        ChangeError::CatchingUp => MembershipError::Refused(error.to_string()),
    }
}

/// Handles the requests of other servers.
pub(crate) struct Operator(pub Arc<Members>);

impl Handler for Operator {
    fn answer(&self, kind: Kind, request: Bytes) -> BoxFuture<'static, Bytes> {
        let members = Arc::clone(&self.0);
        Box::pin(async move {
            if kind == Kind::Conditions {
                return conditions::encode(conditions::of_this(&members).await);
            }
            if let Some(state) = health::answer(&members, &request) {
                return state;
            }
            let cluster = members.consensus.status().cluster_id;
            encode(match Request::decode(&request) {
                Some((of, request)) if Some(of) == cluster => match request {
                    Request::Removed => members.carry_out(&request).await,
                    _ if members.consensus.leadership().borrow().is_leader => {
                        members.carry_out(&request).await
                    }
                    _ => Err(MembershipError::NoLeader),
                },
                Some(_) => Err(MembershipError::Refused("the server is in another cluster".into())),
                None => {
                    Err(MembershipError::Refused("the server does not know this request".into()))
                }
            })
        })
    }
}

/// A request to another server, mostly the leader. IDs are those in the log.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Request {
    Remove(u64),
    Leave(u64),
    Transfer(Option<u64>),
    /// The receiver was removed by an operator.
    Removed,
}

impl Request {
    fn encode(self, cluster: u128) -> Bytes {
        let text = match self {
            Request::Remove(id) => format!("{cluster:032x} remove {id:016x}"),
            Request::Leave(id) => format!("{cluster:032x} leave {id:016x}"),
            Request::Transfer(Some(id)) => format!("{cluster:032x} transfer {id:016x}"),
            Request::Transfer(None) => format!("{cluster:032x} transfer"),
            Request::Removed => format!("{cluster:032x} removed"),
        };
        text.into()
    }

    fn decode(bytes: &[u8]) -> Option<(u128, Request)> {
        let mut words = std::str::from_utf8(bytes).ok()?.split(' ');
        let cluster = u128::from_str_radix(words.next()?, 16).ok()?;
        let (verb, id) = (words.next()?, words.next());
        let id = id.map(|id| u64::from_str_radix(id, 16)).transpose().ok()?;
        let request = match (verb, id) {
            ("remove", Some(id)) => Request::Remove(id),
            ("leave", Some(id)) => Request::Leave(id),
            ("transfer", to) => Request::Transfer(to),
            ("removed", None) => Request::Removed,
            _ => return None,
        };
        words.next().is_none().then_some((cluster, request))
    }
}

/// A result as `ok`, or as the kind of the error and its text.
fn encode(result: Result<(), MembershipError>) -> Bytes {
    let text = match result {
        Ok(()) => "ok".to_owned(),
        Err(MembershipError::NoLeader) => "no-leader".to_owned(),
        Err(MembershipError::NotFound(what)) => format!("not-found {what}"),
        Err(MembershipError::Refused(why)) => format!("refused {why}"),
        Err(MembershipError::Unknown(why)) => format!("unknown {why}"),
    };
    text.into()
}

fn decode(response: &[u8]) -> Result<(), MembershipError> {
    let text = String::from_utf8_lossy(response);
    let (kind, detail) = text.split_once(' ').unwrap_or((&text, ""));
    Err(match kind {
        "ok" => return Ok(()),
        "no-leader" => MembershipError::NoLeader,
        "not-found" => MembershipError::NotFound(detail.to_owned()),
        "refused" => MembershipError::Refused(detail.to_owned()),
        _ => MembershipError::Unknown(text.into_owned()),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn requests_and_results_are_read_as_they_were_written() {
        for request in [
            Request::Remove(7),
            Request::Leave(u64::MAX),
            Request::Transfer(None),
            Request::Transfer(Some(1)),
            Request::Removed,
        ] {
            assert_eq!(Request::decode(&request.encode(5)), Some((5, request)));
        }
        for wrong in ["", "5", "5 remove", "5 remove x", "5 removed 1", "5 leave 1 2", "x removed"]
        {
            assert_eq!(Request::decode(wrong.as_bytes()), None, "{wrong}");
        }
        for result in [
            Ok(()),
            Err(MembershipError::NoLeader),
            Err(MembershipError::NotFound("a server".into())),
            Err(MembershipError::Refused("no majority".into())),
        ] {
            assert_eq!(decode(&encode(result.clone())), result);
        }
        assert!(matches!(decode(b"unknown lost"), Err(MembershipError::Unknown(_))));
    }
}
