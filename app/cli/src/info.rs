//! `rutter info`.

use super::failure::Outcome;
use super::flags::ClientFlags;
use super::output::{self, Format};
use clap::Args;
use client::Query;
use serde_json::Value;

/// Prints statistics of the agent.
#[derive(Args)]
#[command(after_help = "Examples:\n  $ rutter info\n  $ rutter info -format=json")]
pub struct Info {
    /// Output format
    #[arg(long, value_enum, default_value_t)]
    format: Format,
    #[command(flatten)]
    client: ClientFlags,
}

impl Info {
    /// Prints the statistics in groups, sorted.
    pub async fn run(self) -> Outcome {
        let client = self.client.client()?;
        let agent = client.get_json("/v1/agent/self", &Query::new()).await;
        let agent = agent.map_err(|error| format!("cannot query the agent: {error}"))?;
        self.format.print(&agent["Stats"], || groups(&agent["Stats"]))
    }
}

fn groups(stats: &Value) -> String {
    let sorted = |value: &Value| {
        let members = value.as_object().into_iter().flatten();
        let mut members: Vec<_> = members.map(|(k, v)| (k.clone(), v.clone())).collect();
        members.sort_by(|a, b| a.0.cmp(&b.0));
        members
    };
    let mut lines = Vec::new();
    for (group, values) in sorted(stats) {
        lines.push(format!("{group}:"));
        for (name, value) in sorted(&values) {
            lines.push(format!("\t{name} = {}", output::cell(&value)));
        }
    }
    lines.join("\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn groups_and_names_are_sorted() {
        let stats = serde_json::json!({"raft": {"term": "2", "state": "Leader"}, "agent": {}});
        assert_eq!(groups(&stats), "agent:\nraft:\n\tstate = Leader\n\tterm = 2");
    }
}
