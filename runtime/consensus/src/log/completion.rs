//! Reports the end of a write exactly once, also if the write never reaches the disk.
//!
//! A write that waits in the backlog can fail, or be dropped, long after its caller has gone on. openraft would wait for
//! its callback for ever.

use std::io;
use std::sync::Mutex;

use algorithms::sync::lock;

use super::Done;

/// The callback of one write.
pub(super) struct Completion(Mutex<Option<Done>>);

impl Completion {
    pub(super) fn new(done: Done) -> Completion {
        Completion(Mutex::new(Some(done)))
    }

    /// Reports this result, unless one was reported before.
    pub(super) fn finish(&self, result: io::Result<()>) {
        let done = lock(&self.0).take();
        if let Some(done) = done {
            done(result);
        }
    }
}

impl Drop for Completion {
    fn drop(&mut self) {
        if let Some(done) = lock(&self.0).take() {
            done(Err(io::Error::other("the log was closed")));
        }
    }
}
