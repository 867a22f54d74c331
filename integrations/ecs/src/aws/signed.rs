//! Makes, signs and repeats the requests for which the SDK's crates are not built.
//!
//! They are sent by the SDK's connector instead of `net::client`, so that all calls of a source use the same proxy
//! (`HTTPS_PROXY`) and keep their connections.

use super::limiter::Bucket;
use super::{
    ATTEMPT_LIMIT, ATTEMPTS, Aws, AwsError, CONNECT_LIMIT, FIRST_BACKOFF, Failure, MAX_RESPONSE,
    XML_LIMITS, chain,
};
use aws_credential_types::Credentials;
use aws_sigv4::http_request::{SignableBody, SignableRequest, SigningSettings, sign};
use aws_sigv4::sign::v4::SigningParams;
use aws_smithy_http_client::Connector;
use aws_smithy_http_client::proxy::ProxyConfig;
use aws_smithy_http_client::tls::{Provider, rustls_provider::CryptoMode};
use aws_smithy_runtime_api::box_error::BoxError;
use aws_smithy_runtime_api::client::http::{HttpConnector, HttpConnectorSettings};
use aws_smithy_runtime_api::client::orchestrator::HttpRequest;
use aws_smithy_types::body::SdkBody;
use aws_types::service_config::ServiceConfigKey;
use bytes::Bytes;
use gocompat::xml::Element;
use http_body_util::{BodyExt, Limited};
use serde_json::Value;
use std::time::SystemTime;
use url::form_urlencoded::Serializer;

/// A service of AWS.
#[derive(Debug, Clone, Copy)]
pub struct Api {
    /// Its name in host names and signatures.
    pub name: &'static str,
    /// Its id in the SDKs, after which `AWS_ENDPOINT_URL_…` is named.
    pub id: &'static str,
    pub protocol: Protocol,
    /// `None` if its calls are not limited.
    pub bucket: Option<Bucket>,
}

/// How the calls of a service are encoded.
#[derive(Debug, Clone, Copy)]
pub enum Protocol {
    /// JSON, with the prefix of `X-Amz-Target` and the content type.
    Json(&'static str, &'static str),
    /// A form with XML in return, with the version of the API.
    Query(&'static str),
}

/// A call, ready to be signed.
pub struct Call {
    api: Api,
    name: &'static str,
    url: String,
    headers: Vec<(&'static str, String)>,
    body: String,
}

/// The connector, with the SDK's defaults.
pub fn connector() -> Connector {
    Connector::builder()
        .connector_settings(HttpConnectorSettings::builder().connect_timeout(CONNECT_LIMIT).build())
        .proxy_config(ProxyConfig::from_env())
        .tls_provider(Provider::Rustls(CryptoMode::AwsLc))
        .build()
}

impl Call {
    /// A call with these parameters: an object, which for a form has only strings.
    pub fn new(api: Api, name: &'static str, url: String, parameters: &Value) -> Call {
        let (headers, body) = match api.protocol {
            Protocol::Json(prefix, kind) => {
                let target = ("x-amz-target", format!("{prefix}.{name}"));
                (vec![("content-type", kind.to_owned()), target], parameters.to_string())
            }
            Protocol::Query(version) => {
                let given = parameters.as_object().into_iter().flatten();
                let given = given.filter_map(|(key, value)| Some((key.as_str(), value.as_str()?)));
                let mut form = Serializer::new(String::new());
                form.extend_pairs([("Action", name), ("Version", version)]).extend_pairs(given);
                let kind = "application/x-www-form-urlencoded; charset=utf-8";
                (vec![("content-type", kind.to_owned())], form.finish())
            }
        };
        Call { api, name, url, headers, body }
    }

