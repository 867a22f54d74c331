//! `rutter services deregister`.

use super::files;
use crate::failure::Outcome;
use crate::flags::ConnectionFlags;
use crate::instance_name;
use crate::output::{self, items};
use crate::requests::cannot;
use crate::route::effect::Dependents;
use clap::Args;
use client::{Client, Query, path};
use std::path::PathBuf;

/// Deregisters services from the local agent.
#[derive(Args)]
#[command(
    after_help = "Examples:\n  $ rutter services deregister -id=web\n  $ rutter services deregister web.json"
)]
pub struct Deregister {
    /// Id of the service instance, or ID@NODE for one on a node without an agent
    #[arg(long, value_name = "ID", default_value = "", hide_default_value = true)]
    id: String,
    /// Remove the instance of this node from the catalog, for one that no agent has registered
    #[arg(long, value_name = "NAME", requires = "id", conflicts_with = "files")]
    node: Option<String>,
    #[command(flatten)]
    connection: ConnectionFlags,
    /// Files of service definitions, in HCL or JSON
    #[arg(value_name = "FILE")]
    files: Vec<PathBuf>,
}

impl Deregister {
    /// Deregisters the services one by one and prints their ids.
    pub async fn run(self) -> Outcome {
        let ids = match (self.files.is_empty(), self.id.is_empty()) {
            (true, true) => {
                return Err("Service deregistration requires at least one argument or -id.".into());
            }
            (false, false) => {
                return Err("Service deregistration requires arguments or -id, not both.".into());
            }
            (true, false) => vec![self.id.clone()],
            (false, true) => {
                let read = files::read(&self.files)?;
                read.iter().map(files::id).filter(|id| !id.is_empty()).collect()
            }
        };
        let client = self.connection.client()?;
        if let Some(node) = &self.node {
            return from_catalog(&client, node, &self.id).await;
        }

        for mut id in ids {
            if self.files.is_empty() {
                id = match (instance_name::own_id(&client, &id).await, id.rsplit_once('@')) {
                    (Err(_), Some((id, node))) if is_external(&client, node).await => {
                        return from_catalog(&client, node, id).await;
                    }
                    (own, _) => own?,
                };
            }

            let dependents = Dependents::of_own(&client, Some(&id)).await;
            let path = path("/v1/agent/service/deregister/", &id);
            let done = client.put(&path, &Query::new(), "").await;
            done.map_err(|error| {
                format!("cannot deregister service {}: {error}", gocompat::quote(&id))
            })?;
            output::print(&format!("Deregistered service: {id}"));
            dependents.warn();
        }
        Ok(())
    }
}

/// Whether the catalog has this node, and no agent runs there. An agent would register its instance again.
async fn is_external(client: &Client, node: &str) -> bool {
    let read = async |route| client.get_json(&path(route, node), &Query::new()).await.ok();
    let exists = read("/v1/catalog/node/").await.is_some_and(|found| !found.is_null());

    exists
        && read("/v1/health/node/").await.is_some_and(|checks| {
            items(&checks).iter().all(|check| check["CheckID"] != "serfHealth")
        })
}

async fn from_catalog(client: &Client, node: &str, id: &str) -> Outcome {
    // The catalog also reports success for an instance that it does not have, and takes an empty ID for the whole node.
    let listed = client.get_json(&path("/v1/catalog/node-services/", node), &Query::new()).await;
    let listed = listed.map_err(cannot("read the node"))?;
    if !items(&listed["Services"]).iter().any(|instance| instance["ID"] == id) {
        return Err(format!("the node {node:?} has no instance {id:?}; nothing changed").into());
    }

    let body = serde_json::json!({ "Node": node, "ServiceID": id }).to_string();
    let done = client.put("/v1/catalog/deregister", &Query::new(), body).await;
    done.map_err(cannot("deregister the instance"))?;

    output::print(&format!("Deregistered service: {id}"));
    Ok(())
}
