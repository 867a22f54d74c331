//! All streams of this agent.

mod gate;
mod refusals;
mod report;

use crate::catalogs::Caller;
use crate::resources::Kind;
use crate::session::Session;
use crate::topics::{Preference, Topic, Topics};
use algorithms::sync::lock;
use catalog::Token;
use gate::{Freshness, Gate};
use model::Text;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Registry;
use refusals::Refusals;
use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::sync::{Notify, Semaphore, watch};
use tokio::time::{Instant, sleep};
use tonic::{Code, Status};
use tracing::{debug, warn};

/// The most streams that this agent serves.
const MAX_STREAMS: usize = 100_000;
/// The most resource names that all streams together may subscribe to.
const MAX_NAMES: i64 = 2_000_000;

/// How often the node checks whether it still has a leader.
const PERIOD: Duration = Duration::from_secs(1);

/// The most warnings about clients in one period.
const MAX_WARNINGS: usize = 5;

/// Why a client that is not refused gets no endpoints.
const DENIED: &str = "its token needs service:read and node:read";

/// Why a client was sent to other nodes.
const DISMISSED: &str = "it was sent away while this node had no leader";

/// The state that all streams share: the encoded resources, the list of clients, and the metrics.
pub struct Hub {
    pub topics: Topics,
    pub refusals: Refusals,
    /// Ensures that only one stream at a time asks DNS to encode a zone.
    pub encoding: Arc<Semaphore>,
    /// The key is the pointer of the `Arc`, because several streams can share a socket address.
    clients: Mutex<BTreeMap<usize, Arc<Client>>>,
    /// Decides which clients may connect while this node has no leader.
    gate: Mutex<Gate>,
    /// Changes when all connections must be closed.
    pub dismissals: watch::Sender<()>,
    /// The warnings that were logged in this period.
    warnings: Mutex<usize>,
    streams: Gauge,
    names: Gauge,
    refused: Family<[(&'static str, &'static str); 1], Counter>,
    pub responses: Counter,
    pub rejections: Counter,
}

/// The part of a stream that the hub reads for its reports to operators.
pub struct Client {
    pub address: SocketAddr,
    pub began: Instant,
    pub state: Mutex<ClientState>,
    /// Makes the stream look up all its resources again.
    pub wake: Notify,
}

pub struct ClientState {
    pub id: Text,
    pub caller: Caller,
    pub session: Session<Arc<Topic>>,
    /// What the stream waits for.
    pub problem: Option<Text>,
    /// This stream's share of the gauge `names`.
    names: i64,
}

impl Hub {
    pub fn new(topics: Topics) -> Hub {
        Hub {
            topics,
            refusals: Refusals::default(),
            encoding: Arc::new(Semaphore::new(1)),
            clients: Mutex::default(),
            gate: Mutex::default(),
            dismissals: watch::Sender::new(()),
            warnings: Mutex::default(),
            streams: Gauge::default(),
            names: Gauge::default(),
            refused: Family::default(),
            responses: Counter::default(),
            rejections: Counter::default(),
        }
    }

    pub fn register(&self, registry: &mut Registry) {
        // A series that appears only with its first event has no rate.
        for reason in ["unauthenticated", "unavailable", "too_large", "denied", "stale"] {
            self.count_refusals(reason, 0);
        }

        let own = registry.sub_registry_with_prefix("xds");
        own.register("streams", "Open streams", self.streams.clone());
        own.register("names", "Names of resources that the streams want", self.names.clone());
        own.register("responses", "Responses that were sent", self.responses.clone());
        own.register("rejections", "Responses that clients rejected", self.rejections.clone());
        own.register("refusals", "Streams that were ended or got nothing", self.refused.clone());
        own.register(
            "encodings",
            "Resources that were encoded after a change",
            self.topics.encodings.clone(),
        );
    }

    /// Applies a reload.
    pub fn reconfigure(&self, preference: Option<Preference>) {
        self.topics.reconfigure(preference);
        lock(&self.clients).values().for_each(|it| it.wake.notify_one());
    }

    /// Periodically frees unused state, and sends the clients to other nodes while this node has no leader. Never
    /// returns.
    pub async fn maintain(&self) {
        loop {
            sleep(PERIOD).await;
            *lock(&self.warnings) = 0;
            self.refusals.expire(Instant::now());
            self.topics.forget_unused_clusters();

            let reader = self.topics.catalogs.own();
            // A valid leader's lease proves that the catalog is current.
            let age = if reader.leased().is_some() { Duration::ZERO } else { reader.contact().age };
            let freshness = Freshness::of(age, self.topics.dns.max_stale());
            let addresses = || lock(&self.clients).values().map(|it| it.address.ip()).collect();
            if lock(&self.gate).update(freshness, addresses, Instant::now()) {
                self.dismiss_all(age);
            }
        }
    }

