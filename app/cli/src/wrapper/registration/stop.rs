//! The drain and the deregistration.
//!
//! All wrappers of a machine may stop at once, so a slow agent is worth waiting for: a stop without a drain fails requests.
//! An agent that hangs or has no leader is not, and `unless_agent_is_down` tells the two apart.

use super::{HEARTBEAT_PERIOD, Registration, put};
use crate::drain::wait::{Waited, until_unused};
use crate::progress::Wait;
use crate::wrapper::ending;
use crate::wrapper::trouble::{is_worth_retrying, retrying, within};
use catalog::ending::Ending;
use client::{Client, ClientError, Query, path};
use std::convert::Infallible;
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// How long a request is waited for in any case. An election ends within this time.
const GRACE: Duration = Duration::from_secs(2);

/// How long the agent may take to name its leader, before it counts as hanging.
const HANG_LIMIT: Duration = Duration::from_secs(3);

/// How long the wrapper waits for the failed check that stands in for a drain. The agent applies it at once.
const WITHHOLD_LIMIT: Duration = Duration::from_millis(500);

/// How long the wrapper waits for its agent.
#[derive(Clone, Copy)]
struct Patience {
    /// For the answer whose instance has our id.
    successor: Duration,
    /// For the deregistration, with all its retries.
    deregistration: Duration,
}

const PATIENT: Patience = Patience { successor: GRACE, deregistration: Duration::from_secs(20) };
const HASTY: Patience = Patience { successor: Duration::from_millis(500), deregistration: GRACE };

/// How a drain has begun.
pub enum DrainStart {
    /// The instance is draining, and this path tells what still uses it.
    Draining(String),
    /// A later program has taken over the id. Its instance is not ours to drain.
    Superseded,
}

impl Registration<'_> {
    /// Takes the instance out of use. After an error it is at least withheld, if the agent responds at all.
    pub async fn begin_drain(&self, limit: Duration) -> Result<DrainStart, ClientError> {
        let client = self.client().await;
        let requests = async || {
            if self.has_successor(PATIENT).await? {
                return Ok(DrainStart::Superseded);
            }
            self.request_drain(&client).await.map(DrainStart::Draining)
        };

        let result = unless_agent_is_down(&client, retrying(limit.max(GRACE), requests)).await;
        if let Err(error) = &result {
            self.has_drain_failed.set(!error.is_overload());

            // Draining needs a leader and `node:read`. A failed check withholds the instance without them.
            let withhold = async || put(&client, "/v1/agent/check/fail/", &self.heartbeat).await;
            let _ = retrying(WITHHOLD_LIMIT, withhold).await;
        }
        result
    }

    /// Waits until all proxies and the clients of DNS have left the draining instance at `path`.
    pub async fn until_unused(
        &self,
        path: &str,
        deadline: Instant,
        wait: &Wait,
    ) -> Result<Waited, ClientError> {
        let client = self.client().await;
        let query = Query::new().with_flag("by-id", true);

        until_unused(&client, path, &query, deadline, wait, |_| {}).await
    }

    /// Keeps the instance alive without ever registering it, which would serve it again.
    pub async fn only_send_heartbeats(&self) -> Infallible {
        loop {
            sleep(HEARTBEAT_PERIOD).await;

            // The drain reports any trouble of the agent.
            let _ = self.send_heartbeat().await;
        }
    }

    /// Reports how the program has ended, and deregisters the instance.
    pub async fn end(&self, ending: Option<Ending>) -> Result<(), ClientError> {
        if !self.may_exist() {
            return Ok(());
        }

        let patience = if self.has_drain_failed.get() { HASTY } else { PATIENT };
        let client = self.client().await;
        let requests = async || {
            if self.has_successor(patience).await? {
                return Ok(());
            }
            if let Some(ending) = &ending {
                self.report(ending).await?;
            }
            self.deregister(&client).await
        };

        unless_agent_is_down(&client, retrying(patience.deregistration, requests)).await
    }

    /// Only overload is an error. The deregistration tells the user of any other trouble.
    async fn report(&self, ending: &Ending) -> Result<(), ClientError> {
        // The agent stores the token of a check, so the report must not use an operator's token.
        let reporter = self.accepted.borrow().clone().or_else(|| self.chosen_client());
        let Some(reporter) = reporter else { return Ok(()) };

        match ending::report(&reporter, &self.id, ending).await {
            Err(error) if error.is_overload() => Err(error),
            _ => Ok(()),
        }
    }

    /// Whether a later program has taken over the id. An error means that the question should be repeated.
    async fn has_successor(&self, patience: Patience) -> Result<bool, ClientError> {
        // A generated id contains the port, so the usual exit needs no further request.
        if self.run.id.is_none() {
            return Ok(false);
        }

        let path = path("/v1/agent/service/", &self.id);
        let query = Query::new();
        match tokio::time::timeout(patience.successor, self.user.get_json(&path, &query)).await {
            Ok(Ok(found)) => Ok(found["Port"].is_u64() && found["Port"] != self.service["Port"]),
            Ok(Err(error)) if is_worth_retrying(&error) => Err(error),
            Ok(Err(_)) | Err(_) => Ok(false),
        }
    }

    /// Returns the path of the drain.
    async fn request_drain(&self, client: &Client) -> Result<String, ClientError> {
        let [node, _] = client.identity().await?;
        let path = path("/v1/rutter/drain/", &format!("{}@{node}", self.id));

        let query = Query::new()
            .with_flag("by-id", true)
            .with_flag("stopping", true)
            .with("reason", "its program is being stopped");
        client.put(&path, &query, "").await?;

        Ok(path)
    }
}

/// Abandons requests when the agent hangs or knows no leader.
async fn unless_agent_is_down<T>(
    client: &Client,
    requests: impl Future<Output = Result<T, ClientError>>,
) -> Result<T, ClientError> {
    tokio::select! {
        result = requests => result,
        error = agent_down(client) => Err(error),
    }
}

async fn agent_down(client: &Client) -> ClientError {
    let query = Query::new();

    loop {
        // The probe needs a second connection, which the usual stop should not cost.
        sleep(GRACE).await;

        let probe = async { Ok(client.get_json("/v1/status/leader", &query).await) };
        match within(HANG_LIMIT, probe).await {
            Ok(Ok(leader)) if leader == "" => {
                return ClientError::NoResponse("the agent reaches no leader".to_owned());
            }
            Ok(Ok(_)) => {}
            Ok(Err(error)) if is_worth_retrying(&error) => {}
            Ok(Err(error)) | Err(error) => return error,
        }
    }
}
