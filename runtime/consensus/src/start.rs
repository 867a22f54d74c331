//! Starts a server with real files, tokio and random numbers.
//!
//! The order is important: the log is checked against its mark before anything is repaired, and no
//! state is used before the snapshot and the log were found to match.

use std::path::Path;
use std::sync::Arc;

use futures_util::future::BoxFuture;
use openraft::TokioRuntime;
use tokio::sync::Notify;

use crate::data_directory::{Identity, IdentityFile, claim, identify};
use crate::disk::{Disk, RealDisk};
use crate::engine::{Host, Parts, run};
use crate::error::StartError;
use crate::fsm::Fsm;
use crate::handle::Consensus;
use crate::log::{Chunks, Mark, Memory, inspect};
use crate::options::{MAX_ENTRY_BYTES, Options, Origin};
use crate::shared::EngineState;
use crate::snapshot::Snapshots;
use crate::space::Space;

/// Runs on tokio, with its threads for blocking work.
pub(crate) struct Tokio;

impl Host for Tokio {
    type Runtime = TokioRuntime;

    async fn offload<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> T {
        match tokio::task::spawn_blocking(work).await {
            Ok(value) => value,
            Err(error) if error.is_panic() => std::panic::resume_unwind(error.into_panic()),
            // The runtime is shutting down, so the caller is about to be dropped.
            Err(_) => std::future::pending().await,
        }
    }
}

/// Starts a server: restores the snapshot, applies the log, and becomes the leader if it is the
/// only voter.
///
/// Must be called within a tokio runtime with timers enabled.
pub fn start(
    options: Options,
    fsm: Box<dyn Fsm>,
) -> BoxFuture<'static, Result<Consensus, StartError>> {
    Box::pin(async move {
        let mut options = options;
        let limits = &mut options.limits;
        limits.max_entry_bytes = limits.max_entry_bytes.min(MAX_ENTRY_BYTES);
        limits.queue_bytes = limits.queue_bytes.max(limits.max_entry_bytes);
        let parts = Tokio::offload(move || match options.data.clone() {
            Some(directory) => open_files(&directory, options, fsm),
            None => open_memory(options, fsm),
        });
        let parts = parts.await?;

        run::<Tokio>(parts).await
    })
}

fn open_memory(options: Options, fsm: Box<dyn Fsm>) -> Result<Parts, StartError> {
    let identity = Identity::random(options.origin == Origin::Wait)?;
    let identity = IdentityFile::in_memory(identity, options.format);
    Ok(Parts {
        snapshots: Snapshots::in_memory(identity.clone()),
        identity,
        format_of: options.format_of,
        fsm,
        wal: Box::new(Memory::default()),
        recovered: None,
        shared: EngineState::new(None, None, Arc::default()),
        mark: None,
        lock: None,
        address: options.address,
        origin: options.origin,
        transport: options.transport,
        timing: options.timing,
        limits: options.limits,
    })
}

fn open_files(
    directory: &Path,
    options: Options,
    mut fsm: Box<dyn Fsm>,
) -> Result<Parts, StartError> {
    let Options { format, format_of, address, origin, transport, timing, limits, .. } = options;
    let fresh = Identity { owner: options.owner, ..Identity::random(origin == Origin::Wait)? };
    let lock = claim(directory)?;
    let disk: Arc<dyn Disk> = Arc::new(RealDisk::new(directory.to_owned()));
    let identity = identify(disk.clone(), fresh, format)?;
    let log = directory.join("log");
    let snapshots = directory.join("snapshots");
    for path in [&log, &snapshots] {
        os::files::create_directory(path).map_err(|source| StartError::Io {
            doing: "make the directory",
            path: path.clone(),
            source,
        })?;
    }
    let space = Space::new(disk.clone(), limits.disk_reserve_bytes);
    let fail = |doing, path: &Path| {
        let path = path.to_owned();
        move |source| StartError::Io { doing, path, source }
    };
    space.prepare().map_err(fail("write the reserve file in", directory))?;

    let wake = Arc::new(Notify::new());
    let mark = Mark::load(disk.clone(), wake.clone())
        .map_err(fail("read the position of the last sync in", directory))?;
    let mark = Arc::new(mark);
    inspect(&log, &limits, mark.position())?;
    let wal = Chunks::open(&log, &limits, mark.clone()).map_err(fail("open the log in", &log))?;

    let snapshots = Snapshots::in_files(disk, identity.clone());
    let state = crate::log::Wal::state(&wal);
    let purged = state.purged.as_ref();
    let last = state.last.as_ref();
    let recovered = snapshots.recover(fsm.as_mut(), purged, last, identity.get().node)?;
    identity.set_owner(options.owner);
    Ok(Parts {
        identity,
        format_of,
        fsm,
        wal: Box::new(wal),
        snapshots,
        recovered,
        shared: EngineState::new(Some(directory.to_owned()), Some(space), wake),
        mark: Some(mark),
        lock: Some(lock),
        address,
        origin,
        transport,
        timing,
        limits,
    })
}

