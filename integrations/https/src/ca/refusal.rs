//! Sorts the errors of a CA by what can be done about them (RFC 8555, 6.7). Pure.

use super::NONCE_ATTEMPTS;
use super::transport::LastResponse;
use http::StatusCode;
use instant_acme::{Error, Problem};
use model::site::FailureKind;
use std::time::Duration;

const TYPE_PREFIX: &str = "urn:ietf:params:acme:error:";

/// The most bytes of a reason. The CA's text can quote a site's response.
const MAX_REASON_BYTES: usize = 600;

/// The longest `Retry-After` of an outage that is obeyed. It stops the renewals of all hosts.
const LONGEST_OUTAGE: Duration = Duration::from_secs(3600);

/// Why a step has failed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{reason}")]
pub(crate) struct Refusal {
    pub kind: FailureKind,
    pub reason: String,
    /// How long the CA wants to be left alone.
    pub retry_after: Option<Duration>,
    pub special: Option<Special>,
}

/// The errors that the cluster repairs by itself.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Special {
    /// The request can be repeated at once.
    BadNonce,
    /// The CA has forgotten the account.
    NoAccount,
    /// The CA does not know the URL, perhaps only for a moment.
    NotFound,
    /// An earlier request has revoked the certificate.
    AlreadyRevoked,
}

impl Refusal {
    pub fn new(kind: FailureKind, reason: impl AsRef<str>) -> Refusal {
        let mut reason = model::escaped(reason.as_ref()).into_owned();
        reason.truncate(reason.floor_char_boundary(MAX_REASON_BYTES));

        Refusal { kind, reason, retry_after: None, special: None }
    }

    /// The CA has refused a request, or has not responded.
    pub(super) fn of_request(error: &Error, last: LastResponse) -> Refusal {
        let mut refusal = match (error, last.status) {
            // The problem is part of an order or a challenge that was read without an error.
            (Error::Api(problem), Some(status)) if status.is_success() => {
                return Refusal::of_validation(problem);
            }
            (Error::Api(problem), _) => Refusal::of_problem(problem),
            (_, Some(status)) if !status.is_success() => {
                Refusal::new(FailureKind::CaUnavailable, format!("the CA responds with {status}"))
            }
            (Error::Json(_), Some(_)) => Refusal::new(
                FailureKind::CaUnavailable,
                format!("the response is not that of an ACME server: {error}"),
            ),
            (_, Some(_)) => Refusal::new(FailureKind::Other, error.to_string()),
            (_, None) => Refusal::new(FailureKind::CaUnavailable, error.to_string()),
        };

        match last.status {
            Some(StatusCode::TOO_MANY_REQUESTS) => refusal.kind = FailureKind::RateLimited,
            Some(StatusCode::NOT_FOUND) => {
                refusal.special = refusal.special.or(Some(Special::NotFound))
            }
            Some(status) if status.is_server_error() => refusal.kind = FailureKind::CaUnavailable,
            _ => {}
        }
        if refusal.kind == FailureKind::RateLimited {
            refusal.retry_after = last.retry_after;
        } else if refusal.is_temporary() {
            refusal.retry_after = last.retry_after.map(|wait| wait.min(LONGEST_OUTAGE));
        }
        refusal
    }

    fn of_problem(problem: &Problem) -> Refusal {
        let (kind, special) = match type_of(problem) {
            "badNonce" => (FailureKind::CaUnavailable, Some(Special::BadNonce)),
            "accountDoesNotExist" => (FailureKind::Account, Some(Special::NoAccount)),
            "alreadyRevoked" => (FailureKind::Other, Some(Special::AlreadyRevoked)),
            "rateLimited" => (FailureKind::RateLimited, None),
            "caa" => (FailureKind::Caa, None),
            "dns" => (FailureKind::Dns, None),
            "rejectedIdentifier" | "unsupportedIdentifier" => (FailureKind::NameRejected, None),
            "unauthorized" | "externalAccountRequired" | "userActionRequired" => {
                (FailureKind::Account, None)
            }
            _ => (FailureKind::Other, None),
        };

        Refusal { special, ..Refusal::new(kind, text_of(problem)) }
    }

    /// The CA has not found the challenge at the host. Here `unauthorized` is about the host, and not about the account.
    pub fn of_validation(problem: &Problem) -> Refusal {
        let kind = match type_of(problem) {
            "dns" => FailureKind::Dns,
            "connection" | "tls" => FailureKind::Connection,
            "unauthorized" | "incorrectResponse" => FailureKind::WrongResponse,
            "caa" => FailureKind::Caa,
            _ => FailureKind::Other,
        };

        Refusal::new(kind, text_of(problem))
    }

    /// Whether the order survives it, so that a later try costs no new order.
    pub fn is_temporary(&self) -> bool {
        matches!(
            self.kind,
            FailureKind::CaUnavailable | FailureKind::RateLimited | FailureKind::LoadBalancers
        )
    }

    /// Returns itself as an error, unless the caller should repeat a step that it has tried so many times.
    pub fn unless_nonce(self, attempts: usize) -> Result<(), Refusal> {
        if self.special == Some(Special::BadNonce) && attempts < NONCE_ATTEMPTS {
            return Ok(());
        }
        Err(self)
    }
}

fn type_of(problem: &Problem) -> &str {
    let full = problem.r#type.as_deref().unwrap_or_default();

    full.strip_prefix(TYPE_PREFIX).unwrap_or(full)
}

fn text_of(problem: &Problem) -> String {
    let of_names = problem.subproblems.iter().filter_map(|it| it.detail.as_deref());
    let details = Vec::from_iter(problem.detail.as_deref().into_iter().chain(of_names));

    format!("the CA says: {} ({})", details.join("; "), type_of(problem))
}

#[cfg(test)]
mod tests {
    use super::*;
    use FailureKind::*;

    fn problem(word: &str) -> Error {
        let problem =
            serde_json::json!({ "type": format!("{TYPE_PREFIX}{word}"), "detail": "a\nb" });

        Error::Api(serde_json::from_value(problem).unwrap())
    }

    #[test]
    fn an_error_is_sorted_by_its_type_and_its_status() {
        let wait = Some(Duration::from_secs(90));
        let not_json = || Error::Json(serde_json::from_str::<u8>("<html>").unwrap_err());

        for (error, status, kind, retry_after) in [
            (problem("rateLimited"), Some(429), RateLimited, wait),
            (problem("serverInternal"), Some(500), CaUnavailable, wait),
            (problem("unauthorized"), Some(403), Account, None),
            (problem("unauthorized"), Some(200), WrongResponse, None),
            (problem("rejectedIdentifier"), Some(400), NameRejected, None),
            (not_json(), Some(429), RateLimited, wait),
            (not_json(), Some(503), CaUnavailable, wait),
            (not_json(), Some(200), CaUnavailable, wait),
            (Error::Str("connection"), None, CaUnavailable, wait),
        ] {
            let status = status.map(|code| StatusCode::from_u16(code).unwrap());

            let refusal = Refusal::of_request(&error, LastResponse { status, retry_after: wait });

            assert_eq!((refusal.kind, refusal.retry_after), (kind, retry_after), "{error}");
            assert!(!refusal.reason.contains('\n'), "{refusal}");
        }
    }
}
