//! Evaluates alias checks.

use super::{EventLoop, Task};
use crate::alias::{self, Target, TargetCheck};
use crate::checks::{Input, cut_output};
use crate::local::LocalCheck;
use crate::probe::Observation;
use catalog::{NodeKey, Watch};
use model::{Folded, NodeName, Tenant};
use rutter_core::{CatalogAccess, ReadError, Subscription};
use std::sync::Arc;
use std::time::Duration;

/// How long a round waits for the rows of a node that this agent does not hold.
const HOLD_LIMIT: Duration = Duration::from_secs(5);

/// The results of a round over the aliases with targets in the catalog.
#[derive(Debug)]
pub(super) struct Round {
    /// Each alias with its target and result; `None` if the result is not known yet.
    results: Vec<(Folded, Target, Option<Observation>)>,
    /// Aliases whose target could not be read.
    failed: Vec<(Folded, ReadError)>,
}

impl EventLoop {
    /// Updates the alias schedule for a check that was added, changed or removed.
    pub(super) fn schedule_alias(&mut self, id: &Folded) {
        let definition = self.local.check(id).and_then(|held| held.definition.clone());
        match definition.and_then(|definition| Target::of(&definition)) {
            Some(target) => {
                let now = self.now();
                self.aliases.watch(id, target, now);
            }
            None => self.aliases.forget(id),
        }
    }

    /// Evaluates the aliases that are due.
    pub(super) fn evaluate_due_aliases(&mut self) {
        let now = self.now();
        for id in self.aliases.take_due_local(now) {
            if let Some(observation) = self.evaluate_local(&id) {
                self.set_alias_result(id, observation);
            }
        }
        let Some(round) = self.aliases.start_round(now) else { return };
        self.subscribe_to_targets();
        let access = self.access.clone();
        let here = self.config.node.clone();
        let task = async move { Task::AliasRound(evaluate_round(access, here, round).await) };
        self.alias_round = Some(self.tasks.spawn(task).id());
    }

    /// Processes the results of a round over the catalog.
    pub(super) fn round_ended(&mut self, round: Round) {
        let now = self.now();
        self.alias_round = None;
        let failed_again = self.aliases.end_round(!round.failed.is_empty(), now);
        for (id, target, observation) in round.results {
            if let Some(observation) = observation
                && self.aliases.target(&id) == Some(&target)
            {
                self.set_alias_result(id, observation);
            }
        }
        if failed_again {
            for (id, error) in round.failed {
                let text = format!("Failure checking aliased node or service: {error}");
                self.set_alias_result(id, Observation::critical(text));
            }
        }
    }

    /// Called when rows of a target's node changed in the catalog.
    pub(super) fn targets_changed(&mut self) {
        if self.aliases.has_catalog_targets() {
            let now = self.now();
            self.aliases.catalog_changed(now);
        } else {
            self.target_rows = TargetRows::default();
        }
    }

    /// Called when the task of a round failed.
    pub(super) fn round_lost(&mut self) {
        self.alias_round = None;
        let now = self.now();
        self.aliases.end_round(true, now);
    }

    fn evaluate_local(&self, id: &Folded) -> Option<Observation> {
        let target = self.aliases.target(id)?;
        let alias = self.local.check(id)?;
        let instance = target.instance.fold();
        let node = Folded::default();
        let is_agentless = self.local.instance(&instance).is_some_and(|it| it.is_agentless());
        let of_node = if is_agentless { None } else { Some(self.local.checks_of(&node)) };

        let checks = self.local.checks_of(&instance).chain(of_node.into_iter().flatten());
        let target_checks = checks.map(|(_, held)| target_check(held));
        let found = self.local.instance(&instance).is_some();
        alias::evaluate(&alias.check.id, target, found, target_checks)
    }

    fn set_alias_result(&mut self, id: Folded, Observation { status, output }: Observation) {
        let output = cut_output(output, self.output_limit(&id));
        let now = self.now();
        let outputs = self.checks.step(Input::AliasEvaluated { id, status, output }, now);
        self.execute(outputs);
    }

    /// Subscribes to the rows of the current targets' nodes.
    fn subscribe_to_targets(&mut self) {
        let nodes = self.aliases.nodes();
        if !nodes.keys().eq(self.target_rows.nodes.iter()) {
            let watch = |node: &NodeName| Watch::Node(NodeKey::new(Tenant::DEFAULT, node));
            let watches: Vec<Watch> = nodes.values().map(watch).collect();
            let subscription = self.access.reader.subscribe(&watches);
            let nodes = nodes.into_keys().collect();
            self.target_rows = TargetRows { nodes, subscription: Some(subscription) };
        }
    }
}

/// The subscription to the rows of the targets' nodes.
#[derive(Default)]
pub(super) struct TargetRows {
    nodes: Vec<Folded>,
    subscription: Option<Subscription>,
}

impl TargetRows {
    /// Waits until one of the rows changes; forever if there are none.
    pub async fn changed(&self) {
        match &self.subscription {
            Some(subscription) => subscription.changed().await,
            None => std::future::pending().await,
        }
    }
}

fn target_check(held: &Arc<LocalCheck>) -> TargetCheck<'_> {
    TargetCheck { check: &held.check, unproven: held.unproven }
}

/// Evaluates aliases, and fetches the rows that this node does not hold.
async fn evaluate_round(
    access: CatalogAccess,
    here: NodeName,
    aliases: Vec<(Folded, Target)>,
) -> Round {
    let mut round = Round { results: Vec::with_capacity(aliases.len()), failed: Vec::new() };
    for (id, target) in aliases {
        let alias = id.as_str().into();
        let evaluated =
            rutter_core::evaluate(&*access.reader, access.reader.view(), HOLD_LIMIT, |view| {
                alias::evaluate_in_catalog(view, &here, &alias, &target)
            });
        match evaluated.await {
            Ok(observation) => round.results.push((id, target, observation)),
            Err(error) => round.failed.push((id, error)),
        }
    }
    round
}
