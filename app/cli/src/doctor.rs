//! `rutter doctor`: lists registrations and clocks that are wrong.

use super::failure::Outcome;
use super::flags::ConnectionFlags;
use super::local_time;
use super::output::{Format, escaped};
use super::requests::cannot;
use super::status;
use api::{ClusterStatus, HealthFinding, Severity, Skipped, StatusPart};
use clap::Args;
use client::{Client, Query, Typed};
use serde_json::json;

/// The most findings of one kind in the text; `-format=json` has more.
const MAX_OF_A_KIND: usize = 20;

/// Finds registrations that are accepted but cannot work.
#[derive(Args)]
#[command(
    long_about = "Finds registrations that are accepted but cannot work: loopback addresses, port 0, names that DNS cannot \
                  carry, checks that never ran, duplicates, DNS responses that are too large, and hosts whose clocks differ. \
                  It changes nothing. Exits with 2 if it finds a problem, or if the token hides what could be one; \
                  notes do not count.",
    after_help = "Examples:\n  $ rutter doctor\n  $ rutter doctor -format=json"
)]
pub struct Doctor {
    /// Output format
    #[arg(long, value_enum, default_value_t)]
    format: Format,
    #[command(flatten)]
    connection: ConnectionFlags,
}

impl Doctor {
    /// Prints the findings by kind, each kind with its advice.
    pub async fn run(self) -> Outcome {
        let client = self.connection.client()?;
        let found =
            client.get_typed::<api::Doctor>("/v1/rutter/doctor", &self.connection.query()).await;
        let mut found = found.map_err(cannot("examine the catalog"))?;

        let has_findings = !found.body.skipped.contains(&Skipped::Findings)
            || self.add_findings_of_status(&client, &mut found).await;
        let is_conclusive = has_findings && has_examined_catalog(&found.body);

        self.format.print(&found.json, || {
            let doubt =
                if is_conclusive { "" } else { "; there may be more in what was not examined" };
            format!("{}{doubt}", text(&found.body))
        })?;
        status::outcome(found.body.problems > 0 || !is_conclusive)
    }

    /// Adds the cluster's findings from the summary, which a machine's token gets too. Returns whether none is missing.
    async fn add_findings_of_status(
        &self,
        client: &Client,
        found: &mut Typed<api::Doctor>,
    ) -> bool {
        let summary = client.get_typed::<ClusterStatus>("/v1/rutter/status", &Query::new()).await;
        let Ok(Typed { body: summary, .. }) = summary else { return false };

        // Of another datacenter, the command promises only the catalog.
        if self.connection.datacenter.as_ref().is_some_and(|name| *name != summary.datacenter) {
            return true;
        }
        if summary.unseen.iter().any(|unseen| unseen.part == StatusPart::Findings) {
            return false;
        }

        let diagnosis = &mut found.body;
        diagnosis.skipped.retain(|skipped| *skipped != Skipped::Findings);
        for finding in summary.findings.into_iter().map(as_diagnosis) {
            match finding.severity {
                Severity::Note => diagnosis.notes += 1,
                _ => diagnosis.problems += 1,
            }
            diagnosis.findings.push(finding);
        }

        found.json = json!(found.body);
        true
    }
}

fn as_diagnosis(finding: HealthFinding) -> api::Finding {
    let is_note = finding.urgency == Severity::Note.as_str();

    api::Finding {
        severity: if is_note { Severity::Note } else { Severity::Problem },
        kind: finding.kind,
        text: finding.cause,
        advice: finding.remedy,
        ..api::Finding::default()
    }
}

/// Whether all registrations were examined. Wrong clocks are findings too, and without DNS no name can be wrong.
pub fn has_examined_catalog(found: &api::Doctor) -> bool {
    found.skipped.iter().all(|it| matches!(it, Skipped::Clocks | Skipped::Dns | Skipped::Findings))
}

/// The findings by kind, and their count.
pub fn text(found: &api::Doctor) -> String {
    let mut findings = Vec::from_iter(&found.findings);
    findings.sort_by_key(|finding| group(finding));

    let mut text = String::new();
    for findings in findings.chunk_by(|one, other| group(one) == group(other)) {
        let first = findings[0];
        text += &format!("{}: {}\n", escaped(first.severity.as_str()), escaped(&first.kind));
        for finding in findings.iter().take(MAX_OF_A_KIND) {
            text += &format!("  {}\n", local_time::sentence(&escaped(&line(finding))));
        }
        if findings.len() > MAX_OF_A_KIND {
            text += "  and more, which -format=json lists\n";
        }
        text += &format!("  remedy: {}\n\n", escaped(&first.advice));
    }

    text.extend(found.skipped.iter().map(explanation));
    text += &format!("{}, {}", count(found.problems, "problem"), count(found.notes, "note"));
    if let Some(silenced) = found.silenced {
        text += &format!(", {silenced} silenced (see `rutter operator silence`)");
    }

    text
}

fn group(finding: &api::Finding) -> impl Ord {
    (finding.severity == Severity::Note, &finding.kind, &finding.advice)
}

fn explanation(skipped: &Skipped) -> &'static str {
    match skipped {
        Skipped::Clocks => {
            "Clocks were not compared; that needs operator:read and an agent of the datacenter\n"
        }
        Skipped::Hidden => {
            "ACLs may hide problems: only services and nodes that the token may read were examined\n"
        }
        Skipped::Findings => {
            "The cluster's findings are not listed; that needs operator:read and an agent of the datacenter\n"
        }
        Skipped::Catalog => "The catalog was not examined; that needs a leader, or -stale\n",
        Skipped::Dns => {
            "Names were not examined; that needs an agent of the datacenter that serves DNS\n"
        }
        Skipped::Other(_) => "Another part was not examined; -format=json names it\n",
    }
}

fn count(number: usize, noun: &str) -> String {
    format!("{number} {noun}{}", if number == 1 { "" } else { "s" })
}

/// The subject of a finding, and its text.
fn line(finding: &api::Finding) -> String {
    let api::Finding { service, instance, node, text, .. } = finding;
    // A finding that a node has published begins with the node's name, which the subject shows already.
    let text = text.strip_prefix(&format!("{node}: ")).unwrap_or(text);

    match (service.as_str(), node.as_str()) {
        ("", "") => format!("cluster: {text}"),
        ("", _) => format!("node {node}: {text}"),
        (_, "") => format!("service {service}: {text}"),
        _ if instance.is_empty() => format!("service {service} on {node}: {text}"),
        _ => format!("{instance} of {service} on {node}: {text}"),
    }
}
