//! Knows rutter's own entries in the data directory: makes them private, also if an earlier version wrote them or they
//! were copied with other modes, and moves them aside when the machine joins another cluster.
//!
//! `data_dir` may be `/tmp`, or contain a socket or a rendered file that other users need. So only rutter's own entries
//! are changed, and the directory itself only if nothing else in it is open to others.

use crate::tls::issued;
use anyhow::Context;
use os::files::{self, Draft, OF_OTHERS};
use rutter_core::{FindingKind, Reporter};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::{fs, io};
use tracing::warn;

/// The files and directories that rutter creates in the data directory.
const OWN: &str = "acl-tokens.json admission.json adopting agent ca clone cluster defaults.json held held-changes \
                   identity in-kernel incomplete joinable left lock log members node-id node-secret raft \
                   recovery.generation recovery.keys recovery.secret removed reserve secure.json serf servers \
                   services.token snapshots synced wan-members zones.json";

/// Operators often keep their own certificates in a directory of this name, beside the one file that rutter creates.
const TLS: &str = "tls";
const OWN_IN_TLS: &str = "node.json";

/// The bit of a directory that several users share.
const STICKY: u32 = 0o1000;

static IS_EXPOSED: AtomicBool = AtomicBool::new(false);
static EXPOSURE: Reporter = Reporter::immediate();

/// Creates the directory or restricts its modes. Modes that cannot be changed are only a warning.
pub fn prepare(data: &Path) -> io::Result<()> {
    files::create_directory(data)?;

    if let Err(error) = restrict_own_files(data) {
        warn!(directory = %data.display(), %error, "other users may be able to read the data directory; check its owner and modes");

        let detail = format!("other users may be able to read {}: {error}", data.display());
        let remedy = "make the agent's user the owner of that directory and of all files in it";
        EXPOSURE.set([FindingKind::SecretExposed.finding(detail).with_remedy(remedy)]);
        IS_EXPOSED.store(true, Ordering::Relaxed);
    }
    Ok(())
}

/// Tries again if [`prepare`] could not restrict the modes, and ends its finding on success.
pub fn retry_if_exposed(data: &Path) {
    if IS_EXPOSED.load(Ordering::Relaxed)
        && tokio::task::block_in_place(|| restrict_own_files(data)).is_ok()
    {
        IS_EXPOSED.store(false, Ordering::Relaxed);
        EXPOSURE.clear();
    }
}

fn own_entries(data: &Path) -> impl Iterator<Item = &'static str> {
    OWN.split(' ').chain([issued::FILE]).filter(|name| data.join(name).exists())
}

fn is_listed(name: &str, own: &str) -> bool {
    own.split(' ').any(|own| own == name)
}

/// Whether a process that ended in a write has left this file. It may contain secrets, like the finished one.
fn is_draft(name: &str, own: &str) -> bool {
    let final_name = name.strip_suffix(".new").or_else(|| name.strip_suffix(".tmp"));

    Draft::is_unique_name(name) || final_name.is_some_and(|name| is_listed(name, own))
}

/// The drafts in a part of the data directory, as paths relative to `data`.
fn drafts_in(data: &Path, part: &str, own: &str) -> Vec<PathBuf> {
    // The directory may be missing, or be the operator's and closed to the agent.
    let entries = fs::read_dir(data.join(part)).into_iter().flatten().flatten();
    let names = entries.map(|entry| entry.file_name());
    let drafts = names.filter(|name| is_draft(&name.to_string_lossy(), own));

    drafts.map(|name| Path::new(part).join(name)).collect()
}

/// Whether a node has left anything in this directory.
pub fn has_data(data: &Path) -> bool {
    own_entries(data).next().is_some()
}

/// Moves a stopped node's data into another directory of the same file system. Can be repeated after an interruption.
pub fn move_data(data: &Path, destination: &Path) -> io::Result<()> {
    files::create_directory(destination)?;

    // The drafts go first, because a repeated command does not take them for a node's data.
    let mut drafts = drafts_in(data, "", OWN);
    drafts.extend(drafts_in(data, TLS, OWN_IN_TLS));

    for name in drafts.into_iter().chain(own_entries(data).map(PathBuf::from)) {
        let from = data.join(&name);
        let to = destination.join(&name);

        files::create_directory(to.parent().unwrap_or(destination))?;
        fs::rename(&from, &to)?;
        files::sync_name(&to)?;
        files::sync_name(&from)?;
    }
    Ok(())
}

