//! The rules by which Go's HTTP client follows redirects. Checks, commands and sources share them.
//!
//! Each client resolves the location itself, because they differ in the hosts that they may reach.

use http::header::LOCATION;
use http::{HeaderMap, StatusCode};
use std::borrow::Cow;

/// Go's limit on the redirects of one request. Sources keep their own limit of 5, in the module `client`.
pub const MAX_REDIRECTS: usize = 10;

/// Where a response redirects to; `None` if it is not a redirect or names no location.
pub fn location(status: StatusCode, headers: &HeaderMap) -> Option<Cow<'_, str>> {
    if !matches!(status.as_u16(), 301..=303 | 307 | 308) {
        return None;
    }

    let location = headers.get(LOCATION).filter(|location| !location.is_empty())?;
    Some(String::from_utf8_lossy(location.as_bytes()))
}

/// Whether a redirect with this status repeats the request with its method and body.
pub fn repeats_request(status: StatusCode) -> bool {
    matches!(status, StatusCode::TEMPORARY_REDIRECT | StatusCode::PERMANENT_REDIRECT)
}

/// Whether credentials for the host `from` may follow a redirect to the host `to`.
pub fn is_same_host_or_subdomain(to: &str, from: &str) -> bool {
    to.eq_ignore_ascii_case(from) || to.strip_suffix(from).is_some_and(|rest| rest.ends_with('.'))
}