    fn request(
        &self,
        region: &str,
        credentials: Option<Credentials>,
    ) -> Result<HttpRequest, BoxError> {
        let mut request = http::Request::post(&self.url);
        for (name, value) in &self.headers {
            request = request.header(*name, value);
        }
        let mut request = request.body(SdkBody::from(self.body.as_str()))?;
        if let Some(credentials) = credentials {
            let identity = credentials.into();
            let parameters =
                SigningParams::builder().identity(&identity).region(region).name(self.api.name);
            let parameters =
                parameters.time(SystemTime::now()).settings(SigningSettings::default()).build()?;
            let headers = self.headers.iter().map(|(name, value)| (*name, value.as_str()));
            let signable = SignableRequest::new(
                "POST",
                &self.url,
                headers,
                SignableBody::Bytes(self.body.as_bytes()),
            )?;
            let (instructions, _) = sign(signable, &parameters.into())?.into_parts();
            instructions.apply_to_request_http1x(&mut request);
        }
        Ok(request.try_into()?)
    }

    /// The error in a response with this status.
    fn error(&self, status: u16, body: &[u8]) -> AwsError {
        let (code, message) = match self.api.protocol {
            Protocol::Json(..) => {
                let error: Value = serde_json::from_slice(body).unwrap_or_default();
                let code = error["__type"].as_str().and_then(|code| code.rsplit('#').next());
                let message = error["message"].as_str().or(error["Message"].as_str());
                (code.unwrap_or_default().to_owned(), message.unwrap_or_default().to_owned())
            }
            Protocol::Query(_) => {
                let root = Element::parse(body, XML_LIMITS).unwrap_or_default();
                let errors = [root.all("Errors/Error"), root.all("Error")].concat();
                let text = |name| errors.first().map_or("", |error| error.text(name)).to_owned();
                (text("Code"), text("Message"))
            }
        };
        AwsError::new(self.name, Failure::Service(status, code), message)
    }
}

impl Aws {
    /// The URL of a service that the environment or the profile has set.
    pub(super) fn configured_endpoint(&self, api: Api) -> Option<String> {
        let key = ServiceConfigKey::builder().service_id(api.id).env("AWS_ENDPOINT_URL");
        let key = key.profile("endpoint_url").build().expect("all three parts are set");
        let its_own = self.config.service_config().and_then(|config| config.load_config(key));
        its_own.or(self.config.endpoint_url().map(str::to_owned))
    }

    /// The URL of a service.
    pub(super) fn endpoint(&self, api: Api) -> String {
        self.configured_endpoint(api).unwrap_or_else(|| self.endpoints.url(api.name))
    }

    /// Sends a call, and returns the body of its response.
    pub(super) async fn call(&self, call: Call) -> Result<Bytes, AwsError> {
        let Some(bucket) = call.api.bucket else { return self.attempts(&call).await };
        self.limiter
            .run(bucket, self.attempts(&call))
            .await
            .map_err(|limit| AwsError::late(call.name, limit))?
    }

    async fn attempts(&self, call: &Call) -> Result<Bytes, AwsError> {
        let mut backoff = algorithms::Backoff::new(FIRST_BACKOFF, super::MAX_BACKOFF);
        for _ in 1..ATTEMPTS {
            match self.attempt(call).await {
                Err(error) if error.is_transient() => {}
                other => return other,
            }
            tokio::time::sleep(backoff.next_wait()).await;
        }
        self.attempt(call).await
    }

    async fn attempt(&self, call: &Call) -> Result<Bytes, AwsError> {
        let failed = |failure, why| AwsError::new(call.name, failure, why);
        let credentials = match &self.credentials {
            Some(cache) => {
                Some(cache.get().await.map_err(|why| failed(Failure::Credentials, why))?)
            }
            None => None,
        };
        let exchange = async {
            let response = self.connector.call(call.request(&self.region, credentials)?).await?;
            let status = response.status();
            let body = Limited::new(response.into_body(), MAX_RESPONSE).collect().await?;
            Ok::<_, BoxError>((status, body.to_bytes()))
        };
        match tokio::time::timeout(ATTEMPT_LIMIT, exchange).await {
            Ok(Ok((status, body))) if status.is_success() => Ok(body),
            Ok(Ok((status, body))) => Err(self.noticed(call.error(status.as_u16(), &body))),
            Ok(Err(error)) => Err(failed(Failure::Transport, chain(&*error))),
            Err(_) => Err(AwsError::late(call.name, ATTEMPT_LIMIT)),
        }
    }
}
