//! Collects the one list of findings: what the servers see, and what follows from the state of servers and members.
//!
//! `health` and the web page show the list, `doctor` adds the findings about rows to it, and `gauge` counts it. It is
//! also made without a leader, from what this node knows. Decision 0050.

mod gauge;
mod servers;

pub(super) use gauge::count_for_ever;
pub(super) use servers::name;

use super::leases;
use catalog::{Authorizer, View};
use consul_api::autopilot::Server;
use consul_api::members;
use rutter_core::{Condition, ConditionKind, Credential, Member, MemberStatus};
use rutter_http::Context;
use rutter_http::call::Call;
use std::collections::BTreeSet;

/// Stands for the names that the viewer may not read.
const HIDDEN_NODE: &str = "at least one node that the token may not read";

/// Who wants to know the findings.
pub(super) struct Viewer<'v> {
    pub context: &'v Context,
    /// With which a client agent requests what the servers know.
    pub credential: Credential,
    pub permissions: Authorizer,
}

impl Viewer<'_> {
    /// The caller of a request.
    pub fn of(call: &Call) -> Viewer<'_> {
        Viewer {
            context: &call.context,
            credential: call.credential(),
            permissions: call.authorizer(),
        }
    }
}

/// The state of the cluster.
pub(super) struct Report {
    pub members: Vec<Member>,
    pub servers: Vec<Server>,
    /// What needs attention, the worst first.
    pub findings: Vec<Condition>,
}

/// Examines the servers, and collects what they see.
pub(super) async fn report(viewer: &Viewer<'_>) -> Report {
    let context = viewer.context;
    let members = members::of_datacenter(context);
    let (examined, seen, leases) = tokio::join!(
        servers::examine(viewer, &members),
        seen_by_nodes(viewer),
        leases::reports_for(viewer)
    );

    let has_leader = examined.is_some();
    let servers = examined.unwrap_or_else(|| servers::unexamined(context, &members));

    let mut findings = servers::findings(&servers, &members, has_leader, seen);
    findings.extend(of_failed_members(&members, &servers));
    findings.extend(of_restore(&context.datacenters.here().reader.view()));
    findings.extend(leases.iter().filter_map(leases::condition));
    findings.extend(context.datacenters.wan().iter().flat_map(|wan| wan.problems()));

    hide_nodes(&mut findings, &servers, &viewer.permissions);
    findings.sort();
    findings.dedup();

    Report { members, servers, findings }
}

/// The faults that this node and the servers see, each once.
async fn seen_by_nodes(viewer: &Viewer<'_>) -> Vec<Condition> {
    let Some(membership) = &viewer.context.membership else { return Vec::new() };
    let mut conditions = membership.conditions(viewer.credential.clone()).await;

    // Several nodes see the same fault, each in its own words. The words of the nearest node come first, and stay.
    let mut seen = BTreeSet::new();
    conditions.retain(|it| {
        let has_several_of_a_node = matches!(
            it.kind,
            ConditionKind::AgentRefused | ConditionKind::TokenGone | ConditionKind::TokenExpires
        );
        let text = has_several_of_a_node.then(|| it.text.clone());

        it.kind.is_fault() && seen.insert((it.kind, it.node.clone(), text))
    });

    conditions
}

/// `operator:read` includes the names of servers, but not those of other nodes.
fn hide_nodes(findings: &mut [Condition], servers: &[Server], permissions: &Authorizer) {
    for finding in findings {
        let is_server = servers.iter().any(|server| name(server) == finding.node);
        if finding.node.is_empty() || is_server || permissions.node_read(&finding.node) {
            continue;
        }

        *finding = finding.kind.about("", format!("{}: {HIDDEN_NODE}", finding.kind.word()));
    }
}

fn of_failed_members(members: &[Member], servers: &[Server]) -> Vec<Condition> {
    let is_in_log = |member: &Member| servers.iter().any(|server| name(server) == member.name);
    let failed = members.iter().filter(|it| it.status == MemberStatus::Failed && !is_in_log(it));
    let failed = Vec::from_iter(failed);

    let finding = |member: &Member| {
        ConditionKind::MembersFailed
            .about(&member.name, format!("member {} has failed", member.name))
    };

    // Several members share the advice of the kind, so that a lost rack is one entry.
    match failed[..] {
        [only] => {
            let remedy = format!(
                "start it, or if it is gone for good run `rutter force-leave {}`",
                only.name
            );
            vec![finding(only).with_remedy(remedy)]
        }
        _ => failed.into_iter().map(finding).collect(),
    }
}

/// What a forced restore has left open.
fn of_restore(view: &View) -> Option<Condition> {
    if view.tables().restored.0 == 0 {
        return None;
    }

    let unprotected = |text: &str| ConditionKind::Unprotected.about("", text.to_owned());
    let protection = view.protection();

    match (protection.settings, protection.is_bootstrapped) {
        (None, true) => Some(
            unprotected("the restored data has tokens, but ACLs are disabled, so anyone can read and change it")
                .with_remedy(
                    "run `rutter operator secure` with its management token, or set acl.enabled on the servers",
                ),
        ),
        (Some(_), false) => Some(unprotected("the restored data has no management token, so anyone can obtain one")),
        _ => None,
    }
}
