//! This server's copy of the recovery secret, and the rule that decides between two copies.
//!
//! The secret's file has only the secret, because operators read it. A second file has its
//! generation, together with its digest. So a generation never applies to another secret: not after a crash between the
//! two writes, and not after `join` or an operator has rewritten the first file.

use algorithms::sync::lock;
use model::acl::Secret;
use sha2::{Digest, Sha256};
use std::path::{Path, PathBuf};
use std::sync::Mutex;
use std::{fs, io};

/// The file in a server's data directory with the secret for backups whose request has none.
pub const RECOVERY_SECRET_FILE: &str = "recovery.secret";

const GENERATION_FILE: &str = "recovery.generation";

/// Identifies a secret without revealing it.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Version {
    /// 0 for a secret from `init` or `join`. Otherwise the time of the replacement, in milliseconds since 1970.
    pub generation: u64,
    pub digest: String,
}

/// A recovery secret with its generation.
#[derive(Clone)]
pub(super) struct Stored {
    pub secret: Secret,
    pub generation: u64,
}

impl Stored {
    pub fn version(&self) -> Version {
        Version { generation: self.generation, digest: digest(&self.secret) }
    }
}

fn digest(secret: &Secret) -> String {
    hex::encode(Sha256::digest(secret.0.as_bytes()))
}

/// Whether a server that has `held` must take `offered` instead.
pub(super) fn supersedes(offered: Option<&Version>, held: Option<&Version>) -> bool {
    match (offered, held) {
        (None, _) => false,
        (Some(_), None) => true,
        // Nothing tells which of two original secrets the operator has kept, so neither replaces the other.
        (Some(offered), Some(held)) => offered.generation > 0 && offered > held,
    }
}

/// Stores the secret. All methods block.
pub(super) struct SecretFile {
    data: Option<PathBuf>,
    /// The secret of a server without a data directory. The lock also guards the files.
    in_memory: Mutex<Option<Stored>>,
}

impl SecretFile {
    pub fn new(data: Option<PathBuf>) -> SecretFile {
        SecretFile { data, in_memory: Mutex::default() }
    }

    /// An unreadable file counts as missing, so that another server replaces it.
    pub fn get(&self) -> Option<Stored> {
        let in_memory = lock(&self.in_memory);
        self.data.as_deref().map_or_else(|| in_memory.clone(), read)
    }

    /// Stores a secret durably if it [`supersedes`] the present one, and returns whether it did.
    pub fn offer(&self, offered: Stored) -> io::Result<bool> {
        let mut in_memory = lock(&self.in_memory);
        let held = self.data.as_deref().map_or_else(|| in_memory.clone(), read);

        let version = offered.version();
        if !supersedes(Some(&version), held.as_ref().map(Stored::version).as_ref()) {
            return Ok(false);
        }

        match &self.data {
            Some(data) => {
                let Version { generation, digest } = version;
                let secret = &offered.secret.0;
                os::files::replace(&data.join(RECOVERY_SECRET_FILE), format!("{secret}\n"))?;
                os::files::replace(
                    &data.join(GENERATION_FILE),
                    format!("{generation} {digest}\n"),
                )?;
            }
            None => *in_memory = Some(offered),
        }
        Ok(true)
    }
}

fn read(data: &Path) -> Option<Stored> {
    let text =
        fs::File::open(data.join(RECOVERY_SECRET_FILE)).and_then(algorithms::text::read).ok()?;
    let text = text.trim();
    if text.is_empty() {
        return None;
    }
    let secret = Secret(text.into());

    let record = fs::read_to_string(data.join(GENERATION_FILE)).unwrap_or_default();
    let generation = match record.trim().split_once(' ') {
        Some((generation, of)) if of == digest(&secret) => generation.parse().unwrap_or(0),
        _ => 0,
    };
    Some(Stored { secret, generation })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn stored((secret, generation): (&str, u64)) -> Stored {
        Stored { secret: Secret(secret.into()), generation }
    }

    fn content(file: &SecretFile) -> (String, u64) {
        let Stored { secret, generation } = file.get().unwrap();
        (secret.0.to_string(), generation)
    }

    #[test]
    fn only_a_later_generation_replaces_a_secret() {
        for (first, second, kept) in [
            (("a", 0), ("b", 0), ("a", 0)),
            (("b", 0), ("a", 0), ("b", 0)),
            (("a", 0), ("b", 5), ("b", 5)),
            (("a", 0), ("a", 5), ("a", 5)),
            (("a", 5), ("b", 0), ("a", 5)),
            (("b", 5), ("a", 4), ("b", 5)),
            // Concurrent replacements end with the same secret everywhere.
            (("a", 5), ("b", 5), ("a", 5)),
            (("b", 5), ("a", 5), ("a", 5)),
        ] {
            let directory = tempfile::tempdir().unwrap();
            for data in [None, Some(directory.path().to_owned())] {
                let file = SecretFile::new(data);
                assert!(file.offer(stored(first)).unwrap());
                file.offer(stored(second)).unwrap();

                assert_eq!(content(&file), (kept.0.to_owned(), kept.1), "{first:?}, {second:?}");
            }
        }
    }

    #[test]
    fn a_secret_that_join_has_written_does_not_inherit_the_generation() {
        let directory = tempfile::tempdir().unwrap();
        let file = SecretFile::new(Some(directory.path().to_owned()));
        file.offer(stored(("new", 5))).unwrap();

        fs::write(directory.path().join(RECOVERY_SECRET_FILE), "old\r\n").unwrap();
        assert_eq!(content(&file), ("old".to_owned(), 0));
        assert!(file.offer(stored(("new", 5))).unwrap());
    }
}
