//! `rutter services find`: the addresses of a service's healthy instances, for scripts.

use super::host_and_port;
use crate::drain::wait::{Waited, until_served};
use crate::failure::{CommandFailure, Outcome};
use crate::flags::ConnectionFlags;
use crate::instance_name::{self, DnsName, Meaning};
use crate::output::{self, Format, items, text};
use crate::progress::{self, Observation, Wait};
use crate::status;
use api::DrainedInstance;
use clap::Args;
use client::{Client, ClientError, path};
use model::Folded;
use serde_json::{Value, json};
use std::num::NonZeroUsize;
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
    /// A service, SERVICE@NODE, ID@NODE, or a DNS name such as web.service.consul
    name: String,
    /// Only instances with this tag; may be repeated
    #[arg(long, value_name = "TAG")]
    tag: Vec<String>,
    /// Only the instance with this id; implies -served
    #[arg(long, value_name = "ID", conflicts_with = "datacenter")]
    id: Option<String>,
    /// Only instances on this node
    #[arg(long, value_name = "NODE")]
    node: Option<String>,
    /// Require that the proxies of all hosts serve the instances
    #[arg(long, conflicts_with = "datacenter")]
    served: bool,
    /// Require at least this many instances
    #[arg(long, value_name = "N", default_value = "1")]
    min: NonZeroUsize,
    /// Wait for the instances, by default for 10m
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
    /// Why proxies do not serve the healthy instances, which are then left out.
    obstacles: Vec<String>,
}

impl Find {
    /// Prints the instances, or fails if there is none.
    pub async fn run(mut self) -> Outcome {
        let client = self.connection.client()?;

        let began = Instant::now();
        let resolved = self.resolve_name(&client).await;
        resolved.map_err(|error| self.explain(&error))?;
        self.wait = self.wait.map(|limit| limit.saturating_sub(began.elapsed()));

        let name = &self.name;
        let goal = match &self.id {
            Some(id) => format!("the instance {id} of {name}"),
            None if self.min.get() > 1 => format!("{} healthy instances of {name}", self.min),
            None => format!("a healthy instance of {name}"),
        };

        let wait = Wait::default();
        let found = wait.announcing(&goal, self.wait_for_instances(&client, &wait)).await;
        let Found { instances, may_hide_instances, obstacles } =
            found.map_err(|error| self.explain(&error))?;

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

        if !obstacles.is_empty() {
            let text = format!("{name} is not served everywhere: {}", obstacles.join("; "));
            return Err(CommandFailure { text, code: status::HAS_DIAGNOSTICS });
        }
        if instances.is_empty() {
            let id = self.id.as_ref().map(|id| format!(" {id}")).unwrap_or_default();
            let node = self.node.as_ref().map(|node| format!(" on {node}")).unwrap_or_default();
            let tags = String::from_iter(self.tag.iter().map(|tag| format!(" with the tag {tag}")));
            let which = if may_hide_instances { " that this token may read" } else { "" };
            let text = format!(
                "{name} has no healthy instance{id}{node}{tags}{which}; `rutter why` shows the cause"
            );
            return Err(CommandFailure { text, code: status::HAS_DIAGNOSTICS });
        }
        if instances.len() < self.min.get() {
            let text = format!(
                "{name} has only {} of {} healthy instances; `rutter why` shows the cause",
                instances.len(),
                self.min
            );
            return Err(CommandFailure { text, code: status::HAS_DIAGNOSTICS });
        }
        Ok(())
    }

    /// Moves the node, id, tag and datacenter that the name contains into the flags.
    async fn resolve_name(&mut self, client: &Client) -> Result<(), ClientError> {
        let query = self.connection.query();

        if let Some(DnsName { service, tag, datacenter }) = DnsName::parse(&self.name) {
            // If the agent fails, the search reports that, or waits for it.
            if !instance_name::is_service(client, &query, &self.name).await.unwrap_or(false) {
                self.name = service;
                self.tag.extend(tag);
                self.connection.datacenter = datacenter.or(self.connection.datacenter.take());
            }
            return Ok(());
        }
        if self.node.is_some() {
            return Ok(());
        }

        let found = progress::poll(&self.name, self.wait, async || {
            let value = instance_name::resolve(client, &query, &self.name).await?;
            let obstacle = match value {
                Meaning::UnknownNode => Some("its node is not registered".to_owned()),
                Meaning::Service | Meaning::OnNode(_) => None,
            };
            Ok(Observation { value, obstacle })
        })
        .await?;

        if let Meaning::OnNode(selected) = found.value {
            self.name = selected.service;
            self.node = Some(selected.node);
            self.id = self.id.take().or(selected.id);
        }
        Ok(())
    }

