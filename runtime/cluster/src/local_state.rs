//! What a node remembers about its cluster, in files of the data directory.
//!
//! | file | meaning |
//! |---|---|
//! | `joinable` | other servers may join; missing in directories of programs without clusters |
//! | `incomplete` | the server has not received the whole catalog yet, and must not serve its part of it |
//! | `removed` | an operator removed this server from its cluster, and it may not join again with this data |
//! | `members` | the addresses for gossip of the last known members, a line each |
//! | `wan-members` | the servers of other datacenters, each as a line of JSON |
//! | `servers` | the name and address of a client agent, and then its last known servers in JSON, a line each |
//! | `cluster` | the ID of a client agent's cluster |
//! | `node-secret` | the secret with which a client agent gets a new certificate after its last certificate has expired |
//! | `clone` | this server is a copy of the server that the file names, and refuses to start |
//! | `left` | a client agent has left these members, and joins them again only with `-rejoin` |

use gossip::{Member, Status};
use std::fs::{self, File};
use std::io;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, Ordering};
use tracing::warn;

/// The most addresses that are remembered.
pub(crate) const MEMBERS_MAX: usize = 64;

/// The most servers of other datacenters that are remembered.
const MAX_WAN_MEMBERS: usize = 2048;

/// Access to these files. Without a data directory, nothing is written, and only the fields below are remembered.
#[derive(Debug)]
pub(crate) struct LocalState {
    data: Option<PathBuf>,
    is_joinable: AtomicBool,
    is_removed: AtomicBool,
    node_secret: OnceLock<String>,
}

impl LocalState {
    /// Must be called before the log creates its files: a new directory is joinable from the beginning.
    pub fn open(data: Option<PathBuf>) -> io::Result<LocalState> {
        let exists = |name: &str| data.as_ref().is_some_and(|data| data.join(name).exists());
        // The log creates the file `identity` at its first start.
        let is_new = !exists("identity");
        let is_joinable = exists("joinable") || is_new;
        let is_removed = exists("removed");

        let kept = LocalState {
            data,
            is_joinable: false.into(),
            is_removed: is_removed.into(),
            node_secret: OnceLock::new(),
        };
        if is_joinable {
            kept.allow_joining()?;
        }

        Ok(kept)
    }

    /// The secret of a client agent, which is made at its first use.
    pub fn node_secret(&self) -> io::Result<&str> {
        let secret = self.node_secret.get_or_init(|| match self.read("node-secret") {
            Some(stored) if !stored.is_empty() => stored,
            _ => uuid::Uuid::new_v4().to_string(),
        });

        // Written at each call, so that a secret is never used before it is stored.
        self.write("node-secret", secret.as_bytes())?;
        Ok(secret)
    }

    /// The voucher that `operator secure -prepare` has written, with which this agent may replace a lost node.
    pub fn voucher(&self) -> Option<String> {
        self.read(catalog::acl::voucher::FILE)
    }

    /// Whether this process has used the node's secret.
    pub fn has_node_secret(&self) -> bool {
        self.node_secret.get().is_some()
    }

    /// Whether other servers may join.
    pub fn is_joinable(&self) -> bool {
        self.is_joinable.load(Ordering::Relaxed)
    }

    /// Allows other servers to join from now on.
    pub fn allow_joining(&self) -> io::Result<()> {
        self.write("joinable", b"")?;
        self.is_joinable.store(true, Ordering::Relaxed);
        Ok(())
    }

    /// Returns whether the server lacks a part of the catalog. A new directory is first marked as incomplete if the
    /// server `waits` to be added to a cluster. Call this before the log creates its files, after which the directory
    /// no longer looks new.
    pub fn begin_incomplete(&self, waits: bool) -> io::Result<bool> {
        let Some(data) = &self.data else { return Ok(waits) };
        if waits && !data.join("identity").exists() {
            self.write("incomplete", b"")?;
        }

        Ok(data.join("incomplete").exists())
    }

