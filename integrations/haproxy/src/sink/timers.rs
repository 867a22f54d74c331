//! When a deploy is attempted again: after a failure, and once something is there that the last one lacked.

use super::Block;
use crate::process::Process;
use algorithms::Backoff;
use std::time::Duration;
use tokio::time::{Instant, sleep_until};
use tracing::info;

/// The time until a reload is attempted again: first, longest.
const RETRIES: Backoff = Backoff::new(Duration::from_secs(1), Duration::from_secs(60));

/// How often it is checked whether something that the last deploy lacked is there now: first, and after it was in vain.
const CHECKS: Backoff = Backoff::new(Duration::from_secs(5), Duration::from_secs(300));

/// When a deploy may be attempted again.
pub struct Retry {
    pub next: Instant,
    delay: Backoff,
}

impl Retry {
    pub fn new() -> Retry {
        Retry { next: Instant::now(), delay: RETRIES }
    }

    pub fn postpone(&mut self) {
        self.next = Instant::now() + self.delay.step();
    }

    pub fn is_due(&self) -> bool {
        self.next <= Instant::now()
    }
}

/// When it is checked next whether something that the last deploy lacked is there.
pub struct Check {
    next: Instant,
    delay: Backoff,
}

impl Check {
    pub fn new() -> Check {
        Check { next: Instant::now() + CHECKS.peek(0), delay: CHECKS }
    }

    /// Resolves when another deploy is useful, with the reason. Can be dropped at any time.
    pub async fn outdated(&mut self, process: &Process, block: &Block) -> &'static str {
        loop {
            sleep_until(self.next).await;
            self.next = Instant::now() + self.delay.peek(0);
            let process = process.clone();
            let look = move || (process.renew_certificates(), process.outdated(), process.status());
            let Ok((renewed, outdated, status)) = tokio::task::spawn_blocking(look).await else {
                continue;
            };
            for certificate in renewed {
                info!(sink = block.name, certificate = %certificate.display(), "certificate renewed");
            }
            block
                .metrics
                .set_old_workers(status.workers.iter().filter(|worker| worker.is_old).count());
            if let Some(reason) = outdated {
                // It may be outdated again after the next deploy, for example if a port cannot be opened.
                self.delay.step();
                return reason;
            }
            self.delay = CHECKS;
        }
    }
}
