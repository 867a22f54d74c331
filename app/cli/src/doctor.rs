//! `rutter doctor`: lists registrations and clocks that are wrong.

use super::failure::{CommandFailure, Outcome};
use super::flags::ConnectionFlags;
use super::local_time;
use super::output::{Format, escaped};
use super::status;
use api::{Severity, Skipped};
use clap::Args;

/// The most findings of one kind in the text; `-format=json` has more.
const MAX_OF_A_KIND: usize = 20;

/// Finds registrations that are accepted but cannot work.
#[derive(Args)]
#[command(
    long_about = "Finds registrations that are accepted but cannot work: loopback addresses, port 0, names that DNS cannot \
                  carry, checks that never ran, duplicates, DNS responses that are too large, and hosts whose clocks differ. \
                  It changes nothing. Exits with 2 if it finds a problem; notes do not count.",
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
        let found =
            found.map_err(|why| format!("Error examining the catalog: {}", status::reason(why)))?;
        self.format.print(&found.json, || text(&found.body))?;

        if found.body.problems == 0 {
            Ok(())
        } else {
            Err(CommandFailure::silent(status::HAS_DIAGNOSTICS))
        }
    }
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
