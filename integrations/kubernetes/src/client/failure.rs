//! Turns the errors of a client into text without secrets.

use http::StatusCode;
use kube::client::{AuthError, RustlsTlsError};
use std::error::Error;
use std::time::Duration;

/// The longest wait that the API server can request.
pub const MAX_RETRY_AFTER: Duration = Duration::from_secs(300);

/// The most characters of an error that are shown.
const MAX_SHOWN: usize = 600;

/// Why a call has failed.
#[derive(Debug, Clone, Default)]
pub struct ApiError {
    pub text: String,
    /// The HTTP status, if the API server has responded.
    pub status: Option<u16>,
    /// How long the API server has asked us to wait before the next call.
    pub retry_after: Duration,
}

impl ApiError {
    /// A failure without a response.
    pub fn new(text: impl Into<String>) -> ApiError {
        ApiError { text: text.into().chars().take(MAX_SHOWN).collect(), ..ApiError::default() }
    }

    /// The error for a call that has exceeded its time limit.
    pub fn late(limit: Duration) -> ApiError {
        ApiError::new(format!("no response within {} s", limit.as_secs()))
    }

    /// The error for a call that is not sent, because the API server has asked for a back-off.
    pub(super) fn paused(remaining: Duration) -> ApiError {
        let text = format!(
            "status 429: the API server has asked for a back-off, which ends in {} s",
            remaining.as_secs()
        );

        ApiError {
            status: Some(StatusCode::TOO_MANY_REQUESTS.as_u16()),
            retry_after: remaining,
            ..ApiError::new(text)
        }
    }

    /// Whether the API server has responded with this status.
    pub fn has_status(&self, status: StatusCode) -> bool {
        self.status == Some(status.as_u16())
    }

    /// Joins the first line of an error and of each of its causes. Further lines are dropped, because they may quote a
    /// file with secrets.
    pub(super) fn of(error: &(dyn Error + 'static)) -> ApiError {
        let mut text = String::new();
        let mut remedy = None;

        for cause in std::iter::successors(Some(error), |error| cause_of(*error)) {
            // The library wraps the errors of our own layer.
            if let Some(own) = cause.downcast_ref::<ApiError>() {
                return own.clone();
            }

            if let Some(replacement) = in_place_of_secrets(cause) {
                // The text so far is dropped too, because each error quotes its cause.
                return ApiError::new(replacement);
            }

            let line = cause.to_string().lines().next().unwrap_or_default().to_owned();
            if !text.contains(&line) {
                text = if text.is_empty() { line } else { format!("{text}: {line}") };
            }
            remedy = remedy.or(remedy_for_certificate(cause));
        }

        match remedy {
            Some(remedy) => ApiError::new(format!("{remedy} ({text})")),
            None => ApiError::new(text),
        }
    }
}

/// The next cause of an error. `source` alone is not enough, because it skips the error that an I/O error wraps.
fn cause_of<'e>(error: &'e (dyn Error + 'static)) -> Option<&'e (dyn Error + 'static)> {
    match error.downcast_ref::<std::io::Error>() {
        Some(wrapper) => Some(wrapper.get_ref()?),
        None => error.source(),
    }
}

/// Our own text for the library's errors that quote a proxy's password, or a command with the token that it printed.
fn in_place_of_secrets(error: &(dyn Error + 'static)) -> Option<String> {
    use kube::Error::{ProxyProtocolDisabled, ProxyProtocolUnsupported};

    if let Some(AuthError::AuthExecRun { out, .. }) = error.downcast_ref() {
        let errors = String::from_utf8_lossy(&out.stderr);
        return Some(format!(
            "the command of the auth-provider: {}: {}",
            out.status,
            errors.trim()
        ));
    }

    match error.downcast_ref()? {
        ProxyProtocolUnsupported { proxy_url } | ProxyProtocolDisabled { proxy_url, .. } => {
            let scheme = proxy_url.scheme_str().unwrap_or_default();
            Some(format!("the configured proxy uses the unsupported protocol {scheme:?}"))
        }
        _ => None,
    }
}

/// Explains the certificates that kubectl accepts and rustls does not.
fn remedy_for_certificate(error: &(dyn Error + 'static)) -> Option<&'static str> {
    use rustls::CertificateError::{Other, UnknownIssuer};
    use rustls::Error::InvalidCertificate;

    if let Some(RustlsTlsError::InvalidPrivateKey(InvalidCertificate(_))) = error.downcast_ref() {
        return Some(
            "the client certificate is damaged or of X.509 version 1; issue one of version 3, for example with the \
             extension extendedKeyUsage=clientAuth",
        );
    }

    if let Some(InvalidCertificate(UnknownIssuer | Other(_))) = error.downcast_ref() {
        return Some(
            "the certificate authority must be the one that has issued the API server's certificate, and cannot be that \
             certificate itself",
        );
    }

    None
}

impl std::fmt::Display for ApiError {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&self.text)
    }
}

impl Error for ApiError {}

impl From<kube::Error> for ApiError {
    fn from(error: kube::Error) -> ApiError {
        let kube::Error::Api(status) = error else { return ApiError::of(&error) };

        let advice = match StatusCode::from_u16(status.code) {
            Ok(StatusCode::UNAUTHORIZED) => "; the token or certificate is wrong or has expired",
            Ok(StatusCode::GONE) => "; all objects are listed again",
            _ => "",
        };
        let seconds = status.details.as_ref().map_or(0, |it| it.retry_after_seconds);

        ApiError {
            status: Some(status.code),
            retry_after: MAX_RETRY_AFTER.min(Duration::from_secs(seconds.into())),
            ..ApiError::new(format!("status {}: {}{advice}", status.code, status.message.trim()))
        }
    }
}
