//! A parsed template: lines of text with placeholders.

use super::quote::{self, Quotes};
use super::value::{Placeholder, Value, Values, Words};
use std::fmt::Write;

/// HAProxy reads at most 64 arguments a line, and the first is the name of the directive.
const MAX_WORDS: usize = 64;
/// How many values of an `acl` one line has.
const WORDS_PER_LINE: usize = 50;

/// The directives that begin a section.
const SECTIONS: [&str; 17] = [
    "global",
    "defaults",
    "listen",
    "frontend",
    "backend",
    "userlist",
    "resolvers",
    "peers",
    "cache",
    "program",
    "http-errors",
    "ring",
    "mailers",
    "fcgi-app",
    "log-forward",
    "crt-store",
    "traces",
];

/// A template whose placeholders are known.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Pattern {
    lines: Vec<Line>,
}

#[derive(Debug, Clone, PartialEq, Eq, Default)]
struct Line {
    segments: Vec<Segment>,
    /// Whether it may be repeated to hold more values.
    is_acl: bool,
}

#[derive(Debug, Clone, PartialEq, Eq)]
enum Segment {
    Text(String),
    Value(Placeholder, Quotes),
}

impl Pattern {
    /// Parses a template with these placeholders. Without any, braces have no meaning.
    pub fn parse(text: &str, known: &[Placeholder]) -> Result<Pattern, String> {
        let lines = text.split_inclusive('\n').map(|line| Line::parse(line, known));
        Ok(Pattern { lines: lines.collect::<Result<_, _>>()? })
    }

    /// The first placeholder without a value, whose line is not written.
    pub fn missing(&self, values: &Values<'_>) -> Option<Placeholder> {
        self.lines.iter().flat_map(|line| &line.segments).find_map(|segment| match segment {
            Segment::Value(name, _) if values.get(*name) == Value::Missing => Some(*name),
            _ => None,
        })
    }

    /// Writes the template with values. An error means that a line became too long for HAProxy.
    pub fn write(&self, out: &mut String, values: &Values<'_>) -> Result<(), String> {
        self.lines.iter().try_for_each(|line| line.write(out, values))
    }
}

/// The name of the section that a line begins, if any.
pub fn section(line: &str) -> Option<&'static str> {
    // A quoted name is a name, too: HAProxy removes the quotes first.
    let has_quotes = line.contains(['"', '\'', '\\']);
    let first = match has_quotes.then(|| quote::words(line)) {
        Some(Ok(words)) => words.into_iter().next()?,
        _ => line.split_whitespace().next()?.to_owned(),
    };
    SECTIONS.into_iter().find(|section| *section == first)
}

impl Line {
    fn parse(line: &str, known: &[Placeholder]) -> Result<Line, String> {
        let is_acl = line.trim_start().starts_with("acl ");
        if known.is_empty() {
            return Ok(Line { segments: vec![Segment::Text(line.to_owned())], is_acl });
        }
        let mut segments = Vec::new();
        let mut text = String::new();
        let mut quotes = Quotes::None;
        let mut chars = line.chars().peekable();
        while let Some(char) = chars.next() {
            match (char, chars.peek()) {
                ('{', Some('{')) | ('}', Some('}')) => {
                    chars.next();
                }
                ('{', _) => {
                    let name: String = chars.by_ref().take_while(|char| *char != '}').collect();
                    let placeholder = find(&name, known)?;

                    segments.push(Segment::Text(std::mem::take(&mut text)));
                    segments.push(Segment::Value(placeholder, quotes));
                    continue;
                }
                ('}', _) => return Err("it has a single }; write }} for a brace".to_owned()),
                ('\\', Some(_)) if quotes != Quotes::Single => {
                    text.push(char);
                    text.extend(chars.next_if(|next| !matches!(next, '{' | '}')));
                    continue;
                }
                _ => quotes = quotes_after(quotes, char),
            }
            text.push(char);
        }
        segments.push(Segment::Text(text));
        segments.retain(|segment| !matches!(segment, Segment::Text(text) if text.is_empty()));
        Ok(Line { segments, is_acl })
    }

