//! Tells a definite refusal, which prevents the start of a program, from trouble of the registry, which never does.

use algorithms::Backoff;
use client::{ClientError, KnownCause};
use http::StatusCode;
use std::time::Duration;
use tokio::time::{Instant, sleep_until, timeout_at};

/// The pauses between retries. They are jittered, because all wrappers of a machine meet the same overload.
const RETRY: Backoff = Backoff::new(Duration::from_millis(50), Duration::from_millis(800));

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

/// Repeats idempotent requests while the agent is overloaded or closes their connection, for `limit` at most.
pub async fn retrying<T>(
    limit: Duration,
    requests: impl AsyncFn() -> Result<T, ClientError>,
) -> Result<T, ClientError> {
    let deadline = Instant::now() + limit;
    let mut pauses = RETRY;
    let mut last_error = no_response(limit);

    while Instant::now() < deadline {
        match timeout_at(deadline, requests()).await {
            Ok(Err(error)) if is_worth_retrying(&error) => last_error = error,
            Ok(result) => return result,
            Err(_) => break,
        }

        sleep_until(deadline.min(Instant::now() + pauses.next_wait())).await;
    }
    Err(last_error)
}

/// Whether the same request may succeed in a moment.
pub fn is_worth_retrying(error: &ClientError) -> bool {
    error.is_overload() || matches!(error, ClientError::NoResponse(_))
}

/// The text of an error for the wrapper's messages.
pub fn cause(error: &ClientError) -> String {
    if error.is_overload() {
        format!("the agent is overloaded: {error}")
    } else {
        error.to_string()
    }
}

pub fn no_response(limit: Duration) -> ClientError {
    ClientError::NoResponse(format!(
        "no response within {:.1}s; the agent hangs, is overloaded or reaches no leader",
        limit.as_secs_f64()
    ))
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::cell::Cell;

    #[tokio::test(start_paused = true)]
    async fn only_overload_is_retried_and_it_is_reported_when_the_time_is_up() {
        for (code, failures, expected) in [
            (429, 3, "done"),
            (503, 3, "done"),
            (429, u32::MAX, "the agent is overloaded"),
            (500, 1, "Unexpected response code: 500"),
            (403, 1, "Unexpected response code: 403"),
        ] {
            let attempts = Cell::new(0);
            let request = async || {
                attempts.set(attempts.get() + 1);
                if attempts.get() > failures {
                    return Ok("done".to_owned());
                }
                Err(ClientError::ErrorStatus { code, body: String::new() })
            };

            let result = retrying(Duration::from_secs(5), request).await;
            let text = result.unwrap_or_else(|error| cause(&error));
            assert!(text.starts_with(expected), "{code} {failures}: {text}");
        }
    }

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
