//! Which ids, names and keys can be used in the path of a URL.
//!
//! Requests of Consul's API have the name of a service, check, node or key in their path. A name that
//! fits in no path could be written in a request's body, but no client could read or remove it
//! afterwards. So every name from outside is checked here before it is accepted; stored names are not
//! checked again.

/// The maximum length of an id, name or key in a URL, percent-encoded, in bytes.
///
/// The HTTP server accepts URLs of up to 65,534 bytes. The rest is for the endpoint and its parameters.
pub const MAX_IN_PATH: usize = 64_000;

/// Why a text cannot be used in the path of a URL.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum PathError {
    /// It is too long.
    #[error("takes {size} bytes in a URL, percent-encoded; the limit is {MAX_IN_PATH} bytes")]
    TooLong {
        /// Its length, percent-encoded.
        size: usize,
    },
    /// It contains a character that cannot be printed. Such paths are rejected, as in Consul, unless
    /// `disable_http_unprintable_char_filter` is set.
    #[error("contains {0:?}, which cannot be printed")]
    Unprintable(char),
}

/// Checks whether a text can be used in a path. The length is checked first, because no setting changes
/// that limit.
pub fn check_in_path(text: &[u8]) -> Result<(), PathError> {
    // The unreserved characters of RFC 3986; clients differ in which of the others they encode.
    let is_plain = |byte: &u8| byte.is_ascii_alphanumeric() || b"-._~".contains(byte);
    let size = text.iter().map(|byte| if is_plain(byte) { 1 } else { 3 }).sum();
    if size > MAX_IN_PATH {
        return Err(PathError::TooLong { size });
    }
    if text.iter().all(u8::is_ascii_graphic) {
        return Ok(());
    }
    let text = String::from_utf8_lossy(text);
    match text.chars().find(|letter| !crate::is_printable(*letter)) {
        Some(letter) => Err(PathError::Unprintable(letter)),
        None => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_text_in_a_path_has_a_maximum_encoded_length_and_is_printable() {
        let too_long = |size| Err(PathError::TooLong { size });
        let unprintable = |letter| Err(PathError::Unprintable(letter));
        for (text, expected) in [
            ("", Ok(())),
            ("host:container:80", Ok(())),
            ("service/orders/member 1", Ok(())),
            ("größe 😀", Ok(())),
            ("a\nb", unprintable('\n')),
            ("a\u{a0}b", unprintable('\u{a0}')),
            (&"a".repeat(64_000), Ok(())),
            (&"a".repeat(64_001), too_long(64_001)),
            (&"/".repeat(21_333), Ok(())),
            (&"/".repeat(21_334), too_long(64_002)),
            (&"ä".repeat(20_000), too_long(120_000)),
            (&"\n".repeat(30_000), too_long(90_000)),
        ] {
            assert_eq!(check_in_path(text.as_bytes()), expected, "{:.30}", text);
        }
        assert_eq!(check_in_path(b"\xff"), Ok(()), "keys need not be UTF-8");
    }
}
