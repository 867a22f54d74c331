//! Connects the [`Fsm`] to openraft.
//!
//! Consecutive committed entries are applied in one call, with limits on number and size. Blank and
//! membership entries are handled here. Proposers receive their responses after the call, and so
//! after the new state is published. The background task writes snapshots; openraft is only
//! notified of them.

use algorithms::sync::ignore_poison;
use std::io;
use std::marker::PhantomData;
use std::mem;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::{Arc, Mutex};

use bytes::Bytes;
use futures_util::future::BoxFuture;
use futures_util::{Stream, TryStreamExt};
use openraft::storage::{ApplyResponder, EntryResponder, RaftSnapshotBuilder, RaftStateMachine};
use openraft::{AsyncRuntime, EntryPayload, OptionalSend};

use crate::engine::Host;
use crate::error::StartError;
use crate::fsm::{Command, Fsm, FsmError, FsmSnapshot};
use crate::options::Limits;
use crate::shared::EngineState;
use crate::snapshot::Snapshots;
use crate::types::{Entry, LogId, Membership, Snapshot, SnapshotMeta, StoredMembership, Types};

/// The cost of an entry in addition to its bytes: framing on disk, and its slot in raft-log's
/// in-memory index (190 bytes, measured with a million entries).
const ENTRY_COST: u64 = 256;

/// The state machine with the metadata that openraft needs.
pub(crate) struct Machine<H> {
    /// In a mutex only because openraft requires `Sync`. It is never locked. `None` while another thread
    /// restores a snapshot.
    fsm: Mutex<Option<Box<dyn Fsm>>>,
    meta: SnapshotMeta,
    snapshots: Arc<Snapshots>,
    shared: Arc<EngineState>,
    most_entries: usize,
    most_bytes: usize,
    host: PhantomData<fn() -> H>,
}

/// A snapshot of the state that is not written yet.
pub(crate) struct PendingSnapshot {
    pub meta: SnapshotMeta,
    pub content: Box<dyn FsmSnapshot>,
}

/// Entries that are applied together.
struct Batch<Rt: AsyncRuntime> {
    commands: Vec<Command>,
    /// For each entry, whether it is a command, and the responder.
    waiting: Vec<(bool, Option<ApplyResponder<Types<Rt>>>)>,
    members: Option<StoredMembership>,
    last: Option<LogId>,
    bytes: usize,
}

impl<Rt: AsyncRuntime> Batch<Rt> {
    fn new() -> Self {
        let commands = Vec::new();
        let waiting = Vec::new();
        Batch { commands, waiting, members: None, last: None, bytes: 0 }
    }

    fn push(&mut self, entry: Entry, responder: Option<ApplyResponder<Types<Rt>>>) {
        let mut is_command = false;
        match entry.payload {
            EntryPayload::Blank => {}
            EntryPayload::Normal(proposal) => {
                is_command = true;
                self.bytes += proposal.bytes.len();
                self.commands.push(Command {
                    index: entry.log_id.index,
                    bytes: proposal.bytes,
                    is_awaited: responder.is_some(),
                });
            }
            EntryPayload::Membership(members) => self.set_members(entry.log_id, members),
        }
        self.last = Some(entry.log_id);
        self.waiting.push((is_command, responder));
    }

    fn set_members(&mut self, at: LogId, members: Membership) {
        self.members = Some(StoredMembership::new(Some(at), members));
    }
}

impl<H: Host> Machine<H> {
    /// A state machine with the state of the snapshot `meta`.
    pub(crate) fn new(
        fsm: Box<dyn Fsm>,
        meta: SnapshotMeta,
        snapshots: Arc<Snapshots>,
        shared: Arc<EngineState>,
        limits: &Limits,
    ) -> Self {
        shared.set_applied(meta.last_log_id.map_or(0, |id| id.index));
        Machine {
            fsm: Mutex::new(Some(fsm)),
            meta,
            snapshots,
            shared,
            most_entries: limits.apply_entries,
            most_bytes: limits.apply_bytes,
            host: PhantomData,
        }
    }

    /// Takes a snapshot of the current state, in constant time.
    pub(crate) fn take_snapshot(&mut self) -> PendingSnapshot {
        let content = self.fsm().snapshot();
        PendingSnapshot { meta: self.meta.clone(), content }
    }

    fn slot(&mut self) -> &mut Option<Box<dyn Fsm>> {
        ignore_poison(self.fsm.get_mut())
    }

    fn fsm(&mut self) -> &mut dyn Fsm {
        let fsm = self.slot().as_mut().expect("openraft waits for the restored snapshot");
        fsm.as_mut()
    }

