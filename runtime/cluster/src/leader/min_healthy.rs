//! Stores how many healthy instances each service needs, as its instances state it.

use super::Runner;
use catalog::{Watch, min_healthy};
use model::{Index, Tenant};
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// The least time between two rounds, so that a burst of registrations causes few.
const PAUSE: Duration = Duration::from_secs(1);

/// The least time between two searches for withdrawn minimums, which may read all instances.
const REMOVAL_PERIOD: Duration = Duration::from_secs(600);

/// The most services that one entry changes.
const AT_ONCE: usize = 256;

impl Runner {
    /// Follows the registrations. Never returns.
    pub(super) async fn follow_min_healthy(&self) {
        let changes = self.access.reader.subscribe(&[Watch::Services(Tenant::DEFAULT)]);
        let mut read_up_to = Index(0);
        let mut next_removal = Instant::now();

        loop {
            let view = self.access.reader.view();
            let mut commands = min_healthy::adoptions(&view, read_up_to);

            // A write can fail, and so can its condition. So statements are read again until nothing is left to write.
            let is_done = commands.is_empty();
            if is_done {
                read_up_to = view.index();
            }

            if Instant::now() >= next_removal {
                next_removal = Instant::now() + REMOVAL_PERIOD;
                commands.extend(min_healthy::removals(&view));
            }
            drop(view);

            for batch in commands.chunks(AT_ONCE) {
                let _ = self.write(batch.to_vec()).await;
            }

            sleep(PAUSE).await;
            if is_done {
                changes.changed().await;
            }
        }
    }
}
