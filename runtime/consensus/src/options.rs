//! The configuration of a server.
//!
//! The defaults are the tested values. The documentation of each limit says what happens when it is
//! reached.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use crate::network::Transport;

/// The largest entry that any configuration allows, and the largest that is accepted when reading
/// the log.
///
/// A greater length in a record is treated as corruption and not as a torn tail.
pub(crate) const MAX_ENTRY_BYTES: usize = 16 << 20;

/// The configuration of a server.
#[derive(Debug, Clone)]
pub struct Options {
    /// The data directory, which is created if it does not exist; `None` keeps everything in
    /// memory.
    pub data: Option<PathBuf>,
    /// The latest version of the state machine's formats that this program reads.
    ///
    /// The directory stores the latest version that was used in it. A program that does not read it
    /// does not start there.
    pub format: u32,
    /// Returns the version of the formats that a program needs to read this command. Called for each
    /// command before it is written.
    pub format_of: fn(&[u8]) -> u32,
    /// The address for other servers and clients as `address:port`. May change with each start.
    pub address: String,
    /// The ID of the node that runs this server. A data directory belongs to the first node that starts with it.
    pub owner: Option<u128>,
    /// What a server with an empty data directory does.
    pub origin: Origin,
    /// The connections to other servers; `None` if this is the only one.
    pub transport: Option<Arc<dyn Transport>>,
    /// How soon a failed leader is replaced.
    pub timing: Timing,
    /// Limits on entries, queues, memory and disk space.
    pub limits: Limits,
}

/// What a server with an empty data directory does.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Origin {
    /// It creates a cluster, of which it is the only server.
    Found,
    /// It waits until a server of a cluster adds it, or until
    /// [`Engine::found`](crate::Engine::found) is called. Until then it has no leader.
    Wait,
}

/// How soon a failed leader is replaced.
///
/// The other servers elect a new leader when they have heard nothing from the old leader for
/// `longest_election` plus a random time between `shortest_election` and `longest_election`.
/// Shorter times make writes possible again sooner, but a busy machine or network may then cause
/// elections without a failure.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Timing {
    /// The time between two messages of the leader while there are no writes; default 100 ms.
    pub heartbeat: Duration,
    /// The shortest random time before an election; default 250 ms. At least twice `heartbeat`.
    pub shortest_election: Duration,
    /// The longest random time before an election; default 500 ms. Greater than `shortest_election`.
    pub longest_election: Duration,
}

impl Default for Timing {
    fn default() -> Timing {
        Timing {
            heartbeat: Duration::from_millis(100),
            shortest_election: Duration::from_millis(250),
            longest_election: Duration::from_millis(500),
        }
    }
}

impl Timing {
    /// The time without contact after which the other servers may have elected another leader.
    pub(crate) fn silence(&self) -> Duration {
        self.longest_election + self.shortest_election
    }

    /// How long a leader that has lost its majority pauses its heartbeats. It then sends them for the same time.
    ///
    /// The pause leaves the other servers time for several elections.
    pub(crate) fn pause_without_quorum(&self) -> Duration {
        self.longest_election * 6
    }

    /// How long a server gives the election in which it has just voted, if a sync takes this long.
    ///
    /// The voters, the winner and its followers each sync a vote before the first heartbeat is answered. A winner that
    /// has to wait for that believes that it has lost its majority, and pauses its heartbeats once.
    pub(crate) fn election_with_syncs_of(&self, sync: Duration) -> Duration {
        let syncs = sync * 3;
        if sync < self.shortest_election {
            return syncs;
        }

        syncs + self.pause_without_quorum() + self.longest_election
    }

    /// The default times multiplied, for slow machines and networks.
    ///
    /// A heartbeat is sent only after the response to the previous heartbeat. So the heartbeat interval grows
    /// slightly faster than the election times, and the factor 10 allows round trips of a second.
    pub fn multiplied(factor: u32) -> Timing {
        let Timing { heartbeat, shortest_election, longest_election } = Timing::default();
        Timing {
            heartbeat: heartbeat * factor + heartbeat * factor.saturating_sub(1) / 5,
            shortest_election: shortest_election * factor,
            longest_election: longest_election * factor,
        }
    }
}

/// Limits on the entries, queues, memory and disk space of a server.
#[derive(Debug, Clone)]
pub struct Limits {
    /// The most bytes of a command; default 4 MiB, at most 16 MiB. Larger ones are rejected with
    /// `TooLarge`.
    pub max_entry_bytes: usize,
    /// The most proposals in progress; default 8,192. Further ones are rejected with `QueueFull`.
    /// The last eighth is reserved for urgent ones.
    pub queue_entries: usize,
    /// The most bytes of all proposals in progress; default 32 MiB, at least `max_entry_bytes`.
    /// Further ones are rejected with `QueueFull`.
    pub queue_bytes: usize,
    /// How long a proposal or read waits for a leader; default 5 s. Then it fails with `NoLeader`.
    /// With several servers also how long a proposal waits for a majority, and then fails with
    /// `Unknown`.
    pub leader_wait: Duration,
    /// The free disk space below which proposals are rejected; default 64 MiB, 0 disables the
    /// check.
    ///
    /// A snapshot frees space by allowing the log to be purged, so it is written while at least
    /// half of this space stays free. If a snapshot needs more than the other half and something
    /// else fills the disk, an operator must free space. A lower value uses more of the disk.
    pub disk_reserve_bytes: u64,
    /// The size of the log after which a snapshot is taken, unless a quarter of the last snapshot
    /// is more; default 16 MiB.
    ///
    /// A lower value makes restarts faster and uses less disk space, but writes more. Each entry
    /// counts its bytes and another 256 for framing and memory.
    pub snapshot_log_bytes: u64,
    /// The size at which a new log file is started; default 2 MiB.
    ///
    /// The entries of the latest file are kept in memory, so a higher value needs more memory and a
    /// lower one more files.
    pub chunk_bytes: usize,
    /// The most bytes of older entries that are cached in memory; default 1 MiB.
    pub cache_bytes: usize,
    /// The most commands in one call of the state machine; default 1,024.
    pub apply_entries: usize,
    /// The most bytes of commands in one call of the state machine; default 4 MiB.
    pub apply_bytes: usize,
}

impl Default for Limits {
    fn default() -> Limits {
        Limits {
            max_entry_bytes: 4 << 20,
            queue_entries: 8192,
            queue_bytes: 32 << 20,
            leader_wait: Duration::from_secs(5),
            disk_reserve_bytes: 64 << 20,
            snapshot_log_bytes: 16 << 20,
            chunk_bytes: 2 << 20,
            cache_bytes: 1 << 20,
            apply_entries: 1024,
            apply_bytes: 4 << 20,
        }
    }
}
