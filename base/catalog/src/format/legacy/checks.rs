//! Facts in the texts of their checks.

use crate::fact_texts::{DRAINING_SINCE, HEARTBEAT_NAME, SILENT_SINCE, report_name};
use crate::why::LIVENESS;
use crate::{damping, drain};
use model::damping::{Mark, Suppression};
use model::{Check, Ending, EndingKind, Fact, Index, InstanceId, Status, Text, Timestamp};

/// The start of the output of an expired heartbeat.
const EXPIRED: &str = "TTL expired";

/// Version 0.3 puts this before an output that does not show the expiry, because the agent discards or shortens outputs.
const EXPIRED_MARK: &str = "TTL expired. ";

/// Follows the encoded name of a user's check that 0.3 would take for a check of `rutter run`.
///
/// It is the word joiner, which has no width, because a node of 0.3 shows it to its clients.
const NAME_ESCAPE: char = '\u{2060}';

/// Adds the fact to a check of this instance, if a `rutter run` of 0.3 has registered it.
///
/// Such a wrapper states no fact. Its ids tell its checks from a user's check with the same name.
pub fn add_fact_of_wrapper(check: &mut Check, instance: &InstanceId) {
    let Some(fact) = fact_in_name(&check.name, &check.notes, instance) else { return };
    let suffix =
        check.id.as_str().strip_prefix("run:").and_then(|id| id.strip_prefix(instance.as_str()));

    if let (Fact::Heartbeat { .. }, Some("")) | (Fact::Ended(_), Some(":end" | ":lost")) =
        (&fact, suffix)
    {
        check.fact = Some(Box::new(fact));
    }
}

/// Whether a result of a TTL check is its expiry, for a record of 0.3 that does not state it.
pub fn shows_expiry(status: &Status, output: &str) -> bool {
    *status == Status::Critical && output.starts_with(EXPIRED)
}

/// The bytes for which the output of a check counts in the history. Servers of 0.3 count their mark, and must trim it alike.
pub(crate) fn weight_of_output(check: &Check) -> usize {
    if check.is_expired_heartbeat() && !check.output.starts_with(EXPIRED) {
        EXPIRED_MARK.len() + check.output.len()
    } else {
        check.output.len()
    }
}

/// The name of a check in its message. [`upgrade_decoded_check`] undoes this.
pub(in crate::format) fn encode_name(check: &Check) -> String {
    let mut name = check.name.as_str().to_owned();

    if needs_escape(check) {
        name.push(NAME_ESCAPE);
    }
    name
}

/// Adds the fact that the texts of a decoded check stand for.
pub(in crate::format) fn upgrade_decoded_check(check: &mut Check) {
    if needs_escape(check) {
        match check.name.strip_suffix(NAME_ESCAPE) {
            Some(name) => check.name = Text::new(name),
            None => {
                check.fact = fact_in_name(&check.name, &check.notes, &check.instance).map(Box::new);
            }
        }
    }

    upgrade(check);
}

/// Adds what the notes and the output of a check stand for. Its name does not count, because encoding escapes that.
pub(super) fn upgrade(check: &mut Check) {
    if check.fact.is_none()
        && let Some(fact) = fact_in_notes(check)
    {
        check.fact = Some(Box::new(fact));
    }

    if check.is_heartbeat() && shows_expiry(&check.status, &check.output) {
        check.set_expired(true);
        while let Some(output) = check.output.strip_prefix(EXPIRED_MARK) {
            check.output = Text::new(output);
        }
    }
}

/// A name that already ends in the escape gets another one, so that every name survives.
fn needs_escape(check: &Check) -> bool {
    let name = check.name.trim_end_matches(NAME_ESCAPE);

    check.fact.is_none() && fact_in_name(name, "", &check.instance).is_some()
}

fn fact_in_name(name: &str, notes: &str, instance: &InstanceId) -> Option<Fact> {
    if name == HEARTBEAT_NAME {
        return Some(Fact::Heartbeat { has_expired: false });
    }
    if instance.is_empty() {
        return None;
    }

    let kind = EndingKind::ALL.into_iter().find(|kind| name == report_name(*kind))?;
    Some(Fact::Ended(Ending::reported(kind, notes)))
}

fn fact_in_notes(check: &Check) -> Option<Fact> {
    let id = check.id.as_str();

    if id == LIVENESS {
        Some(Fact::Silent { since: time_in(&check.notes, SILENT_SINCE)? })
    } else if id.starts_with(drain::PREFIX) {
        Some(Fact::Draining { since: time_in(&check.notes, DRAINING_SINCE)? })
    } else if id.starts_with(damping::PREFIX) {
        mark_in(&check.notes).map(Fact::Flapping)
    } else {
        None
    }
}

fn time_in(notes: &str, start: &str) -> Option<Timestamp> {
    let time: jiff::Timestamp = notes.strip_prefix(start)?.parse().ok()?;

    Some(Timestamp(time.as_millisecond().unsigned_abs()))
}

fn mark_in(notes: &str) -> Option<Mark> {
    let time = |name| number_in(notes, name).map(Timestamp);

    let suppression = Suppression {
        failures: u32::try_from(number_in(notes, "failures")?).ok()?,
        first: time("first")?,
        began: time("began")?,
        up_since: Some(time("up_since")?).filter(|since| since.0 > 0),
    };
    Some(Mark { suppression, end: time("end")?, index: Index(number_in(notes, "index")?) })
}

/// The number in a word `NAME=NUMBER`.
fn number_in(notes: &str, name: &str) -> Option<u64> {
    notes.split(' ').find_map(|word| word.strip_prefix(name)?.strip_prefix('=')?.parse().ok())
}
