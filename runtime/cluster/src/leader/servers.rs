//! Adds servers to the Raft configuration ("the log") and removes them, so that it follows the gossip members.
//!
//! | a server | what the leader does |
//! |---|---|
//! | is alive and not in the log | adds it without a vote; it gets one when it has been healthy for the stable time |
//! | the same, while fewer have a vote than `bootstrap_expect` | gives it a vote as soon as it has caught up |
//! | has left in order, or gossip has forgotten it (`force-leave -prune`) | removes it |
//! | returned under its name or address with an empty data directory | adds it in place of the former one, without waiting |
//! | failed | removes it after [`FAILED_FOR`], if [`FEWEST_VOTERS`] and `min_quorum` remain and `cleanup_dead_servers` is set |
//! | failed in gossip or was forgotten by it, but still takes the log | keeps it |
//! | has the ID in the log of another one that is alive | does not move that ID to its address |
//! | belongs to another cluster, or was removed by an operator | reports it, and does not add it |
//!
//! A removal is postponed if the remaining voters that are alive were not a majority.
//!
//! Source: openraft, "Dynamic membership"; Consul, "Autopilot", dead server cleanup.

use super::member_sync::MemberSync;
use crate::autopilot::has_majority_without;
use crate::autopilot::{Settings, Stability};
use crate::tags::{ServerTags, server_address};
use consensus::{ChangeError, Consensus, Server};
use gossip::{Member, Status};
use model::Autopilot;
use rutter_core::{FindingKind, Reporter};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::future::pending;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{Mutex, watch};
use tokio::time::{Instant, sleep, timeout};
use tracing::{error, info, warn};

/// How long a server must have failed before it is removed.
pub(crate) const FAILED_FOR: Duration = Duration::from_secs(10);

/// A server that has responded to the log within this time has not failed.
const CONTACT_AGE: Duration = Duration::from_secs(3);

/// How long to wait after a change that failed, and after one that changed nothing.
const RETRY: Duration = Duration::from_secs(1);

/// A failed voter is removed only if at least this many voters remain. Shrinking from three voters to two would gain
/// nothing: either way, one more failure stops the cluster.
const FEWEST_VOTERS: u64 = 3;

/// How often a leader that is alone compares the servers, if no member changes.
const ALONE_PERIOD: Duration = Duration::from_secs(10);

/// How often a leader with other servers compares them.
const PERIOD: Duration = Duration::from_secs(1);

/// How often the servers are compared while one waits for its vote.
const WAITING_PERIOD: Duration = Duration::from_millis(250);

/// The task that adds and removes servers. It runs as long as this server leads.
pub(crate) struct LogServers {
    log: Consensus,
    members: watch::Receiver<Arc<Vec<Member>>>,
    /// Held during a change, so that it does not overlap with a removal that an operator has requested.
    changing: Arc<Mutex<()>>,
    /// The name under which each server of the log was last seen.
    names: BTreeMap<u64, String>,
    /// Since when each failed server has been failed.
    failed: BTreeMap<u64, Instant>,
    /// The rejections that were logged already.
    refused: BTreeSet<Rejection>,
    autopilot: Arc<Settings>,
    /// The last index of the log at the last comparison.
    previous_last_index: u64,
}

/// The servers of the log and the members, as the leader knows them.
#[derive(Debug, Clone, Default)]
pub(crate) struct Situation {
    /// The leader's ID in the log.
    pub own: u64,
    /// The cluster's ID.
    pub cluster: u128,
    /// The newest format of log entries that the cluster has used.
    pub format: u32,
    /// The servers with a vote.
    pub voters: Vec<Server>,
    /// The servers without a vote.
    pub learners: Vec<Server>,
    /// Names under which servers of the log were seen, also if a server now has another ID there.
    pub names: BTreeMap<u64, String>,
    /// Servers that have failed for at least [`FAILED_FOR`].
    pub failed: BTreeSet<u64>,
    /// Servers that have just responded to the log, and so are alive whatever gossip says.
    pub replicating: BTreeSet<u64>,
    /// Servers that have been healthy for the stable time.
    pub stable: BTreeSet<u64>,
    /// The configuration in effect.
    pub autopilot: Autopilot,
}

/// A change of the log's servers.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Change {
    /// Add the server without a vote.
    Learn { name: String, server: Server },
    /// Add the server, or give it its vote or its new address. A former server of this name is removed.
    Add { name: String, server: Server, replaced: Option<u64> },
    /// Remove the server.
    Remove { name: String, id: u64, reason: &'static str },
}

/// Why a member does not become a server of the log. The first field of each variant is the member's name.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Rejection {
    /// It has the log of another cluster.
    OtherCluster(String),
    /// It cannot read the log's entries. The number is the newest format that it reads.
    OtherFormat(String, u32),
    /// An operator removed it.
    Removed(String),
}

