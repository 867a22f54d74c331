//! Shares raft-log with its callbacks, so that each failed write can name its cause.
//!
//! raft-log's thread ends at its first error, which it passes only to the callback of the failed write. Some writes have
//! no callback, such as the first one to a new file. All later writes then only see that the thread is gone, although
//! the operator has to know whether the disk is full. The log itself keeps the error, so we ask it.

use std::io;
use std::sync::{Arc, Mutex, Weak};

use algorithms::sync::lock;
use raft_log::{Callback, RaftLog};

use super::Done;
use super::chunks::LogTypes;

type Log = RaftLog<LogTypes>;

/// The open files of raft-log, and the thread that writes them.
pub(super) struct Writer {
    /// `None` after the log was closed.
    log: Mutex<Option<Log>>,
}

impl Writer {
    pub(super) fn new(log: Log) -> Arc<Writer> {
        Arc::new(Writer { log: Mutex::new(Some(log)) })
    }

    pub(super) fn is_closed(&self) -> bool {
        lock(&self.log).is_none()
    }

    /// Runs an operation that only reads. It fails if the log is closed.
    pub(super) fn read<T>(&self, operation: impl FnOnce(&Log) -> T) -> io::Result<T> {
        lock(&self.log).as_ref().map(operation).ok_or_else(closed)
    }

    /// Runs an operation that may pass records to the thread.
    pub(super) fn write<T>(
        &self,
        operation: impl FnOnce(&mut Log) -> io::Result<T>,
    ) -> io::Result<T> {
        let mut held = lock(&self.log);
        let log = held.as_mut().ok_or_else(closed)?;

        match operation(log) {
            // This is how raft-log reports that its thread is gone. The system's errors have other kinds.
            Err(error) if error.kind() == io::ErrorKind::Other => {
                Err(log.wait_worker_idle().err().unwrap_or(error))
            }
            result => result,
        }
    }

    /// The callback that passes the result of a sync to `done`.
    pub(super) fn after_sync(self: &Arc<Self>, done: Done) -> AfterSync {
        AfterSync { done: Some(done), writer: Arc::downgrade(self) }
    }

    /// Waits for all writes, then stops the thread and releases the directory.
    pub(super) fn close(&self) -> io::Result<()> {
        let log = lock(&self.log).take();
        log.map_or(Ok(()), |log| log.wait_worker_idle())
    }

    /// The error at which the thread has ended, if the log is still open.
    fn failure(&self) -> Option<io::Error> {
        lock(&self.log).as_ref()?.wait_worker_idle().err()
    }
}

fn closed() -> io::Error {
    io::Error::other("the log is closed")
}

/// The callback after a sync.
///
/// When raft-log's thread fails, it drops queued callbacks. The caller must be notified then, too.
pub(super) struct AfterSync {
    done: Option<Done>,
    /// Weak, because the log joins its thread when it is dropped, and that thread owns this callback.
    writer: Weak<Writer>,
}

impl Callback for AfterSync {
    fn send(mut self, result: io::Result<()>) {
        if let Some(done) = self.done.take() {
            done(result);
        }
    }
}

impl Drop for AfterSync {
    fn drop(&mut self) {
        let Some(done) = self.done.take() else { return };
        let writer = self.writer.clone();

        // If the log has just refused this callback, the present thread holds the lock.
        std::thread::spawn(move || {
            let failure = writer.upgrade().and_then(|writer| writer.failure());
            done(Err(failure.unwrap_or_else(closed)));
        });
    }
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::path::Path;
    use std::sync::mpsc;

    use super::*;
    use crate::log::tests::{ENTRIES, entry, files, open, written};
    use crate::log::{Chunks, Wal};
    use crate::types::log_id;

    /// Opens a log whose next purge ends the thread, in a step that has no callback: removing a file that is missing.
    fn log_without_its_first_file(root: &Path) -> Chunks {
        written(root);
        let (log, _) = open(root).unwrap();
        fs::remove_file(root.join(&files(root)[0])).unwrap();
        log
    }

    #[test]
    fn a_write_that_is_queued_behind_a_failure_names_its_cause() {
        let root = tempfile::tempdir().unwrap();
        let mut log = log_without_its_first_file(root.path());
        let (release, released) = mpsc::channel();
        let (report, reported) = mpsc::channel();

        let hold_the_thread = Box::new(move |_| released.recv().unwrap());
        log.purge(&log_id(1, ENTRIES - 1), hold_the_thread).unwrap();
        let done = Box::new(move |result| report.send(result).unwrap());
        log.append(vec![entry(ENTRIES)], done).unwrap();
        release.send(()).unwrap();

        let error = reported.recv().unwrap().unwrap_err();
        assert_eq!(error.kind(), io::ErrorKind::NotFound, "{error}");
    }

    #[test]
    fn a_write_after_a_failure_names_its_cause() {
        let root = tempfile::tempdir().unwrap();
        let mut log = log_without_its_first_file(root.path());
        let (report, reported) = mpsc::channel();

        log.purge(&log_id(1, ENTRIES - 1), Box::new(drop)).unwrap();
        // The callback of this write is dropped when the thread has ended, or when the write is refused.
        let done = Box::new(move |result| report.send(result).unwrap());
        let _queued_or_refused = log.append(vec![entry(ENTRIES)], done);
        reported.recv().unwrap().unwrap_err();

        let error = log.append(vec![entry(ENTRIES + 1)], Box::new(drop)).unwrap_err();
        assert_eq!(error.kind(), io::ErrorKind::NotFound, "{error}");
    }
}
