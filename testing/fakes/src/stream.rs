//! Bodies in chunks of random length, and streams of events that many clients read.

use std::sync::Mutex;
use std::time::Duration;

use bytes::Bytes;
use tokio::sync::mpsc;

use crate::faults::Fault;
use crate::http::Broken;

/// The longest chunk. Most are far shorter, so that records, lines and characters are cut.
const LONGEST_CHUNK_BITS: u32 = 14;

/// The pause between two chunks of a body that never ends.
const TRICKLE: Duration = Duration::from_millis(20);

type Chunks = mpsc::Sender<Result<Bytes, Broken>>;

/// What an idle stream sends, and how often.
#[derive(Debug, Clone)]
struct Heartbeat {
    bytes: Bytes,
    every: Duration,
}

/// The next action of a stream.
#[derive(Debug, Clone)]
enum Next {
    Bytes(Bytes),
    /// The connection ends, even within a record.
    Cut,
    /// The connection stays open, but nothing is sent any more, not even heartbeats.
    Silence,
}

/// What one client receives.
#[derive(Debug)]
pub struct Subscription {
    first: Bytes,
    rest: mpsc::UnboundedReceiver<Next>,
    heartbeat: Heartbeat,
}

/// An event stream with any number of subscribers.
#[derive(Debug)]
pub struct Hub {
    subscribers: Mutex<Vec<mpsc::UnboundedSender<Next>>>,
    heartbeat: Heartbeat,
}

impl Hub {
    /// A stream with these heartbeats.
    pub fn new(heartbeat: impl Into<Bytes>, every: Duration) -> Hub {
        Hub {
            subscribers: Mutex::default(),
            heartbeat: Heartbeat { bytes: heartbeat.into(), every },
        }
    }

    /// Adds a subscriber, which receives `first` and then everything that is sent after this call.
    pub fn subscribe(&self, first: impl Into<Bytes>) -> Subscription {
        let (sender, rest) = mpsc::unbounded_channel();
        self.subscribers.lock().expect("no holder panics").push(sender);
        Subscription { first: first.into(), rest, heartbeat: self.heartbeat.clone() }
    }

    /// How many clients are connected.
    pub fn subscribers(&self) -> usize {
        let mut all = self.subscribers.lock().expect("no holder panics");
        all.retain(|one| !one.is_closed());
        all.len()
    }

    /// Sends this to all subscribers.
    pub fn send(&self, bytes: impl Into<Bytes>) {
        self.next(Next::Bytes(bytes.into()));
    }

    /// Sends half of this record, then ends all connections.
    pub fn cut_inside(&self, record: &[u8]) {
        self.send(Bytes::copy_from_slice(&record[..record.len() / 2]));
        self.next(Next::Cut);
    }

    /// Sends nothing more, not even heartbeats, and keeps all connections open.
    pub fn fall_silent(&self) {
        self.next(Next::Silence);
    }

    fn next(&self, next: Next) {
        let mut all = self.subscribers.lock().expect("no holder panics");
        all.retain(|one| one.send(next.clone()).is_ok());
    }
}

/// Sends chunks, each of random length.
struct Cutter {
    random: fastrand::Rng,
    to: Chunks,
}

impl Cutter {
    fn new(seed: u64, to: Chunks) -> Cutter {
        Cutter { random: fastrand::Rng::with_seed(seed), to }
    }

    /// Returns false if the client has disconnected.
    async fn send(&mut self, mut bytes: Bytes) -> bool {
        while !bytes.is_empty() {
            let most = 1 << self.random.u32(0..=LONGEST_CHUNK_BITS);
            let chunk = bytes.split_to(self.random.usize(1..=most).min(bytes.len()));
            if self.to.send(Ok(chunk)).await.is_err() {
                return false;
            }
            // The server sends its buffer when there is nothing more to add.
            tokio::task::yield_now().await;
        }
        true
    }
}

/// Sends a body, with the effect of its fault. `fault` returns the present one.
pub(crate) async fn send_all(
    body: Bytes,
    fault: impl Fn() -> Option<Fault>,
    seed: u64,
    to: Chunks,
) {
    let mut cutter = Cutter::new(seed, to);
    let first = fault();
    let end = match first {
        Some(Fault::Cut { after } | Fault::Stall { after }) => after.min(body.len()),
        _ => body.len(),
    };
    if !cutter.send(body.slice(..end)).await {
        return;
    }
    match first {
        Some(Fault::Cut { .. }) => drop(cutter.to.send(Err(Broken)).await),
        Some(Fault::Stall { .. }) => cutter.to.closed().await,
        Some(Fault::Endless) => {
            while fault() == first && cutter.send(Bytes::from_static(&[b' '; 64])).await {
                tokio::time::sleep(TRICKLE).await;
            }
            drop(cutter.to.send(Err(Broken)).await);
        }
        _ => {}
    }
}

/// Sends a stream until its client disconnects.
pub(crate) async fn send_stream(mut events: Subscription, seed: u64, to: Chunks) {
    let mut cutter = Cutter::new(seed, to);
    let heartbeat = events.heartbeat;
    let mut open = cutter.send(events.first).await;
    while open {
        let next = tokio::select! {
            next = events.rest.recv() => next.unwrap_or(Next::Cut),
            () = tokio::time::sleep(heartbeat.every) => Next::Bytes(heartbeat.bytes.clone()),
            () = cutter.to.closed() => return,
        };
        open = match next {
            Next::Bytes(bytes) => cutter.send(bytes).await,
            Next::Silence => {
                cutter.to.closed().await;
                false
            }
            Next::Cut => {
                let _ = cutter.to.send(Err(Broken)).await;
                false
            }
        };
    }
}
