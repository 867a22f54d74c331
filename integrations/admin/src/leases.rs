//! What the leader knows about the sources and sinks that run once for the whole cluster, in words for operators.
//!
//! `sources`, `sinks`, `doctor`, `health`, `converge` and `drain` all use this, so they say the same on every node.

use crate::findings::Viewer;
use catalog::View;
use model::{Index, NodeName, Owner, Tenant};
use rutter_core::{Component, Finding, FindingKind, HolderState, JobStatus, LeaseReport, sink_of};
use rutter_http::call::Call;

/// Requests the leader's reports, as far as the caller may see them.
///
/// If the leader does not respond, the holders in this node's catalog count as silent. Unknown is not healthy.
pub(super) async fn reports(call: &Call) -> Vec<LeaseReport> {
    rutter_core::await_election(&*call.here().reader).await;
    reports_for(&Viewer::of(call)).await
}

/// The same for any viewer.
pub(super) async fn reports_for(viewer: &Viewer<'_>) -> Vec<LeaseReport> {
    let access = viewer.context.datacenters.here();
    let has_leader = access.reader.contact().has_leader;
    let reports =
        if has_leader { access.leases.reports(viewer.credential.clone()).await.ok() } else { None };
    let mut reports = reports.unwrap_or_else(|| without_leader(&access.reader.view()));

    // The orders of certificates have a lease too, and report through their own findings.
    reports.retain(|report| report.owner.is_source());

    let permissions = &viewer.permissions;
    let may_read_agent = |node: &str| permissions.agent_read(node) || permissions.operator_read();
    reports.into_iter().filter_map(|report| report.as_seen_by(may_read_agent)).collect()
}

fn without_leader(view: &View) -> Vec<LeaseReport> {
    let held = view.leases(Tenant::DEFAULT).filter(|(_, lease)| lease.holder.is_some());

    held.map(|(owner, lease)| LeaseReport {
        owner: owner.clone(),
        holder: lease.holder.clone(),
        state: match lease.tenure {
            None => HolderState::Unreported,
            Some(_) if lease.is_vacant() => HolderState::Vacant,
            Some(_) => HolderState::Silent,
        },
        since_success: None,
        in_catalog: view.owned(Tenant::DEFAULT, owner).map_or(0, |owned| owned.instances),
        has_aged: false,
    })
    .collect()
}

/// The reports of the sinks whose writer is another node or none, and which have not applied an index.
pub(super) async fn sinks_behind(call: &Call, index: Index) -> Vec<LeaseReport> {
    // Most clusters have no such sink, and need no request to the leader.
    let has_any = {
        let view = call.here().reader.view();
        let mut leases = view.leases(Tenant::DEFAULT);
        leases.any(|(owner, lease)| sink_of(owner).is_some() && lease.holder.is_some())
    };
    if !has_any {
        return Vec::new();
    }

    let mut reports = reports(call).await;
    reports.retain(|report| {
        let is_applied = match &report.state {
            HolderState::Working(status) => status.applied >= Some(index),
            // Without renewals a holder cannot say how far it is, and waiting for it would never end.
            HolderState::Unreported => true,
            HolderState::Silent | HolderState::Vacant => false,
        };
        report.sink().is_some() && !is_applied && !is_held_here(call, report)
    });

    reports
}

/// Whether this node works under the lease. It then knows more than the leader.
pub(super) fn is_held_here(call: &Call, report: &LeaseReport) -> bool {
    let own = call.context.identity.node_name.as_str();
    let is_own =
        report.holder.as_ref().is_some_and(|holder| model::Folded::same(holder.as_str(), own));

    is_own && matches!(report.state, HolderState::Working(_) | HolderState::Unreported)
}

/// What the holder has reported last, if it still does.
pub(super) fn status(report: &LeaseReport) -> Option<&JobStatus> {
    match &report.state {
        HolderState::Working(status) => Some(status),
        _ => None,
    }
}

/// The state of the holder, as a word for programs.
pub(super) fn state_word(report: &LeaseReport) -> api::HolderState {
    match &report.state {
        HolderState::Working(status) if status.is_failing => api::HolderState::Failing,
        HolderState::Working(_) => api::HolderState::Working,
        HolderState::Silent => api::HolderState::Silent,
        HolderState::Unreported => api::HolderState::Unreported,
        HolderState::Vacant => api::HolderState::Vacant,
    }
}

/// The source or sink of a lease, as `KIND/NAME`.
pub(super) fn name(owner: &Owner) -> String {
    let of_source = || owner.as_source().map(|scope| format!("{}/{}", scope.kind, scope.name));

    sink_of(owner).or_else(of_source).unwrap_or_else(|| owner.to_string())
}

