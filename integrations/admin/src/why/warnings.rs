//! The findings of `doctor` about what sources have made of a service, about what subscribers do not get, and about results
//! of checks that no longer arrive.

use super::ReadInput;
use super::outcome::JudgedInstance;
use super::own;
use crate::{sources, subscribers};
use catalog::why::LIVENESS;
use catalog::{NodeKey, ServiceKey, min_healthy};
use model::{Folded, NodeName};
use rutter_core::{Finding, FindingKind};
use std::collections::BTreeSet;

/// The most warnings for one name.
const MOST: usize = 10;

/// The warnings for a service with these instances.
pub(super) fn of(input: &ReadInput, service: &str, judged: &[JudgedInstance<'_>]) -> Vec<String> {
    let mut findings =
        reconcile::doctor::of_imported(&Vec::from_iter(judged.iter().map(|it| it.offer)));
    findings.extend(own_findings(input, service));

    let texts = findings.iter().take(MOST).map(text);
    let nodes = BTreeSet::from_iter(judged.iter().map(|it| &it.offer.node.name));
    old_results(input, nodes)
        .into_iter()
        .chain(unreadable_minimum(judged))
        .chain(texts)
        .chain(of_sinks(input, service))
        .collect()
}

/// The warnings for a service that only this agent can give.
pub(super) fn of_agent(input: &ReadInput, service: &str) -> Vec<String> {
    let findings = own_findings(input, service);

    findings.iter().take(MOST).map(text).chain(of_sinks(input, service)).collect()
}

/// What this agent's subscribers and sources report about a service.
fn own_findings(input: &ReadInput, service: &str) -> Vec<Finding> {
    if input.view.is_past() || input.call.is_forwarded() {
        return Vec::new();
    }

    let key = ServiceKey::new(input.tenant(), &service.into());
    let mut findings = subscribers::findings(input.call, input.view, input.auth, &key);
    let of_sources = sources::findings(input.call).into_iter();
    findings.extend(of_sources.filter(|it| Folded::same(&it.subject.service, service)));
    findings
}

fn text(finding: &Finding) -> String {
    let Finding { subject, detail, .. } = finding;

    match subject.instance.as_str() {
        "" => format!("{detail}; {}", finding.remedy()),
        id => format!("{id} on {}: {detail}; {}", subject.node, finding.remedy()),
    }
}

/// What this agent's sinks cannot do for the service, such as opening its port.
///
/// The texts can name other services, so they need `agent:read`.
fn of_sinks(input: &ReadInput, service: &str) -> Vec<String> {
    let call = input.call;
    if input.view.is_past() || call.remote.is_some() || call.must_read_agent().is_err() {
        return Vec::new();
    }

    let mut texts = Vec::new();
    for report in own::sinks(call).iter().flat_map(|sinks| sinks.reports()) {
        for finding in &report.diagnostics {
            if finding.kind == FindingKind::BadInput
                && Folded::same(&finding.subject.service, service)
            {
                texts.push(format!(
                    "the sink {}/{} reports: {}",
                    report.kind,
                    report.name,
                    finding.public_detail()
                ));
            }
        }
    }

    texts.truncate(MOST);
    texts
}

/// Metadata may be any text, so no registration is refused for this mistake.
fn unreadable_minimum(judged: &[JudgedInstance<'_>]) -> Option<String> {
    let mut instances = judged.iter().map(|it| it.offer.instance);
    let row = instances.find(|row| matches!(min_healthy::stated_by(row), Some(Err(_))))?;

    Some(format!(
        "{} on {}: its metadata {} is ignored; make it a whole number",
        row.id,
        row.node,
        min_healthy::META_KEY
    ))
}

/// How old the results are of the instances on nodes that no server hears from.
pub(super) fn old_results<'n>(
    input: &ReadInput,
    nodes: impl IntoIterator<Item = &'n NodeName>,
) -> Vec<String> {
    let now = match input.view.is_past() {
        true => input.view.time(),
        false => input.call.here().reader.now(),
    };

    let warning = |node: &NodeName| {
        let key = NodeKey::new(input.tenant(), node);
        let mut checks = input.view.node_checks(&key);
        let since =
            checks.find(|check| Folded::same(check.id.as_str(), LIVENESS))?.silent_since()?;
        let seconds = now.0.saturating_sub(since.0) / 1000;

        Some(format!(
            "the results of the checks on {node} are at least {seconds} s old, because no server hears from its agent; {}",
            FindingKind::AgentSilent.advice()
        ))
    };

    nodes.into_iter().filter_map(warning).take(MOST).collect()
}
