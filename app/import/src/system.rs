//! The HTTP API of one of the two systems.

use client::{Client, ClientError, Query, Response};
use http::{Method, StatusCode};
use serde_json::Value;
use serde_json::value::RawValue;
use std::cell::Cell;
use std::fmt;
use std::time::Duration;

/// How many requests are sent to a system at a time.
pub const AT_ONCE: usize = 8;

/// The timeout of a request; for a blocking query, after its wait time.
const TIMEOUT: Duration = Duration::from_secs(30);

/// The longest part of a response that is shown in an error.
const MAX_ERROR: usize = 400;

/// Texts of status 500 that are about the system, and not about the request.
const UNAVAILABLE: [&str; 5] = [
    "No cluster leader",
    "leadership lost",
    "No known Consul servers",
    "No path to",
    "disk of the data directory",
];

/// Why a round could not be completed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// A system did not respond, or cannot serve requests at present.
    #[error("{0}")]
    Unavailable(String),
    /// A system rejected the token or the request, or its response makes no sense. The user must act.
    #[error("{0}")]
    Rejected(String),
    /// Another command has changed the phase of the part.
    #[error("another `rutter import consul` has switched, or has reversed the direction")]
    PhaseChanged,
}

/// A response to a read.
#[derive(Debug, Clone, Default)]
pub struct Listing {
    /// Its JSON; `null` for keys that do not exist.
    pub body: Value,
    /// Its index; 0 if it has none.
    pub index: u64,
    /// Whether rows were withheld from the token.
    pub is_filtered: bool,
}

/// Which of the two systems something is.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Product {
    Consul,
    Rutter,
}

impl fmt::Display for Product {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Product::Consul => "Consul",
            Product::Rutter => "rutter",
        })
    }
}

/// Where the data of a system comes from.
enum Backend {
    Server(Box<Client>),
    Snapshot { file: String },
}

/// The connection to Consul or to rutter.
pub struct System {
    pub product: Product,
    backend: Backend,
    datacenter: Option<String>,
    secrets: Vec<String>,
    /// Whether it is known to have no endpoints for ACLs.
    pub lacks_acl_api: Cell<bool>,
    /// The number of its responses so far.
    pub responses: Cell<usize>,
    /// The number of rows that wait to be written to it.
    pub unwritten: Cell<usize>,
}

impl System {
    /// A system whose requests go to this datacenter. `secrets` are removed from error texts.
    pub fn new(
        product: Product,
        client: Client,
        datacenter: Option<String>,
        secrets: Vec<String>,
    ) -> System {
        let backend = Backend::Server(Box::new(client.reusing_connections()));
        System { datacenter, secrets, ..System::with_backend(product, backend) }
    }

    /// A stand-in for Consul when a snapshot is imported. It provides a name for messages, and rejects all requests.
    pub fn of_snapshot(file: &str) -> System {
        System::with_backend(Product::Consul, Backend::Snapshot { file: file.to_owned() })
    }

    fn with_backend(product: Product, backend: Backend) -> System {
        System {
            product,
            backend,
            datacenter: None,
            secrets: Vec::new(),
            lacks_acl_api: Cell::new(false),
            responses: Cell::new(0),
            unwritten: Cell::new(0),
        }
    }

    /// Sends a read.
    pub async fn get(&self, path: &str) -> Result<Response, Error> {
        self.send(Method::GET, path, Query::new(), Vec::new()).await
    }

    /// Reads a list or an object; `None` if it does not exist or the token may not read it.
    pub async fn find(&self, path: &str) -> Result<Option<Value>, Error> {
        let response = self.get(path).await?;
        if response.status != StatusCode::OK {
            return Ok(None);
        }

        Ok(response.json().ok().filter(|it| it.is_object() || it.is_array()))
    }

    /// Whether a request without a token may read a key that no rule names. A snapshot cannot tell, and counts as closed.
    pub async fn shows_keys_to_anyone(&self) -> Result<bool, Error> {
        let Backend::Server(client) = &self.backend else { return Ok(false) };

        // An empty token counts as none, so the agent's default token applies, as it does for a stranger.
        let anonymous = client.with_token("");
        let anonymous = System::new(self.product, anonymous, self.datacenter.clone(), Vec::new());
        let response = anonymous.get(&format!("/v1/kv/{}", uuid::Uuid::new_v4())).await?;

        Ok(response.status == StatusCode::NOT_FOUND)
    }

    /// Its name and address.
    pub fn title(&self) -> String {
        match &self.backend {
            Backend::Snapshot { file } => format!("the snapshot {file}"),
            Backend::Server(client) if client.url().is_empty() => self.product.to_string(),
            Backend::Server(client) => format!("{} at {}", self.product, client.url()),
        }
    }

    /// Sends a request; `path` may include parameters. Fails if the system is unavailable as a whole. A response that
    /// rejects only this request is returned as `Ok`.
    pub async fn send(
        &self,
        method: Method,
        path: &str,
        query: Query,
        body: Vec<u8>,
    ) -> Result<Response, Error> {
        let Backend::Server(client) = &self.backend else {
            return Err(Error::Rejected(format!("{} is no server", self.title())));
        };

        let query = query.with_some("dc", self.datacenter.as_deref()).with_timeout(TIMEOUT);
        let sent = client.send(method.clone(), path, &query, body.into()).await;
        let failed = |error: ClientError| format!("{} does not respond: {error}", self.product);
        let response = sent.map_err(|error| Error::Unavailable(self.scrubbed(&failed(error))))?;
        self.responses.update(|count| count + 1);

        if is_unavailable(&response) {
            let why = self.diagnostic(&response);
            return Err(Error::Unavailable(format!("{} {method} {path}: {why}", self.product)));
        }
        Ok(response)
    }

