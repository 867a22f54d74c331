//! The format of a snapshot file.
//!
//! ```text
//! "rutter snapshot\n"                                                  16 bytes
//! length of the header                                                  4
//! layout, format, cluster, last position, membership's position, members
//! checksum of all of the above                                          4
//! content, in a format of the state machine
//! length of the content                                                 8
//! checksum of the content and its length                                4
//! "END\n"                                                               4
//! ```
//!
//! The file is written and read as a stream. It is read twice, so that the content's checksum is
//! verified before the state machine receives it.

use std::io::{self, BufReader, BufWriter, Read, Write};
use std::ops::Range;

use crate::codec::{Input, decode_membership, encode_membership, invalid, put_count, put_position};
use crate::data_directory::IdentityFile;
use crate::disk::{Disk, DiskFile};
use crate::error::StartError;
use crate::fsm::{Fsm, FsmSnapshot};
use crate::types::{SnapshotMeta, StoredMembership};

use super::DIRECTORY;

const MAGIC: &[u8; 16] = b"rutter snapshot\n";
const END: &[u8; 4] = b"END\n";
const LAYOUT: u32 = 1;
/// The position of the cluster's ID in the body of the header.
const CLUSTER: Range<usize> = 8..24;
const TRAILER: u64 = 16;
const BUFFER: usize = 256 << 10;
const MAX_HEADER: usize = 1 << 20;

/// The header of a snapshot.
pub(super) struct Header {
    pub meta: SnapshotMeta,
    /// The version of the content's format.
    pub format: u32,
    /// The size of the file; only set when read.
    pub bytes: u64,
}

/// Why a snapshot cannot be used.
pub(super) enum Unusable {
    /// A newer version wrote it. An older snapshot must not be used instead, because that would
    /// lose data.
    Newer(StartError),
    Damaged(String),
}

impl From<io::Error> for Unusable {
    fn from(error: io::Error) -> Unusable {
        Unusable::Damaged(error.to_string())
    }
}

/// Writes a snapshot and returns the size of the file. `may_continue` is called periodically; if it
/// returns an error, writing is aborted.
pub(super) fn write(
    disk: &dyn Disk,
    name: &str,
    header: &Header,
    identity: &IdentityFile,
    snapshot: &dyn FsmSnapshot,
    may_continue: &dyn Fn() -> io::Result<()>,
) -> io::Result<u64> {
    let path = format!("{DIRECTORY}/{name}");
    let temporary = format!("{path}.tmp");
    let written = write_to(disk, &temporary, header, identity, snapshot, may_continue);
    if written.is_err() {
        // Frees the space. If the file cannot be removed now, the next start removes it.
        let _left_for_the_next_start = disk.remove(&temporary);
    }
    let bytes = written?;
    disk.rename(&temporary, &path)?;
    disk.sync_directory(DIRECTORY)?;
    Ok(bytes)
}

fn write_to(
    disk: &dyn Disk,
    path: &str,
    header: &Header,
    identity: &IdentityFile,
    snapshot: &dyn FsmSnapshot,
    may_continue: &dyn Fn() -> io::Result<()>,
) -> io::Result<u64> {
    let head = encode_header(header, identity);
    let mut out = Summed::new(BufWriter::with_capacity(BUFFER, disk.create(path)?));
    out.inner.write_all(&head)?;
    snapshot.write_to(&mut Interruptible { inner: &mut out, since: 0, may_continue })?;
    may_continue()?;
    let length = out.length;
    out.write_all(&length.to_be_bytes())?;
    let sum = out.sum.finalize();
    out.inner.write_all(&sum.to_be_bytes())?;
    out.inner.write_all(END)?;
    let mut file: Box<dyn DiskFile> = out.inner.into_inner().map_err(|error| error.into_error())?;
    file.sync()?;
    Ok(head.len() as u64 + length + TRAILER)
}

fn encode_header(header: &Header, identity: &IdentityFile) -> Vec<u8> {
    let members = &header.meta.last_membership;
    let mut body = Vec::new();
    body.extend_from_slice(&LAYOUT.to_be_bytes());
    body.extend_from_slice(&header.format.to_be_bytes());
    body.extend_from_slice(&identity.get().cluster.to_be_bytes());
    put_position(&mut body, header.meta.last_log_id.as_ref());
    put_position(&mut body, members.log_id().as_ref());
    body.extend_from_slice(&encode_membership(members.membership()));
    seal(&body)
}

/// Adds the beginning, the length and the checksum to the body of a header.
fn seal(body: &[u8]) -> Vec<u8> {
    let mut head = MAGIC.to_vec();
    put_count(&mut head, body.len());
    head.extend_from_slice(body);
    let sum = crc32fast::hash(&head);
    head.extend_from_slice(&sum.to_be_bytes());
    head
}

/// Replaces the cluster in the header of a snapshot.
pub(super) fn relabel(disk: &dyn Disk, name: &str, cluster: u128) -> io::Result<()> {
    let path = format!("{DIRECTORY}/{name}");
    let temporary = format!("{path}.tmp");
    let mut file = disk.open(&path)?;
    let mut body = header_body(&mut file)?;
    let own = body.get_mut(CLUSTER).ok_or_else(|| invalid("its header is too short"))?;
    own.copy_from_slice(&cluster.to_be_bytes());
    let mut out = disk.create(&temporary)?;
    out.write_all(&seal(&body))?;
    io::copy(&mut file, &mut out)?;
    out.sync()?;
    disk.rename(&temporary, &path)?;
    disk.sync_directory(DIRECTORY)
}

