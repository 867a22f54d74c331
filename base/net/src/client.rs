//! An HTTP client for the servers that sources read.
//!
//! Each request opens its own connection and has limits for connecting, for silence and for the whole response.
//! Redirects are followed only to the client's own servers, so that no other server receives credentials. Proxy
//! settings in the environment apply only if the caller asks for that.

mod body;
pub mod connection;
mod proxy;
mod servers;

pub use body::Body;
pub use proxy::{Proxy, UnusableProxy};

use crate::secret::SecretUrl;
use crate::tls::{self, Trust};
use bytes::Bytes;
use http::header::{ACCEPT_ENCODING, HeaderValue, RETRY_AFTER};
use http::{HeaderMap, Method, StatusCode};
use rustls::ClientConfig;
use servers::Servers;
use std::sync::Arc;
use std::time::{Duration, SystemTime};
use tokio::time::Instant;
use url::Url;

/// The maximum number of redirects of one request.
const MAX_REDIRECTS: usize = 5;

/// Sends requests to a fixed set of servers.
#[derive(Clone)]
pub struct Client {
    servers: Servers,
    tls: Arc<ClientConfig>,
    proxy: Option<Proxy>,
}

/// A request.
#[derive(Debug, Clone)]
pub struct Request {
    /// The method.
    pub method: Method,
    /// The URL, with scheme `http` or `https`.
    pub url: SecretUrl,
    /// The headers; `Host` is added.
    pub headers: HeaderMap,
    /// The body.
    pub body: Bytes,
    /// How long it may take.
    pub limits: Limits,
}

/// The time limits of a request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Limits {
    /// For the connection, including DNS lookup and TLS handshake.
    pub connect: Duration,
    /// Between two parts of the response, and before the first one.
    pub silence: Duration,
    /// For the whole response; `None` for a stream without an end, which is also never compressed, since
    /// compression delays it.
    pub total: Option<Duration>,
}

impl Default for Limits {
    fn default() -> Limits {
        let seconds = Duration::from_secs;
        Limits { connect: seconds(5), silence: seconds(30), total: Some(seconds(60)) }
    }
}

/// A response whose body has not been read yet. Dropping it closes the connection.
pub struct Response {
    /// The URL that returned it, after redirects.
    pub url: SecretUrl,
    /// The status.
    pub status: StatusCode,
    /// The headers.
    pub headers: HeaderMap,
    /// The body.
    pub body: Body,
}

/// Why there is no complete response. The server may have processed the request.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ClientError {
    /// The connection failed, timed out or ended too early.
    #[error("{url}: {why}")]
    Failed {
        /// The requested URL.
        url: SecretUrl,
        /// The cause.
        why: String,
    },
    /// The server redirects to a server that is not one of the client's.
    #[error("{url} redirects to {to}, which is not one of the configured servers")]
    Elsewhere {
        /// The requested URL.
        url: SecretUrl,
        /// Where it redirects to.
        to: SecretUrl,
    },
    /// The body is larger than the caller accepts.
    #[error("{url}: the response is larger than {most} bytes")]
    TooLarge {
        /// The requested URL.
        url: SecretUrl,
        /// The limit.
        most: usize,
    },
}

impl Request {
    /// A request with the default limits, and without headers or a body.
    pub fn new(method: Method, url: SecretUrl) -> Request {
        Request {
            method,
            url,
            headers: HeaderMap::new(),
            body: Bytes::new(),
            limits: Limits::default(),
        }
    }

    /// A GET request with the default limits.
    pub fn get(url: Url) -> Request {
        Request::new(Method::GET, url.into())
    }

    /// A POST request with the default limits.
    pub fn post(url: Url, body: impl Into<Bytes>) -> Request {
        Request { method: Method::POST, body: body.into(), ..Request::get(url) }
    }
}

impl Response {
    /// How long the server asks the client to wait. `Retry-After` is a number of seconds or a date.
    pub fn retry_after(&self) -> Option<Duration> {
        let value = self.headers.get(RETRY_AFTER)?.to_str().ok()?.trim();
        if let Ok(seconds) = value.parse() {
            return Some(Duration::from_secs(seconds));
        }

        httpdate::parse_http_date(value).ok()?.duration_since(SystemTime::now()).ok()
    }
}

impl ClientError {
    /// Where the server redirects to, if that is another server than the client's.
    pub fn elsewhere(&self) -> Option<Url> {
        match self {
            ClientError::Elsewhere { to, .. } => Some(to.expose().clone()),
            _ => None,
        }
    }

    fn failed(url: &SecretUrl, why: impl Into<String>) -> ClientError {
        ClientError::Failed { url: url.clone(), why: why.into() }
    }
}

impl Client {
    /// Creates a client for the servers of these URLs, whose paths do not matter.
    pub fn new(servers: &[Url], trust: Trust) -> Client {
        let tls = Arc::new(tls::client(trust).with_no_client_auth());
        Client { servers: Servers::new(servers), tls, proxy: None }
    }

    /// Makes the client send all requests through a proxy, or for `None` directly.
    pub fn through(self, proxy: Option<Proxy>) -> Client {
        Client { proxy, ..self }
    }

    /// The same client for other servers.
    pub fn for_servers(&self, servers: &[Url]) -> Client {
        Client { servers: Servers::new(servers), ..self.clone() }
    }

    /// Returns the URL to request instead of `url`, which one of the client's servers has sent; `None` if `url` is
    /// that of another server. Servers may report an address instead of the configured name, or another name, so names
    /// are resolved.
    pub async fn own(&self, url: Url) -> Option<Url> {
        self.servers.find(url).await
    }

    /// Sends a request, follows redirects, and returns once the response's headers have arrived.
    pub async fn send(&self, mut request: Request) -> Result<Response, ClientError> {
        let deadline = request.limits.total.map(|total| Instant::now() + total);
        if request.limits.total.is_some() {
            request.headers.insert(ACCEPT_ENCODING, HeaderValue::from_static("gzip"));
        }
        for _ in 0..=MAX_REDIRECTS {
            let response = connection::exchange(self, &request, deadline).await?;
            let Some(to) = redirect(&request.url, &response)? else { return Ok(response) };
            let Some(to) = self.servers.find(to.clone()).await else {
                let to = request.url.redirected_to(to);
                return Err(ClientError::Elsewhere { url: request.url, to });
            };
            request.url = request.url.redirected_to(to);
            if !crate::redirect::repeats_request(response.status) {
                request.method = Method::GET;
                request.body = Bytes::new();
            }
        }
        let why = format!("stopped after {MAX_REDIRECTS} redirects");
        Err(ClientError::failed(&request.url, why))
    }
}

/// Whether a connection for a request to this URL can be opened. Sends no request to its server.
pub async fn can_connect(proxy: Option<&Proxy>, url: &Url) -> bool {
    let deadline = Instant::now() + Limits::default().connect;
    let opening = connection::open(proxy, url, deadline);

    matches!(tokio::time::timeout_at(deadline, opening).await, Ok(Ok(_)))
}

/// Where a response redirects to; `None` if it is no redirect.
fn redirect(from: &SecretUrl, response: &Response) -> Result<Option<Url>, ClientError> {
    let Some(location) = crate::redirect::location(response.status, &response.headers) else {
        return Ok(None);
    };
    let to = from.expose().join(&location).map_err(|error| {
        ClientError::failed(from, format!("redirect to a malformed URL: {error}"))
    })?;
    Ok(Some(to))
}

#[cfg(test)]
mod tests;