impl fmt::Display for Rejection {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Rejection::OtherCluster(name) => write!(
                out,
                "{name} already has the data of another cluster, as after a start with -bootstrap; both keep their \
                 data. To add one of the servers to the other's cluster, stop it, move its data directory away and \
                 start it without -bootstrap"
            ),
            Rejection::OtherFormat(name, format) => write!(
                out,
                "{name} reads only up to version {format} of the log's format, and the cluster has used a newer one; \
                 upgrade it, or remove its max_format"
            ),
            Rejection::Removed(name) => write!(
                out,
                "{name} was removed from this cluster by an operator; to add it again, stop it, move its data \
                 directory away and start it"
            ),
        }
    }
}

impl LogServers {
    /// Creates the task for a new term, without earlier observations. Returns `None` if this server is always alone.
    pub fn new(member_sync: &MemberSync) -> Option<LogServers> {
        let log = member_sync.log.clone()?;
        let autopilot = member_sync.autopilot.clone()?;

        // What this server has observed in an earlier term is outdated.
        *autopilot.stability() = Stability::default();

        Some(LogServers {
            log,
            members: member_sync.members.clone(),
            changing: Arc::clone(&member_sync.changing),
            names: BTreeMap::new(),
            failed: BTreeMap::new(),
            refused: BTreeSet::new(),
            autopilot,
            previous_last_index: 0,
        })
    }

    /// Adds and removes servers as long as the future is polled.
    pub async fn follow(mut self) {
        let mut last = None;
        let reporter = Reporter::new();

        loop {
            let changing = Arc::clone(&self.changing).lock_owned().await;
            let members = Arc::clone(&self.members.borrow_and_update());
            let Some(situation) = self.situation(&members) else { return pending().await };

            let (change, refusals) = situation.compare(&members);
            for refusal in refusals.difference(&self.refused) {
                error!("{refusal}");
            }
            reporter.set(
                refusals.iter().map(|refusal| FindingKind::NotInLog.finding(refusal.to_string())),
            );
            self.refused = refusals;

            let Some(change) = change else {
                drop(changing);
                last = None;
                // An error means that the time is over, or that this server stops.
                let _ = timeout(situation.period(), self.members.changed()).await;
                continue;
            };

            let done = self.execute(&change).await;
            drop(changing);

            // A change that comes up twice in a row has had no effect yet.
            if done.is_err() || last.as_ref() == Some(&change) {
                sleep(RETRY).await;
            }
            last = Some(change);
        }
    }

    /// What the leader knows now; `None` if it is in no cluster.
    fn situation(&mut self, members: &[Member]) -> Option<Situation> {
        let status = self.log.status();
        let now = Instant::now();

        let progress = self.log.progress().into_iter();
        let replicating =
            progress.filter(|it| it.last_contact.is_some_and(|age| age < CONTACT_AGE));
        let replicating: BTreeSet<u64> = replicating.map(|server| server.id).collect();

        let mut failed = BTreeMap::new();
        for member in members {
            let Some(tags) = ServerTags::of(member) else { continue };
            self.names.insert(tags.log, member.name.clone());
            if member.status == Status::Failed && !replicating.contains(&tags.log) {
                let since = self.failed.get(&tags.log).copied().unwrap_or(now);
                failed.insert(tags.log, since);
            }
        }
        self.failed = failed;

        let servers = || status.voters.iter().chain(&status.learners);
        self.names.retain(|id, _| servers().any(|server| server.id == *id));

        let is_old = |since: &Instant| now.saturating_duration_since(*since) >= FAILED_FOR;
        let failed = self.failed.iter().filter(|(_, since)| is_old(since)).map(|(id, _)| *id);
        let failed = failed.collect();

        let (autopilot, _) = self.autopilot.now();
        let stable = self.stable(members, &status, &autopilot);

        Some(Situation {
            stable,
            replicating,
            autopilot,
            own: status.node_id,
            cluster: status.cluster_id?,
            format: status.format,
            failed,
            voters: status.voters,
            learners: status.learners,
            names: self.names.clone(),
        })
    }

