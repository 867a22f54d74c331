//! Domain names as Route 53 prints, reads and sorts them.

use rutter_core::escaped_name;

/// The longest name in a request, with its escapes.
const MAX_LENGTH: usize = 1024;

/// Why a text is not a name.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum BadName {
    /// It has a character that must be escaped.
    Character(char),
    /// It has a malformed escape or an empty label, or it or a label is too long.
    Form,
}

/// A name with escapes and the last dot.
pub fn printed(name: &str) -> String {
    escaped_name(name.trim_end_matches('.').as_bytes()) + "."
}

/// A name from a request, without escapes and without the last dot. Only the root is empty.
pub fn parse(text: &str) -> Result<String, BadName> {
    if let Some(character) = text.chars().find(|character| !character.is_ascii_graphic()) {
        return Err(BadName::Character(character));
    }
    let mut parts = text.strip_suffix('.').unwrap_or(text).split('\\');
    let mut name = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        let (digits, rest) = part.split_at_checked(3).ok_or(BadName::Form)?;
        // `from_str_radix` would accept a sign.
        if digits.starts_with('+') {
            return Err(BadName::Form);
        }
        let byte = u8::from_str_radix(digits, 8).ok();
        name.push(char::from(byte.filter(u8::is_ascii).ok_or(BadName::Form)?));
        name.push_str(rest);
    }
    let has_labels = name.split('.').all(|label| (1..=63).contains(&label.len()));
    let is_name = (has_labels || name.is_empty()) && name.len() <= 253 && text.len() <= MAX_LENGTH;
    is_name.then(|| name.to_ascii_lowercase()).ok_or(BadName::Form)
}

/// What zones are sorted by: the printed name with its labels reversed, as in `com.example.`.
pub fn zone_order(name: &str) -> String {
    reversed(name, ".")
}

/// What records are sorted by: the same, but a name is followed by all names below it.
pub fn record_order(name: &str) -> String {
    reversed(name, "\0")
}

fn reversed(name: &str, end: &str) -> String {
    let labels = name.rsplit('.').filter(|label| !label.is_empty());
    labels.map(|label| escaped_name(label.as_bytes()) + end).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_printed_name_is_parsed_again() {
        assert_eq!(printed("A/b:c@d.*.Web"), r"a\057b\072c\100d.\052.web.");
        assert_eq!(parse(r"a\057b\072c\100d.\052.Web.").as_deref(), Ok("a/b:c@d.*.web"));
        assert_eq!(parse(".").as_deref(), Ok(""));
        assert_eq!(parse("a b"), Err(BadName::Character(' ')));
        for bad in
            ["a..b", r"a\05", r"a\999", r"a\+12", r"\377", &"a".repeat(64), &"a.".repeat(128)]
        {
            assert_eq!(parse(bad), Err(BadName::Form), "{bad}");
        }
    }

    #[test]
    fn names_are_sorted_from_their_last_label() {
        let mut names = ["a-b.z", "x.a.z", "z", "a.z", "b.y"];
        names.sort_by_key(|name| record_order(name));
        assert_eq!(names, ["b.y", "z", "a.z", "x.a.z", "a-b.z"]);
        names.sort_by_key(|name| zone_order(name));
        assert_eq!(names, ["b.y", "z", "a-b.z", "a.z", "x.a.z"]);
    }
}
