//! What the catalog should say about the members of the datacenter.
//!
//! | a member | its rows |
//! |---|---|
//! | is alive | its node, a passing liveness check and, for a server, an instance of service `consul` |
//! | is alive, and has another ID than its node | the same, after everything that the former machine registered is removed |
//! | is a client agent that is alive again | critical until the agent has corrected its rows |
//! | is a client agent that no server hears from | passing, with a note that says since when |
//! | has failed in gossip or is unknown to it, but reports to a server | as if it were alive |
//! | has failed according to both witnesses (`liveness`) | the liveness check is critical, and so are all services on the node |
//! | has left | removed, with everything that its agent registered; a server is critical first, until its guests have moved |
//! | was forgotten by gossip, `reconnect_timeout` after it failed | removed |
//! | was never known to this leader | critical after 30 s (`unknown`), and removed after `reconnect_timeout` |
//!
//! Members of other clusters get no rows. A server that has rows from before a recovery fails as soon as gossip says so.
//!
//! In a large datacenter, a change makes the leader compare only the servers and the changed
//! members with the catalog. All members are compared periodically, after a failed write, and when
//! a member is forgotten.
//!
//! Source: Consul, "Leader reconciliation": `handleAliveMember`, `handleFailedMember`, `handleLeftMember`.

mod compare;
mod state;
mod unknown;

pub(crate) use state::SyncState;

use crate::autopilot::Settings;
use crate::liveness::{Evidence, Liveness};
use crate::member_rows::{PERIOD, ServerRow, liveness};
use crate::members::Members;
use catalog::{Command, IfCached, View};
use compare::{Knowledge, compare};
use consensus::Consensus;
use gossip::{Member, Status};
use model::{Check, Folded, Node, NodeName, Row};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{Mutex, watch};
use tokio::time::Instant;
use unknown::Census;

/// Up to this many members, all are compared after each change. That also repairs rows that were deregistered.
const FEW: usize = 256;

/// The members whose rows the leader maintains.
pub(crate) struct MemberSync {
    /// This server.
    pub own: ServerRow,
    /// Its node with the metadata of the last reload.
    pub own_node: watch::Sender<Node>,
    /// What it needs to set up access control.
    pub acl: super::acl::AclSetup,
    /// All members, with this server; empty if it is alone.
    pub members: watch::Receiver<Arc<Vec<Member>>>,
    /// Which members are dead, and which only one witness hears from.
    pub evidence: watch::Receiver<Arc<Evidence>>,
    /// The log, with its servers; `None` if this server is always alone.
    pub log: Option<Consensus>,
    /// How the log's servers are managed; `None` if this server is always alone.
    pub autopilot: Option<Arc<Settings>>,
    /// After this time, a node that is no member is removed. Gossip forgets failed members after the same time.
    pub forgotten_after: Duration,
    /// Held during a change of the log's servers: by the duty, or by the request of an operator.
    pub changing: Arc<Mutex<()>>,
}

/// What is to be written; empty if the catalog is up to date.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Expected {
    /// The servers that are alive, this one first.
    pub alive: Vec<ServerRow>,
    /// The client agents that are alive and whose rows are missing or outdated.
    pub agents: Vec<Agent>,
    /// The nodes that do not respond and are not critical yet.
    pub failed: Vec<NodeName>,
    /// The nodes to remove.
    pub gone: Vec<NodeName>,
}

/// A client agent to register.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Agent {
    pub node: Node,
    /// The name under which the catalog has its ID, if that is another one.
    pub former: Option<NodeName>,
    /// Its liveness check; `None` if that stays as it is.
    pub liveness: Option<Check>,
}

impl MemberSync {
    /// This server as it is configured now.
    pub fn own_row(&self) -> ServerRow {
        ServerRow { node: self.own_node.borrow().clone(), ..self.own.clone() }
    }

    /// Follows the members of a running server.
    pub fn new(
        own: ServerRow,
        acl: super::acl::AclSetup,
        members: &Members,
        liveness: &Liveness,
        forgotten_after: Duration,
    ) -> MemberSync {
        MemberSync {
            own_node: watch::Sender::new(own.node.clone()),
            own,
            acl,
            members: members.watch(),
            evidence: liveness.evidence.subscribe(),
            log: Some(members.consensus.clone()),
            autopilot: Some(Arc::clone(&members.autopilot)),
            forgotten_after,
            changing: Arc::clone(&members.changing),
        }
    }

    /// A server that is always alone.
    #[cfg(test)]
    pub fn alone(own: ServerRow) -> MemberSync {
        let members = watch::channel(Arc::default()).1;
        let forgotten_after = gossip::Timing::default().remember;
        MemberSync {
            own_node: watch::Sender::new(own.node.clone()),
            own,
            acl: Default::default(),
            members,
            evidence: watch::channel(Arc::default()).1,
            log: None,
            autopilot: None,
            forgotten_after,
            changing: Arc::default(),
        }
    }

    /// The members now.
    pub fn now(&self) -> Arc<Vec<Member>> {
        Arc::clone(&self.members.borrow())
    }

    /// Compares the catalog with the members.
    pub fn expected(&self, view: &View, state: &mut SyncState, now: Instant) -> IfCached<Expected> {
        let members = self.now();
        let cluster = self.log.as_ref().and_then(|log| log.status().cluster_id);
        let evidence = Arc::clone(&self.evidence.borrow());
        let knowledge = Knowledge { members: &members, evidence: &evidence };

        // `changed` also records the members, so it must be called even while they are few.
        if let Some(changed) = state.changed(&members, &evidence, now)
            && members.len() > FEW
        {
            state.unknown.seen.extend(changed.iter().map(|member| Folded::new(&member.name)));
            let mut expected = compare(&self.own_row(), changed, knowledge, cluster, view)?;
            state.wait_for_guests(&mut expected, view, now)?;
            return Ok(expected);
        }

        let mut expected = compare(&self.own_row(), members.iter(), knowledge, cluster, view)?;
        let own = self.own.node.name.fold();
        let known = members.iter().map(|member| Folded::new(&member.name)).chain([own]);
        let census = Census {
            known: &known.collect(),
            reports: &evidence.reports,
            forgotten_after: self.forgotten_after,
            now,
        };
        let due = state.unknown.add_to(&mut expected, census, view)?;

        state.valid_until = Some(due.unwrap_or(now + PERIOD));
        state.wait_for_guests(&mut expected, view, now)?;
        Ok(expected)
    }

    /// Whether `node` is the row of the living `server` under a former name: it has the server's
    /// ID, and no living member uses its name.
    pub fn is_former_name(&self, server: &ServerRow, node: &Row<Node>) -> bool {
        let name = node.name.fold();
        if name == server.node.name.fold() {
            return false;
        }

        let members = self.members.borrow();
        let member = || members.iter().find(|member| Folded::new(&member.name) == name);
        match node.id {
            Some(id) => {
                Some(id) == server.node.id && member().is_none_or(|one| one.status != Status::Alive)
            }
            // The removal of a former name was interrupted.
            None => member().is_none(),
        }
    }
}

/// The command that makes all services of a node critical.
pub(super) fn fail(name: &NodeName) -> Command {
    Command::PutCheck(Box::new(liveness(name, model::Status::Critical)))
}

#[cfg(test)]
mod tests;
