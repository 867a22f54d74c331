//! `rutter leave`.

use super::failure::Outcome;
use super::flags::ClientFlags;
use super::{output, setup};
use clap::Args;
use client::credentials::{self, Credentials};
use client::{Client, Query};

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
        let client = self.client.client_of_own_agent()?;
        let left = client.put("/v1/agent/leave", &Query::new(), "").await;
        left.map_err(|error| format!("cannot leave: {error}"))?;
        output::print("Graceful leave complete");

        if let Some(reset) = reset_command(&client) {
            output::eprint(&format!(
                "Note: this node joins again at its next start, such as after a reboot. To prevent that, run `{reset}`."
            ));
        }
        Ok(())
    }
}

/// The command that resets the client's agent, if `init` or `join` has set that agent up on this machine.
fn reset_command(client: &Client) -> Option<String> {
    let url = client.url();
    let is_of_agent = |saved: &Credentials| {
        saved.agent.as_ref().is_some_and(|address| url.ends_with(&format!("//{address}")))
    };

    let all = credentials::stores().into_iter().flat_map(|store| store.load().unwrap_or_default());
    let mut directories = all.filter(is_of_agent).filter_map(|saved| saved.data_dir);
    directories.find_map(|data| setup::reset_command_for(&data))
}