    fn write(&self, out: &mut String, values: &Values<'_>) -> Result<(), String> {
        let begin = out.len();
        let longest = self.words(values).map(|words| words.values.len()).max().unwrap_or_default();
        if longest <= WORDS_PER_LINE || !self.is_acl {
            if !self.write_part(out, values, 0..longest) {
                out.truncate(begin);
            }
            return check_length(&out[begin..]);
        }
        for first in (0..longest).step_by(WORDS_PER_LINE) {
            self.write_part(out, values, first..longest.min(first + WORDS_PER_LINE));
        }
        Ok(())
    }

    fn words<'a>(&'a self, values: &'a Values<'_>) -> impl Iterator<Item = &'a Words> {
        self.segments.iter().filter_map(|segment| match segment {
            Segment::Value(placeholder, _) => match values.get(*placeholder) {
                Value::Words(words) => Some(words),
                _ => None,
            },
            Segment::Text(_) => None,
        })
    }

    /// Writes the line with a part of its lists. Returns `false` if a value is missing: then it is left out.
    fn write_part(
        &self,
        out: &mut String,
        values: &Values<'_>,
        part: std::ops::Range<usize>,
    ) -> bool {
        for segment in &self.segments {
            match segment {
                Segment::Text(text) => out.push_str(text),
                Segment::Value(placeholder, quotes) => match values.get(*placeholder) {
                    Value::Missing => return false,
                    Value::Word(text) => quote::push(out, text, *quotes),
                    Value::Text(text) => out.push_str(text),
                    Value::Number(number) => _ = write!(out, "{number}"),
                    Value::Words(words) => {
                        let end = part.end.min(words.values.len());
                        let values = &words.values[part.start.min(end)..end];
                        for (index, word) in words.flags.iter().chain(values).enumerate() {
                            out.extend((index > 0).then_some(' '));
                            quote::push(out, word, *quotes);
                        }
                    }
                },
            }
        }
        true
    }
}

fn find(name: &str, known: &[Placeholder]) -> Result<Placeholder, String> {
    // In Marathon-LB, `{healthCheck[path]}` is the same as `{healthCheckPath}`.
    let field = name.strip_prefix("healthCheck[").map(|_| name.replace(['[', ']'], ""));
    let is_it = |known: &str| {
        known == name || field.as_ref().is_some_and(|it| it.eq_ignore_ascii_case(known))
    };
    known.iter().copied().find(|placeholder| is_it(placeholder.name())).ok_or_else(|| {
        let names: Vec<String> =
            known.iter().map(|known| format!("{{{}}}", known.name())).collect();
        format!(
            "{{{}}} is unknown here; use {}, or {{{{ for a brace",
            name.escape_debug(),
            names.join(", ")
        )
    })
}

fn quotes_after(quotes: Quotes, char: char) -> Quotes {
    match (quotes, char) {
        (Quotes::None, '"') => Quotes::Double,
        (Quotes::None, '\'') => Quotes::Single,
        (Quotes::Double, '"') | (Quotes::Single, '\'') => Quotes::None,
        _ => quotes,
    }
}

