//! The client of AWS.
//!
//! `sdk` calls ECS with the official SDK. The few calls of EC2, SQS, Cloud Map and load balancers (`others`) are made
//! and signed here (`signed`), because their crates of the SDK would add minutes to a build. Both ways share the
//! `credentials`, the `limiter`, and these rules:
//!
//! | | |
//! |---|---|
//! | repeated | throttling, status 500 and above, timeouts, broken connections |
//! | attempts | [`ATTEMPTS`], after waits of about [`FIRST_BACKOFF`], doubled each time |
//! | response | at most [`MAX_RESPONSE`] bytes, within [`ATTEMPT_LIMIT`] |
//! | all attempts of a call | within the deadline of its bucket |

mod convert;
mod credentials;
mod endpoints;
mod limiter;
mod others;
mod sdk;
mod signed;

pub use others::Message;
pub use sdk::{SERVICES_PER_CALL, TASKS_PER_CALL};

use super::settings::{Access, Login};
use aws_config::retry::RetryConfig;
use aws_config::timeout::TimeoutConfig;
use aws_config::{BehaviorVersion, ConfigLoader, Region, SdkConfig};
use aws_sdk_ecs::config::{IdentityCache, StalledStreamProtectionConfig};
use credentials::CredentialCache;
use endpoints::Endpoints;
use gocompat::xml;
use limiter::Limiter;
use model::Text;
use rutter_core::Diagnostic;
use std::time::Duration;
use url::Url;

const ATTEMPTS: u32 = 3;
const FIRST_BACKOFF: Duration = Duration::from_millis(500);
const MAX_BACKOFF: Duration = Duration::from_secs(20);
const CONNECT_LIMIT: Duration = Duration::from_secs(5);
/// Longer than the 20 seconds for which SQS delays an empty response.
const ATTEMPT_LIMIT: Duration = Duration::from_secs(30);
const MAX_RESPONSE: usize = 32 << 20;
/// EC2's responses have about 10 levels, and about 200 elements for each machine.
const XML_LIMITS: xml::Limits = xml::Limits { depth: 32, elements: 2_000_000 };
/// The most characters of an error's message that are shown.
const SHOWN_MESSAGE: usize = 400;

/// The codes with which the services reject credentials, deny a right, and throttle.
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
const THROTTLED: &[&str] =
    &["RequestLimitExceeded", "RequestThrottled", "Throttling", "ThrottlingException"];

/// The access of one source to AWS.
pub struct Aws {
    /// The region.
    pub region: Text,
    config: SdkConfig,
    ecs: aws_sdk_ecs::Client,
    ec2_endpoint: Option<Url>,
    endpoints: Endpoints,
    connector: aws_smithy_http_client::Connector,
    /// `None` if requests are not signed.
    credentials: Option<CredentialCache>,
    limiter: Limiter,
}

/// Why a call has failed, after its last attempt.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AwsError {
    /// The operation.
    pub call: &'static str,
    pub failure: Failure,
    /// The details.
    pub message: String,
}

/// The kind of a failure.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Failure {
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
    pub async fn open(access: &Access, interval: Duration) -> Result<Aws, Diagnostic> {
        let loader = loader(access).no_credentials().identity_cache(IdentityCache::no_cache());
        let config = loader.load().await;
        let Some(region) = config.region().cloned() else {
            let detail = "set region, or AWS_REGION in the environment".to_owned();
            return Err(Diagnostic { cause: "region is unknown", detail });
        };
        let credentials = (access.login != Login::Anonymous).then(|| {
            CredentialCache::new(Access { region: Some(region.to_string()), ..access.clone() })
        });
        let variant = [config.use_fips(), config.use_dual_stack()].map(Option::unwrap_or_default);
        let endpoints = Endpoints::of(region.as_ref(), variant)
            .await
            .map_err(|detail| Diagnostic { cause: "region has no such endpoint", detail })?;
        Ok(Aws {
            endpoints,
            region: region.as_ref().into(),
            ecs: sdk::client(&config, access, credentials.clone()),
            ec2_endpoint: access.ec2_endpoint.clone(),
            connector: signed::connector(),
            limiter: Limiter::new(access.calls_per_second, interval),
            credentials,
            config,
        })
    }

    /// Makes the next call load credentials again if AWS has rejected these.
    fn noticed(&self, error: AwsError) -> AwsError {
        if let Some(credentials) = self.credentials.as_ref().filter(|_| error.has_code(REJECTED)) {
            credentials.reload();
        }
        error
    }
}

/// Loads the configuration of the environment, with that of the block in front.
fn loader(access: &Access) -> ConfigLoader {
    let retries = RetryConfig::standard()
        .with_max_attempts(ATTEMPTS)
        .with_initial_backoff(FIRST_BACKOFF)
        .with_max_backoff(MAX_BACKOFF);
    let limits = TimeoutConfig::builder().connect_timeout(CONNECT_LIMIT);
    let mut loader = aws_config::defaults(BehaviorVersion::latest())
        .retry_config(retries)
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
    fn new(call: &'static str, failure: Failure, message: impl AsRef<str>) -> AwsError {
        let letters = message.as_ref().chars().filter(|letter| !letter.is_control());
        AwsError { call, failure, message: letters.take(SHOWN_MESSAGE).collect() }
    }

    fn late(call: &'static str, limit: Duration) -> AwsError {
        AwsError::new(call, Failure::Transport, format!("no response within {} s", limit.as_secs()))
    }

    fn incomplete(call: &'static str, message: impl AsRef<str>) -> AwsError {
        AwsError::new(call, Failure::Incomplete, message)
    }

    /// Whether the service has returned one of these codes.
    pub fn has_code(&self, codes: &[&str]) -> bool {
        matches!(&self.failure, Failure::Service(_, code) if codes.contains(&code.as_str()))
    }

    fn is_transient(&self) -> bool {
        matches!(self.failure, Failure::Transport | Failure::Service(500.., _))
            || self.has_code(THROTTLED)
    }
}

impl From<AwsError> for Diagnostic {
    fn from(error: AwsError) -> Diagnostic {
        let cause = match error.failure {
            Failure::Credentials => "no credentials for AWS",
            Failure::Transport => "AWS cannot be read",
            Failure::Incomplete => "response of AWS is incomplete",
            _ if error.has_code(REJECTED) => "AWS rejects the credentials",
            _ if error.has_code(DENIED) => "AWS denies access",
            _ if error.has_code(THROTTLED) => "AWS throttles the calls",
            Failure::Service(..) => "AWS returns an error",
        };
        let AwsError { call, failure, message } = error;
        let detail = match failure {
            Failure::Service(status, code) if code.is_empty() => format!("{call}: status {status}"),
            Failure::Service(_, code) => format!("{call}: {code}: {message}"),
            _ => format!("{call}: {message}"),
        };
        Diagnostic { cause, detail }
    }
}

/// An error with its causes.
fn chain(error: &(dyn std::error::Error + 'static)) -> String {
    let all = std::iter::successors(Some(error), |error| error.source());
    all.map(ToString::to_string).collect::<Vec<_>>().join(": ")
}
