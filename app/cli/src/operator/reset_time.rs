//! `rutter operator reset-time`.

use crate::failure::Outcome;
use crate::flags::ClientFlags;
use crate::output;
use crate::requests::cannot;
use clap::Args;
use client::Query;

/// Sets the cluster's time to that of the servers' clocks.
#[derive(Args)]
#[command(
    long_about = "Sets the cluster's time to that of most servers' clocks, after wrong clocks have moved it. Correct the \
                  clocks first. When the time goes back, tokens and lock-delays keep the time that they have left.",
    after_help = "Examples:\n  $ rutter operator reset-time"
)]
pub struct ResetTime {
    #[command(flatten)]
    client: ClientFlags,
}

impl ResetTime {
    /// Sends the request and prints the new time.
    pub async fn run(self) -> Outcome {
        let client = self.client.client()?;
        let response = client.put("/v1/rutter/reset-time", &Query::new(), "").await;
        let reset = response.and_then(|response| response.parse::<api::ClusterTime>());
        let reset = reset.map_err(cannot("reset the time"))?;
        let now = crate::local_time::time(&reset.time, &jiff::tz::TimeZone::system());
        output::print(&format!("The cluster's time is now {now}"));
        Ok(())
    }
}
