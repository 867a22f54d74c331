//! What the sources of orchestrators have in common: several servers, of which any may answer, a login and TLS.
//!
//! A request goes to the server that answered last. If that fails, the others are tried in the order of the
//! configuration. Credentials are read from their files at each login, so that they can be replaced at any time.

mod dcos;
mod login;

pub use algorithms::Backoff;
pub use login::Account;

use crate::deadline::Deadline;
use gocompat::settings::{ConfigError, Key, Reach, Settings};
use http::StatusCode;
use http::header::AUTHORIZATION;
use login::Login;
use net::client::{Client, ClientError, Request, Response};
use net::secret::{Echoes, SecretUrl, UrlText};
use net::tls::{self, Trust};
use rutter_core::Finding;
use std::path::PathBuf;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use url::Url;

const USER: Key = Key::text_or("user", "the user of HTTP basic authentication", "");
const PASSWORD_FILE: Key =
    Key::text_or("password_file", "the file with that user's password", "").with_reach(Reach::File);
const DCOS_CREDENTIALS_FILE: Key = Key::text_or(
    "dcos_credentials_file",
    "the JSON file of a DC/OS service account, instead of a user",
    "",
)
.with_reach(Reach::File);
const CA_FILE: Key = Key::text_or(
    "ca_file",
    "the PEM file of the CAs whose certificates are accepted instead of the system's",
    "",
)
.with_reach(Reach::File);
const INSECURE: Key = Key::truth("insecure", "whether any certificate is accepted", false);

/// How often everything is read although no change was reported.
pub const RESYNC: Key = Key::duration(
    "resync",
    "how often everything is read although no change was reported",
    Duration::from_secs(60),
    Duration::from_secs(5),
    Duration::from_secs(3600),
);

/// How long the instances of such a source stay healthy while no node reads it.
pub const STALE_AFTER: Key = Key::duration(
    "stale_after",
    "how long after an overdue read the instances become critical, or 0 for never",
    Duration::ZERO,
    Duration::ZERO,
    Duration::from_secs(86_400),
);

/// The keys of a source that reads servers, beside those that name the servers.
pub const KEYS: [Key; 6] = [USER, PASSWORD_FILE, DCOS_CREDENTIALS_FILE, CA_FILE, INSECURE, RESYNC];

/// The most bytes of an error's body that are read, and shown to the operator.
const ERROR_BODY: usize = 64 << 10;
const SHOWN_BODY: usize = 200;

/// The servers of one source. Clones share the login.
#[derive(Clone)]
pub struct Upstream {
    servers: Arc<[Url]>,
    /// The position of the server that answered last.
    preferred: Arc<AtomicUsize>,
    access: Arc<Access>,
}

/// How the servers are accessed.
struct Access {
    ca_file: Option<PathBuf>,
    is_insecure: bool,
    /// Made at the first request, because it reads a file.
    client: OnceLock<Client>,
    login: Login,
}

/// Why no server answered as it should.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum UpstreamError {
    /// No response, or an incomplete one.
    #[error(transparent)]
    Client(#[from] ClientError),
    /// The response is an error.
    #[error("{url}: {status}{body}")]
    Status {
        /// The requested URL.
        url: SecretUrl,
        /// The status.
        status: StatusCode,
        /// The beginning of the body, after a colon.
        body: String,
    },
    /// The file with the accepted authorities cannot be used.
    #[error("ca_file: {0}")]
    Authorities(String),
    /// A file with credentials cannot be used, or the login server rejects them.
    #[error("{0}")]
    Login(String),
    /// None of several servers answered as it should; the error of each.
    #[error("{}", .0.iter().map(ToString::to_string).collect::<Vec<_>>().join("; "))]
    Each(Vec<UpstreamError>),
}

impl UpstreamError {
    /// Whether the server responded that there is no such object.
    pub fn is_not_found(&self) -> bool {
        matches!(self, UpstreamError::Status { status: StatusCode::NOT_FOUND, .. })
    }

    /// The errors of several servers as one. The same error of two servers is named once.
    pub fn of_each(errors: Vec<UpstreamError>) -> UpstreamError {
        let mut different: Vec<UpstreamError> = Vec::new();
        for error in errors {
            if !different.contains(&error) {
                different.push(error);
            }
        }
        match different.len() {
            1 => different.remove(0),
            _ => UpstreamError::Each(different),
        }
    }

    /// What is wrong in general; of several errors, that of the first one.
    fn cause(&self) -> &'static str {
        match self {
            UpstreamError::Client(ClientError::Elsewhere { .. }) => "server redirects elsewhere",
            UpstreamError::Client(_) => "server cannot be read",
            UpstreamError::Status { status, .. } if is_denied(*status) => "server denies access",
            UpstreamError::Status { .. } => "server returns an error",
            UpstreamError::Authorities(_) => "authorities cannot be read",
            UpstreamError::Login(_) => "login failed",
            UpstreamError::Each(errors) => {
                errors.first().map_or("there is no server", UpstreamError::cause)
            }
        }
    }

    /// Whether the server rejects the request, so that it is useless to repeat it.
    pub fn is_refusal(&self) -> bool {
        matches!(self, UpstreamError::Status { status, .. } if status.is_client_error() && !matches!(status.as_u16(), 408 | 429))
    }
}

