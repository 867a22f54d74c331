//! Makes leases vacant whose renewals have stopped, and applies `stale_after` to the rows of their sources.

use super::Runner;
use crate::leases::PERIOD;
use crate::leases::board::{Expired, Verdicts};
use catalog::{Command, ageing};
use std::time::Duration;
use tokio::time::{Instant, sleep};
use tracing::{info, warn};

/// How often the rows of stale sources are examined again. A row ages later if the other source of its task does.
const RECHECK: Duration = Duration::from_secs(10);

/// The most checks that one entry changes.
const CHANGED_AT_ONCE: usize = 256;

impl Runner {
    /// Runs both duties for ever. They are separate, so that many rows that age do not delay a takeover.
    pub(super) async fn follow_leases(&self) {
        // A request may have arrived after the last leadership of this server had ended.
        self.board.clear();

        tokio::join!(self.expire_leases(), self.age_rows());
    }

    async fn expire_leases(&self) {
        loop {
            let expired = self.board.expire(&self.access.reader.view(), Instant::now());

            for Expired { owner, vacancy } in expired {
                let holder = vacancy.holder.clone().unwrap_or_default();
                warn!(lease = %owner, %holder, "lease was not renewed, another node may take it");

                let _repeated_in_the_next_round =
                    self.write_as(owner, vec![Command::TakeLease(vacancy)]).await;
            }

            sleep(PERIOD).await;
        }
    }

    async fn age_rows(&self) {
        let mut applied = Verdicts::default();
        let mut next_recheck = Instant::now();

        loop {
            let now = Instant::now();
            let verdicts = self.board.age(&self.access.reader.view(), now);

            let is_due = verdicts != applied || !verdicts.stale.is_empty() && now >= next_recheck;
            if is_due && self.apply_verdicts(&verdicts).await.is_ok() {
                applied = verdicts;
                next_recheck = now + RECHECK;
            }

            sleep(PERIOD).await;
        }
    }

    async fn apply_verdicts(&self, verdicts: &Verdicts) -> Result<(), ()> {
        for source in verdicts.stale.iter().chain(&verdicts.fresh) {
            let is_stale = |owner: &_| verdicts.stale.contains(owner);

            // The view of a server is complete.
            let commands = ageing::corrections(&self.access.reader.view(), source, is_stale)
                .unwrap_or_default();
            if commands.is_empty() {
                continue;
            }

            for some in commands.chunks(CHANGED_AT_ONCE) {
                self.write(some.to_vec()).await?;
            }

            if is_stale(source) {
                warn!(%source, checks = commands.len(), "source was not read for its stale_after");
            } else {
                info!(%source, checks = commands.len(), "source is read again, its instances are back in use");
            }
        }

        Ok(())
    }
}
