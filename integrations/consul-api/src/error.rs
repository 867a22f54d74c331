//! Maps errors to Consul's statuses and texts.
//!
//! Clients match on these texts, so they are exactly Consul's where they are known.

use catalog::Rejection;
use gocompat::{api_errors, quote};
use http::StatusCode;
use http::header::{HeaderValue, RETRY_AFTER};
use net::http::BodyError;
use rutter_core::{ReadError, RegisterError, WriteError};
use rutter_http::answer::Answer;
use rutter_http::problem::{Denial, Overload, Problem, Unverified};

/// The text of an error.
pub fn text(problem: &Problem) -> String {
    status_and_text(problem).1
}

/// The response to an error.
pub fn answer(problem: &Problem) -> Answer {
    let (status, text) = status_and_text(problem);
    let answer = Answer::text(status, text);
    if let Problem::Unverified(why) = problem {
        return answer.with(REASON, HeaderValue::from_static(unverified(*why).1));
    }
    match problem.is_temporary() {
        true => answer.with(RETRY_AFTER, HeaderValue::from_static("1")),
        false => answer,
    }
}

fn status_and_text(problem: &Problem) -> (StatusCode, String) {
    const BAD: StatusCode = StatusCode::BAD_REQUEST;
    const FAILED: StatusCode = StatusCode::INTERNAL_SERVER_ERROR;
    match problem {
        Problem::Bad(text) => (BAD, text.clone()),
        Problem::Decode(why) => (BAD, format!("Request decode failed: {why}")),
        Problem::Invalid(text) => (FAILED, text.clone()),
        Problem::Absent(text) => (StatusCode::NOT_FOUND, text.clone()),
        Problem::Disabled(what) => (StatusCode::UNAUTHORIZED, format!("{what} support disabled")),
        Problem::Unsupported(text) => (StatusCode::NOT_IMPLEMENTED, text.clone()),
        Problem::Denied { right, name, denial } => {
            (StatusCode::FORBIDDEN, denied(right, name, denial.as_deref()))
        }
        Problem::Unverified(why) => (StatusCode::FORBIDDEN, unverified(*why).0.to_owned()),
        Problem::OverQuota { text, .. } => match problem.is_temporary() {
            true => (StatusCode::TOO_MANY_REQUESTS, text.clone()),
            false => (StatusCode::FORBIDDEN, text.clone()),
        },
        Problem::TooLarge(text) => (StatusCode::PAYLOAD_TOO_LARGE, text.clone()),
        Problem::OverLimit { size, limit, setting } => (
            StatusCode::PAYLOAD_TOO_LARGE,
            format!(
                "Request body({size} bytes) too large, max size: {limit} bytes. See \
                 https://www.consul.io/docs/agent/config/config-files#{setting}."
            ),
        ),
        Problem::Own { status, text, .. } => (*status, text.clone()),
        Problem::NoEndpoint(path) => (StatusCode::NOT_FOUND, no_endpoint(path).to_owned()),
        Problem::WrongMethod(method) => {
            (StatusCode::METHOD_NOT_ALLOWED, format!("method {method} not allowed"))
        }
        Problem::Blocked => {
            (StatusCode::FORBIDDEN, "Endpoint is blocked by agent configuration".to_owned())
        }
        Problem::Restricted => (StatusCode::FORBIDDEN, "Access is restricted".to_owned()),
        Problem::Overloaded(why) => {
            let why = match why {
                Overload::QueueFull => "the queue is full",
                Overload::TimedOut => "this request waited too long",
            };
            let text = format!("too many large responses are requested ({why}), try again later");
            (StatusCode::SERVICE_UNAVAILABLE, text)
        }
        Problem::Write(error @ WriteError::Busy) => {
            (StatusCode::SERVICE_UNAVAILABLE, error.to_string())
        }
        Problem::NoPathToDatacenter => (FAILED, api_errors::NO_PATH_TO_DATACENTER.to_owned()),
        Problem::Body(error) => body_error(error),
        Problem::Read(ReadError::NoLeader) | Problem::Write(WriteError::NoLeader) => {
            (FAILED, "No cluster leader".to_owned())
        }
        Problem::Read(error) => (FAILED, error.to_string()),
        Problem::Write(error @ WriteError::TooLarge { .. }) => {
            (StatusCode::PAYLOAD_TOO_LARGE, error.to_string())
        }
        Problem::Write(error) => (FAILED, error.to_string()),
        Problem::Refused { prefix, refusal } => {
            // Consul leaves this out in the errors of a transaction.
            let step = match **refusal {
                Rejection::NodeNameReserved { .. } => "failed inserting node: ",
                _ => "",
            };
            (FAILED, format!("{prefix}{step}{}", refusal_text(refusal)))
        }
        Problem::Register(error) => register_error(error),
    }
}

