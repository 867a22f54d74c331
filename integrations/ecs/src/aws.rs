//! The client of AWS.
//!
//! The calls of ECS (`calls`) and those of EC2, SQS, Cloud Map and load balancers (`others`) are made here, because their
//! crates of the SDK would add minutes to a build. The SDK supplies the `credentials`, the signatures, the `endpoints`
//! and the connections. All calls pass through `signed` and the `limiter`, and `retry` decides what follows a failure.
//! A response has at most [`MAX_RESPONSE`] bytes, and must arrive within [`ATTEMPT_LIMIT`] and the deadline of its bucket.

mod calls;
mod clock;
mod credentials;
mod endpoints;
mod limiter;
mod others;
mod responses;
mod retry;
mod signed;
mod transport;

pub use calls::{SERVICES_PER_CALL, TASKS_PER_CALL};
pub use endpoints::{EndpointError, Endpoints, Variant};
pub use others::Message;
pub use retry::resuming;

use super::settings::{Access, Login};
use aws_config::identity::IdentityCache;
use aws_config::retry::RetryConfig;
use aws_config::stalled_stream_protection::StalledStreamProtectionConfig;
use aws_config::timeout::TimeoutConfig;
use aws_config::{BehaviorVersion, ConfigLoader, Region, SdkConfig};
use aws_smithy_runtime_api::client::http::HttpConnectorSettings;
use clock::SigningClock;
use credentials::CredentialCache;
use gocompat::xml;
use limiter::Limiter;
use model::Text;
use retry::{ErrorClass, Quota};
use rutter_core::Finding;
use serde_json::Value;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;
use transport::Transport;
use url::Url;

/// A tag by which tasks of ECS or instances of EC2 are selected.
#[derive(Debug, Clone, Copy)]
pub struct TagFilter<'a> {
    /// The name of the tag.
    pub key: &'a str,
    /// The value that it must have.
    pub value: &'a str,
}

const CONNECT_LIMIT: Duration = Duration::from_secs(5);
/// Longer than the 20 seconds for which SQS delays an empty response.
const ATTEMPT_LIMIT: Duration = Duration::from_secs(30);
const MAX_RESPONSE: usize = 32 << 20;
/// EC2's responses have about 10 levels, and about 200 elements for each machine.
const XML_LIMITS: xml::Limits = xml::Limits { depth: 32, elements: 2_000_000 };
/// The most characters of an error's message that are shown.
const SHOWN_MESSAGE: usize = 400;

/// The codes with which the services reject credentials and deny a permission.
const REJECTED: &[&str] = &[
    "AuthFailure",
    "ExpiredToken",
    "ExpiredTokenException",
    "InvalidClientTokenId",
    "InvalidSignatureException",
    "RequestExpired",
    "SignatureDoesNotMatch",
    "UnrecognizedClientException",
];
const DENIED: &[&str] = &["AccessDenied", "AccessDeniedException", "UnauthorizedOperation"];

/// The access of one source to AWS.
pub struct Aws {
    /// The region.
    pub region: Text,
    config: SdkConfig,
    ecs_endpoint: Option<Url>,
    ec2_endpoint: Option<Url>,
    endpoints: Endpoints,
    connector: aws_smithy_http_client::Connector,
    /// `None` if requests are not signed.
    credentials: Option<CredentialCache>,
    clock: SigningClock,
    limiter: Limiter,
    max_attempts: u32,
    /// By the name of the service.
    retry_quotas: Mutex<BTreeMap<&'static str, Arc<Quota>>>,
}

/// Why a call has failed, after its last attempt.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AwsError {
    /// The operation.
    pub call: &'static str,
    pub failure: FailureKind,
    /// The details.
    pub message: String,
    class: ErrorClass,
    /// The back-off that the response has asked for.
    retry_after: Option<Duration>,
}

/// The kind of a failure.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum FailureKind {
    /// There are no credentials.
    Credentials,
    /// There was no complete response.
    Transport,
    /// The response lacks what was requested.
    Incomplete,
    /// The service has returned an error, with this status and code.
    Service(u16, String),
}

