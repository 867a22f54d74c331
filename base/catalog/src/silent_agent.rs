//! How the leader records that an agent gossips, but that no server hears from it.
//!
//! The node's liveness check stays passing, because the instances probably still run. Its fact says since when their
//! results are not updated. So every reader of the node can tell, with no other permission and no request to a server.

use crate::fact_texts;
use model::{Check, Fact, Timestamp};

/// The same liveness check for an agent that was last heard at this time. Clients see whole seconds, so only these are kept.
pub fn mark(mut liveness: Check, since: Timestamp) -> Check {
    let since = Timestamp(since.0 - since.0 % 1000);

    fact_texts::set_fact(&mut liveness, Fact::Silent { since });
    liveness
}
