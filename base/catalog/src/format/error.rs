//! Errors of decoding. Each text says what to do.

use super::FORMAT;
use std::io;

/// Why data could not be decoded; nothing was changed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum FormatError {
    /// A newer version of this program wrote the data.
    #[error(
        "{what} is in format {found} and this version reads up to {FORMAT}: \
         run the version that wrote it, or a newer one"
    )]
    Newer {
        /// The kind of data.
        what: &'static str,
        /// Its format.
        found: u32,
    },
    /// The data contains a variant that this version does not know.
    #[error("{what} holds an unknown {part}: run the version that wrote it, or a newer one")]
    Unknown {
        /// The kind of data.
        what: &'static str,
        /// The unknown part.
        part: &'static str,
    },
    /// The data is damaged.
    #[error("{what} is damaged ({why}): restore it from a backup or from another server")]
    Damaged {
        /// The kind of data.
        what: &'static str,
        /// The error in it.
        why: String,
    },
}

/// Why a snapshot could not be read; nothing was changed.
#[derive(Debug, thiserror::Error)]
pub enum SnapshotError {
    /// It could not be decoded.
    #[error(transparent)]
    Format(#[from] FormatError),
    /// Reading it failed.
    #[error("the snapshot cannot be read")]
    Read(#[source] io::Error),
}

/// An error in a message; [`Fault::of`] adds the kind of data.
#[derive(Debug)]
pub(super) enum Fault {
    Unknown(&'static str),
    Damaged(String),
}

impl Fault {
    pub(super) fn of(self, what: &'static str) -> FormatError {
        match self {
            Fault::Unknown(part) => FormatError::Unknown { what, part },
            Fault::Damaged(why) => FormatError::Damaged { what, why },
        }
    }
}

impl From<prost::DecodeError> for Fault {
    fn from(error: prost::DecodeError) -> Fault {
        Fault::Damaged(error.to_string())
    }
}
