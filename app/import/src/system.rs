//! The HTTP API of one of the two systems.

use client::{Client, ClientError, Query, Response};
use http::{Method, StatusCode};
use serde_json::Value;
use serde_json::value::RawValue;
use std::cell::Cell;
use std::time::Duration;

/// How many requests are sent to a system at a time.
pub const AT_ONCE: usize = 8;

/// The timeout of a request; for a blocking query, after its wait time.
const TIMEOUT: Duration = Duration::from_secs(30);

/// The longest part of a response that is shown in an error.
const MAX_ERROR: usize = 400;

/// Texts of status 500 that are about the system, and not about the request.
const UNAVAILABLE: [&str; 5] =
    ["No cluster leader", "leadership lost", "No known Consul servers", "No path to", "disk"];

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

/// Consul or rutter.
pub struct System {
    /// `Consul` or `rutter`.
    pub name: &'static str,
    /// The client, or the name of the snapshot that is read in its place.
    client: Result<Client, String>,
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
        name: &'static str,
        client: Client,
        datacenter: Option<String>,
        secrets: Vec<String>,
    ) -> System {
        let client = Ok(client.reusing_connections());
        System { name, client, datacenter, secrets, ..System::of_snapshot("") }
    }

    /// A Consul of which only this file is left.
    pub fn of_snapshot(file: &str) -> System {
        let (datacenter, secrets, lacks_acl_api, responses, unwritten) = Default::default();
        System {
            name: "Consul",
            client: Err(format!("the snapshot {file}")),
            datacenter,
            secrets,
            lacks_acl_api,
            responses,
            unwritten,
        }
    }

    /// Sends a read.
    pub async fn get(&self, path: &str) -> Result<Response, Error> {
        self.send(Method::GET, path, Query::new(), Vec::new()).await
    }

    /// Reads a list or an object; `None` if it does not exist or the token may not read it.
    pub async fn find(&self, path: &str) -> Result<Option<Value>, Error> {
        let response = self.get(path).await?;
        let body = response.json().ok().filter(|it| it.is_object() || it.is_array());
        Ok(body.filter(|_| response.status == StatusCode::OK))
    }

    /// Its name and address.
    pub fn title(&self) -> String {
        match self.client.as_ref().map(Client::url) {
            Err(file) => file.clone(),
            Ok(url) if url.is_empty() => self.name.to_owned(),
            Ok(url) => format!("{} at {url}", self.name),
        }
    }

    /// Sends a request; `path` may have parameters. The error is for responses that any request would get.
    pub async fn send(
        &self,
        method: Method,
        path: &str,
        query: Query,
        body: Vec<u8>,
    ) -> Result<Response, Error> {
        let query = query.with_some("dc", self.datacenter.as_deref()).with_timeout(TIMEOUT);
        let client =
            self.client.as_ref().map_err(|file| Error::Rejected(format!("{file} is no server")))?;
        let sent = client.send(method.clone(), path, &query, body.into()).await;
        let failed = |error: ClientError| format!("{} does not respond: {error}", self.name);
        let response = sent.map_err(|error| Error::Unavailable(self.scrubbed(&failed(error))))?;
        self.responses.update(|count| count + 1);
        let text = || format!("{} {method} {path}: {}", self.name, self.complaint(&response));
        let is_unavailable = || {
            let body = String::from_utf8_lossy(&response.body);
            UNAVAILABLE.iter().any(|text| body.contains(text))
        };
        match response.status.as_u16() {
            429 | 502..=504 => Err(Error::Unavailable(text())),
            500 if is_unavailable() => Err(Error::Unavailable(text())),
            _ => Ok(response),
        }
    }

    /// Reads JSON; `None` if the system does not have this endpoint.
    pub async fn read(&self, path: &str) -> Result<Option<Listing>, Error> {
        self.listing(path, &self.get(path).await?, |bytes| serde_json::from_slice(bytes))
    }

    /// The same for a long list, whose objects are parsed one at a time and are not in the result.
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
            StatusCode::NOT_FOUND if index > 0 && path.starts_with("/v1/kv/") => Value::Null,
            StatusCode::NOT_FOUND
            | StatusCode::METHOD_NOT_ALLOWED
            | StatusCode::NOT_IMPLEMENTED => return Ok(None),
            StatusCode::FORBIDDEN
                if path.starts_with("/v1/acl/") && self.complaint(response).contains("denied") =>
            {
                return Ok(Some(Listing { is_filtered: true, ..Listing::default() }));
            }
            _ if is_about_kind(response) => return Ok(None),
            _ => return Err(self.rejected("GET", path, &self.complaint(response))),
        };
        // Lists that are filtered for the anonymous token are not marked.
        let policy = response.headers.get("x-consul-default-acl-policy");
        let is_anonymous = self.name == "Consul" && self.secrets.is_empty();
        let may_be_hidden = is_anonymous && policy.is_some_and(|it| it == "deny");
        Ok(Some(Listing { body, index, is_filtered: is_filtered || may_be_hidden }))
    }

    /// The name of its datacenter; empty if it does not say.
    pub async fn datacenter(&self) -> Result<String, Error> {
        if let Some(name) = &self.datacenter {
            return self
                .send(Method::GET, "/v1/status/leader", Query::new(), Vec::new())
                .await
                .map(|_| name.clone());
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
    pub fn complaint(&self, response: &Response) -> String {
        let body = self.scrubbed(&String::from_utf8_lossy(&response.body));
        let body = body.split_whitespace().collect::<Vec<_>>().join(" ");
        let body: String = body.chars().take(MAX_ERROR).collect();
        format!("status {} ({body})", response.status.as_u16())
    }

    /// The error for a request that the system does not accept.
    pub fn rejected(&self, method: &str, path: &str, why: &str) -> Error {
        Error::Rejected(format!("{} {method} {path}: {why}", self.name))
    }

    fn scrubbed(&self, text: &str) -> String {
        let secrets = self.secrets.iter().filter(|secret| !secret.is_empty());
        secrets.fold(text.to_owned(), |text, secret| text.replace(secret, "<hidden>"))
    }
}

/// Whether a version of Consul rejects a kind of config entry that it does not know.
fn is_about_kind(response: &Response) -> bool {
    String::from_utf8_lossy(&response.body).contains("invalid config entry kind")
}
