//! The file that users mount into containers, with which they find services and register those of this machine.
//!
//! A mount stays with its inode, so the file is never replaced or removed; without a token it is empty. Containers run as
//! any user, so all may read the file, and only its directory keeps out the other users of this machine.

use algorithms::Backoff;
use integration::Bridge;
use rutter_core::AgentTokens;
use std::fs::{self, Permissions};
use std::io;
use std::os::unix::fs::{FileExt, PermissionsExt};
use std::path::{Path, PathBuf};
use std::time::Duration;
use tokio::task::block_in_place;
use tracing::warn;

const RETRIES: Backoff = Backoff::new(Duration::from_secs(1), Duration::from_secs(300));

/// Keeps the file in this data directory current. Returns only if the agent has no such directory.
pub async fn maintain(data: Option<PathBuf>, tokens: AgentTokens) {
    let Some(file) = data.map(|data| data.join(Bridge::TOKEN_FILE)) else { return };
    let mut retries = RETRIES;

    loop {
        let changed = tokens.changed();
        let token = tokens.for_containers();

        match block_in_place(|| write(&file, &token.secret().0)) {
            Ok(()) => {
                retries.reset();
                changed.await;
            }
            Err(error) => {
                warn!(file = %file.display(), %error, "cannot write the token for containers");
                let _ = tokio::time::timeout(retries.next_wait(), changed).await;
            }
        }
    }
}

/// The secret gets no line break, which some clients would send as a part of it.
fn write(path: &Path, secret: &str) -> io::Result<()> {
    if let Some(directory) = path.parent() {
        os::files::create_directory(directory)?;
        os::files::restrict(directory)?;
    }
    if path.is_dir() {
        // Docker creates a directory in place of a file that is mounted before it exists.
        fs::remove_dir(path)?;
    }

    let file = fs::OpenOptions::new().write(true).create(true).truncate(false).open(path)?;
    file.set_permissions(Permissions::from_mode(0o644))?;
    if fs::read(path)? == secret.as_bytes() {
        return Ok(());
    }

    // Truncating first would show readers an empty file.
    file.write_all_at(secret.as_bytes(), 0)?;
    file.set_len(secret.len() as u64)?;
    file.sync_all()
}
