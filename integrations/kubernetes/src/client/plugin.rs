//! Runs the plug-in for credentials of a kubeconfig, and keeps its result until that expires or is refused.
//!
//! The library would run it three times for each client, without a time limit, and at every request during the last
//! minute of a token.
//!
//! Source: Kubernetes, "client-go credential plugins".

use super::ApiError;
use base64::prelude::{BASE64_STANDARD, Engine};
use kube::config::{AuthInfo, ExecConfig};
use os::SecretCommand;
use serde::Deserialize;
use serde_json::{Value, json};
use std::time::Duration;
use tokio::process::Command;
use tokio::time::{Instant, timeout};
use tracing::debug;

/// How long a plug-in may run.
pub const RUN_LIMIT: Duration = Duration::from_secs(30);

/// The shortest time between two runs, for a plug-in that fails or returns credentials that do not work.
const MIN_PAUSE: Duration = Duration::from_secs(5);

/// A credential is replaced this long before it expires, so that it does not expire while a request is in flight.
const MARGIN: Duration = Duration::from_secs(2);

/// How long a failed plug-in is left alone while a client certificate works in its place.
const FALLBACK_PAUSE: Duration = Duration::from_secs(300);

/// The last run of a plug-in.
pub struct PluginRun {
    /// The plug-in's configuration, to notice when the kubeconfig names another one.
    invocation: Value,
    result: Result<Credential, ApiError>,
    ended: Instant,
    /// When the result expires; `None` if it is valid until the API server refuses it.
    expires: Option<Instant>,
}

#[derive(Deserialize)]
struct Output {
    status: Credential,
}

#[derive(Clone, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Credential {
    token: Option<String>,
    client_certificate_data: Option<String>,
    client_key_data: Option<String>,
    expiration_timestamp: Option<jiff::Timestamp>,
}

impl PluginRun {
    /// Runs a plug-in, unless the result of its `last` run is still valid.
    pub async fn renew(last: Option<PluginRun>, plugin: &ExecConfig) -> PluginRun {
        let invocation = json!([plugin, plugin.cluster]);
        if let Some(last) = last.filter(|last| last.invocation == invocation && !last.has_expired())
        {
            return last;
        }

        let command = SecretCommand::new(plugin.command.as_deref().unwrap_or_default());
        debug!(%command, "plug-in for credentials runs");
        let result = timeout(RUN_LIMIT, run(plugin))
            .await
            .unwrap_or_else(|_| Err(ApiError::late(RUN_LIMIT)));
        let result =
            result.map_err(|why| ApiError::new(format!("the plug-in for credentials: {why}")));

        let ended = Instant::now();
        let lifetime = match &result {
            Ok(credential) => credential.lifetime(),
            // A failure is kept only for `MIN_PAUSE`.
            Err(_) => Some(Duration::ZERO),
        };
        let expires = lifetime.and_then(|lifetime| ended.checked_add(lifetime));

        PluginRun { invocation, result, ended, expires }
    }

    /// Whether the plug-in must run again.
    pub fn has_expired(&self) -> bool {
        self.expires.is_some_and(|at| at <= Instant::now()) && self.ended.elapsed() >= MIN_PAUSE
    }

    /// Notes that the API server has refused the credentials of a request that was sent at this time.
    pub fn note_refusal(&mut self, sent: Instant) {
        // A request from before this run had the previous credentials.
        if sent >= self.ended {
            self.expires = Some(sent);
        }
    }

    /// Delays the next run after a failure that requests do not suffer from. A refusal ends the delay.
    pub fn postpone_retry(&mut self) {
        self.expires = Some(self.ended + FALLBACK_PAUSE);
    }

    /// Gives a user the credentials, as if the kubeconfig had them.
    pub fn apply_to(&self, user: &mut AuthInfo) -> Result<(), ApiError> {
        let credential = self.result.clone()?;
        let given = |text: Option<String>| text.filter(|text| !text.is_empty());

        user.token = given(credential.token).map(Into::into);
        if let Some(certificate) = given(credential.client_certificate_data) {
            user.client_certificate_data = Some(BASE64_STANDARD.encode(certificate));
            user.client_key_data =
                credential.client_key_data.map(|key| BASE64_STANDARD.encode(key).into());
        }

        Ok(())
    }
}

impl Credential {
    /// Whether it has a token, or a certificate with its key.
    fn is_complete(&self) -> bool {
        let is_given = |text: &Option<String>| text.as_ref().is_some_and(|text| !text.is_empty());

        is_given(&self.token)
            || (is_given(&self.client_certificate_data) && is_given(&self.client_key_data))
    }

    fn lifetime(&self) -> Option<Duration> {
        let left = self.expiration_timestamp?.duration_since(jiff::Timestamp::now());

        Some(Duration::try_from(left).unwrap_or_default().saturating_sub(MARGIN))
    }
}

async fn run(plugin: &ExecConfig) -> Result<Credential, ApiError> {
    let program = plugin.command.as_deref().ok_or_else(|| ApiError::new("it has no command"))?;

    let hint = plugin.install_hint.as_deref();
    let printed = standard_output(program, command(program, plugin), hint).await?;

    // The parser's error would quote the output, which has the secret.
    match serde_saphyr::from_slice::<Output>(&printed) {
        Ok(output) if output.status.is_complete() => Ok(output.status),
        Ok(_) => Err(ApiError::new("its output has neither a token nor a certificate with a key")),
        Err(_) => Err(ApiError::new("its output is no ExecCredential with a valid status")),
    }
}

/// Runs a program that prints credentials. If it fails, the error quotes only its error output.
pub async fn standard_output(
    program: &str,
    mut command: Command,
    install_hint: Option<&str>,
) -> Result<Vec<u8>, ApiError> {
    let running = os::child::Unguarded::start(&mut command).map_err(|error| {
        let program = SecretCommand::new(program);
        let hint = install_hint.unwrap_or("install it where rutter runs");
        ApiError::new(format!("{program} cannot be started: {error}; {hint}"))
    })?;

    let output = running.output().await.map_err(|error| ApiError::of(&error))?;
    if !output.status.success() {
        let errors = String::from_utf8_lossy(&output.stderr);
        return Err(ApiError::new(format!("{}: {}", output.status, errors.trim())));
    }

    Ok(output.stdout)
}

fn command(program: &str, plugin: &ExecConfig) -> Command {
    let mut request = json!({
        "apiVersion": plugin.api_version,
        "kind": "ExecCredential",
        "spec": { "interactive": false },
    });
    if let Some(cluster) = &plugin.cluster {
        request["spec"]["cluster"] = json!(cluster);
    }

    let variables = plugin.env.iter().flatten();
    let mut command = Command::new(program);
    command
        .args(plugin.args.iter().flatten())
        .envs(variables.filter_map(|variable| variable.get("name").zip(variable.get("value"))))
        .env("KUBERNETES_EXEC_INFO", request.to_string());

    command
}
