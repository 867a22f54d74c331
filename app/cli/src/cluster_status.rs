//! `rutter status`. The agent makes the summary, `text` prints it, and `older_agent` makes it for an agent that cannot.

mod details;
mod older_agent;
mod readiness;
#[cfg(test)]
mod tests;
mod text;

use crate::dns::status::ResolverStatus;
use crate::failure::{CommandFailure, Outcome};
use crate::flags::ClientFlags;
use crate::local_time;
use crate::output::Format;
use crate::progress::{self, Observation};
use api::ClusterStatus;
use clap::Args;
use client::{Client, ClientError, Query};
use details::Details;
use readiness::ExpectedSize;
use serde::Deserialize;
use serde_json::{Value, json};
use std::time::Duration;

/// The exit code if something needs attention; 1 means that the agent could not be queried.
const NEEDS_ATTENTION: u8 = 2;

/// Shows the state of the cluster on one screen.
#[derive(Args)]
#[command(
    long_about = "Shows the leader, the members with their versions, what is secured, the last backup, the services \
                  that are down, and the findings with their remedies. It works without a leader and with any token, \
                  and says what it could not see. Exits with 2 if it sees something that needs attention, with 1 if \
                  the agent cannot be queried, and otherwise with 0.",
    after_help = "Examples:\n  $ rutter status\n  $ rutter status -all\n  $ rutter status -format=json\n  $ rutter status -ready -wait"
)]
pub struct Status {
    /// Only check that the agent is a member of a cluster with a leader, and print nothing if it is
    #[arg(long, conflicts_with = "format")]
    ready: bool,
    /// Wait until nothing needs attention, or with -ready until the agent is ready; by default for 2m
    #[arg(long, value_name = "DURATION", num_args = 0..=1, require_equals = true, default_missing_value = "2m", value_parser = crate::status::duration)]
    wait: Option<Duration>,
    /// Also show the health of each server, and the registrations and clocks that are wrong
    #[arg(long, conflicts_with = "ready")]
    all: bool,
    /// Also exit with 2 if a part of the cluster cannot be seen, as with a token that may not read it
    #[arg(long)]
    strict: bool,
    #[command(flatten)]
    size: ExpectedSize,
    /// Output format
    #[arg(long, value_enum, default_value_t)]
    format: Format,
    #[command(flatten)]
    client: ClientFlags,
}

/// The agent's summary.
struct Summary {
    body: Value,
    status: ClusterStatus,
    /// Which requirement of the flags is not met.
    unmet: Option<String>,
}

impl Status {
    /// Prints the summary, or only checks readiness.
    pub async fn run(self) -> Outcome {
        let client = self.client.client()?.without_notice();
        let goal = if self.ready { "the agent to be ready" } else { "a healthy cluster" };

        let observed = progress::poll(goal, self.wait, async || {
            // A `rutter init` that was started just before this command may have saved credentials since.
            let reloaded = self.wait.and_then(|_| self.client.client().ok());
            self.observe(reloaded.map(Client::without_notice).as_ref().unwrap_or(&client)).await
        })
        .await;
        let Summary { body, status, unmet } =
            observed.map_err(|error| format!("Error querying the status: {error}"))?.value;

        let verdict = if self.ready { Ok(()) } else { self.print(&client, body, &status).await };
        match unmet {
            Some(cause) => {
                Err(CommandFailure { text: format!("Not ready: {cause}"), code: NEEDS_ATTENTION })
            }
            None => verdict,
        }
    }

    async fn observe(&self, client: &Client) -> Result<Observation<Summary>, ClientError> {
        let body = fetch(client).await?;
        let status = ClusterStatus::deserialize(&body)
            .map_err(|error| ClientError::InvalidResponse(error.to_string()))?;
        let unmet = self.unmet_requirement(client, &status).await?;

        let mut obstacle = unmet.clone();
        if obstacle.is_none() && !self.ready && status.needs_attention() {
            obstacle = Some(match status.findings.first() {
                Some(finding) => format!("the finding {} needs attention", finding.kind),
                None => "a service has too few healthy instances".to_owned(),
            });
        }

        Ok(Observation { value: Summary { body, status, unmet }, obstacle })
    }

    async fn unmet_requirement(
        &self,
        client: &Client,
        status: &ClusterStatus,
    ) -> Result<Option<String>, ClientError> {
        if self.strict
            && let Some(unseen) = status.unseen.first()
        {
            return Ok(Some(format!("could not see everything: {}", unseen.text)));
        }

        let must_be_ready = self.ready || self.wait.is_some();
        if status.leader.is_none() {
            return Ok(must_be_ready.then(|| "the agent knows no leader".to_owned()));
        }

        if must_be_ready && let Some(cause) = readiness::membership_obstacle(client, status).await?
        {
            return Ok(Some(cause));
        }

        self.size.obstacle(client, status).await
    }

    /// Prints the summary, and fails if something needs attention.
    async fn print(&self, client: &Client, mut body: Value, status: &ClusterStatus) -> Outcome {
        let resolver = status.dns.as_ref().and_then(|dns| ResolverStatus::inspect(client, dns));
        if let (Some(resolver), Some(fields)) = (&resolver, body.as_object_mut()) {
            fields.insert("Resolver".to_owned(), json!(resolver));
        }

        let mut screen = local_time::sentence(&text::screen(status, resolver.as_ref()));
        let mut needs_attention =
            status.needs_attention() || resolver.is_some_and(|it| it.fault.is_some());

        if self.all {
            let details = Details::fetch(client).await;
            details.add_to(&mut body);
            screen = format!("{screen}\n\n{}", details.text());
            needs_attention |= details.has_problems() || (self.strict && !details.is_complete());
        }

        self.format.print(&body, || screen)?;
        if needs_attention {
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
