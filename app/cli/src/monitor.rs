//! `rutter monitor`.

use super::child;
use super::failure::Outcome;
use super::flags::ClientFlags;
use super::output;
use clap::Args;
use client::{Client, ClientError, Query};

/// Prints the log of an agent.
#[derive(Args)]
#[command(
    long_about = "Prints the lines that an agent logs from now on, until it is interrupted or the agent ends. The level \
                  does not depend on the one that the agent is configured with.",
    after_help = "Examples:\n  $ rutter monitor\n  $ rutter monitor -log-level=debug -log-json"
)]
pub struct Monitor {
    /// Lowest level to print: trace, debug, info, warn or error
    #[arg(long, value_name = "LEVEL", default_value = "INFO")]
    log_level: String,
    /// Print each line as a JSON object
    #[arg(long)]
    log_json: bool,
    #[command(flatten)]
    client: ClientFlags,
}

impl Monitor {
    /// Prints lines until a signal or the end of the agent.
    pub async fn run(self) -> Outcome {
        let client = self.client.client()?;
        let mut shutdown = child::listen_for_stop()?;
        tokio::select! {
            done = self.follow(&client) => done,
            _ = shutdown.next() => Ok(()),
        }
    }

    async fn follow(&self, client: &Client) -> Outcome {
        let query = Query::new().with_some("loglevel", Some(&self.log_level));
        let query = query.with_some("logjson", self.log_json.then_some("true"));
        let not_started = |error: ClientError| format!("cannot start monitor: {error}");
        let mut response =
            client.get_stream("/v1/agent/monitor", &query).await.map_err(not_started)?;
        let mut unprinted = Vec::new();
        while let Ok(Some(chunk)) = response.next_without_timeout().await {
            unprinted.extend_from_slice(&chunk);
            if let Some(end) = memchr::memrchr(b'\n', &unprinted) {
                output::print(&String::from_utf8_lossy(&unprinted[..end]));
                unprinted.drain(..=end);
            }
        }
        // The command succeeds however the agent ends.
        output::eprint(
            "Remote side ended the monitor! This usually means that the remote side has exited or crashed.",
        );
        Ok(())
    }
}
