//! Compares the rows of single members with what is known about them.

use super::{Agent, Expected};
use crate::liveness::{Evidence, Reports, WithoutGossip};
use crate::member_rows::{
    ServerRow, agent_rows, has_predecessor, is_member, is_passing, is_server, liveness,
};
use crate::tags::{ServerTags, is_client, vouched};
use catalog::{IfCached, NodeKey, View};
use gossip::{Member, Status};
use model::{Check, Folded, Node, NodeName, Owner, Row, Tenant, Text};
use std::sync::Arc;
use tracing::warn;

/// What the leader knows about all members.
#[derive(Clone, Copy)]
pub(super) struct Knowledge<'k> {
    pub members: &'k [Member],
    pub evidence: &'k Evidence,
}

/// Compares the catalog with those of the chosen members that may be in this cluster.
pub(super) fn compare<'m>(
    own: &ServerRow,
    chosen: impl IntoIterator<Item = &'m Member>,
    knowledge: Knowledge<'_>,
    cluster: Option<u128>,
    view: &View,
) -> IfCached<Expected> {
    let mut expected = Expected { alive: vec![own.clone()], ..Expected::default() };
    let own = own.node.name.fold();

    for member in chosen.into_iter().filter(|member| Folded::new(&member.name) != own) {
        let tags = ServerTags::of(member);
        let is_foreign = match &tags {
            Some(tags) => tags.cluster.is_some() && tags.cluster != cluster,
            None => !is_client(member),
        };

        let name = NodeName::from(member.name.as_str());
        let Evidence { verdicts, reports } = knowledge.evidence;
        let report = reports.without_gossip.get(&name.fold());

        if is_foreign {
            // A recovery makes a new cluster, whose catalog still lists the lost servers of the former one.
            let is_lost =
                matches!(member.status, Status::Failed | Status::Left) && report.is_none();
            if is_lost && is_server(&name, view)? && is_passing(&name, view)? {
                expected.failed.push(name);
            }
            continue;
        }

        match (member.status, tags) {
            (Status::Alive | Status::Leaving, Some(tags)) => {
                expected.alive.push(server(member, &tags, view)?);
            }
            (Status::Alive, None) => expected.agents.extend(agent(member, knowledge, view)?),
            (Status::Failed, _) if verdicts.dead.contains(&member.id) => {
                expected.failed.extend(is_passing(&name, view)?.then_some(name));
            }
            (Status::Failed, Some(tags)) if report.is_some_and(|report| report.is_lasting) => {
                expected.alive.push(server(member, &tags, view)?);
            }
            (Status::Failed, None) if let Some(report) = report => {
                if is_member(view, &name) {
                    expected.agents.extend(reporting_agent(report, view)?);
                } else if report.is_lasting {
                    expected.agents.extend(agent(member, knowledge, view)?);
                }
            }
            (Status::Left, _) if is_member(view, &name) || is_server(&name, view)? => {
                expected.gone.push(name);
            }
            _ => {}
        }
    }

    Ok(expected)
}

fn server(member: &Member, tags: &ServerTags, view: &View) -> IfCached<ServerRow> {
    let node = node_of(member, view)?;
    Ok(ServerRow { node, port: tags.port, version: tags.version.as_str().into() })
}

/// What is to be written for a registered client agent that reports without gossip, if anything. Its node stays as it
/// is, because what gossip says about it may be outdated.
pub(super) fn reporting_agent(report: &WithoutGossip, view: &View) -> IfCached<Option<Agent>> {
    let key = NodeKey::new(Tenant::DEFAULT, &report.name);
    let passing = liveness(&report.name, model::Status::Passing);
    let Some((node, old)) = view.node_row(&key)?.zip(view.check(&key.check(&passing.id))?) else {
        return Ok(None);
    };

    let has_vouched = report.vouched == Some(old.modified);
    let must_wait = old.status == model::Status::Critical && !has_vouched;
    if must_wait || old.claim == passing || is_server(&report.name, view)? {
        return Ok(None);
    }

    Ok(Some(Agent { node: node.claim.clone(), former: None, liveness: Some(passing) }))
}

/// What is to be written for a client agent that is alive, if anything.
fn agent(member: &Member, knowledge: Knowledge<'_>, view: &View) -> IfCached<Option<Agent>> {
    let node = node_of(member, view)?;
    let liveness = liveness_of(member, &node, &knowledge.evidence.reports, view)?;
    if agent_rows(&node, liveness.as_ref(), view)?.is_empty() {
        return Ok(None);
    }

    // If the catalog has the agent's ID under another name, the agent was renamed or is a clone.
    let holder = node.id.map(|id| view.node_by_id(Tenant::DEFAULT, id)).transpose()?.flatten();
    let Some(holder) = holder.filter(|key| key.node != node.name.fold()) else {
        return Ok(Some(Agent { node, former: None, liveness }));
    };

    let is_holder =
        |one: &Member| one.status == Status::Alive && Folded::new(&one.name) == holder.node;
    if knowledge.members.iter().any(is_holder) {
        let advice = rutter_core::FindingKind::Clone.advice();
        warn!(node = member.name, other = %holder.node, advice, "member not registered: two have the same ID");
        return Ok(None);
    }

    let former = view.node(holder)?.value.map(|row| row.name.clone());
    Ok(Some(Agent { node, former, liveness }))
}

/// The liveness check of a client agent that is alive; `None` if the one in the catalog must stay.
pub(super) fn liveness_of(
    member: &Member,
    node: &Node,
    reports: &Reports,
    view: &View,
) -> IfCached<Option<Check>> {
    let passing = liveness(&node.name, model::Status::Passing);
    let key = NodeKey::new(Tenant::DEFAULT, &node.name).check(&passing.id);
    let old = view.check(&key)?.filter(|row| row.owner == Owner::leader());
    let Some(old) = old else { return Ok(Some(passing)) };
    if has_predecessor(node, view)? {
        return Ok(Some(passing));
    }

    // Instances may have ended while the node was away, so the check stays critical until the agent
    // confirms by gossip that it has corrected its rows after this failure.
    let has_failed = old.status == model::Status::Critical;
    if has_failed && vouched(member) != Some(old.modified) {
        return Ok(None);
    }

    let silent_since = match &reports.silent {
        Some(silent) => silent.get(&member.name).copied(),
        None => old.silent_since(),
    };
    Ok(Some(match silent_since {
        Some(since) => catalog::silent_agent::mark(passing, since),
        None => passing,
    }))
}

/// The node row for another member. The existing row is kept if its ID and address still match,
/// because the member itself writes the fields that gossip does not carry.
fn node_of(member: &Member, view: &View) -> IfCached<Node> {
    let name = NodeName::from(member.name.as_str());
    let id = member.tags.get("id").and_then(|id| id.parse().ok());
    let address = member.address.ip().to_string();

    let known = view.node(&NodeKey::new(Tenant::DEFAULT, &name))?.value;
    let is_same = |row: &&Arc<Row<Node>>| row.id == id && row.address == address.as_str();
    Ok(match known.filter(is_same) {
        Some(row) => row.claim.clone(),
        None => Node { name, id, address: Text::from(address.as_str()), ..Node::default() },
    })
}
