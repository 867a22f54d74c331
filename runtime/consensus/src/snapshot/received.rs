//! Snapshots that are sent to or received from another server, as the bytes of their files.
//!
//! A received snapshot is written under a temporary name, and verified when it is complete. It gets
//! its own name when the engine installs it; only then a restart would use it.

use algorithms::sync::lock;
use std::io::{self, Read, Write};

use super::{DIRECTORY, Kept, Snapshots, file, file_name, remove_others};
use crate::codec::invalid;
use crate::disk::DiskFile;
use crate::error::StartError;
use crate::fsm::Fsm;
use crate::types::SnapshotMeta;
use crate::wire::SnapshotChunk;

const PARTIAL: &str = "received.tmp";

/// A snapshot that is not complete yet.
pub(super) struct Incoming {
    name: String,
    /// The number of bytes received.
    length: u64,
    file: Box<dyn DiskFile>,
}

/// The name of a complete snapshot that is not installed yet. The next start removes it.
fn complete_name(name: &str) -> String {
    format!("{name}.received.tmp")
}

fn path(name: &str) -> String {
    format!("{DIRECTORY}/{name}")
}

impl Snapshots {
    /// Opens the file of a snapshot to send it. A snapshot in memory is written first.
    pub(crate) fn open(&self, meta: &SnapshotMeta) -> io::Result<Box<dyn Read + Send>> {
        let path = path(&file_name(meta));
        let state = {
            let kept = self.kept();
            kept.iter().find(|kept| kept.meta == *meta).and_then(|kept| kept.state.clone())
        };
        if let Some(state) = state {
            let _once = lock(&self.rendering);
            if self.disk.size(&path).is_err() {
                self.write(meta, state.as_ref(), &|| Ok(()))?;
            }
        }
        self.disk.open(&path)
    }

    /// Writes a chunk. Returns whether the snapshot is complete and valid, and can be installed.
    ///
    /// The chunks must arrive in order, but one may be repeated. A chunk from the beginning starts
    /// again.
    pub(crate) fn receive(&self, chunk: &SnapshotChunk) -> io::Result<bool> {
        let disk = self.disk.as_ref();
        let name = file_name(&chunk.meta);
        let mut held = lock(&self.incoming);
        if chunk.offset == 0 {
            let file = disk.create(&path(PARTIAL))?;
            *held = Some(Incoming { name: name.clone(), length: 0, file });
        }
        let end = chunk.offset + chunk.bytes.len() as u64;
        let incoming = held.as_mut().filter(|incoming| incoming.name == name);
        let incoming = incoming.ok_or_else(|| invalid("the first pieces are missing"))?;
        if incoming.length != chunk.offset {
            let is_repeated = incoming.length == end && !chunk.is_last;
            return if is_repeated { Ok(false) } else { Err(invalid("a piece is missing")) };
        }
        let written = incoming.file.write_all(&chunk.bytes);
        if written.is_err() {
            *held = None;
            disk.remove(&path(PARTIAL))?;
            return written.map(|()| false);
        }
        incoming.length = end;
        if !chunk.is_last {
            return Ok(false);
        }
        incoming.file.sync()?;
        *held = None;
        let header = file::read_header(disk, PARTIAL, &self.identity).map_err(unusable)?;
        if header.meta != chunk.meta {
            return Err(invalid("it is another snapshot than announced"));
        }
        file::verify(disk, PARTIAL)?;
        disk.rename(&path(PARTIAL), &path(&complete_name(&name)))?;
        Ok(true)
    }

    /// Makes a complete received snapshot the only one, and restores the state machine from it.
    pub(crate) fn install(&self, meta: &SnapshotMeta, fsm: &mut dyn Fsm) -> Result<(), StartError> {
        let disk = self.disk.as_ref();
        let name = file_name(meta);
        let fail = |source| StartError::Io { doing: "install", path: name.clone().into(), source };
        let bytes = self.keep(&name).map_err(fail)?;
        file::restore(disk, &name, fsm)?;
        let mut kept = self.kept();
        kept.clear();
        kept.push_back(Kept { meta: meta.clone(), bytes, state: None });
        drop(kept);
        remove_others(disk, std::slice::from_ref(&name)).map_err(fail)
    }

    /// Gives a received snapshot its own name durably, and returns its size.
    fn keep(&self, name: &str) -> io::Result<u64> {
        let disk = self.disk.as_ref();
        let received = complete_name(name);
        let header = file::read_header(disk, &received, &self.identity).map_err(unusable)?;
        self.identity.raise_format(header.format)?;
        disk.rename(&path(&received), &path(name))?;
        disk.sync_directory(DIRECTORY)?;
        Ok(header.bytes)
    }
}

fn unusable(error: file::Unusable) -> io::Error {
    match error {
        file::Unusable::Newer(error) => invalid(error.to_string()),
        file::Unusable::Damaged(problem) => invalid(problem),
    }
}
