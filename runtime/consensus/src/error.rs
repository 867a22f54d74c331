//! The errors of this crate, grouped by what the caller can do about them.
//!
//! If the state of a data directory is unclear, the server does not start: the error names the file
//! and the solution.

use std::io;
use std::path::PathBuf;

use crate::fsm::FsmError;

/// What an operator does about a damaged data directory. A backup would lose the newest writes, so it comes last.
const REPLACE_DATA: &str = "move the data directory aside and start this server again, and the other servers of its \
                            cluster send it their data. Only if none of them has the data, restore a backup";

/// Why a server did not start. Nothing changed, except that a torn tail of the log may have been
/// truncated.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// Another process uses the data directory.
    #[error(
        "the data directory {} is in use by another process; stop that one, or start with another data directory",
        .directory.display()
    )]
    InUse {
        /// The data directory.
        directory: PathBuf,
    },
    /// A newer version of this program has written the directory.
    #[error(
        "the data directory {} has {what} version {found}, and this program reads up to {known}; \
         start the newer program again without max_format, or use another data directory", .directory.display()
    )]
    NewerFormat {
        /// The data directory.
        directory: PathBuf,
        /// The part whose version is too new.
        what: &'static str,
        /// The version found.
        found: u32,
        /// The latest version that this program supports.
        known: u32,
    },
    /// A file with the identity or the state is corrupt.
    #[error(
        "{} is damaged: {problem}; {REPLACE_DATA}", .file.display()
    )]
    Damaged {
        /// The file.
        file: PathBuf,
        /// The problem and its location.
        problem: String,
    },
    /// No usable snapshot reaches up to the start of the log.
    #[error(
        "no usable snapshot in {}: the log continues from index {log_from}, and {problem}; {REPLACE_DATA}",
        .directory.display()
    )]
    Gap {
        /// The directory with the snapshots.
        directory: PathBuf,
        /// The first index in the log.
        log_from: u64,
        /// The problems of the snapshots.
        problem: String,
    },
    /// The state machine rejected its snapshot or a command in the log.
    #[error(transparent)]
    Machine(#[from] FsmError),
    /// The operating system returned an error for a file.
    #[error("cannot {doing} {}", .path.display())]
    Io {
        /// The attempted operation.
        doing: &'static str,
        /// The file or directory.
        path: PathBuf,
        /// The error of the operating system.
        source: io::Error,
    },
    /// The engine did not start.
    #[error("the consensus engine did not start: {0}")]
    Engine(String),
}

/// Why a proposal was not confirmed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ProposeError {
    /// The command is larger than a log entry may be. Nothing changed.
    #[error("the command has {bytes} bytes, and the limit is {limit}")]
    TooLarge {
        /// The size of the command.
        bytes: usize,
        /// The limit.
        limit: usize,
    },
    /// Too many proposals are in progress. Nothing changed; retry.
    #[error("too many writes are in progress")]
    QueueFull,
    /// The disk is nearly full. Nothing changed; an operator must free space.
    #[error("the disk of the data directory has {free} bytes free, and writes need {needed}")]
    DiskFull {
        /// Bytes free.
        free: u64,
        /// Bytes that must be free.
        needed: u64,
    },
    /// There is no leader, or it is another server. Nothing changed; retry.
    #[error("no leader here")]
    NoLeader,
    /// The command may or may not be in the log. Read before retrying.
    #[error("the outcome of the write is unknown")]
    Unknown,
    /// This server is stopping or has failed. Nothing changed.
    #[error("this server is stopping")]
    Stopped,
}

/// Why a consistent read failed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ReadError {
    /// There is no leader, or it is another server. Retry.
    #[error("no leader here")]
    NoLeader,
    /// This server is stopping or has failed.
    #[error("this server is stopping")]
    Stopped,
}

/// Why the servers of the cluster were not changed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ChangeError {
    /// There is no leader, or it is another server. Retry there.
    #[error("no leader here")]
    NoLeader,
    /// This server is stopping or has failed.
    #[error("this server is stopping")]
    Stopped,
    /// The new server has not received the whole log yet, so it has no vote. Repeat the call later.
    #[error("the new server is still receiving the log")]
    CatchingUp,
    /// A majority has not confirmed the change in time. It may still happen.
    #[error("a majority of the servers has not confirmed the change in time")]
    Unconfirmed,
    /// The change is not possible, or another one is in progress. The message says why.
    #[error("cannot change the servers of the cluster: {0}")]
    Refused(String),
}

/// The failure of the disk, the state machine or the engine after which the log takes no more entries.
///
/// The caller can only exit. The message names the cause and tells the operator what to do.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct FatalError(pub(crate) String);
