//! How every server, whether it leads or not, reacts to changes of the gossip members.
//!
//! A server publishes its cluster, remembers where the others are, and, as long as it has no cluster, decides whether
//! to create one (`bootstrap`). Without a leader it searches for the other servers.

use crate::addresses::Addresses;
use crate::bootstrap::{Candidate, Step, next_step};
use crate::joining::{Attempt, FIRST_PAUSE, pauses};
use crate::local_state::MEMBERS_MAX;
use crate::members::Members;
use crate::tags::{ServerTags, server_address, servers};
use gossip::{Gossip, Member, Status};
use rutter_core::{Finding, FindingKind, Join, Reporter};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{sleep, timeout};
use tracing::{error, info, warn};

/// How long the members must stay the same before a cluster of them is created, so that all waiting servers know the
/// same members.
const SETTLED: Duration = Duration::from_millis(300);

/// How often a waiting server checks whether it was added to a cluster.
const WAITING_PERIOD: Duration = Duration::from_millis(500);

/// How often a server in a cluster checks for changes of which it is not notified.
const PERIOD: Duration = Duration::from_secs(10);

/// Follows the members for ever.
pub(crate) async fn follow(this: Arc<Members>, gossip: Gossip, addresses: Arc<Addresses>) {
    let mut members = gossip.members();
    let mut leadership = this.consensus.leadership();
    let mut last_step = None;
    let mut has_warned_of_join = false;
    let reporter = Reporter::new();
    let mut remembered = Remembered::default();

    loop {
        let now = Arc::clone(&members.borrow_and_update());
        if !has_warned_of_join && this.port.is_closed() && gossip.counts().dropped_closed > 0 {
            has_warned_of_join = true;
            warn!(
                "another node tries to join, which this server's data from an older version does not allow; if that \
                 is intended, run `rutter operator allow-join`"
            );
        }

        addresses.update(&now);
        this.publish();
        if let Some(others) = remembered.update(&this.own.name, &now) {
            let this = Arc::clone(&this);
            // An error means that the process ends.
            let _ = tokio::task::spawn_blocking(move || this.kept.set_members(&others)).await;
        }

        let status = this.consensus.status();
        let is_waiting = status.cluster_id.is_none();
        if is_waiting {
            let step = next_step(status.node_id, &candidates(&now));
            let is_new = last_step.as_ref() != Some(&step);
            if let Step::Found(servers) = &step {
                let is_settled = timeout(SETTLED, members.changed()).await.is_err();
                if !is_settled || this.consensus.status().cluster_id.is_some() {
                    continue;
                }
                create_cluster(&this, servers).await;
            } else if is_new {
                report_step(&step);
            }
            reporter.set(obstacle(&step));
            last_step = Some(step);
        } else {
            reporter.clear();
        }

        // Gossip can update the list in place only while nobody holds it.
        drop(now);

        let period = if this.identity.load().cluster.is_none() { WAITING_PERIOD } else { PERIOD };
        tokio::select! {
            changed = members.changed() => if changed.is_err() { return },
            changed = leadership.changed() => {
                if changed.is_err() {
                    return;
                }
                report_leader(&leadership.borrow_and_update(), &members.borrow());
            }
            () = sleep(period) => {}
        }
    }
}

/// A background task that joins the known and the configured nodes while this server has no leader, or no other member.
pub(crate) async fn search(
    this: Arc<Members>,
    gossip: Gossip,
    configured: Join,
    remembered: Vec<SocketAddr>,
) {
    let mut leadership = this.consensus.leadership();
    let mut members = gossip.members();
    let has_addresses = !(remembered.is_empty() && configured.is_empty());
    let mut pause = pauses(&configured);
    let mut is_first = true;

    loop {
        let now = Arc::clone(&members.borrow_and_update());
        let has_leader = leadership.borrow_and_update().leader.is_some();

        // A lone server can be its own leader, but still searches if it knows addresses to try.
        if has_leader && (has_met_others(&this.own.name, &now) || !has_addresses) {
            this.search.end();
            drop(now);
            if leadership.wait_for(|now| now.leader.is_none()).await.is_err() {
                return;
            }

            pause = pauses(&configured);
            is_first = false;
            // Most elections are over after this pause.
            sleep(FIRST_PAUSE).await;
            continue;
        }

        let mut attempt = Attempt::default();
        let is_missing = |address: &SocketAddr| {
            now.iter().all(|member| member.address != *address || member.status == Status::Failed)
        };
        attempt.add_remembered(remembered.iter().copied().filter(is_missing));
        let known_servers = servers(&now).map(|(member, _)| member);
        attempt.add_members(known_servers.filter(|member| member.status == Status::Failed));
        drop(now);

        // At the start, the configured nodes are being joined anyway.
        if !is_first {
            attempt.add_configured(&configured).await;
        }
        is_first = false;

        attempt.keep_one_cluster(&gossip).await;
        attempt.run(&gossip).await;
        this.search.record(&attempt);

        let changed = leadership.wait_for(|now| now.leader.is_some() != has_leader);
        let has_log_stopped = matches!(timeout(pause.step(), changed).await, Ok(Err(_)));
        if has_log_stopped {
            return;
        }
    }
}

