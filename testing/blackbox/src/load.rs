//! A load of writes that records which writes were acknowledged and which may have been applied.
//!
//! Only one client writes each item, one write after another. So after a restart an item must have the state of its
//! last acknowledged write, or of a later write whose outcome is unknown. Anything else is a data loss.

mod clients;
mod expected;
mod verify;

pub use verify::Verified;

use std::net::SocketAddr;
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicUsize, Ordering};

use anyhow::Result;

use crate::history::Histories;
use crate::http::Http;
use crate::rng::Rng;
use expected::Expected;

/// The expected state of one cluster, kept over any number of kills.
#[derive(Debug, Default)]
pub struct Load {
    ledger: Expected<String>,
    blobs: Expected<String>,
    sessions: Expected<bool>,
    nodes: Expected<u32>,
    services: Expected<u32>,
    histories: Histories,
    /// Ids of the two sessions that compete for locks.
    rivals: Mutex<Vec<String>>,
    numbers: AtomicU32,
    acknowledged: AtomicUsize,
    refused: Mutex<Vec<String>>,
}

/// What a client does repeatedly.
type Work = fn(&mut Client) -> Result<()>;

/// One client of the load.
struct Client<'a> {
    load: &'a Load,
    number: usize,
    http: Http,
    rng: Rng,
    over: &'a AtomicBool,
}

impl Load {
    /// A number that was never returned before.
    fn number(&self) -> u32 {
        self.numbers.fetch_add(1, Ordering::SeqCst) + 1
    }

    /// The number of writes acknowledged so far.
    pub fn acknowledged(&self) -> usize {
        self.acknowledged.load(Ordering::SeqCst)
    }

    /// Responses other than 200 since the last call, for the report.
    pub fn take_refused(&self) -> Vec<String> {
        std::mem::take(&mut *self.refused.lock().expect("no thread panics while it holds this"))
    }

    /// Creates the sessions that compete for locks, unless they exist.
    pub fn prepare(&self, addr: SocketAddr) -> Result<()> {
        let mut rivals = self.rivals.lock().expect("no thread panics while it holds this");
        while rivals.len() < 2 {
            let body = r#"{"LockDelay":"0s","Name":"fighter","NodeChecks":[]}"#;
            let made = Http::new(addr).put_ok("/v1/session/create", body)?.json()?;
            rivals.push(made["ID"].as_str().unwrap_or_default().to_owned());
        }
        Ok(())
    }

    /// Writes with all clients until `wait` returns or the server has gone. `wait` runs on the caller's thread. A heavy
    /// load has large values, so that log files are rotated and snapshots are taken.
    ///
    /// The clients are distributed over the servers; services are registered with the first one's agent.
    pub fn storm(
        &self,
        servers: &[SocketAddr],
        seed: u64,
        heavy: bool,
        wait: impl FnOnce() -> Result<()>,
    ) -> Result<()> {
        let over = AtomicBool::new(false);
        let several: Work = if heavy { clients::blobs } else { clients::compete };
        let works: [Work; 9] = [
            clients::services,
            several,
            several,
            several,
            several,
            clients::blobs,
            clients::ledger,
            clients::sessions,
            clients::nodes,
        ];
        std::thread::scope(|scope| {
            for (n, work) in works.into_iter().enumerate() {
                let rng = Rng::new(seed.wrapping_add(n as u64 * 7919));
                let http = Http::new(servers[n % servers.len()]);
                let mut client = Client { load: self, number: n, http, rng, over: &over };
                scope.spawn(move || {
                    while !client.over.load(Ordering::SeqCst) && work(&mut client).is_ok() {}
                });
            }
            let waited = wait();
            over.store(true, Ordering::SeqCst);
            waited
        })
    }
}
