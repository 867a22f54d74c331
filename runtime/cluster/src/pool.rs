//! Gives the HTTP API what it needs of gossip, and gossip what it needs of the catalog.

use crate::coordinates::convert;
use crate::tags::shown;
use catalog::Watch;
use gossip::{Gossip, Key, KeyChange, Keyring};
use model::Tenant;
use rutter_core::{
    BoxFuture, CatalogReader, GossipPool, KeyAction, KeyReport, MemberError, PoolEvent, PoolStats,
};
use std::sync::Arc;

/// Wraps this node's gossip in the interface that the HTTP API uses. A pool is a set of nodes that gossip together.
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

    fn keys(&self, change: Option<(KeyAction, &[u8])>) -> Option<BoxFuture<'_, KeyReport>> {
        let change = match change {
            None => None,
            Some((KeyAction::Install, key)) => Some(KeyChange::Install(Key::new(key)?)),
            Some((KeyAction::Use, key)) => Some(KeyChange::Use(Key::new(key)?)),
            Some((KeyAction::Remove, key)) => Some(KeyChange::Remove(Key::new(key)?)),
        };

        Some(Box::pin(async move {
            let gossip::KeyReport { members, is_sent } = self.0.manage_keys(change).await;
            let members = members.into_iter().map(|(member, keys)| {
                (shown(&member), keys.map(bytes).map_err(|error| MemberError(error.0)))
            });
            KeyReport { members: members.collect(), is_sent }
        }))
    }

    fn clocks(&self) -> BoxFuture<'_, Vec<(String, Result<i64, MemberError>)>> {
        Box::pin(async move {
            self.0
                .clocks()
                .await
                .into_iter()
                .map(|(member, ahead)| (member.name, ahead.map_err(|error| MemberError(error.0))))
                .collect()
        })
    }

    fn coordinate(&self) -> model::Coordinate {
        convert(self.0.coordinate().borrow().unwrap_or_default())
    }

    fn stats(&self) -> PoolStats {
        let gossip::Counts { event_time, unsent_events, health_score, coordinate_resets, .. } =
            self.0.counts();

        PoolStats {
            event_time,
            unsent_events,
            health_score,
            coordinate_resets,
            has_key: self.0.has_key(),
        }
    }
}

/// The keys of a keyring, the primary one first.
pub(crate) fn bytes(keyring: Keyring) -> Vec<Vec<u8>> {
    keyring.keys.iter().map(|key| key.bytes().to_vec()).collect()
}

/// A background task that tells gossip which nodes the catalog lists as excluded from the cluster.
pub(crate) async fn follow_exclusions(reader: Arc<dyn CatalogReader>, gossip: Gossip) {
    let changes = reader.subscribe(&[Watch::Acl(Tenant::DEFAULT)]);
    loop {
        gossip.exclude(reader.view().acl(Tenant::DEFAULT).shut_out());
        changes.changed().await;
    }
}
