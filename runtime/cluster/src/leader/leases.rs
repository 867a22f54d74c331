//! Frees the leases whose renewals have stopped. A lease entitles one node to write the rows of a
//! source, such as an orchestrator. If a source has not been read for its `stale_after`, its rows
//! are marked as stale.

use super::{CHECKS_AT_ONCE, Runner};
use crate::leases::PERIOD;
use crate::leases::board::{Ages, Expired};
use catalog::Command;
use catalog::ageing::{self, Age};
use futures_util::future::join_all;
use std::time::Duration;
use tokio::time::{Instant, sleep};
use tracing::{info, warn};

/// How often the rows of stale sources are examined again. A task that two sources report may
/// become stale later, when the second source does.
const RECHECK: Duration = Duration::from_secs(10);

impl Runner {
    /// Runs the duties for leases and sources for ever. They are separate, so that many rows that age do not delay a takeover.
    pub(super) async fn follow_leases(&self) {
        // Forget any request that arrived after this server's previous term as leader had ended.
        self.board.clear();

        tokio::join!(self.expire_leases(), self.age_rows(), self.release_confirmed());
    }

    async fn expire_leases(&self) {
        loop {
            let expired = self.board.expire(&self.access.reader.view(), Instant::now());

            // A node that dies loses all its leases at once. Concurrent writes share a sync, so that on a slow disk the last
            // takeover begins as early as the first. The pause runs meanwhile, for leases that expire a moment later.
            let vacancies = join_all(expired.into_iter().map(|lease| self.vacate(lease)));
            tokio::join!(vacancies, sleep(PERIOD));
        }
    }

    async fn vacate(&self, Expired { owner, vacancy }: Expired) {
        // `vacancy` is the write that marks the lease as vacant. It still names the last holder.
        let holder = vacancy.holder.clone().unwrap_or_default();
        warn!(lease = %owner, %holder, "lease was not renewed, another node may take it");

        // If this fails, the next round repeats it.
        let _ = self.write_as(owner, vec![Command::TakeLease(vacancy)]).await;
    }

    /// Corrects the rows whenever the age of a source changes, and periodically while any source is
    /// stale. Never returns.
    async fn age_rows(&self) {
        let mut applied = Ages::new();
        let mut next_recheck = Instant::now();

        loop {
            let now = Instant::now();
            let ages = self.board.age(&self.access.reader.view(), now);

            let is_any_stale = ages.values().any(|age| *age == Age::Stale);
            let is_due = ages != applied || is_any_stale && now >= next_recheck;
            if is_due && self.apply_ages(&ages).await.is_ok() {
                applied = ages;
                next_recheck = now + RECHECK;
            }

            sleep(PERIOD).await;
        }
    }

    /// Writes the changes of checks that the age of each source requires. Stops at the first failed
    /// write.
    async fn apply_ages(&self, ages: &Ages) -> Result<(), ()> {
        for (source, age) in ages {
            let age_of = |owner: &_| ages.get(owner).copied();

            // A server holds all rows, so this cannot fail.
            let commands =
                ageing::corrections(&self.access.reader.view(), source, age_of).unwrap_or_default();
            if commands.is_empty() {
                continue;
            }

            for batch in commands.chunks(CHECKS_AT_ONCE) {
                self.write(batch.to_vec()).await?;
            }

            if *age == Age::Stale {
                warn!(%source, checks = commands.len(), "source was not read for its stale_after");
            } else {
                info!(%source, checks = commands.len(), "source is read again, its instances are back in use");
            }
        }

        Ok(())
    }
}
