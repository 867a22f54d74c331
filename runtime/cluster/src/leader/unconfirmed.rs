//! Keeps the instances of a source withheld when their node's failure ends while nobody reads that source, and releases
//! them later. `catalog::unconfirmed` decides which instances these are.

use super::{CHECKS_AT_ONCE, Runner};
use crate::leases::PERIOD;
use crate::leases::board::Reading;
use algorithms::sync::lock;
use catalog::unconfirmed::{self, Doubt};
use model::{NodeName, Owner};
use std::collections::BTreeMap;
use std::sync::Mutex;
use std::time::Duration;
use tokio::time::{Instant, sleep};
use tracing::info;

/// How long the instances on a node whose own agent has returned wait for their source.
///
/// This outlasts the takeover of a source. It is limited because these instances probably still run: without a limit,
/// restarting the agents during a long outage of the orchestrator would empty every service.
pub(super) const WAIT_LIMIT: Duration = Duration::from_secs(30);

/// The nodes that have unconfirmed instances, each with the time at which they began to wait.
#[derive(Debug, Default)]
pub(super) struct DoubtedNodes(Mutex<BTreeMap<NodeName, Instant>>);

impl Runner {
    /// Call this before a write that ends the failure of a node. An error means that a write has failed.
    pub(super) async fn doubt_instances_on(&self, node: &NodeName, doubt: Doubt) -> Result<(), ()> {
        let view = self.access.reader.view();
        let is_current = |source: &Owner| self.reading(source) == Reading::Whole;
        // A server holds all rows, so this cannot fail.
        let commands = unconfirmed::doubts(&view, node, doubt, is_current).unwrap_or_default();
        drop(view);

        for batch in commands.chunks(CHECKS_AT_ONCE) {
            let written = self.write(batch.to_vec()).await;

            // The node is recorded after the write, because a review that finds no check forgets it. A write that has
            // failed may still have taken effect.
            lock(&self.doubted.0).insert(node.clone(), Instant::now());
            written?;
        }

        if !commands.is_empty() {
            info!(%node, instances = commands.len(), "instances stay withheld until their source is read");
        }
        Ok(())
    }

    /// Releases instances when their source is current or their time is up. Never returns.
    pub(super) async fn release_confirmed(&self) {
        // A new leader does not know how long these nodes have waited, so they get their full time again.
        let view = self.access.reader.view();
        let inherited = unconfirmed::nodes(&view).into_iter().flatten();
        *lock(&self.doubted.0) = inherited.map(|node| (node.clone(), Instant::now())).collect();
        drop(view);

        loop {
            sleep(PERIOD).await;

            let nodes = lock(&self.doubted.0).clone();
            for (node, since) in nodes {
                // If this fails, the next round repeats it.
                let _ = self.review_node(&node, since).await;
            }
        }
    }

    async fn review_node(&self, node: &NodeName, since: Instant) -> Result<(), ()> {
        let view = self.access.reader.view();
        let has_waited = since.elapsed() >= WAIT_LIMIT;
        let is_current = |source: &Owner| match self.reading(source) {
            Reading::Whole => true,
            // A part that fails for good must not keep the instances of all other parts waiting.
            Reading::Part => has_waited,
            Reading::Nothing => false,
        };
        let review = unconfirmed::review(&view, node, has_waited, is_current).unwrap_or_default();
        drop(view);

        for batch in review.removals.chunks(CHECKS_AT_ONCE) {
            self.write(batch.to_vec()).await?;
            info!(%node, instances = batch.len(), "instances no longer wait for their source");
        }

        // If the time has changed, the node has got new checks during the review.
        let mut doubted = lock(&self.doubted.0);
        if !review.is_waiting && doubted.get(node) == Some(&since) {
            doubted.remove(node);
        }
        Ok(())
    }

    fn reading(&self, source: &Owner) -> Reading {
        self.board.reading(&self.access.reader.view(), source, Instant::now())
    }
}

#[cfg(test)]
mod tests;
