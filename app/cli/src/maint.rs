//! `rutter maint`.

use super::failure::Outcome;
use super::instance_name;
use super::output::{self, cell};
use super::requests::Common;
use super::route::effect::Dependents;
use clap::Args;
use client::{Client, Query, path};
use serde_json::Value;

/// The id of the check that keeps a node in maintenance.
const NODE_CHECK: &str = "_node_maintenance";

/// How the id of the check begins that keeps a service in maintenance.
const SERVICE_CHECK_PREFIX: &str = "_service_maintenance:";

/// Enables or disables maintenance mode for a node or a service.
#[derive(Args)]
#[command(
    long_about = "Enables or disables maintenance mode for the agent's node or one of its services. While it is \
                  enabled, a critical check withholds the node or service from DNS responses and health queries. \
                  Without flags, lists what is in maintenance.",
    after_help = "Examples:\n  $ rutter maint -enable -reason='new disk'\n  $ rutter maint -enable -service=web\n  \
                  $ rutter maint\n  $ rutter maint -disable"
)]
pub struct Maint {
    /// Enable maintenance mode
    #[arg(long)]
    enable: bool,
    /// Disable maintenance mode
    #[arg(long, visible_alias = "undo")]
    disable: bool,
    /// Reason to show while maintenance mode is enabled
    #[arg(long, value_name = "TEXT", default_value = "", hide_default_value = true)]
    reason: String,
    /// Id of the service instance; default: the whole node
    #[arg(long, value_name = "ID", default_value = "", hide_default_value = true)]
    service: String,
    #[command(flatten)]
    common: Common,
}

impl Maint {
    /// Enables, disables or lists maintenance.
    pub async fn run(self) -> Outcome {
        if self.enable && self.disable {
            return Err("Only one of -enable or -disable may be provided".into());
        }
        if !self.enable && !self.reason.is_empty() {
            return Err("Reason may only be provided with -enable".into());
        }
        if !self.enable && !self.disable && !self.service.is_empty() {
            return Err("Service requires either -enable or -disable".into());
        }

        // A laptop may withhold an instance that it has registered, but a node is never its own.
        let client = if (self.enable || self.disable) && self.service.is_empty() {
            self.common.client.client_of_own_agent()?
        } else {
            self.common.client()?
        };
        let identity = client.identity().await;
        let [node, _] = identity.map_err(|error| format!("cannot query the agent: {error}"))?;
        match self.enable || self.disable {
            true => self.change(&client).await,
            false => list(&client, &node, self.common.format).await,
        }
    }

    async fn change(&self, client: &Client) -> Outcome {
        let (verb, done) =
            if self.enable { ("enable", "enabled") } else { ("disable", "disabled") };
        let query = Query::new().with("enable", self.enable);
        let query = query.with_some("reason", Some(&self.reason));
        if self.service.is_empty() {
            let dependents = self.dependents(client, None).await;
            let changed = client.put("/v1/agent/maintenance", &query, "").await;
            changed.map_err(|error| format!("cannot {verb} node maintenance: {error}"))?;
            output::print(&format!("Node maintenance is now {done}"));
            dependents.warn();
            return Ok(());
        }

        let id = instance_name::own_id(client, &self.service).await?;
        let path = path("/v1/agent/service/maintenance/", &id);
        let dependents = self.dependents(client, Some(&id)).await;
        let changed = client.put(&path, &query, "").await;
        changed.map_err(|error| format!("cannot {verb} service maintenance: {error}"))?;
        let id = gocompat::quote(&id);
        output::print(&format!("Service maintenance is now {done} for {id}"));
        dependents.warn();
        Ok(())
    }

    async fn dependents(&self, client: &Client, id: Option<&str>) -> Dependents {
        if self.enable { Dependents::of_own(client, id).await } else { Dependents::default() }
    }
}

async fn list(client: &Client, node: &str, format: output::Format) -> Outcome {
    let checks = client.get_json("/v1/agent/checks", &Query::new()).await;
    let checks = checks.map_err(|error| format!("cannot get checks: {error}"))?;

    if format == output::Format::Json {
        let all = checks.as_object().into_iter().flatten();
        let found = all.filter(|(id, _)| *id == NODE_CHECK || id.starts_with(SERVICE_CHECK_PREFIX));
        return output::print_json(&found.map(|(_, check)| check.clone()).collect(), "    ");
    }

    for block in blocks(&checks, node) {
        output::print(&block);
    }
    Ok(())
}

/// One block of text for each maintenance, the node's first.
fn blocks(checks: &Value, node: &str) -> Vec<String> {
    let mut found: Vec<_> = checks.as_object().into_iter().flatten().collect();
    found.sort_by_key(|(id, _)| (id.as_str() != NODE_CHECK, id.as_str()));
    let block = |(id, check): (&String, &Value)| {
        let reason = cell(&check["Notes"]);
        if id == NODE_CHECK {
            Some(format!("Node:\n  Name:   {node}\n  Reason: {reason}\n"))
        } else if id.starts_with(SERVICE_CHECK_PREFIX) {
            let id = cell(&check["ServiceID"]);
            Some(format!("Service:\n  ID:     {id}\n  Reason: {reason}\n"))
        } else {
            None
        }
    };
    found.into_iter().filter_map(block).collect()
}
