//! A consistent read needs the leader to confirm the newest index. Concurrent reads share one such
//! confirmation, called a *round*, which serves all reads that arrived before it began.

use super::route::{Leader, Route};
use crate::network::Kind;
use algorithms::sync::lock;
use consensus::Log;
use rutter_core::{BoxFuture, ReadError};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;
use tokio::sync::oneshot;

/// How long a round waits for the leader's response, unless four heartbeats take longer.
const ROUND_LIMIT: Duration = Duration::from_secs(2);

/// Runs one round; returns the index of the last write that was acknowledged before it.
type Confirm = dyn Fn() -> BoxFuture<'static, Result<u64, ReadError>> + Send + Sync;

/// The reads that wait for the next round. Clones share them.
#[derive(Clone)]
pub(crate) struct Rounds(Arc<Inner>);

struct Inner {
    log: Arc<dyn Log>,
    confirm: Box<Confirm>,
    waiting: Mutex<Waiting>,
}

#[derive(Default)]
struct Waiting {
    /// Whether a task runs the rounds. The round that it is waiting for does not serve the reads in
    /// `next`.
    is_running: bool,
    next: Vec<oneshot::Sender<Result<u64, ReadError>>>,
}

impl Rounds {
    /// Rounds that call `confirm`, which must not run for ever, in tasks on the log's runtime.
    pub fn new(
        log: Arc<dyn Log>,
        confirm: impl Fn() -> BoxFuture<'static, Result<u64, ReadError>> + Send + Sync + 'static,
    ) -> Rounds {
        let confirm = Box::new(confirm);
        let waiting = Mutex::default();
        Rounds(Arc::new(Inner { log, confirm, waiting }))
    }

    /// Rounds in which a majority confirms that this server leads.
    pub fn of_log(log: &Arc<dyn Log>) -> Rounds {
        let confirming = Arc::clone(log);
        Rounds::new(Arc::clone(log), move || {
            let log = Arc::clone(&confirming);
            Box::pin(async move { log.consistent().await.map_err(read_error) })
        })
    }

    /// Rounds in which the leader confirms an index, wherever it is.
    pub fn of_leader(route: &Arc<Route>) -> Rounds {
        let asking = Arc::clone(route);
        Rounds::new(Arc::clone(&route.log), move || {
            let route = Arc::clone(&asking);
            Box::pin(async move { confirm_at_leader(&route).await })
        })
    }

    /// Waits for a round that begins after this call.
    pub async fn wait(&self) -> Result<u64, ReadError> {
        let (sender, receiver) = oneshot::channel();
        if self.join(sender) {
            // In a task of its own, because the first read may be cancelled while others wait.
            self.0.log.spawn(Box::pin(self.clone().run()));
        }
        receiver.await.unwrap_or(Err(ReadError::Stopped))
    }

    /// Adds a read to the next round; returns whether the caller must start the task.
    fn join(&self, sender: oneshot::Sender<Result<u64, ReadError>>) -> bool {
        let mut waiting = self.lock();
        waiting.next.push(sender);
        !std::mem::replace(&mut waiting.is_running, true)
    }

    /// Runs one round after the other until no read waits.
    async fn run(self) {
        let _reset = ResetAfterPanic(&self);
        while let Some(senders) = self.take_waiting() {
            let result = (self.0.confirm)().await;
            for sender in senders {
                // An error means that the read was cancelled.
                let _ = sender.send(result.clone());
            }
        }
    }

    /// Takes the reads for the next round. If there are none, notes that the task ends.
    fn take_waiting(&self) -> Option<Vec<oneshot::Sender<Result<u64, ReadError>>>> {
        let mut waiting = self.lock();
        waiting.is_running = !waiting.next.is_empty();
        waiting.is_running.then(|| std::mem::take(&mut waiting.next))
    }

    /// Ignores poisoning: each change is a single step, so a panic leaves the value consistent.
    fn lock(&self) -> MutexGuard<'_, Waiting> {
        lock(&self.0.waiting)
    }
}

/// One request to the leader. Whatever its error is, the read may be repeated.
async fn confirm_at_leader(route: &Route) -> Result<u64, ReadError> {
    let Leader::There(server) = route.leader() else { return Err(ReadError::NoLeader) };

    tokio::select! {
        biased;
        done = route.call(server, Kind::Read, &[]) => {
            done.map(|done| done.index).map_err(|_| ReadError::NoLeader)
        }
        () = route.log.sleep(ROUND_LIMIT.max(route.log.heartbeat() * 4)) => Err(ReadError::NoLeader),
    }
}

pub(crate) fn read_error(error: consensus::ReadError) -> ReadError {
    match error {
        consensus::ReadError::NoLeader => ReadError::NoLeader,
        consensus::ReadError::Stopped => ReadError::Stopped,
    }
}

/// If a round panics, fails all waiting reads, and lets the next read start a new task.
struct ResetAfterPanic<'r>(&'r Rounds);

impl Drop for ResetAfterPanic<'_> {
    fn drop(&mut self) {
        if std::thread::panicking() {
            *self.0.lock() = Waiting::default();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::forward::fake::Network;
    use std::sync::atomic::{AtomicUsize, Ordering};
    use tokio::sync::Semaphore;

    #[tokio::test]
    async fn reads_that_arrive_during_a_round_share_the_next() {
        // A round ends when the test adds a permit.
        let began = Arc::new(AtomicUsize::new(0));
        let permits = Arc::new(Semaphore::new(0));
        let network = Network::of(1);
        let counted = Arc::clone(&began);
        let awaited = Arc::clone(&permits);
        let rounds = Rounds::new(Arc::clone(network.server(0)) as Arc<dyn Log>, move || {
            counted.fetch_add(1, Ordering::SeqCst);
            let permits = Arc::clone(&awaited);
            Box::pin(async move {
                permits.acquire().await.expect("never closed").forget();
                Ok(1)
            })
        });
        let read = || {
            let rounds = rounds.clone();
            tokio::spawn(async move { rounds.wait().await })
        };
        let first = read();
        while began.load(Ordering::SeqCst) == 0 {
            tokio::task::yield_now().await;
        }
        let later: Vec<_> = (0..50).map(|_| read()).collect();
        while rounds.lock().next.len() < 50 {
            tokio::task::yield_now().await;
        }
        permits.add_permits(1);
        assert_eq!(first.await.expect("no panic"), Ok(1));
        later[0].abort();
        permits.add_permits(1);
        for read in later.into_iter().skip(1) {
            assert_eq!(read.await.expect("no panic"), Ok(1));
        }
        assert_eq!(began.load(Ordering::SeqCst), 2, "one for the first, one for all others");
        assert!(!rounds.lock().is_running);
    }
}
