//! The findings in the summary for a token without `operator:read`.
//!
//! A silenced finding must change no exit code for that token either. A client agent holds the silences only for an
//! operator, so its server adds them to the response that the agent requests, and the agent does not pass them on.
//! The server also adds the findings about the certificates of the token's services, which only servers know.

use super::SERVER_TIMEOUT;
use crate::findings::{Viewer, own};
use crate::health;
use crate::silences;
use api::{ClusterStatus, HealthFinding};
use catalog::acl::{Access, Resource};
use catalog::{Silence, legacy};
use rutter_core::{Finding, sort_worst_first};
use rutter_http::call::Call;
use serde::{Deserialize, Serialize};

/// What a server responds to a client agent.
#[derive(Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct ForwardedStatus {
    #[serde(flatten)]
    status: ClusterStatus,
    /// Older servers send none.
    #[serde(default)]
    silences: Vec<serde_json::Value>,
    /// The findings about certificates that are not silenced. Older servers send none.
    #[serde(default)]
    certificate_findings: Vec<HealthFinding>,
}

impl ForwardedStatus {
    /// Adds the silences whose names the token may read, without their reasons.
    pub async fn new(status: ClusterStatus, call: &Call) -> ForwardedStatus {
        let mut silences = silences::active(&*call.here().reader).await;
        let certificate_findings = unsilenced(of_certificates(call), &silences);

        let permissions = call.authorizer();
        silences.retain(|it| it.node.is_empty() || permissions.node_read(&it.node));
        silences.retain(|it| it.service.is_empty() || permissions.service_read(&it.service));
        for silence in &mut silences {
            silence.reason.clear();
        }

        let silences = silences.iter().map(legacy::silence_to_json).collect();
        ForwardedStatus { status, silences, certificate_findings }
    }
}

/// The findings about the caller's own agent and services that are not silenced.
pub(super) async fn list(call: &mut Call) -> Vec<HealthFinding> {
    let mut findings = own::listed(&Viewer::of(call)).await;

    if !call.may_forward() {
        findings.extend(of_certificates(call));
        return unsilenced(findings, &silences::active(&*call.here().reader).await);
    }

    let may_own = call.authorizer().allows_any(Resource::Service, Access::Write);
    let expects_certificates = may_own && call.here().reader.contact().has_leader;
    if findings.is_empty() && !expects_certificates {
        return Vec::new();
    }

    // If the server does not respond, nothing is silenced.
    let forwarded = ask_server(call).await.unwrap_or_default();
    let silences = Vec::from_iter(forwarded.silences.iter().map(legacy::silence_from_json));

    let mut entries = unsilenced(findings, &silences);
    entries.extend(forwarded.certificate_findings);
    entries
}

/// The findings about the certificates of the services that the token may write. Their owners must renew an upload.
fn of_certificates(call: &Call) -> Vec<Finding> {
    if !call.context.identity.server {
        return Vec::new();
    }

    let reader = &call.here().reader;
    let permissions = call.authorizer();

    let mut findings = https::certificate_findings(&reader.view(), reader.now());
    findings.retain(|finding| {
        let service = &finding.subject.service;
        !service.is_empty() && permissions.service_write(service)
    });
    findings
}

fn unsilenced(mut findings: Vec<Finding>, silences: &[Silence]) -> Vec<HealthFinding> {
    findings.retain(|finding| !silences.iter().any(|silence| silences::covers(silence, finding)));
    sort_worst_first(&mut findings);

    health::entries(&findings)
}

async fn ask_server(call: &mut Call) -> Option<ForwardedStatus> {
    let sent = tokio::time::timeout(SERVER_TIMEOUT, call.send_to_server()).await;
    let Ok(Ok(Some(response))) = sent else { return None };

    serde_json::from_slice(&response.body).ok()
}
