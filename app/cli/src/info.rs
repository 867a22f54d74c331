//! `rutter info`.

use super::failure::Outcome;
use super::output;
use super::requests::Common;
use clap::Args;
use client::Query;
use serde_json::Value;
use std::collections::BTreeMap;

/// Prints statistics of the agent.
#[derive(Args)]
#[command(after_help = "Examples:\n  $ rutter info\n  $ rutter info -format=json")]
pub struct Info {
    #[command(flatten)]
    common: Common,
}

impl Info {
    /// Prints the statistics in groups, sorted.
    pub async fn run(self) -> Outcome {
        let client = self.common.client()?;
        let agent = client.get_json("/v1/agent/self", &Query::new()).await;
        let agent = agent.map_err(|error| format!("cannot query the agent: {error}"))?;
        self.common.format.print(&agent["Stats"], || groups(&agent["Stats"]))
    }
}

fn groups(stats: &Value) -> String {
    let mut lines = Vec::new();
    for (group, values) in sorted(stats) {
        lines.push(format!("{group}:"));
        for (name, value) in sorted(values) {
            lines.push(format!("\t{name} = {}", output::cell(value)));
        }
    }
    lines.join("\n")
}

fn sorted(object: &Value) -> BTreeMap<&String, &Value> {
    object.as_object().into_iter().flatten().collect()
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
