//! The findings that a token without `operator:read` sees: those about its own agent and its own services.

use super::Viewer;
use super::components::standalone;
use crate::proxies::{self, HostFindings, shown_node};
use rutter_core::{Finding, ProxyFinding, sort_worst_first};
use std::collections::BTreeSet;

/// What this agent's sources and sinks have published, if the viewer may read the agent. It includes advice.
pub(crate) fn of_agent(viewer: &Viewer<'_>) -> Vec<Finding> {
    let node = viewer.context.identity.node_name.as_str();
    if !viewer.permissions.agent_read(node) {
        return Vec::new();
    }

    let mut findings = Vec::new();
    for finding in rutter_core::published_findings() {
        let service = &finding.subject.service;
        let is_readable = service.is_empty() || viewer.permissions.service_read(service);

        if finding.subject.component.is_some() && is_readable {
            findings.push(finding.published_by(node));
        }
    }
    findings
}

/// What needs the viewer's attention at this agent, the worst first. The caller applies the silences.
pub(crate) async fn listed(viewer: &Viewer<'_>) -> Vec<Finding> {
    let mut findings = of_agent(viewer);
    findings.extend(of_services(viewer).await);
    findings.retain(|finding| finding.kind.is_listed());

    sort_worst_first(&mut findings);
    // A proxy of this agent has contributed to both lists.
    let mut seen = BTreeSet::new();
    findings.retain(|finding| seen.insert(finding.detail.clone()));
    findings
}

/// What the proxies of all hosts report about the services that this agent has registered and the viewer may write.
async fn of_services(viewer: &Viewer<'_>) -> Vec<Finding> {
    let instances = viewer.context.registrar.instances();
    let mut services = BTreeSet::from_iter(instances.iter().map(|it| it.service.to_string()));
    services.retain(|service| viewer.permissions.service_write(service));
    if services.is_empty() {
        return Vec::new();
    }

    let collected = proxies::collect(viewer.context, services.into_iter().collect()).await;

    let mut listed = Vec::new();
    for HostFindings { host, findings } in collected {
        for ProxyFinding { cause, mut finding } in findings.unwrap_or_default() {
            let Some(sink) = finding.subject.component.clone() else { continue };

            // The usual remedy is a command on the proxy's node, which the owner of a service cannot run.
            finding.remedy.get_or_insert_with(|| {
                format!("run `rutter why {}` for the whole text", finding.subject.service)
            });

            let finding = standalone(&sink, &cause, finding);
            listed.push(finding.published_by(shown_node(&viewer.permissions, &host)));
        }
    }
    listed
}
