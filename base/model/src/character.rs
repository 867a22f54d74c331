//! Characters that a terminal interprets instead of displaying them, and their escapes.
//!
//! Names are not validated and may contain any character. All code that prints a name, logs it, or puts
//! it into a DNS response or a suggested command uses these functions: they must agree, or a suggested
//! command cannot be pasted.

use std::borrow::Cow;

/// Whether a terminal interprets a character instead of displaying it.
///
/// These are control characters, line separators, and those that change the direction of the text after
/// them (Unicode's `Bidi_Control`).
pub fn is_terminal_control(character: char) -> bool {
    let is_bidi = matches!(character, '\u{61c}' | '\u{200e}' | '\u{200f}' | '\u{202a}'..='\u{202e}'
        | '\u{2066}'..='\u{2069}');
    character.is_control() || is_bidi || matches!(character, '\u{2028}' | '\u{2029}')
}

/// Escapes terminal controls for output on one line, in the syntax of Go's string literals.
pub fn escaped(text: &str) -> Cow<'_, str> {
    escape(text, is_terminal_control, |character| match character {
        '\n' => "\\n".to_owned(),
        '\r' => "\\r".to_owned(),
        '\t' => "\\t".to_owned(),
        '\0'..='\x7f' => format!("\\x{:02x}", character as u32),
        _ => format!("\\u{:04x}", character as u32),
    })
}

/// Like [`escaped`], but keeps line feeds and tabs, for text that is formatted already.
pub fn escaped_lines(text: &str) -> Cow<'_, str> {
    escape(text, is_control_within_lines, |character| {
        escaped(character.encode_utf8(&mut [0; 4])).into_owned()
    })
}

/// Like [`escaped_lines`], but for a JSON document and with JSON's escapes. Only strings contain such
/// characters.
pub fn escaped_json(json: &str) -> Cow<'_, str> {
    escape(json, is_control_within_lines, |character| format!("\\u{:04x}", character as u32))
}

fn is_control_within_lines(character: char) -> bool {
    is_terminal_control(character) && !matches!(character, '\n' | '\t')
}

fn escape(text: &str, is_bad: fn(char) -> bool, escape: impl Fn(char) -> String) -> Cow<'_, str> {
    if !text.contains(is_bad) {
        return Cow::Borrowed(text);
    }
    let mut output = String::with_capacity(text.len() + 8);
    for character in text.chars() {
        match is_bad(character) {
            true => output.push_str(&escape(character)),
            false => output.push(character),
        }
    }
    Cow::Owned(output)
}

/// Whether a character is printable, approximately as in Go's `unicode.IsPrint`. URL paths with others
/// are rejected.
pub fn is_printable(character: char) -> bool {
    let blank = character.is_whitespace() && character != ' ';
    let format = matches!(character, '\u{ad}' | '\u{200b}'..='\u{200f}' | '\u{202a}'..='\u{202e}'
        | '\u{2060}'..='\u{206f}' | '\u{feff}');
    let private = matches!(character, '\u{e000}'..='\u{f8ff}' | '\u{f0000}'..='\u{10ffff}');
    !character.is_control() && !blank && !format && !private
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn terminal_controls_are_escaped_in_each_syntax() {
        for (text, line, lines, json) in [
            ("web-1 é 日", "web-1 é 日", "web-1 é 日", "web-1 é 日"),
            ("a\n\tb\r", "a\\n\\tb\\r", "a\n\tb\\r", "a\n\tb\\u000d"),
            ("\u{1b}[2J\u{7f}", "\\x1b[2J\\x7f", "\\x1b[2J\\x7f", "\\u001b[2J\\u007f"),
            ("\u{9b}\u{202e}x", "\\u009b\\u202ex", "\\u009b\\u202ex", "\\u009b\\u202ex"),
            ("\u{61c}\u{2028}", "\\u061c\\u2028", "\\u061c\\u2028", "\\u061c\\u2028"),
        ] {
            assert_eq!((&*escaped(text), &*escaped_lines(text)), (line, lines), "{text:?}");
            assert_eq!(escaped_json(text), json, "{text:?}");
        }
    }

    #[test]
    fn characters_are_terminal_controls_or_printable() {
        for (character, is_control, printable) in [
            ('a', false, true),
            (' ', false, true),
            ('é', false, true),
            ('😀', false, true),
            ('\u{fffd}', false, true),
            ('\0', true, false),
            ('\n', true, false),
            ('\u{9b}', true, false),
            ('\u{200e}', true, false),
            ('\u{2069}', true, false),
            ('\u{2029}', true, false),
            // Paths with this one have always been accepted.
            ('\u{61c}', true, true),
            ('\u{200b}', false, false),
            ('\u{a0}', false, false),
            ('\u{e000}', false, false),
        ] {
            assert_eq!(
                (is_terminal_control(character), is_printable(character)),
                (is_control, printable),
                "{character:?}"
            );
        }
    }
}
