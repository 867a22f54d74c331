//! Escapes the characters of a request line that Go's server accepts and the engine refuses.
//!
//! People type filters such as `?filter=Name=="web"` for curl, which sends them as they are. The engine has no setting
//! for that, so the line is changed before the engine reads it.

use http::Uri;
use percent_encoding::{AsciiSet, percent_encode};

/// The characters for which [`needs_escape`] is true, as far as they are ASCII.
const ESCAPED: &AsciiSet = &AsciiSet::EMPTY.add(b'"').add(b'<').add(b'>').add(b'`');

/// The same bytes with a valid target, if they begin with a whole request line that needs that.
pub(super) fn escaped(bytes: &[u8]) -> Option<Vec<u8>> {
    let first = bytes.iter().position(|byte| *byte == b'\n' || needs_escape(*byte))?;
    if bytes[first] == b'\n' {
        return None;
    }

    let line = bytes.split(|byte| *byte == b'\n').next()?;
    let [method, target, version] = *Vec::from_iter(line.splitn(3, |byte| *byte == b' ')) else {
        return None;
    };
    let is_request = method.iter().all(u8::is_ascii_uppercase) && version.starts_with(b"HTTP/1.");
    if !is_request || Uri::try_from(target).is_ok() {
        return None;
    }

    let mut escaped = bytes[..=method.len()].to_vec();
    escaped.extend(escaped_target(target));
    escaped.extend_from_slice(&bytes[method.len() + 1 + target.len()..]);
    Some(escaped)
}

/// Percent-encodes the bytes of a target that Go's server accepts and [`Uri`] may refuse.
pub(super) fn escaped_target(target: &[u8]) -> Vec<u8> {
    percent_encode(target, ESCAPED).to_string().into_bytes()
}

fn needs_escape(byte: u8) -> bool {
    matches!(byte, b'"' | b'<' | b'>' | b'`' | 0x80..)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_target_that_go_accepts_becomes_valid() {
        // Go refuses only spaces and control characters.
        for byte in (0x21..=0xff).filter(|byte| *byte != 0x7f) {
            for beginning in ["GET /a", "GET /a?b"] {
                let line = [beginning.as_bytes(), &[byte], b" HTTP/1.1\r\n"].concat();
                let line = escaped(&line).unwrap_or(line);

                let target = line.split(|byte| *byte == b' ').nth(1).unwrap();
                assert!(Uri::try_from(target).is_ok(), "{beginning} and {byte:#x}");
            }
        }
    }

    #[test]
    fn only_the_target_of_a_refused_request_line_changes() {
        let request = "PUT /?a=\"b\" HTTP/1.1\r\nX: \"c\"\r\n\r\n\"d\"";
        let expected = "PUT /?a=%22b%22 HTTP/1.1\r\nX: \"c\"\r\n\r\n\"d\"";
        assert_eq!(escaped(request.as_bytes()).as_deref(), Some(expected.as_bytes()));

        for same in
            ["GET /\"a\" HTTP/1.1\r\n", "GET / HTTP/1.1\r\nX: <", "X: <a> HTTP/1.1\r\n", "<"]
        {
            assert_eq!(escaped(same.as_bytes()), None, "{same}");
        }
    }
}