fn component(report: &LeaseReport) -> Component {
    report.sink().map_or_else(|| Component::Source(name(&report.owner)), Component::Sink)
}

/// What is wrong with the job of a lease, for a node that does not run it.
pub(super) fn diagnostics(report: &LeaseReport) -> Vec<Finding> {
    let holder = report.holder.as_ref().map_or("a node", NodeName::as_str);

    let mut diagnostics = match &report.state {
        HolderState::Unreported => Vec::new(),
        HolderState::Working(status) => {
            let cause =
                if status.is_failing { "its holder fails" } else { "its holder has a complaint" };
            let mut texts = status.diagnostics.clone();
            if texts.is_empty() && status.is_failing {
                texts.push("its request has no response".to_owned());
            }

            texts.iter().map(|text| Finding::failure(cause, format!("{holder}: {text}"))).collect()
        }
        HolderState::Silent => {
            let detail = format!(
                "{holder} has not renewed its lease, or this node does not reach the leader"
            );
            vec![Finding::failure("its holder is silent", detail)]
        }
        HolderState::Vacant => {
            vec![Finding::failure(
                "no node runs it",
                format!("{}; {}", left_behind(report), remedy_of_vacancy(report)),
            )]
        }
    };

    if report.has_aged {
        let detail =
            "it was not read for its stale_after, so its instances are critical".to_owned();
        diagnostics.push(Finding::failure("its instances have aged", detail));
    }

    diagnostics
}

/// What a job without a node has left behind.
fn left_behind(report: &LeaseReport) -> String {
    let last =
        report.holder.as_ref().map(|node| format!("{node} ran it last, and ")).unwrap_or_default();

    match report.sink() {
        Some(_) => format!("{last}nothing is updated"),
        None => format!("{last}the catalog keeps {} of its instances", report.in_catalog),
    }
}

/// What an operator can do about such a job.
fn remedy_of_vacancy(report: &LeaseReport) -> String {
    let name = name(&report.owner);
    let node = report.owner.as_source().and_then(|scope| scope.node);

    let command = match (report.sink(), node) {
        (Some(_), _) => format!("sinks remove {name}"),
        (None, Some(node)) => format!("sources remove -node={node} {name}"),
        (None, None) => format!("sources remove {name}"),
    };

    format!("start a node with its block, or if it is gone for good run `rutter {command}`")
}

/// The finding about a source or sink that runs once for the whole cluster, if it does not work.
pub(super) fn finding(report: &LeaseReport) -> Option<Finding> {
    let name = name(&report.owner);

    let status = match &report.state {
        HolderState::Working(status) => status,
        HolderState::Vacant => {
            let text = format!("no node runs {name}: {}", left_behind(report));
            return Some(
                FindingKind::Abandoned
                    .finding(text)
                    .with_remedy(remedy_of_vacancy(report))
                    .about_component(component(report)),
            );
        }
        // A silent holder loses its lease within seconds.
        HolderState::Silent | HolderState::Unreported => return None,
    };

    // A sink whose writes are refused keeps its lease, because another node would be refused too.
    let is_stuck = status.behind.is_some() && !status.diagnostics.is_empty();
    if !status.is_failing && !is_stuck && !report.has_aged {
        return None;
    }

    let component = component(report);
    let cause = diagnostics(report).into_iter().next()?.detail;
    let finding = FindingKind::Failing.finding(format!("{component} fails: {cause}"));

    Some(
        finding
            .with_remedy(format!("see `rutter {}s`", component.word()))
            .about_component(component),
    )
}

/// The sources and sinks that fail on another node, and those that no node runs, for `doctor`.
pub(super) async fn findings(call: &Call) -> Vec<Finding> {
    if call.remote.is_some() || call.must_read_agent().is_err() {
        return Vec::new();
    }

    let mut findings = Vec::new();
    for report in reports(call).await {
        let is_sink = report.sink().is_some();
        let is_well = report.state != HolderState::Silent && finding(&report).is_none();

        // The sources of this node have findings of their own.
        if is_well || !is_sink && is_held_here(call, &report) {
            continue;
        }

        let Some(first) = diagnostics(&report).into_iter().next() else { continue };
        let component = component(&report);
        let detail = format!("{}: {}: {}", component.name(), first.cause, first.detail);
        let remedy = format!("see `rutter {}s`", component.word());
        let kind = finding(&report).map_or(FindingKind::Failing, |listed| listed.kind);
        findings.push(kind.finding(detail).with_remedy(remedy).about_component(component));
    }

    findings
}
