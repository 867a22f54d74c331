//! Tells a definite refusal, which prevents the start of a program, from trouble of the registry, which never does.

use client::{ClientError, KnownCause};
use http::StatusCode;
use std::time::Duration;

/// Whether the registry has judged a request, and would judge it the same way again.
pub fn is_refusal(error: &ClientError) -> bool {
    let ClientError::ErrorStatus { code, .. } = error else { return false };

    match StatusCode::from_u16(*code) {
        Ok(StatusCode::REQUEST_TIMEOUT | StatusCode::TOO_MANY_REQUESTS) | Err(_) => false,
        Ok(StatusCode::FORBIDDEN) => error.known_cause() != Some(KnownCause::TokenUnconfirmed),
        Ok(status) => status.is_client_error() || status == StatusCode::NOT_IMPLEMENTED,
    }
}

/// Limits the time of some requests, including their connections and bodies.
pub async fn within<T>(
    limit: Duration,
    requests: impl Future<Output = Result<T, ClientError>>,
) -> Result<T, ClientError> {
    match tokio::time::timeout(limit, requests).await {
        Ok(result) => result,
        Err(_) => Err(no_response(limit)),
    }
}

pub fn no_response(limit: Duration) -> ClientError {
    ClientError::NoResponse(format!(
        "no response within {limit:?}; the agent hangs or reaches no leader"
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_verdict_is_a_refusal() {
        for (code, body, expected) in [
            (400, "Invalid check", true),
            (403, "ACL not found", true),
            (403, "Permission denied: token lacks permission 'service:write'", true),
            (409, "the service port 10000 belongs to the service db", true),
            (413, "too large", true),
            (403, "Permission denied: no leader can confirm the token", false),
            (408, "", false),
            (429, "rate limit exceeded", false),
            (500, "No cluster leader", false),
            (502, "Bad Gateway", false),
            (503, "", false),
        ] {
            let error = ClientError::ErrorStatus { code, body: body.to_owned() };
            assert_eq!(is_refusal(&error), expected, "{error}");
        }
    }
}
