//! Where the clients of an access key reach the servers, and how they verify them.

use client::credentials::{Credentials, Store};
use client::failure::CommandFailure;
use client::output::{items, text};
use client::{Client, Query, status};
use http::{HeaderName, HeaderValue};
use net::client::{Limits, Request};
use net::tls::Trust;
use serde_json::Value;
use std::path::{Path, PathBuf};
use std::time::Duration;
use url::Url;

/// The time limit of the request that tries the endpoint.
const PROBE_LIMIT: Duration = Duration::from_secs(5);

/// The largest response to that request, in bytes.
const RESPONSE_MAX: usize = 4 << 20;

/// Where distributions keep the system's CA certificates in one file.
const SYSTEM_BUNDLES: [&str; 4] = [
    "/etc/ssl/certs/ca-certificates.crt",
    "/etc/pki/tls/certs/ca-bundle.crt",
    "/etc/ssl/ca-bundle.pem",
    "/etc/ssl/cert.pem",
];

/// A port that serves Cloud Map.
pub struct Endpoint {
    pub url: Url,
    /// The file with the cluster's CA certificates; `None` without HTTPS, or if the cluster has no CA.
    pub ca_bundle: Option<PathBuf>,
}

pub fn parse_url(text: &str) -> Result<Url, &'static str> {
    let url = Url::parse(text).ok().filter(|url| matches!(url.scheme(), "http" | "https"));

    url.ok_or("it must be a URL such as https://servers.example.com:8501")
}

impl Endpoint {
    /// Asks the cluster for what the user has not given, and writes the CA bundle.
    pub async fn find(
        client: &Client,
        url: Option<Url>,
        ca_bundle: Option<PathBuf>,
    ) -> Result<Endpoint, CommandFailure> {
        let url = match url {
            Some(url) => url,
            None => url_of_server(client).await?,
        };
        if url.scheme() == "http" {
            return Ok(Endpoint { url, ca_bundle: None });
        }

        let ca_bundle = match roots(client).await? {
            Some(roots) => Some(write_bundle(&roots, ca_bundle)?),
            None => None,
        };
        Ok(Endpoint { url, ca_bundle })
    }

    /// The regions of the namespaces that the token of a key sees. An error says why the key does not work yet.
    ///
    /// The request is not signed, because a signed request sees only one region.
    pub async fn regions_of_namespaces(&self, secret: &str) -> Result<Vec<String>, String> {
        let url = self.url.as_str().trim_end_matches('/');
        let response = self.list_namespaces(secret).await;
        let response = response.map_err(|error| format!("cannot try {url} from here: {error}"))?;

        if text(&response["__type"]) == "UnknownOperationException" {
            return Err(format!(
                "{url} does not serve Cloud Map yet. Add the block `cloud_map {{}}` to the configuration of each \
                 server, and run `rutter restart` there."
            ));
        }

        let arns = items(&response["Namespaces"]).iter().map(|namespace| text(&namespace["Arn"]));
        Ok(arns.filter_map(|arn| arn.split(':').nth(3)).map(str::to_owned).collect())
    }

    async fn list_namespaces(&self, secret: &str) -> Result<Value, Box<dyn std::error::Error>> {
        let authorities = match &self.ca_bundle {
            Some(file) => net::tls::authorities(file)?,
            None => net::tls::system_authorities(),
        };
        let client = net::client::Client::new(
            std::slice::from_ref(&self.url),
            Trust::Authorities(authorities),
        );

        let mut headers = vec![
            ("content-type", "application/x-amz-json-1.1"),
            ("x-amz-target", "Route53AutoNaming_v20170314.ListNamespaces"),
        ];
        // The secret of a key never travels in the clear.
        if self.url.scheme() == "https" {
            headers.push(("x-consul-token", secret));
        }

        let limits =
            Limits { connect: PROBE_LIMIT, silence: PROBE_LIMIT, total: Some(PROBE_LIMIT) };
        let mut request = Request { limits, ..Request::post(self.url.clone(), "{}".to_owned()) };
        for (name, value) in headers {
            request
                .headers
                .extend([(HeaderName::from_static(name), HeaderValue::from_str(value)?)]);
        }

        let mut response = client.send(request).await?;
        Ok(serde_json::from_slice(&response.body.read(RESPONSE_MAX).await?)?)
    }
}

/// The HTTPS port of a living server.
async fn url_of_server(client: &Client) -> Result<Url, CommandFailure> {
    let response = client.put("/v1/rutter/admission", &Query::new(), "").await;
    let admission = response.and_then(|it| it.typed::<api::Admission>());
    let admission = admission.map_err(|error| not_created(&status::reason(error)))?.body;

    let first = admission.https_addresses.first();
    let url = first.and_then(|address| parse_url(&format!("https://{address}")).ok());
    url.ok_or_else(|| {
        not_created("the servers have no HTTPS port. Pass the URL of their Cloud Map in -endpoint")
    })
}

/// The root certificates of the cluster's CA, as PEM. `None` if its certificates come from another CA.
async fn roots(client: &Client) -> Result<Option<String>, CommandFailure> {
    let response = client.get_json("/v1/connect/ca/roots", &Query::new()).await;
    let response = match response {
        Ok(response) => response,
        Err(client::ClientError::ErrorStatus { .. }) => return Ok(None),
        Err(error) => return Err(not_created(&status::reason(error))),
    };

    let roots = items(&response["Roots"]).iter().map(|root| text(&root["RootCert"]).trim_end());
    let roots = String::from_iter(roots.map(|root| format!("{root}\n")));
    Ok(Some(roots).filter(|it| !it.is_empty()))
}

/// Writes the cluster's roots and the system's CA certificates to one file, and returns its absolute path.
///
/// `AWS_CA_BUNDLE` replaces the trusted CAs for all services, so the client could otherwise not call AWS any more.
fn write_bundle(roots: &str, path: Option<PathBuf>) -> Result<PathBuf, CommandFailure> {
    let path = match path {
        Some(path) => path,
        None => default_bundle(roots)?,
    };
    let system = SYSTEM_BUNDLES.iter().find_map(|file| std::fs::read_to_string(file).ok());

    write(&path, &format!("{roots}{}", system.unwrap_or_default())).map_err(|error| {
        not_created(&format!(
            "cannot write {}: {error}. Name another file in -ca-bundle",
            path.display()
        ))
    })
}

fn default_bundle(roots: &str) -> Result<PathBuf, CommandFailure> {
    let store = Store::of_user()
        .map_err(|error| not_created(&format!("{error}. Name a file in -ca-bundle")))?;
    let cluster = Credentials { roots: roots.to_owned(), ..Credentials::default() }.cluster();
    let short = String::from_iter(cluster.chars().filter(char::is_ascii_alphanumeric).take(8));

    Ok(store.file().with_file_name(format!("ca-bundle-{short}.pem")))
}

fn write(path: &Path, content: &str) -> std::io::Result<PathBuf> {
    let path = std::path::absolute(path)?;
    if let Some(directory) = path.parent().filter(|it| !it.exists()) {
        os::files::create_directory(directory)?;
    }

    std::fs::write(&path, content)?;
    Ok(path)
}

fn not_created(cause: &str) -> CommandFailure {
    format!("cannot create the access key: {cause}").into()
}
