//! `GET /v1/rutter/sources`: the sources that write to the catalog through this agent, with their state.

use super::response::seconds;
use reconcile::doctor::Finding;
use rutter_core::SourceReport;
use rutter_http::answer::Answer;
use rutter_http::call::Call;
use rutter_http::diagnostics::{DiagnosticJson, by_cause};
use rutter_http::problem::Problem;
use serde::Serialize;
use std::time::Duration;

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct SourceShape<'r> {
    kind: &'r str,
    name: &'r str,
    owner: &'r str,
    /// `standby` if another server runs the source, `reading` before the first successful read, `failing` if the last
    /// read failed, `stale` if a read is overdue, otherwise `current`.
    state: &'static str,
    /// The node of the server that runs the source, if it is another one.
    #[serde(skip_serializing_if = "Option::is_none")]
    runs_on: Option<&'r str>,
    /// The age of the last successful read.
    age_seconds: Option<f64>,
    listed: usize,
    in_catalog: usize,
    held: usize,
    complaints: Vec<DiagnosticJson<'r>>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    parts: Vec<PartShape<'r>>,
}

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct PartShape<'r> {
    name: &'r str,
    state: &'static str,
    age_seconds: Option<f64>,
    complete: bool,
    error: Option<&'r str>,
}

/// Lists the sources by kind and name.
pub async fn sources(call: Call) -> Result<Answer, Problem> {
    call.must_read_agent()?;
    let reports =
        call.context.sources.as_ref().map(|sources| sources.reports()).unwrap_or_default();
    let shapes: Vec<SourceShape> = reports.iter().map(shape).collect();
    Ok(Answer::json(&shapes))
}

fn shape(report: &SourceReport) -> SourceShape<'_> {
    let parts = report.parts.iter().map(|part| PartShape {
        name: &part.name,
        state: state(part.age, part.error.is_some(), part.is_stale),
        age_seconds: part.age.map(seconds),
        complete: part.is_complete,
        error: part.error.as_deref(),
    });
    let state = match report.runs_on {
        Some(_) => "standby",
        None => state(report.age, report.is_failing, report.is_stale),
    };
    SourceShape {
        kind: report.kind,
        name: &report.name,
        owner: &report.owner,
        state,
        runs_on: report.runs_on.as_deref(),
        age_seconds: report.age.map(seconds),
        listed: report.listed,
        in_catalog: report.in_catalog,
        held: report.held,
        complaints: by_cause(&report.complaints),
        parts: parts.collect(),
    }
}

fn state(age: Option<Duration>, is_failing: bool, is_stale: bool) -> &'static str {
    match age {
        _ if is_failing => "failing",
        None => "reading",
        Some(_) if is_stale => "stale",
        Some(_) => "current",
    }
}

/// What only the sources of this agent know: the names and addresses that they could not use, and that they are not current.
pub(super) fn findings(call: &Call) -> Vec<Finding> {
    const ADVICE: &str = "see `rutter sources`";
    let sources = call
        .context
        .sources
        .as_ref()
        .filter(|_| call.site.is_none() && call.must_read_agent().is_ok());
    let (mut findings, node) = (Vec::new(), call.context.identity.node_name.as_str());
    for report in sources.map(|sources| sources.reports()).unwrap_or_default() {
        let finding = |text: String| Finding {
            node: node.to_owned(),
            ..Finding::new("source", format!("{}/{}: {text}", report.kind, report.name), ADVICE)
        };
        findings.extend(
            (report.is_failing || report.is_stale).then(|| finding("it is not current".to_owned())),
        );
        // A container may have ports that are not meant for clients.
        findings.extend(report.faults.iter().map(|(service, it)| Finding {
            service: service.to_string(),
            ..finding(format!("{}: {}", it.cause, it.detail)).note_if(true)
        }));
    }
    findings
}

#[cfg(test)]
mod tests {
    use super::*;
    use rutter_core::Diagnostic;
    use serde_json::json;
    use std::time::Duration;

    #[test]
    fn complaints_are_counted_by_cause() {
        let complaint = |cause, n| Diagnostic { cause, detail: format!("{n}") };
        let mut complaints: Vec<_> = (0..12).map(|n| complaint("line cannot be read", n)).collect();
        complaints.push(complaint("file is no text", 12));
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
            complaints,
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
        assert_eq!((state(None, false), state(None, true)), ("reading", "failing"));
        assert_eq!(state(report.age, true), "failing");
        let standby = SourceReport { runs_on: Some("n2".to_owned()), age: None, ..report.clone() };
        let standby = json!(shape(&standby));
        assert_eq!((&standby["State"], &standby["RunsOn"]), (&json!("standby"), &json!("n2")));
    }
}