    fn explain(&self, error: &ClientError) -> String {
        let text = format!("cannot find {}: {error}", self.name);

        match error {
            ClientError::ErrorStatus { code: 500.., .. } if !self.connection.stale => {
                format!(
                    "{text}\nWith -stale, the agent lists the last known instances even without a leader."
                )
            }
            _ => text,
        }
    }

    async fn wait_for_instances(&self, client: &Client, wait: &Wait) -> Result<Found, ClientError> {
        let deadline = Instant::now() + self.wait.unwrap_or_default();

        loop {
            let result = self.attempt(client, deadline, wait).await;
            if Instant::now() >= deadline {
                return result;
            }

            match result {
                // An instance was deregistered before the proxies served it.
                Ok(found) if found.instances.is_empty() => {}
                // The agent may start at the same time as the script.
                Err(error) if error.is_transient() => wait.set_obstacle(error.to_string()),
                result => return result,
            }
            sleep(RETRY_PAUSE).await;
        }
    }

    async fn attempt(
        &self,
        client: &Client,
        deadline: Instant,
        wait: &Wait,
    ) -> Result<Found, ClientError> {
        let mut found = self.wait_until_healthy(client, deadline, wait).await?;
        if !self.served && self.id.is_none() {
            return Ok(found);
        }

        let instances = Vec::from_iter(found.instances.iter().map(|instance| DrainedInstance {
            service: self.name.clone(),
            id: text(&instance["ID"]).to_owned(),
            node: text(&instance["Node"]).to_owned(),
            ..DrainedInstance::default()
        }));

        match until_served(client, &instances, deadline, wait).await? {
            Waited::Reached { warnings } => progress::warn(&warnings),
            Waited::Gone => found.instances.clear(),
            Waited::TimedOut { obstacles } => {
                found.instances.clear();
                found.obstacles = obstacles;
            }
        }
        Ok(found)
    }

    async fn wait_until_healthy(
        &self,
        client: &Client,
        deadline: Instant,
        wait: &Wait,
    ) -> Result<Found, ClientError> {
        let path = path("/v1/health/service/", &self.name);
        let query =
            self.tag.iter().fold(self.connection.query(), |query, tag| query.with("tag", tag));
        let mut index = 0;

        loop {
            // A wait of zero would be the agent's default.
            let left =
                deadline.duration_since(Instant::now()).clamp(Duration::from_millis(1), ROUND);
            let response = client.get(&path, &query.clone().blocking("index", index, left)).await?;
            let may_hide_instances = response.may_hide_results();

            let body = response.json()?;
            let rows = Vec::from_iter(items(&body).iter().filter(|row| self.selects(row)));
            let instances = Vec::from_iter(rows.iter().copied().filter_map(healthy_instance));
            if instances.len() >= self.min.get() || Instant::now() >= deadline {
                return Ok(Found { instances, may_hide_instances, obstacles: Vec::new() });
            }

            wait.set_obstacle(obstacle(&rows, may_hide_instances));
            index = response.index();
        }
    }

    fn selects(&self, row: &Value) -> bool {
        self.id.as_ref().is_none_or(|id| Folded::same(id, text(&row["Service"]["ID"])))
            && self.node.as_ref().is_none_or(|node| Folded::same(node, text(&row["Node"]["Node"])))
    }
}

/// Why too few of the selected instances are healthy.
fn obstacle(rows: &[&Value], may_hide_instances: bool) -> String {
    let mut checks = rows.iter().flat_map(|row| items(&row["Checks"]));

    match checks.find(|check| check["Status"] == "critical") {
        Some(check) => format!(
            "the check {} on {} is critical; `rutter why` shows the cause",
            output::cell(&check["CheckID"]),
            output::cell(&check["Node"])
        ),
        None if !rows.is_empty() => format!("only {} registered so far", rows.len()),
        None if may_hide_instances => "none is registered that this token may read".to_owned(),
        None => "none is registered".to_owned(),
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
