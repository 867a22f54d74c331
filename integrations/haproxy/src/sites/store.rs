//! The private directory beside the configuration file, from which HAProxy reads certificates, challenges and redirects.
//!
//! Each change is made here before the running HAProxy gets it, so no reload or restart takes it back. A certificate is
//! durable before the list names it, and is deleted only after the list has dropped it. What a full disk
//! does not take stays in memory, so that the running HAProxy gets it all the same.

use super::leaf::{Leaf, Leaves};
use super::list::{self, Entry};
use algorithms::sync::lock;
use model::acl::Secret;
use model::site::Fingerprint;
use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, OpenOptions};
use std::io;
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard};

/// The `crt-list` of the delivered certificates.
pub const LIST: &str = "list";
/// The map from a host and a path to the response to a challenge.
pub const CHALLENGES: &str = "challenges.map";
/// The map from the keys of routes to [`REDIRECTED`] or another word.
pub const REDIRECTS: &str = "redirects.map";
/// The map that has the key [`WAITING_KEY`] until a new load balancer has all certificates.
pub const WAITING: &str = "waiting.map";
/// The password files of routes, separated by empty lines. HAProxy gets them in its configuration.
pub const PASSWORDS: &str = "passwords";

pub const REDIRECTED: &str = "https";
pub const WAITING_KEY: &str = "certificates";

/// What the name of the directory adds to the name of the configuration file.
const EXTENSION: &str = "sites";

/// The lock of each directory. A sink whose settings change gets a successor while its blocking work may still run.
static LOCKS: Mutex<BTreeMap<PathBuf, Arc<Mutex<()>>>> = Mutex::new(BTreeMap::new());

/// The directory, which need not exist.
///
/// Only its owner can read it. That is enough for every HAProxy: it must also create its socket in the private `run_dir`,
/// and it reads all files before its workers change their user.
#[derive(Debug)]
pub struct Store {
    directory: PathBuf,
    lock: Arc<Mutex<()>>,
    leaves: Mutex<Leaves>,
    unsaved: Mutex<Option<Unsaved>>,
}

/// A delivery that could not be saved.
#[derive(Debug)]
pub struct Unsaved {
    /// The list as it should be.
    pub entries: Vec<Entry>,
    /// The certificates that have no file, each with its key.
    pub certificates: BTreeMap<Fingerprint, (Arc<Leaf>, Secret)>,
}

/// The directory for a configuration file.
pub fn directory_for(config: &Path) -> PathBuf {
    config.with_added_extension(EXTENSION)
}

/// Whether a path is that of the list of delivered certificates, for any configuration file.
pub fn is_list(path: &str) -> bool {
    path.ends_with(&format!(".{EXTENSION}/{LIST}"))
}

impl Store {
    pub fn beside(config: &Path) -> Store {
        let directory = directory_for(config);
        let lock = Arc::clone(lock(&LOCKS).entry(directory.clone()).or_default());

        Store { directory, lock, leaves: Mutex::default(), unsaved: Mutex::default() }
    }

