//! Stores the latest two snapshots on disk, or one in memory.
//!
//! Without a data directory, the latest snapshot is an immutable state, which only becomes a file (in
//! memory) when another server needs it.
//!
//! If the latest snapshot is corrupt, the previous one can be used, but only if the log still has
//! all entries after it. So the log is purged only up to the previous snapshot.

mod file;
mod received;

use algorithms::sync::lock;
use std::collections::VecDeque;
use std::io;
use std::sync::{Arc, Mutex};

use tracing::{info, warn};

use crate::data_directory::IdentityFile;
use crate::disk::{Disk, MemoryDisk};
use crate::error::StartError;
use crate::fsm::{Fsm, FsmSnapshot};
use crate::types::{LogId, SnapshotMeta, term_of};

use file::Header;
use received::Incoming;

const DIRECTORY: &str = "snapshots";
const KEPT: usize = 2;

/// A store of snapshots.
pub(crate) struct Snapshots {
    disk: Arc<dyn Disk>,
    /// Whether snapshots are written when they are taken, and restored at the next start.
    is_durable: bool,
    identity: Arc<IdentityFile>,
    /// Oldest first.
    kept: Mutex<VecDeque<Kept>>,
    /// The snapshot that another server is sending.
    incoming: Mutex<Option<Incoming>>,
    /// Held while the file of a snapshot in memory is written.
    rendering: Mutex<()>,
}

/// One snapshot.
#[derive(Clone)]
struct Kept {
    meta: SnapshotMeta,
    bytes: u64,
    /// The snapshot itself if it has no file.
    state: Option<Arc<dyn FsmSnapshot>>,
}

/// The snapshot that [`Snapshots::recover`] restored.
pub(crate) struct Recovered {
    pub meta: SnapshotMeta,
    pub bytes: u64,
}

impl Snapshots {
    pub(crate) fn in_memory(identity: Arc<IdentityFile>) -> Snapshots {
        Snapshots::new(Arc::new(MemoryDisk::default()), false, identity)
    }

    pub(crate) fn in_files(disk: Arc<dyn Disk>, identity: Arc<IdentityFile>) -> Snapshots {
        Snapshots::new(disk, true, identity)
    }

    fn new(disk: Arc<dyn Disk>, is_durable: bool, identity: Arc<IdentityFile>) -> Snapshots {
        Snapshots {
            disk,
            is_durable,
            identity,
            kept: Default::default(),
            incoming: Default::default(),
            rendering: Default::default(),
        }
    }

    /// Restores the latest valid snapshot.
    ///
    /// `purged` and `last` are positions of the log. No snapshot is needed if the log has not been
    /// purged. If entries between the snapshot and the log are missing, an error is returned.
    ///
    /// If the log ends before the snapshot, a server `node` that is alone has lost entries. Others may
    /// have crashed after they had received the snapshot, and before they had emptied the log, or may
    /// have applied entries that only the others had synced. All of these are in the snapshot, and the
    /// engine empties the log.
    pub(crate) fn recover(
        &self,
        fsm: &mut dyn Fsm,
        purged: Option<&LogId>,
        last: Option<&LogId>,
        node: u64,
    ) -> Result<Option<Recovered>, StartError> {
        if !self.is_durable {
            return Ok(None);
        }
        let disk = &self.disk;
        let log_from = purged.map_or(0, |id| id.index + 1);
        let (good, mut problems) = self.readable()?;
        let newest = good.back().cloned();
        let reached = newest.as_ref().and_then(|kept| kept.meta.last_log_id);
        if reached.map_or(0, |id| id.index + 1) < log_from {
            let found = match &newest {
                Some(kept) => format!("{} is too old", file_name(&kept.meta)),
                None => "there is none before it".to_owned(),
            };
            problems.push(found);
            return Err(StartError::Gap {
                directory: disk.locate(DIRECTORY),
                log_from,
                problem: problems.join("; "),
            });
        }
        let is_alone = newest.as_ref().is_some_and(|kept| {
            let members = kept.meta.last_membership.membership();
            members.voter_ids().eq([node])
        });
        if let Some(reached) = reached
            && last.is_none_or(|last| last.index < reached.index)
            && is_alone
        {
            return Err(StartError::Damaged {
                file: disk.locate("log"),
                problem: format!("it ends before the snapshot at index {}", reached.index),
            });
        }
        let Some(newest) = newest else { return Ok(None) };
        let name = file_name(&newest.meta);
        info!(file = %name, bytes = newest.bytes, "restoring a snapshot");
        file::restore(disk.as_ref(), &name, fsm)?;
        *self.kept() = good;
        Ok(Some(Recovered { meta: newest.meta, bytes: newest.bytes }))
    }

