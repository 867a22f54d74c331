//! Lets one large encoding run at a time, and keeps it from holding up the threads that also replicate the log.
//!
//! A stream encodes for itself, and does not only wait until another task has filled the cache. Under steady changes, the
//! cache could be outdated again each time the stream looks.

use crate::catalogs::Lack;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::task::block_in_place;
use tokio::time::timeout;

/// Encoding more instances than this takes too long for a thread that the log also uses.
pub(super) const MAX_SMALL: u64 = 128;

/// After this time a stream goes ahead without the permit. A stream runs only while its client reads, so a stalled client
/// could otherwise keep the permit from all others.
const MAX_WAIT: Duration = Duration::from_secs(5);

/// The permit for large encodings.
pub struct Lane(Arc<Semaphore>);

/// A stream's right to use the lane, for which it has waited. Drop it as soon as the stream has looked its resources up.
#[derive(Debug)]
pub struct Turn {
    _permit: Option<OwnedSemaphorePermit>,
}

impl Default for Lane {
    fn default() -> Lane {
        Lane(Arc::new(Semaphore::new(1)))
    }
}

impl Lane {
    /// Waits until all streams that came earlier have had their turn.
    pub async fn turn(&self) -> Turn {
        let acquired = timeout(MAX_WAIT, Arc::clone(&self.0).acquire_owned()).await;

        Turn { _permit: acquired.ok().and_then(Result::ok) }
    }

    /// Runs large work while another thread takes over this thread's tasks. Fails with [`Lack::Turn`] if the lane is in use
    /// and the caller has no turn.
    pub(super) fn run<T>(
        &self,
        turn: Option<&Turn>,
        work: impl FnOnce() -> Result<T, Lack>,
    ) -> Result<T, Lack> {
        let _permit = match turn {
            Some(_) => None,
            None => Some(self.0.try_acquire().map_err(|_| Lack::Turn)?),
        };

        block_in_place(work)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(flavor = "multi_thread", worker_threads = 1)]
    async fn only_the_holder_of_the_turn_may_encode() {
        let lane = Lane::default();
        let runs = |turn| lane.run(turn, || Ok(())).is_ok();
        assert!(runs(None));

        let turn = lane.turn().await;
        assert!(runs(Some(&turn)));
        assert!(!runs(None));
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 1)]
    async fn other_tasks_go_on_during_an_encoding() {
        let encoding = tokio::spawn(async {
            let (sender, receiver) = std::sync::mpsc::channel();
            let work = || {
                tokio::spawn(async move { sender.send(()) });
                Ok(receiver.recv_timeout(Duration::from_secs(60)))
            };

            matches!(Lane::default().run(None, work), Ok(Ok(())))
        });

        assert!(encoding.await.unwrap());
    }

    #[tokio::test(start_paused = true)]
    async fn a_turn_that_is_never_given_back_stops_no_other_stream_for_good() {
        let lane = Lane::default();
        let _stalled = lane.turn().await;

        assert!(timeout(2 * MAX_WAIT, lane.turn()).await.is_ok());
    }
}
