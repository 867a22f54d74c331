//! `rutter restart`. The agent gives each start an id, by which the command knows that the next one responds.

use super::failure::Outcome;
use super::flags::ClientFlags;
use super::{local_agent, next_start, output};
use anyhow::{anyhow, bail};
use clap::Args;
use client::{Client, ClientError, Query};
use std::time::{Duration, Instant};

const ROUTE: &str = "/v1/rutter/restart";

/// How long the next start may take to respond. A server first reads its catalog.
const START_TIMEOUT: Duration = Duration::from_secs(300);

/// How long the agent's port may be closed. It stays open during a restart that succeeds.
const CLOSED_TIMEOUT: Duration = Duration::from_secs(5);

const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Restarts the agent without its clients noticing.
#[derive(Args)]
#[command(
    long_about = "Restarts the agent without its clients noticing, to upgrade it or to apply a setting that a reload \
                  cannot change. It returns when the agent responds again. If the configuration is invalid or the \
                  program does not run, the agent refuses and keeps running.",
    after_help = "Examples:\n  $ rutter restart"
)]
pub struct Restart {
    #[command(flatten)]
    client: ClientFlags,
}

impl Restart {
    /// Requests the restart, and waits for the next start.
    pub async fn run(self) -> Outcome {
        let client = self.client.client_of_own_agent()?;
        restart(&client).await.map_err(|error| format!("cannot restart: {error:#}"))?;

        output::print("The agent has restarted.");
        Ok(())
    }
}

async fn restart(client: &Client) -> anyhow::Result<()> {
    // The agent would refuse too, but one of 0.3 cannot say why the next program does.
    if let Some(agent) = local_agent::behind(client).await
        && let Some(Err(error)) = next_start::load(agent)
    {
        bail!("the agent could not start again, and keeps running: {error:#}");
    }

    let ending_start = match client.put(ROUTE, &Query::new(), "").await {
        Ok(response) => response.body,
        Err(ClientError::ErrorStatus { code: 500, body }) => {
            bail!("the agent has refused, and keeps running: {body}")
        }
        Err(error) => return Err(error.into()),
    };

    wait_for_next_start(client, &ending_start).await
}

async fn wait_for_next_start(client: &Client, ending_start: &[u8]) -> anyhow::Result<()> {
    let began = Instant::now();
    let mut last_open = began;
    let query = Query::new().with_timeout(START_TIMEOUT);

    loop {
        let cause = match client.get(ROUTE, &query).await {
            Ok(response) if response.body == ending_start => {
                anyhow!("the earlier process still responds")
            }
            Err(error @ ClientError::Unreachable(_)) => {
                if last_open.elapsed() >= CLOSED_TIMEOUT {
                    bail!(
                        "the agent has stopped, and its port is closed: {error}. Unless you have changed that \
                         address, the next start has failed, and the agent's log has the cause"
                    );
                }
                tokio::time::sleep(POLL_INTERVAL).await;
                continue;
            }
            Err(
                error @ (ClientError::NoResponse(_)
                | ClientError::ErrorStatus { code: 429 | 503, .. }),
            ) => error.into(),
            // The earlier process knew the route and the token, so any other error comes from the next one.
            _ => return Ok(()),
        };

        if began.elapsed() >= START_TIMEOUT {
            return Err(
                cause.context("the restart has begun, but has not ended; read the agent's log")
            );
        }
        last_open = Instant::now();
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}
