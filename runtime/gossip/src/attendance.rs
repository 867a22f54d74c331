//! The second witness of liveness: what the user knows from its own connections, and what follows from both witnesses.

use std::collections::BTreeSet;
use std::time::Duration;

/// How long a member that gossip cannot reach may take to connect to another server.
pub const RECONNECT_TIME: Duration = Duration::from_secs(10);

/// If all client agents fall silent and they are at least this many, the servers assume that they are cut off.
pub const MIN_RETAINED: usize = 3;

/// How long the servers assume that. The agents may all have died after all.
pub const RETENTION_LIMIT: Duration = Duration::from_secs(300);

/// Which members report to a server, apart from gossip. Members are named by their IDs.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Attendance {
    /// The client agents that report. An agent may stay listed for up to 9 s after its last report.
    pub reporting: Vec<u128>,
    /// The agents and servers that should report, but do not.
    pub absent: BTreeSet<u128>,
    /// The absent members whose failure is on record already, for example from an earlier leader.
    pub written_off: BTreeSet<u128>,
}

/// What gossip and the [`Attendance`] say together. A member that is not listed has the benefit of the doubt.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Verdicts {
    /// The members that neither witness hears from, and those that have announced the shutdown of their machine.
    pub dead: BTreeSet<u128>,
    /// The agents that are not judged for now, because no agent responds and the servers may be cut off themselves.
    pub retained: BTreeSet<u128>,
}
