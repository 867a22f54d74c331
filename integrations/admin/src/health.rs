//! `GET /v1/rutter/health`: the servers and members of the cluster, and what needs an operator's attention.
//!
//! Unlike autopilot's health, it also responds without a leader, with what this node knows.

use super::findings::{self, Report, Viewer, name};
use consul_api::autopilot::{Server, tolerance};
use rutter_core::{Condition, MemberStatus};
use rutter_http::answer::Answer;
use rutter_http::call::Call;
use rutter_http::problem::Problem;
use serde_json::{Value, json};

/// The most causes that one entry names; the others are counted.
const NAMED_MAX: usize = 5;

/// The words that get a capital at the beginning of a text. Any other may be a name, which must keep its spelling.
const FIRST_WORDS: [&str; 9] =
    ["a ", "another ", "member ", "no ", "one ", "only ", "server ", "the ", "there "];

/// Returns the state of the cluster; 200 whatever it is.
pub async fn health(call: Call) -> Result<Answer, Problem> {
    Problem::unless(call.authorizer().operator_read(), "operator:read", "")?;
    let Report { members, servers, findings } = findings::report(&Viewer::of(&call)).await;

    // A fault of a thousand agents is one entry.
    let entries =
        findings.chunk_by(|one, other| one.kind == other.kind && one.remedy == other.remedy);
    let count = |status| members.iter().filter(|member| member.status == status).count();

    Ok(Answer::json(&json!({
        "Leader": servers.iter().find(|one| one.known.server.is_leader).map(name),
        "FailureTolerance": tolerance(&servers),
        "Servers": servers.iter().map(server_shape).collect::<Value>(),
        "Members": {
            "Alive": count(MemberStatus::Alive),
            "Failed": count(MemberStatus::Failed),
            "Left": count(MemberStatus::Left),
        },
        "Findings": entries.map(entry_shape).collect::<Value>(),
    })))
}

/// The entry for findings with the same kind and remedy, of which there is at least one.
fn entry_shape(findings: &[Condition]) -> Value {
    let first = &findings[0];
    let named = &findings[..findings.len().min(NAMED_MAX)];

    let mut causes = Vec::from_iter(named.iter().map(|it| it.text.as_str())).join("; ");
    if findings.len() > named.len() {
        causes += &format!(" and {} more", findings.len() - named.len());
    }

    if FIRST_WORDS.iter().any(|word| causes.starts_with(word)) {
        causes[..1].make_ascii_uppercase();
    }

    let mut nodes =
        Vec::from_iter(named.iter().map(|it| it.node.as_str()).filter(|it| !it.is_empty()));
    nodes.dedup();

    json!({
        "Kind": first.kind.word(),
        "Text": format!("{causes}. Remedy: {}.", first.remedy()),
        "Urgency": first.kind.urgency().word(),
        "Nodes": nodes,
        "Remedy": first.remedy(),
    })
}

fn server_shape(server: &Server) -> Value {
    let known = &server.known;

    json!({
        "Name": name(server),
        "Address": known.server.address,
        "Status": server.role(),
        "NodeStatus": server.serf_status(),
        "Healthy": server.is_healthy,
        "LastContactSeconds": known.last_contact.map(|age| age.as_secs_f64()),
        "EntriesBehind": known.last_contact.map(|_| server.behind),
        "DiskFreeBytes": known.disk.map(|disk| disk.free),
    })
}
