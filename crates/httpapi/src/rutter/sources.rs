//! `GET /v1/rutter/sources`: the sources that write to the catalog through this agent, with their state.

use super::complaints::{ComplaintShape, by_cause};
use super::response::seconds;
use crate::answer::Answer;
use crate::call::Call;
use crate::problem::Problem;
use seams::SourceReport;
use serde::Serialize;

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct SourceShape<'r> {
    kind: &'r str,
    name: &'r str,
    owner: &'r str,
    /// `standby` if another server runs the source, `reading` before the first successful read, `failing` if the last
    /// read failed, otherwise `current`.
    state: &'static str,
    /// The node of the server that runs the source, if it is another one.
    #[serde(skip_serializing_if = "Option::is_none")]
    runs_on: Option<&'r str>,
    /// The age of the last successful read.
    age_seconds: Option<f64>,
    listed: usize,
    in_catalog: usize,
    held: usize,
    complaints: Vec<ComplaintShape<'r>>,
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
    let state = match report.age {
        _ if report.runs_on.is_some() => "standby",
        _ if report.is_failing => "failing",
        None => "reading",
        Some(_) => "current",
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
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use seams::Complaint;
    use serde_json::json;
    use std::time::Duration;

    #[test]
    fn complaints_are_counted_by_cause() {
        let complaint = |cause, n| Complaint { cause, detail: format!("{n}") };
        let mut complaints: Vec<_> = (0..12).map(|n| complaint("line cannot be read", n)).collect();
        complaints.push(complaint("file is no text", 12));
        let report = SourceReport {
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
