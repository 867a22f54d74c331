//! The instance of `rutter run` at its agent.
//!
//! Besides the program's checks it has a TTL check for the wrapper. So it goes by itself if the wrapper is killed, and the
//! wrapper learns from its next heartbeat that an agent has lost it.

use super::warn;
use crate::output::text;
use client::{Client, ClientError, Query, path};
use serde_json::{Value, json};
use std::convert::Infallible;
use std::time::Duration;
use tokio::time::sleep;

const HEARTBEAT_PERIOD: Duration = Duration::from_secs(2);

/// After so long without a heartbeat the instance is withheld, and so much later it is removed.
const TTL: &str = "10s";
const REMOVAL_DELAY: &str = "1m";

/// How long a request may take. The agent waits up to 5 seconds for the servers before it responds to a change.
const REQUEST_LIMIT: Duration = Duration::from_secs(7);

/// How long the servers may take to begin the draining.
const DRAIN_START_LIMIT: Duration = Duration::from_secs(2);

/// How often the agent is asked whether a draining instance is still in use.
const DRAIN_POLL: Duration = Duration::from_millis(200);

pub struct Registration<'c> {
    client: &'c Client,
    id: String,
    /// The id of the wrapper's check.
    heartbeat: String,
    definition: String,
}

impl<'c> Registration<'c> {
    pub fn new(client: &'c Client, mut service: Value, mut checks: Vec<Value>) -> Self {
        let id = text(&service["ID"]).to_owned();
        let heartbeat = format!("run:{id}");

        checks.push(json!({
            "CheckID": heartbeat,
            "Name": "Heartbeat of rutter run",
            "TTL": TTL,
            "DeregisterCriticalServiceAfter": REMOVAL_DELAY,
        }));
        service["Checks"] = checks.into();

        Registration { client, id, heartbeat, definition: service.to_string() }
    }

    /// Registers the instance, which is critical until its checks have run.
    pub async fn begin(&self) -> Result<(), ClientError> {
        // An instance that a killed wrapper has left would pass on its results and its draining.
        self.end().await?;
        self.register().await
    }

    pub async fn end(&self) -> Result<(), ClientError> {
        match self.put("/v1/agent/service/deregister/", &self.id).await {
            Err(ClientError::ErrorStatus { code: 404, .. }) => Ok(()),
            result => result,
        }
    }

    /// Sends heartbeats, and registers the instance again whenever the agent does not have it.
    pub async fn keep_alive(&self) -> Infallible {
        let mut is_failing = false;

        loop {
            let result = self.renew().await;
            match &result {
                Err(error) if !is_failing => warn(&format!(
                    "the registration cannot be renewed; the program goes on: {error}"
                )),
                Ok(()) if is_failing => warn("the registration is renewed again"),
                _ => {}
            }

            is_failing = result.is_err();
            sleep(HEARTBEAT_PERIOD).await;
        }
    }

    /// Takes the instance out of use, and waits until the agent's sinks and the clients of its DNS have left it.
    pub async fn drain(&self) -> Result<(), ClientError> {
        let path = match self.begin_draining().await {
            Ok(path) => path,
            // Draining needs a leader and `node:read`. A failed check withholds the instance without them.
            Err(error) => {
                return self.put("/v1/agent/check/fail/", &self.heartbeat).await.and(Err(error));
            }
        };

        let query = Query::new().with_flag("by-id", true);
        while !self.client.get_typed::<api::Drain>(&path, &query).await?.body.uses.is_empty() {
            // If the heartbeat expired, proxies would take the instance for dead.
            self.send_heartbeat().await?;
            sleep(DRAIN_POLL).await;
        }
        Ok(())
    }

    /// Returns the path of the draining.
    async fn begin_draining(&self) -> Result<String, ClientError> {
        let [node, _] = self.client.identity().await?;
        let path = path("/v1/rutter/drain/", &format!("{}@{node}", self.id));

        let query = Query::new()
            .with_flag("by-id", true)
            .with_flag("stopping", true)
            .with("reason", "its program is being stopped");
        self.client.put(&path, &query.with_timeout(DRAIN_START_LIMIT), "").await?;

        Ok(path)
    }

    async fn renew(&self) -> Result<(), ClientError> {
        match self.send_heartbeat().await {
            Err(ClientError::ErrorStatus { code: 404, .. }) => {
                self.register().await?;
                self.send_heartbeat().await
            }
            result => result,
        }
    }

    async fn register(&self) -> Result<(), ClientError> {
        let query = Query::new().with_timeout(REQUEST_LIMIT);
        self.client
            .put("/v1/agent/service/register", &query, self.definition.clone())
            .await
            .map(drop)
    }

    async fn send_heartbeat(&self) -> Result<(), ClientError> {
        self.put("/v1/agent/check/pass/", &self.heartbeat).await
    }

    async fn put(&self, route: &str, id: &str) -> Result<(), ClientError> {
        self.client
            .put(&path(route, id), &Query::new().with_timeout(REQUEST_LIMIT), "")
            .await
            .map(drop)
    }
}
