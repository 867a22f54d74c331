//! `rutter services find`: the addresses of a service's healthy instances, for scripts.

use super::host_and_port;
use crate::failure::{CommandFailure, Outcome};
use crate::flags::ConnectionFlags;
use crate::output::{self, Format, items, text};
use crate::status;
use clap::Args;
use client::{Client, ClientError, path};
use serde_json::{Value, json};
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// How long one request waits for a change.
const ROUND: Duration = Duration::from_secs(60);

/// The pause before an agent that has failed is asked again.
const RETRY_PAUSE: Duration = Duration::from_millis(500);

/// Prints the healthy instances of a service.
#[derive(Args)]
#[command(
    long_about = "Prints HOST:PORT for each healthy instance of a service, one on each line. As in DNS, an instance is \
                  healthy unless one of its checks is critical. Exits with 2 if there is none.",
    after_help = "Examples:\n  $ rutter services find consul\n  $ rutter services find consul -wait=30s -format=json"
)]
pub struct Find {
    /// Name of the service
    name: String,
    /// Only instances with this tag; may be repeated
    #[arg(long, value_name = "TAG")]
    tag: Vec<String>,
    /// Wait for the first instance, by default for 10m
    #[arg(long, value_name = "DURATION", num_args = 0..=1, require_equals = true, default_missing_value = "10m", value_parser = status::duration)]
    wait: Option<Duration>,
    /// Output format
    #[arg(long, value_enum, default_value_t)]
    format: Format,
    #[command(flatten)]
    connection: ConnectionFlags,
}

/// The last response of the agent.
struct Found {
    instances: Vec<Value>,
    /// Whether the token may not read the service, or some nodes.
    may_hide_instances: bool,
}

impl Find {
    /// Prints the instances, or fails if there is none.
    pub async fn run(self) -> Outcome {
        let name = &self.name;
        let found = self.wait_for_instances(&self.connection.client()?).await;
        let Found { instances, may_hide_instances } =
            found.map_err(|error| format!("Error finding {name}: {error}"))?;

        match self.format {
            Format::Json => output::print_json(&json!(instances), "    ")?,
            Format::Pretty => {
                for instance in &instances {
                    output::print(&host_and_port(
                        &output::cell(&instance["Address"]),
                        &instance["Port"],
                    ));
                }
            }
        }

        if instances.is_empty() {
            let which = if may_hide_instances { " that this token may read" } else { "" };
            let text =
                format!("{name} has no healthy instance{which}; `rutter why` shows the cause");
            return Err(CommandFailure { text, code: status::HAS_DIAGNOSTICS });
        }
        Ok(())
    }

    async fn wait_for_instances(&self, client: &Client) -> Result<Found, ClientError> {
        let ends = Instant::now() + self.wait.unwrap_or_default();
        let path = path("/v1/health/service/", &self.name);
        let query =
            self.tag.iter().fold(self.connection.query(), |query, tag| query.with("tag", tag));
        let mut index = 0;

        loop {
            // A wait of zero would be the agent's default.
            let wait = ends
                .saturating_duration_since(Instant::now())
                .clamp(Duration::from_millis(1), ROUND);
            let result = client.get(&path, &query.clone().blocking("index", index, wait)).await;
            let has_time = Instant::now() < ends;

            match result {
                Ok(response) => {
                    let instances: Vec<Value> =
                        items(&response.json()?).iter().filter_map(healthy_instance).collect();
                    if !instances.is_empty() || !has_time {
                        return Ok(Found {
                            instances,
                            may_hide_instances: response.may_hide_results(),
                        });
                    }
                    index = response.index();
                }
                // The agent may start at the same time as the script.
                Err(error) if error.is_transient() && has_time => {
                    index = 0;
                    sleep(RETRY_PAUSE).await;
                }
                Err(error) => return Err(error),
            }
        }
    }
}

fn healthy_instance(row: &Value) -> Option<Value> {
    if items(&row["Checks"]).iter().any(|check| check["Status"] == "critical") {
        return None;
    }

    let service = &row["Service"];
    let address = match text(&service["Address"]) {
        "" => text(&row["Node"]["Address"]),
        own => own,
    };

    Some(json!({
        "Address": address,
        "Port": service["Port"].as_i64().unwrap_or_default(),
        "ID": service["ID"],
        "Node": row["Node"]["Node"],
        "Tags": service["Tags"],
        "Meta": service["Meta"],
    }))
}