    /// The snapshots on disk up to the latest valid one, and the problems of the others.
    fn readable(&self) -> Result<(VecDeque<Kept>, Vec<String>), StartError> {
        let disk = &self.disk;
        let mut good = VecDeque::new();
        let mut problems = Vec::new();
        let mut damaged = |name: &str, problem: String| {
            warn!(file = name, problem, "a snapshot is damaged");
            problems.push(format!("{name}: {problem}"));
        };
        let names = tidy(disk.as_ref()).map_err(|source| StartError::Io {
            doing: "list the snapshots in",
            path: disk.locate(DIRECTORY),
            source,
        })?;
        for name in names.iter().rev() {
            match file::read_header(disk.as_ref(), name, &self.identity) {
                Ok(header) => {
                    good.push_front(Kept { meta: header.meta, bytes: header.bytes, state: None })
                }
                Err(file::Unusable::Newer(error)) => return Err(error),
                Err(file::Unusable::Damaged(problem)) => damaged(name, problem),
            }
        }
        while let Some(newest) = good.back() {
            let name = file_name(&newest.meta);
            let Err(problem) = file::verify(disk.as_ref(), &name) else { break };
            damaged(&name, problem.to_string());
            good.pop_back();
        }
        Ok((good, problems))
    }

    /// Writes a snapshot durably and removes the oldest one. Returns its size.
    ///
    /// `may_continue` is called with the expected size before writing, and periodically while writing; its
    /// error aborts the snapshot.
    pub(crate) fn create(
        &self,
        meta: SnapshotMeta,
        snapshot: Box<dyn FsmSnapshot>,
        may_continue: &dyn Fn(u64) -> io::Result<()>,
    ) -> io::Result<u64> {
        let expected = self.kept().back().map_or(0, |newest| newest.bytes);
        may_continue(expected)?;
        let kept = if self.is_durable {
            let bytes = self.write(&meta, snapshot.as_ref(), &|| may_continue(0))?;
            Kept { meta, bytes, state: None }
        } else {
            Kept { meta, bytes: 0, state: Some(snapshot.into()) }
        };
        let bytes = kept.bytes;
        let mut list = self.kept();
        if let Some(previous) = list.back_mut() {
            previous.state = None;
        }
        // Meanwhile, a later one may have been received from the leader.
        if list.back().is_none_or(|newest| newest.meta.last_log_id <= kept.meta.last_log_id) {
            list.push_back(kept);
        }
        while list.len() > KEPT {
            list.pop_front();
        }
        let names: Vec<String> = list.iter().map(|kept| file_name(&kept.meta)).collect();
        drop(list);
        remove_others(self.disk.as_ref(), &names)?;
        Ok(bytes)
    }

    /// Writes the file of a snapshot durably, and returns its size.
    fn write(
        &self,
        meta: &SnapshotMeta,
        snapshot: &dyn FsmSnapshot,
        may_continue: &dyn Fn() -> io::Result<()>,
    ) -> io::Result<u64> {
        let header = Header { meta: meta.clone(), format: snapshot.format(), bytes: 0 };
        self.identity.raise_format(header.format)?;
        let disk = self.disk.as_ref();
        let name = file_name(meta);
        file::write(disk, &name, &header, &self.identity, snapshot, may_continue)
    }

    /// The latest snapshot.
    pub(crate) fn newest(&self) -> Option<SnapshotMeta> {
        self.kept().back().map(|kept| kept.meta.clone())
    }

    /// The index up to which the log can be purged: that of the previous snapshot.
    pub(crate) fn purge_upto(&self) -> Option<u64> {
        let list = self.kept();
        if list.len() != KEPT {
            return None;
        }

        let older = list.front()?;
        older.meta.last_log_id.map(|id| id.index)
    }

    fn kept(&self) -> std::sync::MutexGuard<'_, VecDeque<Kept>> {
        lock(&self.kept)
    }
}

/// The name of a snapshot's file. Names sort by index.
fn file_name(meta: &SnapshotMeta) -> String {
    let (term, index) = meta.last_log_id.as_ref().map_or((0, 0), |id| (term_of(id), id.index));
    format!("{index:020}-{term}.snap")
}

/// The names of the snapshots in order. Removes partial files of an interrupted write.
fn tidy(disk: &dyn Disk) -> io::Result<Vec<String>> {
    let mut names = disk.list(DIRECTORY)?;
    for name in names.extract_if(.., |name| !name.ends_with(".snap")) {
        if name.ends_with(".tmp") {
            disk.remove(&format!("{DIRECTORY}/{name}"))?;
        }
    }
    Ok(names)
}

/// The index of the latest snapshot on a disk; 0 without one.
pub(crate) fn newest_index(disk: &dyn Disk) -> io::Result<u64> {
    let newest = tidy(disk)?.pop();
    let index = newest.and_then(|name| name.split('-').next()?.parse().ok());
    Ok(index.unwrap_or_default())
}

/// Makes all snapshots on a disk those of another cluster.
pub(crate) fn relabel(disk: &dyn Disk, cluster: u128) -> io::Result<()> {
    tidy(disk)?.iter().try_for_each(|name| file::relabel(disk, name, cluster))
}

fn remove_others(disk: &dyn Disk, keep: &[String]) -> io::Result<()> {
    let mut removed = false;
    for name in disk.list(DIRECTORY)? {
        if name.ends_with(".snap") && !keep.contains(&name) {
            disk.remove(&format!("{DIRECTORY}/{name}"))?;
            removed = true;
        }
    }
    if removed { disk.sync_directory(DIRECTORY) } else { Ok(()) }
}