    /// Remembers that the server has the whole catalog. If this cannot be stored, the server must catch up with a
    /// leader again after its next start.
    pub fn end_incomplete(&self) {
        let Some(data) = &self.data else { return };
        let removed = fs::remove_file(data.join("incomplete"));
        if let Err(error) = removed.and_then(|()| File::open(data)?.sync_all()) {
            warn!(%error, "the file `incomplete` was not removed");
        }
    }

    /// Whether an operator has removed this server.
    pub fn is_removed(&self) -> bool {
        self.is_removed.load(Ordering::Relaxed)
    }

    /// Remembers that an operator has removed this server.
    pub fn set_removed(&self) -> io::Result<()> {
        self.is_removed.store(true, Ordering::Relaxed);
        self.write("removed", b"")
    }

    /// The members of the last run; empty if they are not known.
    pub fn members(&self) -> Vec<SocketAddr> {
        self.addresses("members")
    }

    /// The servers of other datacenters in the last run, as failed members.
    pub fn wan_members(&self) -> Vec<Member> {
        let text = self.read("wan-members").unwrap_or_default();
        text.lines().filter_map(parse_member).take(MAX_WAN_MEMBERS).collect()
    }

    /// The servers of a client agent's last run as failed members, if the same `owner` has stored them.
    pub fn servers(&self, owner: &str) -> Vec<Member> {
        let text = self.read("servers").unwrap_or_default();
        let mut lines = text.lines();
        if lines.next() != Some(owner) {
            return Vec::new();
        }

        lines.filter_map(parse_member).take(MEMBERS_MAX).collect()
    }

    /// Remembers the servers of a client agent.
    pub fn set_servers(&self, owner: &str, servers: &[Member]) {
        let described = servers.iter().take(MEMBERS_MAX).map(describe_member);
        let lines = std::iter::once(owner.to_owned()).chain(described);

        self.set_lines("servers", lines.map(|line| line + "\n"));
    }

    /// The addresses of the servers of other datacenters, if the file is from a release that stored nothing else about them.
    pub fn wan_addresses(&self) -> Vec<SocketAddr> {
        self.addresses("wan-members")
    }

    /// The cluster of a client agent.
    pub fn cluster(&self) -> Option<u128> {
        u128::from_str_radix(self.read("cluster")?.trim(), 16).ok()
    }

    /// Remembers the cluster of a client agent.
    pub fn set_cluster(&self, id: u128) {
        if let Err(error) = self.write("cluster", format!("{id:032x}\n").as_bytes()) {
            warn!(%error, "the cluster of this agent was not remembered");
        }
    }

    /// If this server was found to be a clone (its data directory is a copy), the server that keeps running instead.
    pub fn original(&self) -> Option<String> {
        self.read("clone").map(|text| text.trim().to_owned())
    }

    /// Remembers the server to which this clone has yielded. Otherwise the clone could take over while the original
    /// restarts.
    pub fn set_original(&self, server: &str) {
        if let Err(error) = self.write("clone", format!("{server}\n").as_bytes()) {
            warn!(%error, "the file `clone` was not written; do not start this server again with its data");
        }
    }

    fn read(&self, file: &str) -> Option<String> {
        fs::read_to_string(self.data.as_ref()?.join(file)).ok()
    }

    fn addresses(&self, file: &str) -> Vec<SocketAddr> {
        let text = self.read(file).unwrap_or_default();
        text.lines().filter_map(|line| line.parse().ok()).take(MEMBERS_MAX).collect()
    }

    /// Remembers that this node has left the members.
    pub fn set_left(&self) {
        if let Err(error) = self.write("left", b"") {
            warn!(%error, "the next start will join the members again");
        }
    }

    /// The members to join at the start: those of the last run, unless this node left them and does not rejoin.
    pub fn members_to_rejoin(&self, rejoins: bool) -> Vec<SocketAddr> {
        let left = self.data.as_ref().map(|data| data.join("left"));
        if let Some(left) = left
            && left.exists()
        {
            if !rejoins {
                self.set_members(&[]);
                self.set_servers("", &[]);
            }
            if let Err(error) = fs::remove_file(left) {
                warn!(%error, "the file `left` was not removed");
            }
        }

        self.members()
    }

