//! What all sinks for templates of one agent share.

use super::Api;
use algorithms::sync::lock;
use rutter_core::{CatalogReader, Sources};
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, Weak};
use tokio::sync::{OwnedMutexGuard, Semaphore};

/// The most templates that are rendered at once; the others wait.
const MAX_RENDERINGS: usize = 2;

/// The most files that are replaced at once, including their commands; the others wait.
const MAX_INSTALLS: usize = 32;

/// Where a template is rendered.
#[derive(Debug, Clone, Default)]
pub struct Identity {
    /// The name of the agent's node.
    pub node: String,
    /// Its datacenter.
    pub datacenter: String,
}

/// The agent that the sinks run in.
#[derive(Default)]
pub struct Agent {
    /// Its names.
    pub identity: Identity,
    /// Its catalog.
    pub reader: Option<Arc<dyn CatalogReader>>,
    /// Its sources.
    pub sources: Option<Arc<dyn Sources>>,
    /// The APIs that it serves, with their bound addresses.
    pub apis: Vec<(Api, SocketAddr)>,
}

/// The agent, and what limits or separates the work of its sinks. Clones share it.
#[derive(Clone)]
pub struct SinkContext {
    pub(super) agent: Arc<Agent>,
    pub(super) renderings: Arc<Semaphore>,
    pub(super) installs: Arc<Semaphore>,
    locks: Arc<Mutex<BTreeMap<String, Weak<tokio::sync::Mutex<()>>>>>,
    /// The name of the sink that writes each file.
    writers: Arc<Mutex<BTreeMap<PathBuf, Weak<str>>>>,
}

impl SinkContext {
    /// For the sinks of this agent.
    pub fn new(agent: Agent) -> SinkContext {
        SinkContext {
            agent: Arc::new(agent),
            renderings: Arc::new(Semaphore::new(MAX_RENDERINGS)),
            installs: Arc::new(Semaphore::new(MAX_INSTALLS)),
            locks: Arc::default(),
            writers: Arc::default(),
        }
    }

    /// Waits for the lock of this name.
    pub(super) async fn exclusive(&self, name: String) -> OwnedMutexGuard<()> {
        let mutex = {
            let mut locks = lock(&self.locks);
            locks.retain(|_, mutex| mutex.strong_count() > 0);
            let mutex = locks.get(&name).and_then(Weak::upgrade).unwrap_or_default();
            locks.insert(name, Arc::downgrade(&mutex));
            mutex
        };
        mutex.lock_owned().await
    }

    /// Makes a sink the writer of a file for as long as its name exists. The error is the name of another writer.
    pub(super) fn claim(&self, file: &Path, sink: &Arc<str>) -> Result<(), Arc<str>> {
        let mut writers = lock(&self.writers);
        match writers.get(file).and_then(Weak::upgrade) {
            Some(other) if other != *sink => return Err(other),
            Some(_) => {}
            None => writers.retain(|_, writer| writer.strong_count() > 0),
        }
        writers.insert(file.to_owned(), Arc::downgrade(sink));
        Ok(())
    }
}

impl Default for SinkContext {
    fn default() -> SinkContext {
        SinkContext::new(Agent::default())
    }
}

/// Runs what computes or blocks outside of the runtime's threads. It goes on, with its permit, if the future is dropped.
pub(super) async fn blocking<T: Send + 'static>(
    permits: &Arc<Semaphore>,
    work: impl FnOnce() -> T + Send + 'static,
) -> T {
    let permit = Arc::clone(permits).acquire_owned().await;
    match tokio::task::spawn_blocking(move || (work(), permit).0).await {
        Ok(done) => done,
        Err(error) if error.is_panic() => std::panic::resume_unwind(error.into_panic()),
        // The runtime ends.
        Err(_) => std::future::pending().await,
    }
}
