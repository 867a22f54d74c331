//! All operations on durable files, except those of the log.
//!
//! A durable file is either appended to, or replaced: written under another name, synced, renamed,
//! and its directory synced. Only `std::fs` is used, so that tests which replay power failures can
//! record every call. The simulation has its own implementation of the trait.

use algorithms::sync::lock;
use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{self, Cursor, Read, Write};
use std::path::PathBuf;
use std::sync::{Arc, Mutex, MutexGuard};

/// The files of a data directory. Paths are relative to it.
pub(crate) trait Disk: Send + Sync + 'static {
    /// The file names in a directory, sorted.
    fn list(&self, directory: &str) -> io::Result<Vec<String>>;
    /// The size of a file.
    fn size(&self, path: &str) -> io::Result<u64>;
    fn open(&self, path: &str) -> io::Result<Box<dyn Read + Send>>;
    /// Creates an empty file; replaces an existing one.
    fn create(&self, path: &str) -> io::Result<Box<dyn DiskFile>>;
    /// Opens a file for appending; creates it if it does not exist.
    fn append(&self, path: &str) -> io::Result<Box<dyn DiskFile>>;
    fn rename(&self, from: &str, to: &str) -> io::Result<()>;
    fn remove(&self, path: &str) -> io::Result<()>;
    /// Syncs the entries of a directory; `""` is the data directory itself.
    fn sync_directory(&self, directory: &str) -> io::Result<()>;
    /// Bytes that this process can still use on the file system.
    fn free(&self) -> io::Result<u64>;
    /// The absolute path, for messages.
    fn locate(&self, path: &str) -> PathBuf;
}

/// An open file that is written sequentially.
pub(crate) trait DiskFile: Write + Send {
    /// Returns when all written data is on disk.
    fn sync(&mut self) -> io::Result<()>;
}

/// Replaces the file at `path` atomically and durably: `os::files::replace` for a disk that may be simulated.
pub(crate) fn replace(disk: &dyn Disk, path: &str, bytes: &[u8]) -> io::Result<()> {
    let temporary = format!("{path}.tmp");
    let mut file = disk.create(&temporary)?;
    file.write_all(bytes)?;
    file.sync()?;
    drop(file);
    disk.rename(&temporary, path)?;
    disk.sync_directory(parent(path))
}

/// Reads a small file; `None` if it does not exist.
pub(crate) fn read_small(disk: &dyn Disk, path: &str) -> io::Result<Option<Vec<u8>>> {
    let file = match disk.open(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        other => other?,
    };
    let mut bytes = Vec::new();
    file.take(1 << 20).read_to_end(&mut bytes)?;
    Ok(Some(bytes))
}

fn parent(path: &str) -> &str {
    path.rsplit_once('/').map_or("", |(directory, _)| directory)
}

/// The operating system's files.
#[derive(Debug, Clone)]
pub(crate) struct RealDisk {
    root: PathBuf,
}

impl RealDisk {
    pub(crate) fn new(root: PathBuf) -> RealDisk {
        RealDisk { root }
    }
}

impl Disk for RealDisk {
    fn list(&self, directory: &str) -> io::Result<Vec<String>> {
        let mut names = Vec::new();
        for entry in fs::read_dir(self.locate(directory))? {
            names.push(entry?.file_name().to_string_lossy().into_owned());
        }
        names.sort();
        Ok(names)
    }

    fn size(&self, path: &str) -> io::Result<u64> {
        Ok(fs::metadata(self.locate(path))?.len())
    }

    fn open(&self, path: &str) -> io::Result<Box<dyn Read + Send>> {
        Ok(Box::new(File::open(self.locate(path))?))
    }

    fn create(&self, path: &str) -> io::Result<Box<dyn DiskFile>> {
        let file =
            os::files::private().write(true).create(true).truncate(true).open(self.locate(path))?;
        Ok(Box::new(file))
    }

