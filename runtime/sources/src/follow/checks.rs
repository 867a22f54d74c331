//! The checks of a source's instances: which of them are run here, and what the catalog has of their results.

use super::SetWriter;
use crate::alias;
use catalog::{Command, IfCached, InstanceKey, NodeKey, View};
use model::{Check, Tenant};
use reconcile::Desired;
use rutter_core::Finding;
use std::collections::BTreeSet;

impl SetWriter {
    /// The checks in the catalog of instances that stay there although the source no longer lists them.
    pub(super) fn checks_of(&self, view: &View, kept: &BTreeSet<InstanceKey>) -> Vec<Check> {
        let rows = kept.iter().flat_map(|key| view.instance_checks(key));
        rows.filter(|row| row.owner == self.owner).map(|row| Check::clone(row)).collect()
    }

    /// The writes of such checks whose status changed: an instance that is held but does not respond becomes critical.
    pub(super) fn changes(&self, kept: &[Check]) -> Vec<Command> {
        let changed = kept.iter().filter_map(|check| {
            let (status, output) = self.prober.result(&self.owner, check)?;
            let is_new = status != check.status;
            is_new.then(|| Command::PutCheck(Box::new(Check { status, output, ..check.clone() })))
        });
        changed.collect()
    }

    /// Passes the checks of listed instances and of those that stay to the prober, if they differ from the last ones.
    pub(super) fn probe(&mut self, desired: &Desired, kept: Vec<Check>) {
        let mut checks = kept;
        for node in &desired.nodes {
            let run = node.checks.iter().filter(|check| check.definition.is_some());
            let run = run.filter(|check| !alias::is_resolved(node, check));
            checks.extend(run.cloned());
        }
        if self.probed.as_ref() == Some(&checks) {
            return;
        }
        let refused = self.prober.run(&self.owner, checks.clone()).into_iter();
        let diagnostic = |(check, why): (Check, &str)| {
            Finding::bad_input(
                "check is not run",
                format!("check {} of {} on {}: {why}", check.id, check.instance, check.node),
            )
        };
        self.not_run = refused.map(diagnostic).collect();
        self.probed = Some(checks);
    }

    /// Sets the status of each check that is run here to its last result, or to the status in the catalog if it has not
    /// been run since the start. The status of a check without a definition comes from the source.
    pub(super) fn fill_in(&self, view: &View, desired: &mut Desired) -> IfCached<()> {
        for node in &mut desired.nodes {
            let key = NodeKey::new(Tenant::DEFAULT, &node.name);
            for check in node.checks.iter_mut().filter(|check| check.definition.is_some()) {
                if let Some((status, output)) = self.prober.result(&self.owner, check) {
                    check.status = status;
                    check.output = output;
                } else if let Some(row) = view.check(&key.check(&check.id))?
                    && row.owner == self.owner
                    && row.definition == check.definition
                {
                    check.status = row.status.clone();
                    check.output = row.output.clone();
                }
            }
            alias::resolve(node);
        }
        Ok(())
    }
}
