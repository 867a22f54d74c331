//! Applies the judges' decisions to the lanes. Pure.

use crate::routes::Stored;
use marathon_lb::app::Condition;
use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::sync::Arc;

/// The addresses that are to be avoided, by the name of the lane.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Ejected(pub(super) BTreeMap<String, BTreeSet<SocketAddr>>);

impl Ejected {
    /// Lets these servers drain, but at most half of a lane. Its other instances may have gone since the decision.
    pub fn withdraw_from(&self, stored: &mut Arc<Stored>) {
        if self.0.is_empty() {
            return;
        }

        for lane in Arc::make_mut(stored).backends.iter_mut().filter(|lane| lane.ejects) {
            let Some(addresses) = self.0.get(&lane.name) else { continue };
            let lane = Arc::make_mut(lane);
            let ready = Vec::from_iter(
                lane.servers.iter_mut().filter(|it| it.condition == Condition::Ready),
            );
            let allowed = ready.len() / 2;

            for server in
                ready.into_iter().filter(|it| addresses.contains(&it.address)).take(allowed)
            {
                server.condition = Condition::Draining;
                lane.ejected.insert(server.address);
            }
        }
    }
}
