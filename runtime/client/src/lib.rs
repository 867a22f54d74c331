//! What all commands share: the HTTP client, flags, output and signals.
//!
//! Each request has a timeout and, by default, its own connection; redirects are followed.

pub mod absence;
pub mod child;
mod connect;
pub mod credentials;
mod error;
pub mod failure;
pub mod flags;
pub mod watch;

mod idle;
pub mod output;
mod query;
mod redirect;
mod response;
pub mod signals;
pub mod status;
mod tls;
mod token;
mod transport;

pub use error::{ClientError, KnownCause, SetupError};
pub use query::{Query, path};
use response::ResponseStream;
pub use response::{Response, Typed};
pub use tls::Tls;
pub use transport::Transport;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use connect::SendError;
use credentials::{Command, Credentials, Dialer, Opened, SavedToken};
use failure::CommandFailure;
use http::header::{ACCEPT, AUTHORIZATION, CONTENT_TYPE, HOST, HeaderValue, USER_AGENT};
use http::{Method, Request, StatusCode};
use http_body_util::Full;
use idle::{Connection, Idle, Reuse};
use net::redirect::MAX_REDIRECTS;
use redirect::Target;
use serde::de::DeserializeOwned;
use serde_json::Value;
use std::sync::{Arc, Once};
use std::time::{Duration, Instant};
use token::Token;
use tokio::time::timeout;

/// The timeout for opening a connection.
const DIAL_TIMEOUT: Duration = Duration::from_secs(30);

/// The header that requests, and returns, why a response may be incomplete.
const HIDDEN: &str = "x-rutter-hidden";

/// The agent's address, and what is sent with each request.
#[derive(Clone)]
pub struct Settings {
    /// The agent's address.
    pub transport: Transport,
    /// The token for `X-Consul-Token`.
    pub token: Option<String>,
    /// User and password for a proxy in front of the agent.
    pub auth: Option<(String, String)>,
    /// The query parameter `ns`.
    pub namespace: Option<String>,
    /// The query parameter `partition`.
    pub partition: Option<String>,
    /// The TLS settings, used for `https` only.
    pub tls: Tls,
}

/// An HTTP client for one agent.
pub struct Client {
    settings: Settings,
    /// Where the token of each request comes from. It takes the place of the token in the settings.
    token: Token,
    /// A second token, which may learn why the first is refused.
    explain_token: Token,
    /// Recognises the nodes of the clusters for which the user has saved credentials, if there are any.
    dialer: Option<Arc<Dialer>>,
    config: Option<tls::Config>,
    idle: Option<Arc<Idle>>,
    /// A command says only once that its results may be incomplete.
    noted: Once,
    /// A further header with a secret, which is sent wherever the token is.
    secret: Option<(&'static str, HeaderValue)>,
    /// Whether a command's flags have made this client, and name an address on this machine.
    is_for_local_agent: bool,
}

impl Client {
    /// Creates a client and reads its certificate files.
    pub fn new(mut settings: Settings) -> Result<Client, SetupError> {
        let config = match settings.transport.is_encrypted() {
            true => Some(tls::Config::read(&settings.tls).map_err(SetupError::Tls)?),
            false => None,
        };
        let token = settings.token.take().map_or(Token::Anonymous, Token::Fixed);

        Ok(Client {
            settings,
            token,
            explain_token: Token::Anonymous,
            dialer: None,
            config,
            idle: None,
            noted: Once::new(),
            secret: None,
            is_for_local_agent: false,
        })
    }

    /// Makes the client reuse connections. Thousands of requests would otherwise use up the local ports.
    pub fn reusing_connections(self) -> Client {
        Client { idle: Some(Arc::new(Idle::new(Reuse::Briefly))), ..self }
    }

    /// Makes the client keep one connection, for a command that runs for days.
    ///
    /// The agent may close it just as a request is sent, so the caller must retry after [`ClientError::NoResponse`].
    pub fn keeping_connection(self) -> Client {
        Client { idle: Some(Arc::new(Idle::new(Reuse::Lastingly))), ..self }
    }

