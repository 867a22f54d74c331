//! What a node counts, for metrics.

/// The state of a node in numbers. Those without "now" only rise.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Counts {
    /// The node's own health score now: 0 is best. The higher it is, the more time others get for a response.
    pub health_score: u32,
    /// The Lamport time of the next event.
    pub event_time: u64,
    /// Events that are still to be repeated to others now.
    pub unsent_events: usize,
    /// How often the coordinate became invalid and began again.
    pub coordinate_resets: u64,
    /// Datagrams sent.
    pub sent: u64,
    /// Datagrams received and accepted.
    pub received: u64,
    /// Full exchanges with another node that succeeded.
    pub exchanges: u64,
    /// Full exchanges that failed or were rejected.
    pub failed_exchanges: u64,
    /// Messages dropped because no key decrypts them, or because they are plain although this node has a key.
    pub dropped_unreadable: u64,
    /// Messages dropped because their content is invalid.
    pub dropped_malformed: u64,
    /// Datagrams dropped because they were received before.
    pub dropped_repeated: u64,
    /// Messages dropped because this node is not open to others.
    pub dropped_closed: u64,
}
