//! Collects the one list of findings: what the nodes publish, and what follows from the state of servers and members.
//!
//! `health` and the web UI show the list, `doctor` adds the findings about rows to it, and `gauge` counts it. It is
//! also made without a leader, from what this node knows. Decision 0050.

mod components;
mod gauge;
pub(super) mod own;
mod routes;
mod servers;
mod traffic;
mod visibility;

pub(super) use servers::name;

use super::leases;
use super::silences;
use catalog::Silence;
use catalog::{Authorizer, View};
use consul_api::autopilot::Server;
use consul_api::members;
use model::Tenant;
use rutter_core::{BoxFuture, Credential, Finding, FindingKind, LeaseReport, Member, MemberStatus};
use rutter_http::Context;
use rutter_http::call::{Call, HttpState};
use std::collections::BTreeSet;
use std::sync::Arc;
use visibility::Visibility;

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
    pub findings: Vec<Finding>,
    /// What operators have declared as intended. These findings are not in the list above.
    pub silenced: Vec<Silenced>,
    /// What could be better, but needs no attention. Only `doctor` shows it.
    pub advice: Vec<Finding>,
}

/// A silence, and the findings that it covers now.
pub(super) struct Silenced {
    pub silence: Silence,
    pub findings: Vec<Finding>,
}

/// Publishes the findings of this node's sources and sinks. A server also watches the routes and their switches, and keeps
/// the gauge current.
pub(super) fn run_for_ever(shared: Arc<HttpState>) -> BoxFuture<'static, ()> {
    Box::pin(async move {
        let context = &shared.context;
        tokio::join!(
            components::publish_for_ever(context),
            routes::publish_for_ever(context),
            crate::routes::watch::judge_for_ever(context),
            gauge::count_for_ever(context)
        );
    })
}

/// Examines the servers, and collects what they see.
pub(super) async fn report(viewer: &Viewer<'_>) -> Report {
    let context = viewer.context;
    rutter_core::await_election(&*context.datacenters.here().reader).await;

    let members = members::of_datacenter(context);
    let (examined, mut seen, leases, of_traffic, silences) = tokio::join!(
        servers::examine(viewer, &members),
        seen_by_nodes(viewer),
        leases::reports_for(viewer),
        traffic::findings(context),
        silences::active(&*context.datacenters.here().reader)
    );

    let has_leader = examined.is_some();
    let servers = examined.unwrap_or_else(|| servers::unexamined(context, &members));

    let departed = seen.extract_if(.., |finding| finding.kind == FindingKind::MemberDeparted);
    let departed = BTreeSet::from_iter(departed.map(|finding| finding.subject.node));

    let view = context.datacenters.here().reader.view();
    let mut findings = servers::findings(&view, &servers, &members, has_leader, seen);
    findings.extend(of_failed_members(&view, &members, &servers, &departed));
    findings.extend(of_removed_voters(&members, &servers));
    drop_false_failures(&mut findings, context.identity.node_name.as_str(), &servers);
    findings.extend(of_restore(&view));
    add_leases(&mut findings, &leases);
    findings.extend(of_traffic);
    findings.extend(context.datacenters.wan().iter().flat_map(|wan| wan.problems()));

    // Silences select by the real names, so they are applied before any name is hidden.
    let visibility = Visibility { servers: &servers, permissions: &viewer.permissions };
    let mut silenced = Vec::new();
    for silence in silences {
        let covered =
            findings.extract_if(.., |finding| silences::covers(&silence, finding)).collect();
        silenced.push(Silenced {
            silence: visibility.silence(silence),
            findings: visibility.findings(covered),
        });
    }

    let mut findings = visibility.findings(findings);
    let advice = findings.extract_if(.., |finding| !finding.kind.is_listed()).collect();

    Report { members, servers, findings, silenced, advice }
}

/// Adds the leader's findings about the sources and sinks that have a lease. They replace the holder's own report of the
/// same failure, because they have no delay.
fn add_leases(findings: &mut Vec<Finding>, reports: &[LeaseReport]) {
    for report in reports {
        let Some(of_lease) = leases::finding(report) else { continue };
        let holder = report.holder.as_ref().map_or("", |holder| holder.as_str());

        findings.retain(|other| {
            other.kind != of_lease.kind
                || other.subject.component != of_lease.subject.component
                || other.subject.node != holder
        });
        findings.push(of_lease);
    }
}

/// The faults that this node and the servers see, each once.
async fn seen_by_nodes(viewer: &Viewer<'_>) -> Vec<Finding> {
    let Some(membership) = &viewer.context.membership else { return Vec::new() };
    let mut findings = membership.findings(viewer.credential.clone()).await;

    // Several nodes see the same fault, each in its own words. The words of the nearest node come first, and stay.
    let mut seen = BTreeSet::new();
    findings.retain(|it| {
        let text = (it.is_published || !has_several_observers(it.kind)).then(|| it.detail.clone());
        let is_relevant = it.kind.is_shared() || it.kind == FindingKind::MemberDeparted;

        is_relevant && seen.insert((it.kind, it.subject.clone(), text))
    });

    findings
}

