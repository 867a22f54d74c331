//! `rutter force-leave`.

use super::failure::Outcome;
use super::flags::ClientFlags;
use clap::Args;
use client::{Query, path};

/// Marks a failed member as left.
#[derive(Args)]
#[command(
    after_help = "Examples:\n  $ rutter force-leave db-3\n  $ rutter force-leave -prune db-3"
)]
pub struct ForceLeave {
    /// Remove the member at once instead of keeping it as left
    #[arg(long)]
    prune: bool,
    /// Also in the WAN pool, which has the servers of all datacenters
    #[arg(long)]
    wan: bool,
    #[command(flatten)]
    client: ClientFlags,
    /// Name of the member
    #[arg(value_name = "NODE")]
    nodes: Vec<String>,
}

impl ForceLeave {
    /// Sends the request; prints nothing on success.
    pub async fn run(self) -> Outcome {
        let [node] = self.nodes.as_slice() else {
            return Err("A single node name must be specified to force leave.".into());
        };
        let client = self.client.client()?;
        let query = Query::new().with_flag("prune", self.prune).with_flag("wan", self.wan);
        let left = client.put(&path("/v1/agent/force-leave/", node), &query, "").await;
        left.map_err(|error| format!("cannot force the node to leave: {error}"))?;
        Ok(())
    }
}
