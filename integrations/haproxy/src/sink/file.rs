//! What is written after changes that were made at run time: the configuration file, so that HAProxy finds the
//! truth after a crash or a reload by an operator, and the memory of the routes.
//!
//! The file can only be replaced as a whole, and has megabytes for thousands of servers. So changes that concern only
//! servers are written within a budget of bytes. The sink corrects the servers of a HAProxy that has loaded an older file.

use crate::configuration::{Configuration, Section};
use crate::process::Process;
use marathon_lb::routes::Memory;
use rutter_core::Finding;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep_until};

/// How long changes are collected.
const DELAY: Duration = Duration::from_millis(250);

/// The shortest time between the beginnings of two writes, because the file of thousands of apps has megabytes.
const INTERVAL: Duration = Duration::from_secs(1);

/// The average rate at which changes of servers may write to the disk: 177 MB a day.
const BYTES_PER_SECOND: u64 = 2 << 10;

/// How far writes may be ahead of that rate, so that a small file follows a rollout at once.
const BURST: Duration = Duration::from_secs(128);

/// What replacing a file costs besides its contents: a partly filled block, and its directory.
const REPLACEMENT_BYTES: usize = 8 << 10;

/// The time until a file that could not be written is tried again.
const RETRY: Duration = Duration::from_secs(1);

/// The longest memory that is read.
const MAX_MEMORY: u64 = 256 << 20;

/// The files that follow HAProxy.
pub struct Files {
    process: Process,
    newest: Contents,
    written: Contents,
    due: Option<Instant>,
    /// Nothing is written before.
    earliest: Instant,
    /// When the writes so far will have been within [`BYTES_PER_SECOND`].
    paid_at: Instant,
    writing: Option<JoinHandle<(Contents, Result<bool, Finding>)>>,
    /// Why the last attempt has failed.
    pub diagnostic: Option<Finding>,
}

/// `None` before the first.
#[derive(Debug, Clone, Default)]
struct Contents {
    configuration: Option<Arc<Configuration>>,
    memory: Option<Arc<Memory>>,
}

impl Contents {
    fn is(&self, other: &Contents) -> bool {
        fn same<T>(one: &Option<Arc<T>>, other: &Option<Arc<T>>) -> bool {
            one.as_ref().map(Arc::as_ptr) == other.as_ref().map(Arc::as_ptr)
        }
        same(&self.configuration, &other.configuration) && same(&self.memory, &other.memory)
    }

    /// Whether both lead the same names to the same backends, whatever servers these have.
    ///
    /// A switch of a route must reach the file at once, or a restart of HAProxy would take it back.
    fn has_routes_of(&self, other: &Contents) -> bool {
        let (Some(own), Some(other)) = (&self.configuration, &other.configuration) else {
            return false;
        };
        let has_same_text = |(own, other): (&Arc<Section>, &Arc<Section>)| {
            Arc::ptr_eq(own, other) || own.text == other.text
        };

        own.maps == other.maps
            && own.route_map == other.route_map
            && own.sections.len() == other.sections.len()
            && own.sections.iter().zip(&other.sections).all(has_same_text)
    }

    /// The share of the budget that it takes to write the configuration.
    fn cost(&self) -> Duration {
        let Some(configuration) = &self.configuration else { return Duration::ZERO };
        let text = configuration.length() + REPLACEMENT_BYTES;

        let maps: usize =
            configuration.map_lengths().map(|length| length + REPLACEMENT_BYTES).sum();

        // A file with maps is written twice; see `process::file`.
        let bytes = if maps == 0 { text } else { 2 * text + maps };
        Duration::from_millis(bytes as u64 * 1000 / BYTES_PER_SECOND)
    }
}

impl Files {
    /// Nothing is written before [`Files::follow`].
    pub fn new(process: Process) -> Files {
        Files {
            process,
            newest: Contents::default(),
            written: Contents::default(),
            due: None,
            earliest: Instant::now(),
            paid_at: Instant::now(),
            writing: None,
            diagnostic: None,
        }
    }

    /// HAProxy has this configuration now.
    pub fn follow(&mut self, configuration: &Arc<Configuration>, memory: &Arc<Memory>) {
        self.newest = Contents {
            configuration: Some(Arc::clone(configuration)),
            memory: Some(Arc::clone(memory)),
        };
        if self.due.is_none() && !self.newest.is(&self.written) {
            self.due = Some(Instant::now() + DELAY);
        }
    }

