//! Writes a large set with recipes in steps, so that it is never whole in memory.
//!
//! The steps only add and change rows. If the source then has more rows than it lists, a full pass follows.

use super::review::{self, LARGE};
use super::{Failure, SetWriter, ids};
use crate::place::Places;
use catalog::NodeKey;
use model::Tenant;
use rutter_core::{Consistency, Set};
use std::collections::BTreeSet;
use tokio::time::Instant;

impl SetWriter {
    /// Makes the catalog match a set. Unless it returns true, a full pass must follow.
    pub(super) async fn pass_in_steps(&mut self, set: &Set) -> Result<bool, Failure> {
        if !(self.is_simple && set.has_recipes() && set.provisioner.is_none())
            || set.listed() < LARGE
        {
            return Ok(false);
        }
        let began = Instant::now();
        self.places = Places::new(&self.this, &self.access.reader.view()).ok();
        self.ids = ids::Counts::default();
        let mut nodes = BTreeSet::new();
        let mut instances = 0;
        let mut checks = 0;
        let mut commands = 0;
        let mut rest = set.items().peekable();
        while rest.peek().is_some() {
            let items = review::next_items(&mut rest, LARGE);
            let written = self.pass_items(set, &[], &items).await?;
            commands += written.commands;
            let Some(desired) = written.desired.filter(review::is_unremarkable) else {
                self.log_sync(commands, began);
                return Ok(false);
            };
            for node in desired.nodes {
                nodes.insert(NodeKey::new(Tenant::DEFAULT, &node.name));
                instances += node.instances.len();
                checks += node.checks.len();
            }
            tokio::task::yield_now().await;
        }
        self.log_sync(commands, began);
        let view = self.access.reader.current(Consistency::Default).await?;
        nodes.retain(|key| matches!(view.node_row(key), Ok(Some(row)) if row.owner == self.owner));
        let owned = view.owned(Tenant::DEFAULT, &self.owner);
        let is_matched = owned.is_ok_and(|it| {
            (it.nodes, it.instances, it.checks) == (nodes.len(), instances, checks)
        });

        // If a client had replaced or removed a row during the steps, the source would own fewer rows.
        if is_matched {
            self.baseline = Some(review::Baseline::new(&view));
        }
        Ok(is_matched)
    }
}
