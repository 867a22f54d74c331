//! Gives the HTTP API what it needs of gossip, and gossip what it needs of the catalog.

mod reach;

use crate::coordinates::convert;
use crate::protocol::key_bytes;
use crate::tags::shown;
use catalog::Watch;
use gossip::{Gossip, Key, KeyChange};
use model::{NodeName, Tenant};
use rutter_core::{
    BoxFuture, CatalogReader, GossipPool, KeyAction, KeyReport, MemberError, PoolEvent, PoolStats,
};
use std::sync::Arc;

/// Wraps this node's gossip in the interface that the HTTP API uses. A pool is a set of nodes that gossip together.
pub fn pool(gossip: Gossip, reader: Arc<dyn CatalogReader>, node: NodeName) -> Arc<dyn GossipPool> {
    Arc::new(Pool { gossip, reader, node })
}

struct Pool {
    gossip: Gossip,
    reader: Arc<dyn CatalogReader>,
    /// This node's name.
    node: NodeName,
}

/// Lists or changes the keys of all members. `node` is this node, which refuses a change that would lock a living node out.
pub(crate) async fn manage_keys(
    gossip: &Gossip,
    reader: &dyn CatalogReader,
    node: &str,
    change: Option<KeyChange>,
) -> gossip::KeyReport {
    if matches!(change, Some(KeyChange::Use(_) | KeyChange::Remove(_)))
        && let Err(cause) = reach::require_all(gossip, reader).await
    {
        let text = format!("{cause}; open the gossip port, and then install the key again");

        // Gossip always lists its own node.
        let members = gossip.members().borrow().clone();
        let own = members.iter().filter(|member| member.name == node);
        let refusals = own.map(|member| (member.clone(), Err(gossip::RequestError(text.clone()))));
        return gossip::KeyReport { members: refusals.collect(), is_sent: false };
    }

    gossip.manage_keys(change).await
}

impl GossipPool for Pool {
    fn fire(&self, content: Vec<u8>) -> Option<u64> {
        self.gossip.fire(content).ok()
    }

    fn events(&self) -> BoxFuture<'_, Vec<PoolEvent>> {
        Box::pin(async move {
            let events = self.gossip.events().await.into_iter();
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
            let gossip::KeyReport { members, is_sent } =
                manage_keys(&self.gossip, &*self.reader, self.node.as_str(), change).await;
            let members = members.into_iter().map(|(member, keys)| {
                (shown(&member), keys.map(key_bytes).map_err(|error| MemberError(error.0)))
            });
            KeyReport { members: members.collect(), is_sent }
        }))
    }

    fn clocks(&self) -> BoxFuture<'_, Vec<(String, Result<i64, MemberError>)>> {
        Box::pin(async move {
            self.gossip
                .clocks()
                .await
                .into_iter()
                .map(|(member, ahead)| (member.name, ahead.map_err(|error| MemberError(error.0))))
                .collect()
        })
    }

    fn coordinate(&self) -> model::Coordinate {
        convert(self.gossip.coordinate().borrow().unwrap_or_default())
    }

    fn stats(&self) -> PoolStats {
        let gossip::Counts { event_time, unsent_events, health_score, coordinate_resets, .. } =
            self.gossip.counts();

        PoolStats {
            event_time,
            unsent_events,
            health_score,
            coordinate_resets,
            has_key: self.gossip.has_key(),
        }
    }
}

/// A background task that tells gossip which nodes the catalog lists as excluded from the cluster.
pub(crate) async fn follow_exclusions(reader: Arc<dyn CatalogReader>, gossip: Gossip) {
    let changes = reader.subscribe(&[Watch::Acl(Tenant::DEFAULT)]);
    loop {
        let view = reader.view();
        let objects = view.acl(Tenant::DEFAULT);
        gossip.exclude(objects.shut_out(), objects.barred().map(|id| id.as_u128()));
        drop(view);

        changes.changed().await;
    }
}
