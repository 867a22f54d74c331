//! `rutter join`.

use super::failure::Outcome;
use super::flags::ClientFlags;
use super::output;
use clap::Args;
use client::{Query, path};

/// Makes the agent join a cluster.
#[derive(Args)]
#[command(
    after_help = "Examples:\n  $ rutter join 10.0.0.2\n  $ rutter join -wan dc2-server.example:8302"
)]
pub struct Join {
    /// Join the WAN pool, which has the servers of all datacenters
    #[arg(long)]
    wan: bool,
    #[command(flatten)]
    client: ClientFlags,
    /// Addresses of members: HOST or HOST:PORT
    #[arg(value_name = "ADDRESS")]
    addresses: Vec<String>,
}

impl Join {
    /// Tries every address; succeeds if at least one member was joined.
    pub async fn run(self) -> Outcome {
        if self.addresses.is_empty() {
            return Err("At least one address to join must be specified.".into());
        }
        let client = self.client.client()?;
        let query = match self.wan {
            true => Query::new().with("wan", "1"),
            false => Query::new(),
        };
        let mut joined = 0;
        for address in &self.addresses {
            match client.put(&path("/v1/agent/join/", address), &query, "").await {
                Ok(_) => joined += 1,
                Err(error) => {
                    output::eprint(&format!("Error joining address '{address}': {error}"));
                }
            }
        }
        if joined == 0 {
            return Err("Failed to join any nodes.".into());
        }
        output::print(&format!("Successfully joined cluster by contacting {joined} nodes."));
        Ok(())
    }
}
