//! Times for people: in the zone of this machine, in which commands also read them. Agents and JSON use UTC.

use crate::output::escaped;
use jiff::Timestamp;
use jiff::tz::TimeZone;
use regex::{Captures, Regex};
use std::sync::LazyLock;

/// A form that `-since` and `-at` read.
const FORMAT: &str = "%F %T %Z";

/// A time in a sentence. One that follows a quote or a slash is part of a name.
static IN_SENTENCE: LazyLock<Regex> = LazyLock::new(|| {
    let time = r"(^| )(\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d(?:\.\d+)?Z)(?-u:\b)";
    Regex::new(time).expect("the expression is constant")
});

/// Formats a time of RFC 3339 with a pattern of `strftime`; `None` for other texts.
pub fn formatted(time: &str, pattern: &str, zone: &TimeZone) -> Option<String> {
    let time: Timestamp = time.parse().ok()?;
    let local = time.to_zoned_datetime(zone.clone());

    Some(local.strftime(pattern).to_string())
}

/// A time of a response; any other text is only escaped.
pub fn time(time: &str, zone: &TimeZone) -> String {
    formatted(time, FORMAT, zone).unwrap_or_else(|| escaped(time).into_owned())
}

/// A sentence of the agent, with its times in the zone of this machine.
pub fn sentence(text: &str) -> String {
    in_zone(text, &TimeZone::system())
}

/// The same in any zone.
pub fn in_zone(text: &str, zone: &TimeZone) -> String {
    let replace = |found: &Captures<'_>| match formatted(&found[2], FORMAT, zone) {
        Some(time) => format!("{}{time}", &found[1]),
        None => found[0].to_owned(),
    };
    IN_SENTENCE.replace_all(text, replace).into_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_in_a_sentence_are_converted_and_names_are_not() {
        let zone = TimeZone::posix("CET-1").expect("a zone");
        let check = |text, expected| assert_eq!(in_zone(text, &zone), expected);
        check("2026-01-31T23:05:00Z is too long ago", "2026-02-01 00:05:00 CET is too long ago");
        check(
            "since 2026-01-31T13:05:00.25Z; until 2026-01-31T13:06:00Z",
            "since 2026-01-31 14:05:00 CET; until 2026-01-31 14:06:00 CET",
        );
        for kept in [
            "key \"2026-01-31T13:05:00Z\"",
            "runs/2026-01-31T13:05:00Z",
            "at 2026-13-31T13:05:00Z",
            "at 2026-01-31T13:05:00Zulu",
        ] {
            check(kept, kept);
        }
    }
}