    fn apply_batch(&mut self, batch: Batch<H::Runtime>) -> io::Result<()> {
        let Some(last) = batch.last else { return Ok(()) };
        let answers = self.run(batch.commands).map_err(|error| {
            let message = error.to_string();
            self.shared.fail(message.clone());
            io::Error::other(message)
        })?;
        self.meta.last_log_id = Some(last);
        self.shared.set_applied(last.index);
        if let Some(members) = batch.members {
            self.meta.last_membership = members;
        }
        let entries = batch.waiting.len() as u64;
        let mut answers = answers.into_iter();
        for (is_command, responder) in batch.waiting {
            let answer = if is_command { answers.next() } else { None };
            if let Some(responder) = responder {
                responder.send(answer.unwrap_or_default());
            }
        }
        self.shared.count_applied(batch.bytes as u64 + entries * ENTRY_COST);
        Ok(())
    }

    /// Applies the commands. A panic or a wrong number of responses is returned as an error.
    fn run(&mut self, commands: Vec<Command>) -> Result<Vec<Bytes>, FsmError> {
        let count = commands.len();
        let fsm = self.fsm();
        if count == 0 {
            return Ok(Vec::new());
        }
        let from = commands[0].index;
        // After a panic, the state machine is not used any more, so an inconsistent state is not
        // visible.
        let answers = catch_unwind(AssertUnwindSafe(|| fsm.apply(commands))).map_err(|_| {
            FsmError(format!("the state machine panicked applying from index {from} on"))
        })??;
        if answers.len() == count {
            return Ok(answers);
        }
        let given = answers.len();
        Err(FsmError(format!("the state machine gave {given} answers to {count} commands")))
    }
}

impl<H: Host> RaftStateMachine<Types<H::Runtime>> for Machine<H> {
    /// Empty, because snapshots are in files, from and to which they are sent.
    type SnapshotData = ();
    type SnapshotBuilder = Announcement;

    async fn applied_state(&mut self) -> io::Result<(Option<LogId>, StoredMembership)> {
        Ok((self.meta.last_log_id, self.meta.last_membership.clone()))
    }

    async fn apply<S>(&mut self, mut entries: S) -> io::Result<()>
    where
        S: Stream<Item = io::Result<EntryResponder<Types<H::Runtime>>>> + Unpin + OptionalSend,
    {
        let mut batch = Batch::new();
        while let Some((entry, responder)) = entries.try_next().await? {
            batch.push(entry, responder);
            if batch.waiting.len() >= self.most_entries || batch.bytes >= self.most_bytes {
                self.apply_batch(mem::replace(&mut batch, Batch::new()))?;
            }
        }
        self.apply_batch(batch)
    }

    async fn get_snapshot_builder(&mut self) -> Announcement {
        Announcement(self.snapshots.clone())
    }

    async fn install_snapshot(&mut self, meta: &SnapshotMeta, _data: ()) -> io::Result<()> {
        let fsm = self.slot().take().expect("openraft restores one snapshot at a time");
        let (fsm, result) = install::<H>(self.snapshots.clone(), meta.clone(), fsm).await;
        *self.slot() = Some(fsm);
        result.map_err(|error| {
            self.shared.fail(format!("{error}; restart the server"));
            io::Error::other(error.to_string())
        })?;
        self.meta = meta.clone();
        self.shared.set_applied(meta.last_log_id.map_or(0, |id| id.index));
        Ok(())
    }

    async fn get_current_snapshot(&mut self) -> io::Result<Option<Snapshot>> {
        Ok(self.snapshots.newest().map(|meta| Snapshot { meta, snapshot: () }))
    }
}

/// Restores the state machine from a received snapshot, on a thread that may block.
fn install<H: Host>(
    snapshots: Arc<Snapshots>,
    meta: SnapshotMeta,
    mut fsm: Box<dyn Fsm>,
) -> BoxFuture<'static, (Box<dyn Fsm>, Result<(), StartError>)> {
    Box::pin(H::offload(move || {
        let result = snapshots.install(&meta, fsm.as_mut());
        (fsm, result)
    }))
}

/// Returns the latest snapshot to openraft, which the background task has already written.
pub(crate) struct Announcement(Arc<Snapshots>);

impl<Rt: AsyncRuntime> RaftSnapshotBuilder<Types<Rt>> for Announcement {
    type SnapshotData = ();

    async fn build_snapshot(&mut self) -> io::Result<Snapshot> {
        let newest = self.0.newest().ok_or_else(|| io::Error::other("no snapshot was taken"))?;
        Ok(Snapshot { meta: newest, snapshot: () })
    }
}