/// The roots of the cluster's certificate authority that a secured node has stored, as PEM.
pub fn roots(data: &Path) -> anyhow::Result<String> {
    let file = data.join(issued::FILE);
    let bytes = fs::read(&file).with_context(|| format!("cannot read {}", file.display()))?;

    if bytes.is_empty() {
        return Ok(String::new());
    }

    // The parser's error may quote the key.
    let own = serde_json::from_slice::<issued::Own>(&bytes).ok();
    Ok(own.with_context(|| format!("{} is damaged", file.display()))?.roots)
}

fn restrict_own_files(data: &Path) -> io::Result<()> {
    let tls = data.join(TLS);
    let of_tls = if tls.is_dir() { restrict(&tls, OWN_IN_TLS) } else { Ok(()) };

    // Backups are private too, but they are no sign of a node: they stay when its data is moved away.
    of_tls.and(restrict(data, &format!("{OWN} backups")))
}

fn restrict(directory: &Path, own: &str) -> io::Result<()> {
    let mut is_shared = fs::metadata(directory)?.mode() & STICKY != 0;
    let mut result = Ok(());
    for entry in fs::read_dir(directory)?.flatten() {
        let name = entry.file_name().to_string_lossy().into_owned();
        if is_listed(&name, own) || is_draft(&name, own) {
            result = result.and(files::restrict_all(&entry.path()));
        } else {
            is_shared |= entry.metadata().is_ok_and(|found| found.mode() & OF_OTHERS != 0);
        }
    }
    if is_shared {
        return result;
    }
    match files::restrict(directory) {
        // A mounted volume may belong to another user. It reveals only the names of files.
        Err(error) if error.kind() == io::ErrorKind::PermissionDenied => result,
        restricted => result.and(restricted),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::unix::fs::PermissionsExt;

    /// Each row is a path, its mode before and its mode after. Those with the owner's `x` are directories.
    #[track_caller]
    fn check(rows: &[(&str, u32, u32)]) {
        let data = tempfile::tempdir().unwrap();
        for (name, before, _) in rows {
            let path = data.path().join(name);
            match before & 0o100 {
                0 => fs::write(&path, "").unwrap(),
                _ => fs::create_dir_all(&path).unwrap(),
            }
            fs::set_permissions(path, fs::Permissions::from_mode(*before)).unwrap();
        }
        prepare(data.path()).unwrap();
        for (name, _, after) in rows {
            assert_eq!(
                data.path().join(name).metadata().unwrap().mode() & 0o1777,
                *after,
                "{name}"
            );
        }
    }

    #[test]
    fn an_existing_directory_becomes_private() {
        check(&[("", 0o755, 0o700), ("log", 0o755, 0o700), ("log/r-1.wal", 0o644, 0o600)]);
        check(&[("", 0o755, 0o700), ("tls", 0o755, 0o700), ("tls/node.json", 0o644, 0o600)]);
        check(&[("", 0o750, 0o700), ("lost+found", 0o700, 0o700), ("synced.tmp", 0o644, 0o600)]);
    }

    #[test]
    fn drafts_move_with_the_data_and_files_of_others_stay() {
        let moved = [
            "held",
            "held.new",
            "synced.tmp",
            ".rutter-00000000000000ab.new",
            "tls/node.json",
            "tls/.rutter-00000000000000cd.new",
        ];
        let kept = ["nginx.conf.new", ".nginx.conf.rutter-new", "tls/ca.pem"];

        let data = tempfile::tempdir().unwrap();
        for name in moved.iter().chain(&kept) {
            files::replace(&data.path().join(name), "").unwrap();
        }

        let destination = data.path().join("aside");
        move_data(data.path(), &destination).unwrap();

        for name in moved {
            assert!(destination.join(name).exists(), "{name}");
        }
        for name in kept {
            assert!(data.path().join(name).exists(), "{name}");
        }
    }

    #[test]
    fn files_of_others_stay_accessible() {
        check(&[("", 0o1777, 0o1777), ("held", 0o644, 0o600)]);
        check(&[("", 0o755, 0o755), ("nginx.conf", 0o644, 0o644), ("log", 0o755, 0o700)]);
        check(&[("", 0o755, 0o755), ("tls", 0o755, 0o755), ("tls/ca.pem", 0o644, 0o644)]);
    }
}
