//! The log of this process, for clients that follow it.

use crate::BoxFuture;

/// The level of a log line; each includes those before it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LogLevel {
    /// Someone must act.
    Error,
    /// Degraded; it heals by itself.
    Warn,
    /// Events of the cluster.
    Info,
    /// Requests and decisions.
    Debug,
    /// Everything.
    Trace,
}

/// As many clients as are allowed follow the log already. Retry when one has ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("{0} clients follow the log already; end one of them")]
pub struct TooManyMonitors(pub usize);

/// Lets clients follow the log.
pub trait LogMonitor: Send + Sync {
    /// Collects the lines of this level from now on, whatever level is configured, until the result is dropped.
    fn follow(&self, level: LogLevel, is_json: bool) -> Result<Box<dyn LogLines>, TooManyMonitors>;
}

/// The lines for one client.
pub trait LogLines: Send {
    /// Waits for lines and returns all that have come, never none. If some did not fit, a last line has their number.
    fn next(&mut self) -> BoxFuture<'_, String>;
}
