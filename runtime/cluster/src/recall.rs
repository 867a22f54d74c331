//! Gives gossip the failed client agents back after a restart of this server.
//!
//! Gossip keeps its members in memory, and learns of failed ones only from nodes that saw them fail. After a restart of the only
//! server, or of all nodes, nobody remembers them, although the catalog still has their rows. Operators could then neither
//! see these members nor remove them with `force-leave`.

use crate::member_rows::{is_member, is_passing, is_server};
use crate::members::Members;
use crate::tags;
use catalog::{NodeKey, View, Watch};
use gossip::{Member, Status};
use model::{Folded, NodeName, Tenant};
use rutter_core::CatalogReader;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::sleep;
use tracing::debug;

/// The shortest time between two comparisons, because thousands of agents return at once after a restart.
const PAUSE: Duration = Duration::from_secs(1);

/// Follows the registered agents that gossip does not know, until each has returned, has failed or is removed.
///
/// No agent is recalled twice, so gossip can forget it after `reconnect_timeout` like any other.
pub(crate) async fn recall_failed(members: Arc<Members>, reader: Arc<dyn CatalogReader>) {
    let Some(gossip) = &members.gossip else { return };

    // An older catalog may have agents that were removed long ago.
    members.consensus.caught_up().await;
    let mut missing = node_names(&reader.view());

    loop {
        let known = BTreeSet::from_iter(members.now().iter().map(|it| Folded::new(&it.name)));
        missing.retain(|name| !known.contains(&name.fold()));

        let watch = |name| Watch::Node(NodeKey::new(Tenant::DEFAULT, name));
        let changes = reader.subscribe(&Vec::from_iter(missing.iter().map(watch)));
        let view = reader.view();
        missing.retain(|name| is_member(&view, name) && is_server(name, &view) == Ok(false));

        // An agent that died while this server was down still passes, until the leader has given it time to return.
        let failed = missing.extract_if(.., |name| is_passing(name, &view) == Ok(false));
        let failed =
            Vec::from_iter(failed.filter_map(|name| as_member(&name, &view, &members.own)));
        if !failed.is_empty() {
            debug!(members = failed.len(), "failed members recalled from the catalog");
            gossip.recall(failed);
        }

        if missing.is_empty() {
            return;
        }

        drop(view);
        tokio::join!(changes.changed(), sleep(PAUSE));
    }
}

fn node_names(view: &View) -> Vec<NodeName> {
    let Ok(nodes) = view.nodes(Tenant::DEFAULT) else { return Vec::new() };
    nodes.value.iter().map(|node| node.name.clone()).collect()
}

/// The failed member for a node of the catalog; `None` if the node lacks an ID or an IP address.
fn as_member(name: &NodeName, view: &View, server: &Member) -> Option<Member> {
    let node = view.node_row(&NodeKey::new(Tenant::DEFAULT, name)).ok()??;
    let id = node.id?;

    // The catalog has no gossip ports. The nodes of a datacenter usually share one, and a member that returns corrects it.
    let mut address = server.address;
    address.set_ip(node.address.parse().ok()?);

    let tags = tags::of_recalled_client(id, server);
    Some(Member {
        name: node.name.to_string(),
        id: id.as_u128(),
        address,
        tags,
        status: Status::Failed,
    })
}
