//! `rutter operator allow-join`.

use crate::failure::Outcome;
use crate::flags::ClientFlags;
use crate::output;
use clap::Args;
use client::Query;

/// Lets other servers join a server whose data is from a version without clusters.
#[derive(Args)]
#[command(
    long_about = "Lets other servers join a server whose data is from a version without clusters. Until then it \
                  ignores them, so that an upgrade alone opens nobody's server. The permission is stored in the data \
                  directory. Servers with newer data can always be joined by those that have the same gossip key.",
    after_help = "Examples:\n  $ rutter operator allow-join"
)]
pub struct AllowJoin {
    #[command(flatten)]
    client: ClientFlags,
}

impl AllowJoin {
    /// Sends the request and confirms it.
    pub async fn run(self) -> Outcome {
        let client = self.client.client()?;
        let allowed = client.put("/v1/rutter/allow-join", &Query::new(), "").await;
        allowed.map_err(|error| format!("cannot allow servers to join: {error}"))?;
        output::print("Other servers may join this one");
        Ok(())
    }
}
