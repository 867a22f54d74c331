//! Makes, signs and retries the requests to AWS.
//!
//! They are sent by the SDK's connector instead of `net::client`, so that all calls of a source use the same proxy
//! (`HTTPS_PROXY`) and keep their connections.

use super::limiter::Bucket;
use super::retry::{ErrorClass, Retries};
use super::{ATTEMPT_LIMIT, Aws, AwsError, FailureKind, MAX_RESPONSE, XML_LIMITS, chain};
use algorithms::sync::lock;
use aws_credential_types::Credentials;
use aws_sigv4::http_request::{SignableBody, SignableRequest, SigningSettings, sign};
use aws_sigv4::sign::v4::SigningParams;
use aws_smithy_runtime_api::box_error::BoxError;
use aws_smithy_runtime_api::client::connection::CaptureSmithyConnection;
use aws_smithy_runtime_api::client::http::HttpConnector;
use aws_smithy_runtime_api::client::orchestrator::HttpRequest;
use aws_smithy_runtime_api::http::Headers;
use aws_smithy_types::body::SdkBody;
use aws_types::service_config::ServiceConfigKey;
use bytes::Bytes;
use gocompat::xml::Element;
use http_body_util::{BodyExt, Limited};
use net::secret::Echoes;
use serde_json::Value;
use std::sync::Arc;
use std::time::{Duration, SystemTime};
use tracing::debug;
use url::form_urlencoded::Serializer;

const USER_AGENT: &str = concat!("rutter/", env!("CARGO_PKG_VERSION"));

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

/// A complete response.
struct Response {
    status: u16,
    headers: Headers,
    body: Bytes,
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
        time: SystemTime,
    ) -> Result<HttpRequest, BoxError> {
        let mut request = http::Request::post(&self.url).header("user-agent", USER_AGENT);
        for (name, value) in &self.headers {
            request = request.header(*name, value);
        }
        let mut request = request.body(SdkBody::from(self.body.as_str()))?;
        if let Some(credentials) = credentials {
            let identity = credentials.into();
            let parameters =
                SigningParams::builder().identity(&identity).region(region).name(self.api.name);
            let parameters = parameters.time(time).settings(SigningSettings::default()).build()?;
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

    /// The error that a response reports.
    fn error(&self, Response { status, headers, body }: &Response, echoes: &Echoes) -> AwsError {
        let (code, message) = match self.api.protocol {
            Protocol::Json(..) => {
                let error: Value = serde_json::from_slice(body).unwrap_or_default();
                let in_body = error["__type"].as_str().or(error["code"].as_str());
                let code = headers.get("x-amzn-errortype").or(in_body).map(bare_code);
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

        let milliseconds = headers.get("x-amz-retry-after").and_then(|text| text.parse().ok());
        AwsError {
            retry_after: milliseconds.map(Duration::from_millis),
            ..AwsError::new(self.name, FailureKind::Service(*status, code), echoes.hide_in(message))
        }
    }
}

/// Removes the namespace before an error's code and the URL after it: `NAMESPACE#CODE:URL`.
///
/// Source: Smithy, "AWS JSON 1.1 protocol", operation error serialization.
fn bare_code(code: &str) -> &str {
    let code = code.split_once(':').map_or(code, |(code, _url)| code);
    code.split_once('#').map_or(code, |(_namespace, code)| code)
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
        let quota = Arc::clone(lock(&self.retry_quotas).entry(call.api.name).or_default());
        let mut retries = Retries::new(self.max_attempts, &quota);

        loop {
            let connection = CaptureSmithyConnection::new();
            let error = match self.attempt_within_limits(&call, &connection).await {
                Ok(body) => {
                    retries.succeeded();
                    return Ok(body);
                }
                Err(error) => error,
            };

            if error.class.needs_new_connection()
                && let Some(connection) = connection.get()
            {
                connection.poison();
            }

            let Some(backoff) = retries.after(&error) else { return Err(error) };
            debug!(call = call.name, class = ?error.class, ?backoff, "call of AWS will be retried");
            tokio::time::sleep(backoff).await;
        }
    }

    /// AWS counts a retry like any other call, so each attempt waits for our rate limit.
    async fn attempt_within_limits(
        &self,
        call: &Call,
        connection: &CaptureSmithyConnection,
    ) -> Result<Bytes, AwsError> {
        // Loading credentials can take longer than the deadline of a call, which would then hide the real cause.
        self.credentials_for(call).await?;

        // Without the box, the future of each caller would contain this large one.
        let attempt = Box::pin(self.attempt(call, connection));
        let Some(bucket) = call.api.bucket else { return attempt.await };

        self.limiter.run(bucket, attempt).await.map_err(|limit| AwsError::late(call.name, limit))?
    }

    async fn attempt(
        &self,
        call: &Call,
        connection: &CaptureSmithyConnection,
    ) -> Result<Bytes, AwsError> {
        let credentials = self.credentials_for(call).await?;
        let signed_at = self.clock.now();

        // When AWS rejects a signature, it quotes the signed headers, including the session token.
        let token = credentials.as_ref().and_then(Credentials::session_token);
        let echoes = Echoes::of_token(token.unwrap_or_default());

        let exchange = async {
            let mut request = call.request(&self.region, credentials, signed_at)?;
            request.add_extension(connection.clone());
            self.exchange(request).await
        };
        let response = match tokio::time::timeout(ATTEMPT_LIMIT, exchange).await {
            Ok(Ok(response)) => response,
            Ok(Err(error)) => {
                return Err(AwsError::new(call.name, FailureKind::Transport, chain(&*error)));
            }
            Err(_) => return Err(AwsError::late(call.name, ATTEMPT_LIMIT)),
        };

        if (200..300).contains(&response.status) {
            return Ok(response.body);
        }

        let mut error = self.noticed(call.error(&response, &echoes));
        if error.class == ErrorClass::Permanent && self.clock.is_far_from(signed_at) {
            error.class = ErrorClass::ClockSkew;
        }
        Err(error)
    }

    async fn exchange(&self, request: HttpRequest) -> Result<Response, BoxError> {
        let mut response = self.connector.call(request).await?;
        self.clock.follow(response.headers());

        let body = Limited::new(response.take_body(), MAX_RESPONSE).collect().await?;
        Ok(Response {
            status: response.status().as_u16(),
            headers: std::mem::take(response.headers_mut()),
            body: body.to_bytes(),
        })
    }

    /// The credentials with which a call is signed; `None` if this source signs no calls.
    async fn credentials_for(&self, call: &Call) -> Result<Option<Credentials>, AwsError> {
        let Some(cache) = &self.credentials else { return Ok(None) };

        match cache.get().await {
            Ok(credentials) => Ok(Some(credentials)),
            Err(why) => Err(AwsError::new(call.name, FailureKind::Credentials, why)),
        }
    }
}