/// The sentence for the operator, where clients compare the whole body.
const REASON: http::HeaderName = http::HeaderName::from_static("x-rutter-reason");

/// Consul's text, and the sentence for the operator.
fn unverified(why: Unverified) -> (&'static str, &'static str) {
    match why {
        Unverified::Unknown => (
            "ACL not found",
            "the token was never created, was deleted or has expired; send the SecretID of a token, not its AccessorID",
        ),
        Unverified::NotBootstrapped => (
            api_errors::NOT_BOOTSTRAPPED,
            "no token exists yet; run `rutter acl bootstrap` without one",
        ),
        Unverified::NoLeader => (
            "Permission denied: no leader can confirm the token",
            "this agent reaches no leader; retry when the servers are back, or see acl.down_policy",
        ),
    }
}

fn denied(right: &str, name: &str, denial: Option<&Denial>) -> String {
    let accessor = denial.and_then(|denial| denial.accessor);
    let (token, hint) = match accessor {
        Some(model::acl::ANONYMOUS) => (
            "anonymous token".to_owned(),
            ". The anonymous token is used implicitly when a request does not specify a token.",
        ),
        Some(id) => (format!("token with AccessorID '{id}'"), ""),
        None => ("token".to_owned(), ""),
    };
    let resource = right.split(':').next().and_then(catalog::acl::Resource::named);
    let on = match resource.is_none_or(catalog::acl::Resource::has_names) {
        true => format!(" on {}", quote(name)),
        false => String::new(),
    };
    let reason = denial.and_then(|denial| denial.reason.as_deref());
    let reason = reason.map(|reason| format!(" ({reason})")).unwrap_or_default();
    let cause = denial.and_then(|denial| denial.cause.as_deref());
    let cause = cause.map(|cause| format!(", which it needs because {cause}")).unwrap_or_default();
    let advice = denial.and_then(|denial| denial.advice.as_deref());
    let advice = advice.map(|advice| format!("; {advice}")).unwrap_or_default();

    let permission = api_errors::quote_permission(right);
    format!(
        "Permission denied: {token} lacks permission {permission}{on}{reason}{cause}{hint}{advice}"
    )
}

/// Formats several errors as Go's libraries do.
pub fn format_errors(errors: &[String]) -> String {
    let count = match errors.len() {
        1 => "1 error".to_owned(),
        n => format!("{n} errors"),
    };
    let lines: String = errors.iter().map(|line| format!("\t* {line}\n")).collect();
    format!("{count} occurred:\n{lines}\n")
}

fn no_endpoint(path: &str) -> &'static str {
    match path.contains("/v1/") {
        true => "Invalid URL path: not a recognized HTTP API endpoint\n",
        false => {
            "Invalid URL path: if attempting to use the HTTP API, ensure the path starts with \
             '/v1/'\n"
        }
    }
}

