//! Completes this node's row in the catalog. The leader registers only what gossip publishes, so
//! the node itself adds the rest, such as its metadata.

use super::RETRY;
use crate::member_rows::PERIOD;
use catalog::why::LIVENESS;
use catalog::{Command, NodeKey, Outcome, Watch};
use model::{Author, CheckId, Index, Node, Origin, Owner, Status, Tenant};
use rutter_core::{CatalogAccess, CatalogReader, Proposal, Surroundings, WriteError};
use std::sync::Arc;
use tokio::sync::watch;
use tokio::time::timeout;
use tracing::warn;

/// This node's state according to the catalog.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct OwnNode {
    /// The index at which the leader registered it; `None` unless it is registered with its whole row.
    pub registered: Option<Index>,
    /// Whether the leader considers it alive.
    pub is_alive: bool,
    /// The index at which the leader recorded its failure, while that lasts.
    pub failed_at: Option<Index>,
}

/// Keeps the row complete and publishes its state, for ever.
pub(crate) async fn follow(
    access: &CatalogAccess,
    mut desired: watch::Receiver<Node>,
    state: &watch::Sender<OwnNode>,
) {
    let key = NodeKey::new(Tenant::DEFAULT, &desired.borrow().name);
    let subscription = access.reader.subscribe(&[Watch::Node(key.clone())]);
    // If ACLs deny the write, the leader's incomplete row counts as registered, so that services
    // can still be added to the node.
    let mut is_denied = false;

    loop {
        let own = &desired.borrow_and_update().clone();

        let view = access.reader.view();
        let liveness = view.check(&key.check(&CheckId::from(LIVENESS))).ok().flatten();
        let row = view.node(&key).ok().and_then(|row| row.value);
        let is_complete = row.is_some_and(|row| row.claim == *own);
        // Never overwrite the row of another machine with the same name: the leader decides which
        // machine gets the name.
        let is_of_other = row.is_some_and(|row| row.id.is_some() && row.id != own.id);
        let needs_write = liveness.is_some() && !is_complete && !is_of_other;

        let now = OwnNode {
            registered: if is_complete || is_denied {
                liveness.map(|row| row.created)
            } else {
                None
            },
            is_alive: liveness.is_some_and(|row| row.status == Status::Passing),
            failed_at: liveness
                .filter(|row| row.status == Status::Critical)
                .map(|row| row.modified),
        };
        drop(view);
        state.send_if_modified(|before| std::mem::replace(before, now) != now);

        let mut is_done = true;
        if needs_write {
            match write(access, own).await {
                Ok(is_written) => is_done = is_written,
                // After a denial, a quick retry is unlikely to help.
                Err(WriteError::Denied(_)) if is_denied => {}
                Err(error @ WriteError::Denied(_)) => {
                    warn!(%error, hint = "set acl.tokens.agent", "this node's row was not written");
                    is_denied = true;
                    continue;
                }
                // Without a leader, it is written later.
                Err(_) => is_done = false,
            }
        }

        tokio::select! {
            _ = timeout(if is_done { PERIOD } else { RETRY }, subscription.changed()) => {}
            Ok(()) = desired.changed() => {}
        }
    }
}

/// On a server, publishes the index at which this node's row was created, while that row has this
/// machine's ID. Never returns.
///
/// The leader first removes the instances of a former machine with this name, so the local agent
/// must then compare its own instances with the catalog again.
pub(crate) async fn follow_registration(
    reader: Arc<dyn CatalogReader>,
    own: Node,
    surroundings: watch::Sender<Surroundings>,
) {
    let key = NodeKey::new(Tenant::DEFAULT, &own.name);
    let subscription = reader.subscribe(&[Watch::Node(key.clone())]);

    loop {
        let view = reader.view();
        let row = view.node_row(&key).ok().flatten();
        let registered = row.filter(|row| row.id == own.id).map(|row| row.created);
        drop(view);

        surroundings.send_if_modified(|old| {
            std::mem::replace(&mut old.registered, registered) != registered
        });
        subscription.changed().await;
    }
}

/// Changes the metadata of the desired row.
pub(crate) fn set_meta(desired: &watch::Sender<Node>, meta: Option<model::TextMap>) {
    desired.send_if_modified(|node| std::mem::replace(&mut node.meta, meta) != node.meta);
}

/// Writes the node through the leader; returns whether that succeeded.
async fn write(access: &CatalogAccess, node: &Node) -> Result<bool, WriteError> {
    let actor = Owner::agent(&node.name.fold()).as_str().into();
    let author = Author { actor, origin: Origin::Agent, ..Author::default() };
    let commands = vec![Command::PutNode(node.clone())];
    let proposal = Proposal::reconcile(author, Owner::leader(), commands);

    match access.writer.propose(proposal).await?.outcome {
        Outcome::Done(_) => Ok(true),
        Outcome::Refused(refusal) => {
            warn!(%refusal, "this node's row was not written");
            Ok(false)
        }
    }
}
