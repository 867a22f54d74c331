//! `source "file"`: a directory with definitions and plain lists, which is polled and read as a whole.
//!
//! The directory is polled for the sizes and modification times of its files. The kernel's notifications would miss
//! links that are replaced, and changes on some network file systems. A file is read only when it was unchanged between
//! two polls, so that it is complete.

mod changes;
mod directory;
pub mod list;

use crate::factory::{Scope, SourceFactory, Tools};
use crate::tokens::TOKEN;
use changes::Changes;
use directory::Directory;
use gocompat::settings::{Key, Settings};
use rutter_core::{BoxFuture, Finding, Publisher, Source};
use std::path::PathBuf;
use std::time::Duration;
use tokio::time::Instant;

/// How often the directory is polled.
const LOOK: Duration = Duration::from_millis(500);

/// The pause between two polls is at least this many times the duration of a poll, so directories with many files are
/// polled less often.
const REST: u32 = 100;

const PATH: Key = Key::text("path", "the directory whose files are read, or one file");
const INTERVAL: Key = Key::duration(
    "interval",
    "how often all files are read again although none changed",
    Duration::from_secs(30),
    Duration::from_secs(1),
    Duration::from_secs(3600),
);

/// The source.
pub const FACTORY: SourceFactory = SourceFactory {
    kind: "file",
    about: "a directory of service definitions and plain lists",
    scope: Scope::Node,
    stale_after: None,
    holds: &[],
    keys: &[PATH, INTERVAL, TOKEN],
    check: |_| Vec::new(),
    open,
};

fn open(settings: &Settings, tools: Tools) -> Box<dyn Source> {
    let directory = Directory::new(PathBuf::from(settings.text(&PATH)), tools.definitions);
    Box::new(Files { directory, interval: settings.duration(&INTERVAL) })
}

struct Files {
    directory: Directory,
    interval: Duration,
}

impl Source for Files {
    fn run(self: Box<Self>, publisher: Publisher) -> BoxFuture<'static, ()> {
        Box::pin(follow(*self, publisher))
    }
}

/// Reads the directory when complete files have changed, and at each interval.
async fn follow(files: Files, publisher: Publisher) {
    let Files { mut directory, interval } = files;
    publisher.reads_every(interval);
    let mut changes = Changes::default();
    loop {
        let began = Instant::now();
        let scanned;
        (directory, scanned) = blocking(directory, |directory| directory.scan()).await;
        let took = began.elapsed();
        match scanned.map(|seen| changes.observe(seen, interval)) {
            Ok(None) => {}
            Ok(Some(due)) => {
                let set;
                (directory, set) = blocking(directory, move |directory| directory.read(&due)).await;
                match set {
                    Ok(set) => publisher.publish(set),
                    Err(failure) => publisher.fail(failure),
                }
            }
            Err(failure) => {
                publisher.fail(failure);
                // After it was missing, the directory is read at once.
                changes = Changes::default();
            }
        }
        tokio::time::sleep(LOOK.max(took * REST)).await;
    }
}

/// Reads the directory on a thread that may block.
async fn blocking<T: Send + 'static>(
    mut directory: Directory,
    work: impl FnOnce(&mut Directory) -> Result<T, Finding> + Send + 'static,
) -> (Directory, Result<T, Finding>) {
    let done = tokio::task::spawn_blocking(move || {
        let done = work(&mut directory);
        (directory, done)
    });
    done.await.expect("reading a directory does not panic")
}

#[cfg(test)]
mod tests;
