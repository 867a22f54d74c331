//! Clients that write and read at all servers, and report what they see to the invariants.
//!
//! Some keys are created once, which shows lost and repeated writes. A few others are written, swapped and
//! read by all clients.

use super::invariants::{Fate, Invariants, Op, Response};
use super::server::Server;
use catalog::{Command, KvCondition, KvRowKey, KvWrite, Outcome, Reply, View};
use consensus::sim::{Random, Running, note, sleep, spawn, within};
use model::{Author, Index, KvKey, Owner, Tenant};
use rutter_core::{Committed, Consistency, Proposal, ReadError, WriteError};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;

/// The longest time that a request may take, whatever fails.
const LIMIT: Duration = Duration::from_secs(30);

/// A client, which sends one request at a time.
pub(super) struct Client {
    pub number: u64,
    /// After this time it cancels a request. Without such clients, all would wait while a server fails.
    pub timeout: Option<Duration>,
    pub random: Random,
    pub running: Running<Server>,
    pub invariants: Invariants,
    pub stop: Arc<AtomicBool>,
    /// The value and index that this client last saw of each key.
    pub seen: BTreeMap<u64, (Option<u64>, u64)>,
    pub requests: u64,
}

/// The result of a write, as far as the client knows it.
enum Written {
    Done(Committed),
    Refused,
    Unknown,
}

impl Client {
    /// Sends requests until `stop`.
    pub async fn run(mut self) {
        while !self.stop.load(Relaxed) {
            sleep(Duration::from_micros(self.random.below(80_000))).await;
            let Some(server) = self.choose() else { continue };
            self.requests += 1;
            match self.random.below(10) {
                0..4 => self.create(&server).await,
                4..6 => self.write(&server).await,
                6..9 => self.read(&server).await,
                _ => self.read_stale(&server),
            }
        }
    }

    fn choose(&mut self) -> Option<Server> {
        let running = self.running.lock().unwrap();
        let server = running[self.random.below(running.len() as u64) as usize].clone();
        server.filter(|server| server.is_ready())
    }

    /// A value that no other request writes.
    fn value(&self) -> u64 {
        self.number << 32 | self.requests
    }

    async fn create(&mut self, server: &Server) {
        let key = format!("new/{}/{}", self.number, self.requests);
        // Until it is known, it may have been written.
        self.invariants.nothing_lost.record(key.clone(), Fate::Unknown);
        let written = self.propose(server, &key, KvCondition::Unchanged(Index(0))).await;
        let fate = match written {
            Written::Done(committed) => {
                self.invariants.applied_once.check(&key, &committed);
                self.read_elsewhere(committed.index.0);
                Fate::Written(committed.index.0)
            }
            Written::Refused => Fate::Refused,
            Written::Unknown => Fate::Unknown,
        };
        self.invariants.nothing_lost.record(key, fate);
    }

    /// Has another client read at any server, directly after a write.
    fn read_elsewhere(&mut self, written: u64) {
        let Some(server) = self.choose() else { return };
        let invariant = self.invariants.reads_are_current.clone();
        spawn(async move {
            let read = server.access.reader.current(Consistency::Consistent).await;
            if let Ok(view) = read
                && server.is_on()
            {
                invariant.check(server.nth, &view, written);
            }
        });
    }

    /// Writes a common key, mostly under the condition that it did not change.
    async fn write(&mut self, server: &Server) {
        let key = self.invariants.linearizable.key();
        let new = self.value();
        let (old, index) = self.seen.get(&key).copied().unwrap_or_default();
        let (op, condition) = match self.random.one_in(3) {
            true => (Op::Write(new), KvCondition::Always),
            false => (Op::Swap(old, new), KvCondition::Unchanged(Index(index))),
        };
        let history = self.invariants.linearizable.clone();
        let number = history.begin(key, op);
        match self.propose(server, &name(key), condition).await {
            Written::Done(committed) => {
                let did = committed.outcome == Outcome::Done(vec![Reply::Done]);
                history.end(key, number, Response::Did(did));
            }
            Written::Refused => history.refuse(key, number),
            Written::Unknown => {}
        }
    }

    /// Reads a common key from a view that must be up to date.
    async fn read(&mut self, server: &Server) {
        let key = self.invariants.linearizable.key();
        let consistency = match self.random.one_in(2) {
            true => Consistency::Consistent,
            false => Consistency::Default,
        };
        let number = self.invariants.linearizable.begin(key, Op::Read);
        let read =
            within(self.timeout.unwrap_or(LIMIT), server.access.reader.current(consistency)).await;
        let Some(view) = self.in_time("a read", server, read) else { return };
        let Ok(view) = view.inspect_err(|error| self.expect_no_leader(error)) else { return };
        let (value, index) = self.observe(server, &view, key);
        self.invariants.linearizable.end(key, number, Response::Value(value));
        self.seen.insert(key, (value, index));
    }

    fn expect_no_leader(&self, error: &ReadError) {
        let is_known = matches!(error, ReadError::NoLeader | ReadError::Stopped);
        self.invariants.violations.check(is_known, || format!("a read failed: {error}"));
    }

    /// Reads a key from the newest view of a server, which may be old.
    fn read_stale(&mut self, server: &Server) {
        let key = self.invariants.linearizable.key();
        let seen = self.observe(server, &server.access.reader.view(), key);
        self.seen.insert(key, seen);
    }

    /// The value and index of a common key.
    fn observe(&self, server: &Server, view: &View, key: u64) -> (Option<u64>, u64) {
        self.invariants.index_never_falls.check(server.nth, view.index().0);
        let row = view.kv(&KvRowKey::new(Tenant::DEFAULT, name(key).as_bytes()));
        let row = row.ok().and_then(|row| row.value);
        let value = |bytes: &[u8]| u64::from_be_bytes(bytes.try_into().expect("eight bytes"));
        row.map_or((None, 0), |row| (Some(value(&row.claim.value)), row.modified.0))
    }

    /// Writes a value that is unique. The result is unknown if the server crashed meanwhile.
    async fn propose(&self, server: &Server, key: &str, condition: KvCondition) -> Written {
        let proposal = put(key, self.value(), condition);
        let written =
            within(self.timeout.unwrap_or(LIMIT), server.access.writer.propose(proposal)).await;
        let written = self.in_time("a write", server, written);
        note(|| format!("client {} writes {key} at {}: {written:?}", self.number, server.nth));
        match written {
            Some(Ok(committed)) => Written::Done(committed),
            Some(Err(WriteError::Unknown(_))) | None => Written::Unknown,
            Some(Err(_)) => Written::Refused,
        }
    }

    /// The response, unless the server crashed before it was sent.
    fn in_time<T>(&self, what: &str, server: &Server, response: Option<T>) -> Option<T> {
        if !server.is_on() {
            return None;
        }
        self.invariants.violations.check(response.is_some() || self.timeout.is_some(), || {
            format!("{what} at server {} has no response after {LIMIT:?}", server.nth)
        });
        response
    }
}

pub(super) fn put(key: &str, value: u64, condition: KvCondition) -> Proposal {
    let key = KvKey::new(key.as_bytes());
    let value = Arc::from(value.to_be_bytes());
    let commands = vec![Command::KvPut(KvWrite { key, value, flags: 0, condition })];
    Proposal::explicit(Author::default(), Owner::http(), commands)
}

/// Writes a key while nothing fails.
pub(super) async fn write_last(server: &Server) -> Result<Committed, WriteError> {
    server.access.writer.propose(put("last", 0, KvCondition::Always)).await
}

fn name(key: u64) -> String {
    format!("common/{key}")
}
