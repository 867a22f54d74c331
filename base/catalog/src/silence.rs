//! How the leader records that an agent gossips, but that no server hears from it.
//!
//! The node's liveness check stays passing, because the instances probably still run. Its notes say since when their
//! results are not updated. So every reader of the node can tell, with no other permission and no request to a server.

use crate::why::LIVENESS;
use model::{Check, CheckDetails, Text, Timestamp};

/// The start of the notes; the time of the last contact follows.
const SINCE: &str = "no server has heard from this agent since ";

/// The same liveness check for an agent that was last heard at this time.
pub fn mark(liveness: Check, since: Timestamp) -> Check {
    let second = (since.0 / 1000).cast_signed();
    let since = jiff::Timestamp::from_second(second).unwrap_or_default();
    let notes = Text::from(format!("{SINCE}{since}"));

    Check { details: CheckDetails { notes, ..CheckDetails::default() }.into(), ..liveness }
}

/// When a server last heard from the agent, if this is a liveness check with that mark.
pub fn since(check: &Check) -> Option<Timestamp> {
    if check.id.as_str() != LIVENESS {
        return None;
    }

    let time: jiff::Timestamp = check.notes.strip_prefix(SINCE)?.parse().ok()?;
    Some(Timestamp(time.as_millisecond().unsigned_abs()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_time_of_the_last_contact_is_read_back_in_whole_seconds() {
        let liveness = Check { id: LIVENESS.into(), ..Check::default() };
        assert_eq!(since(&liveness), None);

        let marked = mark(liveness, Timestamp(1_800_000_000_999));
        assert_eq!(since(&marked), Some(Timestamp(1_800_000_000_000)));
        assert_eq!(since(&Check { id: "other".into(), ..marked }), None);
    }
}