    /// Must be held for each change, and while HAProxy validates or loads its file. So a reload never overtakes a change.
    pub fn lock(&self) -> MutexGuard<'_, ()> {
        lock(&self.lock)
    }

    pub fn directory(&self) -> &Path {
        &self.directory
    }

    pub fn path(&self, name: &str) -> PathBuf {
        self.directory.join(name)
    }

    /// Creates the directory and the files that the configuration names, as far as they are missing.
    pub fn restore(&self) -> io::Result<()> {
        if !self.directory.is_dir() {
            // The directory of the configuration is the operator's to create.
            fs::metadata(self.directory.parent().unwrap_or(&self.directory))?;
            os::files::create_directory(&self.directory)?;
        }
        os::files::restrict(&self.directory)?;

        for name in [LIST, CHALLENGES, REDIRECTS, WAITING] {
            if !self.path(name).exists() {
                os::files::replace(&self.path(name), "")?;
            }
        }
        Ok(())
    }

    /// The text of a file; empty if it is missing.
    pub fn read(&self, name: &str) -> io::Result<String> {
        match fs::read(self.path(name)) {
            Ok(bytes) => Ok(String::from_utf8_lossy(&bytes).into_owned()),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(String::new()),
            Err(error) => Err(error),
        }
    }

    /// Replaces a file durably, unless it has this text already.
    pub fn write(&self, name: &str, text: &str) -> io::Result<()> {
        if self.read(name).is_ok_and(|present| present == text) {
            return Ok(());
        }

        self.restore()?;
        os::files::replace(&self.path(name), text)
    }

    pub fn entries(&self) -> io::Result<Vec<Entry>> {
        Ok(self.read(LIST)?.lines().filter_map(Entry::parse).collect())
    }

    pub fn write_entries(&self, entries: &[Entry]) -> io::Result<()> {
        let text: String = entries.iter().map(|entry| entry.line(&self.directory)).collect();

        self.write(LIST, &text)
    }

    /// Replaces what is only in memory.
    pub fn set_unsaved(&self, unsaved: Option<Unsaved>) {
        *lock(&self.unsaved) = unsaved;
    }

    /// The list that the running HAProxy should have, saved or not.
    pub fn newest_entries(&self) -> io::Result<Vec<Entry>> {
        match &*lock(&self.unsaved) {
            Some(unsaved) => Ok(unsaved.entries.clone()),
            None => self.entries(),
        }
    }

    /// A certificate with its key, if it is only in memory.
    pub fn unsaved(&self, fingerprint: Fingerprint) -> Option<(Arc<Leaf>, Secret)> {
        lock(&self.unsaved).as_ref()?.certificates.get(&fingerprint).cloned()
    }

    /// Whether a new load balancer still waits for its certificates.
    pub fn is_waiting(&self) -> bool {
        self.read(WAITING).is_ok_and(|text| !text.is_empty())
    }

    /// The certificate in any file.
    pub fn leaf(&self, file: &Path) -> Option<Arc<Leaf>> {
        lock(&self.leaves).of(file)
    }

    /// The saved certificates among these. One whose file is missing or has another certificate is left out.
    pub fn leaves(
        &self,
        fingerprints: impl IntoIterator<Item = Fingerprint>,
    ) -> BTreeMap<Fingerprint, Arc<Leaf>> {
        let mut found = BTreeMap::new();

        for fingerprint in fingerprints {
            if let Some(leaf) = self.leaf(&list::file(&self.directory, fingerprint))
                && leaf.fingerprint == fingerprint
            {
                found.insert(fingerprint, leaf);
            }
        }
        found
    }

    /// The certificates that are saved, listed or not.
    pub fn held(&self) -> BTreeSet<Fingerprint> {
        let names = self.names().unwrap_or_default();

        self.leaves(names.iter().filter_map(|name| fingerprint_of(name))).into_keys().collect()
    }

    /// Saves a certificate with its key, durably.
    pub fn save(&self, fingerprint: Fingerprint, pem: &str) -> io::Result<()> {
        self.restore()?;

        os::files::replace(&list::file(&self.directory, fingerprint), pem)
    }

    /// Deletes all other certificates, and what a killed agent has half written.
    pub fn keep_only(&self, kept: &BTreeSet<Fingerprint>) -> io::Result<()> {
        self.delete(|name| match fingerprint_of(name) {
            Some(fingerprint) => !kept.contains(&fingerprint),
            None => os::files::Draft::is_unique_name(name),
        })
    }

    /// Deletes the files with such a name, durably.
    pub fn delete(&self, is_deleted: impl Fn(&str) -> bool) -> io::Result<()> {
        let mut names = self.names()?;
        names.retain(|name| is_deleted(name));

        for name in &names {
            fs::remove_file(self.path(name))?;
        }

        if let Some(name) = names.first() {
            os::files::sync_name(&self.path(name))?;
            lock(&self.leaves).forget_missing();
        }
        Ok(())
    }

    /// Deletes all keys, and leaves a directory with which HAProxy still starts. Returns whether there were any.
    pub fn delete_keys(&self) -> io::Result<bool> {
        self.set_unsaved(None);
        let names = self.names()?;
        if names.is_empty() {
            return Ok(false);
        }

        let has_keys = names.iter().any(|name| fingerprint_of(name).is_some());

        // The redirects stay, or the sites would be served in plain text.
        if has_keys || !self.entries()?.is_empty() {
            self.truncate(LIST)?;
        }
        if self.is_waiting() {
            self.truncate(WAITING)?;
        }

        self.keep_only(&BTreeSet::new())?;
        self.delete(|name| name == PASSWORDS)?;
        Ok(has_keys)
    }

    /// Unlike a replacement, this needs no space on the disk, and keeps the owner when root runs `reset`.
    fn truncate(&self, name: &str) -> io::Result<()> {
        let mut options = OpenOptions::new();
        options.write(true).truncate(true).custom_flags(nix::libc::O_NOFOLLOW);

        match options.open(self.path(name)) {
            Ok(file) => file.sync_all(),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
            Err(error) => Err(error),
        }
    }

    fn names(&self) -> io::Result<Vec<String>> {
        // `reset` runs as root, and must not follow a link that the agent's user has made.
        if !fs::symlink_metadata(&self.directory).is_ok_and(|found| found.is_dir()) {
            return Ok(Vec::new());
        }

        let entries = fs::read_dir(&self.directory)?;
        entries.map(|entry| Ok(entry?.file_name().to_string_lossy().into_owned())).collect()
    }
}

fn fingerprint_of(file_name: &str) -> Option<Fingerprint> {
    file_name.strip_suffix(".pem")?.parse().ok()
}
