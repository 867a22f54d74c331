//! Sends the requests of all sources and sinks that reach a cluster in the same way.
//!
//! They share the connections, the credentials of a plug-in, and the pauses that the API server asks for.

use super::failure::{ApiError, MAX_RETRY_AFTER};
use super::plugin::{PluginRun, RUN_LIMIT};
use super::provider;
use crate::connection::Connection;
use algorithms::sync::lock;
use http::header::{AUTHORIZATION, RETRY_AFTER};
use http::{HeaderValue, Request, Response, StatusCode};
use kube::client::{Body, ClientBuilder};
use kube::config::ExecConfig;
use kube::{Client, Config};
use rutter_core::{FindingKind, Reporter};
use serde_json::json;
use std::sync::Arc;
use std::time::{Duration, SystemTime};
use tokio::sync::Mutex;
use tokio::time::{Instant, sleep_until, timeout};
use tower::BoxError;
use tower::util::MapRequestLayer;
use tracing::{debug, warn};

/// How long it may take to open a connection.
const CONNECT_LIMIT: Duration = Duration::from_secs(10);

/// A new handle reuses the shared client if that is at most this old. The readers of all namespaces tend to fail and
/// reconnect together, and one new client is enough for all of them.
const FRESH: Duration = Duration::from_millis(400);

/// A request waits at most this long for the end of a pause. It is below the time limits of all callers, which would
/// otherwise report that the API server does not respond.
const MAX_SILENT_WAIT: Duration = Duration::from_secs(3);

/// Beyond this number of clusters, those without a handle are forgotten.
const MAX_REMEMBERED: usize = 256;

/// Clusters outlive their handles, so that neither a retry nor a reload runs a plug-in again.
static CLUSTERS: std::sync::Mutex<Vec<Arc<Cluster>>> = std::sync::Mutex::new(Vec::new());

/// An API server, with the credentials for it.
pub struct Cluster {
    connection: Connection,
    state: Arc<Mutex<State>>,
}

struct State {
    client: Option<Client>,
    connected: Instant,
    plugin: Option<PluginRun>,
    /// No request is sent before this time.
    paused_until: Instant,
    has_warned_of_clear_text: bool,
    clear_text: Reporter,
}

impl Cluster {
    /// Returns the shared cluster for these connection settings, and creates it at the first use.
    pub fn behind(connection: &Connection) -> Arc<Cluster> {
        let mut clusters = lock(&CLUSTERS);
        if let Some(known) = clusters.iter().find(|known| known.connection == *connection) {
            return Arc::clone(known);
        }

        if clusters.len() >= MAX_REMEMBERED {
            clusters.retain(|cluster| Arc::strong_count(cluster) > 1);
        }

        let now = Instant::now();
        let state = State {
            client: None,
            connected: now,
            plugin: None,
            paused_until: now,
            has_warned_of_clear_text: false,
            clear_text: Reporter::new(),
        };
        let cluster = Arc::new(Cluster {
            connection: connection.clone(),
            state: Arc::new(Mutex::new(state)),
        });
        clusters.push(Arc::clone(&cluster));

        cluster
    }

    /// Returns a handle: a client that forwards its requests to the shared client. It therefore keeps working when the
    /// shared client is replaced for new credentials.
    pub async fn handle(self: Arc<Self>) -> Result<Client, ApiError> {
        let shared = self.shared_client(FRESH).await?;
        let service = tower::service_fn(move |request| Arc::clone(&self).send(request));

        Ok(Client::new(service, shared.default_namespace()))
    }

    /// Sends a request, and records a new pause or a refusal of the credentials. It waits for the end of a short pause,
    /// and fails at once during a long one.
    async fn send(self: Arc<Self>, request: Request<Body>) -> Result<Response<Body>, BoxError> {
        let paused_until = self.state.lock().await.paused_until;
        let remaining = paused_until.saturating_duration_since(Instant::now());
        if remaining > MAX_SILENT_WAIT {
            return Err(ApiError::paused(remaining).into());
        }
        if !remaining.is_zero() {
            sleep_until(paused_until).await;
        }

        let client = self.shared_client(Duration::MAX).await?;
        let sent = Instant::now();
        let response = client.send(request).await?;

        if let Some(pause) = requested_pause(&response) {
            debug!(status = %response.status(), ?pause, "API server asks for a back-off");
            let mut state = self.state.lock().await;
            state.paused_until = state.paused_until.max(Instant::now() + pause);
        }

        if response.status() == StatusCode::UNAUTHORIZED
            && let Some(plugin) = &mut self.state.lock().await.plugin
        {
            plugin.note_refusal(sent);
        }

        Ok(response)
    }

    /// The shared client. It is replaced first if it is older than `max_age`, or if its credentials have expired.
    async fn shared_client(&self, max_age: Duration) -> Result<Client, ApiError> {
        let mut state = Arc::clone(&self.state).lock_owned().await;

        let has_expired = state.plugin.as_ref().is_some_and(PluginRun::has_expired);
        if let Some(client) = &state.client
            && !has_expired
            && state.connected.elapsed() <= max_age
        {
            return Ok(client.clone());
        }

        // In a task of its own, a slow plug-in reaches its end even if the request that needed it has timed out.
        let connection = self.connection.clone();
        let connecting = tokio::spawn(async move { state.connect(connection).await });
        connecting.await.map_err(|error| ApiError::of(&error))?
    }
}

