//! The findings in the summary for a token without `operator:read`.
//!
//! A silenced finding must change no exit code for that token either. A client agent holds the silences only for an
//! operator, so its server adds them to the response that the agent requests, and the agent does not pass them on.

use super::SERVER_TIMEOUT;
use crate::findings::{Viewer, own};
use crate::health;
use crate::silences;
use api::{ClusterStatus, HealthFinding};
use catalog::{Silence, legacy};
use rutter_http::call::Call;
use serde::{Deserialize, Serialize};

/// What a server responds to a client agent.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct ForwardedStatus {
    #[serde(flatten)]
    status: ClusterStatus,
    /// Older servers send none.
    #[serde(default)]
    silences: Vec<serde_json::Value>,
}

impl ForwardedStatus {
    /// Adds the silences whose names the token may read, without their reasons.
    pub async fn new(status: ClusterStatus, call: &Call) -> ForwardedStatus {
        let mut silences = silences::active(&*call.here().reader).await;

        let permissions = call.authorizer();
        silences.retain(|it| it.node.is_empty() || permissions.node_read(&it.node));
        silences.retain(|it| it.service.is_empty() || permissions.service_read(&it.service));
        for silence in &mut silences {
            silence.reason.clear();
        }

        ForwardedStatus { status, silences: silences.iter().map(legacy::silence_to_json).collect() }
    }
}

/// The findings about the caller's own agent and services that are not silenced.
pub(super) async fn list(call: &mut Call) -> Vec<HealthFinding> {
    let mut findings = own::listed(&Viewer::of(call)).await;
    if findings.is_empty() {
        return Vec::new();
    }

    let silences = if call.may_forward() {
        silences_at_server(call).await
    } else {
        silences::active(&*call.here().reader).await
    };

    findings.retain(|finding| !silences.iter().any(|silence| silences::covers(silence, finding)));
    health::entries(&findings)
}

/// If the server does not respond, nothing is silenced.
async fn silences_at_server(call: &mut Call) -> Vec<Silence> {
    let sent = tokio::time::timeout(SERVER_TIMEOUT, call.send_to_server()).await;
    let Ok(Ok(Some(response))) = sent else { return Vec::new() };

    match serde_json::from_slice::<ForwardedStatus>(&response.body) {
        Ok(forwarded) => forwarded.silences.iter().map(legacy::silence_from_json).collect(),
        Err(_) => Vec::new(),
    }
}
