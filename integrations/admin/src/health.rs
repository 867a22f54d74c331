//! `GET /v1/rutter/health`: the servers and members of the cluster, and what needs an operator's attention.
//!
//! Unlike autopilot's health, it also responds without a leader, with what this node knows.

use super::findings::{self, Report, Silenced, Viewer, name};
use consul_api::autopilot::{Server, tolerance};
use rutter_core::{Finding, MemberStatus};
use rutter_http::answer::Answer;
use rutter_http::call::Call;
use rutter_http::problem::Problem;
use rutter_http::read::time_text;
use std::collections::BTreeSet;

/// The most causes that one entry names; the others are counted.
const NAMED_MAX: usize = 5;

/// The words that get a capital at the beginning of a text. Any other may be a name, which must keep its spelling.
const FIRST_WORDS: [&str; 9] =
    ["a ", "another ", "member ", "no ", "one ", "only ", "server ", "the ", "there "];

/// Returns the state of the cluster; 200 whatever it is.
pub async fn health(call: Call) -> Result<Answer, Problem> {
    Problem::unless(call.authorizer().operator_read(), "operator:read", "")?;
    let mut report = findings::report(&Viewer::of(&call)).await;

    if let Some(service) = call.query.given("service") {
        report.findings.retain(|finding| model::Folded::same(&finding.subject.service, service));
    }

    Ok(Answer::json(&summary(&report)))
}

/// Converts a report into the body of the response.
pub(crate) fn summary(report: &Report) -> api::Health {
    let Report { members, servers, findings, silenced, .. } = report;
    let count = |status| members.iter().filter(|member| member.status == status).count();
    let leader = servers.iter().find(|one| one.known.server.is_leader);

    api::Health {
        leader: leader.map(|leader| name(leader).to_owned()),
        failure_tolerance: tolerance(servers),
        servers: servers.iter().map(server).collect(),
        members: api::MemberCounts {
            alive: count(MemberStatus::Alive),
            failed: count(MemberStatus::Failed),
            left: count(MemberStatus::Left),
        },
        findings: entries(findings),
        silences: silenced.iter().map(silence).collect(),
    }
}

/// Groups sorted findings, so that a fault of a thousand agents is one entry.
pub(crate) fn entries(findings: &[Finding]) -> Vec<api::HealthFinding> {
    let mut entries = Vec::new();

    for alike in
        findings.chunk_by(|one, other| one.kind == other.kind && one.severity == other.severity)
    {
        let mut alike = Vec::from_iter(alike);
        alike.sort_by_key(|finding| group(finding));
        entries.extend(alike.chunk_by(|one, other| group(one) == group(other)).map(entry));
    }

    entries
}

/// Each source and sink has entries of its own, so that none is only counted in the entry of another.
fn group(finding: &Finding) -> impl Ord {
    (&finding.subject.component, &finding.remedy)
}

/// The entry for findings with the same kind, severity and remedy, of which there is at least one.
fn entry(findings: &[&Finding]) -> api::HealthFinding {
    let first = &findings[0];
    let named = &findings[..findings.len().min(NAMED_MAX)];

    let mut causes = Vec::from_iter(named.iter().map(|it| it.detail.as_str())).join("; ");
    if findings.len() > named.len() {
        causes += &format!(" and {} more", findings.len() - named.len());
    }

    if FIRST_WORDS.iter().any(|word| causes.starts_with(word)) {
        causes[..1].make_ascii_uppercase();
    }

    let names = |name: fn(&Finding) -> &String| {
        let given = named.iter().map(|finding| name(finding)).filter(|it| !it.is_empty());
        BTreeSet::from_iter(given).into_iter().cloned().collect()
    };

    api::HealthFinding {
        kind: first.kind.word().to_owned(),
        text: format!("{causes}. Remedy: {}.", first.remedy()),
        urgency: first.severity.word().to_owned(),
        nodes: names(|finding| &finding.subject.node),
        services: names(|finding| &finding.subject.service),
        routes: names(|finding| &finding.subject.route),
        remedy: first.remedy().to_owned(),
        cause: causes,
    }
}

fn silence(Silenced { silence, findings }: &Silenced) -> api::Silence {
    api::Silence {
        kind: silence.kind.clone(),
        node: silence.node.clone(),
        service: silence.service.clone(),
        component: silence.component.clone(),
        reason: silence.reason.clone(),
        expires: silence.expires.map(time_text),
        findings: entries(findings),
    }
}

fn server(server: &Server) -> api::HealthServer {
    let known = &server.known;

    api::HealthServer {
        name: name(server).to_owned(),
        address: known.server.address.clone(),
        status: server.role().to_owned(),
        node_status: server.serf_status().to_owned(),
        healthy: server.is_healthy,
        last_contact_seconds: known.last_contact.map(|age| age.as_secs_f64()),
        entries_behind: known.last_contact.map(|_| server.behind),
        disk_free_bytes: known.disk.map(|disk| disk.free),
    }
}
