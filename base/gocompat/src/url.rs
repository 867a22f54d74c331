//! Escapes text for URLs as Go does.

use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};

/// Characters that are not escaped in a query.
const IN_QUERY: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'_').remove(b'.').remove(b'~');

/// Characters that are not escaped in a path.
const IN_PATH: &AsciiSet = &IN_QUERY
    .remove(b'$')
    .remove(b'&')
    .remove(b'+')
    .remove(b',')
    .remove(b'/')
    .remove(b':')
    .remove(b';')
    .remove(b'=')
    .remove(b'@');

/// Escapes a name or value of a query; a space becomes `+`. Like `url.QueryEscape`.
pub fn query_escape(text: &str) -> String {
    utf8_percent_encode(text, IN_QUERY).to_string().replace("%20", "+")
}

/// Escapes a path; slashes are kept. Like `URL.EscapedPath`.
pub fn path_escape(text: &str) -> String {
    utf8_percent_encode(text, IN_PATH).to_string()
}

/// Reverses [`path_escape`], or decodes the user or password of a URL. An invalid escape stays as it is.
pub fn path_unescape(text: &str) -> String {
    percent_encoding::percent_decode_str(text).decode_utf8_lossy().into_owned()
}

/// Replaces each `%XX` by its byte, as in the user and password of a URL. An invalid escape stays as it is.
pub fn unescape(text: &str) -> Vec<u8> {
    percent_encoding::percent_decode_str(text).collect()
}

/// Reverses [`query_escape`]. An invalid escape stays as it is.
pub fn query_unescape(text: &str) -> String {
    path_unescape(&text.replace('+', " "))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn text_is_escaped_for_a_query_or_a_path() {
        for (text, in_query, in_path) in [
            ("a-b_c.d~e", "a-b_c.d~e", "a-b_c.d~e"),
            ("a b", "a+b", "a%20b"),
            ("a%20b", "a%2520b", "a%2520b"),
            ("$&+,/:;=@", "%24%26%2B%2C%2F%3A%3B%3D%40", "$&+,/:;=@"),
            ("ä?#\"", "%C3%A4%3F%23%22", "%C3%A4%3F%23%22"),
            ("", "", ""),
        ] {
            assert_eq!((query_escape(text), path_escape(text)), (in_query.into(), in_path.into()));
        }
    }
}
