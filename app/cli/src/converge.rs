//! `rutter converge`: waits until everything that follows the catalog has applied it.

use super::convention::WaitLimit;
use super::failure::{CommandFailure, Outcome};
use super::flags::ClientFlags;
use super::output::{self, escaped};
use super::progress::Wait;
use super::status;
use api::Convergence;
use clap::Args;
use client::Query;
use std::time::Duration;

/// Waits until the agent's DNS server and sinks have applied the catalog.
#[derive(Args)]
#[command(
    long_about = "Waits until the agent's DNS server and all its sinks have applied the catalog up to an index, by \
                  default the newest. That includes sinks whose one writer is another node. Changes that were made \
                  before the command are then in effect. At the time limit it names those that are missing, and exits with 2.",
    after_help = "Examples:\n  $ rutter converge\n  $ rutter converge -index=1205 -timeout=10s"
)]
pub struct Converge {
    /// Index to wait for; default: the newest
    #[arg(long, value_name = "N", default_value_t = 0, hide_default_value = true)]
    index: u64,
    /// Time limit
    #[arg(long, value_name = "DURATION", default_value = "30s", value_parser = status::duration)]
    timeout: Duration,
    /// Output format
    #[arg(long, value_enum, default_value_t)]
    format: output::Format,
    /// Wait at most this long, as with -timeout
    #[arg(long, value_name = "DURATION", num_args = 0..=1, require_equals = true, default_value = "true", default_missing_value = "true", hide_default_value = true)]
    wait: WaitLimit,
    #[command(flatten)]
    client: ClientFlags,
}

impl Converge {
    /// Waits, then prints the result.
    pub async fn run(self) -> Outcome {
        let client = self.client.client()?;
        let limit = self.wait.in_place_of_timeout().unwrap_or(self.timeout);
        // A limit of zero would be the agent's default.
        let wait = limit.max(Duration::from_millis(1));
        let query = Query::new().blocking("index", self.index, wait);
        let request = client.get_typed::<Convergence>("/v1/rutter/converge", &query);
        let goal = "DNS and the sinks to apply the catalog; `rutter sinks` shows their state";
        let found = Wait::default().announcing(goal, request).await.map_err(status::reason)?;

        let text = describe(&found.body);
        if found.body.missing.is_empty() {
            return self.format.print(&found.json, || text);
        }

        if self.format == output::Format::Json {
            output::print_json(&found.json, "    ")?;
        }
        Err(CommandFailure { text, code: status::HAS_DIAGNOSTICS })
    }
}

fn describe(found: &Convergence) -> String {
    let index = found.index;
    let missing = &found.missing;
    if missing.is_empty() {
        return format!("Index {index} is applied by {}", escaped(&found.consumers.join(", ")));
    }
    let mut text = format!("Index {index} is not applied by");
    for one in missing {
        let name = escaped(&one.name);
        let applied = match one.index {
            Some(index) => format!("has applied index {index}"),
            None => "has applied nothing yet".to_owned(),
        };
        text.push_str(&format!("\n  {name}: {applied}"));
        if let Some(seconds) = one.behind_seconds {
            text.push_str(&format!(", behind for {}", status::time(seconds)));
        }
    }
    for one in missing {
        status::add_diagnostics(&mut text, &one.name, &one.diagnostics);
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn missing_consumers_are_named_with_their_diagnostics() {
        let done = json!({"Index": 12, "Consumers": ["dns", "haproxy/edge"], "Missing": []});
        assert_eq!(
            describe(&serde_json::from_value(done).unwrap()),
            "Index 12 is applied by dns, haproxy/edge"
        );
        let diagnostics =
            json!([{"Cause": "reload failed", "Count": 1, "Details": ["port 80 is in use"]}]);
        let missing = json!({"Index": 12, "Missing": [
            {"Name": "haproxy/edge", "Index": 7, "BehindSeconds": 2.0, "Complaints": diagnostics},
        ]});
        let expected = "Index 12 is not applied by\n  haproxy/edge: has applied index 7, behind for 2s\n\n\
                        haproxy/edge: reload failed (1)\n  port 80 is in use";
        assert_eq!(describe(&serde_json::from_value(missing).unwrap()), expected);
    }
}
