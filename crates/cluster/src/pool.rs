//! Gives the HTTP API what it needs of gossip. Nothing here depends on the log.

use crate::coordinates::convert;
use gossip::Gossip;
use seams::{BoxFuture, GossipPool, PoolEvent, PoolStats};
use std::sync::Arc;

/// The pool of which this node is a member.
pub fn pool(gossip: Gossip) -> Arc<dyn GossipPool> {
    Arc::new(Pool(gossip))
}

struct Pool(Gossip);

impl GossipPool for Pool {
    fn fire(&self, content: Vec<u8>) -> Option<u64> {
        self.0.fire(content).ok()
    }

    fn events(&self) -> BoxFuture<'_, Vec<PoolEvent>> {
        Box::pin(async move {
            let events = self.0.events().await.into_iter();
            events.map(|event| PoolEvent { time: event.time, content: event.content }).collect()
        })
    }

    fn coordinate(&self) -> model::Coordinate {
        convert(self.0.coordinate().borrow().unwrap_or_default())
    }

    fn stats(&self) -> PoolStats {
        let gossip::Counts { event_time, unsent_events, health_score, coordinate_resets, .. } =
            self.0.counts();
        PoolStats { event_time, unsent_events, health_score, coordinate_resets }
    }
}