    /// Writes when it is time, and resolves when the result is another one. Can be dropped at any time.
    pub async fn changed(&mut self) {
        loop {
            if let Some(writing) = &mut self.writing {
                let ended = writing.await;
                self.writing = None;
                if self.ended(ended.ok()) {
                    return;
                }
            }
            let Some(due) = self.due else { return std::future::pending().await };
            sleep_until(due.max(self.next_turn())).await;
            self.due = None;
            self.earliest = Instant::now() + INTERVAL;
            let process = self.process.clone();
            let contents = self.newest.clone();
            let before = self.written.clone();
            self.writing = Some(tokio::spawn(async move {
                let result = write(&process, &contents, &before).await;
                (contents, result)
            }));
        }
    }

    /// The earliest time at which the newest contents may be written.
    fn next_turn(&self) -> Instant {
        if !self.newest.has_routes_of(&self.written) {
            return self.earliest;
        }

        let debt = self.paid_at.saturating_duration_since(self.earliest);
        self.earliest + debt.saturating_sub(BURST)
    }

    /// Returns whether there is another diagnostic.
    fn ended(&mut self, ended: Option<(Contents, Result<bool, Finding>)>) -> bool {
        let diagnostic = match ended {
            Some((contents, Ok(is_written))) => {
                if is_written {
                    self.paid_at = self.paid_at.max(Instant::now()) + contents.cost();
                    self.written = contents;
                }
                None
            }
            Some((_, Err(diagnostic))) => Some(diagnostic),
            None => self.diagnostic.clone(),
        };
        if !self.newest.is(&self.written) {
            let delay = if diagnostic.is_some() { RETRY } else { DELAY };
            self.due.get_or_insert_with(|| Instant::now() + delay);
        }
        let is_new = diagnostic != self.diagnostic;
        self.diagnostic = diagnostic;
        is_new
    }
}

/// Writes what is new; false if a deploy writes the configuration, possibly without the newest changes.
async fn write(process: &Process, new: &Contents, before: &Contents) -> Result<bool, Finding> {
    if new.memory != before.memory
        && let Some(memory) = new.memory.clone()
    {
        let path = path(process);
        let saved = tokio::task::spawn_blocking(move || {
            save(&path, &memory).map_err(|error| {
                Finding::failure(
                    "earlier definitions of apps not saved",
                    format!("{}: {error}", path.display()),
                )
            })
        });
        saved.await.unwrap_or(Ok(()))?;
    }
    match &new.configuration {
        Some(configuration) => process.write(Arc::clone(configuration)).await,
        None => Ok(true),
    }
}

/// The memory is beside the configuration file, so that a site keeps its last good definition after a reboot too.
pub fn path(process: &Process) -> PathBuf {
    process.beside_config("routes")
}

fn save(path: &Path, memory: &Memory) -> io::Result<()> {
    os::files::replace(path, serde_json::to_vec(memory)?)
}

/// The memory of an earlier process; an empty one if there is none.
pub fn load(process: &Process) -> Memory {
    // Release 0.2 saved it in the directory for sockets, and the files of every release are still read.
    let mut path = path(process);
    if !path.exists() {
        path = process.run_directory().join("routes.json");
    }

    if !std::fs::metadata(&path).is_ok_and(|file| file.len() <= MAX_MEMORY) {
        return Memory::default();
    }
    let text = std::fs::read(path).unwrap_or_default();
    serde_json::from_slice(&text).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::configuration::{Backend, Entries, RouteMap};

    fn contents(text: &str, spare_servers: usize, lane: &str) -> Contents {
        let backend = Some(Backend { slots: spare_servers, ..Backend::default() });
        let entries = Entries::unit("shop.example/".to_owned(), lane.to_owned());
        let configuration = Configuration {
            sections: vec![Arc::new(Section { text: text.to_owned(), backend })],
            route_map: Some(RouteMap { entries, ..RouteMap::default() }),
            ..Configuration::default()
        };

        Contents { configuration: Some(Arc::new(configuration)), memory: None }
    }

    #[test]
    fn only_changes_of_servers_wait_for_the_budget() {
        let written = contents("backend web", 1, "web.r1");

        assert!(contents("backend web", 2, "web.r1").has_routes_of(&written));
        assert!(!contents("backend web", 1, "web.r2").has_routes_of(&written));
        assert!(!contents("backend api", 1, "web.r1").has_routes_of(&written));
        assert!(!written.has_routes_of(&Contents::default()));
    }
}
