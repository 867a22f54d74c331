//! The file with a user's credentials. It has one entry for each cluster, and the current cluster comes first.

use super::{Credentials, homes};
use serde::{Deserialize, Serialize};
use std::fs::{self, File};
use std::io::{self, ErrorKind};
use std::os::unix::fs::MetadataExt;
use std::path::PathBuf;
use std::time::SystemTime;

const FILE: &str = "credentials.json";

/// An empty file beside it, which says that commands go to `rutter dev` and not to the current cluster.
const DEVELOPMENT_MARKER: &str = "development";

/// The most clusters in the file. A further one is refused, because an entry may be the only copy of a token.
const MAX_CLUSTERS: usize = 1_000;

/// Why credentials cannot be read or saved. The file is unchanged.
#[derive(Debug, thiserror::Error)]
pub enum CredentialsError {
    /// Neither the environment nor the user database names a home directory.
    #[error("this user has no home directory for credentials; set HOME or XDG_CONFIG_HOME")]
    NoHome,
    /// The file or its directory cannot be read or written.
    #[error("cannot access the saved credentials in {}: {cause}", file.display())]
    Inaccessible {
        /// The file.
        file: PathBuf,
        /// The error of the operating system.
        cause: io::Error,
    },
    /// The file cannot be parsed. The parser's own message is left out, because it may quote a token.
    #[error("the saved credentials in {} are damaged in line {line}; repair the file or move it away", file.display())]
    Damaged {
        /// The file.
        file: PathBuf,
        /// The line of the first error.
        line: usize,
    },
    /// The file is full.
    #[error(
        "credentials of {MAX_CLUSTERS} clusters are saved already; remove some with `rutter credentials -forget`"
    )]
    Full,
}

#[derive(Serialize, Deserialize)]
struct Content {
    clusters: Vec<Credentials>,
}

/// What changes with the content of the file.
#[derive(PartialEq, Eq)]
pub(super) struct Stamp {
    inode: u64,
    length: u64,
    modified: SystemTime,
}

/// The credentials of one user.
#[derive(Debug, Clone)]
pub struct Store {
    directory: PathBuf,
}

impl Store {
    /// The store of the user who runs this program.
    pub fn of_user() -> Result<Store, CredentialsError> {
        homes::directory().map(Store::in_directory).ok_or(CredentialsError::NoHome)
    }

    pub(super) fn in_directory(directory: PathBuf) -> Store {
        Store { directory }
    }

    /// The path of the file.
    pub fn file(&self) -> PathBuf {
        self.directory.join(FILE)
    }

    /// The present version of the file; `None` if it cannot be accessed.
    pub(super) fn stamp(&self) -> Option<Stamp> {
        let file = fs::metadata(self.file()).ok()?;

        Some(Stamp { inode: file.ino(), length: file.len(), modified: file.modified().ok()? })
    }

    /// The credentials of all clusters, beginning with the current one.
    pub fn load(&self) -> Result<Vec<Credentials>, CredentialsError> {
        let text = match File::open(self.file()).and_then(algorithms::text::read) {
            Ok(text) => text,
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(Vec::new()),
            Err(error) => return Err(self.inaccessible(error)),
        };

        match serde_json::from_str::<Content>(&text) {
            Ok(content) => Ok(content.clusters),
            Err(error) => Err(CredentialsError::Damaged { file: self.file(), line: error.line() }),
        }
    }

    /// Saves the credentials of a cluster, and makes it the current one.
    pub fn save(&self, credentials: &Credentials) -> Result<(), CredentialsError> {
        let cluster = credentials.cluster();

        self.change(|all| {
            let merged = match all.iter().position(|saved| saved.cluster() == cluster) {
                Some(position) => credentials.clone().merged_with(all.remove(position)),
                None => credentials.clone(),
            };

            all.insert(0, merged);
        })?;

        match fs::remove_file(self.directory.join(DEVELOPMENT_MARKER)) {
            Err(error) if error.kind() != ErrorKind::NotFound => Err(self.inaccessible(error)),
            _ => Ok(()),
        }
    }

    /// Sends commands to the default address, until [`Store::save`] makes a cluster the current one again.
    ///
    /// That outlasts the development agent, so that a script which was meant for it never reaches the real cluster.
    pub fn switch_to_development(&self) -> Result<(), CredentialsError> {
        fs::write(self.directory.join(DEVELOPMENT_MARKER), "").map_err(|it| self.inaccessible(it))
    }

    /// Whether commands go to the default address in place of the current cluster.
    pub fn is_in_development(&self) -> bool {
        self.directory.join(DEVELOPMENT_MARKER).exists()
    }

    /// Removes the credentials of a cluster. Its token stays valid.
    pub fn forget(&self, cluster: &str) -> Result<(), CredentialsError> {
        self.change(|all| all.retain(|saved| saved.cluster() != cluster))
    }

    /// Edits the credentials of a cluster if they are saved. The file is written only if they change.
    pub(super) fn update(
        &self,
        cluster: &str,
        edit: impl Fn(&mut Credentials),
    ) -> Result<(), CredentialsError> {
        let Some(before) = self.load()?.into_iter().find(|saved| saved.cluster() == cluster) else {
            return Ok(());
        };

        let mut after = before.clone();
        edit(&mut after);
        if after == before {
            return Ok(());
        }

        self.change(|all| {
            if let Some(saved) = all.iter_mut().find(|saved| saved.cluster() == cluster) {
                edit(saved);
            }
        })
    }

    fn change(&self, edit: impl FnOnce(&mut Vec<Credentials>)) -> Result<(), CredentialsError> {
        homes::as_owner_of(&self.directory, || {
            let _lock = self.lock().map_err(|error| self.inaccessible(error))?;

            let mut clusters = self.load()?;
            edit(&mut clusters);
            if clusters.len() > MAX_CLUSTERS {
                return Err(CredentialsError::Full);
            }

            self.write(&Content { clusters }).map_err(|error| self.inaccessible(error))
        })
    }

    /// Keeps two commands from losing each other's change. The file itself is replaced, so it cannot hold the lock.
    fn lock(&self) -> io::Result<File> {
        os::files::create_directory(&self.directory)?;

        let path = self.directory.join("credentials.lock");
        let lock = os::files::private().create(true).append(true).open(path)?;
        lock.lock()?;

        Ok(lock)
    }

    fn write(&self, content: &Content) -> io::Result<()> {
        os::files::replace(&self.file(), serde_json::to_string_pretty(content)? + "\n")
    }

    fn inaccessible(&self, cause: io::Error) -> CredentialsError {
        CredentialsError::Inaccessible { file: self.file(), cause }
    }
}