fn body_error(error: &BodyError) -> (StatusCode, String) {
    let status = match error {
        BodyError::TooLarge(_) => StatusCode::PAYLOAD_TOO_LARGE,
        BodyError::TooSlow => StatusCode::REQUEST_TIMEOUT,
        BodyError::Busy => StatusCode::TOO_MANY_REQUESTS,
        BodyError::Cut => StatusCode::BAD_REQUEST,
    };
    (status, error.to_string())
}

fn register_error(error: &RegisterError) -> (StatusCode, String) {
    const ABSENT: StatusCode = StatusCode::NOT_FOUND;
    const FAILED: StatusCode = StatusCode::INTERNAL_SERVER_ERROR;
    match error {
        RegisterError::UnknownInstance(id) => (
            ABSENT,
            format!(
                "Unknown service ID {}. Ensure that the service ID is passed, not the service \
                 name.",
                quote(id)
            ),
        ),
        RegisterError::UnknownCheck(id) => (
            ABSENT,
            format!(
                "Unknown check ID {}. Ensure that the check ID is passed, not the check name.",
                quote(id)
            ),
        ),
        RegisterError::NotTtl(id) => {
            (FAILED, format!("CheckID {} does not have associated TTL", quote(id)))
        }
        RegisterError::ScriptsDisabled => (
            FAILED,
            "Scripts are disabled on this agent from remote calls; to enable, configure \
             'enable_script_checks' to true"
                .to_owned(),
        ),
        RegisterError::TooLarge { .. } | RegisterError::TooManyCopies(_) => {
            (StatusCode::PAYLOAD_TOO_LARGE, error.to_string())
        }
        RegisterError::CheckIdTaken(_) => (StatusCode::CONFLICT, error.to_string()),
        RegisterError::UnsupportedCheck("OSService") => (FAILED, "not implemented".to_owned()),
        RegisterError::UnsupportedCheck(_)
        | RegisterError::Store(_)
        | RegisterError::Elsewhere(_)
        | RegisterError::Unknown(_) => (FAILED, error.to_string()),
    }
}

/// Consul's text for an id that is not a UUID.
pub fn invalid_uuid(text: &str) -> String {
    match text.len() {
        36 if text.matches('-').count() > 4 => {
            format!("UUID should have maximum of 4 \"-\"; got {}", text.matches('-').count())
        }
        36 => match text.chars().find(|c| *c != '-' && !c.is_ascii_hexdigit()) {
            Some(c) => {
                format!("Invalid UUID: encoding/hex: invalid byte: U+{:04X} '{c}'", c as u32)
            }
            None => "Invalid UUID".to_owned(),
        },
        _ => "UUID must be 36 characters".to_owned(),
    }
}

