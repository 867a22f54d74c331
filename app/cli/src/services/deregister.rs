//! `rutter services deregister`.

use super::files;
use crate::failure::Outcome;
use crate::flags::ConnectionFlags;
use crate::{instance_name, output};
use clap::Args;
use client::{Query, path};
use std::path::PathBuf;

/// Deregisters services from the local agent.
#[derive(Args)]
#[command(
    after_help = "Examples:\n  $ rutter services deregister -id=web\n  $ rutter services deregister web.json"
)]
pub struct Deregister {
    /// Id of the service instance
    #[arg(long, value_name = "ID", default_value = "", hide_default_value = true)]
    id: String,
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
        for mut id in ids {
            if self.files.is_empty() {
                id = instance_name::own_id(&client, &id).await?;
            }

            let path = path("/v1/agent/service/deregister/", &id);
            let done = client.put(&path, &Query::new(), "").await;
            done.map_err(|error| {
                format!("cannot deregister service {}: {error}", gocompat::quote(&id))
            })?;
            output::print(&format!("Deregistered service: {id}"));
        }
        Ok(())
    }
}
