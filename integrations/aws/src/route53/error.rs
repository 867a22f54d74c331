//! The errors of the API. SDKs act on the code; texts that are known from AWS are kept exactly.

use super::input::Zone;
use super::xml::Document;
use super::xml_answer;
use crate::{SignatureError, authentication};
use catalog::cloud_map::{CloudMapError, TAGS_MAX};
use http::{HeaderValue, StatusCode};
use rutter_core::{ReadError, WriteError};
use rutter_http::answer::Answer;
use rutter_http::problem::Problem;
use uuid::Uuid;

/// The response to an error. Some SDKs take the id of the request from the body and others from a header.
pub fn answer(problem: &Problem) -> Answer {
    let (status, code) = status_and_code(problem);
    let id = Uuid::new_v4().to_string();
    let document = Document::write("ErrorResponse", |out| {
        out.element("Error", |out| {
            out.text("Type", if status.is_server_error() { "Receiver" } else { "Sender" });
            out.text("Code", code);
            out.text("Message", message(problem));
        });
        out.text("RequestId", &id);
    });
    let id = HeaderValue::from_str(&id).expect("a UUID is valid in a header");
    xml_answer(status, document).with(crate::REQUEST_ID, id)
}

fn status_and_code(problem: &Problem) -> (StatusCode, &'static str) {
    match problem {
        Problem::Own { status, code, .. } => (*status, code),
        Problem::NoEndpoint(_) => (StatusCode::NOT_FOUND, "UnknownOperationException"),
        Problem::Blocked | Problem::Restricted => (StatusCode::FORBIDDEN, "AccessDenied"),
        // SDKs repeat the request after a pause.
        problem if problem.is_temporary() => (StatusCode::BAD_REQUEST, "Throttling"),
        problem if problem.is_about_token() => (StatusCode::FORBIDDEN, "AccessDenied"),
        Problem::Bad(_) | Problem::Body(_) => (StatusCode::BAD_REQUEST, "InvalidInput"),
        Problem::Read(ReadError::NoLeader | ReadError::NotCached(_))
        | Problem::Write(WriteError::NoLeader) => {
            (StatusCode::SERVICE_UNAVAILABLE, "ServiceUnavailable")
        }
        _ => (StatusCode::INTERNAL_SERVER_ERROR, "InternalFailure"),
    }
}

fn message(problem: &Problem) -> String {
    match problem {
        Problem::NoEndpoint(path) => format!("{path} is no operation of Route 53"),
        problem if problem.is_temporary() => "Rate exceeded".to_owned(),
        other => authentication::refusal(other),
    }
}

/// An error with status 400.
pub fn bad_request(code: &'static str, text: impl Into<String>) -> Problem {
    Problem::Own { status: StatusCode::BAD_REQUEST, code, text: text.into() }
}

pub fn invalid(text: impl Into<String>) -> Problem {
    bad_request("InvalidInput", text)
}

/// An operation that Route 53 has and this server does not. SDKs would repeat it after a status of 500 or more.
pub fn unsupported(text: impl Into<String>) -> Problem {
    bad_request("UnsupportedOperation", text)
}

pub fn not_found(code: &'static str, text: String) -> Problem {
    Problem::Own { status: StatusCode::NOT_FOUND, code, text }
}

pub fn no_such_zone(id: &str) -> Problem {
    not_found("NoSuchHostedZone", format!("No hosted zone found with ID: {id}"))
}

pub fn no_such_check(id: &str) -> Problem {
    not_found("NoSuchHealthCheck", format!("A health check with id {id} does not exist."))
}

/// A change of a resource, such as `hostedzone/Z1`, that belongs to the resource of Cloud Map with this ARN.
pub fn managed(resource: &str, arn: &str) -> Problem {
    let text = format!("The resource {resource} can only be managed through AWS Cloud Map ({arn})");
    Problem::Own { status: StatusCode::FORBIDDEN, code: "AccessDenied", text }
}

/// A change of a zone by an access key that may only read its namespace.
pub fn outside_of_key(namespace: &str) -> Problem {
    let text = authentication::outside_of_key("change", namespace);
    Problem::Own { status: StatusCode::FORBIDDEN, code: "AccessDenied", text }
}

/// A request whose signature is not accepted.
pub fn unsigned(error: SignatureError) -> Problem {
    let code = match error {
        SignatureError::Missing => "MissingAuthenticationToken",
        SignatureError::Incomplete(_) => "IncompleteSignature",
        SignatureError::UnknownKey | SignatureError::DeletedKey | SignatureError::KeyOfServers => {
            "InvalidClientTokenId"
        }
        SignatureError::Expired => "ExpiredToken",
        SignatureError::Invalid(_) => "SignatureDoesNotMatch",
    };
    Problem::Own { status: StatusCode::FORBIDDEN, code, text: error.to_string() }
}

/// A change of a zone that the catalog rejected; nothing changed.
pub fn rejected(rejection: &CloudMapError, zone: Zone<'_>) -> Problem {
    let id = &zone.hosted.id;
    match rejection {
        CloudMapError::NoNamespace(_) => no_such_zone(id),
        CloudMapError::VpcHasZone(namespace) => bad_request(
            "ConflictingDomainExists",
            format!(
                "The VPC is already associated with a hosted zone of this name, that of namespace {namespace}"
            ),
        ),
        CloudMapError::NoVpc | CloudMapError::NotPrivate => not_found(
            "VPCAssociationNotFound",
            format!("The VPC is not associated with hosted zone {id}"),
        ),
        CloudMapError::LastVpc => bad_request(
            "LastVPCAssociation",
            format!("The VPC is the last one of hosted zone {id}; associate another one first"),
        ),
        CloudMapError::TooManyTags => {
            invalid(format!("A hosted zone can have at most {TAGS_MAX} tags"))
        }
        other => invalid(other.to_string()),
    }
}