    /// Remembers the other members. A failure is only logged: they are found by other ways, too.
    pub fn set_members(&self, members: &[SocketAddr]) {
        let lines = members.iter().take(MEMBERS_MAX).map(|address| format!("{address}\n"));
        self.set_lines("members", lines);
    }

    /// Remembers the servers of other datacenters.
    pub fn set_wan_members(&self, members: &[Member]) {
        let described = members.iter().take(MAX_WAN_MEMBERS).map(describe_member);
        self.set_lines("wan-members", described.map(|line| line + "\n"));
    }

    fn set_lines(&self, file: &str, lines: impl Iterator<Item = String>) {
        if let Err(error) = self.write(file, lines.collect::<String>().as_bytes()) {
            warn!(%error, "the members were not remembered");
        }
    }

    /// Replaces a file atomically, unless it has this content already.
    fn write(&self, name: &str, text: &[u8]) -> io::Result<()> {
        let Some(data) = &self.data else { return Ok(()) };
        if fs::read(data.join(name)).is_ok_and(|old| old == text) {
            return Ok(());
        }

        os::files::replace(&data.join(name), text)
    }
}

fn describe_member(Member { name, id, address, tags, .. }: &Member) -> String {
    serde_json::to_string(&(name, id, address, tags)).unwrap_or_default()
}

fn parse_member(line: &str) -> Option<Member> {
    let (name, id, address, tags) = serde_json::from_str(line).ok()?;
    Some(Member { name, id, address, tags, status: Status::Failed })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_new_directory_is_joinable_without_permission() {
        let directory = tempfile::tempdir().unwrap();
        let open = |name: &str| LocalState::open(Some(directory.path().join(name))).unwrap();
        assert!(open("new").is_joinable());
        fs::write(directory.path().join("new/identity"), "").unwrap();
        assert!(open("new").is_joinable(), "it was new once");
        fs::create_dir(directory.path().join("old")).unwrap();
        fs::write(directory.path().join("old/identity"), "").unwrap();
        assert!(!open("old").is_joinable());
        open("old").allow_joining().unwrap();
        assert!(open("old").is_joinable());
    }

    #[test]
    fn a_server_that_restarts_while_it_joins_is_still_incomplete() {
        let directory = tempfile::tempdir().unwrap();
        let open = || LocalState::open(Some(directory.path().to_owned())).unwrap();
        assert!(!open().begin_incomplete(false).unwrap(), "a founder has everything");
        assert!(open().begin_incomplete(true).unwrap());
        fs::write(directory.path().join("identity"), "").unwrap();
        assert!(open().begin_incomplete(true).unwrap());
        open().end_incomplete();
        assert!(!open().begin_incomplete(true).unwrap());
    }

    #[test]
    fn members_and_a_removal_are_remembered() {
        let directory = tempfile::tempdir().unwrap();
        let open = || LocalState::open(Some(directory.path().to_owned())).unwrap();
        assert!(open().members().is_empty() && !open().is_removed());
        let members = ["127.0.0.1:8301".parse().unwrap(), "[::1]:8301".parse().unwrap()];
        open().set_members(&members);
        open().set_removed().unwrap();
        assert_eq!(open().members(), members);
        assert!(open().is_removed());
        let tags = [("dc".to_owned(), "dc2\n".to_owned())].into();
        let far = [Member {
            name: "s.dc2".into(),
            id: u128::MAX,
            address: members[1],
            tags,
            status: Status::Failed,
        }];
        open().set_wan_members(&far);
        assert_eq!(open().wan_members(), far);
        fs::write(directory.path().join("wan-members"), "[::1]:8301\n").unwrap();
        assert_eq!(open().wan_addresses(), [members[1]]);
        let in_memory = LocalState::open(None).unwrap();
        in_memory.set_removed().unwrap();
        assert!(in_memory.is_removed() && in_memory.is_joinable());
    }
}
