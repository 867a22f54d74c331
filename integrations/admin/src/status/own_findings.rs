//! The findings in the summary for a token without `operator:read`.
//!
//! Any token gets those about its own agent and services. A machine's token also gets the cluster's list, so that
//! `rutter status` can succeed on every machine, but of most findings only the kind and the subject.

use super::LACKS_OPERATOR_READ;
use super::forwarded::Server;
use crate::findings::{self, Viewer, own};
use crate::health;
use crate::silences;
use api::{ClusterStatus, HealthFinding, StatusPart, UnseenReason};
use catalog::acl::machines::Machine;
use catalog::{Authorizer, Silence};
use rutter_core::{Finding, FindingKind, sort_worst_first};
use rutter_http::call::Call;

const PART: StatusPart = StatusPart::Findings;

const ASK_AN_OPERATOR: &str = "run `rutter status` as an operator for the details";

/// Adds the findings that are not silenced, and says if they may not be all.
pub(super) async fn add(status: &mut ClusterStatus, call: &mut Call, server: &mut Server) {
    let mut own = own::listed(&Viewer::of(call)).await;

    if !call.may_forward() {
        own.extend(of_certificates(call));
        status.findings = unsilenced(own, &silences::active(&*call.here().reader).await);
        return add_of_cluster(status, of_cluster(call).await);
    }

    if own.is_empty() && !call.here().reader.contact().has_leader {
        return status.add_unseen(PART, UnseenReason::NoLeader, "this agent reaches no leader");
    }

    let Some(forwarded) = server.summary(call).await else {
        // The silences are unknown, so none applies.
        status.findings = unsilenced(own, &[]);
        let text = "this agent's server has not responded; try again";
        return status.add_unseen(PART, UnseenReason::Unavailable, text);
    };

    let silences = Vec::from_iter(forwarded.silences.iter().map(Silence::from));
    status.findings = unsilenced(own, &silences);
    status.findings.extend_from_slice(&forwarded.certificate_findings);
    add_of_cluster(status, forwarded.cluster_findings.clone());
}

/// Adds the cluster's list after the token's own findings, which have more details than their copies in that list.
fn add_of_cluster(status: &mut ClusterStatus, listed: Option<Vec<HealthFinding>>) {
    let Some(mut listed) = listed else {
        return status.add_unseen(PART, UnseenReason::Permission, LACKS_OPERATOR_READ);
    };

    listed.retain(|entry| !status.findings.iter().any(|own| covers(own, entry)));
    status.findings.extend(listed);
}

fn covers(own: &HealthFinding, listed: &HealthFinding) -> bool {
    own.kind == listed.kind && listed.nodes.iter().all(|node| own.nodes.contains(node))
}

/// The cluster's list, if this is a server and the token is that of a machine or a laptop.
///
/// The records decide that, not a rule of the token, so it also holds for the tokens that 0.3 has issued.
pub(super) async fn of_cluster(call: &Call) -> Option<Vec<HealthFinding>> {
    let permissions = call.authorizer();
    // An operator's agent makes the whole list itself.
    if !call.context.identity.server || permissions.operator_read() {
        return None;
    }
    Machine::granting_to(&call.here().reader.view(), permissions.accessor()?)?;

    let mut findings = findings::report(&Viewer::of(call)).await.findings;
    for finding in &mut findings {
        if !shows_details(&permissions, finding) {
            hide_details(finding);
        }
    }

    findings.dedup();
    Some(health::entries(&findings))
}

/// Whether the token could learn the same from the catalog or from its own agent's log.
///
/// The report has already hidden the nodes and services that the token may not read.
fn shows_details(permissions: &Authorizer, finding: &Finding) -> bool {
    let node = &finding.subject.node;

    match finding.kind {
        FindingKind::RouteDown
        | FindingKind::RouteFailing
        | FindingKind::InstanceEjected
        | FindingKind::RoutePaused
        | FindingKind::RouteUnserved
        | FindingKind::MembersFailed => true,
        _ => finding.is_published && !node.is_empty() && permissions.agent_read(node),
    }
}

fn hide_details(finding: &mut Finding) {
    let subject = match (finding.subject.node.as_str(), finding.subject.service.as_str()) {
        ("", "") => "the cluster".to_owned(),
        ("", service) => format!("the service {service}"),
        (node, _) => format!("the node {node}"),
    };

    finding.detail = format!("{subject} has a finding of this kind");
    finding.remedy = Some(ASK_AN_OPERATOR.to_owned());
    finding.subject.hide_service();
    finding.subject.component = None;
}

/// The findings about the certificates of the services that the token may write. Their owners must renew an upload.
pub(super) fn of_certificates(call: &Call) -> Vec<Finding> {
    if !call.context.identity.server {
        return Vec::new();
    }

    let reader = &call.here().reader;
    let permissions = call.authorizer();

    let mut findings = https::certificate_findings(&reader.view(), reader.now());
    findings.retain(|finding| {
        let service = &finding.subject.service;
        !service.is_empty() && permissions.service_write(service)
    });
    findings
}

pub(super) fn unsilenced(mut findings: Vec<Finding>, silences: &[Silence]) -> Vec<HealthFinding> {
    findings.retain(|finding| !silences.iter().any(|silence| silences::covers(silence, finding)));
    sort_worst_first(&mut findings);

    health::entries(&findings)
}
