//! The commands for the certificates and maps of one worker of HAProxy. All block.

use super::list::{self, Entry};
use super::store::{self, Store};
use crate::runtime::{Identity, is_plain, map_entries};
use std::collections::BTreeMap;
use std::io;
use std::path::Path;
use tracing::debug;

/// The longest command with a certificate, in bytes. HAProxy 2.6 hangs if one is longer than its buffer of 16 KiB.
pub const MAX_COMMAND: usize = 15_000;

/// The entries of a map.
pub type Entries = BTreeMap<String, String>;

/// A worker, by the function that sends it a command and returns the reply.
pub struct Worker<'a>(pub &'a dyn Fn(&str) -> io::Result<String>);

/// An entry of the list in a worker.
#[derive(Debug, Clone)]
pub struct Listed {
    pub entry: Entry,
    /// `FILE:NUMBER`, by which it is deleted.
    place: String,
}

impl Worker<'_> {
    pub fn pid(&self) -> io::Result<u32> {
        let identity = Identity::parse(&self.0("show info")?);

        identity.map(|it| it.pid).ok_or_else(|| io::Error::other("unexpected response"))
    }

    /// The delivered certificates, the oldest first; `None` if no open port has their list.
    pub fn certificates(&self, store: &Store) -> io::Result<Option<Vec<Listed>>> {
        let list = store.path(store::LIST);
        let reply = self.0(&format!("show ssl crt-list -n {}", list.display()))?;
        if !reply.starts_with("# ") {
            return Ok(None);
        }

        let read = |line: &str| {
            let (place, _) = line.split_once(' ')?;
            Some(Listed { entry: Entry::parse(line)?, place: place.to_owned() })
        };
        Ok(Some(reply.lines().filter_map(read).collect()))
    }

    /// Tries to add an entry. [`Worker::certificates`] tells whether HAProxy has taken it.
    pub fn add(&self, entry: &Entry, store: &Store) -> io::Result<()> {
        let path = list::file(store.directory(), entry.fingerprint);
        let list = store.path(store::LIST);
        let add =
            format!("add ssl crt-list {} <<\n{}", list.display(), entry.line(store.directory()));

        // It exists already if another entry has it, or if an earlier attempt was interrupted.
        self.0(&format!("new ssl cert {}", path.display()))?;
        let is_loaded = match store.unsaved(entry.fingerprint) {
            Some((_, pem)) => self.load_text(&path, &pem.0)?,
            None => self.load(&path)?,
        };
        if is_loaded && add.len() <= MAX_COMMAND {
            self.0(&add)?;
        }
        Ok(())
    }

    /// Gives HAProxy the present content of a certificate that it knows by this path. Returns false if that needs a reload.
    pub fn load(&self, path: &Path) -> io::Result<bool> {
        match std::fs::read_to_string(path) {
            Ok(text) => self.load_text(path, &text),
            Err(_) => Ok(false),
        }
    }

    fn load_text(&self, path: &Path, text: &str) -> io::Result<bool> {
        let is_word = |file: &&str| is_plain(file) && !file.contains(' ');
        let Some(file) = path.to_str().filter(is_word) else { return Ok(false) };

        // An empty line would end the text, and HAProxy would take the rest for commands.
        let lines: Vec<&str> = text.lines().filter(|line| !line.trim().is_empty()).collect();
        let set = format!("set ssl cert {file} <<\n{}\n", lines.join("\n"));

        // No reply is logged, because HAProxy may quote what it has not understood.
        let is_loaded = set.len() <= MAX_COMMAND
            && self.0(&set)?.starts_with("Transaction ")
            && self.0(&format!("commit ssl cert {file}"))?.contains("Success!");
        if !is_loaded {
            debug!(file, "HAProxy does not take a certificate at run time");
            self.0(&format!("abort ssl cert {file}"))?;
        }
        Ok(is_loaded)
    }

    /// Ends the transaction of an interrupted [`Worker::add`]. HAProxy allows only one at a time.
    pub fn abort_leftover(&self, store: &Store) -> io::Result<()> {
        let reply = self.0("show ssl cert")?;
        let open = reply.lines().find_map(|line| line.strip_prefix('*'));

        if let Some(file) = open.filter(|file| Path::new(file).starts_with(store.directory())) {
            self.0(&format!("abort ssl cert {file}"))?;
        }
        Ok(())
    }

    /// Removes an entry. Returns false if that needs a reload. Open connections keep their certificate.
    pub fn remove(&self, listed: &Listed, store: &Store) -> io::Result<bool> {
        let list = store.path(store::LIST);
        let reply = self.0(&format!("del ssl crt-list {} {}", list.display(), listed.place))?;

        // HAProxy refuses this while another entry has the certificate.
        let file = list::file(store.directory(), listed.entry.fingerprint);
        self.0(&format!("del ssl cert {}", file.display()))?;

        Ok(reply.contains("deleted in crtlist"))
    }

    /// Changes a map, and returns what it has afterwards; `None` if no rule reads it.
    pub fn follow_map(&self, path: &Path, desired: &Entries) -> io::Result<Option<Entries>> {
        let Some(present) = self.map(path)? else { return Ok(None) };
        if present == *desired {
            return Ok(Some(present));
        }

        // Longer paths come first and go last, so that they never get the value of a shorter one.
        let map = path.display();
        let mut commands = Vec::new();
        for (key, value) in desired.iter().rev() {
            match present.get(key) {
                None => commands.push(format!("add map {map} {key} {value}")),
                Some(old) if old != value => commands.push(format!("set map {map} {key} {value}")),
                Some(_) => {}
            }
        }
        let gone = present.keys().filter(|key| !desired.contains_key(*key));
        commands.extend(gone.map(|key| format!("del map {map} {key}")));

        for command in commands.iter().filter(|command| is_plain(command)) {
            self.0(command)?;
        }
        self.map(path)
    }

    pub fn map(&self, path: &Path) -> io::Result<Option<Entries>> {
        let reply = self.0(&format!("show map {}", path.display()))?;

        // Each entry begins with its address in memory. Anything else says that there is no such map.
        if reply.trim().is_empty() || reply.starts_with("0x") {
            Ok(Some(map_entries(&reply).into_iter().collect()))
        } else {
            Ok(None)
        }
    }
}
