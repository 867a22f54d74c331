//! Which server runs a source that is read once for the whole cluster.

use crate::{BoxFuture, Writer};
use model::{NodeName, Owner};
use std::sync::Arc;
use tokio::sync::watch;
use tokio::task::AbortHandle;

/// Where a source runs.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub enum RunsOn {
    /// That is not decided yet, for example because there is no leader.
    #[default]
    Undecided,
    /// On this server.
    ThisServer,
    /// On another server, which has this node.
    Other(NodeName),
}

/// Decides for each source on which server it runs (invariant 8).
pub trait Leases: Send + Sync {
    /// The same leases with another writer; `None` if they are not written.
    fn written_by(&self, _writer: Arc<dyn Writer>) -> Option<Arc<dyn Leases>> {
        None
    }

    /// Competes for the lease of the source with this owner until the result is dropped.
    fn compete(&self, owner: &Owner) -> Candidacy;

    /// Offers the lease of a source that this server no longer configures to the others. Returns whether
    /// one of them runs the source now; if not, this server has to withdraw its instances.
    ///
    /// Call it after the [`Candidacy`] was dropped. It takes several seconds if no server takes the lease.
    fn hand_over(&self, owner: &Owner) -> BoxFuture<'static, bool>;
}

/// An application for the lease of a source. Dropping it ends the application, but keeps the lease: this
/// server gets it again after a restart.
#[derive(Debug)]
pub struct Candidacy {
    /// Where the source runs now.
    pub runs_on: watch::Receiver<RunsOn>,
    /// The task that competes; `None` if there is nothing to compete for.
    pub task: Option<AbortHandle>,
}

impl Drop for Candidacy {
    fn drop(&mut self) {
        if let Some(task) = &self.task {
            task.abort();
        }
    }
}

/// The leases of a catalog with a single server, which runs every source.
#[derive(Debug, Clone, Copy, Default)]
pub struct NoLeases;

impl Leases for NoLeases {
    fn compete(&self, _: &Owner) -> Candidacy {
        let (_, runs_on) = watch::channel(RunsOn::ThisServer);
        Candidacy { runs_on, task: None }
    }

    fn hand_over(&self, _: &Owner) -> BoxFuture<'static, bool> {
        Box::pin(std::future::ready(false))
    }
}
