//! What the commands share that show the state of sources and sinks.

use super::failure::{CommandFailure, Outcome};
use super::output::{cell, items};
use crate::ClientError;
use serde_json::Value;
use std::time::Duration;

/// The exit code if something is wrong that the output explains.
pub const HAS_DIAGNOSTICS: u8 = 2;

/// Fails if one of these has diagnostics.
pub fn outcome(all: &[Value]) -> Outcome {
    let is_well = |one: &Value| items(&one["Complaints"]).is_empty();
    if all.iter().all(is_well) { Ok(()) } else { Err(CommandFailure::silent(HAS_DIAGNOSTICS)) }
}

/// `KIND/NAME`.
pub fn name(one: &Value) -> String {
    format!("{}/{}", cell(&one["Kind"]), cell(&one["Name"]))
}

/// Appends the diagnostics about something, by cause.
pub fn add_diagnostics(text: &mut String, name: &str, diagnostics: &Value) {
    for diagnostic in items(diagnostics) {
        let cause = cell(&diagnostic["Cause"]);
        let count = cell(&diagnostic["Count"]);
        text.push_str(&format!("\n\n{name}: {cause} ({count})"));
        for detail in items(&diagnostic["Details"]) {
            text.push_str(&format!("\n  {}", cell(detail)));
        }
    }
}

/// A time in words, such as `5m`; `none` if there is none.
pub fn time(seconds: &Value, none: &str) -> String {
    match seconds.as_f64() {
        None => none.to_owned(),
        Some(seconds) if seconds < 60.0 => format!("{seconds:.0}s"),
        Some(seconds) if seconds < 3600.0 => format!("{:.0}m", seconds / 60.0),
        Some(seconds) => format!("{:.0}h", seconds / 3600.0),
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
