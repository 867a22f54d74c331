//! Holds back a sink's position until its target uses what the sink has applied.
//!
//! The sink goes on meanwhile. Each view is confirmed at its own time, so steady changes cannot starve a wait.

use model::Index;
use rutter_core::Position;
use std::collections::BTreeMap;
use std::convert::Infallible;
use std::sync::Arc;
use tokio::time::{Instant, sleep_until};

/// A view that a sink has been given.
#[derive(Clone, Copy)]
pub(super) struct AppliedView {
    pub index: Index,
    /// When it was loaded.
    pub began: Instant,
}

pub(super) struct Settling {
    position: Arc<Position>,
    /// The newest view that takes effect at each time.
    unconfirmed: BTreeMap<Instant, AppliedView>,
}

impl Settling {
    pub fn new(position: Arc<Position>) -> Settling {
        Settling { position, unconfirmed: BTreeMap::new() }
    }

    /// Records the result of applying a view, which the target uses from `takes_effect_at` on.
    pub fn record(
        &mut self,
        view: AppliedView,
        is_complete: bool,
        takes_effect_at: Option<Instant>,
    ) {
        // An earlier success with the same view must not hide a failure.
        self.unconfirmed.retain(|_, earlier| earlier.index < view.index);
        self.confirm_due();

        match takes_effect_at {
            Some(at) if is_complete && at > Instant::now() => {
                self.position.applied(view.index, view.began, false);
                self.unconfirmed.insert(at, view);
            }
            _ => self.position.applied(view.index, view.began, is_complete),
        }
    }

    /// Advances the position as time passes. Nothing is lost if the future is dropped.
    pub async fn confirm_when_due(&mut self) -> Infallible {
        while let Some(at) = self.unconfirmed.keys().next() {
            sleep_until(*at).await;
            self.confirm_due();
        }
        std::future::pending().await
    }

    fn confirm_due(&mut self) {
        while let Some(entry) = self.unconfirmed.first_entry()
            && *entry.key() <= Instant::now()
        {
            let view = entry.remove();
            self.position.applied(view.index, view.began, true);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::Duration;

    const NEWEST: Index = Index(100);

    fn record(settling: &mut Settling, index: u64, is_complete: bool, seconds: u64) {
        let began = Instant::now();
        let at = began + Duration::from_secs(seconds);

        settling.record(AppliedView { index: Index(index), began }, is_complete, Some(at));
    }

    async fn index_after(settling: &mut Settling, seconds: u64) -> Option<Index> {
        let _ =
            tokio::time::timeout(Duration::from_secs(seconds), settling.confirm_when_due()).await;

        settling.position.index(NEWEST)
    }

    #[tokio::test(start_paused = true)]
    async fn each_view_counts_from_its_own_time_unless_it_has_failed_since() {
        let mut settling = Settling::new(Arc::default());
        record(&mut settling, 1, true, 0);

        record(&mut settling, 5, true, 2);
        assert_eq!(index_after(&mut settling, 1).await, Some(Index(4)));

        record(&mut settling, 9, true, 3);
        assert_eq!(index_after(&mut settling, 2).await, Some(Index(5)));
        assert_eq!(index_after(&mut settling, 2).await, Some(NEWEST));

        record(&mut settling, 12, true, 1);
        record(&mut settling, 12, false, 1);
        assert_eq!(index_after(&mut settling, 2).await, Some(Index(11)));
    }
}
