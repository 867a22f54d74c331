//! Until when TTL checks got reports that were not stored, because they changed nothing (decision 0022).
//!
//! A stored report is valid for as long as the agent ran without storing its expiry. After a crash, the next process must
//! know until when that was, or it would serve programs that ended with their machine long ago. The modification time of
//! one empty file says so for all checks. All functions block.

use crate::time::WallTime;
use std::io;
use std::path::Path;
use std::time::{Duration, SystemTime};

/// The name of the file, which is beside the store.
const FILE: &str = "heartbeats";

/// The least time between two notes, each of which writes a block of the disk. A crash can prolong reports by this time.
pub const PERIOD: Duration = Duration::from_secs(600);

/// Notes that a report has just arrived.
pub(super) fn note(directory: &Path) -> io::Result<()> {
    let file = os::files::private().create(true).append(true).open(directory.join(FILE))?;

    file.set_modified(SystemTime::now())
}

/// Removes the note, because the store has the last report on each check.
pub(super) fn forget(directory: &Path) -> io::Result<()> {
    std::fs::remove_file(directory.join(FILE))
}

/// The latest time at which a report may have arrived that the store lacks; `None` if it lacks none.
pub fn last(directory: &Path) -> Option<WallTime> {
    let noted = std::fs::metadata(directory.join(FILE)).ok()?.modified().ok()?;

    Some(WallTime::of(noted) + PERIOD)
}
