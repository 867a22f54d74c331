//! Finds the client agents that gossip, but that no server hears from.
//!
//! Such an agent cannot report its checks, so the catalog keeps old results. Each server knows only its own followers,
//! which here means the client agents that fetch changes from it. So the leader collects the lists of all servers in
//! periodic rounds. `member_sync` writes the result into the nodes' liveness checks.

use crate::log::all;
use crate::members::Members;
use crate::network::Kind;
use crate::protocol::findings::{decode_followers, follower_key};
use crate::tags::is_client;
use bytes::Bytes;
use catalog::why::LIVENESS;
use catalog::{NodeKey, View};
use futures_util::future::join_all;
use gossip::{Member, Status};
use model::{CheckId, Tenant, Timestamp};
use rutter_core::{CatalogReader, Finding, FindingKind};
use std::collections::{BTreeMap, HashSet};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{sleep, timeout};

/// The time between two rounds. A server lists an agent for up to two heartbeats after its last request, so with
/// [`ROUNDS`] a silent agent is found within 20 seconds.
const PERIOD: Duration = Duration::from_secs(3);

/// The delay before a new leader's first round, and before repeating a round in which a server did not respond. Both
/// happen when a server is lost, which must not delay the detection by whole periods.
const RETRY: Duration = Duration::from_secs(1);

/// The timeout of a request for another server's followers.
const TIMEOUT: Duration = Duration::from_secs(2);

/// An agent counts as silent when it stays missing for this many further rounds. An agent that only moves to another
/// server is back sooner.
const ROUNDS: usize = 3;

/// Agents get one extra round per this many members, because a large fleet takes longer to move to other servers.
const MEMBERS_PER_ROUND: usize = 1000;

/// The silent agents by name, each with the time at which a server last heard from it.
pub(crate) type Silent = BTreeMap<String, Timestamp>;

/// The agents that were missing in the last round, by name.
#[derive(Debug, Default)]
struct Missing(BTreeMap<String, Absence>);

#[derive(Debug, Clone, Copy)]
struct Absence {
    since: Timestamp,
    rounds_left: usize,
}

impl Missing {
    /// Counts a round in which the servers had these followers. Returns the agents that are silent now.
    fn count_round(
        &mut self,
        members: &[Member],
        followers: &HashSet<u64>,
        view: &View,
        now: Timestamp,
    ) -> Silent {
        let before = std::mem::take(&mut self.0);
        let rounds = ROUNDS + members.len() / MEMBERS_PER_ROUND;

        for member in members.iter().filter(|member| is_missing(member, followers)) {
            let absence = match (before.get(&member.name), recorded(view, member)) {
                (Some(known), _) => {
                    Absence { rounds_left: known.rounds_left.saturating_sub(1), ..*known }
                }
                // An earlier leader has already recorded the agent as silent, so the recorded time is kept.
                (None, Some(since)) => Absence { since, rounds_left: 0 },
                (None, None) => Absence { since: now, rounds_left: rounds },
            };
            self.0.insert(member.name.clone(), absence);
        }

        let silent = self.0.iter().filter(|(_, absence)| absence.rounds_left == 0);
        silent.map(|(name, absence)| (name.clone(), absence.since)).collect()
    }
}

/// Whether a living client agent follows no server, neither under its name nor under its address.
fn is_missing(member: &Member, followers: &HashSet<u64>) -> bool {
    member.status == Status::Alive
        && is_client(member)
        && !followers.contains(&follower_key(&member.name))
        && !followers.contains(&follower_key(&member.address.ip().to_string()))
}

/// Since when a member has been silent, according to its liveness check in the catalog.
fn recorded(view: &View, member: &Member) -> Option<Timestamp> {
    let node = NodeKey::new(Tenant::DEFAULT, &member.name.as_str().into());
    let liveness = view.check(&node.check(&CheckId::from(LIVENESS))).ok()??;

    catalog::silence::since(liveness)
}

