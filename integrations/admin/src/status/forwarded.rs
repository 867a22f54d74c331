//! What a client agent gets from its server for the summary. The agent does not pass the additional fields on.
//!
//! A silenced finding must change no exit code for any token, but a client agent holds the silences only for an operator.
//! And only servers know the findings about certificates, and which tokens belong to machines.

use super::own_findings::{of_certificates, of_cluster, unsilenced};
use crate::silences;
use api::{ClusterStatus, HealthFinding};
use catalog::legacy;
use rutter_http::call::Call;
use serde::{Deserialize, Serialize};
use std::time::Duration;

/// How long a client agent waits for its server's part of the summary.
const SERVER_TIMEOUT: Duration = Duration::from_secs(5);

/// What a server responds to a client agent.
#[derive(Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct ForwardedStatus {
    #[serde(flatten)]
    pub status: ClusterStatus,
    /// Older servers send none.
    #[serde(default)]
    pub silences: Vec<serde_json::Value>,
    /// The findings about certificates that are not silenced. Older servers send none.
    #[serde(default)]
    pub certificate_findings: Vec<HealthFinding>,
    /// All findings, for a machine's token. Servers up to 0.3 send none.
    #[serde(default)]
    pub cluster_findings: Option<Vec<HealthFinding>>,
}

impl ForwardedStatus {
    /// Adds the findings, and the silences whose names the token may read, without their reasons.
    pub async fn new(status: ClusterStatus, call: &Call) -> ForwardedStatus {
        let mut silences = silences::active(&*call.here().reader).await;
        let certificate_findings = unsilenced(of_certificates(call), &silences);

        let permissions = call.authorizer();
        silences.retain(|it| it.node.is_empty() || permissions.node_read(&it.node));
        silences.retain(|it| it.service.is_empty() || permissions.service_read(&it.service));
        for silence in &mut silences {
            silence.reason.clear();
        }

        ForwardedStatus {
            status,
            silences: silences.iter().map(legacy::silence_to_json).collect(),
            certificate_findings,
            cluster_findings: of_cluster(call).await,
        }
    }
}

/// The server of a client agent. It is asked at most once for a summary, because it examines the whole cluster.
#[derive(Default)]
pub(super) struct Server {
    was_asked: bool,
    response: Option<ForwardedStatus>,
}

impl Server {
    /// Returns `None` if the server does not respond, or is too old to have this endpoint.
    pub async fn summary(&mut self, call: &mut Call) -> Option<&ForwardedStatus> {
        if !self.was_asked {
            self.was_asked = true;
            self.response = ask(call).await;
        }

        self.response.as_ref()
    }
}

async fn ask(call: &mut Call) -> Option<ForwardedStatus> {
    let sent = tokio::time::timeout(SERVER_TIMEOUT, call.send_to_server()).await;
    let Ok(Ok(Some(response))) = sent else { return None };

    serde_json::from_slice(&response.body).ok()
}