/// Refuses a line with too many arguments, which HAProxy would refuse together with the whole file.
fn check_length(line: &str) -> Result<(), String> {
    if line.len() < 2 * MAX_WORDS {
        return Ok(());
    }
    let words = quote::words(line).map(|words| words.len()).unwrap_or_default();
    if words <= MAX_WORDS {
        return Ok(());
    }
    let name = line.split_whitespace().next().unwrap_or_default();
    Err(format!("its line `{name}` has {words} words; HAProxy reads at most {MAX_WORDS}"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use Placeholder::{Backend, Path, Realm};

    #[track_caller]
    fn check(text: &str, expected: Result<&str, &str>) {
        let path = Words { flags: vec!["-i".into()], values: vec!["/a".into(), "/b c".into()] };
        let mut values = Values::default();
        values.set(Backend, Value::Word("web_80"));
        values.set(Path, Value::Words(&path));
        values.set(Realm, Value::Word("say \"$HOME\""));
        let written = Pattern::parse(text, &[Backend, Path, Realm]).and_then(|pattern| {
            let mut out = String::new();
            pattern.write(&mut out, &values).map(|()| out)
        });
        match expected {
            Ok(expected) => assert_eq!(written.as_deref(), Ok(expected)),
            Err(part) => assert!(written.as_ref().is_err_and(|e| e.contains(part)), "{written:?}"),
        }
    }

    #[test]
    fn placeholders_are_replaced_with_the_quotes_that_their_place_needs() {
        check("use_backend {backend}\n", Ok("use_backend web_80\n"));
        check("x if {{ a }} {backend}\n", Ok("x if { a } web_80\n"));
        check("auth realm {realm}\n", Ok("auth realm say\\ \\\"$HOME\\\"\n"));
        check("auth realm \"{realm}\"\n", Ok("auth realm \"say \\\"\\$HOME\\\"\"\n"));
        check("auth realm 'it\"s {realm}'\n", Ok("auth realm 'it\"s say \"$HOME\"'\n"));
        check("a\\\"{realm}\n", Ok("a\\\"say\\ \\\"$HOME\\\"\n"));
        check("acl p path_beg {path}\n", Ok("acl p path_beg -i /a /b\\ c\n"));
    }

    #[test]
    fn a_wrong_placeholder_is_refused() {
        check("x {host}\n", Err("{host} is unknown here; use {backend}, {path}, {realm}"));
        check("x {\n", Err("is unknown here"));
        check("x }\n", Err("single }"));
        check("x \"{path}\"\n", Ok("x \"-i /a /b c\"\n"));
    }

    #[test]
    fn a_template_without_placeholders_may_have_braces() {
        let pattern = Pattern::parse("x if { ssl_fc }\n", &[]).unwrap();
        let mut out = String::new();
        pattern.write(&mut out, &Values::default()).unwrap();
        assert_eq!(out, "x if { ssl_fc }\n");
    }

    #[test]
    fn a_line_without_a_value_is_left_out() {
        let pattern = Pattern::parse("a\nb {realm}\nc\n", &[Realm]).unwrap();
        let mut values = Values::default();
        values.set(Realm, Value::Missing);
        let mut out = String::new();
        pattern.write(&mut out, &values).unwrap();
        assert_eq!(out, "a\nc\n");
    }

    #[test]
    fn long_lists_are_split_in_acls_and_refused_elsewhere() {
        let path = Words {
            flags: vec!["-i".into()],
            values: (0..120).map(|number| format!("/{number}")).collect(),
        };
        let mut values = Values::default();
        values.set(Path, Value::Words(&path));
        let mut out = String::new();
        Pattern::parse(" acl p path_beg {path}\n", &[Path])
            .unwrap()
            .write(&mut out, &values)
            .unwrap();
        let lines: Vec<&str> = out.lines().collect();
        assert_eq!(lines.len(), 3);
        assert!(lines.iter().all(|line| line.starts_with(" acl p path_beg -i /")));
        assert!(lines[2].ends_with(" /119"));
        assert!(lines.iter().all(|line| quote::words(line).unwrap().len() <= MAX_WORDS));

        let inline = Pattern::parse("use_backend b if {{ path_beg {path} }}\n", &[Path]).unwrap();
        let error = inline.write(&mut String::new(), &values).unwrap_err();
        assert!(error.contains("at most 64"), "{error}");
    }

    #[test]
    fn a_section_is_recognised_with_quotes_too() {
        assert_eq!(section("  frontend x"), Some("frontend"));
        assert_eq!(section("\"global\""), Some("global"));
        assert_eq!(section("glo\"bal\" x"), Some("global"));
        assert_eq!(section("\\global"), None);
        assert_eq!(section("  # global"), None);
        assert_eq!(section("  use_backend global"), None);
    }
}
