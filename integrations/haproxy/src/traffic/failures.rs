//! Reads the line that HAProxy writes to its ring for a request, in the format of `render/traffic`. Pure.
//!
//! Source: HAProxy configuration manual, "Session state at disconnection".

use crate::render::traffic::MARK;
use rutter_core::traffic::{Failure, FailureKind};

/// What HAProxy writes for a field without a value.
const ABSENT: &str = "-";

/// A response that breaks off after more milliseconds may be a stream, which any deployment ends in that way.
const SHORT_BODY_MILLIS: u32 = 1000;

/// A request of a route that has failed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FailedRequest {
    pub failure: Failure,
    /// Whether the headers of a response have arrived, for which the table counts it.
    pub has_response: bool,
    /// The route's value in the map.
    pub destination: String,
    /// The id of its last server.
    pub server: Option<u32>,
    /// Whether a cookie has chosen that server, as any visitor can make it do.
    pub is_steered: bool,
    /// Empty at a port.
    pub host: String,
    /// Without the query.
    pub path: String,
}

impl FailedRequest {
    /// `None` unless the line is about a failure of a route.
    pub fn parse(line: &str) -> Option<FailedRequest> {
        let fields =
            Vec::from_iter(line.split_once(MARK)?.1.split(' ').take_while(|field| *field != "]"));
        let [status, state, body_millis, server, destination, steered, paused, ref visitors @ ..] =
            fields[..]
        else {
            return None;
        };
        if destination == ABSENT || paused != ABSENT {
            return None;
        }

        let status = status.parse().ok()?;
        let server = server.parse().ok();
        let (path, hosts) = visitors.split_last()?;

        let is_truncated = state == "SD"
            && (200..300).contains(&status)
            && body_millis.parse().is_ok_and(|millis: u32| millis <= SHORT_BODY_MILLIS);
        let kind =
            if is_truncated { FailureKind::Broken } else { kind(state, status, server.is_some())? };

        Some(FailedRequest {
            failure: Failure { kind, status },
            has_response: is_truncated || kind == FailureKind::Status,
            destination: destination.to_owned(),
            server,
            is_steered: steered != ABSENT,
            host: hosts
                .iter()
                .find(|host| **host != ABSENT)
                .copied()
                .unwrap_or_default()
                .to_owned(),
            path: (*path).to_owned(),
        })
    }
}

/// `None` if the client has given up, a rule has refused it, or the response has only broken off later.
fn kind(state: &str, status: u16, has_server: bool) -> Option<FailureKind> {
    // These two say that the visitor has used an unknown method or version.
    let is_error = (500..600).contains(&status) && status != 501 && status != 505;

    match state.as_bytes() {
        [b'S' | b's', b'C'] if has_server => Some(FailureKind::Connect),
        // The second is the route's own page.
        [b'S', b'C'] | [b'L', b'R'] if status == 503 => Some(FailureKind::NoInstance),
        [b's', b'H' | b'Q'] => Some(FailureKind::Timeout),
        [b'S' | b'P', b'H'] => Some(FailureKind::Broken),
        [_, b'-' | b'D' | b'L'] if is_error && has_server => Some(FailureKind::Status),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(fields: &str) -> Option<FailedRequest> {
        FailedRequest::parse(&format!(
            "<134>1 2027-01-09T10:00:00Z - haproxy 7 - [rutter {fields} ] 10.0.0.1:1 [rutter 1"
        ))
    }

    #[test]
    fn only_what_an_instance_or_its_absence_has_caused_is_a_failure() {
        for (begin, expected) in [
            ("500 -- 0 1 r:s:i - -", Some(FailureKind::Status)),
            ("503 CD 0 1 r:s:i - -", Some(FailureKind::Status)),
            ("503 SC 0 1 r:s:i - -", Some(FailureKind::Connect)),
            ("503 sC 0 1 r:s:i - -", Some(FailureKind::Connect)),
            ("504 sH 0 1 r:s:i - -", Some(FailureKind::Timeout)),
            ("502 SH 0 1 r:s:i - -", Some(FailureKind::Broken)),
            ("502 PH 0 1 r:s:i - -", Some(FailureKind::Broken)),
            ("503 SC 0 - r:s:i - -", Some(FailureKind::NoInstance)),
            ("503 LR 0 - r:s:i - -", Some(FailureKind::NoInstance)),
            ("503 LR 0 - r:s:i - 1", None),
            ("501 -- 0 1 r:s:i - -", None),
            ("200 SD 3 1 r:s:i - -", Some(FailureKind::Broken)),
            ("200 SD 90000 1 r:s:i - -", None),
            ("101 SD 3 1 r:s:i - -", None),
            ("400 CH 0 1 r:s:i - -", None),
            ("403 PR 0 - r:s:i - -", None),
            ("500 -- 0 1 - - -", None),
        ] {
            assert_eq!(
                parse(&format!("{begin} - a.example /")).map(|it| it.failure.kind),
                expected,
                "{begin}"
            );
        }
    }

    #[test]
    fn a_visitor_cannot_change_the_fields_before_its_own() {
        let failed = parse("500 -- 0 3 r:s:i 12 - x.a.example 200 -- 1 *.a.example /cart").unwrap();

        assert_eq!((failed.server, failed.is_steered), (Some(3), true));
        assert_eq!((&*failed.host, &*failed.path), ("x.a.example", "/cart"));
    }
}
