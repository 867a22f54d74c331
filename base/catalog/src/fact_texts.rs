//! The texts by which clients of Consul's API see the fact of a check.
//!
//! They are made from the fact, for display. Nodes of 0.3 still read some of them, so they cannot change while 0.3 is the
//! previous release. Decision 0087.

use model::damping::{Mark, Suppression};
use model::{Check, EndingKind, Fact, Text, Timestamp};

/// The name of the heartbeat of `rutter run`.
pub const HEARTBEAT_NAME: &str = "Heartbeat of rutter run";

/// The start of the notes of a silent agent's liveness check; a time follows.
pub(crate) const SILENT_SINCE: &str = "no server has heard from this agent since ";

/// The start of the notes of a drain's check; a time follows.
pub(crate) const DRAINING_SINCE: &str = "draining since ";

/// The name of the check that reports an ending. Its notes have the cause.
pub fn report_name(kind: EndingKind) -> &'static str {
    match kind {
        EndingKind::Crashed => "Program of rutter run has crashed",
        EndingKind::Stopped => "Program of rutter run was stopped",
        EndingKind::Finished => "Program of rutter run has finished",
        EndingKind::Lost => "Program of rutter run is lost",
    }
}

/// Gives a check a fact, and the texts that show it.
pub fn set_fact(check: &mut Check, fact: Fact) {
    match &fact {
        Fact::Heartbeat { .. } => check.name = Text::new(HEARTBEAT_NAME),
        Fact::Ended(ending) => {
            check.name = Text::new(report_name(ending.kind));
            check.notes = Text::new(&ending.text);
        }
        Fact::Silent { since } => check.notes = notes_with_time(SILENT_SINCE, *since),
        Fact::Draining { since } => check.notes = notes_with_time(DRAINING_SINCE, *since),
        Fact::Flapping(mark) => check.notes = notes_of_damping(mark),
    }

    check.fact = Some(Box::new(fact));
}

fn notes_with_time(start: &str, time: Timestamp) -> Text {
    let time = jiff::Timestamp::from_millisecond(time.0.cast_signed()).unwrap_or_default();

    Text::from(format!("{start}{time}"))
}

/// The times are in milliseconds since 1970, and `up_since` is 0 while the instance is down.
fn notes_of_damping(Mark { suppression, end: Timestamp(end), index }: &Mark) -> Text {
    let Suppression { failures, first: Timestamp(first), began: Timestamp(began), up_since } =
        *suppression;
    let Timestamp(up) = up_since.unwrap_or_default();

    Text::from(format!(
        "failures={failures} first={first} began={began} up_since={up} end={end} index={index}"
    ))
}