/// A background task. While this server leads, publishes the silent agents in [`Members::silent`].
pub(crate) async fn follow(members: Arc<Members>, reader: Arc<dyn CatalogReader>) {
    let mut leadership = members.consensus.leadership();

    while leadership.wait_for(|now| now.is_leader).await.is_ok() {
        tokio::select! {
            () = lead(&members, &*reader) => {}
            _ = leadership.wait_for(|now| !now.is_leader) => {}
        }
        members.silent.send_replace(None);
    }
}

/// Runs one round per period and publishes its result, until the future is dropped.
async fn lead(members: &Members, reader: &dyn CatalogReader) {
    let mut missing = Missing::default();

    loop {
        sleep(RETRY).await;

        let Some(followers) = followers_of_all(members).await else { continue };
        let now = members.clock.time_of_day();
        let silent = Some(missing.count_round(&members.now(), &followers, &reader.view(), now));

        // `member_sync` is woken only if there are client agents, because only their rows depend on the result. Waking
        // it also rewrites the servers' node rows. That would undo a change that a user made to such a row through the
        // catalog API, which Consul keeps until its next periodic sync.
        let has_agents = members.now().iter().any(is_client);

        members.silent.send_if_modified(|old| {
            let is_new = *old != silent;
            *old = silent;
            is_new && has_agents
        });

        sleep(PERIOD.saturating_sub(RETRY)).await;
    }
}

/// The followers of all living servers. Returns `None` if a server does not respond, because any missing agent might
/// follow that server.
async fn followers_of_all(members: &Members) -> Option<HashSet<u64>> {
    let mut followers = HashSet::from_iter(members.agents.followers());
    if !members.now().iter().any(is_client) {
        return Some(followers);
    }

    let status = members.consensus.status();
    let alive = members.alive();
    let others = all(&status).filter(|it| it.id != status.node_id && alive.contains(&it.id));
    let lists = others.map(async |server| {
        let call = members.messenger.as_ref()?.call(server.clone(), Kind::Followers, Bytes::new());
        decode_followers(timeout(TIMEOUT, call).await.ok()?.ok()?)
    });

    for list in join_all(lists).await {
        followers.extend(list?);
    }

    Some(followers)
}

/// The findings about the silent agents; none unless this server leads.
pub(crate) fn findings(members: &Members) -> Vec<Finding> {
    let now = members.clock.time_of_day();
    let finding = |(name, since): (&String, &Timestamp)| {
        let seconds = now.0.saturating_sub(since.0) / 1000;
        let text = format!(
            "{name} gossips, but no server has heard from it for {seconds} s, so the results of its checks are old"
        );
        FindingKind::AgentSilent.about(name, text)
    };

    members.silent.borrow().iter().flatten().map(finding).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn agent(name: &str, host: u8, status: Status) -> Member {
        let tags = [("role".to_owned(), "node".to_owned())].into();
        Member {
            name: name.to_owned(),
            id: 1,
            address: ([10, 0, 0, host], 8301).into(),
            tags,
            status,
        }
    }

    #[test]
    fn an_agent_is_silent_after_several_rounds_in_a_row_without_it() {
        let members = [
            agent("Follows", 1, Status::Alive),
            agent("nameless", 2, Status::Alive),
            agent("dead", 3, Status::Failed),
            agent("cut-off", 4, Status::Alive),
        ];
        let mut missing = Missing::default();
        let mut round = |number: usize, more: &[&str]| {
            let followers = ["follows", "10.0.0.2"].iter().chain(more).map(|it| follower_key(it));
            missing.count_round(
                &members,
                &followers.collect(),
                &View::default(),
                Timestamp(number as u64),
            )
        };

        assert_eq!(round(0, &[]), Silent::new());
        assert_eq!(round(1, &["cut-off"]), Silent::new());
        for number in 2..2 + ROUNDS {
            assert_eq!(round(number, &[]), Silent::new(), "round {number}");
        }

        assert_eq!(round(9, &[]), Silent::from([("cut-off".to_owned(), Timestamp(2))]));
        assert_eq!(round(10, &["cut-off"]), Silent::new());
    }
}