    /// Records which servers are healthy, and returns the servers that have stayed healthy for autopilot's
    /// `server_stabilization_time`.
    fn stable(
        &mut self,
        members: &[Member],
        status: &consensus::Status,
        autopilot: &Autopilot,
    ) -> BTreeSet<u64> {
        // Under load, a server always lacks the entries that were written a moment ago. So its lag is measured against
        // the end of the log at the previous comparison.
        let due = std::mem::replace(&mut self.previous_last_index, status.last_log_index);
        let others = self.log.progress().into_iter().filter(|server| {
            autopilot.keeps_up(server.last_contact, due.saturating_sub(server.matched))
                && may_catch_up(members, server.id, status.cluster_id)
        });
        let healthy = others.map(|server| server.id).chain([status.node_id]).collect();

        let mut stability = self.autopilot.stability();
        let now = Instant::now();
        stability.observe(&healthy, now);

        let stable_time = autopilot.server_stabilization_time.positive().unwrap_or_default();
        stability.stable_for(stable_time, now)
    }

    /// Changes the log's servers. A server that fails while it catches up is not waited for.
    async fn execute(&mut self, change: &Change) -> Result<(), ()> {
        let done = match change {
            Change::Learn { name, server } => {
                info!(
                    node = name,
                    address = server.address,
                    "server receives the log, and gets a vote when it is stable"
                );
                self.log.add_learner(server.clone()).await
            }
            Change::Add { name, server, replaced } => {
                let id = server.id;
                if self.log.status().voters.iter().any(|voter| voter.id == id) {
                    info!(node = name, address = server.address, "server has another address");
                    return self.finish(self.log.add_server(server.clone()).await);
                }

                info!(node = name, address = server.address, "server joins the log");
                let adding = match replaced {
                    Some(old) => self.log.replace_server(*old, server.clone()),
                    None => self.log.add_server(server.clone()),
                };

                let cluster = self.log.status().cluster_id;
                let is_gone = |members: &Arc<Vec<Member>>| !may_catch_up(members, id, cluster);
                tokio::select! {
                    done = adding => done,
                    _ = self.members.wait_for(is_gone) => {
                        warn!(node = name, "server failed before it had caught up");
                        return Err(());
                    }
                }
            }
            Change::Remove { name, id, reason } => {
                info!(node = name, reason, "server removed from the log");
                self.log.remove_server(*id).await
            }
        };

        if let (Ok(()), Change::Add { name, .. }) = (&done, change) {
            info!(node = name, "server has a vote");
        }
        self.finish(done)
    }

    /// Logs a change that has failed.
    fn finish(&self, done: Result<(), ChangeError>) -> Result<(), ()> {
        match done {
            // A server that is still catching up is taken up again by the next comparison.
            Ok(()) | Err(ChangeError::CatchingUp) => Ok(()),
            Err(error) => {
                warn!(%error, "the log's servers were not changed, trying again");
                Err(())
            }
        }
    }
}

/// Whether a member with this ID in the log is alive and in no other cluster.
fn may_catch_up(members: &[Member], id: u64, cluster: Option<u128>) -> bool {
    let is_eligible =
        |tags: ServerTags| tags.log == id && (tags.cluster.is_none() || tags.cluster == cluster);
    let mut alive = members.iter().filter(|member| member.status == Status::Alive);
    alive.any(|member| ServerTags::of(member).is_some_and(is_eligible))
}

/// A member that is a server.
struct ServerMember<'m> {
    member: &'m Member,
    tags: ServerTags,
}

impl Situation {
    /// The next change, and the members that are refused. After a change, the function is called again.
    pub fn compare(&self, members: &[Member]) -> (Option<Change>, BTreeSet<Rejection>) {
        let servers: Vec<ServerMember<'_>> = members
            .iter()
            .filter_map(|member| Some(ServerMember { member, tags: ServerTags::of(member)? }))
            .collect();

        let mut refusals = BTreeSet::new();
        let mut joining = Vec::new();
        for server in servers.iter().filter(|server| server.member.status == Status::Alive) {
            match self.refusal(server) {
                Some(refusal) => {
                    refusals.insert(refusal);
                }
                None => joining.push(server),
            }
        }

        let change = self.removal(&servers, &joining).or_else(|| self.addition(&joining));
        (change, refusals)
    }

    /// When to compare again if no member changes.
    fn period(&self) -> Duration {
        if !self.learners.is_empty() {
            WAITING_PERIOD
        } else if self.voters.len() == 1 {
            ALONE_PERIOD
        } else {
            PERIOD
        }
    }

    /// Why this member must not be a server of the log; `None` if it may be.
    fn refusal(&self, server: &ServerMember<'_>) -> Option<Rejection> {
        let name = server.member.name.clone();
        let tags = &server.tags;

        if tags.cluster.is_some_and(|cluster| cluster != self.cluster) {
            return Some(Rejection::OtherCluster(name));
        }
        if self.contains(tags.log) {
            return None;
        }
        if tags.is_removed {
            return Some(Rejection::Removed(name));
        }
        (tags.format < self.format).then_some(Rejection::OtherFormat(name, tags.format))
    }

