//! Runs the plug-in for credentials of a kubeconfig, and keeps its result until that expires or is refused.
//!
//! The library would run it three times for each client, without a time limit, and at every request during the last
//! minute of a token.
//!
//! Source: Kubernetes, "client-go credential plugins".

use super::ApiError;
use base64::prelude::{BASE64_STANDARD, Engine};
use kube::config::{AuthInfo, ExecConfig};
use serde::Deserialize;
use serde_json::{Value, json};
use std::process::Stdio;
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncReadExt};
use tokio::process::Command;
use tokio::time::{Instant, timeout};
use tracing::debug;

/// How long a plug-in may run.
pub const RUN_LIMIT: Duration = Duration::from_secs(30);

/// The shortest time between two runs, for a plug-in that fails or returns credentials that do not work.
const MIN_PAUSE: Duration = Duration::from_secs(5);

/// A credential is replaced this long before it expires, so that it does not expire while a request is in flight.
const MARGIN: Duration = Duration::from_secs(2);

/// The most bytes that are read of each output.
const MAX_OUTPUT: u64 = 1 << 20;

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

        debug!(command = plugin.command, "plug-in for credentials runs");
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
    fn lifetime(&self) -> Option<Duration> {
        let left = self.expiration_timestamp?.duration_since(jiff::Timestamp::now());

        Some(Duration::try_from(left).unwrap_or_default().saturating_sub(MARGIN))
    }
}

async fn run(plugin: &ExecConfig) -> Result<Credential, ApiError> {
    let program = plugin.command.as_deref().ok_or_else(|| ApiError::new("it has no command"))?;

    let mut running =
        os::child::Unguarded::start(&mut command(program, plugin)).map_err(|error| {
            let hint = plugin.install_hint.as_deref().unwrap_or("install it where rutter runs");
            ApiError::new(format!("{program} cannot be started: {error}; {hint}"))
        })?;

    let child = running.child();
    let ended =
        tokio::try_join!(read(child.stdout.take()), read(child.stderr.take()), child.wait());
    let (output, errors, status) = ended.map_err(|error| ApiError::of(&error))?;
    if !status.success() {
        return Err(ApiError::new(format!(
            "{status}: {}",
            String::from_utf8_lossy(&errors).trim()
        )));
    }

    // The parser's error would quote the output, which has the secret.
    match serde_saphyr::from_slice::<Output>(&output) {
        Ok(output) => Ok(output.status),
        Err(_) => Err(ApiError::new("its output is no ExecCredential with a valid status")),
    }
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
        .env("KUBERNETES_EXEC_INFO", request.to_string())
        .stdin(Stdio::null())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped());

    command
}

async fn read(pipe: Option<impl AsyncRead + Unpin>) -> std::io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    pipe.expect("both outputs are pipes").take(MAX_OUTPUT).read_to_end(&mut bytes).await?;

    Ok(bytes)
}
