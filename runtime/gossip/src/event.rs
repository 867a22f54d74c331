//! Events: short messages for all members, whose content this crate does not interpret.

/// The longest content of an event in bytes; Serf's limit.
pub const EVENT_MAX: usize = 512;

/// An event. Two with the same time and content are the same one.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Event {
    /// Its Lamport time: higher than that of all events that its node knew when it was fired.
    pub time: u64,
    /// Its content, at most [`EVENT_MAX`] bytes.
    pub content: Vec<u8>,
}

/// The content of an event is too long. It was not fired.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("an event has at most {EVENT_MAX} bytes")]
pub struct EventTooLong;
