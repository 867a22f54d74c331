//! `/v1/rutter/sinks`: the sinks that update other programs from the catalog, with their state and their own pages.

use super::leases;
use super::response::seconds;
use api::SinkState;
use consul_api::permissions::must_write_agent;
use http::{Method, StatusCode};
use model::Index;
use rutter_core::{Finding, HolderState, LeaseReport, Page, SinkReport, Sinks};
use rutter_http::answer::{Answer, Content};
use rutter_http::call::Call;
use rutter_http::diagnostics::{by_cause, failure};
use rutter_http::problem::Problem;
use rutter_http::sink_pages;
use std::time::Duration;

/// A sink, as this agent or its writer has reported it.
#[derive(Default)]
struct Sink {
    /// `KIND/NAME`.
    label: String,
    index: Option<Index>,
    behind: Option<Duration>,
    diagnostics: Vec<Finding>,
    lease: Option<LeaseReport>,
}

/// Lists the sinks of this agent by kind and name, and then those that have their one writer elsewhere.
pub async fn sinks(call: Call) -> Result<Answer, Problem> {
    call.must_read_agent()?;

    let own = call.context.sinks.iter().flat_map(|sinks| sinks.reports());
    let mut sinks: Vec<Sink> = own.map(Sink::from).collect();

    for lease in leases::reports(&call).await {
        let Some(label) = lease.sink() else { continue };
        let at = sinks.iter().position(|sink| sink.label == label).unwrap_or_else(|| {
            sinks.push(Sink { label, ..Sink::default() });
            sinks.len() - 1
        });

        let sink = &mut sinks[at];
        if !leases::is_held_here(&call, &lease) && lease.state != HolderState::Unreported {
            let status = leases::status(&lease);
            sink.index = status.and_then(|status| status.applied);
            sink.behind = status.and_then(|status| status.behind);
            sink.diagnostics = leases::diagnostics(&lease);
        }
        sink.lease = Some(lease);
    }

    Ok(Answer::json(&sinks.iter().map(shape).collect::<Vec<_>>()))
}

impl From<SinkReport> for Sink {
    fn from(report: SinkReport) -> Sink {
        let SinkReport { kind, name, index, behind, diagnostics } = report;

        Sink { label: format!("{kind}/{name}"), index, behind, diagnostics, lease: None }
    }
}

fn shape(sink: &Sink) -> api::Sink {
    let (kind, name) = sink.label.split_once('/').unwrap_or((&sink.label, ""));
    let lease = sink.lease.as_ref();
    let state = match (sink.index, sink.behind) {
        (None, _) => SinkState::Waiting,
        (_, Some(_)) => SinkState::Behind,
        _ => SinkState::Current,
    };

    api::Sink {
        kind: kind.to_owned(),
        name: name.to_owned(),
        state,
        index: sink.index.map(|index| index.0),
        behind_seconds: sink.behind.map(seconds),
        holder: lease.and_then(|lease| lease.holder.as_ref()).map(ToString::to_string),
        holder_state: lease.map(leases::state_word),
        age_seconds: lease.and_then(|lease| lease.since_success).map(seconds),
        diagnostics: by_cause(&sink.diagnostics),
    }
}

/// Returns a page of a sink: `KIND/NAME/PAGE`. Programs that a sink controls forward requests of their users here, so the
/// response is that of the sink.
pub async fn page(call: Call) -> Result<Answer, Problem> {
    if call.request.head.method != Method::GET {
        must_write_agent(&call)?;
    }
    let path = call.name();
    let mut parts = path.splitn(3, '/');
    let [kind, name, page] = [(); 3].map(|()| parts.next().unwrap_or_default());
    sink_pages::must_use(&call, page)?;
    let sinks = call.context.sinks.as_deref();
    let Some(sink) = sinks.and_then(|sinks| sinks.find(kind, name)) else {
        return Err(unknown(sinks, kind, name));
    };
    sink_pages::must_read_keys(&call, &*sink, page)?;
    match sink.page(page).await {
        Some(Ok(Page::Text(text))) => Ok(Answer::text(StatusCode::OK, text)),
        Some(Ok(Page::Json(text))) => Ok(Answer::new(StatusCode::OK, Content::Json(text.into()))),
        Some(Err(diagnostic)) => Err(failure(diagnostic)),
        None => Err(Problem::Absent(format!("sink {kind}/{name} has no page {page:?}"))),
    }
}

fn unknown(sinks: Option<&dyn Sinks>, kind: &str, name: &str) -> Problem {
    let known = sinks.map(|sinks| sinks.reports()).unwrap_or_default();
    let known: Vec<String> =
        known.iter().map(|sink| format!("{}/{}", sink.kind, sink.name)).collect();
    let known = match known.is_empty() {
        true => "no sink is configured".to_owned(),
        false => format!("there are {}", known.join(", ")),
    };
    Problem::Absent(format!("there is no sink {:?}; {known}", format!("{kind}/{name}")))
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn the_state_of_a_sink_says_whether_it_is_applied() {
        let report = |index: Option<u64>, behind: Option<u64>| {
            Sink::from(SinkReport {
                kind: "haproxy",
                name: "edge".to_owned(),
                index: index.map(Index),
                behind: behind.map(Duration::from_millis),
                diagnostics: Vec::new(),
            })
        };
        let expected = json!({
            "Kind": "haproxy", "Name": "edge", "State": "behind", "Index": 7,
            "BehindSeconds": 1.2, "Complaints": [],
        });
        assert_eq!(json!(shape(&report(Some(7), Some(1234)))), expected);
        assert_eq!(shape(&report(None, Some(1))).state, SinkState::Waiting);
        assert_eq!(shape(&report(Some(7), None)).state, SinkState::Current);
    }
}
