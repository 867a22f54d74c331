//! Calls the API of Cloud Map at a server, with a signature if the environment has an access key.

use aws_credential_types::Credentials;
use aws_sigv4::http_request::{SignableBody, SignableRequest, SigningSettings, sign};
use aws_sigv4::sign::v4::SigningParams;
use client::failure::CommandFailure;
use client::flags::variable;
use client::output::items;
use http::{HeaderName, HeaderValue};
use net::client::{Client, Limits, Request};
use net::secret::UrlText;
use net::tls::Trust;
use serde_json::{Value, json};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, SystemTime};
use url::Url;

/// The largest response, in bytes.
const RESPONSE_MAX: usize = 4 << 20;

/// The time limit of a request. Each one may be repeated.
const LIMIT: Duration = Duration::from_secs(3);

/// The servers.
pub struct Registry {
    urls: Vec<Url>,
    /// How often one has failed, after which the next one is called.
    failures: AtomicUsize,
    client: Client,
    credentials: Option<Credentials>,
}

/// The service in which the task is registered.
#[derive(Debug, Clone)]
pub struct Service {
    pub id: String,
    /// The region for which requests are signed.
    pub region: String,
    pub has_custom_health: bool,
}

/// Why a call failed.
#[derive(Debug)]
pub struct RegistryError {
    /// The code of the API; empty if there was no response.
    code: String,
    pub text: String,
    /// Whether the same call may succeed later.
    pub is_temporary: bool,
}

impl RegistryError {
    pub fn temporary(text: impl ToString) -> RegistryError {
        RegistryError { code: String::new(), text: text.to_string(), is_temporary: true }
    }
}

impl Registry {
    /// Fails if a server needs the CA bundle, and that cannot be used.
    pub fn new(urls: Vec<Url>) -> Result<Registry, CommandFailure> {
        let credentials = variable("AWS_ACCESS_KEY_ID").zip(variable("AWS_SECRET_ACCESS_KEY")).map(
            |(key, secret)| {
                Credentials::new(key, secret, variable("AWS_SESSION_TOKEN"), None, "environment")
            },
        );

        // As in AWS's command line, the bundle replaces the system's certificate authorities.
        let uses_tls = urls.iter().any(|url| url.scheme() == "https");
        let authorities = match variable("AWS_CA_BUNDLE") {
            Some(file) if uses_tls => net::tls::authorities(file.as_ref()).map_err(|error| {
                format!("AWS_CA_BUNDLE cannot be used: {error}. Name a PEM file there, or unset it")
            })?,
            _ => net::tls::system_authorities(),
        };

        let client = Client::new(&urls, Trust::Authorities(authorities));
        Ok(Registry { urls, failures: AtomicUsize::new(0), client, credentials })
    }

    fn url(&self) -> &Url {
        &self.urls[self.failures.load(Ordering::Relaxed) % self.urls.len()]
    }

    /// Finds a service by its id, its ARN or its DNS name. `region` is the task's, which an ARN overrides.
    pub async fn find(&self, given: &str, region: &str) -> Result<Service, RegistryError> {
        let region =
            given.strip_prefix("arn:").and_then(|arn| arn.split(':').nth(2)).unwrap_or(region);
        let service =
            match given.starts_with("arn:") || given.starts_with("srv-") && !given.contains('.') {
                true => self.call("GetService", region, &json!({ "Id": given })).await?["Service"]
                    .take(),
                false => self.named(given, region).await?,
            };
        Ok(Service {
            id: service["Id"].as_str().unwrap_or_default().to_owned(),
            region: region.to_owned(),
            has_custom_health: service["HealthCheckCustomConfig"].is_object(),
        })
    }

    async fn named(&self, given: &str, region: &str) -> Result<Value, RegistryError> {
        let name =
            |resource: &Value| resource["Name"].as_str().unwrap_or_default().to_ascii_lowercase();
        let requested = given.trim_end_matches('.').to_ascii_lowercase();
        for namespace in self.list("Namespaces", region, json!({})).await? {
            let Some(service) = requested.strip_suffix(&format!(".{}", name(&namespace))) else {
                continue;
            };
            let filter =
                json!({ "Filters": [{ "Name": "NAMESPACE_ID", "Values": [namespace["Id"]] }] });
            if let Some(found) = self
                .list("Services", region, filter)
                .await?
                .into_iter()
                .find(|one| name(one) == service)
            {
                return Ok(found);
            }
        }
        let text = format!(
            "{} has no service {given}; create it, or correct -service (NAME.NAMESPACE)",
            UrlText(self.url().as_str())
        );
        Err(RegistryError { is_temporary: false, ..RegistryError::temporary(text) })
    }

