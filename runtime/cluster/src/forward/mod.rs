//! Requests that only the leader can execute, from any server: writes, confirmations of reads, and
//! renewals of sessions and leases.
//!
//! The server that got a request from its client keeps it until it has the result: it repeats the request if
//! the leader changes or the response is lost, and waits until its own view contains what was written.
//! Repetitions are harmless: a write carries a key by which a duplicate is recognized (invariant 6 in `docs/invariants.md`),
//! and the other requests change nothing in the log.
//!
//! | to find | look in |
//! |---|---|
//! | who leads, and how long a request waits for that | `route` |
//! | what the leader does | `leading` |
//! | the reads that share a confirmation | `rounds` |
//! | renewals of sessions and leases | `renewals`; writes are in `writer`, reads in `reader` |

pub(crate) mod leading;
mod renewals;
mod results;
pub(crate) mod rounds;
pub(crate) mod route;

use crate::in_flight::InFlight;
use crate::leader::sessions::SessionTimers;
use crate::leases::{BoardAccess, Leases};
use crate::log::Log;
use crate::machine::Published;
use crate::metrics::Metrics;
use crate::network::Messenger;
use crate::reader::ServerReader;
use crate::writer::Writer;
use leading::Leading;
use model::NodeName;
use renewals::Renewals;
use rounds::Rounds;
use route::Route;
use rutter_core::CatalogAccess;
use std::sync::Arc;
use uuid::Uuid;

/// What a server needs to read and write the catalog.
pub(crate) struct Parts {
    /// The started log.
    pub log: Arc<dyn Log>,
    /// The connections to other servers; `None` if this one is alone.
    pub messenger: Option<Arc<dyn Messenger>>,
    /// This server's ID in the log.
    pub own: u64,
    /// This server's node, under which it takes leases.
    pub node: NodeName,
    /// The views of the log's state machine.
    pub published: Arc<Published>,
    /// The entries that were proposed and not yet applied. The state machine shares this table.
    pub in_flight: Arc<InFlight>,
    /// Where the writer counts its proposals.
    pub metrics: Metrics,
    /// The most bytes of an entry.
    pub max_entry_bytes: usize,
    /// Identifies this process in the keys of its writes; random.
    pub client: Uuid,
}

/// A server that is connected to its log and the leader.
pub(crate) struct Connected {
    /// The interfaces to the catalog.
    pub access: CatalogAccess,
    /// The timers by which this server expires sessions while it leads.
    pub timers: Arc<SessionTimers>,
    /// Executes the requests of other servers.
    pub leading: Arc<Leading>,
    /// Executes the writes of client agents too.
    pub writer: Arc<Writer>,
    /// Passes the requests of client agents about leases to the leader.
    pub board: Arc<dyn BoardAccess>,
}

/// Connects the parts of a server. Starts no task.
pub(crate) fn connect(parts: Parts) -> Connected {
    let Parts { log, messenger, own, node, published, in_flight, .. } = parts;

    let timers = Arc::new(SessionTimers::default());
    let route = Arc::new(Route::new(Arc::clone(&log), messenger, own));
    let leading = Arc::new(Leading {
        stamping: Default::default(),
        succeeding: Default::default(),
        results: Default::default(),
        in_flight,
        own,
        published,
        timers: Arc::clone(&timers),
        board: Arc::default(),
        format: Default::default(),
        rounds: Rounds::of_log(&log),
        log,
    });

    let reader = ServerReader::new(&leading, Arc::clone(&route));
    let reader: Arc<dyn rutter_core::CatalogReader> = Arc::new(reader);
    let sessions = Arc::new(Renewals { leading: Arc::clone(&leading), route: Arc::clone(&route) });

    let limit = parts.max_entry_bytes;
    let writer = Writer::new(Arc::clone(&leading), route, parts.client, limit, parts.metrics);
    let writer = Arc::new(writer);

    // `Renewals` forwards the requests about leases as well as the renewals of sessions.
    let board: Arc<dyn BoardAccess> = Arc::clone(&sessions) as _;
    let leases =
        Leases::new(Arc::clone(&reader), Arc::clone(&writer) as _, Arc::clone(&board), node);
    let leases = Arc::new(leases);

    let access = CatalogAccess { reader, writer: Arc::clone(&writer) as _, sessions, leases };
    Connected { access, timers, leading, writer, board }
}

#[cfg(test)]
mod fake;
#[cfg(test)]
mod tests;
