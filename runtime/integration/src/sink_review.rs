//! What an integration says about one of its configured sinks, without running it.

use crate::Integration;
use std::path::PathBuf;

pub use sinks::Configured;

/// An empty file in the data directory, which says that this agent may have virtual IPs in the kernel. Without it, a table
/// there belongs to another agent on this machine.
pub const KERNEL_MARKER: &str = "in-kernel";

/// Whether this machine can run a sink.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Fitness {
    /// Nothing is known to prevent it.
    Fit,
    /// It may work, now or later. The text is a warning, with what to do.
    Doubtful(String),
    /// It cannot work. The text has the cause, and what to do.
    Unfit(String),
}

/// What was found of a sink whose agent has stopped.
#[derive(Debug, Default)]
pub struct Cleanup {
    /// What was done, or was left alone, as sentences for the user.
    pub notes: Vec<String>,
    /// The files and directories that the sink has written. They are still in place.
    pub files: Vec<PathBuf>,
}

/// Why something of a sink is still in effect. The text has the cause, and what to do.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct CleanupError(pub String);

/// Removes what a sink has left running, such as a proxy or rules in the kernel. Blocks, and can be repeated.
pub fn clean_up(sink: &Configured) -> Result<Cleanup, CleanupError> {
    match owner(sink) {
        Some(integration) => (integration.clean_up)(&sink.settings),
        None => Ok(Cleanup::default()),
    }
}

/// Checks whether this machine can run a sink. It may run programs, and blocks meanwhile.
pub fn fitness(sink: &Configured) -> Fitness {
    owner(sink).map_or(Fitness::Fit, |integration| (integration.check_machine)(&sink.settings))
}

fn owner(sink: &Configured) -> Option<&'static Integration> {
    let mut integrations = crate::all().iter().copied();
    integrations.find(|it| it.sinks.iter().any(|factory| factory.kind == sink.factory.kind))
}
