//! The exit code of `lock`, once its program has ended and the lock is released.

use crate::child::ChildError;
use crate::dialect::Dialect;
use crate::failure::{CommandFailure, Outcome};

/// The exit code for any failure of the program with `-child-exit-code`, as in Consul.
const PROGRAM_FAILED: u8 = 2;

const LOCK_LOST: &str = "the lock was lost while the program ran, so its work may be incomplete, and another \
                         holder may have run beside it. Check its result before you run it again.";

/// What has become of the program.
pub(super) enum Ending {
    /// It has ended by itself.
    Finished(Result<(), ChildError>),
    /// It was ended because this command got a signal.
    Interrupted(Result<(), ChildError>),
    /// It could not be started, for this cause.
    NotStarted(String),
    LockLost,
}

impl Ending {
    /// The result of the command. `has_flag` says whether `-child-exit-code` was given.
    pub(super) fn outcome(self, dialect: Dialect, has_flag: bool) -> Outcome {
        let text = match &self {
            Ending::Finished(Err(error)) => format!("the program has failed: {error}"),
            Ending::NotStarted(cause) => cause.clone(),
            _ => String::new(),
        };

        let code = match self {
            // Consul exits with 0 here, but no script can want to take that for success.
            Ending::LockLost => return Err(LOCK_LOST.into()),
            Ending::Finished(Ok(())) | Ending::Interrupted(Ok(())) => return Ok(()),
            Ending::Interrupted(_) if dialect == Dialect::Consul => return Ok(()),
            _ if has_flag => PROGRAM_FAILED,
            Ending::NotStarted(_) => 1,
            // Consul prints the error, but exits with 0.
            Ending::Finished(_) if dialect == Dialect::Consul => 0,
            Ending::Finished(Err(error)) | Ending::Interrupted(Err(error)) => error.exit_code(),
        };

        Err(CommandFailure { text, code })
    }
}
