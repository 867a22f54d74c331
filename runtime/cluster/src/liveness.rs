//! The second witness of liveness: a node that reports to a server is alive, whatever gossip says (decision 0077).
//!
//! | step | where |
//! |---|---|
//! | each server notes which agents keep a request waiting | `roster` |
//! | the leader follows the rosters of all servers | `polls` |
//! | it compares them with the members | `roll_call` |
//! | gossip probes the absent members, and judges them | `gossip/protocol/witness` |
//! | the [`Evidence`] becomes rows of the catalog | `leader/member_sync` |

mod polls;
mod roll_call;
mod roster;

use crate::members::Members;
use crate::protocol::roster::{RosterList, RosterRequest, node_key};
use bytes::Bytes;
use gossip::{Gossip, Verdicts};
use model::{Folded, Index, NodeName, Timestamp};
use polls::Polls;
use prost::Message;
use roll_call::{Moment, RollCall};
use roster::Roster;
use rutter_core::{CatalogReader, Finding, FindingKind};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, sleep_until};
use tracing::debug;

/// A roll call reads all members, so the leader pauses after it for this long per member: half a second with 10,000.
const MEMBER_PAUSE: Duration = Duration::from_micros(50);
const MAX_PAUSE: Duration = Duration::from_secs(1);

/// A server's part in it.
pub(crate) struct Liveness {
    members: Arc<Members>,
    pub roster: Roster,
    /// Empty unless this server leads.
    pub evidence: watch::Sender<Arc<Evidence>>,
}

/// What the leader knows about the nodes, beyond their status in gossip.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Evidence {
    pub verdicts: Verdicts,
    pub reports: Reports,
}

/// Where the reports to the servers contradict gossip.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Reports {
    /// The agents that gossip but do not report, by name, each with the time at which a server last heard from it.
    /// `None` until all servers have responded.
    pub silent: Option<BTreeMap<String, Timestamp>>,
    /// The nodes that report, although gossip lists them as failed or not at all.
    pub without_gossip: BTreeMap<Folded, WithoutGossip>,
    /// The nodes whose lack of gossip has lasted, also during a short gap in their reports.
    pub closed_ports: Vec<NodeName>,
    /// Whether any client agent reports.
    pub has_agents: bool,
}

/// A node that only its reports show to be alive.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct WithoutGossip {
    pub name: NodeName,
    /// The index of the failure after which it has corrected its rows; `None` for a server.
    pub vouched: Option<Index>,
    /// Whether this has lasted for longer than one witness can lag behind the other.
    pub is_lasting: bool,
}

impl Liveness {
    pub fn new(members: Arc<Members>) -> Liveness {
        Liveness { members, roster: Roster::default(), evidence: watch::Sender::default() }
    }
}

/// A background task. While this server leads, it keeps [`Liveness::evidence`] up to date.
pub(crate) async fn follow(liveness: Arc<Liveness>, reader: Arc<dyn CatalogReader>) {
    let members = &liveness.members;
    let Some(gossip) = &members.gossip else { return };
    let mut leadership = members.consensus.leadership();

    while leadership.wait_for(|now| now.is_leader).await.is_ok() {
        tokio::select! {
            () = lead(&liveness, gossip, &*reader) => {}
            _ = leadership.wait_for(|now| !now.is_leader) => {}
        }

        gossip.set_attendance(None);
        liveness.evidence.send_replace(Arc::default());
    }
}

/// Calls the roll after each change of a roster, a member or a verdict, until the future is dropped.
async fn lead(liveness: &Arc<Liveness>, gossip: &Gossip, reader: &dyn CatalogReader) {
    let mut listed = gossip.members();
    let mut verdicts = gossip.verdicts();
    let mut polls = Polls::new(Arc::clone(liveness));
    let mut roll_call = RollCall::default();

    loop {
        let all = Arc::clone(&listed.borrow_and_update());
        let rosters = polls.update(&all);
        let now =
            Moment { instant: Instant::now(), time_of_day: liveness.members.clock.time_of_day() };
        let result = roll_call.take(&all, &rosters, &reader.view(), now);
        let pause = MEMBER_PAUSE * u32::try_from(all.len()).unwrap_or(u32::MAX);
        drop(all);

        // A leader that is cut off leads for some seconds more, and must not declare the majority failed meanwhile.
        gossip.set_attendance(rosters.has_majority.then_some(result.attendance));

        let judged = verdicts.borrow_and_update().clone();
        publish(liveness, Evidence { verdicts: judged, reports: result.reports });
        sleep(pause.min(MAX_PAUSE)).await;

        tokio::select! {
            () = polls.changed() => {}
            Ok(()) = listed.changed() => {}
            Ok(()) = verdicts.changed() => {}
            () = sleep_until(result.due.unwrap_or(now.instant)), if result.due.is_some() => {}
        }
    }
}

fn publish(liveness: &Liveness, evidence: Evidence) {
    if **liveness.evidence.borrow() == evidence {
        return;
    }

    debug!(
        dead = evidence.verdicts.dead.len(),
        retained = evidence.verdicts.retained.len(),
        without_gossip = evidence.reports.without_gossip.len(),
        "liveness of members changed"
    );
    liveness.evidence.send_replace(Arc::new(evidence));
}

/// Responds to the leader's request for this server's roster.
pub(crate) async fn answer(liveness: &Liveness, request: Bytes) -> Bytes {
    let known = RosterRequest::decode(request).unwrap_or_default().known;
    let list = liveness.roster.list_after(known).await;

    RosterList { server: Some(node_key(liveness.members.own.id)), ..list }.encode_to_vec().into()
}

/// The findings about the nodes that a witness misses; none unless this server leads.
pub(crate) fn findings(liveness: &Liveness) -> Vec<Finding> {
    let members = &liveness.members;
    let evidence = Arc::clone(&liveness.evidence.borrow());
    let now = members.clock.time_of_day();
    let mut findings = Vec::new();

    for member in members.now().iter() {
        let name = &member.name;
        let silent_since = evidence.reports.silent.as_ref().and_then(|silent| silent.get(name));

        if evidence.verdicts.retained.contains(&member.id) {
            // The details of all agents are shown in one line, so the explanation is in the remedy that they share.
            let text = format!("{name} is cut off or dead");
            let remedy = format!(
                "repair the network between the servers and the client agents, or start any client agent; while none \
                 responds, their instances are retained for up to {} minutes, which delays a failover",
                gossip::RETENTION_LIMIT.as_secs() / 60
            );
            findings.push(FindingKind::AgentSilent.about(name, text).with_remedy(remedy));
        } else if let Some(since) = silent_since {
            let seconds = now.0.saturating_sub(since.0) / 1000;
            let text = format!(
                "{name} gossips, but no server has heard from it for {seconds} s, so the results of its checks are old"
            );
            findings.push(FindingKind::AgentSilent.about(name, text));
        }
    }

    for node in &evidence.reports.closed_ports {
        let name = node.as_str();
        let text = format!(
            "{name} reports to the servers, but the leader {} does not reach it by gossip; its instances stay in use",
            members.own.name
        );
        findings.push(FindingKind::NoGossip.about(name, text));
    }

    findings
}
