//! `rutter operator health`.

use crate::failure::{CommandFailure, Outcome};
use crate::flags::ClientFlags;
use crate::local_time;
use crate::output::{self, Format, cell, items};
use clap::Args;
use client::Query;
use serde_json::Value;

/// The exit code if something needs attention; 1 means that the agent could not be queried.
const NEEDS_ATTENTION: u8 = 2;

/// Shows what in the cluster needs attention.
#[derive(Args)]
#[command(
    long_about = "Shows the servers and members of the cluster, and what needs attention. Exits with 0 if nothing \
                  does, with 2 if something does, and with 1 if the agent cannot be queried.",
    after_help = "Examples:\n  $ rutter operator health\n  $ rutter operator health -format=json"
)]
pub struct Health {
    /// Output format
    #[arg(long, value_enum, default_value_t)]
    format: Format,
    #[command(flatten)]
    client: ClientFlags,
}

impl Health {
    /// Prints the state of the cluster.
    pub async fn run(self) -> Outcome {
        let client = self.client.client()?;
        let found = client.get_json("/v1/rutter/health", &Query::new()).await;
        let found =
            found.map_err(|error| format!("Error querying the cluster's health: {error}"))?;
        self.format.print(&found, || pretty(&found))?;
        match items(&found["Findings"]) {
            [] => Ok(()),
            _ => Err(CommandFailure::silent(NEEDS_ATTENTION)),
        }
    }
}

fn pretty(health: &Value) -> String {
    let leader = match &health["Leader"] {
        Value::Null => "none".to_owned(),
        leader => {
            format!("{}; servers that may fail: {}", cell(leader), health["FailureTolerance"])
        }
    };
    let [alive, failed, left] =
        ["Alive", "Failed", "Left"].map(|status| &health["Members"][status]);
    let header =
        ["Server", "Address", "Role", "Member", "Healthy", "Last contact", "Behind", "Disk free"];
    let mut rows = vec![header.map(str::to_owned).to_vec()];
    rows.extend(items(&health["Servers"]).iter().map(row));
    let findings =
        items(&health["Findings"]).iter().map(|one| format!("\n- {}", cell(&one["Text"])));
    let findings = match findings.collect::<String>() {
        none if none.is_empty() => "Nothing needs attention.".to_owned(),
        some => format!("Needs attention:{}", local_time::sentence(&some)),
    };
    let table = output::columns(&rows);
    format!(
        "Leader: {leader}\nMembers: {alive} alive, {failed} failed, {left} left\n\n{table}\n\n{findings}"
    )
}

fn row(server: &Value) -> Vec<String> {
    let texts =
        ["Name", "Address", "Status", "NodeStatus", "Healthy"].map(|name| cell(&server[name]));
    let figures = [
        server["LastContactSeconds"].as_f64().map(|age| format!("{:.0}ms", age * 1e3)),
        server["EntriesBehind"].as_u64().map(|entries| entries.to_string()),
        server["DiskFreeBytes"]
            .as_f64()
            .map(|bytes| format!("{:.1}GiB", bytes / f64::from(1 << 30))),
    ];
    texts
        .into_iter()
        .chain(figures.map(|figure| figure.unwrap_or_else(|| "-".to_owned())))
        .collect()
}
