//! Recovery from a lost majority by `raft/peers.json`, which lists the servers that are left and is put on each of them.
//!
//! The first voter in the list founds a new cluster from its data. The others set their data aside and join it as new
//! servers. They cannot keep their logs: a server may have applied an entry that the new leader lacks, and could never
//! undo it.
//!
//! Source: Consul, "Disaster recovery", manual recovery using peers.json.

use model::NodeId;
use serde_json::Value;
use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};
use tracing::warn;

/// The file, and the directories that the data is moved to, within the data directory.
const FILE: &str = "raft/peers.json";
const SET_ASIDE: &str = "raft/before-recovery";

/// The files of the log, in the order in which they are moved. The identity goes last in case of a crash, because a
/// server does not start if it finds the other files without it.
const LOG_FILES: [&str; 5] = ["log", "snapshots", "synced", "removed", "identity"];

/// Why a server did not recover. It has not started; the file is still there, so the next start repeats it.
#[derive(Debug, thiserror::Error)]
#[error("cannot recover by {}: {why}", file.display())]
pub struct PeersFileError {
    file: PathBuf,
    why: String,
}

/// Performs the recovery if `peers.json` exists, and then removes the file. `address` is this server's, as `ip:port`.
pub(crate) fn recover(
    data: &Path,
    id: Option<NodeId>,
    address: &str,
    format: u32,
) -> Result<(), PeersFileError> {
    let file = data.join(FILE);
    let fail = |why: String| PeersFileError { file: file.clone(), why };

    let text = match File::open(&file).and_then(algorithms::text::read) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
        read => read.map_err(|error| fail(error.to_string()))?,
    };

    let id = id.map(|id| id.to_string()).unwrap_or_default();
    if is_first(text.as_bytes(), &id, address).map_err(fail)? {
        if lacks_catalog(data) {
            return Err(fail("this server has no data; list one with data first".to_owned()));
        }
        consensus::recover(data, format).map_err(|error| fail(error.to_string()))?;
        warn!("recovered by peers.json: this server's data is that of a new cluster");
    } else {
        let _lock = consensus::claim(data).map_err(|error| fail(error.to_string()))?;
        let directory = set_aside(data).map_err(|error| fail(error.to_string()))?;
        warn!(directory = %directory.display(), "recovered by peers.json: the data is set aside, and comes from the first server");
    }

    let removed = fs::remove_file(&file).and_then(|()| File::open(data.join("raft"))?.sync_all());
    removed.map_err(|error| fail(error.to_string()))
}

/// Whether this server has set its data aside and has not received the catalog since. It must not create a cluster.
pub(crate) fn is_rejoining(data: &Path) -> bool {
    data.join(format!("{SET_ASIDE}-1")).exists() && lacks_catalog(data)
}

/// Whether a data directory has no log, or only a part of the catalog.
pub fn lacks_catalog(data: &Path) -> bool {
    !data.join("identity").exists() || data.join("incomplete").exists()
}

/// Whether this server is the first voter of the list. An error if it is not listed.
fn is_first(text: &[u8], id: &str, address: &str) -> Result<bool, String> {
    const SHAPE: &str = r#"it must be a list like [{"id": "NODE-ID", "address": "IP:8300"}]"#;

    let list: Vec<Value> =
        serde_json::from_slice(text).map_err(|error| format!("{error}; {SHAPE}"))?;

    let field = |server: &Value, name| server[name].as_str().map(str::to_ascii_lowercase);
    // Before version 3 of its protocol, Consul listed only addresses.
    let address_of =
        |server: &Value| field(server, "address").or(server.as_str().map(str::to_owned));
    if list.iter().any(|server| address_of(server).is_none()) {
        return Err(SHAPE.to_owned());
    }

    let is_own = |server: &Value| match field(server, "id") {
        Some(listed) => listed == id,
        None => address_of(server).as_deref() == Some(address),
    };
    let own = list.iter().position(is_own).ok_or_else(|| {
        format!("it does not list this server, whose id is {id} and whose address is {address}")
    })?;

    let first = list.iter().position(|server| server["non_voter"] != true);
    Ok(own == first.ok_or("it lists no server with a vote")?)
}

/// Moves the log to a new numbered directory, and returns its path. After a crash, the next call completes the move.
fn set_aside(data: &Path) -> io::Result<PathBuf> {
    let partial = data.join(format!("{SET_ASIDE}.tmp"));
    os::files::create_directory(&partial)?;
    for name in LOG_FILES.into_iter().filter(|name| data.join(name).exists()) {
        fs::rename(data.join(name), partial.join(name))?;
    }

    let mut numbered = (1..=u32::MAX).map(|number| data.join(format!("{SET_ASIDE}-{number}")));
    let free = numbered.find(|path| !path.exists()).ok_or(io::ErrorKind::AlreadyExists)?;
    fs::rename(&partial, &free)?;

    File::open(&free)?.sync_all()?;
    File::open(data)?.sync_all()?;
    Ok(free)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[track_caller]
    fn check(text: &str, expected: Result<bool, &str>) {
        match (is_first(text.as_bytes(), "ab", "10.0.0.1:8300"), expected) {
            (Err(error), Err(expected)) => assert!(error.contains(expected), "{error}"),
            (found, expected) => assert_eq!(found.ok(), expected.ok()),
        }
    }

    #[test]
    fn the_first_listed_voter_keeps_its_data() {
        let own = r#"{"id":"AB","address":"x"}"#;
        let other = r#"{"id":"cd","address":"10.0.0.1:8300"}"#;
        check(&format!("[{own},{other}]"), Ok(true));
        check(&format!("[{other},{own}]"), Ok(false));
        check(&format!(r#"[{{"id":"cd","address":"y","non_voter":true}},{own}]"#), Ok(true));
        check(r#"["10.0.0.1:8300"]"#, Ok(true));
        check(&format!("[{other}]"), Err("does not list this server"));
        check("[]", Err("does not list this server"));
        check(r#"[{"id":"ab","address":"x","non_voter":true}]"#, Err("no server with a vote"));
        check(r#"[{"id":"ab"}]"#, Err("must be a list"));
        check("{", Err("must be a list"));
    }
}
