//! Quoting in HAProxy's configuration, so that the text of a user is always one argument.
//!
//! Source: HAProxy configuration manual, "Quoting and escaping".

use std::fmt::Write;

/// What surrounds a piece of text in a line.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Quotes {
    /// Nothing.
    #[default]
    None,
    /// Double quotes, in which HAProxy replaces `$NAME` by environment variables.
    Double,
    /// Single quotes, in which nothing has a meaning.
    Single,
}

/// Writes text so that HAProxy reads exactly this text as a part of one argument.
pub fn push(out: &mut String, text: &str, quotes: Quotes) {
    if text.is_empty() && quotes == Quotes::None {
        out.push_str("\"\"");
    } else if text.bytes().all(is_plain) {
        out.push_str(text);
    } else {
        text.chars().for_each(|char| push_char(out, char, quotes));
    }
}

fn is_plain(byte: u8) -> bool {
    byte > b' ' && !matches!(byte, b'"' | b'\'' | b'#' | b'\\' | b'$' | 0x7f)
}

fn push_char(out: &mut String, char: char, quotes: Quotes) {
    match (char, quotes) {
        // HAProxy's arguments end at a zero byte.
        ('\0', _) => {}
        ('\'', Quotes::Single) => out.push_str("'\\''"),
        (char, Quotes::Single) if char.is_ascii_control() => {
            let _ = write!(out, "'\\x{:02x}'", u32::from(char));
        }
        (char, _) if char.is_ascii_control() => {
            let _ = write!(out, "\\x{:02x}", u32::from(char));
        }
        (' ' | '\'' | '#', Quotes::None) | ('"' | '\\', Quotes::None | Quotes::Double) => {
            out.extend(['\\', char]);
        }
        ('$', Quotes::Double) => out.push_str("\\$"),
        _ => out.push(char),
    }
}

/// Splits a line into arguments as HAProxy does, without replacing environment variables and without comments.
///
/// An error means that a quote is not closed.
pub fn words(text: &str) -> Result<Vec<String>, String> {
    let mut words = Vec::new();
    let mut word: Option<String> = None;
    let mut quotes = Quotes::None;
    let mut chars = text.chars();
    while let Some(char) = chars.next() {
        let next = match (quotes, char) {
            (Quotes::None, '"') => Err(Quotes::Double),
            (Quotes::None, '\'') => Err(Quotes::Single),
            (Quotes::Double, '"') | (Quotes::Single, '\'') => Err(Quotes::None),
            (Quotes::None, char) if char.is_ascii_whitespace() => {
                words.extend(word.take());
                continue;
            }
            (Quotes::None | Quotes::Double, '\\') => Ok(escaped(&mut chars)),
            (_, char) => Ok(char),
        };
        let word = word.get_or_insert_default();
        match next {
            Ok(char) => word.push(char),
            Err(changed) => quotes = changed,
        }
    }
    if quotes != Quotes::None {
        return Err(format!("{text:?} has a quote that is not closed"));
    }
    words.extend(word);
    Ok(words)
}

/// The character that a backslash and the next characters stand for. Most characters keep their backslash, which regular
/// expressions need.
fn escaped(chars: &mut std::str::Chars<'_>) -> char {
    let rest = chars.as_str();
    let hex = |text: &str| u8::from_str_radix(text, 16).ok();
    let (length, char) = match rest.as_bytes().first() {
        Some(&byte @ (b' ' | b'\\' | b'#' | b'\'' | b'"' | b'$')) => (1, char::from(byte)),
        Some(b'n') => (1, '\n'),
        Some(b'r') => (1, '\r'),
        Some(b't') => (1, '\t'),
        Some(b'x') => match rest.get(1..3).and_then(hex) {
            Some(byte) => (3, char::from(byte)),
            None => (0, '\\'),
        },
        _ => (0, '\\'),
    };
    for _ in 0..length {
        chars.next();
    }
    char
}

/// The arguments of a user's text, each quoted in the same way.
pub fn normalise(text: &str) -> Result<String, String> {
    if text.bytes().all(is_plain) {
        return Ok(text.to_owned());
    }
    Ok(join(words(text)?.iter().map(String::as_str)))
}

/// Arguments separated by spaces, each quoted.
pub fn join<'a>(words: impl IntoIterator<Item = &'a str>) -> String {
    let mut out = String::new();
    for word in words {
        if !out.is_empty() {
            out.push(' ');
        }
        push(&mut out, word, Quotes::None);
    }
    out
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[track_caller]
    fn check(text: &str, none: &str, double: &str, single: &str) {
        for (quotes, expected) in
            [(Quotes::None, none), (Quotes::Double, double), (Quotes::Single, single)]
        {
            let mut out = String::new();
            push(&mut out, text, quotes);
            assert_eq!(out, expected, "{quotes:?}");
        }
    }

    #[test]
    fn each_special_character_is_quoted_as_the_manual_of_haproxy_says() {
        check("/up?deep=1", "/up?deep=1", "/up?deep=1", "/up?deep=1");
        check("", "\"\"", "", "");
        check("a b", "a\\ b", "a b", "a b");
        check("a'b", "a\\'b", "a'b", "a'\\''b");
        check("a\"b", "a\\\"b", "a\\\"b", "a\"b");
        check("a#b", "a\\#b", "a#b", "a#b");
        check("^/\\d$", "^/\\\\d$", "^/\\\\d\\$", "^/\\d$");
        check("a\nb\0", "a\\x0ab", "a\\x0ab", "a'\\x0a'b");
    }

    #[test]
    fn a_line_is_split_as_haproxy_splits_it() {
        let split = |text| words(text).unwrap();
        assert_eq!(split("  alpn h2,http/1.1\n x "), ["alpn", "h2,http/1.1", "x"]);
        assert_eq!(
            split(r#"a\ b "c d"'e $f' "" \1 \x41 \xz"#),
            ["a b", "c de $f", "", "\\1", "A", "\\xz"]
        );
        assert!(words("a 'b").unwrap_err().contains("not closed"));
    }

    proptest! {
        #[test]
        fn quoted_text_is_read_back_as_it_was(texts in proptest::collection::vec("[ -~\n\tä]{0,12}", 1..5)) {
            let line = join(texts.iter().map(String::as_str));
            prop_assert!(!line.contains('\n'));
            prop_assert_eq!(words(&line).unwrap(), texts);
        }

        #[test]
        fn quoted_text_never_ends_the_quotes_around_it(text in "[ -~\n]{0,12}") {
            for (quotes, mark) in [(Quotes::Double, '"'), (Quotes::Single, '\'')] {
                let mut line = String::from(mark);
                push(&mut line, &text, quotes);
                line.push(mark);
                prop_assert_eq!(words(&line).unwrap(), vec![text.clone()]);
            }
        }
    }
}
