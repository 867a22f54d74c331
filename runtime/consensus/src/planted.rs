//! Deliberate faults, with which the simulation proves that it finds such faults.
//!
//! Each is a line next to the correct code: `if planted::is(Bug::EarlyReadiness) { … }`. Without the
//! feature `simulation`, [`is`] is always false and the line is not in the program. A test selects a
//! fault for its thread, because a simulated world runs on a single thread.

/// A fault. The documentation of each says what the code does instead.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Bug {
    /// A server acknowledges votes and entries before they are synced.
    EarlyAcknowledgement,
    /// Each server with an empty disk creates a cluster.
    EveryoneFounds,
    /// A server serves clients before it has caught up with the log.
    EarlyReadiness,
    /// A new leader stamps entries with its own clock, also if that is behind the log.
    SlowClock,
    /// A write is repeated with another request key.
    NewRequestKey,
    /// A repeated write counts as tried for the first time.
    NewFirstTry,
    /// A write without a response is reported as one that changed nothing.
    RefusedAlthoughUnknown,
    /// A leader reads without the confirmation of a majority that it still leads.
    UnconfirmedRead,
    /// A read does not wait until the server has applied the confirmed index.
    UnappliedRead,
    /// The leader applies another object than the one that it has written.
    UnequalObject,
    /// The state that a server receives from the leader does not become its view.
    UnpublishedSnapshot,
    /// A leader without a majority goes on sending heartbeats.
    HeartbeatsWithoutQuorum,
    /// A node uses whichever server responds at an address.
    AddressAsIdentity,
    /// A server does not look for a clone of itself.
    UnnoticedClone,
    /// A server trusts its own wall clock.
    TrustedClock,
    /// A leader waits for the installation of a snapshot before it knows that the receiver can be reached.
    LongWaitForLostSnapshot,
}

impl Bug {
    /// All faults.
    pub const ALL: [Bug; 16] = [
        Bug::EarlyAcknowledgement,
        Bug::EveryoneFounds,
        Bug::EarlyReadiness,
        Bug::SlowClock,
        Bug::NewRequestKey,
        Bug::NewFirstTry,
        Bug::RefusedAlthoughUnknown,
        Bug::UnconfirmedRead,
        Bug::UnappliedRead,
        Bug::UnequalObject,
        Bug::UnpublishedSnapshot,
        Bug::HeartbeatsWithoutQuorum,
        Bug::AddressAsIdentity,
        Bug::UnnoticedClone,
        Bug::TrustedClock,
        Bug::LongWaitForLostSnapshot,
    ];

    /// The fault with this name.
    pub fn find(name: &str) -> Option<Bug> {
        Bug::ALL.into_iter().find(|bug| format!("{bug:?}") == name)
    }
}

#[cfg(any(test, feature = "simulation"))]
thread_local! {
    static SELECTED: std::cell::Cell<Option<Bug>> = const { std::cell::Cell::new(None) };
}

/// Whether this fault is selected.
#[cfg(any(test, feature = "simulation"))]
pub fn is(bug: Bug) -> bool {
    SELECTED.get() == Some(bug)
}

/// Whether this fault is selected: never without the feature `simulation`.
#[cfg(not(any(test, feature = "simulation")))]
pub const fn is(_: Bug) -> bool {
    false
}

/// Selects a fault for the current thread until the returned value is dropped.
#[cfg(any(test, feature = "simulation"))]
pub fn select(bug: Option<Bug>) -> Selected {
    SELECTED.set(bug);
    Selected
}

/// Removes the selected fault when dropped.
#[cfg(any(test, feature = "simulation"))]
pub struct Selected;

#[cfg(any(test, feature = "simulation"))]
impl Drop for Selected {
    fn drop(&mut self) {
        SELECTED.set(None);
    }
}
