//! Rejects writes while the disk is nearly full.
//!
//! If the log cannot be written because the disk is full, the process must restart, and a restart
//! needs some space, too. So proposals are rejected if less than the reserve is free. Half of the
//! reserve may be used for a snapshot, because that frees space afterwards; the other half is for
//! the log. Commands that withdraw something are accepted until only a quarter of the reserve is left.
//! In addition, a file of reserved space is kept, which can be removed.

use std::io::{self, Write};
use std::sync::Arc;
use std::sync::Mutex;
use std::time::Duration;

use tracing::warn;

use crate::disk::Disk;
use crate::error::ProposeError;
use crate::queue::Priority;

/// The free space is measured again after this time or this number of written bytes.
const STALE_AFTER: Duration = Duration::from_millis(20);
const STALE_BYTES: u64 = 1 << 20;
/// One of this many parts of the reserve stays free even of withdrawals, so that the server can restart.
const KEPT_SHARE: u64 = 4;
/// The reserve file's part of the reserve, and its largest size.
const FILE_SHARE: u64 = 8;
const FILE_MOST: u64 = 8 << 20;
const FILE: &str = "reserve";

/// Monitors the free space of a data directory.
pub(crate) struct Space {
    disk: Arc<dyn Disk>,
    reserve: u64,
    measured: Mutex<Measurement>,
}

#[derive(Default)]
struct Measurement {
    at: Option<Duration>,
    free: u64,
    written: u64,
}

impl Space {
    pub(crate) fn new(disk: Arc<dyn Disk>, reserve: u64) -> Space {
        Space { disk, reserve, measured: Mutex::default() }
    }

    /// The free bytes now, and the reserve; `None` if they are unknown or unlimited.
    pub(crate) fn figures(&self) -> Option<(u64, u64)> {
        Some((self.disk.free().ok().filter(|free| *free < u64::MAX)?, self.reserve))
    }

    /// Returns an error if too little is free for a command of this priority. `now` is the time of any monotonic clock.
    pub(crate) fn admit(
        &self,
        bytes: usize,
        priority: Priority,
        now: Duration,
    ) -> Result<(), ProposeError> {
        if self.reserve == 0 {
            return Ok(());
        }
        let mut measured = self.measured.lock().expect("nothing panics while looking");
        let stale = measured.at.is_none_or(|at| now.saturating_sub(at) >= STALE_AFTER);
        if stale || measured.written >= STALE_BYTES.min(self.reserve / 8) {
            match self.disk.free() {
                Ok(free) => *measured = Measurement { at: Some(now), free, written: 0 },
                Err(error) => {
                    warn!(%error, "cannot determine the free disk space");
                    return Ok(());
                }
            }
        }

        let needed = match priority {
            Priority::Usual => self.reserve,
            Priority::Urgent | Priority::Withdrawal => self.reserve / KEPT_SHARE,
        };
        if measured.free < needed {
            return Err(ProposeError::DiskFull { free: measured.free, needed: self.reserve });
        }
        measured.written += bytes as u64;
        Ok(())
    }

    /// Returns an error if writing `bytes` of a snapshot would leave less than half of the reserve.
    pub(crate) fn admit_snapshot(&self, bytes: u64) -> io::Result<()> {
        if self.reserve == 0 {
            return Ok(());
        }
        let free = match self.disk.free() {
            Ok(free) => free,
            Err(error) => {
                warn!(%error, "cannot determine the free disk space");
                return Ok(());
            }
        };
        let needed = bytes.saturating_add(self.reserve / 2);
        if free >= needed {
            return Ok(());
        }
        let problem = format!("{free} bytes of the disk are free, and it needs {needed}");
        Err(io::Error::new(io::ErrorKind::StorageFull, problem))
    }

    /// Called before the log is opened. Creates the reserve file, or removes it if the disk is
    /// nearly full.
    pub(crate) fn prepare(&self) -> io::Result<()> {
        let size = (self.reserve / FILE_SHARE).min(FILE_MOST);
        if size == 0 {
            return self.remove_file();
        }
        let free = self.disk.free()?;
        let held = self.disk.size(FILE).unwrap_or(0);
        if free < size {
            return self.remove_file();
        }
        if held >= size || free < self.reserve + 2 * size {
            return Ok(());
        }
        let mut file = self.disk.create(FILE)?;
        let zeros = vec![0; 64 << 10];
        let mut left = size;
        while left > 0 {
            let part = left.min(zeros.len() as u64);
            file.write_all(&zeros[..part as usize])?;
            left -= part;
        }
        file.sync()?;
        self.disk.sync_directory("")
    }

    /// Removes the reserve file to free its space.
    pub(crate) fn remove_file(&self) -> io::Result<()> {
        match self.disk.remove(FILE) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
            other => other,
        }
    }
}