#[cfg(test)]
mod tests {
    use std::io::{self, Read, Write};
    use std::ops::Range;
    use std::sync::Mutex;

    use bytes::Bytes;

    use super::*;
    use crate::fsm::{Command, FsmError, FsmSnapshot};
    use crate::log::{Done, Wal, WalFigures, WalState};
    use crate::options::{Limits, Timing};
    use crate::types::{Entry, LogId, Vote};

    struct Echo;

    impl Fsm for Echo {
        fn apply(&mut self, batch: Vec<Command>) -> Result<Vec<Bytes>, FsmError> {
            Ok(batch.into_iter().map(|command| command.bytes).collect())
        }
        fn snapshot(&self) -> Box<dyn FsmSnapshot> {
            Box::new(Echo)
        }
        fn restore(&mut self, _: &mut dyn Read) -> Result<(), FsmError> {
            Ok(())
        }
    }

    impl FsmSnapshot for Echo {
        fn format(&self) -> u32 {
            1
        }
        fn write_to(&self, _: &mut dyn Write) -> io::Result<()> {
            Ok(())
        }
    }

    /// A log whose appends are completed by the test, once the list is set.
    struct Stalling(Memory, Arc<Mutex<Option<Vec<Done>>>>);

    impl Wal for Stalling {
        fn state(&self) -> WalState {
            self.0.state()
        }
        fn append(&mut self, entries: Vec<Entry>, done: Done) -> io::Result<()> {
            match self.1.lock().unwrap().as_mut() {
                None => self.0.append(entries, done),
                Some(held) => {
                    held.push(done);
                    self.0.append(entries, Box::new(|_| {}))
                }
            }
        }
        fn save_vote(&mut self, vote: &Vote, done: Done) -> io::Result<()> {
            self.0.save_vote(vote, done)
        }
        fn commit(&mut self, committed: &LogId) -> io::Result<()> {
            self.0.commit(committed)
        }
        fn truncate(&mut self, last: Option<&LogId>, done: Done) -> io::Result<()> {
            self.0.truncate(last, done)
        }
        fn purge(&mut self, upto: &LogId, done: Done) -> io::Result<()> {
            self.0.purge(upto, done)
        }
        fn read(&self, range: Range<u64>, most: usize) -> io::Result<Vec<Entry>> {
            self.0.read(range, most)
        }
        fn figures(&self) -> WalFigures {
            self.0.figures()
        }
        fn close(&mut self) -> io::Result<()> {
            self.0.close()
        }
    }

    async fn until(what: &str, is_so: impl Fn() -> bool) {
        for _ in 0..100_000 {
            if is_so() {
                return;
            }
            tokio::task::yield_now().await;
        }
        panic!("not seen: {what}");
    }

    #[tokio::test]
    async fn on_a_stalled_disk_only_one_batch_is_in_progress_and_reads_still_work() {
        let limits = Limits::default();
        let options = Options {
            data: None,
            owner: None,
            format: 1,
            format_of: |_| 1,
            address: "a:1".into(),
            origin: Origin::Found,
            transport: None,
            timing: Timing::default(),
            limits,
        };
        let mut parts = open_memory(options, Box::new(Echo)).unwrap();
        let held = Arc::<Mutex<Option<Vec<Done>>>>::default();
        parts.wal = Box::new(Stalling(Memory::default(), held.clone()));
        let server = run::<Tokio>(parts).await.unwrap();
        *held.lock().unwrap() = Some(Vec::new());
        let count = || held.lock().unwrap().as_ref().map_or(0, Vec::len);
        let mut proposals = Vec::new();
        let mut propose = || {
            let server = server.clone();
            let propose = async move { server.propose(Bytes::from_static(b"x")).await };
            proposals.push(tokio::spawn(propose));
        };
        propose();
        until("the first is appended", || count() == 1).await;
        (1..300).for_each(|_| propose());
        until("all are in progress", || server.status().queued == 300).await;
        server.consistent().await.unwrap();
        assert_eq!(count(), 1);
        let released = held.lock().unwrap().take().unwrap();
        released.into_iter().for_each(|done| done(Ok(())));
        for proposal in proposals {
            proposal.await.unwrap().unwrap();
        }
        server.consistent().await.unwrap();
        server.shutdown().await;
    }
}
