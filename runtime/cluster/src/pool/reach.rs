//! Finds out whether this node's gossip reaches every living node.
//!
//! A change of the keyring goes only to the members that gossip lists as alive. A node behind a closed gossip port would
//! miss it, and then lose its connections to the servers too, because they are proven with the same key.

use crate::member_rows::is_alive_in_catalog;
use crate::tags::ServerTags;
use gossip::{Gossip, Status};
use model::{Folded, NodeName, Tenant};
use rutter_core::CatalogReader;
use std::collections::BTreeSet;
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// How much later than gossip the leader may declare a dead node failed.
const VERDICT_TIME: Duration = Duration::from_secs(8);
const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// Living nodes that this node's gossip misses.
#[derive(Debug, thiserror::Error)]
pub(super) enum Unreached {
    #[error("its gossip reaches no majority of the servers, although they have a leader")]
    Servers,
    #[error("its gossip does not reach {0}, which is alive")]
    Node(NodeName),
}

/// Fails if gossip keeps missing a node that the leader takes for alive.
pub(super) async fn require_all(
    gossip: &Gossip,
    reader: &dyn CatalogReader,
) -> Result<(), Unreached> {
    let deadline = Instant::now() + VERDICT_TIME;

    while let Some(unreached) = find_unreached(gossip, reader) {
        if Instant::now() >= deadline {
            return Err(unreached);
        }
        sleep(POLL_INTERVAL).await;
    }
    Ok(())
}

fn find_unreached(gossip: &Gossip, reader: &dyn CatalogReader) -> Option<Unreached> {
    // Without a leader the catalog still lists dead nodes, and a change of keys may be the repair.
    if !reader.contact().has_leader {
        return None;
    }

    let members = gossip.members().borrow().clone();
    let reached = Vec::from_iter(members.iter().filter(|member| member.status != Status::Failed));

    let servers = reached.iter().filter(|member| ServerTags::of(member).is_some()).count();
    if 2 * servers <= reader.log_position().peers {
        return Some(Unreached::Servers);
    }

    // A client agent may not have the list of nodes, and can then judge only its own gossip.
    let view = reader.view();
    let nodes = view.nodes(Tenant::DEFAULT).ok()?.value;
    let names = BTreeSet::from_iter(reached.iter().map(|member| Folded::new(&member.name)));

    let missed = nodes.iter().find(|node| {
        !names.contains(&node.name.fold()) && is_alive_in_catalog(&view, node.name.as_str())
    })?;
    Some(Unreached::Node(missed.name.clone()))
}
