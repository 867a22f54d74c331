//! Turns a text into the events of its first document, with `saphyr-parser`.
//!
//! Stored values may be invalid YAML with an obvious meaning, which released versions of rutter accept. Where the parser
//! stops at one of these, the text is repaired and parsed again:
//!
//! | invalid | example |
//! |---|---|
//! | a string without quotes that begins with a reserved character | `owner: @team`, `separator: -` |
//! | a comment without a space before it | `a: "b"# c` |
//! | JSON's escapes for one character in two halves | `"\ud83d\ude00"` |

use saphyr_parser::{Event, Parser, ScanError};

use crate::template::Execution;

/// Put before a reserved character, and removed from the result. Unicode sets it aside for such internal use.
const SHIELD: char = '\u{fdd0}';

/// The bytes whose parsing counts as one step of an execution.
const BYTES_PER_STEP: usize = 16;

/// Calls `read` with the events, each with its line.
pub(super) fn with_events<T>(
    run: &mut Execution<'_>,
    text: &str,
    read: impl FnOnce(&mut Execution<'_>, &[(Event<'_>, usize)]) -> Result<T, String>,
) -> Result<T, String> {
    let mut text = text.trim_start_matches('\u{feff}').to_owned();
    loop {
        let error = match events(&text) {
            Ok(events) => return read(run, &events),
            Err(error) => error,
        };
        run.spend(1 + text.len() / BYTES_PER_STEP)?;
        text =
            repaired(&text, &error).ok_or_else(|| at_line(error.marker().line(), error.info()))?;
    }
}

/// The message of an error.
pub(super) fn at_line(line: usize, what: &str) -> String {
    format!("line {line} of the YAML: {what}")
}

fn events(text: &str) -> Result<Vec<(Event<'_>, usize)>, ScanError> {
    let mut events = Vec::new();
    for event in Parser::new_from_str(text) {
        let (mut event, span) = event?;
        match &mut event {
            Event::StreamStart | Event::DocumentStart(_) => continue,
            Event::DocumentEnd | Event::StreamEnd => break,
            Event::Scalar(text, ..) if text.starts_with(SHIELD) => drop(text.to_mut().remove(0)),
            _ => {}
        }
        events.push((event, span.start.line()));
    }
    Ok(events)
}

fn repaired(text: &str, error: &ScanError) -> Option<String> {
    let lines = text.split_inclusive('\n').take(error.marker().line().saturating_sub(1));
    let line: usize = lines.map(str::len).sum();
    let (column, first) = text[line..].char_indices().nth(error.marker().col())?;
    let (before, rest) = text.split_at(line + column);
    let begins_value = before[line..].trim_end().ends_with([':', '-', ',', '[']);
    match first {
        '@' | '`' if !before.ends_with(SHIELD) => Some(format!("{before}{SHIELD}{rest}")),
        '%' | '-' | '?' | ',' | ']' | '}' if begins_value => {
            Some(format!("{before}{SHIELD}{rest}"))
        }
        '#' if !before.ends_with(' ') => Some(format!("{before} {rest}")),
        '"' => Some([before, &with_joined_halves(rest)?].concat()),
        _ => None,
    }
}

/// Replaces the first pair of escaped surrogates by its character.
fn with_joined_halves(text: &str) -> Option<String> {
    let half = |at: usize| u16::from_str_radix(text.get(at..at + 6)?.strip_prefix("\\u")?, 16).ok();
    text.lines().next()?.match_indices("\\u").find_map(|(at, _)| {
        let joined = char::decode_utf16([half(at)?, half(at + 6)?]).next()?.ok()?;
        (joined.len_utf16() == 2).then(|| format!("{}{joined}{}", &text[..at], &text[at + 12..]))
    })
}
