//! `rutter status -ready`: whether the agent can serve reads and writes, whatever else needs attention.
//!
//! A script that has just started a node needs this weaker verdict, because a cluster that is half built or half
//! upgraded has findings.

use crate::output::items;
use api::ClusterStatus;
use clap::Args;
use client::{Client, ClientError, Query, path};
use serde_json::Value;

/// The status with which autopilot sends its usual body while a server is unhealthy.
const HAS_UNHEALTHY_SERVER: u16 = 429;

/// The flags that state how large the cluster must be.
#[derive(Args)]
pub(super) struct ExpectedSize {
    /// Require at least this many healthy voting servers; needs operator:read
    #[arg(long, value_name = "N")]
    servers: Option<usize>,
    /// Require at least this many alive members, including servers
    #[arg(long, value_name = "N")]
    members: Option<usize>,
}

impl ExpectedSize {
    /// What the cluster lacks; `None` if it is large enough.
    pub(super) async fn obstacle(
        &self,
        client: &Client,
        status: &ClusterStatus,
    ) -> Result<Option<String>, ClientError> {
        let alive = status.members.as_ref().map_or(0, |members| members.alive);
        if let Some(expected) = self.members.filter(|expected| alive < *expected) {
            return Ok(Some(format!("{alive} of {expected} members are seen alive")));
        }

        let Some(expected) = self.servers else { return Ok(None) };
        let voters = healthy_voters(client).await?;

        Ok((voters < expected)
            .then(|| format!("{voters} of {expected} servers are healthy voters")))
    }
}

async fn healthy_voters(client: &Client) -> Result<usize, ClientError> {
    let health = match client.get_json("/v1/operator/autopilot/health", &Query::new()).await {
        Ok(health) => health,
        Err(ClientError::ErrorStatus { code: HAS_UNHEALTHY_SERVER, body }) => {
            // A rate limit has the same status but no JSON, and then no server is known to be healthy.
            serde_json::from_str::<Value>(&body).unwrap_or_default()
        }
        Err(error) => return Err(error),
    };

    let servers = items(&health["Servers"]).iter();
    Ok(servers.filter(|server| server["Healthy"] == true && server["Voter"] == true).count())
}

/// Why an agent that knows a leader is not a working member yet; `None` once it is.
pub(super) async fn membership_obstacle(
    client: &Client,
    status: &ClusterStatus,
) -> Result<Option<String>, ClientError> {
    // Only a consistent read proves that the leader still has its majority. It needs no permission.
    let consistent = Query::new().with_flag("consistent", true);
    let Some(node) = &status.node else {
        client.get("/v1/catalog/service/consul", &consistent).await?;
        return Ok(None);
    };

    let response = client.get(&path("/v1/health/node/", node), &consistent).await?;
    let checks = response.json()?;
    let is_ready = match items(&checks).iter().find(|check| check["CheckID"] == "serfHealth") {
        Some(liveness) => liveness["Status"] == "passing",
        None => response.may_hide_results(),
    };

    Ok((!is_ready).then(|| format!("the leader does not list {node} as alive")))
}
