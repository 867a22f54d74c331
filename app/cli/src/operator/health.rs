//! `rutter operator health`.

use crate::failure::Outcome;
use crate::output::{self, escaped};
use crate::requests::Common;
use crate::{local_time, status};
use clap::Args;
use client::Query;
use findings::FindingKind;

/// Shows what in the cluster needs attention.
#[derive(Args)]
#[command(
    long_about = "Shows the servers and members of the cluster, and what needs attention. Exits with 0 if nothing \
                  does, with 2 if something does, and with 1 if the agent cannot be queried. The finding `insecure` \
                  is listed, but only `status` fails for it.",
    after_help = "Examples:\n  $ rutter operator health\n  $ rutter operator health -format=json"
)]
pub struct Health {
    #[command(flatten)]
    common: Common,
}

impl Health {
    /// Prints the state of the cluster.
    pub async fn run(self) -> Outcome {
        let client = self.common.client()?;
        let found = client.get_typed::<api::Health>("/v1/rutter/health", &Query::new()).await;
        let found = found.map_err(|error| format!("cannot query the cluster's health: {error}"))?;
        self.common.format.print(&found.json, || pretty(&found.body))?;

        status::outcome(!found.body.findings.iter().all(is_insecure))
    }
}

/// Scripts ask this command whether they may restart the next server. A cluster that has always been open is no reason to
/// stop halfway, so only `status` fails for it.
fn is_insecure(finding: &api::HealthFinding) -> bool {
    FindingKind::named(&finding.kind) == Some(FindingKind::Insecure)
}

fn pretty(health: &api::Health) -> String {
    let leader = match &health.leader {
        Some(name) => {
            format!("{}; servers that may fail: {}", escaped(name), health.failure_tolerance)
        }
        None => "none".to_owned(),
    };
    let api::MemberCounts { alive, failed, left } = health.members;

    format!(
        "Leader: {leader}\nMembers: {alive} alive, {failed} failed, {left} left\n\n{}\n\n{}",
        servers_and_silences(health),
        findings(&health.findings)
    )
}

/// The table of the servers, and the silenced findings if there are any.
pub fn servers_and_silences(health: &api::Health) -> String {
    let header =
        ["Server", "Address", "Role", "Member", "Healthy", "Last contact", "Behind", "Disk free"];
    let mut rows = vec![header.map(str::to_owned).to_vec()];
    rows.extend(health.servers.iter().map(row));

    let mut sections = vec![output::columns(&rows), super::silence::describe(&health.silences)];
    sections.retain(|section| !section.is_empty());
    sections.join("\n\n")
}

fn findings(findings: &[api::HealthFinding]) -> String {
    if findings.is_empty() {
        return "Nothing needs attention.".to_owned();
    }

    let lines = String::from_iter(findings.iter().map(|it| format!("\n- {}", escaped(&it.text))));
    format!("Needs attention:{}", local_time::sentence(&lines))
}

fn row(server: &api::HealthServer) -> Vec<String> {
    let texts = [&server.name, &server.address, &server.status, &server.node_status];
    let figures = [
        server.last_contact_seconds.map(|age| format!("{:.0}ms", age * 1e3)),
        server.entries_behind.map(|entries| entries.to_string()),
        server.disk_free_bytes.map(|bytes| format!("{:.1}GiB", bytes as f64 / f64::from(1 << 30))),
    ];

    let mut row = Vec::from(texts.map(|text| escaped(text).to_string()));
    row.push(server.healthy.to_string());
    row.extend(figures.map(|figure| figure.unwrap_or_else(|| "-".to_owned())));
    row
}
