//! Follows how the requests of routes end, and ejects the instances that fail them (decision 0106).
//!
//! This file is the task that asks HAProxy. All other parts are pure.
//!
//! | module | job |
//! |---|---|
//! | `failures` | reads the line of a failed request |
//! | `meter` | turns the counters of a worker into what has happened since the last reading |
//! | `layout` | finds the route and the lane for a value of the map |
//! | `ledger` | keeps the figures of each route and instance |
//! | `ejection`, `ejected` | decide which servers of a lane are avoided, and let them drain |
//! | `books` | passes each reading through all of these |

mod books;
mod ejected;
mod ejection;
mod failures;
mod layout;
mod ledger;
mod meter;

pub use books::Books;
pub use ejected::Ejected;

use crate::render::traffic::{RING, TABLE};
use crate::routes::Stored;
use crate::runtime::Socket;
use crate::sink::statistics;
use algorithms::sync::lock;
use failures::FailedRequest;
use meter::Worker;
use std::io;
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::io::{AsyncBufReadExt, BufReader, Split};
use tokio::net::UnixStream;
use tokio::sync::watch;
use tokio::time::{Instant, sleep_until};
use tokio_util::task::AbortOnDropHandle;
use tracing::debug;

/// The pause between two readings: usually, when something may be wrong, and when each moment costs requests.
const USUAL_PAUSE: Duration = Duration::from_secs(1);
const SHORT_PAUSE: Duration = Duration::from_millis(250);
const SHORTEST_PAUSE: Duration = Duration::from_millis(50);

/// A pause is at least this many times as long as the reading before it, up to five times its own length.
const PAUSE_FACTOR: u32 = 30;

/// So many failures since the last reading are no noise.
const URGENT_FAILURES: usize = 3;

/// With so many, the next reading does not wait at all.
const MAX_PENDING_FAILURES: usize = 20_000;

/// For more lanes than these, one command asks for all servers.
const MAX_SINGLE_LANES: usize = 32;

/// The handle of the task, which ends with it.
pub struct Observer {
    /// The servers that are to be avoided.
    pub ejected: watch::Receiver<Ejected>,
    situation: watch::Sender<Situation>,
    _task: AbortOnDropHandle<()>,
}

/// What the sink tells the task.
#[derive(Clone, Default)]
struct Situation {
    stored: Arc<Stored>,
    is_reloading: bool,
}

struct Task {
    socket: Socket,
    books: Arc<Mutex<Books>>,
    situation: watch::Receiver<Situation>,
    ejected: watch::Sender<Ejected>,
    /// The lines of the present worker's ring.
    ring: Option<Split<BufReader<UnixStream>>>,
    /// The failures since the last reading.
    failures: Vec<FailedRequest>,
}

impl Observer {
    pub fn start(socket: Socket, books: Arc<Mutex<Books>>) -> Observer {
        let (situation, seen_situation) = watch::channel(Situation::default());
        let (ejected, seen_ejected) = watch::channel(Ejected::default());
        let task = Task {
            socket,
            books,
            situation: seen_situation,
            ejected,
            ring: None,
            failures: Vec::new(),
        };

        Observer {
            ejected: seen_ejected,
            situation,
            _task: AbortOnDropHandle::new(tokio::spawn(task.run())),
        }
    }

    /// Tells the task which routes and lanes HAProxy has or is about to get.
    pub fn follow(&self, stored: &Arc<Stored>, is_reloading: bool) {
        self.situation.send_replace(Situation { stored: Arc::clone(stored), is_reloading });
    }
}

impl Task {
    async fn run(mut self) {
        loop {
            let began = Instant::now();
            let stored = Arc::clone(&self.situation.borrow_and_update().stored);
            lock(&self.books).follow(&stored, began.into());

            if !stored
                .backends
                .iter()
                .any(|lane| !lane.sources.is_empty() && !lane.pool.profile.is_tcp)
            {
                // A load balancer without such routes pays for no timer.
                self.ring = None;
                let _ = self.situation.changed().await;
                continue;
            }

            drop(stored);
            if let Err(error) = self.read().await {
                debug!(%error, "the traffic is not read");
                self.ring = None;
            }
            self.collect_failures(Instant::now(), began.elapsed()).await;
        }
    }

    /// Reads the counters, and judges them together with the failures.
    async fn read(&mut self) -> io::Result<()> {
        let failures = std::mem::take(&mut self.failures);
        let replies =
            self.socket.execute(&["show info".to_owned(), format!("show table {TABLE}")]).await?;
        let worker =
            Worker::parse(&replies[0]).ok_or_else(|| io::Error::other("unexpected response"))?;

        let request = lock(&self.books).begin(worker, &replies[1], failures, Instant::now().into());
        if self.ring.is_none() || request.is_new_worker {
            // The ring of a worker that was not read from its start has failures that are long past, or counted.
            let from = if request.is_new_worker && !request.is_baseline { "-w" } else { "-nw" };
            let stream = self.socket.follow(&format!("show events {RING} {from}")).await?;
            self.ring = Some(BufReader::new(stream).split(b'\n'));
        }

        let commands = if request.needs_all_servers || request.lanes.len() > MAX_SINGLE_LANES {
            vec![statistics::SERVERS.to_owned()]
        } else {
            request.lanes.iter().map(|lane| statistics::servers_of(lane)).collect()
        };
        let statistics = self.socket.execute_in(worker.pid, &commands).await?;

        let ejected = lock(&self.books).finish(request, &statistics, Instant::now().into());
        if *self.ejected.borrow() != ejected {
            self.ejected.send_replace(ejected);
        }
        Ok(())
    }

    /// Reads the ring until the next reading is due. The last has ended at `ended`, and has taken `cost`.
    async fn collect_failures(&mut self, ended: Instant, cost: Duration) {
        let attention = lock(&self.books).attention();

        while self.failures.len() < MAX_PENDING_FAILURES {
            // The counters of a worker are lost when its successor takes the socket.
            let is_reloading = self.situation.borrow_and_update().is_reloading;
            let is_failing = self.failures.len() >= URGENT_FAILURES;

            let pause =
                if is_reloading || is_failing || attention.has_trial && !self.failures.is_empty() {
                    SHORTEST_PAUSE
                } else if attention.has_trial || attention.has_watch || !self.failures.is_empty() {
                    SHORT_PAUSE
                } else {
                    USUAL_PAUSE
                };

            tokio::select! {
                biased;
                () = sleep_until(ended + (cost * PAUSE_FACTOR).clamp(pause, 5 * pause)) => return,
                Ok(()) = self.situation.changed() => {}
                line = next_line(&mut self.ring) => self.failures.extend(FailedRequest::parse(&line)),
            }
        }
    }
}

/// Waits for ever once the ring has ended. The next reading connects again.
async fn next_line(ring: &mut Option<Split<BufReader<UnixStream>>>) -> String {
    if let Some(lines) = ring
        && let Ok(Some(line)) = lines.next_segment().await
    {
        return String::from_utf8_lossy(&line).into_owned();
    }

    *ring = None;
    std::future::pending().await
}
