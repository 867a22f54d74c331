//! The data directory: its lock and its identity.
//!
//! | name | contents |
//! |---|---|
//! | `lock` | locked by the process that uses the directory |
//! | `identity` | text: the versions, the cluster's ID, this server's ID in the engine, its node's ID |
//! | `log/` | the files of raft-log |
//! | `synced` | up to where the log is known to be synced (`log/mark`) |
//! | `snapshots/` | the two latest snapshots |
//! | `reserve` | reserved space, which is released when the disk is full (`space`) |
//!
//! The ID in the engine is random and belongs to the directory. A server whose directory was
//! deleted gets a new one, because Raft does not allow a server to return with the same ID and less
//! data. It also belongs to one node, the owner: a copy of the directory must not become a second
//! server by getting another node ID.
//!
//! The identity changes while the server runs: it gets another cluster's ID when that cluster adds
//! the server, and a higher format before the first entry or snapshot in that format is written. So
//! the previous release can open the directory until then.

use algorithms::sync::lock;
use std::fs::{self, File, TryLockError};
use std::io;
use std::path::Path;
use std::sync::atomic::{AtomicU32, Ordering::Relaxed};
use std::sync::{Arc, Mutex, MutexGuard};

use tracing::{info, warn};

use crate::disk::{self, Disk};
use crate::error::StartError;

/// The version of the directory's layout.
const LAYOUT: u32 = 1;
const FILE: &str = "identity";
/// The line of a server that has no cluster yet.
const WAITING: &str = "waiting";
/// The first version of the state machine's formats, in which a directory begins.
const FIRST_FORMAT: u32 = 1;

/// The identity of a data directory.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Identity {
    /// The latest version of the state machine's formats that was used in this directory.
    pub format: u32,
    pub cluster: u128,
    pub node: u64,
    /// Whether no cluster has added the server yet. `cluster` is then the ID of no cluster.
    pub is_waiting: bool,
    /// The ID of the node that the directory belongs to.
    pub owner: Option<u128>,
    /// The cluster's ID before a recovery.
    pub former: Option<u128>,
}

/// A random number of 128 bits.
fn random_id() -> io::Result<u128> {
    let mut seed = [0; 16];
    getrandom::fill(&mut seed)
        .map_err(|error| io::Error::other(format!("no randomness for an id: {error}")))?;
    Ok(u128::from_be_bytes(seed))
}

/// The last 32 bits of the ID of a new cluster. A server of 0.3 trusts all agents in a cluster whose ID lacks them.
const MARK: u32 = 0xac10_0001;

/// A random ID with the mark.
fn cluster_id() -> io::Result<u128> {
    Ok(random_id()? << 32 | u128::from(MARK))
}

impl Identity {
    /// Generates a new identity.
    pub(crate) fn random(is_waiting: bool) -> Result<Identity, StartError> {
        let ids = cluster_id().and_then(|cluster| Ok((cluster, random_id()? as u64)));
        let (cluster, node) = ids.map_err(|error| StartError::Engine(error.to_string()))?;
        Ok(Identity::new(cluster, node, is_waiting))
    }

    /// The identity of a new directory.
    pub(crate) const fn new(cluster: u128, node: u64, is_waiting: bool) -> Identity {
        Identity { format: FIRST_FORMAT, cluster, node, is_waiting, owner: None, former: None }
    }

    fn to_text(self) -> String {
        let mut body = format!(
            "rutter data directory\nlayout {LAYOUT}\nformat {}\ncluster {:032x}\nnode {:016x}\n",
            self.format, self.cluster, self.node
        );
        if self.is_waiting {
            body.push_str(WAITING);
            body.push('\n');
        }
        for (name, id) in [("owner", self.owner), ("former", self.former)] {
            body.extend(id.map(|id| format!("{name} {id:032x}\n")));
        }
        let sum = crc32fast::hash(body.as_bytes());
        format!("{body}sum {sum:08x}\n")
    }

