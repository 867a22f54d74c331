//! The simulated network: loses, repeats, delays and so reorders messages, and cuts connections in one
//! or both directions.

use algorithms::sync::lock;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::io;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::BoxFuture;

use super::Random;
use super::runtime::{sleep, spawn};
use crate::handle::{Consensus, Server};
use crate::network::Transport;

/// The kind of the messages between [`Consensus`] handles.
pub const LOG: u8 = 1;

/// The longest time that a message takes on a sound network.
const USUAL_DELAY: Duration = Duration::from_millis(2);
/// After this time, a caller gets an error for a lost message, as TCP would report.
const GIVE_UP: Duration = Duration::from_secs(10);

/// Handles a request of a kind that another server sent, and returns the response.
pub type Handler = Arc<dyn Fn(u8, Bytes) -> BoxFuture<'static, Bytes> + Send + Sync>;

/// The network between all servers. Clones refer to the same one.
#[derive(Clone)]
pub struct SimNetwork(Arc<Mutex<Held>>);

struct Held {
    random: Random,
    /// The connected servers by address, with the number of the connection.
    servers: BTreeMap<String, (u64, Handler)>,
    connections: u64,
    /// Pairs of sender and receiver.
    cut: BTreeSet<(String, String)>,
    /// One message in so many is lost, and one repeated; 0 for none.
    lossy: u64,
    longest_delay: Duration,
    lost: u64,
}

/// The connection of one server, until it crashes.
#[derive(Clone)]
pub struct Port {
    network: SimNetwork,
    address: String,
    connection: u64,
}

/// What happens to a message.
enum Fate {
    Arrives { is_repeated: bool },
    Lost,
}

impl fmt::Debug for Port {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str(&self.address)
    }
}

impl SimNetwork {
    /// A network without servers.
    pub fn new(random: Random) -> SimNetwork {
        let held = Held {
            random,
            servers: BTreeMap::new(),
            connections: 0,
            cut: BTreeSet::new(),
            lossy: 0,
            longest_delay: USUAL_DELAY,
            lost: 0,
        };
        SimNetwork(Arc::new(Mutex::new(held)))
    }

    fn held(&self) -> MutexGuard<'_, Held> {
        lock(&self.0)
    }

    /// The connection of a server that is about to start. It receives messages after
    /// [`Port::listen`].
    pub fn port(&self, address: &str) -> Port {
        let mut held = self.held();
        held.connections += 1;
        let connection = held.connections;
        Port { network: self.clone(), address: address.to_owned(), connection }
    }

    /// Removes a crashed server, whose tasks may still run.
    pub fn disconnect(&self, address: &str) {
        self.held().servers.remove(address);
    }

    /// Loses all messages in one direction, until [`heal`](Self::heal).
    pub fn cut(&self, from: &str, to: &str) {
        self.held().cut.insert((from.to_owned(), to.to_owned()));
    }

    /// Loses and repeats one message in `lossy` each, and delays messages, until
    /// [`heal`](Self::heal).
    pub fn disturb(&self, lossy: u64, longest_delay: Duration) {
        let mut held = self.held();
        held.lossy = lossy;
        held.longest_delay = longest_delay;
    }

    /// Ends all faults.
    pub fn heal(&self) {
        self.held().cut.clear();
        self.disturb(0, USUAL_DELAY);
    }

    /// The number of messages that were lost.
    pub fn lost(&self) -> u64 {
        self.held().lost
    }

    /// Waits as long as a message takes.
    async fn carry(&self, from: &str, connection: u64, to: &str) -> Fate {
        let (delay, is_repeated, is_lost) = {
            let mut held = self.held();
            let lossy = held.lossy;
            let longest = held.longest_delay.as_micros() as u64;
            let delay = held.random.below(longest);
            let is_lost = lossy > 0 && held.random.one_in(lossy);
            let is_repeated = lossy > 0 && held.random.one_in(lossy);
            (Duration::from_micros(delay), is_repeated, is_lost)
        };
        sleep(delay).await;
        let mut held = self.held();
        let is_connected = held.servers.get(from).is_some_and(|(known, _)| *known == connection);
        let is_cut = held.cut.iter().any(|(sender, receiver)| sender == from && receiver == to);
        if is_lost || !is_connected || is_cut {
            held.lost += 1;
            return Fate::Lost;
        }
        Fate::Arrives { is_repeated }
    }
}

impl Port {
    /// Receives messages from now on.
    pub fn listen(&self, handler: Handler) {
        let connected = (self.connection, handler);
        self.network.held().servers.insert(self.address.clone(), connected);
    }

    /// Receives only the messages of the log.
    pub fn listen_for(&self, server: Consensus) {
        self.listen(Arc::new(move |_, request| {
            let server = server.clone();
            Box::pin(async move { server.answer(request).await })
        }));
    }

    /// Sends a request to the server at an address, and returns its response.
    ///
    /// The error is `NotConnected` only if the request was not sent.
    pub async fn send(&self, to: &str, kind: u8, request: Bytes) -> io::Result<Bytes> {
        let network = &self.network;
        let newest = network.held().connections;
        let sent = network.carry(&self.address, self.connection, to).await;
        let Fate::Arrives { is_repeated } = sent else { return give_up().await };
        let receiver = network.held().servers.get(to).cloned();
        // As with TCP, a request does not reach a process that was started after it was sent.
        let Some((connection, handler)) = receiver.filter(|(known, _)| *known <= newest) else {
            return Err(io::ErrorKind::NotConnected.into());
        };
        // Only the log's transport may do this. Of two copies of a write, one could be rejected and the other applied.
        if is_repeated && kind == LOG {
            spawn(self.clone().repeat(to.to_owned(), handler.clone(), kind, request.clone()));
        }
        let response = handler(kind, request).await;
        match network.carry(to, connection, &self.address).await {
            Fate::Arrives { .. } => Ok(response),
            Fate::Lost => give_up().await,
        }
    }

    /// Delivers a message again; its response is dropped.
    async fn repeat(self, to: String, handler: Handler, kind: u8, request: Bytes) {
        let sent = self.network.carry(&self.address, self.connection, &to).await;
        if let Fate::Arrives { .. } = sent {
            handler(kind, request).await;
        }
    }
}

async fn give_up() -> io::Result<Bytes> {
    sleep(GIVE_UP).await;
    Err(io::ErrorKind::TimedOut.into())
}

impl Transport for Port {
    fn call(&self, to: Server, request: Bytes) -> BoxFuture<'static, io::Result<Bytes>> {
        let port = self.clone();
        Box::pin(async move { port.send(&to.address, LOG, request).await })
    }

    fn notify(&self, to: Server, request: Bytes) {
        let call = self.call(to, request);
        spawn(async move { drop(call.await) });
    }
}