/// Reads the header and checks whether it matches the data directory.
pub(super) fn read_header(
    disk: &dyn Disk,
    name: &str,
    identity: &IdentityFile,
) -> Result<Header, Unusable> {
    let path = format!("{DIRECTORY}/{name}");
    let mut file = disk.open(&path)?;
    let body = header_body(&mut file)?;
    let mut input = Input(&body);
    let newer = |what, found, known| {
        let directory = disk.locate("");
        Err(Unusable::Newer(StartError::NewerFormat { directory, what, found, known }))
    };
    let layout = input.u32()?;
    if layout > LAYOUT {
        return newer("snapshot layout", layout, LAYOUT);
    }
    let format = input.u32()?;
    if format > identity.newest_format() {
        return newer("snapshot format", format, identity.newest_format());
    }
    if input.take(16)? != identity.get().cluster.to_be_bytes() {
        return Err(Unusable::Damaged("it belongs to another cluster".into()));
    }
    let last_log_id = input.position()?;
    let members_at = input.position()?;
    let members = decode_membership(&mut input)?;
    let last_membership = StoredMembership::new(members_at, members);
    let meta = SnapshotMeta { last_log_id, last_membership };
    Ok(Header { meta, format, bytes: disk.size(&path)? })
}

/// Reads the header and verifies its checksum.
fn header_body(file: &mut dyn Read) -> io::Result<Vec<u8>> {
    let mut head = vec![0; MAGIC.len() + 4];
    file.read_exact(&mut head)?;
    if &head[..MAGIC.len()] != MAGIC {
        return Err(invalid("it does not begin like a snapshot"));
    }
    let length = Input(&head[MAGIC.len()..]).u32()? as usize;
    if length > MAX_HEADER {
        return Err(invalid("its header cannot be that long"));
    }
    let mut body = vec![0; length];
    let mut sum = [0; 4];
    file.read_exact(&mut body)?;
    file.read_exact(&mut sum)?;
    head.extend_from_slice(&body);
    if crc32fast::hash(&head) != u32::from_be_bytes(sum) {
        return Err(invalid("the checksum of its header does not match"));
    }
    Ok(body)
}

/// Passes the content to `sink` and verifies its length and checksum.
fn read_content(
    disk: &dyn Disk,
    name: &str,
    sink: impl FnOnce(&mut dyn Read) -> io::Result<()>,
) -> io::Result<()> {
    let path = format!("{DIRECTORY}/{name}");
    let size = disk.size(&path)?;
    let mut file = BufReader::with_capacity(BUFFER, disk.open(&path)?);
    let head = MAGIC.len() as u64 + 4 + header_body(&mut file)?.len() as u64 + 4;
    let Some(length) = size.checked_sub(head + TRAILER) else {
        return Err(invalid("it is too short"));
    };
    let mut content = Summed::new((&mut file).take(length));
    sink(&mut content)?;
    io::copy(&mut content, &mut io::sink())?;
    let mut sum = content.sum;
    let read = content.length;
    let mut trailer = [0; TRAILER as usize];
    file.read_exact(&mut trailer)?;
    sum.update(&trailer[..8]);
    let mut input = Input(&trailer);
    if read != length || input.u64()? != length || &trailer[12..] != END {
        return Err(invalid("it does not end like a snapshot"));
    }
    if input.u32()? != sum.finalize() {
        return Err(invalid("the checksum of its content does not match"));
    }
    Ok(())
}

/// Verifies the checksums of a snapshot.
pub(super) fn verify(disk: &dyn Disk, name: &str) -> io::Result<()> {
    read_content(disk, name, |_| Ok(()))
}

/// Restores the state machine from a snapshot.
pub(super) fn restore(disk: &dyn Disk, name: &str, fsm: &mut dyn Fsm) -> Result<(), StartError> {
    let mut refused = None;
    let read = read_content(disk, name, |content| {
        fsm.restore(content).map_err(|error| {
            refused = Some(error);
            invalid("the machine refused it")
        })
    });
    if let Some(refused) = refused {
        return Err(refused.into());
    }
    let path = disk.locate(&format!("{DIRECTORY}/{name}"));
    read.map_err(|source| StartError::Io { doing: "restore", path, source })
}

/// A writer that periodically checks whether to continue.
struct Interruptible<'a, T> {
    inner: T,
    since: usize,
    may_continue: &'a dyn Fn() -> io::Result<()>,
}

impl<T: Write> Write for Interruptible<'_, T> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if self.since >= BUFFER {
            (self.may_continue)()?;
            self.since = 0;
        }
        // In parts, so that a snapshot that is written in one call is checked, too.
        let written = self.inner.write(&bytes[..bytes.len().min(BUFFER)])?;
        self.since += written;
        Ok(written)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.inner.flush()
    }
}

/// A stream that counts its bytes and computes their checksum.
struct Summed<T> {
    inner: T,
    sum: crc32fast::Hasher,
    length: u64,
}

impl<T> Summed<T> {
    fn new(inner: T) -> Summed<T> {
        Summed { inner, sum: crc32fast::Hasher::new(), length: 0 }
    }
}

impl<T: Write> Write for Summed<T> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let written = self.inner.write(bytes)?;
        self.sum.update(&bytes[..written]);
        self.length += written as u64;
        Ok(written)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.inner.flush()
    }
}

impl<T: Read> Read for Summed<T> {
    fn read(&mut self, bytes: &mut [u8]) -> io::Result<usize> {
        let read = self.inner.read(bytes)?;
        self.sum.update(&bytes[..read]);
        self.length += read as u64;
        Ok(read)
    }
}