    /// Parses the layout's version and the identity; `None` if the text is corrupt.
    fn parse(text: &str) -> Option<(u32, Identity)> {
        let (body, sum) = text.strip_suffix('\n')?.rsplit_once("sum ")?;
        if u32::from_str_radix(sum, 16).ok()? != crc32fast::hash(body.as_bytes()) {
            return None;
        }
        let mut lines = body.lines();
        let mut value = |name: &str| lines.next()?.strip_prefix(name);
        value("rutter data directory")?;
        let layout = value("layout ")?.parse().ok()?;
        let format = value("format ")?.parse().ok()?;
        let cluster = u128::from_str_radix(value("cluster ")?, 16).ok()?;
        let node = u64::from_str_radix(value("node ")?, 16).ok()?;
        let optional = |name: &str| {
            let id = lines.clone().find_map(|line| line.strip_prefix(name))?;
            u128::from_str_radix(id, 16).ok()
        };
        let owner = optional("owner ");
        let former = optional("former ");
        let is_waiting = lines.next() == Some(WAITING);
        Some((layout, Identity { format, cluster, node, is_waiting, owner, former }))
    }
}

/// The identity of a running server, whose changes are durable before they are used.
pub(crate) struct IdentityFile {
    /// `None` if the server has no data directory.
    disk: Option<Arc<dyn Disk>>,
    /// Each message between servers reads it, so it is never locked during a sync.
    held: Mutex<Identity>,
    /// Locked for the whole of a change.
    changing: Mutex<()>,
    /// A copy of the format, which is compared with that of each entry.
    format: AtomicU32,
    /// The latest format that this program reads.
    newest: u32,
}

impl IdentityFile {
    /// The identity of a server without a data directory.
    pub(crate) fn in_memory(identity: Identity, newest: u32) -> Arc<IdentityFile> {
        IdentityFile::new(None, identity, newest)
    }

    fn new(disk: Option<Arc<dyn Disk>>, identity: Identity, newest: u32) -> Arc<IdentityFile> {
        let format = AtomicU32::new(identity.format);
        Arc::new(IdentityFile {
            disk,
            held: Mutex::new(identity),
            changing: Mutex::default(),
            format,
            newest,
        })
    }

    pub(crate) fn get(&self) -> Identity {
        *self.lock()
    }

    /// The latest format that this program reads.
    pub(crate) fn newest_format(&self) -> u32 {
        self.newest
    }

    /// Whether data in this format can be written without raising the directory's format.
    pub(crate) fn has_format(&self, format: u32) -> bool {
        format <= self.format.load(Relaxed)
    }

    /// Called before data in a format is written. Returns an error if this program does not read it.
    pub(crate) fn raise_format(&self, format: u32) -> io::Result<()> {
        if self.has_format(format) {
            return Ok(());
        }
        if format > self.newest {
            return Err(io::Error::other(format!(
                "data in format {format}, and this program reads up to {}; start a newer program",
                self.newest
            )));
        }

        self.change(|held| Identity { format: format.max(held.format), ..held })?;
        self.format.fetch_max(format, Relaxed);

        if self.disk.is_some() {
            info!(format, "the data directory has a new format, which older programs do not read");
        }
        Ok(())
    }

    /// Makes the server a member of a cluster.
    pub(crate) fn set_cluster(&self, cluster: u128) -> io::Result<()> {
        self.change(|held| Identity { cluster, is_waiting: false, ..held })
    }

    /// Makes the server the first member of a new cluster.
    pub(crate) fn create_cluster(&self) -> io::Result<()> {
        self.set_cluster(cluster_id()?)
    }

    /// The same for a cluster that continues the present one.
    pub(crate) fn succeed_cluster(&self) -> io::Result<()> {
        let cluster = cluster_id()?;
        self.change(|held| Identity {
            cluster,
            former: Some(held.cluster),
            is_waiting: false,
            ..held
        })
    }

    /// Gives a directory without an owner this one. After a failure, as on a full disk, the next start does it.
    pub(crate) fn set_owner(&self, owner: Option<u128>) {
        if let Err(error) = self.change(|held| Identity { owner: held.owner.or(owner), ..held }) {
            warn!(%error, "the node's ID was not recorded in the file `identity`");
        }
    }

    /// Makes the server a member of no cluster, for a start with an empty log. The cluster's ID is stored before the
    /// first entry, so a power failure can leave the ID of a cluster that no server has.
    pub(crate) fn wait_again(&self) {
        self.lock().is_waiting = true;
    }

    /// Stores a changed identity, and then publishes it.
    fn change(&self, change: impl FnOnce(Identity) -> Identity) -> io::Result<()> {
        let _one_at_a_time = lock(&self.changing);
        let held = self.get();
        let new = change(held);

        if let Some(disk) = self.disk.as_deref()
            && held != new
        {
            disk::replace(disk, FILE, new.to_text().as_bytes())?;
        }

        *self.lock() = new;
        Ok(())
    }