    fn keeps_connection(&self) -> bool {
        self.idle.as_ref().is_some_and(|idle| idle.reuse == Reuse::Lastingly)
    }

    /// Makes the client send a secret in a header of this name. Like the token, it follows no redirect to another host.
    pub fn with_secret(self, header: &'static str, secret: &str) -> Result<Client, SetupError> {
        let value = secret_header(secret, "secret").map_err(SetupError::Secret)?;
        Ok(Client { secret: Some((header, value)), ..self })
    }

    /// A client for the same agent that sends another token, and prints no notices. It shares the kept connections.
    pub fn with_token(&self, secret: &str) -> Client {
        let client = Client {
            settings: self.settings.clone(),
            token: Token::Fixed(secret.to_owned()),
            explain_token: Token::Anonymous,
            dialer: self.dialer.clone(),
            config: self.config.clone(),
            idle: self.idle.clone(),
            noted: Once::new(),
            secret: None,
            is_for_local_agent: self.is_for_local_agent,
        };

        client.without_notice()
    }

    /// For a command whose own output says that results may be hidden.
    pub fn without_notice(self) -> Client {
        self.noted.call_once(|| {});
        self
    }

    /// Sends a request; a status other than 2xx is an error.
    pub async fn request(
        &self,
        method: Method,
        path: &str,
        query: &Query,
        body: impl Into<Bytes>,
    ) -> Result<Response, ClientError> {
        let response = self.send(method, path, query, body.into()).await?;
        if response.status.is_success() { Ok(response) } else { Err(response.status_error()) }
    }

    /// The agent's URL without a path; empty for a Unix socket.
    pub fn url(&self) -> String {
        let reached = self.dialer.as_deref().and_then(Dialer::reached_address);

        match reached.as_ref().unwrap_or(&self.settings.transport) {
            Transport::Unix(_) => String::new(),
            tcp @ Transport::Tcp { .. } => tcp.url(""),
        }
    }

    /// Sends a GET request.
    pub async fn get(&self, path: &str, query: &Query) -> Result<Response, ClientError> {
        self.request(Method::GET, path, query, Bytes::new()).await
    }

    /// Sends a GET request and parses the body.
    pub async fn get_json(&self, path: &str, query: &Query) -> Result<Value, ClientError> {
        self.get(path, query).await?.json()
    }

    /// Sends a GET request to our own API, and parses the body as a type of the crate `api`.
    pub async fn get_typed<T: DeserializeOwned>(
        &self,
        path: &str,
        query: &Query,
    ) -> Result<Typed<T>, ClientError> {
        self.get(path, query).await?.typed()
    }

    /// Like [`Client::get`], for a body that is read while it arrives.
    pub async fn get_stream(
        &self,
        path: &str,
        query: &Query,
    ) -> Result<ResponseStream, ClientError> {
        let response = self.begin(Method::GET, path, query, Bytes::new()).await?;
        if !response.status.is_success() {
            let refusal = response.read_all().await?;
            self.explain_refusal(path, &refusal);
            return Err(refusal.status_error());
        }
        Ok(response)
    }

    /// Sends a GET request; `None` for 404.
    pub async fn find(&self, path: &str, query: &Query) -> Result<Option<Response>, ClientError> {
        let response = self.send(Method::GET, path, query, Bytes::new()).await?;
        match response.status {
            StatusCode::NOT_FOUND => Ok(None),
            status if status.is_success() => Ok(Some(response)),
            _ => Err(response.status_error()),
        }
    }

    /// Sends a GET request and parses the body; `None` for 404.
    pub async fn find_json(&self, path: &str, query: &Query) -> Result<Option<Value>, ClientError> {
        self.find(path, query).await?.map(|response| response.json()).transpose()
    }