/// Whether gossip has reached another node. Failed members are no proof, because they may only have been recalled.
fn has_met_others(own: &str, members: &[Member]) -> bool {
    members.iter().any(|member| member.name != own && member.status != Status::Failed)
}

/// What an operator must change before a cluster can be created.
fn obstacle(step: &Step) -> Option<Finding> {
    let reason = match step {
        Step::Wait { expected: 0, found: 2.. } => "no server has -bootstrap-expect",
        Step::Blocked(reason) => reason,
        Step::Wait { .. } | Step::Join(_) | Step::Found(_) => return None,
    };

    let finding = FindingKind::NotJoined.finding(format!("no cluster is created: {reason}"));
    Some(finding.with_remedy("start all servers with the same -bootstrap-expect"))
}

fn report_step(step: &Step) {
    match step {
        Step::Wait { expected: 0, found: 1 } => info!("waiting for a server of a cluster"),
        Step::Wait { expected: 0, .. } => {
            warn!("waiting for a server of a cluster; none has -bootstrap-expect yet");
        }
        Step::Wait { expected, found } => info!(expected, found, "waiting for servers"),
        Step::Join(node) => info!(node, "waiting until a server adds this one"),
        Step::Blocked(reason) => error!(reason, "no cluster is created"),
        Step::Found(_) => {}
    }
}

/// The servers that are alive.
fn candidates(members: &[Member]) -> Vec<Candidate> {
    let alive = members.iter().filter(|member| member.status == Status::Alive);
    let candidate = |member: &Member| {
        let tags = ServerTags::of(member).filter(|tags| !tags.is_removed)?;
        let address = server_address(member, &tags);
        Some(Candidate { name: member.name.clone(), address, tags })
    };

    alive.filter_map(candidate).collect()
}

/// Creates a cluster of these servers. After a failure it pauses, and the caller tries again.
async fn create_cluster(this: &Members, servers: &[Candidate]) {
    let names: Vec<&str> = servers.iter().map(|server| server.name.as_str()).collect();
    info!(servers = format!("[{}]", names.join(" ")), "cluster founded");

    let server =
        |one: &Candidate| consensus::Server { id: one.tags.log, address: one.address.clone() };
    if let Err(error) = this.consensus.found(servers.iter().map(server).collect()).await {
        warn!(%error, "the cluster was not created, trying again");
        sleep(WAITING_PERIOD).await;
    }
}

/// The addresses that a node has stored, so that it finds the other members after a restart.
#[derive(Debug, Default)]
pub(crate) struct Remembered(Option<Vec<SocketAddr>>);

impl Remembered {
    /// Returns the addresses to store, servers first. Returns `None` if they have not changed, or
    /// if this node has met no other, so that a restart does not erase the stored addresses.
    pub fn update(&mut self, own: &str, members: &[Member]) -> Option<Vec<SocketAddr>> {
        let others = members.iter().filter(|member| {
            member.name != own && matches!(member.status, Status::Alive | Status::Failed)
        });
        let servers = others.clone().filter(|one| ServerTags::of(one).is_some());
        let agents = others.filter(|one| ServerTags::of(one).is_none());
        let new: Vec<_> = servers.chain(agents).take(MEMBERS_MAX).map(|it| it.address).collect();

        if !has_met_others(own, members) || self.0.as_ref() == Some(&new) {
            return None;
        }

        self.0 = Some(new.clone());
        Some(new)
    }
}

/// Logs which other server leads. This one logs its own election when it takes up the duties.
fn report_leader(now: &consensus::Leadership, members: &[Member]) {
    if now.is_leader {
        return;
    }
    let Some(leader) = &now.leader else { return };

    let is_leader =
        |member: &&Member| ServerTags::of(member).is_some_and(|tags| tags.log == leader.id);
    let node = members.iter().find(is_leader).map_or(&leader.address, |member| &member.name);
    info!(node, term = now.term, "leader elected");
}