/// Whether several nodes can see one fault of this kind, and describe it differently.
fn has_several_observers(kind: FindingKind) -> bool {
    use FindingKind as Kind;

    matches!(
        kind,
        Kind::RootKeyMissing
            | Kind::Clone
            | Kind::Rejected
            | Kind::Outdated
            | Kind::AddressReused
            | Kind::NotJoined
            | Kind::Unreachable
            | Kind::SlowLink
            | Kind::Loopback
            | Kind::NoGossip
            | Kind::NoUdp
            | Kind::Clock
            | Kind::AgentSilent
            | Kind::AgentDisk
            | Kind::TaskFailed
    )
}

/// The failed members that are neither servers of the log nor among the `departed` machines of a group.
fn of_failed_members(
    view: &View,
    members: &[Member],
    servers: &[Server],
    departed: &BTreeSet<String>,
) -> Vec<Finding> {
    let is_in_log = |member: &Member| servers.iter().any(|server| name(server) == member.name);
    let failed = members.iter().filter(|it| it.status == MemberStatus::Failed && !is_in_log(it));
    let failed = Vec::from_iter(failed.filter(|member| !departed.contains(&member.name)));

    let finding = |member: &Member| {
        FindingKind::MembersFailed.about(&member.name, format!("member {} has failed", member.name))
    };

    // Several members share the advice of the kind, so that a lost rack is one entry.
    match failed[..] {
        [only] => vec![finding(only).with_remedy(start_or_remove(view, &only.name))],
        _ => failed.into_iter().map(finding).collect(),
    }
}

/// The remedy for a node that has failed.
fn start_or_remove(view: &View, node: &str) -> String {
    // `force-leave` would leave the tokens of an invited machine valid.
    let command = match view.acl(Tenant::DEFAULT).admission(node) {
        Some(_) => "nodes remove",
        None => "force-leave",
    };

    format!("start it, or if it is gone for good run `rutter {command} {node}`")
}

/// Reports that autopilot has shrunk the cluster. The remaining servers look healthy, but tolerate fewer failures.
fn of_removed_voters(members: &[Member], servers: &[Server]) -> Option<Finding> {
    let all = || members.iter().filter(|member| members::is_server(member));
    let failed = all().filter(|member| member.status == MemberStatus::Failed);
    let removed = failed.filter(|member| servers.iter().all(|it| name(it) != member.name)).count();

    // Replaced servers stay members for a while, so `bootstrap_expect` is the better measure of the intended size.
    let voters = servers.iter().filter(|it| it.known.server.has_vote).count();
    let expected = all().filter_map(|it| it.tags.get("expect")?.parse::<usize>().ok()).max();
    let intended = expected.filter(|count| *count > 3).unwrap_or(voters + removed);

    // A fourth voter would tolerate no further failure, and autopilot never goes below three.
    if removed == 0 || voters < 3 || intended <= voters.max(4) {
        return None;
    }

    let detail = format!(
        "the leader has removed failed servers, so only {voters} of {intended} servers vote"
    );
    let remedy = format!(
        "{}; to keep the votes of failed servers in future, run `rutter operator autopilot set-config -min-quorum={intended}`",
        FindingKind::VotersRemoved.advice()
    );
    Some(FindingKind::VotersRemoved.finding(detail).with_remedy(remedy))
}

/// Removes the failures that only a closed gossip port causes, because their remedy would remove living nodes.
fn drop_false_failures(findings: &mut Vec<Finding>, own: &str, servers: &[Server]) {
    let closed = findings.iter().filter(|it| it.kind == FindingKind::NoGossip);
    let closed = BTreeSet::from_iter(closed.map(|it| it.subject.node.clone()));

    // If this node is behind the closed port itself, it takes all others for failed.
    let is_behind = closed.contains(own);
    let responds =
        |node: &str| servers.iter().any(|it| name(it) == node && it.known.last_contact.is_some());

    findings.retain(|finding| {
        let is_in_doubt = is_behind || closed.contains(&finding.subject.node);
        match finding.kind {
            FindingKind::MembersFailed => !is_in_doubt,
            FindingKind::ServerDown => !(is_in_doubt && responds(&finding.subject.node)),
            _ => true,
        }
    });
}

/// What a forced restore has left open.
fn of_restore(view: &View) -> Option<Finding> {
    if view.tables().restored.0 == 0 {
        return None;
    }

    let unprotected = |text: &str| FindingKind::Unprotected.finding(text.to_owned());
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
