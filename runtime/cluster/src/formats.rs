//! The format of the cluster: the newest version of the log's encoding that all its servers can
//! read. The leader appends no entry in a newer format.
//!
//! So during an upgrade no server receives what it cannot apply, and each can go back until the last one is upgraded.
//! A server that has failed still counts, because it may return with its old version.

use crate::log::all;
use crate::tags::servers;
use catalog::format::PREVIOUS_FORMAT;
use consensus::{Consensus, Status};
use gossip::Member;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering::Relaxed};
use std::sync::{Arc, OnceLock};
use tokio::sync::watch;
use tracing::{debug, warn};

/// The members, and their changes.
type Members = watch::Receiver<Arc<Vec<Member>>>;

/// Decides which entries the leader may append. Until `follow` is called, every entry is allowed.
#[derive(Default)]
pub(crate) struct ClusterFormat {
    /// The newest format that the log is known to contain. Entries up to it are allowed without
    /// looking at the servers, which is the usual case.
    used: AtomicU32,
    /// Whether this server has led without finding a server that cannot read [`PREVIOUS_FORMAT`].
    has_no_pinned_server: AtomicBool,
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
        if format <= self.used.load(Relaxed).max(PREVIOUS_FORMAT) {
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

    /// Hands the leadership to a running server of 0.3 whose `max_format` is below all that this version writes. Returns
    /// whether there is one, in which case nothing may be appended here.
    ///
    /// Our first entry would end that server, but we can follow it. A server that is down does not count, or the cluster
    /// could not write during that server's own upgrade.
    pub async fn yield_to_pinned_server(&self) -> bool {
        if self.has_no_pinned_server.load(Relaxed) {
            return false;
        }
        let Some(FollowedCluster { log, members, .. }) = self.cluster.get() else { return false };

        let status = log.status();
        let members = Arc::clone(&members.borrow());
        let pinned = servers(&members).find(|(member, tags)| {
            tags.format < PREVIOUS_FORMAT
                && member.status == gossip::Status::Alive
                && status.voters.iter().any(|voter| voter.id == tags.log)
        });
        let Some((member, tags)) = pinned else {
            self.has_no_pinned_server.store(true, Relaxed);
            return false;
        };

        warn!(
            server = member.name,
            max_format = tags.format,
            "a server cannot read what this version writes, so it must lead; remove its max_format"
        );
        if let Err(error) = log.transfer_leadership(tags.log).await {
            debug!(%error, "leadership not transferred; the next write tries again");
        }
        true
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
