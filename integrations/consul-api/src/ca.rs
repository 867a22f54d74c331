//! `/v1/connect/ca/` and `/v1/agent/connect/ca/`: the roots, the certificates of services, and the configuration.
//!
//! Source: Consul, "Certificate Authority (CA) HTTP API" and "Agent service mesh HTTP API"; stories 01, 33 and 35.

pub mod authorize;
pub mod settings;

use super::blocking::{INDEX, ReadKind, with_cache};
use super::operator::must_write;
use super::params;
use crate::mesh_guards;
use gocompat::number;
use jiff::Timestamp;
use model::authority::{Authority, Root};
use model::{Index, Row};
use rutter_core::{CertificateError, Certificates, Consistency, Issued};
use rutter_http::answer::{Answer, Content};
use rutter_http::call::Call;
use rutter_http::problem::Problem;
use rutter_http::read::{Body, ReadFormat, ReadOptions, ReadOutput, jitter};
use serde_json::{Value, json};
use std::time::{Duration, SystemTime};
use tokio::time::{Instant, sleep, sleep_until};

/// How long a blocking query pauses if a certificate is due but could not be renewed.
const PAUSE: Duration = Duration::from_secs(1);

/// The authority of this datacenter, unless another one is configured.
pub(super) fn certificates(call: &Call) -> Result<&dyn Certificates, Problem> {
    mesh_guards::must_have_authority(mesh_guards::of(call))?;
    built_in(call)
}

fn built_in(call: &Call) -> Result<&dyn Certificates, Problem> {
    call.requested_datacenter()?;
    let theirs = call.remote.as_ref().map(|remote| &*remote.certificates);
    Ok(theirs.or(call.context.certificates.as_deref()).ok_or(CertificateError::Disabled)?)
}

/// Waits for a change; returns false if the deadline comes first.
async fn before(
    call: &Call,
    deadline: Instant,
    change: impl Future<Output = ()>,
) -> Result<bool, Problem> {
    tokio::select! {
        biased;
        ended = call.end_of_waiting() => ended.map(|()| false).map_err(Problem::from),
        () = sleep_until(deadline) => Ok(false),
        () = change => Ok(true),
    }
}

fn deadline(options: &ReadOptions) -> Instant {
    Instant::now() + options.wait + jitter(options.wait)
}

/// `GET /v1/connect/ca/roots`. As in Consul, `?pem` needs a value.
pub async fn roots(call: Call) -> Result<Answer, Problem> {
    let is_pem = call.query.given("pem").map_or(Ok(false), number::parse_bool);
    let is_pem =
        is_pem.map_err(|_| Problem::bad("The 'pem' query parameter must be a boolean value"))?;
    list_roots(&call, params::read_options(&call)?, is_pem).await
}

/// `GET /v1/agent/connect/ca/roots`: from this node's own rows, also without a leader.
pub async fn local_roots(call: Call) -> Result<Answer, Problem> {
    let options =
        ReadOptions { consistency: None, most_behind: None, ..params::read_options(&call)? };
    Ok(with_cache(list_roots(&call, options, false).await?, true, 0))
}

async fn list_roots(call: &Call, options: ReadOptions, is_pem: bool) -> Result<Answer, Problem> {
    let mut options = ReadOptions { cached: false, ..options };
    let certificates = certificates(call)?;
    let reader = &*call.here().reader;
    certificates.authority().await?;
    options.view(reader).await?;
    let mut authority = certificates.authority().await?;
    if authority.modified.0 <= options.index {
        before(call, deadline(&options), certificates.roots_changed(authority.modified)).await?;
        authority = certificates.authority().await?;
    }
    let body = Body::Json(rutter_http::answer::json(&json!({
        "ActiveRootID": authority.active().map_or("", |root| root.id.as_str()),
        "TrustDomain": authority.trust_domain(),
        "Roots": authority.roots.iter().map(|root| shape(root, &authority)).collect::<Vec<_>>(),
    })));
    let found =
        ReadOutput { body, index: authority.modified, watches: Vec::new(), filtered: false };
    let mut answer = ReadKind::Plain.found(call, &options, found, reader);
    if is_pem {
        let all = authority.roots.iter().flat_map(|root| [&root.certificate, &root.cross_signed]);
        let text: String = all.map(|pem| pem.as_str()).collect();
        answer.content = Content::Typed("application/pem-certificate-chain", text.into());
    }
    Ok(answer)
}