    /// Sends a PUT request.
    pub async fn put(
        &self,
        path: &str,
        query: &Query,
        body: impl Into<Bytes>,
    ) -> Result<Response, ClientError> {
        self.request(Method::PUT, path, query, body).await
    }

    /// Whether requests carry a token.
    pub fn has_token(&self) -> bool {
        self.token().is_some_and(|token| !token.is_empty())
    }

    /// The token that the next request carries. A saved token is only known after the first response.
    pub fn token(&self) -> Option<String> {
        self.token.secret(self.recognised_cluster().as_deref())
    }

    /// Whether the user has named no token, and a saved one is sent. That is known after the first response.
    pub fn uses_saved_token(&self) -> bool {
        matches!(self.token, Token::Saved) && self.has_token()
    }

    /// Whether the user has named no agent and this machine has none, so that any saved server may get a request.
    pub fn is_on_laptop(&self) -> bool {
        self.dialer.as_deref().is_some_and(Dialer::uses_servers)
    }

    fn recognised_cluster(&self) -> Option<Arc<Credentials>> {
        self.dialer.as_ref()?.recognised_cluster()
    }

    /// Reports an unreachable agent or an unknown token, as Consul's commands do first. Needs no permission.
    pub async fn check_agent(&self) -> Result<(), CommandFailure> {
        match self.get("/v1/agent/self", &Query::new()).await {
            Err(error) if !error.lacks_agent_read() => {
                Err(format!("cannot query the agent: {error}").into())
            }
            _ => Ok(()),
        }
    }

    /// The agent's node and datacenter, for a token that may read the agent or any service, node or key.
    pub async fn identity(&self) -> Result<[String; 2], ClientError> {
        match self.get_json("/v1/agent/self", &Query::new()).await {
            Ok(agent) => Ok(["NodeName", "Datacenter"]
                .map(|key| output::text(&agent["Config"][key]).to_owned())),
            Err(error) if error.lacks_agent_read() => {
                let query = Query::new().with_flag("identity", true);
                let rows = match self.get("/v1/rutter/rows", &query).await {
                    // The first refusal would make a passing trouble look like a missing permission.
                    Err(trouble) if trouble.is_transient() => return Err(trouble),
                    result => result.ok(),
                };

                let header = |name| Some(rows.as_ref()?.header(name)?.to_owned());
                header("x-rutter-node")
                    .zip(header("x-rutter-datacenter"))
                    .map(Into::into)
                    .ok_or(error)
            }
            Err(error) => Err(error),
        }
    }

    /// Sends a request and returns the response, whatever its status.
    pub async fn send(
        &self,
        method: Method,
        path: &str,
        query: &Query,
        body: Bytes,
    ) -> Result<Response, ClientError> {
        let mut stream = self.begin(method, path, query, body).await?;
        let response = stream.read_to_end().await?;
        self.explain_refusal(path, &response);

        if let Some(idle) = &self.idle {
            idle.keep(stream.connection, &response.headers);
        }
        Ok(response)
    }

    fn explain_refusal(&self, path: &str, response: &Response) {
        if response.status == StatusCode::FORBIDDEN
            && self.uses_saved_token()
            && let Some(dialer) = &self.dialer
        {
            dialer.command().note_refusal(path, &response.body);
        }
    }

