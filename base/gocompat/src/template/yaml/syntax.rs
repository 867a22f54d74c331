//! Turns a text into the events of its first document.
//!
//! Go accepts two things that YAML and the parser do not: a comment without a space before it, as in `a: "b"# c`, and a
//! lone dash in brackets, as in `[-, b]`. Where the parser stops at one of these, the text is repaired and parsed again.

use granit_parser::{ErrorKind, Event, Options, Parser, ScanError};

use crate::template::Execution;

/// The bytes whose parsing counts as one step of an execution.
const BYTES_PER_STEP: usize = 16;

/// Calls `read` with the events, each with its line.
pub(super) fn with_events<T>(
    run: &mut Execution<'_>,
    text: &str,
    read: impl FnOnce(&mut Execution<'_>, &[(Event<'_>, usize)]) -> Result<T, String>,
) -> Result<T, String> {
    let mut text = text.to_owned();
    loop {
        let error = match events(&text) {
            Ok(events) => return read(run, &events),
            Err(error) => error,
        };
        run.spend(1 + text.len() / BYTES_PER_STEP)?;
        text =
            repaired(&text, &error).ok_or_else(|| at_line(error.marker().line(), &error.info()))?;
    }
}

fn repaired(text: &str, error: &ScanError) -> Option<String> {
    let (before, rest) = text.split_at_checked(error.marker().byte_offset()?)?;

    match error.kind() {
        ErrorKind::CommentNotSeparated => Some(format!("{before} {rest}")),
        ErrorKind::PlainScalarStartsWithDashFlowIndicator => {
            Some(format!("{before}'-'{}", rest.strip_prefix('-')?))
        }
        _ => None,
    }
}

/// The message of an error.
pub(super) fn at_line(line: usize, what: &str) -> String {
    format!("line {line} of the YAML: {what}")
}

fn events(text: &str) -> Result<Vec<(Event<'_>, usize)>, ScanError> {
    // The default depends on the features that other crates enable.
    let mut options = Options::default();
    options.set_emit_comments(false);

    let mut events = Vec::new();
    for event in Parser::new_from_str_with_options(text, options) {
        match event? {
            (Event::StreamStart { .. } | Event::DocumentStart { .. }, _) => {}
            (Event::DocumentEnd { .. } | Event::StreamEnd { .. }, _) => break,
            (event, span) => events.push((event, span.start.line())),
        }
    }
    Ok(events)
}
