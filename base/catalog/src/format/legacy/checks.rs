//! Facts as the texts of their checks.
//!
//! Clients see these texts in every format, and `rutter run` registers its checks with them through Consul's API. So the
//! texts never change.

use crate::drain::PREFIX as DRAIN_PREFIX;
use crate::why::LIVENESS;
use model::{Check, Ending, EndingKind, Fact, Status, Text, Timestamp};

/// The name under which `rutter run` registers its heartbeat.
pub const HEARTBEAT_NAME: &str = "Heartbeat of rutter run";

/// The start of the output of an expired heartbeat.
const EXPIRED: &str = "TTL expired";

/// Precedes an output that does not show the expiry, because the agent discards or shortens outputs.
const EXPIRED_MARK: &str = "TTL expired. ";

/// The start of the notes of a silent agent's liveness check; a time follows.
const SILENT_SINCE: &str = "no server has heard from this agent since ";

/// The start of the notes of a drain's check; a time follows.
const DRAINING_SINCE: &str = "draining since ";

/// The most bytes of the cause of an ending. Any client of the agent can register a report.
const MAX_CAUSE: usize = 200;

/// The name under which `rutter run` registers the report of an ending. The notes of that check have the cause.
pub fn report_name(kind: EndingKind) -> &'static str {
    match kind {
        EndingKind::Crashed => "Program of rutter run has crashed",
        EndingKind::Stopped => "Program of rutter run was stopped",
        EndingKind::Finished => "Program of rutter run has finished",
        EndingKind::Lost => "Program of rutter run is lost",
    }
}

/// Gives a check a fact, and the texts by which clients and older nodes know of that fact.
pub fn with_fact(mut check: Check, fact: Fact) -> Check {
    match &fact {
        Fact::Heartbeat { .. } => check.name = Text::new(HEARTBEAT_NAME),
        Fact::Ended(ending) => {
            check.name = Text::new(report_name(ending.kind));
            check.notes = Text::new(&ending.text);
        }
        Fact::Silent { since } => check.notes = notes(SILENT_SINCE, *since),
        Fact::Draining { since } => check.notes = notes(DRAINING_SINCE, *since),
    }

    check.fact = Some(Box::new(fact));
    check
}

/// Adds the fact that the texts of a check stand for.
pub fn upgrade_check(check: &mut Check) {
    if check.fact.is_none()
        && let Some(fact) = fact_in_texts(check)
    {
        check.fact = Some(Box::new(fact));
    }

    let shows_expiry = check.is_heartbeat()
        && check.status == Status::Critical
        && check.output.starts_with(EXPIRED);
    if shows_expiry {
        check.set_expired(true);
        while let Some(output) = check.output.strip_prefix(EXPIRED_MARK) {
            check.output = Text::new(output);
        }
    }
}

/// Removes the fact of a check, which its texts then carry alone.
pub(crate) fn downgrade_check(check: &mut Check) {
    if check.fact.is_none() {
        return;
    }

    check.output = output_of(check);
    check.fact = None;
    check.details.shrink();
}

/// The output of a check for a reader that does not get its fact.
pub fn output_of(check: &Check) -> Text {
    if check.is_expired_heartbeat() && !check.output.starts_with(EXPIRED) {
        Text::from(format!("{EXPIRED_MARK}{}", check.output))
    } else {
        check.output.clone()
    }
}

fn fact_in_texts(check: &Check) -> Option<Fact> {
    if check.name == HEARTBEAT_NAME {
        return Some(Fact::Heartbeat { has_expired: false });
    }

    if !check.instance.is_empty()
        && let Some(kind) =
            EndingKind::ALL.into_iter().find(|kind| check.name == report_name(*kind))
    {
        let cause = &check.notes[..check.notes.floor_char_boundary(MAX_CAUSE)];
        return Some(Fact::Ended(Ending { kind, text: cause.to_owned() }));
    }

    if check.id.as_str() == LIVENESS {
        return Some(Fact::Silent { since: time_in(&check.notes, SILENT_SINCE)? });
    }
    if check.id.as_str().starts_with(DRAIN_PREFIX) {
        return Some(Fact::Draining { since: time_in(&check.notes, DRAINING_SINCE)? });
    }
    None
}

fn notes(start: &str, time: Timestamp) -> Text {
    let time = jiff::Timestamp::from_millisecond(time.0.cast_signed()).unwrap_or_default();

    Text::from(format!("{start}{time}"))
}

fn time_in(notes: &str, start: &str) -> Option<Timestamp> {
    let time: jiff::Timestamp = notes.strip_prefix(start)?.parse().ok()?;

    Some(Timestamp(time.as_millisecond().unsigned_abs()))
}
