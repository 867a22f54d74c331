//! `rutter status`. The agent makes the summary, and `text` prints it.
//!
//! The command succeeds only if it has seen that nothing needs attention: what it cannot see counts as a problem.

mod details;
mod readiness;
#[cfg(test)]
mod tests;
mod text;

use crate::dns::status::ResolverStatus;
use crate::failure::{CommandFailure, Outcome};
use crate::flags::ClientFlags;
use crate::output::Format;
use crate::progress::{self, Observation};
use crate::upgrade;
use api::{ClusterStatus, StatusPart};
use clap::Args;
use client::{Client, ClientError, Query};
use details::Details;
use readiness::ExpectedSize;
use serde::Deserialize;
use serde_json::{Value, json};
use std::time::Duration;

/// The exit code if something needs attention or cannot be seen; 1 means that the agent could not be queried.
const NEEDS_ATTENTION: u8 = 2;

/// Shows the state of the cluster on one screen.
#[derive(Args)]
#[command(
    long_about = "Shows the leader, the members with their versions, what is secured, the last backup, the services \
                  that are down, and the findings with their remedies. It works without a leader and with any token, \
                  and says what it could not see. Exits with 0 if it has seen that nothing needs attention, with 1 if \
                  the agent cannot be queried, and otherwise with 2.",
    after_help = "Examples:\n  $ rutter status\n  $ rutter status -all\n  $ rutter status -format=json\n  $ rutter status -ready -wait"
)]
pub struct Status {
    /// Only check that the agent is a member of a cluster with a leader, and print nothing if it is
    #[arg(long, conflicts_with_all = ["format", "json"])]
    ready: bool,
    /// Wait until nothing needs attention, or with -ready until the agent is ready; by default for 2m
    #[arg(long, value_name = "DURATION", num_args = 0..=1, require_equals = true, default_missing_value = "2m", value_parser = crate::status::duration)]
    wait: Option<Duration>,
    /// Also show the health of each server, and the registrations and clocks that are wrong
    #[arg(long, conflicts_with = "ready")]
    all: bool,
    #[command(flatten)]
    size: ExpectedSize,
    /// Output format
    #[arg(long, value_enum, default_value_t)]
    format: Format,
    #[command(flatten)]
    client: ClientFlags,
}

/// All that the command has found.
#[derive(Default)]
struct Summary {
    /// The agent's response, with any fields that only a newer agent knows.
    body: Value,
    status: ClusterStatus,
    /// Which requirement of the flags is not met.
    unmet: Option<String>,
    resolver: Option<ResolverStatus>,
    /// The further reports of `-all`.
    details: Option<Details>,
}

impl Summary {
    fn resolver_fault(&self) -> Option<&str> {
        self.resolver.as_ref()?.fault.as_deref()
    }

    /// The first fault that was seen.
    fn fault(&self) -> Option<String> {
        if let Some(finding) = self.status.findings.first() {
            return Some(format!("the finding {} needs attention", finding.kind));
        }

        let fault = if self.status.leader.is_none() {
            "the agent knows no leader"
        } else if self.status.needs_attention() {
            "a service has too few healthy instances"
        } else if self.resolver_fault().is_some() {
            "the setup of this machine's resolver is out of date"
        } else if self.details.as_ref().is_some_and(Details::has_problems) {
            "a registration or a clock is wrong"
        } else {
            return None;
        };
        Some(fault.to_owned())
    }

    /// Why a fault could have stayed unseen.
    fn blind_spot(&self) -> Option<String> {
        // Whatever is wrong with the members, the security or the backups is a finding too.
        let mut unseen = self.status.unseen.iter();
        let hiding =
            unseen.find(|it| matches!(it.part, StatusPart::Services | StatusPart::Findings));
        if let Some(unseen) = hiding {
            return Some(format!("could not see all {}: {}", unseen.part, unseen.text));
        }

        let lacks_details = self.details.as_ref().is_some_and(|details| !details.is_complete());
        lacks_details.then(|| "could not examine the whole catalog".to_owned())
    }

    /// What stands between this summary and success. The exit code, `-wait` and the last line all follow it.
    fn obstacle(&self) -> Option<String> {
        self.unmet.clone().or_else(|| self.fault()).or_else(|| self.blind_spot())
    }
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
        let Observation { value: summary, obstacle } =
            observed.map_err(|error| format!("cannot query the status: {error}"))?;

        if !self.ready {
            // They concern the next version, so they change no exit status.
            let steps = upgrade::steps(&client, &summary.status).await;
            self.print(&summary, &steps)?;
        }

        match (summary.unmet, obstacle) {
            (Some(cause), _) => {
                Err(CommandFailure { text: format!("Not ready: {cause}"), code: NEEDS_ATTENTION })
            }
            (None, Some(_)) => Err(CommandFailure::silent(NEEDS_ATTENTION)),
            (None, None) => Ok(()),
        }
    }

    async fn observe(&self, client: &Client) -> Result<Observation<Summary>, ClientError> {
        let body = client.get_json("/v1/rutter/status", &Query::new()).await?;
        let status = ClusterStatus::deserialize(&body)
            .map_err(|error| ClientError::InvalidResponse(error.to_string()))?;
        let unmet = self.unmet_requirement(client, &status).await?;

        let mut summary = Summary { body, status, unmet, ..Summary::default() };
        if self.ready {
            return Ok(Observation { obstacle: summary.unmet.clone(), value: summary });
        }

        let dns = summary.status.dns.as_ref();
        summary.resolver = dns.and_then(|dns| ResolverStatus::inspect(client, dns));
        if self.all {
            summary.details = Some(Details::fetch(client).await);
        }

        Ok(Observation { obstacle: summary.obstacle(), value: summary })
    }

    async fn unmet_requirement(
        &self,
        client: &Client,
        status: &ClusterStatus,
    ) -> Result<Option<String>, ClientError> {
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

    fn print(&self, summary: &Summary, upgrade_steps: &[String]) -> Outcome {
        let mut body = summary.body.clone();
        if let (Some(resolver), Some(fields)) = (&summary.resolver, body.as_object_mut()) {
            fields.insert("Resolver".to_owned(), json!(resolver));
        }
        if let Some(details) = &summary.details {
            details.add_to(&mut body);
        }
        if upgrade_steps.is_empty() {
            return self.format.print(&body, || text::screen(summary));
        }

        body["UpgradeSteps"] = json!(upgrade_steps);
        let steps = upgrade::text(upgrade_steps);
        self.format.print(&body, || format!("{}\n\n{steps}", text::screen(summary)))
    }
}
