//! Reads what ECS and EC2 know of the task that this process runs in.
//!
//! Source: Amazon ECS Developer Guide, "Task metadata endpoint version 4" and "Container metadata file"; Amazon EC2 User
//! Guide, "Use the Instance Metadata Service".

use super::task::Documents;
use client::flags::variable;
use http::{HeaderValue, Method};
use net::client::{Client, Limits, Request};
use net::tls::Trust;
use serde_json::Value;
use std::net::IpAddr;
use std::time::Duration;
use tokio::sync::OnceCell;
use url::Url;

const ENDPOINT: &str = "ECS_CONTAINER_METADATA_URI_V4";

/// The address of EC2's metadata service.
const EC2_ENDPOINT: &str = "http://169.254.169.254";

/// The largest document, in bytes.
const DOCUMENT_MAX: usize = 4 << 20;

/// The time limit of a request. Both services are on this machine.
const LIMIT: Duration = Duration::from_secs(2);

/// The sources of metadata.
pub struct Metadata {
    endpoint: String,
    /// The host's address from EC2, once it is known.
    of_ec2: OnceCell<IpAddr>,
}

impl Metadata {
    /// The sources that the environment names.
    pub fn of_environment() -> Result<Metadata, String> {
        let endpoint = variable(ENDPOINT).ok_or_else(|| {
            format!("{ENDPOINT} is not set: run this command in a container of an ECS task. Nothing was registered")
        })?;
        Ok(Metadata {
            endpoint: endpoint.trim_end_matches('/').to_owned(),
            of_ec2: OnceCell::new(),
        })
    }

    /// Reads all documents. The host's address is looked for only if the task has none of its own.
    pub async fn read(&self) -> Result<Documents, String> {
        let own = self.document("").await?;
        let task = self.document("/task").await?;
        let mut documents = Documents { task, own, file: file().await, host: None };
        if documents.needs_host() {
            let given = variable("SD_HOST_IP")
                .or_else(|| documents.file["HostPrivateIPv4Address"].as_str().map(Into::into));
            documents.host = Some(match given {
                Some(text) => text
                    .parse()
                    .map_err(|_| format!("The address of the host, {text:?}, is no IP address"))?,
                None => *self.of_ec2.get_or_try_init(of_ec2).await.map_err(|why| {
                    format!("The address of the host is not known ({why}); set SD_HOST_IP")
                })?,
            });
        }
        Ok(documents)
    }

    async fn document(&self, path: &str) -> Result<Value, String> {
        let body = fetch(Method::GET, &format!("{}{path}", self.endpoint), None).await?;
        serde_json::from_slice(&body).map_err(|why| format!("{}{path}: {why}", self.endpoint))
    }
}

/// The metadata file; null if there is none, or while it is incomplete.
async fn file() -> Value {
    let Some(path) = variable("ECS_CONTAINER_METADATA_FILE") else { return Value::Null };
    let document = tokio::fs::read(path)
        .await
        .ok()
        .and_then(|bytes| serde_json::from_slice::<Value>(&bytes).ok());
    document.filter(|document| document["MetadataFileStatus"] == "READY").unwrap_or_default()
}

/// The private address of this EC2 instance, by version 2 of its metadata service.
async fn of_ec2() -> Result<IpAddr, String> {
    if variable("AWS_EC2_METADATA_DISABLED").is_some_and(|value| value.eq_ignore_ascii_case("true"))
    {
        return Err("the metadata service of EC2 is disabled".to_owned());
    }
    let endpoint =
        variable("AWS_EC2_METADATA_SERVICE_ENDPOINT").unwrap_or_else(|| EC2_ENDPOINT.to_owned());
    let url = |path| format!("{}/latest/{path}", endpoint.trim_end_matches('/'));
    let lifetime = ("x-aws-ec2-metadata-token-ttl-seconds", &b"60"[..]);
    let token = fetch(Method::PUT, &url("api/token"), Some(lifetime)).await?;
    let token = ("x-aws-ec2-metadata-token", &token[..]);
    let address = fetch(Method::GET, &url("meta-data/local-ipv4"), Some(token)).await?;
    String::from_utf8_lossy(&address)
        .trim()
        .parse()
        .map_err(|_| format!("{endpoint} returned no address"))
}

async fn fetch(
    method: Method,
    url: &str,
    header: Option<(&'static str, &[u8])>,
) -> Result<Vec<u8>, String> {
    let url = Url::parse(url).map_err(|why| format!("{url}: {why}"))?;
    let limits = Limits { connect: LIMIT, silence: LIMIT, total: Some(LIMIT) };
    let mut request = Request { method, limits, ..Request::get(url.clone()) };
    request.headers.extend(header.and_then(|(name, value)| {
        Some((http::HeaderName::from_static(name), HeaderValue::from_bytes(value).ok()?))
    }));
    // Both services speak plain HTTP, so no certificate is trusted.
    let client =
        Client::new(std::slice::from_ref(&url), Trust::Authorities(rustls::RootCertStore::empty()));
    let mut response = client.send(request).await.map_err(|error| error.to_string())?;
    match response.status.is_success() {
        true => response.body.read(DOCUMENT_MAX).await.map_err(|error| error.to_string()),
        false => Err(format!("{url}: status {}", response.status)),
    }
}