    /// Closes all connections. `age` is the time since the last contact with a leader.
    fn dismiss_all(&self, age: Duration) {
        let clients = Vec::from_iter(lock(&self.clients).values().cloned());

        // A client that finds no other node goes on calling the endpoints that it has.
        for client in &clients {
            self.refusals.add(client, &lock(&client.state), DISMISSED, Instant::now());
        }

        let streams = clients.len();
        if streams > 0 {
            self.count_refusals("stale", streams as u64);
            warn!(
                streams,
                elapsed_s = age.as_secs(),
                "no leader; xds clients are sent to other nodes"
            );
        }
        self.dismissals.send_replace(());
    }

    /// Whether a client may connect now.
    pub fn admits(&self, client: IpAddr) -> bool {
        let is_admitted = lock(&self.gate).admits(client, Instant::now());
        if !is_admitted {
            self.refusals.on_refused_connection(client);
            debug!(%client, "xds connection is refused, because this node has no leader");
        }
        is_admitted
    }

    /// Adds a stream, which must be [removed](Hub::remove).
    pub fn add(&self, address: SocketAddr, token: Option<Token>) -> Result<Arc<Client>, Status> {
        let mut clients = lock(&self.clients);
        if clients.len() >= MAX_STREAMS {
            self.count_refusals("too_large", 1);
            return Err(Status::resource_exhausted(format!(
                "this agent has {MAX_STREAMS} streams; use another"
            )));
        }

        let caller =
            Caller { token, zone: Text::EMPTY, address: address.ip(), is_java: false, turn: None };
        let state = ClientState {
            id: Text::EMPTY,
            caller,
            session: Session::default(),
            problem: None,
            names: 0,
        };
        let client = Arc::new(Client {
            address,
            began: Instant::now(),
            state: state.into(),
            wake: Notify::new(),
        });

        clients.insert(Arc::as_ptr(&client).addr(), Arc::clone(&client));
        self.streams.inc();
        Ok(client)
    }

    pub fn remove(&self, client: &Arc<Client>) {
        lock(&self.clients).remove(&Arc::as_ptr(client).addr());
        self.names.dec_by(lock(&client.state).names);
        self.streams.dec();
    }

    /// Updates the count of names after a stream has subscribed. Fails if the stream has added names beyond the limit.
    pub fn count_names(&self, state: &mut ClientState) -> Result<(), Status> {
        let names: i64 = Kind::ALL.iter().map(|kind| state.session.slots(*kind).len() as i64).sum();
        let added = names - state.names;
        state.names = names;

        // `inc_by` returns the previous value.
        let total = self.names.inc_by(added) + added;
        if total > MAX_NAMES && added > 0 {
            return Err(Status::resource_exhausted(format!(
                "the streams of this agent want {MAX_NAMES} names; use another"
            )));
        }
        Ok(())
    }

    /// Counts, remembers and logs a stream that this server ends with an error.
    pub fn on_refusal(&self, client: &Client, status: &Status) {
        let reason = match status.code() {
            Code::Unauthenticated => "unauthenticated",
            Code::ResourceExhausted => "too_large",
            _ => "unavailable",
        };
        self.count_refusals(reason, 1);

        let state = lock(&client.state);
        let is_new = self.refusals.add(client, &state, status.message(), Instant::now());
        if is_new && self.may_warn() {
            let id = state.id.as_str();
            warn!(
                client = %client.address,
                id,
                cause = status.message(),
                "xds client is refused, and keeps the endpoints that it has"
            );
        }
    }

    /// Notes that a stream gets no endpoints for a name because of its token.
    pub fn on_denial(&self, client: SocketAddr, name: &str) {
        self.count_refusals("denied", 1);
        if self.may_warn() {
            warn!(%client, name, cause = DENIED, "xds client gets no endpoints");
        }
    }

    fn count_refusals(&self, reason: &'static str, streams: u64) {
        self.refused.get_or_create(&[("reason", reason)]).inc_by(streams);
    }

    /// Counts a warning, and returns whether it is within the limit of this period.
    fn may_warn(&self) -> bool {
        let mut warnings = lock(&self.warnings);
        *warnings += 1;
        *warnings <= MAX_WARNINGS
    }
}
