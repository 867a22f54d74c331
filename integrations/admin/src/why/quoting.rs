//! Quotes text for URLs and shells, so that commands can be copied.

use model::{is_printable, is_terminal_control};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use std::borrow::Cow;

/// The text as a segment of a URL's path; `None` if it cannot be one. Dots would change the path, and
/// unprintable characters are rejected.
pub fn path_segment(text: &str) -> Option<String> {
    let is_taken = !matches!(text, "" | "." | "..") && text.chars().all(is_printable);
    is_taken.then(|| url_word(text))
}

/// The characters that are not encoded: the unreserved ones of RFC 3986, and the colon in ids.
const PLAIN: &AsciiSet =
    &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~').remove(b':');

/// The text as a value in a URL's query string.
pub fn url_word(text: &str) -> String {
    utf8_percent_encode(text, PLAIN).to_string()
}

/// The text as a word for a shell.
pub fn shell_word(text: &str) -> Cow<'_, str> {
    let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"-._:/@%+=,".contains(&byte);
    if !text.is_empty() && text.bytes().all(is_plain) {
        return Cow::Borrowed(text);
    }
    if !text.contains(is_terminal_control) {
        return Cow::Owned(format!("'{}'", text.replace('\'', r"'\''")));
    }
    // The only form of quotes that can escape control characters.
    let mut word = String::from("$'");
    for letter in text.chars() {
        match letter {
            '\'' | '\\' => word.extend(['\\', letter]),
            letter if is_terminal_control(letter) => {
                let mut bytes = [0; 4];
                for byte in letter.encode_utf8(&mut bytes).bytes() {
                    word.push_str(&format!("\\{byte:03o}"));
                }
            }
            letter => word.push(letter),
        }
    }
    word.push('\'');
    Cow::Owned(word)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn text_is_quoted_for_urls_and_shells() {
        for (id, word, segment) in [
            ("web-1", "web-1", Some("web-1")),
            ("service:web", "service:web", Some("service:web")),
            ("a b/c?d", "'a b/c?d'", Some("a%20b%2Fc%3Fd")),
            (
                "it's; rm -rf $HOME",
                r"'it'\''s; rm -rf $HOME'",
                Some("it%27s%3B%20rm%20-rf%20%24HOME"),
            ),
            ("", "''", None),
            (".", ".", None),
            ("..", "..", None),
            ("...", "...", Some("...")),
            ("é", "'é'", Some("%C3%A9")),
            ("a\u{1b}[31m\\'", r"$'a\033[31m\\\''", None),
            ("a\u{202e}b", r"$'a\342\200\256b'", None),
            ("a\u{a0}b", "'a\u{a0}b'", None),
        ] {
            assert_eq!(shell_word(id), word, "{id:?}");
            assert_eq!(path_segment(id).as_deref(), segment, "{id:?}");
        }
    }
}