/// Consul's text for a write that the catalog rejected.
pub fn refusal_text(refusal: &Rejection) -> String {
    match refusal {
        Rejection::NodeNameReserved { id, name, renames, holder, holder_name, address } => {
            let renamed = renames.as_ref().map(|to| format!(" ({to})")).unwrap_or_default();
            let holder = holder.map(|id| id.to_string()).unwrap_or_default();
            format!(
                "Error while renaming Node ID: \"{id}\"{renamed}: Node name \
                 {name} is reserved by node {holder} with name {holder_name} ({address})"
            )
        }
        Rejection::MissingNode(_) => {
            "failed inserting service: missing node registration".to_owned()
        }
        Rejection::MissingInstance { instance, check } => {
            format!("Unknown service ID '{instance}' for check ID '{check}'")
        }
        Rejection::SessionWithoutNode => "Missing node registration".to_owned(),
        Rejection::SessionWithoutCheck(check) => format!("Missing check '{check}' registration"),
        Rejection::SessionCheckCritical(check) => format!("Check '{check}' is in critical state"),
        Rejection::InvalidSession(id) => format!("invalid session \"{id}\""),
        Rejection::QueryNameTaken(name) if name.is_empty() => {
            "a query template with an empty name already exists".to_owned()
        }
        Rejection::QueryNameTaken(name) => format!("name '{name}' aliases an existing query name"),
        Rejection::QueryNameIsId(name) => format!("name '{name}' aliases an existing query ID"),
        Rejection::OwnedByOther { .. }
        | Rejection::LeaseLost { .. }
        | Rejection::TooLateToKnow
        | Rejection::CloudMap(_)
        | Rejection::NotRestored(_)
        | Rejection::Failed(_) => refusal.to_string(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use model::{CheckId, NodeName};
    use uuid::Uuid;

    #[track_caller]
    fn check(problem: impl Into<Problem>, status: u16, text: &str) {
        let (got, said) = status_and_text(&problem.into());
        assert_eq!((got.as_u16(), said.as_str()), (status, text));
    }

    fn refused(prefix: &'static str, refusal: Rejection) -> Problem {
        Problem::Refused { prefix, refusal: Box::new(refusal) }
    }

    #[test]
    fn every_problem_has_consuls_status_and_text() {
        let id = Uuid::nil();
        check(Problem::Decode("EOF".into()), 400, "Request decode failed: EOF");
        check(
            Problem::denied("key:read", "a\"b"),
            403,
            r#"Permission denied: token lacks permission 'key:read' on "a\"b""#,
        );
        check(Problem::Disabled("ACL"), 401, "ACL support disabled");
        check(Problem::Unsupported("x".into()), 501, "x");
        check(ReadError::NoLeader, 500, "No cluster leader");
        check(WriteError::NoLeader, 500, "No cluster leader");
        check(Problem::NoPathToDatacenter, 500, "No path to datacenter");
        check(
            Problem::Overloaded(Overload::QueueFull),
            503,
            "too many large responses are requested (the queue is full), try again later",
        );
        check(BodyError::TooSlow, 408, "request body did not come in time");
        check(
            refused("raft apply failed: ", Rejection::InvalidSession(id)),
            500,
            "raft apply failed: invalid session \"00000000-0000-0000-0000-000000000000\"",
        );
        check(
            refused("apply failed: ", Rejection::SessionCheckCritical(CheckId::from("c"))),
            500,
            "apply failed: Check 'c' is in critical state",
        );
        check(
            refused("", Rejection::TooLateToKnow),
            500,
            "whether this request was applied is not known any more; read before repeating it",
        );
        check(
            refused(
                "",
                Rejection::NodeNameReserved {
                    id,
                    name: NodeName::from("n1"),
                    renames: Some("10.0.0.2".into()),
                    holder: None,
                    holder_name: NodeName::from("N1"),
                    address: "10.0.0.1".into(),
                },
            ),
            500,
            "failed inserting node: Error while renaming Node ID: \
             \"00000000-0000-0000-0000-000000000000\" (10.0.0.2): Node name n1 is reserved by node  \
             with name N1 (10.0.0.1)",
        );
        check(
            RegisterError::UnknownCheck("x".into()),
            404,
            "Unknown check ID \"x\". Ensure that the check ID is passed, not the check name.",
        );
        check(
            RegisterError::TooLarge { size: 9, limit: 8 },
            413,
            "registration of 9 bytes is larger than the 8 bytes that one may have",
        );
        check(
            RegisterError::ScriptsDisabled,
            500,
            "Scripts are disabled on this agent from remote calls; to enable, configure \
             'enable_script_checks' to true",
        );
        check(RegisterError::UnsupportedCheck("OSService"), 500, "not implemented");
        check(RegisterError::NotTtl("x".into()), 500, "CheckID \"x\" does not have associated TTL");
    }

    #[test]
    fn several_errors_are_listed_as_go_does() {
        let one = format_errors(&["a".to_owned()]);
        assert_eq!(one, "1 error occurred:\n\t* a\n\n");
        let two = format_errors(&["a".to_owned(), "b".to_owned()]);
        assert_eq!(two, "2 errors occurred:\n\t* a\n\t* b\n\n");
    }
}
