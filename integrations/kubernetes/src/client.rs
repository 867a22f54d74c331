//! The client of an API server.
//!
//! | file | does |
//! |---|---|
//! | `kubeconfig` | reads the configuration as kubectl does |
//! | `plugin` | runs a plug-in for credentials, and keeps its result |
//! | `provider` | gets the token of an `auth-provider` |
//! | `cluster` | sends the requests of all sources and sinks of one cluster |
//! | `identity` | reads the files of a client certificate |
//! | `failure` | turns errors into text without secrets |

mod cluster;
mod failure;
mod identity;
mod kubeconfig;
mod plugin;
mod provider;
#[cfg(test)]
mod tests;

use crate::connection::Connection;
use cluster::Cluster;
pub use failure::ApiError;
use http::StatusCode;
use k8s_openapi::api::core::v1::Service;
use kube::Client;
use kube::api::{Api, ListParams, ResourceExt};
use rutter_core::SystemIdentity;
use std::time::Duration;
use tokio::time::timeout;

/// How long the request for a cluster's identity may take.
const IDENTITY_LIMIT: Duration = Duration::from_secs(10);

/// Awaits a call to the API server, and fails if it takes longer than `limit`.
pub async fn within<T>(
    limit: Duration,
    call: impl Future<Output = kube::Result<T>>,
) -> Result<T, ApiError> {
    Ok(timeout(limit, call).await.map_err(|_| ApiError::late(limit))??)
}

impl Connection {
    /// A handle of the cluster's client, which does not retry calls. After a failure, ask for a new handle: that reads
    /// the configuration and credentials again, and abandons connections that may be dead.
    pub async fn client(&self) -> Result<Client, ApiError> {
        Cluster::behind(self).handle().await
    }

    /// Identifies the cluster by the uid of the Service `kubernetes`, which the API server creates for itself.
    ///
    /// The uid of the namespace `kube-system` is more usual, but the accounts of existing sources may not read it.
    pub async fn identify(&self) -> SystemIdentity {
        let listed = async {
            let services = Api::<Service>::namespaced(self.client().await?, "default");
            let by_name = ListParams::default().fields("metadata.name=kubernetes");
            within(IDENTITY_LIMIT, services.list(&by_name)).await
        };

        match listed.await {
            Ok(services) => match services.iter().find_map(Service::uid) {
                Some(uid) => SystemIdentity::Known(algorithms::hash::fnv1(uid.as_bytes())),
                None => SystemIdentity::Anonymous,
            },
            Err(failure) if failure.has_status(StatusCode::FORBIDDEN) => SystemIdentity::Anonymous,
            Err(failure) => SystemIdentity::Unreachable(failure.text),
        }
    }
}
