//! What a client agent gets from its server for the summary. The agent does not pass the additional fields on.
//!
//! A silenced finding must change no exit code for any token, but a client agent holds the silences only for an operator.
//! And only servers know the findings about certificates, and which tokens belong to machines.

use super::own_findings::{of_certificates, of_cluster, unsilenced};
use crate::silences;
use api::{ClusterStatus, HealthFinding};
use catalog::Silence;
use model::Timestamp;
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
    pub silences: Vec<ForwardedSilence>,
    /// The findings about certificates that are not silenced.
    pub certificate_findings: Vec<HealthFinding>,
    /// All findings, for a machine's token. Servers of 0.3 send none.
    #[serde(default)]
    pub cluster_findings: Option<Vec<HealthFinding>>,
}

/// A silence without its reason.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct ForwardedSilence {
    finding_kind: String,
    node: String,
    service: String,
    component: String,
    expires_ms: Option<u64>,
}

impl From<Silence> for ForwardedSilence {
    fn from(Silence { kind, node, service, component, expires, .. }: Silence) -> Self {
        let expires_ms = expires.map(|time| time.0);

        ForwardedSilence { finding_kind: kind, node, service, component, expires_ms }
    }
}

impl From<&ForwardedSilence> for Silence {
    fn from(forwarded: &ForwardedSilence) -> Self {
        Silence {
            kind: forwarded.finding_kind.clone(),
            node: forwarded.node.clone(),
            service: forwarded.service.clone(),
            component: forwarded.component.clone(),
            reason: String::new(),
            expires: forwarded.expires_ms.map(Timestamp),
        }
    }
}

impl ForwardedStatus {
    /// Adds the findings, and the silences whose names the token may read, without their reasons.
    pub async fn new(status: ClusterStatus, call: &Call) -> ForwardedStatus {
        let mut silences = silences::active(&*call.here().reader).await;
        let certificate_findings = unsilenced(of_certificates(call), &silences);

        let permissions = call.authorizer();
        silences.retain(|it| it.node.is_empty() || permissions.node_read(&it.node));
        silences.retain(|it| it.service.is_empty() || permissions.service_read(&it.service));

        ForwardedStatus {
            status,
            silences: silences.into_iter().map(ForwardedSilence::from).collect(),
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
    /// Returns `None` if the server does not respond.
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
