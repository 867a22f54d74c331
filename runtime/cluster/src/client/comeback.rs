//! Keeps an agent that returns from a network cut from denying healthy services.
//!
//! Its first response says that it has failed, and so have its neighbours behind the cut. That is outdated within a
//! moment, when each of them has corrected its rows. So the agent withholds new views from its clients until those nodes
//! are back. To the clients, the cut only lasts a little longer. The agent's own anti-entropy sees every view.

use super::ClientState;
use catalog::why::{LIVENESS, is_agent_down};
use catalog::{Holdings, NodeKey, View};
use model::Tenant;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::{Instant, timeout};
use tracing::debug;

/// How long views are withheld at most. A neighbour may really have died.
const LIMIT: Duration = Duration::from_secs(4);

/// An agent that learns of its failure this soon after its start was down, and not cut off.
const START_TIME: Duration = Duration::from_secs(3);

/// The newest view while it is withheld, and otherwise `None`.
pub(super) type Withheld = watch::Sender<Option<Arc<View>>>;

/// Who reads or writes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Audience {
    Clients,
    /// The parts that correct this node's own rows.
    AntiEntropy,
}

/// Decides which views are withheld.
pub(super) struct Comeback {
    own: NodeKey,
    started: Instant,
}

impl Comeback {
    pub fn new(own: NodeKey) -> Comeback {
        Comeback { own, started: Instant::now() }
    }

    /// Whether `new` is the first view in which this running agent has failed.
    pub fn begins(&self, published: &View, new: &View) -> bool {
        has_failed_since(&self.own, published, new) && self.started.elapsed() >= START_TIME
    }
}

/// Whether all cached nodes that are alive in the published view are alive again.
pub(super) fn is_complete(published: &View, new: &View) -> bool {
    // Nodes are cached for the sake of their services, and readers could not look them up by name.
    let published = published.restricted(Holdings::Everything);
    let new = new.restricted(Holdings::Everything);

    let Ok(nodes) = new.nodes(Tenant::DEFAULT) else { return true };
    let mut keys = nodes.value.iter().map(|node| NodeKey::new(Tenant::DEFAULT, &node.name));
    !keys.any(|node| has_failed_since(&node, &published, &new))
}

fn has_failed_since(node: &NodeKey, old: &View, new: &View) -> bool {
    let liveness = node.check(&LIVENESS.into());
    let is_down = |view: &View| view.check(&liveness).ok().flatten().map(|row| is_agent_down(row));

    is_down(new) == Some(true) && is_down(old) == Some(false)
}

impl ClientState {
    /// The newest view that this audience may see.
    pub(super) fn view_for(&self, audience: Audience) -> Arc<View> {
        if audience == Audience::AntiEntropy
            && let Some(view) = &*self.withheld.borrow()
        {
            return Arc::clone(view);
        }

        self.published.view.load_full()
    }

    /// Waits until this audience sees all rows that have arrived.
    pub(super) async fn caught_up(&self, audience: Audience) {
        if audience == Audience::Clients && self.withheld.borrow().is_some() {
            // This cannot fail, because the sender is part of `self`.
            let _ = self.withheld.subscribe().wait_for(Option::is_none).await;
        }
    }

    /// Publishes a withheld view after [`LIMIT`]. Never returns.
    pub(super) async fn limit_comebacks(self: Arc<Self>) {
        let mut withheld = self.withheld.subscribe();

        while withheld.wait_for(Option::is_some).await.is_ok() {
            debug!(
                "this agent had failed; clients keep the last rows until its neighbours are back too"
            );

            if timeout(LIMIT, self.caught_up(Audience::Clients)).await.is_err() {
                debug!("some failed nodes are not back; clients get the new rows");
                self.cache.lock().await.end_comeback();
            }
        }
    }
}
