//! A disk that a test slows down under a running process (`testing/shim/slow_sync.c`).

use std::ffi::OsString;
use std::time::Duration;

use anyhow::Result;
use tempfile::NamedTempFile;

use crate::shim;

/// Delays the syncs of all processes that are started with its environment.
#[derive(Debug)]
pub struct SyncDelay(NamedTempFile);

impl SyncDelay {
    /// A delay of zero.
    pub fn new() -> Result<SyncDelay> {
        Ok(SyncDelay(NamedTempFile::with_prefix("rutter-sync-delay-")?))
    }

    /// The environment variables that subject a process to this delay.
    pub fn env(&self) -> Result<[(&'static str, OsString); 2]> {
        Ok([("LD_PRELOAD", shim::slow_sync()?.into()), ("SHIM_SLOW_SYNC", self.0.path().into())])
    }

    /// Makes each further sync take this much longer.
    pub fn set(&self, delay: Duration) -> Result<()> {
        Ok(self.0.as_file().set_len(delay.as_millis().try_into()?)?)
    }
}
