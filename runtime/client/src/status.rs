//! What the commands share that show the state of sources and sinks.

use super::failure::{CommandFailure, Outcome};
use super::output::escaped;
use crate::ClientError;
use api::Diagnostic;
use std::time::Duration;

/// The exit code if something is wrong that the output explains.
pub const HAS_DIAGNOSTICS: u8 = 2;

/// Fails, without a further message, if the output has shown diagnostics.
pub fn outcome(has_diagnostics: bool) -> Outcome {
    if has_diagnostics { Err(CommandFailure::silent(HAS_DIAGNOSTICS)) } else { Ok(()) }
}

/// Appends the diagnostics about something, by cause.
pub fn add_diagnostics(text: &mut String, name: &str, diagnostics: &[Diagnostic]) {
    for Diagnostic { cause, count, details } in diagnostics {
        text.push_str(&format!("\n\n{}: {} ({count})", escaped(name), escaped(cause)));
        for detail in details {
            text.push_str(&format!("\n  {}", escaped(detail)));
        }
    }
}

/// A duration in its largest unit, such as `5m`.
pub fn time(seconds: f64) -> String {
    match seconds {
        ..60.0 => format!("{seconds:.0}s"),
        ..3600.0 => format!("{:.0}m", seconds / 60.0),
        _ => format!("{:.0}h", seconds / 3600.0),
    }
}

/// Why a request to one of our own endpoints failed, whose error texts are complete sentences.
pub fn reason(error: ClientError) -> String {
    match error {
        ClientError::ErrorStatus { body, .. } if !body.is_empty() => body,
        error => error.to_string(),
    }
}

/// Why the value of a flag cannot be used as a duration.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum InvalidDuration {
    /// Go would not parse it either.
    #[error(transparent)]
    Syntax(#[from] gocompat::duration::DurationError),
    /// It is less than zero.
    #[error("it must not be negative")]
    Negative,
}

/// Parses the value of a flag such as `-timeout=30s`.
pub fn duration(text: &str) -> Result<Duration, InvalidDuration> {
    let nanos = gocompat::duration::parse(text)?;
    let nanos = u64::try_from(nanos).map_err(|_| InvalidDuration::Negative)?;
    Ok(Duration::from_nanos(nanos))
}