    /// Sends a request and returns once the response's headers have come, whatever its status.
    pub async fn begin(
        &self,
        method: Method,
        path: &str,
        query: &Query,
        body: Bytes,
    ) -> Result<ResponseStream, ClientError> {
        let limit = query.timeout();
        let mut query = query.clone();
        let Settings { namespace, partition, .. } = &self.settings;
        query.add_some("ns", namespace.as_deref());
        query.add_some("partition", partition.as_deref());
        // The path may have parameters already.
        let text = query.text().replacen('?', if path.contains('?') { "&" } else { "?" }, 1);
        let mut target = self.settings.transport.target(&format!("{path}{text}"));
        let mut is_sent = false;
        let sending = self.follow(method.clone(), &mut target, &mut is_sent, body);
        let result = match timeout(limit, sending).await {
            Ok(result) => result,
            Err(_) => Err("net/http: timeout awaiting response headers".to_owned().into()),
        };
        if self.is_for_local_agent {
            absence::record(!is_sent && matches!(result, Err(SendError::NotConnected(_))));
        }
        if let Some(notice) =
            result.as_ref().ok().and_then(|it| it.headers.get(HIDDEN)?.to_str().ok())
        {
            self.noted.call_once(|| output::eprint(&format!("Note: {notice}")));
        }
        result.map_err(|error| {
            let text = format!("{} \"{}\": {error}", go_name(&method), target.url());

            match error {
                SendError::Overloaded(status) => {
                    ClientError::ErrorStatus { code: status.as_u16(), body: error.to_string() }
                }
                // This caller retries, and must not conclude that no agent runs.
                SendError::Closed(_) if self.keeps_connection() => {
                    ClientError::NoResponse(format!("{text}; the agent is overloaded or stops"))
                }
                _ if is_sent => ClientError::NoResponse(text),
                _ => ClientError::Unreachable(text),
            }
        })
    }

    /// Sends a request and follows redirects. `target` is updated to the last URL requested, for error messages.
    async fn follow(
        &self,
        mut method: Method,
        target: &mut Target,
        is_sent: &mut bool,
        mut body: Bytes,
    ) -> Result<ResponseStream, SendError> {
        for _ in 0..=MAX_REDIRECTS {
            let response = self.exchange(method.clone(), target, is_sent, body.clone()).await?;
            let next = redirect::next(target, &method, response.status, &response.headers)?;
            let Some((to, by, repeats)) = next else { return Ok(response) };
            *target = to;
            method = by;
            if !repeats {
                body = Bytes::new();
            }
        }
        Err(format!("stopped after {MAX_REDIRECTS} redirects").into())
    }

    async fn kept_connection(&self, to: &Target) -> Option<Connection> {
        let connection = self.idle.as_ref()?.take(&to.transport).await?;

        match (&self.dialer, &connection.credentials) {
            (Some(dialer), Some(credentials)) if !dialer.are_current(credentials) => None,
            _ => Some(connection),
        }
    }

    async fn connect(&self, to: &Target) -> Result<Connection, SendError> {
        let read;
        let config = match &self.config {
            // This client outlives its certificate. While the files are being replaced, the first ones must do.
            Some(first) if self.keeps_connection() && self.settings.tls.is_renewable() => {
                read = tls::Config::read(&self.settings.tls).unwrap_or_else(|_| first.clone());
                Some(&read)
            }
            Some(config) => Some(config),
            None if to.transport.is_encrypted() => {
                read = tls::Config::read(&self.settings.tls)?;
                Some(&read)
            }
            None => None,
        };
        let config = if to.transport.is_encrypted() { config } else { None };

        let token = match self.token {
            Token::Saved => SavedToken::InUse,
            _ => SavedToken::Unused,
        };
        let opening = async {
            match &self.dialer {
                Some(dialer) if dialer.handles(&to.transport) => dialer.open(config, token).await,
                _ => connect::open(&to.transport, config).await.map(Opened::foreign),
            }
        };
        let Ok(opened) = timeout(DIAL_TIMEOUT, opening).await else {
            return Err(format!("{}: i/o timeout", to.transport.dial_text()).into());
        };
        let Opened { stream, credentials, server } = opened?;

        let handshake = net::client::connection::handshake(stream, true).await;
        let (sender, task) = handshake.map_err(|error| connect::go_message(&error))?;

        let opened = Instant::now();
        Ok(Connection { to: to.transport.clone(), credentials, server, opened, sender, task })
    }

