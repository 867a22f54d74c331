//! Ends a server's connections before a restart, without failing a request.
//!
//! Closing an idle connection races with the client's next request. So each connection gets some time for one more
//! request, whose response says `Connection: close`. Only connections that stay idle are closed unannounced.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;
use tokio_util::task::task_tracker::TaskTrackerToken;

/// How long a connection is kept for its last request.
pub(super) const LAST_REQUEST_TIME: Duration = Duration::from_secs(1);

/// How far a server is on its way to a restart. A shutdown skips all steps.
pub(super) struct Retirement {
    /// Each response reads this flag, because a token would need a lock.
    has_begun: AtomicBool,
    begun: CancellationToken,
    /// Cancelled when the server accepts no more connections.
    pub draining: CancellationToken,
    ending: CancellationToken,
    /// The connections that were accepted before the retirement, and that their clients may expect to reuse.
    reusable: TaskTracker,
}

impl Retirement {
    pub fn new(ending: &CancellationToken) -> Retirement {
        Retirement {
            has_begun: AtomicBool::new(false),
            begun: ending.child_token(),
            draining: ending.child_token(),
            ending: ending.clone(),
            reusable: TaskTracker::new(),
        }
    }

    /// Whether each response must close its connection.
    pub fn has_begun(&self) -> bool {
        self.has_begun.load(Ordering::Relaxed)
    }

    /// Counts a new connection until the result is dropped.
    pub fn track(&self) -> Option<TaskTrackerToken> {
        (!self.has_begun()).then(|| self.reusable.token())
    }

    /// Ends keep-alive, and waits until the open connections have closed or had their time for a last request.
    pub async fn begin(&self) {
        self.has_begun.store(true, Ordering::Relaxed);
        self.begun.cancel();

        self.reusable.close();
        let _ = tokio::time::timeout(LAST_REQUEST_TIME, self.reusable.wait()).await;
    }

    /// Waits until the calling connection must stop waiting for requests.
    pub async fn time_is_up(&self) {
        self.begun.cancelled().await;

        // Boxed, so that connections need no memory for the timer until then.
        let _ = Box::pin(tokio::time::timeout(LAST_REQUEST_TIME, self.ending.cancelled())).await;
    }
}
