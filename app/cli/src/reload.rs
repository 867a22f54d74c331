//! `rutter reload`.

use super::failure::Outcome;
use super::flags::ClientFlags;
use super::output;
use clap::Args;
use client::Query;

/// Makes the agent reload its configuration.
#[derive(Args)]
#[command(
    long_about = "Makes the agent reload its configuration files, as SIGHUP does. An invalid file is \
                  reported and changes nothing. Settings that were not applied, such as those that need a \
                  restart, are printed as warnings, and the exit status is still 0.",
    after_help = "Examples:\n  $ rutter reload"
)]
pub struct Reload {
    #[command(flatten)]
    client: ClientFlags,
}

impl Reload {
    /// Sends the request and confirms it.
    pub async fn run(self) -> Outcome {
        let client = self.client.client_of_own_agent()?;
        let reloaded = client.put("/v1/agent/reload", &Query::new(), "").await;
        let response = reloaded.map_err(|error| format!("cannot reload: {error}"))?;

        output::print("Configuration reload triggered");
        for warning in response.headers.get_all("x-rutter-warning") {
            output::eprint(&format!("Warning: {}", String::from_utf8_lossy(warning.as_bytes())));
        }
        Ok(())
    }
}
