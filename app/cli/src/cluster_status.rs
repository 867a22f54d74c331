//! `rutter status`. The agent makes the summary, `text` prints it, and `older_agent` makes it for an agent that cannot.

mod older_agent;
#[cfg(test)]
mod tests;
mod text;

use crate::dns::status::ResolverStatus;
use crate::failure::{CommandFailure, Outcome};
use crate::flags::ClientFlags;
use crate::local_time;
use crate::output::Format;
use api::ClusterStatus;
use clap::Args;
use client::{Client, ClientError, Query};
use serde::Deserialize;
use serde_json::{Value, json};

/// The exit code if something needs attention; 1 means that the agent could not be queried.
const NEEDS_ATTENTION: u8 = 2;

/// Shows the state of the cluster on one screen.
#[derive(Args)]
#[command(
    long_about = "Shows the leader, the members with their versions, what is secured, the last backup, the services \
                  that are down, and the findings with their remedies. It works without a leader and with any token, \
                  and says what it could not see. Exits with 2 if it sees something that needs attention, with 1 if \
                  the agent cannot be queried, and otherwise with 0.",
    after_help = "Examples:\n  $ rutter status\n  $ rutter status -format=json"
)]
pub struct Status {
    /// Output format
    #[arg(long, value_enum, default_value_t)]
    format: Format,
    #[command(flatten)]
    client: ClientFlags,
}

impl Status {
    /// Prints the summary.
    pub async fn run(self) -> Outcome {
        let client = self.client.client()?.without_notice();
        let mut body =
            fetch(&client).await.map_err(|error| format!("Error querying the status: {error}"))?;
        let status = ClusterStatus::deserialize(&body)
            .map_err(|error| format!("Error reading the status: {error}"))?;

        let resolver = status.dns.as_ref().and_then(|dns| ResolverStatus::inspect(&client, dns));
        if let (Some(resolver), Some(fields)) = (&resolver, body.as_object_mut()) {
            fields.insert("Resolver".to_owned(), json!(resolver));
        }

        self.format
            .print(&body, || local_time::sentence(&text::screen(&status, resolver.as_ref())))?;

        if status.needs_attention() || resolver.is_some_and(|it| it.fault.is_some()) {
            return Err(CommandFailure::silent(NEEDS_ATTENTION));
        }
        Ok(())
    }
}

/// The summary as JSON, with any fields that only a newer agent knows.
async fn fetch(client: &Client) -> Result<Value, ClientError> {
    match client.find("/v1/rutter/status", &Query::new()).await? {
        Some(response) => response.json(),
        None => Ok(json!(older_agent::status(client).await?)),
    }
}