fn shape(root: &Root, authority: &Row<Authority>) -> Value {
    let time = |second| Timestamp::from_second(second).unwrap_or(Timestamp::MAX).to_string();
    json!({
        "ID": root.id.as_str(),
        "Name": "Consul CA Primary Cert",
        "SerialNumber": root.serial,
        "SigningKeyID": root.key_id.as_str(),
        "ExternalTrustDomain": authority.cluster_id.as_str(),
        "NotBefore": time(root.not_before),
        "NotAfter": time(root.not_after),
        "RootCert": root.certificate.as_str(),
        "IntermediateCerts": (!root.cross_signed.is_empty()).then(|| [root.cross_signed.as_str()]),
        "Active": root.listed_until.is_none(),
        "PrivateKeyType": if root.key_kind.is_rsa { "rsa" } else { "ec" },
        "PrivateKeyBits": root.key_kind.bits,
        "CreateIndex": root.created.0,
        "ModifyIndex": authority.modified.0,
    })
}

/// `GET /v1/agent/connect/ca/leaf/:service`; with `index` it waits for the next certificate.
pub async fn leaf(call: Call) -> Result<Answer, Problem> {
    let service = call.name();
    let options = params::read_options(&call)?;
    let certificates = certificates(&call)?;
    let deadline = deadline(&options);
    // Also after each wait: the token may have lost the right meanwhile.
    let may_have =
        || Problem::unless(call.authorizer().service_write(&service), "service:write", &service);
    may_have()?;
    let (first, mut is_cached) = certificates.leaf(call.credential(), &service).await?;
    let mut issued = first.clone();
    let mut pause = Duration::ZERO;
    while issued.index.0 <= options.index && issued.serial == first.serial {
        let due = async {
            sleep(pause).await;
            certificates.due(&first).await;
        };
        let is_due = before(&call, deadline, due).await?;
        may_have()?;
        if !is_due {
            break;
        }
        (issued, is_cached) = certificates.leaf(call.credential(), &service).await?;
        pause = PAUSE;
    }
    Ok(with_cache(Answer::json(&leaf_shape(&service, &issued)), is_cached, 0)
        .with(INDEX, issued.index.0.into()))
}

fn leaf_shape(service: &str, issued: &Issued) -> Value {
    let time = |time: SystemTime| Timestamp::try_from(time).unwrap_or(Timestamp::MAX).to_string();
    json!({
        "SerialNumber": issued.serial,
        "CertPEM": issued.chain,
        "PrivateKeyPEM": issued.key.0.as_str(),
        "Service": service,
        "ServiceURI": issued.uri,
        "ValidAfter": time(issued.not_before),
        "ValidBefore": time(issued.not_after),
        "CreateIndex": issued.index.0,
        "ModifyIndex": issued.index.0,
    })
}

/// `GET /v1/connect/ca/configuration`. It needs the right to write, as in Consul.
pub async fn configuration(call: Call) -> Result<Answer, Problem> {
    let certificates = certificates(&call)?;
    must_write(&call)?;
    if !call.query.has("stale") {
        call.here().reader.current(Consistency::Default).await?;
    }
    let authority = certificates.authority().await?;
    Ok(Answer::json(&json!({
        "Provider": "consul",
        "Config": serde_json::from_str::<Value>(&authority.settings.shown).unwrap_or_default(),
        "State": null,
        "ForceWithoutCrossSigning": authority.settings.is_forced,
        "CreateIndex": authority.created.0,
        "ModifyIndex": authority.modified.0,
    })))
}

/// `PUT /v1/connect/ca/configuration`.
pub async fn configure(mut call: Call) -> Result<Answer, Problem> {
    certificates(&call)?;
    must_write(&call)?;
    let wrong = |why: String| Problem::Bad(format!("Request decode failed: {why}"));
    let cas = call.query.given("cas").map(number::parse_uint).transpose();
    let unchanged =
        cas.map_err(|error| wrong(error.to_string()))?.filter(|cas| *cas > 0).map(Index);
    let body: Value =
        serde_json::from_slice(&call.body().await?).map_err(|error| wrong(error.to_string()))?;
    let change = settings::of_request(&body).map_err(Problem::Bad)?;
    certificates(&call)?
        .configure(call.credential(), rutter_core::AuthorityChange { unchanged, ..change })
        .await?;
    Ok(Answer::empty())
}