    fn append(&self, path: &str) -> io::Result<Box<dyn DiskFile>> {
        let file = os::files::private().append(true).create(true).open(self.locate(path))?;
        Ok(Box::new(file))
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        fs::rename(self.locate(from), self.locate(to))
    }

    fn remove(&self, path: &str) -> io::Result<()> {
        fs::remove_file(self.locate(path))
    }

    fn sync_directory(&self, directory: &str) -> io::Result<()> {
        File::open(self.locate(directory))?.sync_all()
    }

    fn free(&self) -> io::Result<u64> {
        let figures = nix::sys::statvfs::statvfs(&self.root)?;
        Ok(figures.blocks_available() * figures.fragment_size())
    }

    fn locate(&self, path: &str) -> PathBuf {
        if path.is_empty() { self.root.clone() } else { self.root.join(path) }
    }
}

impl DiskFile for File {
    fn sync(&mut self) -> io::Result<()> {
        self.sync_all()
    }
}

/// Files in memory, for a server without a data directory.
#[derive(Clone, Default)]
pub(crate) struct MemoryDisk(Arc<Mutex<BTreeMap<String, Arc<Vec<u8>>>>>);

struct MemoryFile {
    disk: MemoryDisk,
    path: String,
}

impl MemoryDisk {
    fn files(&self) -> MutexGuard<'_, BTreeMap<String, Arc<Vec<u8>>>> {
        lock(&self.0)
    }

    fn file(&self, path: &str) -> io::Result<Arc<Vec<u8>>> {
        self.files().get(path).cloned().ok_or_else(|| io::ErrorKind::NotFound.into())
    }
}

impl Disk for MemoryDisk {
    fn list(&self, directory: &str) -> io::Result<Vec<String>> {
        let files = self.files();
        let names = files.keys().filter_map(|path| path.strip_prefix(directory)?.strip_prefix('/'));
        Ok(names.map(str::to_owned).collect())
    }

    fn size(&self, path: &str) -> io::Result<u64> {
        Ok(self.file(path)?.len() as u64)
    }

    fn open(&self, path: &str) -> io::Result<Box<dyn Read + Send>> {
        let bytes = self.file(path)?;
        Ok(Box::new(Cursor::new(SharedBytes(bytes))))
    }

    fn create(&self, path: &str) -> io::Result<Box<dyn DiskFile>> {
        self.files().insert(path.to_owned(), Arc::default());
        self.append(path)
    }

    fn append(&self, path: &str) -> io::Result<Box<dyn DiskFile>> {
        self.files().entry(path.to_owned()).or_default();
        Ok(Box::new(MemoryFile { disk: self.clone(), path: path.to_owned() }))
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        let file = self.file(from)?;
        let mut files = self.files();
        files.remove(from);
        files.insert(to.to_owned(), file);
        Ok(())
    }

    fn remove(&self, path: &str) -> io::Result<()> {
        self.files().remove(path).map(drop).ok_or_else(|| io::ErrorKind::NotFound.into())
    }

    fn sync_directory(&self, _: &str) -> io::Result<()> {
        Ok(())
    }

    fn free(&self) -> io::Result<u64> {
        Ok(u64::MAX)
    }

    fn locate(&self, path: &str) -> PathBuf {
        PathBuf::from("memory").join(path)
    }
}

/// The contents of a file, which remain readable after its removal.
struct SharedBytes(Arc<Vec<u8>>);

impl AsRef<[u8]> for SharedBytes {
    fn as_ref(&self) -> &[u8] {
        &self.0
    }
}

impl Write for MemoryFile {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let mut files = self.disk.files();
        let file = files.get_mut(&self.path).ok_or(io::ErrorKind::NotFound)?;
        Arc::make_mut(file).extend_from_slice(bytes);
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl DiskFile for MemoryFile {
    fn sync(&mut self) -> io::Result<()> {
        Ok(())
    }
}