    async fn exchange(
        &self,
        method: Method,
        to: &Target,
        is_sent: &mut bool,
        body: Bytes,
    ) -> Result<ResponseStream, SendError> {
        let mut connection = match self.kept_connection(to).await {
            Some(connection) => connection,
            None => self.connect(to).await?,
        };
        if let (Some(dialer), Some(cluster), Some(server)) =
            (&self.dialer, &connection.credentials, &connection.server)
            && credentials::is_write(&method, &to.path)
        {
            dialer.refuse_ambiguous_write(server).await?;
            dialer.command().note_write(&to.path, cluster, server);
        }

        let request = self.build_request(method, to, connection.credentials.as_deref(), body)?;
        *is_sent = true;
        match connection.sender.send_request(request).await {
            Ok(response) => {
                let (head, body) = response.into_parts();
                let status = head.status;
                let headers = head.headers;

                if status == StatusCode::FORBIDDEN
                    && let (Token::Saved, Some(dialer)) = (&self.token, &self.dialer)
                {
                    dialer.explain_withheld_token();
                }

                Ok(ResponseStream { status, headers, body, connection })
            }
            // The connection's error is more specific than the request's.
            Err(error) => match connection.task.await {
                Ok(Err(cause)) => Err(connect::go_message(&cause).into()),
                _ => Err(connect::go_message(&error).into()),
            },
        }
    }

    fn build_request(
        &self,
        method: Method,
        to: &Target,
        saved: Option<&Credentials>,
        body: Bytes,
    ) -> Result<Request<Full<Bytes>>, String> {
        let builder = Request::builder().method(method).uri(&to.path);
        let builder = builder
            .header(HOST, to.transport.host_header())
            .header(USER_AGENT, concat!("rutter/", env!("CARGO_PKG_VERSION")))
            .header(HIDDEN, "report")
            .header(ACCEPT, "*/*");
        let mut request = builder.body(Full::new(body)).map_err(|error| error.to_string())?;
        let headers = request.headers_mut();
        headers.insert(CONTENT_TYPE, HeaderValue::from_static("application/octet-stream"));
        if self.keeps_connection() {
            headers.insert(net::http::WANTS_TO_STAY, HeaderValue::from_static("1"));
        }
        if to.is_trusted
            && let Some(token) = self.token.secret(saved)
        {
            headers.insert("x-consul-token", secret_header(&token, "token")?);
            if let Some(other) = self.explain_token.secret(saved).filter(|other| *other != token) {
                headers.insert("x-rutter-explain-token", secret_header(&other, "token")?);
            }
        }
        if let Some((name, secret)) = &self.secret
            && to.is_trusted
        {
            headers.insert(*name, secret.clone());
        }
        if to.is_trusted
            && let Some((user, password)) = &self.settings.auth
        {
            let basic = format!("Basic {}", STANDARD.encode(format!("{user}:{password}")));
            headers.insert(AUTHORIZATION, secret_header(&basic, "CONSUL_HTTP_AUTH")?);
        }
        Ok(request)
    }
}

fn secret_header(text: &str, what: &str) -> Result<HeaderValue, String> {
    net::secret::header_value(text)
        .map_err(|_| format!("the {what} contains characters that are not allowed in a header"))
}

/// The method as Go's client prints it: `Get`.
fn go_name(method: &Method) -> String {
    let lower = method.as_str().to_ascii_lowercase();
    let (first, rest) = lower.split_at(1);
    format!("{}{rest}", first.to_ascii_uppercase())
}

/// Runs a command's requests to completion.
pub fn run<T>(
    requests: impl Future<Output = Result<T, CommandFailure>>,
) -> Result<T, CommandFailure> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let runtime = runtime.map_err(|error| format!("cannot start: {error}"))?;
    let result = runtime.block_on(requests);
    runtime.block_on(Command::of_process().await_refresh());

    // Does not wait for blocking tasks, such as a DNS lookup or a read of stdin.
    runtime.shutdown_background();
    result
}

#[cfg(test)]
mod tests;