impl From<UpstreamError> for Finding {
    fn from(error: UpstreamError) -> Finding {
        Finding::failure(error.cause(), error.to_string())
    }
}

impl Upstream {
    /// The servers with these URLs, accessed as the block says.
    pub fn new(settings: &Settings, servers: &[Url]) -> Upstream {
        let path =
            |key| Some(settings.text(key)).filter(|text| !text.is_empty()).map(PathBuf::from);
        let user = settings.text(&USER).to_owned();
        let access = Access {
            ca_file: path(&CA_FILE),
            is_insecure: settings.truth(&INSECURE),
            client: OnceLock::new(),
            login: Login::new(user, path(&PASSWORD_FILE), path(&DCOS_CREDENTIALS_FILE)),
        };
        Upstream { servers: servers.into(), preferred: Arc::default(), access: Arc::new(access) }
    }

    /// The servers with these URLs, for a command. Without a file of authorities, any certificate is accepted.
    pub fn with_account(servers: &[Url], account: Account, ca_file: Option<PathBuf>) -> Upstream {
        let is_insecure = ca_file.is_none();
        let login = Login::with(account);
        let access = Access { ca_file, is_insecure, client: OnceLock::new(), login };
        Upstream { servers: servers.into(), preferred: Arc::default(), access: Arc::new(access) }
    }

    /// Other servers with the same access.
    pub fn with_servers(&self, servers: &[Url]) -> Upstream {
        let servers = servers.into();
        let access = Arc::clone(&self.access);
        Upstream { servers, preferred: Arc::default(), access }
    }

    /// A server that is not configured. It is accessed in the same way, but gets no credentials.
    pub fn without_login(&self, server: Url) -> Upstream {
        let access = Access {
            ca_file: self.access.ca_file.clone(),
            is_insecure: self.access.is_insecure,
            client: OnceLock::new(),
            login: Login::with(Account::None),
        };
        let access = Arc::new(access);
        Upstream { servers: [server].into(), preferred: Arc::default(), access }
    }

    /// Only the server that calls itself `url`; `None` if it is none of these.
    pub async fn only(&self, url: Url) -> Option<Upstream> {
        let client = self.access.client().ok()?.for_servers(&self.servers);
        let server = client.own(url).await?;
        Some(self.with_servers(&[server]))
    }

    /// Reads `path`, which may have a query, from the first server that returns all of it in time. Returns its URL and
    /// its body, of at most `largest` bytes.
    pub async fn read(
        &self,
        path: &str,
        largest: usize,
        deadline: &Deadline,
    ) -> Result<(SecretUrl, Vec<u8>), UpstreamError> {
        let limits = deadline.limits();
        let read = |url| {
            deadline.measure(async move {
                let mut response = self.send_to(Request { limits, ..Request::get(url) }).await?;
                Ok((response.url, response.body.read(largest).await?))
            })
        };
        self.first(path, read).await
    }

    /// Sends a request for `path` to one server after the other, until one returns success.
    ///
    /// An error of the request itself, such as a missing object, is returned at once: another server would
    /// respond the same. If all servers fail, the error names each.
    pub async fn send(
        &self,
        path: &str,
        request: impl Fn(Url) -> Request,
    ) -> Result<Response, UpstreamError> {
        self.first(path, |url| self.send_to(request(url))).await
    }

    async fn first<T, F: Future<Output = Result<T, UpstreamError>>>(
        &self,
        path: &str,
        attempt: impl Fn(Url) -> F,
    ) -> Result<T, UpstreamError> {
        let mut errors = Vec::new();
        let start = self.preferred.load(Ordering::Relaxed);
        for position in (start..start + self.servers.len()).map(|at| at % self.servers.len()) {
            let url = at(&self.servers[position], path)?;
            let error = match attempt(url).await {
                Ok(response) => {
                    self.preferred.store(position, Ordering::Relaxed);
                    return Ok(response);
                }
                Err(error) => error,
            };
            if error.is_refusal() {
                return Err(error);
            }
            errors.push(error);
        }
        Err(UpstreamError::of_each(errors))
    }

    /// Sends a request with credentials to its own URL and follows redirects to the other servers. If the server
    /// rejects the credentials, logs in again and repeats it once.
    pub async fn send_to(&self, request: Request) -> Result<Response, UpstreamError> {
        let client = self.access.client()?.for_servers(&self.servers);
        let mut is_repeated = false;
        loop {
            let mut request = request.clone();
            let credentials = self.access.login.header(&client).await;
            if let Some(credentials) = credentials.map_err(UpstreamError::Login)? {
                request.headers.insert(AUTHORIZATION, credentials);
            }

            let echoes = Echoes::of(&request.url, &request.headers);
            let response = client.send(request).await?;
            if response.status.is_success() {
                return Ok(response);
            }
            if response.status == StatusCode::UNAUTHORIZED && !is_repeated {
                is_repeated = true;
                if self.access.login.forget() {
                    continue;
                }
            }
            return Err(status_error(response, &echoes).await);
        }
    }
}