    /// Reads JSON; `None` if the system does not have this endpoint.
    pub async fn read(&self, path: &str) -> Result<Option<Listing>, Error> {
        self.listing(path, &self.get(path).await?, |bytes| serde_json::from_slice(bytes))
    }

    /// Like `read`, but passes the objects of a list to `each` one at a time, which saves memory. The returned listing
    /// does not contain them.
    pub async fn read_each(
        &self,
        path: &str,
        mut each: impl FnMut(Value),
    ) -> Result<Option<Listing>, Error> {
        self.listing(path, &self.get(path).await?, |bytes| {
            let Ok(items) = serde_json::from_slice::<Vec<&RawValue>>(bytes) else {
                return serde_json::from_slice(bytes);
            };
            for item in items.iter().filter(|it| it.get().starts_with('{')) {
                each(item.get().parse()?);
            }
            Ok(Value::Null)
        })
    }

    /// Interprets the response to a read; `None` if the system does not have the endpoint.
    fn listing(
        &self,
        path: &str,
        response: &Response,
        parse: impl FnOnce(&[u8]) -> serde_json::Result<Value>,
    ) -> Result<Option<Listing>, Error> {
        let index = response.index();
        let header = "x-consul-results-filtered-by-acls";
        let is_filtered = response.headers.get(header).is_some_and(|value| value == "true");

        let body = match response.status {
            StatusCode::OK => parse(&response.body).map_err(|error| {
                self.rejected("GET", path, &format!("the response is not JSON: {error}"))
            })?,
            // The index tells a prefix without keys from an unknown endpoint.
            StatusCode::NOT_FOUND if index > 0 && path.starts_with("/v1/kv/") => Value::Null,
            status if is_unknown_endpoint(status) => return Ok(None),
            StatusCode::FORBIDDEN
                if path.starts_with("/v1/acl/") && self.error_text(response).contains("denied") =>
            {
                return Ok(Some(Listing { is_filtered: true, ..Listing::default() }));
            }
            _ if is_unknown_entry_kind(response) => return Ok(None),
            _ => return Err(self.rejected("GET", path, &self.diagnostic(response))),
        };

        // Lists that are filtered for the anonymous token are not marked.
        let policy = response.headers.get("x-consul-default-acl-policy");
        let is_anonymous = self.product == Product::Consul && self.secrets.is_empty();
        let may_be_hidden = is_anonymous && policy.is_some_and(|it| it == "deny");
        Ok(Some(Listing { body, index, is_filtered: is_filtered || may_be_hidden }))
    }

    /// The name of its datacenter; empty if it does not say.
    pub async fn datacenter(&self) -> Result<String, Error> {
        if let Some(name) = &self.datacenter {
            // The request fails if the datacenter that the user has named cannot be reached.
            self.get("/v1/status/leader").await?;
            return Ok(name.clone());
        }

        for (path, pointer) in
            [("/v1/agent/self", "/Config/Datacenter"), ("/v1/catalog/datacenters", "/0")]
        {
            let response = self.get(path).await?;
            let body = response.json().unwrap_or_default();
            if let Some(name) = body.pointer(pointer).and_then(Value::as_str) {
                return Ok(name.to_owned());
            }
        }
        Ok(String::new())
    }

    /// Whether another datacenter stores its global objects of access control.
    pub async fn is_secondary(&self) -> Result<bool, Error> {
        let agent = self.find("/v1/agent/self").await?.unwrap_or_default();
        let primary = agent["Config"]["PrimaryDatacenter"].as_str().unwrap_or_default();

        Ok(!primary.is_empty() && agent["Config"]["Datacenter"] != primary)
    }

    /// The status and the beginning of the body of a response that is no success.
    pub fn diagnostic(&self, response: &Response) -> String {
        format!("status {} ({})", response.status.as_u16(), self.error_text(response))
    }

    /// The beginning of the server's own error, on one line and without secrets.
    ///
    /// Consul's API has no error codes, so some causes can only be told from this text.
    pub fn error_text(&self, response: &Response) -> String {
        let body = self.scrubbed(&String::from_utf8_lossy(&response.body));
        let body = body.split_whitespace().collect::<Vec<_>>().join(" ");
        body.chars().take(MAX_ERROR).collect()
    }

    /// The error for a request that the system does not accept.
    pub fn rejected(&self, method: &str, path: &str, why: &str) -> Error {
        Error::Rejected(format!("{} {method} {path}: {why}", self.product))
    }

    fn scrubbed(&self, text: &str) -> String {
        let secrets = self.secrets.iter().filter(|secret| !secret.is_empty());
        secrets.fold(text.to_owned(), |text, secret| text.replace(secret, "<hidden>"))
    }
}

/// Whether a status says that the system does not have the endpoint.
pub fn is_unknown_endpoint(status: StatusCode) -> bool {
    matches!(
        status,
        StatusCode::NOT_FOUND | StatusCode::METHOD_NOT_ALLOWED | StatusCode::NOT_IMPLEMENTED
    )
}

/// Whether a response says that the system cannot serve any request at present.
fn is_unavailable(response: &Response) -> bool {
    match response.status {
        StatusCode::TOO_MANY_REQUESTS
        | StatusCode::BAD_GATEWAY
        | StatusCode::SERVICE_UNAVAILABLE
        | StatusCode::GATEWAY_TIMEOUT => true,
        StatusCode::INTERNAL_SERVER_ERROR => {
            let body = String::from_utf8_lossy(&response.body);
            UNAVAILABLE.iter().any(|text| body.contains(text))
        }
        _ => false,
    }
}

/// Whether a version of Consul rejects a kind of config entry that it does not know.
fn is_unknown_entry_kind(response: &Response) -> bool {
    String::from_utf8_lossy(&response.body).contains("invalid config entry kind")
}
