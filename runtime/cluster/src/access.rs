//! Builds the [`CatalogAccess`] of a server from its state machine, its log, and the way to the leader.
//!
//! Nothing here opens a socket or starts a task, so the simulation tests run it unchanged.

use crate::clock::Clock;
use crate::forward::leading::Leading;
use crate::forward::renewals::Renewals;
use crate::forward::rounds::Rounds;
use crate::forward::route::Route;
use crate::in_flight::InFlight;
use crate::leases::{BoardAccess, Leases};
use crate::machine::{Machine, Published};
use crate::metrics::Metrics;
use crate::network::Messenger;
use crate::reader::ServerReader;
use crate::session_timers::SessionTimers;
use crate::writer::Writer;
use catalog::Acl;
use consensus::{Consensus, Log};
use model::NodeName;
use rutter_core::{CatalogAccess, Projection, Waiters};
use std::sync::Arc;
use uuid::Uuid;

/// The state machine and everything that it notifies.
#[derive(Clone)]
pub(crate) struct Core {
    pub published: Arc<Published>,
    pub metrics: Metrics,
    in_flight: Arc<InFlight>,
}

impl Core {
    pub fn new(acl: Acl, projections: Vec<Arc<dyn Projection>>, clock: Clock) -> Core {
        let published = Published::new(acl, projections, Waiters::default());
        let published = Arc::new(Published { clock: Arc::new(clock), ..published });
        Core { published, metrics: Metrics::default(), in_flight: Arc::default() }
    }

    /// The server's clock.
    pub fn clock(&self) -> Arc<Clock> {
        Arc::clone(&self.published.clock)
    }

    /// The state machine for the log.
    pub fn machine(&self) -> Machine {
        Machine {
            published: Arc::clone(&self.published),
            in_flight: Arc::clone(&self.in_flight),
            metrics: self.metrics.clone(),
        }
    }

    /// Connects the catalog with the started log, and with other servers if there is a messenger.
    pub fn connect(
        &self,
        log: Consensus,
        messenger: Option<Arc<dyn Messenger>>,
        max_entry_bytes: usize,
        node: NodeName,
    ) -> Connected {
        connect(Parts {
            node,
            own: log.status().node_id,
            log: log.log(),
            messenger,
            published: Arc::clone(&self.published),
            in_flight: Arc::clone(&self.in_flight),
            metrics: self.metrics.clone(),
            max_entry_bytes,
            client: Uuid::new_v4(),
        })
    }
}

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