impl State {
    /// Reads the configuration again, and replaces the client.
    async fn connect(&mut self, connection: Connection) -> Result<Client, ApiError> {
        let mut config = blocking(move || connection.config()).await?;

        // If a program for credentials fails, requests must report that instead of using the old credentials.
        if config.auth_info.auth_provider.is_some() {
            self.client = None;
            provider::resolve(&mut config.auth_info).await?;
        }

        // As in kubectl, a token or password in the file comes before a plug-in.
        let user = &mut config.auth_info;
        let has_credentials =
            user.token.is_some() || user.token_file.is_some() || user.password.is_some();
        match user.exec.take() {
            Some(plugin) if !has_credentials => {
                self.client = None;
                self.apply_plugin(&plugin, &mut config).await?;
            }
            _ => self.plugin = None,
        }

        // kubectl sends no credentials over plain HTTP. Released versions of rutter do, and a proxy may need them.
        if !self.has_warned_of_clear_text && exposes_credentials(&config) {
            self.has_warned_of_clear_text = true;
            warn!(
                host = config.cluster_url.host(),
                "credentials for Kubernetes are sent in clear text; use https:// or remove them"
            );
        }

        self.clear_text.set(exposes_credentials(&config).then(|| {
            FindingKind::SecretExposed
                .finding("credentials for Kubernetes are sent in clear text")
                .with_remedy("use https:// for the API server, or remove the credentials")
        }));

        let client = blocking(move || build(config)).await?;
        self.client = Some(client.clone());
        self.connected = Instant::now();

        Ok(client)
    }

    /// Adds the credentials of a plug-in to the configuration.
    ///
    /// kubectl skips the plug-in of a user with a client certificate. Released versions of rutter run it, and its token
    /// may be the only credential that works. So it runs, but such a user does not depend on its success.
    async fn apply_plugin(
        &mut self,
        plugin: &ExecConfig,
        config: &mut Config,
    ) -> Result<(), ApiError> {
        let user = &mut config.auth_info;
        let has_certificate =
            user.client_certificate.is_some() || user.client_certificate_data.is_some();

        let renewed = PluginRun::renew(self.plugin.take(), plugin).await;
        let run = self.plugin.insert(renewed);

        match run.apply_to(user) {
            Err(failure) if has_certificate => {
                debug!(%failure, "client certificate is used without the plug-in");
                run.postpone_retry();
                Ok(())
            }
            applied => applied,
        }
    }
}

/// Whether requests carry a token or a password without TLS.
pub(super) fn exposes_credentials(config: &Config) -> bool {
    let user = &config.auth_info;
    let has_secret = user.token.is_some()
        || user.token_file.is_some()
        || user.password.is_some()
        || user.auth_provider.is_some();

    has_secret && config.cluster_url.scheme_str() == Some("http")
}

/// Runs a step that reads files, or runs the command of an `auth-provider`.
async fn blocking<T: Send + 'static>(
    step: impl FnOnce() -> Result<T, ApiError> + Send + 'static,
) -> Result<T, ApiError> {
    match timeout(RUN_LIMIT, tokio::task::spawn_blocking(step)).await {
        Ok(ended) => ended.map_err(|error| ApiError::of(&error))?,
        Err(_) => Err(ApiError::new(format!("the credentials were not read within {RUN_LIMIT:?}"))),
    }
}

/// The time that an overloaded server names in `Retry-After`, as seconds or as a date.
fn requested_pause(response: &Response<Body>) -> Option<Duration> {
    let status = response.status();
    if status != StatusCode::TOO_MANY_REQUESTS && !status.is_server_error() {
        return None;
    }

    let text = response.headers().get(RETRY_AFTER)?.to_str().ok()?;
    let pause = match text.parse() {
        Ok(seconds) => Duration::from_secs(seconds),
        Err(_) => httpdate::parse_http_date(text).ok()?.duration_since(SystemTime::now()).ok()?,
    };

    Some(pause.min(MAX_RETRY_AFTER))
}

/// Builds a client that does not retry, and that reads its token file for each request.
fn build(mut config: Config) -> Result<Client, ApiError> {
    config.connect_timeout = Some(CONNECT_LIMIT);
    config.default_retry = false;
    super::identity::load(&mut config.auth_info)?;

    // We set the header ourselves. `kube` would cache a token file for a minute, and panics at a token that is not a
    // valid header value.
    let user = json!(config.auth_info);
    let token = user["token"].as_str();
    let file = config.auth_info.token_file.take();
    let mut header = match (&file, token) {
        (Some(path), _) => bearer_in_file(path)?,
        (None, Some(token)) => {
            bearer(token).map_err(|why| ApiError::new(format!("the token: {why}")))?
        }
        (None, None) => return Ok(Client::try_from(config)?),
    };
    config.auth_info.token = None;

    let authorize = move |mut request: Request<Body>| {
        // While the file is being replaced, the last token is used.
        if let Some(Ok(newest)) = file.as_deref().map(bearer_in_file) {
            header = newest;
        }

        request.headers_mut().insert(AUTHORIZATION, header.clone());
        request
    };

    Ok(ClientBuilder::try_from(config)?.with_layer(&MapRequestLayer::new(authorize)).build())
}

fn bearer_in_file(path: &str) -> Result<HeaderValue, ApiError> {
    let failure =
        |why: &dyn std::fmt::Display| ApiError::new(format!("the token in {path}: {why}"));

    let bytes = std::fs::read(path).map_err(|error| failure(&error))?;
    let text = algorithms::text::decode(&bytes).map_err(|error| failure(&error))?;

    bearer(&text).map_err(|why| failure(&why))
}

fn bearer(token: &str) -> Result<HeaderValue, &'static str> {
    let token = token.trim();
    if token.is_empty() {
        return Err("it is empty");
    }

    let mut header =
        HeaderValue::try_from(format!("Bearer {token}")).map_err(|_| "it is not one line")?;
    header.set_sensitive(true);

    Ok(header)
}
