//! The format of the cluster: the newest version of the log's encoding that all its servers can
//! read. The leader appends no entry in a newer format.
//!
//! So during an upgrade no server receives what it cannot apply, and each can go back until the last one is upgraded.
//! A server that has failed still counts, because it may return with its old version.

use crate::log::all;
use crate::tags::servers;
use consensus::{Consensus, Status};
use gossip::Member;
use std::sync::atomic::{AtomicU32, Ordering::Relaxed};
use std::sync::{Arc, OnceLock};
use tokio::sync::watch;

/// The members, and their changes.
type Members = watch::Receiver<Arc<Vec<Member>>>;

/// Decides which entries the leader may append. Until `follow` is called, every entry is allowed.
#[derive(Default)]
pub(crate) struct ClusterFormat {
    /// The newest format that the log is known to contain. Entries up to it are allowed without
    /// looking at the servers, which is the usual case.
    used: AtomicU32,
    cluster: OnceLock<FollowedCluster>,
}

struct FollowedCluster {
    log: Consensus,
    members: Members,
    /// The newest format that this server reads.
    own: u32,
}

impl ClusterFormat {
    /// Follows the servers of this log from now on. This server reads up to the format `own`.
    pub fn follow(&self, log: Consensus, members: Members, own: u32) {
        self.cluster.get_or_init(|| FollowedCluster { log, members, own });
    }

    /// Checks that all servers read an entry of this format. The error says what an operator has to do.
    pub fn admit(&self, format: u32) -> Result<(), String> {
        if format <= self.used.load(Relaxed) {
            return Ok(());
        }

        let Some(FollowedCluster { log, members, own }) = self.cluster.get() else { return Ok(()) };
        let status = log.status();
        let members = Arc::clone(&members.borrow());

        let used = self.used.fetch_max(status.format, Relaxed).max(status.format);
        if format <= used {
            return Ok(());
        }

        match obstacle(format, *own, &status, &members) {
            Some(why) => Err(format!("it needs format {format}, and {why}; nothing changed")),
            None => Ok(()),
        }
    }

    /// Whether every server is known to read this format.
    ///
    /// This is stricter than [`admit`](Self::admit), for writes that have a lower format to fall back on. Nobody asks for
    /// these, so they must not shut out a server of which a new leader has not heard yet.
    pub fn is_read_by_all(&self, format: u32) -> bool {
        let Some(FollowedCluster { log, members, own }) = self.cluster.get() else { return true };
        if format > *own {
            return false;
        }

        let status = log.status();
        if format <= status.format {
            return true;
        }

        let members = Arc::clone(&members.borrow());
        let reads = |id| servers(&members).any(|(_, tags)| tags.log == id && tags.format >= format);
        all(&status).all(|server| server.id == status.node_id || reads(server.id))
    }
}

/// Why the cluster cannot use a format yet.
///
/// A server that gossip has forgotten does not count: if it returns with an older version, it exits with an error.
fn obstacle(format: u32, own: u32, status: &Status, members: &[Member]) -> Option<String> {
    if format > own {
        return Some(format!(
            "the leader reads only up to {own}; upgrade it, or remove its max_format"
        ));
    }

    let is_other = |id: u64| id != status.node_id && all(status).any(|server| server.id == id);
    let others = servers(members).filter(|(_, tags)| is_other(tags.log));

    match others.min_by_key(|(_, tags)| tags.format) {
        Some((member, tags)) if tags.format < format => Some(format!(
            "the server {} reads only up to {}; upgrade it, or remove its max_format",
            member.name, tags.format
        )),
        None if status.voters.len() > 1 => Some(
            "the leader does not know the versions of the other servers yet; try again".to_owned(),
        ),
        _ => None,
    }
}