    /// All pages of a list.
    async fn list(
        &self,
        what: &str,
        region: &str,
        mut request: Value,
    ) -> Result<Vec<Value>, RegistryError> {
        let mut all = Vec::new();
        loop {
            let mut page = self.call(&format!("List{what}"), region, &request).await?;
            all.extend(items(&page[what]).iter().cloned());
            request["NextToken"] = page["NextToken"].take();
            if request["NextToken"].is_null() {
                return Ok(all);
            }
        }
    }

    /// Calls an operation on an instance. Returns false if the service does not have it.
    pub async fn call_unless_absent(
        &self,
        operation: &str,
        region: &str,
        input: &Value,
    ) -> Result<bool, RegistryError> {
        match self.call(operation, region, input).await {
            Err(error) if error.code == "InstanceNotFound" => Ok(false),
            other => other.map(|_| true),
        }
    }

    pub async fn call(
        &self,
        operation: &str,
        region: &str,
        input: &Value,
    ) -> Result<Value, RegistryError> {
        let result = self.request(operation, region, input).await;
        if result.as_ref().is_err_and(|error| error.is_temporary) {
            // Fail over, so that the caller's retry goes to the next server.
            self.failures.fetch_add(1, Ordering::Relaxed);
        }
        result
    }

    async fn request(
        &self,
        operation: &str,
        region: &str,
        input: &Value,
    ) -> Result<Value, RegistryError> {
        let limits = Limits { connect: LIMIT, silence: LIMIT, total: Some(LIMIT) };
        let mut request =
            Request { limits, ..Request::post(self.url().clone(), input.to_string()) };
        let target = format!("Route53AutoNaming_v20170314.{operation}");
        let headers =
            [("content-type", "application/x-amz-json-1.1"), ("x-amz-target", target.as_str())];
        let signature = self.signature(&request, &headers, region).unwrap_or_default();
        let all = headers
            .into_iter()
            .chain(signature.iter().map(|(name, value)| (*name, value.as_str())));
        request.headers.extend(all.filter_map(|(name, value)| {
            Some((HeaderName::from_static(name), HeaderValue::from_str(value).ok()?))
        }));
        let mut response = self.client.send(request).await.map_err(RegistryError::temporary)?;
        let body = response.body.read(RESPONSE_MAX).await.map_err(RegistryError::temporary)?;
        let body = serde_json::from_slice::<Value>(&body).ok().filter(Value::is_object);
        match body {
            Some(body) if response.status.is_success() => Ok(body),
            body => Err(self.error(operation, response.status, &body.unwrap_or_default())),
        }
    }

    fn error(&self, operation: &str, status: http::StatusCode, body: &Value) -> RegistryError {
        let code = body["__type"].as_str().unwrap_or_default();
        let message = body["Message"].as_str().unwrap_or("is this the port of Cloud Map?");
        RegistryError {
            code: code.to_owned(),
            text: format!(
                "{operation} at {}: {}: {message}",
                UrlText(self.url().as_str()),
                if code.is_empty() { status.as_str() } else { code }
            ),
            is_temporary: status.is_server_error()
                || matches!(status.as_u16(), 408 | 429)
                || matches!(
                    code,
                    "RequestLimitExceeded" | "ThrottlingException" | "DuplicateRequest"
                ),
        }
    }

    /// The headers that sign a request; `None` without credentials.
    fn signature(
        &self,
        request: &Request,
        headers: &[(&str, &str)],
        region: &str,
    ) -> Option<Vec<(&'static str, String)>> {
        let identity = self.credentials.clone()?.into();
        let params =
            SigningParams::builder().identity(&identity).settings(SigningSettings::default());
        let params =
            params.region(region).name("servicediscovery").time(SystemTime::now()).build().ok()?;
        let body = SignableBody::Bytes(&request.body);
        let signable = SignableRequest::new(
            "POST",
            request.url.expose().as_str(),
            headers.iter().copied(),
            body,
        )
        .ok()?;
        let (added, _) = sign(signable, &params.into()).ok()?.into_parts().0.into_parts();
        Some(added.iter().map(|header| (header.name(), header.value().to_owned())).collect())
    }
}