impl Aws {
    /// Finds the region. Credentials are loaded by the first call.
    pub async fn open(access: &Access, interval: Duration) -> Result<Aws, Finding> {
        let loader = loader(access).no_credentials().identity_cache(IdentityCache::no_cache());
        let config = loader.load().await;
        let Some(region) = config.region().cloned() else {
            let detail = "set region, or AWS_REGION in the environment".to_owned();
            return Err(Finding::failure("region is unknown", detail));
        };

        let transport = Transport::load(&config, access.endpoint.as_ref()).await?;
        let timeouts = HttpConnectorSettings::builder().connect_timeout(CONNECT_LIMIT).build();
        let credentials = (access.login != Login::Anonymous).then(|| {
            let access = Access { region: Some(region.to_string()), ..access.clone() };
            CredentialCache::new(access, transport.clone())
        });

        let variant = Variant {
            fips: config.use_fips().unwrap_or_default(),
            dual_stack: config.use_dual_stack().unwrap_or_default(),
        };
        let endpoints = Endpoints::of(region.as_ref(), variant)
            .await
            .map_err(|error| Finding::failure("region has no such endpoint", error.to_string()))?;

        Ok(Aws {
            endpoints,
            region: region.as_ref().into(),
            ecs_endpoint: access.endpoint.clone(),
            ec2_endpoint: access.ec2_endpoint.clone(),
            connector: transport.connector(timeouts),
            max_attempts: transport.max_attempts(),
            retry_quotas: Mutex::default(),
            clock: SigningClock::default(),
            limiter: Limiter::new(access.calls_per_second, interval),
            credentials,
            config,
        })
    }

    /// Makes the next call load credentials again if AWS has rejected these.
    fn noticed(&self, error: AwsError) -> AwsError {
        if let Some(credentials) = &self.credentials
            && error.has_code(REJECTED)
        {
            credentials.reload();
        }
        error
    }
}

/// Loads the configuration of the environment, with that of the block in front.
fn loader(access: &Access) -> ConfigLoader {
    let limits = TimeoutConfig::builder().connect_timeout(CONNECT_LIMIT);
    let mut loader = aws_config::defaults(BehaviorVersion::latest())
        .retry_config(RetryConfig::standard())
        // It would take a busy process for a stalled server. An attempt has its own limit.
        .stalled_stream_protection(StalledStreamProtectionConfig::disabled())
        .timeout_config(limits.operation_attempt_timeout(ATTEMPT_LIMIT).build());
    if let Some(region) = &access.region {
        loader = loader.region(Region::new(region.clone()));
    }
    if let Login::Profile(name) = &access.login {
        loader = loader.profile_name(name);
    }
    loader
}

impl AwsError {
    fn new(call: &'static str, failure: FailureKind, message: impl AsRef<str>) -> AwsError {
        let class = ErrorClass::of(&failure);
        AwsError { call, failure, message: printable(message.as_ref()), class, retry_after: None }
    }

    fn late(call: &'static str, limit: Duration) -> AwsError {
        let message = format!("no response within {} s", limit.as_secs());
        AwsError {
            class: ErrorClass::TimedOut,
            ..AwsError::new(call, FailureKind::Transport, message)
        }
    }

    fn incomplete(call: &'static str, message: impl AsRef<str>) -> AwsError {
        AwsError::new(call, FailureKind::Incomplete, message)
    }

    /// Whether the service has returned one of these codes.
    pub fn has_code(&self, codes: &[&str]) -> bool {
        matches!(&self.failure, FailureKind::Service(_, code) if codes.contains(&code.as_str()))
    }
}

impl From<AwsError> for Finding {
    fn from(error: AwsError) -> Finding {
        let cause = match error.failure {
            FailureKind::Credentials => "no credentials for AWS",
            FailureKind::Transport => "AWS cannot be read",
            FailureKind::Incomplete => "response of AWS is incomplete",
            _ if error.has_code(REJECTED) => "AWS rejects the credentials",
            _ if error.has_code(DENIED) => "AWS denies access",
            _ if error.class == ErrorClass::Throttled => "AWS throttles the calls",
            FailureKind::Service(..) => "AWS returns an error",
        };
        let AwsError { call, failure, message, .. } = error;
        let detail = match failure {
            FailureKind::Service(status, code) if code.is_empty() => {
                format!("{call}: status {status}")
            }
            FailureKind::Service(_, code) => format!("{call}: {code}: {message}"),
            _ => format!("{call}: {message}"),
        };
        Finding::failure(cause, detail)
    }
}

/// Shortens a text from AWS for a finding, and removes control characters.
fn printable(text: &str) -> String {
    text.chars().filter(|letter| !letter.is_control()).take(SHOWN_MESSAGE).collect()
}

/// Parses the body of a response in the protocol JSON.
fn json_object(call: &'static str, body: &[u8]) -> Result<Value, AwsError> {
    let parsed = serde_json::from_slice(body).ok().filter(Value::is_object);
    parsed.ok_or_else(|| AwsError::incomplete(call, "the response is no JSON object"))
}

/// An error with its causes.
fn chain(error: &(dyn std::error::Error + 'static)) -> String {
    let all = std::iter::successors(Some(error), |error| error.source());
    all.map(ToString::to_string).collect::<Vec<_>>().join(": ")
}
