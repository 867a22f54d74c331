//! Gives the head of a request the form and the limits that it has in HTTP/1.1.
//!
//! The engine has not seen the real method and target: `block` has moved them into the headers that are named here.

use crate::http::{Body, Response, head_size, head_too_large, request_line};
use http::uri::PathAndQuery;
use http::{HeaderMap, HeaderValue, Method, StatusCode, Uri, header, request};

pub(super) const AUTHORITY: &str = "!authority";
pub(super) const METHOD: &str = "!method";
pub(super) const PATH: &str = "!path";
pub(super) const SCHEME: &str = "!scheme";

/// Marks a head of which a part was discarded because of its size.
pub(super) const TRUNCATED: &str = "!truncated";

/// The most bytes that a [`Uri`] can have.
const MAX_TARGET: usize = 65_534;

/// Why a request does not reach the service.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum HeadError {
    Malformed,
    TargetTooLong,
    TooLarge,
}

impl HeadError {
    pub fn response(self) -> Response {
        match self {
            HeadError::Malformed => {
                text(StatusCode::BAD_REQUEST, "the method or the URL is malformed\n".to_owned())
            }
            HeadError::TargetTooLong => text(
                StatusCode::URI_TOO_LONG,
                format!("the URL is longer than the limit of {MAX_TARGET} bytes\n"),
            ),
            HeadError::TooLarge => head_too_large(),
        }
    }
}

fn text(status: StatusCode, text: String) -> Response {
    let mut response = Response::new(Body::whole(text));
    *response.status_mut() = status;

    let kind = HeaderValue::from_static("text/plain; charset=utf-8");
    response.headers_mut().insert(header::CONTENT_TYPE, kind);
    response
}

/// Restores the method and the target, and makes the authority the `Host` header. `limit` is the most bytes of a head.
pub(super) fn restore(head: &mut request::Parts, limit: usize) -> Result<(), HeadError> {
    // The method comes first, because even the refusal of a `HEAD` request must have no body.
    let method = take(&mut head.headers, METHOD)?;
    if let Some(method) = &method {
        head.method = Method::from_bytes(method.as_bytes()).map_err(|_| HeadError::Malformed)?;
    }
    if head.headers.contains_key(TRUNCATED) {
        return Err(HeadError::TooLarge);
    }

    let scheme = take(&mut head.headers, SCHEME)?;
    let target = take(&mut head.headers, PATH)?;
    let (Some(_), Some(_), Some(target)) = (method, scheme, target) else {
        return Err(HeadError::Malformed);
    };
    head.uri = parse_target(target.as_bytes())?;

    if let Some(authority) = take(&mut head.headers, AUTHORITY)? {
        head.headers.try_insert(header::HOST, authority).map_err(|_| HeadError::TooLarge)?;
    }

    if head_size(head) > limit {
        return Err(HeadError::TooLarge);
    }
    Ok(())
}

/// Removes a renamed pseudo-header. It must not be repeated, so that no header that passes a proxy can replace it.
fn take(headers: &mut HeaderMap, name: &'static str) -> Result<Option<HeaderValue>, HeadError> {
    if headers.get_all(name).iter().nth(1).is_some() {
        return Err(HeadError::Malformed);
    }
    Ok(headers.remove(name))
}

fn parse_target(target: &[u8]) -> Result<Uri, HeadError> {
    if let Ok(valid) = PathAndQuery::try_from(target) {
        return Ok(valid.into());
    }

    let escaped = request_line::escaped_target(target);
    if escaped.len() > MAX_TARGET {
        return Err(HeadError::TargetTooLong);
    }
    PathAndQuery::try_from(escaped).map(Uri::from).map_err(|_| HeadError::Malformed)
}
