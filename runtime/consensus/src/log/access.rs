//! Runs operations on the log in their order, without ever making the engine wait for the disk.
//!
//! Most operations only fill a buffer, and run at once. A few sync on the calling thread: raft-log syncs the directory
//! when it starts a file, and a new format is recorded in the identity. An engine that waited for a slow disk there would
//! miss its heartbeats. So such an operation takes the log to another thread, and later operations queue behind it.

use std::collections::VecDeque;
use std::io;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use algorithms::sync::lock;
use openraft::{AsyncRuntime, Instant};
use tokio::sync::oneshot;

use super::{Wal, WalFigures};
use crate::engine::Host;
use crate::shared::EngineState;

type Operation = Box<dyn FnOnce(&mut dyn Wal) -> io::Result<()> + Send>;

/// What an operation does, as far as that decides whether it can block.
#[derive(Debug, Clone, Copy)]
pub(super) enum Effect {
    /// It adds no record.
    None,
    /// It adds records of at most this size.
    Adds { bytes: usize },
    /// It waits for a sync.
    Syncs,
}

enum State {
    Available(Box<dyn Wal>),
    /// Another thread has the log. The limit of unsynced appends bounds the backlog.
    Offloaded {
        backlog: VecDeque<Operation>,
        figures: WalFigures,
        /// When the present operation began.
        since: Duration,
    },
    /// An offloaded operation has failed, so no later operation may reach the disk.
    Failed,
}

/// The only way to a log.
pub(super) struct Access<H: Host> {
    state: Mutex<State>,
    shared: Arc<EngineState>,
    /// The moment in the state counts from here.
    started: <H::Runtime as AsyncRuntime>::Instant,
}

impl<H: Host> Access<H> {
    pub(super) fn new(wal: Box<dyn Wal>, shared: Arc<EngineState>) -> Arc<Access<H>> {
        Arc::new(Access {
            state: Mutex::new(State::Available(wal)),
            shared,
            started: Instant::now(),
        })
    }

    /// Runs an operation now, or after the earlier operations. If it fails later, that is a fatal error of the server.
    pub(super) fn submit(
        self: &Arc<Self>,
        effect: Effect,
        operation: impl FnOnce(&mut dyn Wal) -> io::Result<()> + Send + 'static,
    ) -> io::Result<()> {
        let mut state = lock(&self.state);

        match &mut *state {
            State::Available(wal) if !can_block(wal.as_ref(), effect) => {
                return operation(wal.as_mut());
            }
            State::Available(wal) => {
                let backlog = VecDeque::from([Box::new(operation) as Operation]);
                let offloaded = State::Offloaded {
                    backlog,
                    figures: wal.figures(),
                    since: self.started.elapsed(),
                };
                if let State::Available(wal) = std::mem::replace(&mut *state, offloaded) {
                    self.offload(wal);
                }
            }
            State::Offloaded { backlog, .. } => backlog.push_back(Box::new(operation)),
            State::Failed => return Err(failed_earlier()),
        }

        Ok(())
    }

    /// Runs an operation after the earlier operations, and waits for its result.
    pub(super) async fn call<T: Send + 'static>(
        self: &Arc<Self>,
        effect: Effect,
        operation: impl FnOnce(&mut dyn Wal) -> io::Result<T> + Send + 'static,
    ) -> io::Result<T> {
        let (sender, receiver) = oneshot::channel();

        self.submit(effect, move |wal| {
            let _the_caller_may_be_gone = sender.send(operation(wal));
            Ok(())
        })?;

        receiver.await.unwrap_or_else(|_| Err(failed_earlier()))
    }

    /// The log's sizes and counts. While it is offloaded, they are those from before.
    pub(super) fn figures(&self) -> WalFigures {
        match &*lock(&self.state) {
            State::Available(wal) => wal.figures(),
            State::Offloaded { figures, .. } => *figures,
            State::Failed => WalFigures::default(),
        }
    }

    /// For how long one operation has kept all others from the log, including reads.
    pub(super) fn blocked_for(&self) -> Duration {
        match &*lock(&self.state) {
            State::Offloaded { since, .. } => self.started.elapsed().saturating_sub(*since),
            State::Available(_) | State::Failed => Duration::ZERO,
        }
    }

    fn offload(self: &Arc<Self>, wal: Box<dyn Wal>) {
        let worker = Arc::clone(self);
        let working = H::Runtime::spawn(H::offload(move || worker.work_off(wal)));

        let access = Arc::clone(self);
        let _detached = H::Runtime::spawn(async move {
            let result =
                working.await.unwrap_or_else(|panic| Err(io::Error::other(panic.to_string())));
            if let Err(error) = result {
                access.shared.fail_log("write", &error);
                *lock(&access.state) = State::Failed;
            }
        });
    }

    /// Runs the backlog until it is empty, and then makes the log available again.
    fn work_off(&self, mut wal: Box<dyn Wal>) -> io::Result<()> {
        loop {
            let mut state = lock(&self.state);
            let State::Offloaded { backlog, since, .. } = &mut *state else {
                return Err(failed_earlier());
            };
            let Some(operation) = backlog.pop_front() else {
                *state = State::Available(wal);
                return Ok(());
            };
            *since = self.started.elapsed();
            drop(state);

            operation(wal.as_mut())?;
        }
    }
}

fn can_block(wal: &dyn Wal, effect: Effect) -> bool {
    match effect {
        Effect::None => false,
        Effect::Adds { bytes } => wal.may_start_file(bytes),
        Effect::Syncs => true,
    }
}

fn failed_earlier() -> io::Error {
    io::Error::other("an earlier write has failed")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::log::Memory;
    use crate::start::Tokio;
    use crate::types::log_id;

    /// Commits an index while an earlier operation blocks and then ends with `outcome`. Returns what a read sees.
    async fn commit_behind(
        outcome: io::Result<()>,
        shared: &Arc<EngineState>,
    ) -> io::Result<Option<u64>> {
        let access = Access::<Tokio>::new(Box::new(Memory::default()), Arc::clone(shared));
        let (release, released) = std::sync::mpsc::channel();

        access.submit(Effect::Syncs, move |wal| {
            released.recv().unwrap();
            outcome.and(wal.commit(&log_id(1, 1)))
        })?;
        access.submit(Effect::Adds { bytes: 1 }, |wal| wal.commit(&log_id(1, 2)))?;
        release.send(()).unwrap();

        access.call(Effect::None, |wal| Ok(wal.state().committed.map(|id| id.index))).await
    }

    #[tokio::test]
    async fn operations_keep_their_order_behind_one_that_blocks() {
        let shared = Arc::new(EngineState::new(None, None, Arc::default()));

        assert_eq!(commit_behind(Ok(()), &shared).await.unwrap(), Some(2));
        assert_eq!(shared.failed(), None);
    }

    #[tokio::test]
    async fn a_failure_is_fatal_and_ends_the_operations_behind_it() {
        let shared = Arc::new(EngineState::new(None, None, Arc::default()));

        assert!(commit_behind(Err(io::Error::other("bad sector")), &shared).await.is_err());
        assert!(shared.failed().unwrap().contains("bad sector"));
    }
}