impl Access {
    fn client(&self) -> Result<&Client, UpstreamError> {
        if let Some(client) = self.client.get() {
            return Ok(client);
        }
        let trust = match (&self.ca_file, self.is_insecure) {
            (_, true) => Trust::Anybody,
            (None, false) => Trust::Authorities(tls::system_authorities()),
            (Some(file), false) => Trust::Authorities(
                tls::authorities(file)
                    .map_err(|error| UpstreamError::Authorities(error.to_string()))?,
            ),
        };
        Ok(self.client.get_or_init(|| Client::new(&[], trust)))
    }
}

fn is_denied(status: StatusCode) -> bool {
    matches!(status, StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN)
}

async fn status_error(mut response: Response, echoes: &Echoes) -> UpstreamError {
    // The status says what is wrong; the body only explains it.
    let body = response.body.read(ERROR_BODY).await.unwrap_or_default();
    let text = echoes.hide_in(String::from_utf8_lossy(&body).into_owned());
    let line = text.split_whitespace().collect::<Vec<_>>().join(" ");
    let shown: String =
        line.chars().filter(|letter| !letter.is_control()).take(SHOWN_BODY).collect();
    let body = if shown.is_empty() { shown } else { format!(": {shown}") };
    UpstreamError::Status { url: response.url, status: response.status, body }
}

/// The URL of a path on a server, whose own URL may have a path too: DC/OS serves Marathon below
/// `/service/marathon`.
pub fn at(server: &Url, path: &str) -> Result<Url, ClientError> {
    let text = format!("{}{path}", server.as_str().trim_end_matches('/'));
    Url::parse(&text)
        .map_err(|error| ClientError::Failed { url: server.clone().into(), why: error.to_string() })
}

/// What is wrong with the URL of a server. No variant holds a text that may contain a password.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum UrlError {
    /// It is no HTTP URL, and contains `@`.
    #[error("a URL begins with http:// or https:// and has no password")]
    MalformedWithUser,
    /// It is no HTTP URL.
    #[error("{text:?} is no URL; write it like \"http://{at}\"")]
    Malformed {
        /// What was given.
        text: String,
        /// The host and port to suggest.
        at: String,
    },
    /// It has a user or a password.
    #[error("a URL must not have a password; use user and password_file")]
    HasPassword,
    /// It has a query or a fragment.
    #[error("{0:?} must not have a query")]
    HasQuery(String),
}

/// Parses the URL of a server; the error says what is wrong with it.
pub fn server(text: &str) -> Result<Url, UrlError> {
    let url = match Url::parse(text) {
        Ok(url) if matches!(url.scheme(), "http" | "https") => url,
        // Not shown, because it may contain a password.
        _ if text.contains('@') => {
            return Err(UrlError::MalformedWithUser);
        }
        _ => {
            let at = Some(text).filter(|text| is_host_and_port(text)).unwrap_or("HOST:PORT");
            return Err(UrlError::Malformed { text: UrlText(text).to_string(), at: at.to_owned() });
        }
    };
    if !url.username().is_empty() || url.password().is_some() {
        // Not shown, because the password is part of it.
        return Err(UrlError::HasPassword);
    }
    if url.query().is_some() || url.fragment().is_some() {
        return Err(UrlError::HasQuery(UrlText(text).to_string()));
    }
    Ok(url)
}

/// Whether a text is a URL as soon as its scheme precedes it.
fn is_host_and_port(text: &str) -> bool {
    let url = Url::parse(&format!("http://{text}"));
    !text.contains(['/', '?', '#']) && url.is_ok_and(|url| url.port().is_some())
}

/// Whether a block has keys that only matter for TLS.
pub fn uses_tls(settings: &Settings) -> bool {
    settings.truth(&INSECURE) || !settings.text(&CA_FILE).is_empty()
}

/// What is wrong with the keys of a block that depend on each other.
pub fn check(settings: &Settings) -> Vec<ConfigError> {
    let is_set = |key| !settings.text(key).is_empty();
    let mut wrong = Vec::new();
    if is_set(&USER) != is_set(&PASSWORD_FILE) {
        wrong.push("user and password_file must be given together".to_owned());
    }
    if is_set(&USER) && is_set(&DCOS_CREDENTIALS_FILE) {
        wrong.push("user and dcos_credentials_file exclude each other".to_owned());
    }
    if is_set(&CA_FILE) && settings.truth(&INSECURE) {
        wrong.push("ca_file has no effect if insecure is true".to_owned());
    }
    ConfigError::each(wrong)
}

#[cfg(test)]
mod tests;