    fn contains(&self, id: u64) -> bool {
        self.all().any(|server| server.id == id)
    }

    fn all(&self) -> impl Iterator<Item = &Server> {
        self.voters.iter().chain(&self.learners)
    }

    /// The first server that is to be removed and that the majority can do without.
    ///
    /// `servers` are all members that are servers, and `joining` are the living ones that are not rejected.
    fn removal(
        &self,
        servers: &[ServerMember<'_>],
        joining: &[&ServerMember<'_>],
    ) -> Option<Change> {
        let alive: BTreeSet<u64> =
            joining.iter().map(|server| server.tags.log).chain([self.own]).collect();
        let gone = self.all().filter(|server| !alive.contains(&server.id));

        for server in gone {
            let Some((name, reason)) = self.why_removed(server, servers, joining) else { continue };

            // A server that an operator has removed counts as left, but may still run, and then confirms its own removal.
            let mut voting = alive.clone();
            voting.extend(self.replicating.get(&server.id));

            if has_majority_without(&self.voters, server.id, &voting) {
                return Some(Change::Remove { name, id: server.id, reason });
            }
        }

        None
    }

    /// The name of a server that is not alive, and why it should be removed; `None` if it stays.
    fn why_removed(
        &self,
        server: &Server,
        servers: &[ServerMember<'_>],
        joining: &[&ServerMember<'_>],
    ) -> Option<(String, &'static str)> {
        let id = server.id;
        let seen = servers.iter().find(|seen| seen.tags.log == id);
        let name = seen.map(|seen| &seen.member.name).or_else(|| self.names.get(&id));
        let shown = || name.cloned().unwrap_or_else(|| server.address.clone());

        if seen.is_some_and(|seen| seen.member.status == Status::Left) {
            return Some((shown(), "it has left"));
        }

        // Gossip listed the server earlier, since its name is known, but no longer does.
        let is_forgotten = seen.is_none() && name.is_some() && !self.replicating.contains(&id);
        if is_forgotten && !servers.iter().any(|new| self.replaces(new, server)) {
            return Some((shown(), "it is no member any more"));
        }

        let is_in_other_cluster =
            |seen: &ServerMember<'_>| seen.tags.cluster.is_some_and(|id| id != self.cluster);
        if seen.is_some_and(is_in_other_cluster) {
            return Some((shown(), "it has joined another cluster"));
        }

        let has_vote = |id: u64| self.voters.iter().any(|voter| voter.id == id);
        if joining.iter().any(|new| has_vote(new.tags.log) && self.replaces(new, server)) {
            return Some((shown(), "it has returned without its data"));
        }

        let is_spare = self.voters.len() as u64 > self.autopilot.min_quorum.max(FEWEST_VOTERS);
        let may_go = self.autopilot.cleanup_dead_servers && (is_spare || !has_vote(id));
        (may_go && self.failed.contains(&id)).then(|| (shown(), "it has failed"))
    }

    /// Whether a member has the name or address of another server of the log.
    fn replaces(&self, new: &ServerMember<'_>, old: &Server) -> bool {
        let has_name = self.names.get(&old.id) == Some(&new.member.name);
        let has_address = server_address(new.member, &new.tags) == old.address;
        new.tags.log != old.id && (has_name || has_address)
    }

    /// The first change that adds a living server, gives it its vote or corrects its address.
    fn addition(&self, joining: &[&ServerMember<'_>]) -> Option<Change> {
        let is_alive = |server: &Server| joining.iter().any(|seen| seen.tags.log == server.id);
        let expected = joining.iter().filter_map(|seen| seen.tags.expect).max().unwrap_or(0);
        let is_founding = self.voters.len() < expected as usize;
        let needs_stable_time =
            !is_founding && self.autopilot.server_stabilization_time.positive().is_some();

        joining.iter().find_map(|new| {
            let address = server_address(new.member, &new.tags);
            let server = Server { id: new.tags.log, address };
            // If two living members claim one ID, it is unclear which address is right.
            let is_cloned = joining.iter().filter(|seen| seen.tags.log == server.id).count() > 1;
            if is_cloned || self.voters.contains(&server) {
                return None;
            }

            let former = self.voters.iter().find(|old| !is_alive(old) && self.replaces(new, old));
            let name = new.member.name.clone();
            let replaced = former.map(|old| old.id);
            let has_vote = self.voters.iter().any(|voter| voter.id == server.id);
            if !needs_stable_time
                || has_vote
                || replaced.is_some()
                || self.stable.contains(&server.id)
            {
                return Some(Change::Add { name, server, replaced });
            }

            (!self.learners.contains(&server)).then_some(Change::Learn { name, server })
        })
    }
}

#[cfg(test)]
mod tests;
