//! `rutter leave`.

use super::failure::Outcome;
use super::flags::ClientFlags;
use super::output;
use clap::Args;
use client::Query;

/// Makes the agent leave the cluster and exit.
#[derive(Args)]
#[command(after_help = "Examples:\n  $ rutter leave\n  $ rutter leave -http-addr=10.0.0.7:8500")]
pub struct Leave {
    #[command(flatten)]
    client: ClientFlags,
}

impl Leave {
    /// Sends the request and confirms it.
    pub async fn run(self) -> Outcome {
        let client = self.client.client()?;
        let left = client.put("/v1/agent/leave", &Query::new(), "").await;
        left.map_err(|error| format!("Error leaving: {error}"))?;
        output::print("Graceful leave complete");
        Ok(())
    }
}