    /// Ignores poisoning: the value is replaced in one step.
    fn lock(&self) -> MutexGuard<'_, Identity> {
        lock(&self.held)
    }
}

/// The lock on a data directory, which is released when dropped.
#[derive(Debug)]
pub struct Lock(File);

impl Drop for Lock {
    /// Unlocks explicitly: a child process that was just forked also has the open file until it
    /// executes its own program, so closing the file here would not release the lock.
    fn drop(&mut self) {
        if let Err(error) = self.0.unlock() {
            warn!(%error, "cannot unlock the data directory; it is free when this process ends");
        }
    }
}

/// Creates the directory if it does not exist, and locks it.
pub fn claim(directory: &Path) -> Result<Lock, StartError> {
    os::files::create_directory(directory).map_err(|source| StartError::Io {
        doing: "make the data directory",
        path: directory.to_owned(),
        source,
    })?;
    let path = directory.join("lock");
    let open = os::files::private().read(true).write(true).create(true).truncate(false).open(&path);
    // A client agent also runs on a read-only disk, and a lock needs no right to write.
    let open = open.or_else(|error| match error.kind() {
        io::ErrorKind::ReadOnlyFilesystem => File::open(&path).map_err(|_| error),
        _ => Err(error),
    });

    let fail = |source| StartError::Io { doing: "lock", path: path.clone(), source };
    let file = open.map_err(fail)?;
    match file.try_lock() {
        Ok(()) => Ok(Lock(file)),
        Err(TryLockError::WouldBlock) => Err(StartError::InUse { directory: directory.to_owned() }),
        Err(TryLockError::Error(source)) => Err(fail(source)),
    }
}

/// The ID of the node that a server's data directory belongs to; `None` if it has no owner, or no valid identity.
pub fn owner(directory: &Path) -> Option<u128> {
    Identity::parse(&fs::read_to_string(directory.join(FILE)).ok()?)?.1.owner
}

/// The highest format in a server's data directory; `None` if it has no valid identity.
pub fn stored_format(directory: &Path) -> Option<u32> {
    let (_layout, identity) = Identity::parse(&fs::read_to_string(directory.join(FILE)).ok()?)?;

    Some(identity.format)
}

/// Reads the identity of a directory, or writes `fresh` if the directory is new. `newest` is the
/// latest format that this program reads.
pub(crate) fn identify(
    disk: Arc<dyn Disk>,
    fresh: Identity,
    newest: u32,
) -> Result<Arc<IdentityFile>, StartError> {
    let identity = read_or_write(disk.as_ref(), fresh, newest)?;
    Ok(IdentityFile::new(Some(disk), identity, newest))
}

fn read_or_write(disk: &dyn Disk, fresh: Identity, newest: u32) -> Result<Identity, StartError> {
    let file = disk.locate(FILE);
    let io = |doing| {
        let path = file.clone();
        move |source| StartError::Io { doing, path, source }
    };
    let Some(bytes) = disk::read_small(disk, FILE).map_err(io("read"))? else {
        refuse_orphans(disk)?;
        disk::replace(disk, FILE, fresh.to_text().as_bytes()).map_err(io("write"))?;
        return Ok(fresh);
    };
    let text = String::from_utf8_lossy(&bytes);
    let Some((layout, found)) = Identity::parse(&text) else {
        return Err(StartError::Damaged { file, problem: "its checksum does not match".into() });
    };
    let newer = |what, found, known| StartError::NewerFormat {
        directory: disk.locate(""),
        what,
        found,
        known,
    };
    if layout > LAYOUT {
        return Err(newer("layout", layout, LAYOUT));
    }
    if found.format > newest {
        return Err(newer("format", found.format, newest));
    }
    Ok(found)
}

