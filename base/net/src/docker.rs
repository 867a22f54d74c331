//! A client of Docker's Engine API, for checks and for the source.
//!
//! Paths have no version of the API, so they work with every daemon, also after its upgrade. Decision 0023.

use crate::client::{ClientError, Limits, Request, Response, connection};
use crate::dial;
use crate::secret::UrlText;
use crate::tls::Connection;
use http::HeaderValue;
use http::header::CONTENT_TYPE;
use std::fmt;
use std::path::PathBuf;
use tokio::net::UnixStream;
use tokio::time::{Instant, timeout};
use url::Url;

/// The daemon's address if `DOCKER_HOST` is not set.
const DEFAULT_HOST: &str = "unix:///var/run/docker.sock";
/// The daemon's usual port without TLS.
const PORT: u16 = 2375;
/// How much of the body of an error is read.
const MAX_ERROR: usize = 64 << 10;

/// The usual cause of a socket that may not be opened.
const MISSING_GROUP: &str =
    "; the agent's user needs the group docker, which `rutter join -docker` gives to the service";

/// The address of a Docker daemon.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Daemon {
    /// The path of its socket.
    Unix(PathBuf),
    /// Its host and port, without TLS.
    Tcp(String, u16),
}

/// Why a request has no successful response. The daemon may have processed it.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum DockerError {
    /// The connection failed, timed out or ended too early.
    #[error("{0}")]
    Failed(String),
    /// The daemon responded with an error.
    #[error("status {status}: {body}")]
    Status {
        /// The HTTP status.
        status: u16,
        /// The body, usually a JSON object with a `message`.
        body: String,
    },
}

impl From<ClientError> for DockerError {
    fn from(error: ClientError) -> DockerError {
        DockerError::Failed(match error {
            ClientError::Failed { why, .. } => why,
            ClientError::TooLarge { most, .. } => {
                format!("the response is larger than {most} bytes")
            }
            other @ ClientError::Elsewhere { .. } => other.to_string(),
        })
    }
}

/// An address that names no Docker daemon.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum AddressError {
    /// The caller passed it.
    #[error("{0:?} is neither unix://PATH nor tcp://HOST:PORT")]
    Given(String),
    /// It is the value of `DOCKER_HOST`.
    #[error("DOCKER_HOST: {0}")]
    OfEnvironment(Box<AddressError>),
}

impl Daemon {
    /// The daemon that `DOCKER_HOST` names, or the default one.
    pub fn from_environment() -> Result<Daemon, AddressError> {
        match std::env::var("DOCKER_HOST").ok().filter(|host| !host.is_empty()) {
            Some(host) => {
                Daemon::parse(&host).map_err(|why| AddressError::OfEnvironment(Box::new(why)))
            }
            None => Daemon::parse(DEFAULT_HOST),
        }
    }

    /// Parses `unix://PATH` or `tcp://HOST[:PORT]`.
    pub fn parse(address: &str) -> Result<Daemon, AddressError> {
        if let Some(path) = address.strip_prefix("unix://").filter(|path| !path.is_empty()) {
            return Ok(Daemon::Unix(path.into()));
        }
        let url = Url::parse(address).ok().filter(|url| url.scheme() == "tcp");
        let tcp = url.and_then(|url| {
            let host = url.host_str()?.trim_matches(['[', ']']).to_owned();
            Some(Daemon::Tcp(host, url.port().unwrap_or(PORT)))
        });
        tcp.ok_or_else(|| AddressError::Given(UrlText(address).to_string()))
    }

    /// Sends a GET request. Returns once the headers of a successful response have arrived.
    pub async fn get(
        &self,
        path: &[&str],
        query: &[(&str, &str)],
        limits: Limits,
    ) -> Result<Response, DockerError> {
        self.send(Request { limits, ..Request::get(url(path, query)) }).await
    }

    /// The same for a POST request with a body in JSON.
    pub async fn post(
        &self,
        path: &[&str],
        json: String,
        limits: Limits,
    ) -> Result<Response, DockerError> {
        let mut request = Request { limits, ..Request::post(url(path, &[]), json) };
        request.headers.insert(CONTENT_TYPE, HeaderValue::from_static("application/json"));
        self.send(request).await
    }

    async fn send(&self, request: Request) -> Result<Response, DockerError> {
        let Limits { connect, total, .. } = request.limits;
        let deadline = total.map(|total| Instant::now() + total);
        let connected = timeout(connect, self.connect()).await;
        let connected =
            connected.unwrap_or_else(|_| Err(format!("no connection within {connect:?}")));
        let stream = connected.map_err(DockerError::Failed)?;
        let mut response = connection::exchange_over(stream, &request, deadline).await?;
        if response.status.is_success() {
            return Ok(response);
        }
        let body = response.body.read(MAX_ERROR).await.unwrap_or_default();
        let body = String::from_utf8_lossy(&body).trim().to_owned();
        Err(DockerError::Status { status: response.status.as_u16(), body })
    }

    async fn connect(&self) -> Result<Connection, String> {
        match self {
            Daemon::Unix(path) => match UnixStream::connect(path).await {
                Ok(stream) => Ok(Box::new(stream)),
                Err(error) => {
                    let mut why = dial::call_text("connect", &error);
                    if error.kind() == std::io::ErrorKind::PermissionDenied {
                        why += MISSING_GROUP;
                    }
                    Err(format!("dial unix {}: {why}", path.display()))
                }
            },
            Daemon::Tcp(host, port) => {
                let opened = connection::open_tcp(host, *port, None).await;
                Ok(Box::new(opened.map_err(|error| error.to_string())?))
            }
        }
    }
}

impl fmt::Display for Daemon {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Daemon::Unix(path) => write!(f, "unix://{}", path.display()),
            Daemon::Tcp(host, port) if host.contains(':') => write!(f, "tcp://[{host}]:{port}"),
            Daemon::Tcp(host, port) => write!(f, "tcp://{host}:{port}"),
        }
    }
}

/// The URL of a path. Its segments are escaped, so that the name of a container cannot select another endpoint.
fn url(path: &[&str], query: &[(&str, &str)]) -> Url {
    let mut url = Url::parse("http://docker/").expect("it is a URL");
    url.path_segments_mut().expect("it has a path").clear().extend(path);
    if !query.is_empty() {
        url.query_pairs_mut().extend_pairs(query);
    }
    url
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_address_is_a_socket_or_a_host() {
        for (address, expected) in [
            ("unix:///run/docker.sock", Some("unix:///run/docker.sock")),
            ("tcp://10.0.0.1:4243", Some("tcp://10.0.0.1:4243")),
            ("tcp://proxy", Some("tcp://proxy:2375")),
            ("tcp://[::1]:1", Some("tcp://[::1]:1")),
            ("unix://", None),
            ("tcp://", None),
            ("/run/docker.sock", None),
            ("ssh://me@host", None),
        ] {
            let parsed = Daemon::parse(address).ok().map(|daemon| daemon.to_string());
            assert_eq!(parsed.as_deref(), expected, "{address}");
        }
    }

    #[test]
    fn the_name_of_a_container_is_one_segment() {
        let url = url(&["containers", "a/kill?b", "exec"], &[]);
        assert_eq!(url.as_str(), "http://docker/containers/a%2Fkill%3Fb/exec");
    }
}
