//! `rutter doctor`: lists registrations and clocks that are wrong.

use super::failure::{CommandFailure, Outcome};
use super::flags::ConnectionFlags;
use super::local_time;
use super::output::{Format, cell, items};
use super::status;
use clap::Args;
use serde_json::Value;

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
        let found = client.get_json("/v1/rutter/doctor", &self.connection.query()).await;
        let found =
            found.map_err(|why| format!("Error examining the catalog: {}", status::reason(why)))?;
        self.format.print(&found, || text(&found))?;
        if found["Problems"] == 0 {
            Ok(())
        } else {
            Err(CommandFailure::silent(status::HAS_DIAGNOSTICS))
        }
    }
}

fn text(found: &Value) -> String {
    let mut findings: Vec<&Value> = items(&found["Findings"]).iter().collect();
    let group = |it: &Value| (it["Severity"] == "note", cell(&it["Kind"]), cell(&it["Advice"]));
    findings.sort_by_cached_key(|it| group(it));
    let mut text = String::new();
    for findings in findings.chunk_by(|one, other| group(one) == group(other)) {
        let first = findings[0];
        text += &format!("{}: {}\n", cell(&first["Severity"]), cell(&first["Kind"]));
        for finding in findings.iter().take(MAX_OF_A_KIND) {
            let what = local_time::sentence(&cell(&finding["Text"]));
            text += &format!("  {}: {what}\n", subject(finding));
        }
        if findings.len() > MAX_OF_A_KIND {
            text += "  and more, which -format=json lists\n";
        }
        text += &format!("  remedy: {}\n\n", cell(&first["Advice"]));
    }
    for skipped in items(&found["Skipped"]) {
        text += match skipped.as_str() {
            Some("clocks") => {
                "Clocks were not compared; that needs operator:read and an agent of the datacenter\n"
            }
            Some("hidden") => {
                "ACLs may hide problems: only services and nodes that the token may read were examined\n"
            }
            Some("catalog") => "The catalog was not examined; that needs a leader, or -stale\n",
            _ => "Names were not examined; that needs an agent of the datacenter that serves DNS\n",
        };
    }
    let count = |name: &str, word: &str| {
        format!("{} {word}{}", found[name], if found[name] == 1 { "" } else { "s" })
    };
    text + &format!("{}, {}", count("Problems", "problem"), count("Notes", "note"))
}

fn subject(finding: &Value) -> String {
    match ["Service", "Instance", "Node"].map(|name| cell(&finding[name])) {
        [service, _, node] if service.is_empty() && node.is_empty() => "cluster".to_owned(),
        [service, _, node] if service.is_empty() => format!("node {node}"),
        [service, _, node] if node.is_empty() => format!("service {service}"),
        [service, instance, node] => format!("{instance} of {service} on {node}"),
    }
}
