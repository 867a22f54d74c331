//! `GET /v1/rutter/sources`: the sources of this agent, followed by those that other nodes run for the cluster or that no
//! node runs any more.

use super::leases;
use super::response::seconds;
use api::{SourcePart, SourceState};
use rutter_core::{Component, Finding, FindingKind, HolderState, LeaseReport, SourceReport};
use rutter_http::answer::Answer;
use rutter_http::call::Call;
use rutter_http::diagnostics::by_cause;
use rutter_http::problem::Problem;
use std::time::Duration;

/// Lists the sources of this agent by kind and name, and then the others.
pub async fn sources(call: Call) -> Result<Answer, Problem> {
    call.must_read_agent()?;

    let mut of_cluster = leases::reports(&call).await;
    of_cluster.retain(|lease| lease.sink().is_none());

    let mut sources = Vec::new();
    for own in call.context.sources.iter().flat_map(|sources| sources.reports()) {
        let lease = of_cluster.extract_if(.., |lease| lease.owner.as_str() == own.owner).next();

        // The leader cannot tell more about a source that this node reads for itself.
        let lease = lease.filter(|lease| lease.owner.is_source_of_cluster());
        let mut diagnostics = own.diagnostics.clone();
        if let Some(lease) = lease.as_ref().filter(|lease| !leases::is_held_here(&call, lease)) {
            diagnostics.extend(leases::diagnostics(lease));
        }

        sources.push(describe(Some(&own), lease.as_ref(), &diagnostics));
    }

    for lease in &of_cluster {
        sources.push(describe(None, Some(lease), &leases::diagnostics(lease)));
    }

    Ok(Answer::json(&sources))
}

/// A source, as this agent and the leader know it.
fn describe(
    own: Option<&SourceReport>,
    lease: Option<&LeaseReport>,
    diagnostics: &[Finding],
) -> api::Source {
    let mut shape = own.map(shape).unwrap_or_default();
    shape.diagnostics = by_cause(diagnostics);

    let Some(lease) = lease else { return shape };
    shape.holder = lease.holder.as_ref().map(ToString::to_string);
    shape.holder_state = Some(leases::state_word(lease));

    if own.is_none()
        && let Some(scope) = lease.owner.as_source()
    {
        shape.kind = scope.kind.to_string();
        shape.name = scope.name.to_string();
        shape.owner = lease.owner.to_string();

        if lease.state == HolderState::Vacant {
            shape.state = SourceState::Vacant;
        } else {
            shape.state = SourceState::Elsewhere;
            shape.runs_on = shape.holder.clone();
        }
    }

    if own.is_none() || shape.runs_on.is_some() {
        let status = leases::status(lease);
        shape.age_seconds = lease.since_success.map(seconds);
        shape.listed = status.map_or(0, |status| status.listed);
        shape.retained = status.map_or(0, |status| status.held);
        shape.in_catalog = lease.in_catalog;
    }

    shape
}

fn shape(report: &SourceReport) -> api::Source {
    let parts = report.parts.iter().map(|part| SourcePart {
        name: part.name.to_string(),
        state: state(part.age, part.error.is_some(), part.is_stale),
        age_seconds: part.age.map(seconds),
        complete: part.is_complete,
        error: part.error.clone(),
    });
    let state = match report.runs_on {
        Some(_) => SourceState::Standby,
        None => state(report.age, report.is_failing, report.is_stale),
    };
    api::Source {
        kind: report.kind.to_owned(),
        name: report.name.clone(),
        owner: report.owner.clone(),
        state,
        runs_on: report.runs_on.clone(),
        holder: None,
        holder_state: None,
        age_seconds: report.age.map(seconds),
        listed: report.listed,
        in_catalog: report.in_catalog,
        retained: report.held,
        diagnostics: by_cause(&report.diagnostics),
        parts: parts.collect(),
    }
}

fn state(age: Option<Duration>, is_failing: bool, is_stale: bool) -> SourceState {
    match age {
        _ if is_failing => SourceState::Failing,
        None => SourceState::Reading,
        Some(_) if is_stale => SourceState::Stale,
        Some(_) => SourceState::Current,
    }
}

/// What the sources of this agent cannot use, and which of them are not current. Unlike the cluster's list, this has no
/// delay and no bound, and needs only `agent:read`.
pub(super) fn findings(call: &Call) -> Vec<Finding> {
    if call.remote.is_some() || call.must_read_agent().is_err() {
        return Vec::new();
    }

    let node = call.context.identity.node_name.as_str();
    let reports = call.context.sources.iter().flat_map(|sources| sources.reports());
    reports.flat_map(findings_of).map(|finding| finding.about_node(node)).collect()
}

fn findings_of(report: SourceReport) -> impl Iterator<Item = Finding> {
    let mut findings = report.findings();
    findings.retain(|finding| finding.kind != FindingKind::Failing);
    for finding in &mut findings {
        finding.detail = format!("{}: {}", finding.cause, finding.detail);
    }

    if report.is_failing || report.is_stale {
        findings.push(FindingKind::Failing.finding("it is not current"));
    }

    let name = format!("{}/{}", report.kind, report.name);
    findings.into_iter().map(move |mut finding| {
        finding.detail = format!("{name}: {}", finding.detail);
        finding.remedy.get_or_insert_with(|| "see `rutter sources`".to_owned());
        finding.about_component(Component::Source(name.clone()))
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;
    use std::time::Duration;

    #[test]
    fn diagnostics_are_counted_by_cause() {
        let diagnostic = |cause, n| Finding::failure(cause, format!("{n}"));
        let mut diagnostics: Vec<_> =
            (0..12).map(|n| diagnostic("line cannot be read", n)).collect();
        diagnostics.push(diagnostic("file is no text", 12));
        let report = SourceReport {
            is_stale: false,
            parts: Vec::new(),
            faults: Vec::new(),
            kind: "file",
            name: "static".to_owned(),
            owner: "source:file/static".to_owned(),
            runs_on: None,
            age: Some(Duration::from_millis(1234)),
            is_failing: false,
            listed: 3,
            in_catalog: 2,
            held: 1,
            diagnostics,
        };
        let details: Vec<String> = (0..10).map(|n| format!("{n}")).collect();
        let expected = json!({
            "Kind": "file", "Name": "static", "Owner": "source:file/static", "State": "current",
            "AgeSeconds": 1.2, "Listed": 3, "InCatalog": 2, "Held": 1,
            "Complaints": [
                {"Cause": "file is no text", "Count": 1, "Details": ["12"]},
                {"Cause": "line cannot be read", "Count": 12, "Details": details},
            ],
        });
        assert_eq!(json!(shape(&report)), expected);
        let state =
            |age, is_failing| shape(&SourceReport { age, is_failing, ..report.clone() }).state;
        assert_eq!(
            (state(None, false), state(None, true)),
            (SourceState::Reading, SourceState::Failing)
        );
        assert_eq!(state(report.age, true), SourceState::Failing);
        let standby = SourceReport { runs_on: Some("n2".to_owned()), age: None, ..report.clone() };
        let standby = json!(shape(&standby));
        assert_eq!((&standby["State"], &standby["RunsOn"]), (&json!("standby"), &json!("n2")));
    }
}
