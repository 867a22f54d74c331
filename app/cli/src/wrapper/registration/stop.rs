//! The drain and the deregistration.
//!
//! All wrappers of a machine may stop at once, so a slow agent is worth waiting for: a stop without a drain fails requests.
//! An agent that hangs or has no leader is not, and `unless_agent_is_down` tells the two apart.

use super::{HEARTBEAT_PERIOD, REQUEST_LIMIT, Registration, put};
use crate::drain::wait::{Waited, until_unused};
use crate::progress::Wait;
use crate::wrapper::ending;
use crate::wrapper::trouble::{is_worth_retrying, no_response, retrying, within};
use catalog::ending::Ending;
use client::{Client, ClientError, Query, path};
use std::convert::Infallible;
use std::pin::pin;
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout};

/// How long a request is waited for in any case. An election ends within this time.
const GRACE: Duration = Duration::from_secs(2);

/// How long the agent may take to name its leader, before it counts as hanging.
const HANG_LIMIT: Duration = Duration::from_secs(3);

/// How long the deregistration is retried while the agent is overloaded.
const DEREGISTRATION_LIMIT: Duration = Duration::from_secs(20);

/// How long the wrapper waits for a request to an agent that is down. Without a leader, the agent still applies it at once.
const PARTING_LIMIT: Duration = Duration::from_millis(500);

/// What the wrapper has learnt of its agent during the stop.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum AgentState {
    Unknown,
    /// It has responded, so a slow response means overload.
    Responsive,
    /// It hangs, has no leader or does not run. The exit does not wait for the same trouble again.
    Down,
}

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
            if self.has_successor().await? {
                return Ok(DrainStart::Superseded);
            }
            self.request_drain(&client).await.map(DrainStart::Draining)
        };

        let result = self.unless_agent_is_down(&client, retrying(limit.max(GRACE), requests)).await;
        if result.is_err() {
            // Draining needs a leader and `node:read`. A failed check withholds the instance without them.
            let withhold = async || put(&client, "/v1/agent/check/fail/", &self.heartbeat).await;
            let _ = retrying(PARTING_LIMIT, withhold).await;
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

        let client = self.client().await;
        let requests = async || {
            if self.has_successor().await? {
                return Ok(());
            }
            if let Some(ending) = &ending {
                self.report(ending).await?;
            }
            within(self.request_limit().max(GRACE), self.deregister(&client)).await
        };

        if self.agent.get() != AgentState::Down {
            let patiently = retrying(DEREGISTRATION_LIMIT, &requests);
            match self.unless_agent_is_down(&client, patiently).await {
                // The report may have used up the time, so that the deregistration was never sent.
                Err(error) if is_worth_retrying(&error) => self.agent.set(AgentState::Down),
                result => return result,
            }
        }

        // The agent writes both changes when it has recovered.
        requests().await
    }

    fn request_limit(&self) -> Duration {
        if self.agent.get() == AgentState::Down { PARTING_LIMIT } else { REQUEST_LIMIT }
    }

    /// An error means that the report should be repeated. The deregistration tells the user of any other trouble.
    async fn report(&self, ending: &Ending) -> Result<(), ClientError> {
        // The agent stores the token of a check, so the report must not use an operator's token.
        let reporter = self.accepted.borrow().clone().or_else(|| self.chosen_client());
        let Some(reporter) = reporter else { return Ok(()) };

        match within(self.request_limit(), ending::report(&reporter, &self.id, ending)).await {
            Err(error) if self.should_repeat(&error) => Err(error),
            _ => Ok(()),
        }
    }

    /// Whether a later program has taken over the id. An error means that the question should be repeated.
    async fn has_successor(&self) -> Result<bool, ClientError> {
        // A generated id contains the port, so the usual exit needs no further request.
        if self.run.id.is_none() {
            return Ok(false);
        }

        let path = path("/v1/agent/service/", &self.id);
        match within(self.request_limit(), self.user.get_json(&path, &Query::new())).await {
            Ok(found) => {
                self.note_response();
                Ok(found["Port"].is_u64() && found["Port"] != self.service["Port"])
            }
            Err(error) if self.should_repeat(&error) => Err(error),
            Err(_) => Ok(false),
        }
    }

    fn should_repeat(&self, error: &ClientError) -> bool {
        is_worth_retrying(error) && self.agent.get() != AgentState::Down
    }

    fn note_response(&self) {
        if self.agent.get() == AgentState::Unknown {
            self.agent.set(AgentState::Responsive);
        }
    }

    /// Returns the path of the drain.
    async fn request_drain(&self, client: &Client) -> Result<String, ClientError> {
        let [node, _] = client.identity().await?;
        self.note_response();

        let path = path("/v1/rutter/drain/", &format!("{}@{node}", self.id));

        let query = Query::new()
            .with_flag("by-id", true)
            .with_flag("stopping", true)
            .with("reason", "its program is being stopped");
        client.put(&path, &query, "").await?;

        Ok(path)
    }

    /// Abandons requests when the agent hangs, knows no leader or has ended.
    async fn unless_agent_is_down<T>(
        &self,
        client: &Client,
        requests: impl Future<Output = Result<T, ClientError>>,
    ) -> Result<T, ClientError> {
        tokio::select! {
            result = requests => result,
            error = self.agent_down(client) => {
                self.agent.set(AgentState::Down);
                Err(error)
            }
        }
    }

    async fn agent_down(&self, client: &Client) -> ClientError {
        let query = Query::new();

        loop {
            // The probe needs a second connection, which the usual stop should not cost.
            sleep(GRACE).await;

            let mut probe = pin!(client.get_json("/v1/status/leader", &query));
            let leader = match timeout(HANG_LIMIT, &mut probe).await {
                Ok(leader) => leader,
                Err(_) if self.agent.get() == AgentState::Responsive => probe.await,
                Err(_) => return no_response(GRACE + HANG_LIMIT),
            };

            match leader {
                Ok(leader) if leader == "" => {
                    return ClientError::NoResponse("the agent reaches no leader".to_owned());
                }
                Err(error) if !is_worth_retrying(&error) => return error,
                _ => self.note_response(),
            }
        }
    }
}