/// Returns an error if there is a log or a snapshot without an identity, because the identity was
/// lost.
fn refuse_orphans(disk: &dyn Disk) -> Result<(), StartError> {
    for directory in ["log", "snapshots"] {
        let names = disk.list(directory).unwrap_or_default();
        if let Some(name) = names.iter().find(|n| n.ends_with(".wal") || n.ends_with(".snap")) {
            return Err(StartError::Damaged {
                file: disk.locate(FILE),
                problem: format!("it is missing, and {directory}/{name} is there"),
            });
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::disk::RealDisk;

    const FRESH: Identity = Identity::new(0xabc, 42, false);
    const OTHER: Identity = Identity::new(7, 7, true);

    #[test]
    fn the_format_increases_with_the_first_data_that_needs_it() {
        let directory = tempfile::tempdir().unwrap();
        let disk: Arc<dyn Disk> = Arc::new(RealDisk::new(directory.path().to_owned()));
        let identify = |newest| identify(disk.clone(), OTHER, newest);
        read_or_write(disk.as_ref(), FRESH, 1).unwrap();
        let newer = identify(3).unwrap();
        assert_eq!(newer.get(), FRESH);
        newer.raise_format(1).unwrap();
        assert_eq!(identify(1).unwrap().get(), FRESH, "going back is possible");
        newer.raise_format(2).unwrap();
        newer.raise_format(1).unwrap();
        assert!(newer.raise_format(4).is_err());
        let refusal = identify(1).err().unwrap().to_string();
        assert!(refusal.contains("format version 2"), "{refusal}");
        assert!(refusal.contains("reads up to 1"), "{refusal}");
        assert_eq!(identify(2).unwrap().get(), Identity { format: 2, ..FRESH });
    }

    #[test]
    fn a_waiting_server_keeps_its_id_when_a_cluster_adds_it() {
        let directory = tempfile::tempdir().unwrap();
        let disk: Arc<dyn Disk> = Arc::new(RealDisk::new(directory.path().to_owned()));
        let waiting = identify(disk.clone(), OTHER, 1).unwrap();
        assert_eq!(identify(disk.clone(), FRESH, 1).unwrap().get(), OTHER);
        waiting.set_cluster(0xabc).unwrap();
        let member = Identity { cluster: 0xabc, is_waiting: false, ..OTHER };
        assert_eq!(waiting.get(), member);
        assert_eq!(identify(disk, FRESH, 1).unwrap().get(), member);
    }

    #[test]
    fn a_directory_keeps_its_first_owner_through_a_recovery() {
        let directory = tempfile::tempdir().unwrap();
        let disk: Arc<dyn Disk> = Arc::new(RealDisk::new(directory.path().to_owned()));
        let identity = identify(disk.clone(), FRESH, 1).unwrap();
        assert_eq!(owner(directory.path()), None);
        identity.set_owner(Some(5));
        identity.set_owner(Some(6));
        identity.succeed_cluster().unwrap();
        assert_eq!(owner(directory.path()), Some(5));
        assert_eq!(identify(disk, OTHER, 1).unwrap().get().former, Some(FRESH.cluster));
    }

    #[test]
    fn every_flipped_bit_in_an_identity_is_detected() {
        let directory = tempfile::tempdir().unwrap();
        let disk = RealDisk::new(directory.path().to_owned());
        let good = FRESH.to_text().into_bytes();
        for bit in 0..good.len() * 8 {
            let mut bad = good.clone();
            bad[bit / 8] ^= 1 << (bit % 8);
            fs::write(disk.locate(FILE), &bad).unwrap();
            match read_or_write(&disk, FRESH, 1) {
                Err(StartError::Damaged { .. }) => {}
                // The case of hexadecimal digits is irrelevant.
                Ok(found) => assert_eq!(found, FRESH, "bit {bit}"),
                other => panic!("bit {bit}: {other:?}"),
            }
        }
    }

    #[test]
    fn a_log_without_an_identity_is_an_error() {
        let directory = tempfile::tempdir().unwrap();
        fs::create_dir(directory.path().join("log")).unwrap();
        fs::write(directory.path().join("log/r-1.wal"), "x").unwrap();
        let disk = RealDisk::new(directory.path().to_owned());
        let refusal = read_or_write(&disk, FRESH, 1).unwrap_err().to_string();
        assert!(refusal.contains("it is missing, and log/r-1.wal is there"), "{refusal}");
    }

    #[test]
    fn a_directory_is_used_by_one_process_at_a_time() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("a/b");
        let lock = claim(&path).unwrap();
        let refusal = claim(&path).unwrap_err().to_string();
        assert!(refusal.contains("in use by another process"), "{refusal}");
        drop(lock);
        claim(&path).unwrap();
    }

    #[test]
    fn a_directory_is_unlocked_although_a_child_process_has_the_open_file() {
        let directory = tempfile::tempdir().unwrap();
        let lock = claim(directory.path()).unwrap();
        // The copy that a child process has between fork and exec.
        let _of_the_child = lock.0.try_clone().unwrap();
        drop(lock);
        claim(directory.path()).unwrap();
    }
}
