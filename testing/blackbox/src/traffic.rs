//! Web servers in threads of the test, and a client that requires a response to each request.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, mpsc};
use std::thread::JoinHandle;
use std::time::Duration;

use anyhow::{Context, Result, ensure};

use crate::http::Http;
use crate::stand_in::{ANY_PORT, Background, response};
use crate::wait::until;

/// For changes that a proxy makes after a few seconds, on a busy machine.
pub const FOLLOWED: Duration = Duration::from_secs(30);

/// Enough requests to see the distribution: each of five equal servers gets several.
pub const ROUND: usize = 40;

/// A web server that returns its own name.
#[derive(Debug)]
pub struct Backend {
    /// The name.
    pub name: String,
    /// Where it listens.
    pub addr: SocketAddr,
    server: Option<Background>,
}

impl Backend {
    /// Starts it on a free port.
    pub fn start(name: &str) -> Result<Backend> {
        Backend::start_at(name, ANY_PORT)
    }

    /// Starts it at this address.
    pub fn start_at(name: &str, addr: SocketAddr) -> Result<Backend> {
        let answer = response("200 OK", name);
        let server = Background::answering(addr, move |_| answer.clone())?;

        Ok(Backend { name: name.to_owned(), addr: server.addr, server: Some(server) })
    }

    /// Ends it as a crash would: its port then refuses connections.
    pub fn die(&mut self) {
        self.server = None;
    }
}

impl AsRef<str> for Backend {
    fn as_ref(&self) -> &str {
        &self.name
    }
}

/// A client that sends one request after another, each with a time limit.
#[derive(Debug)]
pub struct Traffic {
    seen: Arc<Mutex<Vec<Result<String, String>>>>,
    /// Held during each request.
    sending: Arc<Mutex<()>>,
    stop: Option<mpsc::Sender<()>>,
    thread: Option<JoinHandle<()>>,
}

impl Traffic {
    /// Sends requests to this address until it is dropped.
    pub fn start(proxy: SocketAddr) -> Traffic {
        Traffic::to_host(proxy, &proxy.to_string())
    }

    /// Sends requests for a host name to this address until it is dropped.
    pub fn to_host(proxy: SocketAddr, host: &str) -> Traffic {
        let mut http = Http::new(proxy).host(host).timeout(Duration::from_secs(20));
        let (stop, stopped) = mpsc::channel();
        let seen = Arc::new(Mutex::new(Vec::new()));
        let sending = Arc::new(Mutex::new(()));
        let book = seen.clone();
        let turn = sending.clone();
        let send_requests = move || {
            // The end is noticed during the pause between two requests.
            let pause = Duration::from_millis(2);
            while stopped.recv_timeout(pause) == Err(mpsc::RecvTimeoutError::Timeout) {
                let _turn = turn.lock().expect("no thread panics while it holds this");
                let answer = http.get("/").and_then(|answer| answer.expect_status(200));
                let answer = answer.map(|a| a.text()).map_err(|error| format!("{error:#}"));
                book.lock().expect("no thread panics while it holds this").push(answer);
            }
        };
        Traffic { seen, sending, stop: Some(stop), thread: Some(std::thread::spawn(send_requests)) }
    }

    /// Ends a backend between two requests. A request that it had accepted would be lost with any proxy.
    pub fn loses(&self, backend: &mut Backend) {
        let _turn = self.sending.lock().expect("no thread panics while it holds this");
        backend.die();
    }

    /// How often each backend responded since this request. Returns the first failure, if there was one.
    pub fn served(&self, since: usize) -> Result<BTreeMap<String, usize>> {
        let seen = self.seen.lock().expect("no thread panics while it holds this");
        let mut served = BTreeMap::new();
        for (n, answer) in seen.iter().enumerate() {
            let name = answer.as_ref().map_err(|error| anyhow::anyhow!("request {n}: {error}"))?;
            if n >= since {
                *served.entry(name.clone()).or_default() += 1;
            }
        }
        Ok(served)
    }

    /// The number of requests so far.
    pub fn count(&self) -> usize {
        self.seen.lock().expect("no thread panics while it holds this").len()
    }

    /// Waits for so many more requests, and returns which backends responded.
    pub fn round(&self, requests: usize) -> Result<BTreeMap<String, usize>> {
        let began = self.count();
        until("more requests", FOLLOWED, || {
            let count = self.count();
            ensure!(count >= began + requests, "{count} since {began}");
            Ok(())
        })?;
        self.served(began)
    }

    /// Waits until exactly these backends respond.
    pub fn comes_to<B: AsRef<str>>(&self, expected: &[B]) -> Result<()> {
        let expected: BTreeSet<&str> = expected.iter().map(AsRef::as_ref).collect();
        until(&format!("traffic to {expected:?}"), FOLLOWED, || {
            // A failed request ends the wait.
            let served = match self.round(ROUND) {
                Ok(served) => served,
                Err(failed) => return Ok(Err(failed)),
            };
            let names: BTreeSet<&str> = served.keys().map(String::as_str).collect();
            ensure!(names == expected, "{served:?}");
            Ok(Ok(()))
        })?
    }

    /// Requires that no request has failed since the start.
    pub fn unharmed(&self, after: &str) -> Result<()> {
        self.served(0).map(drop).with_context(|| format!("after {after}"))
    }
}

impl Drop for Traffic {
    fn drop(&mut self) {
        drop(self.stop.take());
        if let Some(thread) = self.thread.take() {
            let _ = thread.join();
        }
    }
}
