//! Runs checks for instances that are not registered with the agent.

use crate::BoxFuture;
use model::{Check, Owner, Status, Text};

/// Runs checks for the owners of rows, such as sources.
pub trait Prober: Send + Sync {
    /// Replaces the checks that are run for this owner.
    ///
    /// Returns the checks that cannot be run, each with the reason.
    fn run(&self, owner: &Owner, checks: Vec<Check>) -> Vec<(Check, &'static str)>;

    /// The latest status and output of a check that is run; `None` before its first run.
    fn result(&self, owner: &Owner, check: &Check) -> Option<(Status, Text)>;

    /// Completes at the first change of a status after this call.
    fn changed(&self) -> BoxFuture<'static, ()>;
}
