//! The replicated state machine, which the user of this crate implements.
//!
//! It runs in a single task and is never called concurrently, so it needs no lock.

use std::io;

use bytes::Bytes;

/// A committed command.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Command {
    /// Its index in the log. Increases, but with gaps, because the engine has entries of its own.
    pub index: u64,
    /// The bytes given to [`Engine::propose`](crate::Engine::propose).
    pub bytes: Bytes,
    /// Whether it was proposed on this server, in this run. Otherwise nobody reads its response, which may be empty.
    pub is_awaited: bool,
}

/// The replicated state machine. Its state must only depend on the commands and their order.
pub trait Fsm: Send + 'static {
    /// Applies the commands in order, publishes the new state, and returns the responses in the
    /// same order.
    ///
    /// The proposers receive their responses after this returns. An error is fatal: no later
    /// command is applied, and [`Engine::fatal`](crate::Engine::fatal) completes with its
    /// message.
    fn apply(&mut self, batch: Vec<Command>) -> Result<Vec<Bytes>, FsmError>;

    /// An immutable snapshot of the current state. Must take constant time.
    fn snapshot(&self) -> Box<dyn FsmSnapshot>;

    /// Replaces the state with the contents that [`FsmSnapshot::write_to`] wrote.
    ///
    /// The stream ends at the end of these contents. After an error, the server does not start.
    fn restore(&mut self, source: &mut dyn io::Read) -> Result<(), FsmError>;
}

/// A snapshot of the state, which is written while further commands are applied.
pub trait FsmSnapshot: Send + Sync {
    /// The version of the formats that a program needs to read this snapshot.
    fn format(&self) -> u32;

    /// Writes the snapshot. Called on a thread that may block.
    fn write_to(&self, out: &mut dyn io::Write) -> io::Result<()>;
}

/// Why the state machine failed. The message says how to solve it.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct FsmError(pub String);
