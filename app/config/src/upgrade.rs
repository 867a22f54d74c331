//! What an upgrade from 0.3 means for this machine: the record in its data directory, and the steps to take first.

mod steps;

use crate::exposure::Opening;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::path::Path;
use std::{fs, io};

pub use steps::steps;

/// The file in the data directory that tells it from one of 0.3 or older.
pub const FILE: &str = "defaults.json";

/// What a data directory says about the programs that have run with it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Record {
    /// No agent has run with it.
    New,
    /// Only 0.3 or an older release has, which started open without being asked to.
    Previous,
    /// This release has, and the agent has been open in these ways ever since its upgrade.
    Current(BTreeSet<Opening>),
    /// This user may not look into it.
    Hidden,
}

#[derive(Serialize, Deserialize)]
struct Stored {
    inherited_openings: BTreeSet<Opening>,
}

impl Record {
    /// Reads the record of a data directory.
    pub fn read(data: &Path) -> Record {
        let stored = match fs::read(data.join(FILE)) {
            Err(error) if error.kind() == io::ErrorKind::PermissionDenied => return Record::Hidden,
            read => read.ok().and_then(|bytes| serde_json::from_slice::<Stored>(&bytes).ok()),
        };

        match stored {
            Some(stored) => Record::Current(stored.inherited_openings),
            // Every agent of rutter creates this file, and no agent of Consul does. A damaged record ends here too, where
            // it stops no agent, and `status` reports what is open.
            None if data.join("lock").exists() => Record::Previous,
            None => Record::New,
        }
    }

    /// Whether the agent may start with this opening although nobody has chosen it.
    pub(crate) fn tolerates(&self, opening: Opening) -> bool {
        match self {
            Record::New => false,
            Record::Current(inherited) => inherited.contains(&opening),
            // Only `validate` gets this far without access, and it must not fail for what it cannot see.
            Record::Previous | Record::Hidden => true,
        }
    }

    /// Notes that this release starts with these openings. An inherited opening that has been closed stays closed.
    pub fn note_start(data: &Path, openings: &BTreeSet<Opening>) -> io::Result<()> {
        let record = Record::read(data);
        let inherited_openings =
            BTreeSet::from_iter(openings.iter().copied().filter(|it| record.tolerates(*it)));

        if record == Record::Current(inherited_openings.clone()) {
            return Ok(());
        }
        let text = serde_json::json!(Stored { inherited_openings });
        os::files::replace(&data.join(FILE), format!("{text}\n"))
    }
}
