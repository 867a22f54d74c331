//! Continues where the last reader was: with the tasks and apps that the catalog had when the source started.
//!
//! Marathon does not repeat all that it has once said. It forgets health results, drops the results of readiness checks
//! between the steps of a deployment, and lists only the newest definition. The rows have all of that.

use super::listing::{ABANDONED, UNREAD, instance_id};
use super::{Known, KnownTask, Scope};
use crate::marathon::app::{State, Task};
use crate::marathon::definition::Definition;
use crate::marathon::health::Health;
use crate::marathon::read::Expected;
use crate::marathon::readiness::Readiness;
use crate::task::service;
use model::{
    AddressSource, Check, Instance, InstanceId, MesosTask, NO_RESULT, Phase, Row, Status, Text,
};
use rutter_core::Earlier;
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;
use tokio::time::Instant;

/// The rows of a task from before the start.
#[derive(Debug)]
pub(super) struct Resumed {
    row: Arc<Row<Instance>>,
    checks: Vec<Arc<Row<Check>>>,
}

impl Known {
    /// Notes the rows from before the start.
    pub fn resume(&mut self, earlier: Earlier) {
        let mut checks: BTreeMap<InstanceId, Vec<_>> = BTreeMap::new();
        for check in earlier.checks {
            checks.entry(check.instance.clone()).or_default().push(check);
        }

        for row in earlier.instances {
            let Some(task) = row.task() else { continue };
            self.set_framework(&task.framework);
            if let Some(app) = &task.app {
                self.earlier.entry(app.id.clone()).or_default().insert(task.id.clone());
            }

            let id = task.id.clone();
            let checks = checks.remove(&row.id).unwrap_or_default();
            self.resumed.insert(id, Resumed { row, checks });
        }

        for row in earlier.apps {
            self.keep_absent(row.app.id.clone(), Arc::new(row.claim.clone()));
        }
    }

    /// What a read of this scope should list, and what it need not look up.
    pub fn expected(&self, scope: &Scope) -> Expected {
        let mut expected = Expected::default();

        let covered: Vec<_> = match scope {
            Scope::App(id) => self.apps.get_key_value(id).into_iter().collect(),
            _ => self.apps.iter().filter(|(id, app)| scope.covers(id, app)).collect(),
        };
        for (_, app) in &covered {
            let settled = app.tasks.iter().filter(|(_, task)| task.provenance.is_settled());
            expected.settled.extend(settled.map(|(id, _)| id.clone()));
        }

        if *scope == Scope::All {
            expected.apps.extend(self.absent.keys().map(|id| (id.clone(), Vec::new())));
            for (id, app) in covered {
                expected.apps.insert(id.clone(), app.tasks.keys().cloned().collect());
            }
            for (id, tasks) in &self.earlier {
                expected.apps.insert(id.clone(), tasks.iter().cloned().collect());
            }
        }

        expected
    }

    /// Ends the earlier tasks of deleted apps, after a read of all. The loss guard decides about the others.
    pub(super) fn end_earlier(&mut self, scope: &Scope, deleted: &BTreeSet<Text>) {
        if *scope != Scope::All {
            return;
        }

        for (app, tasks) in std::mem::take(&mut self.earlier) {
            if deleted.contains(&app) {
                self.set.ended.extend(tasks.iter().map(|id| instance_id(id)));
            }
        }
    }
}

impl Resumed {
    /// The addresses that the name of the task's host had.
    pub fn host_addresses(&self) -> &[IpAddr] {
        self.row.task().map_or(&[], |task| &task.host_addresses)
    }

    /// The task as the last reader knew it. It lacks what every event and every read has, such as the host.
    pub fn task(&self, now: Instant) -> Option<KnownTask> {
        let facts = self.row.task()?;
        let mut health = self.health();
        let is_unhealthy = self.row.phase == Phase::Unhealthy;

        let definition = Arc::new(definition(&self.row, facts, health.len()));
        // The row has an entry for every check, even if Marathon's list was too short to tell the checks apart.
        while health.last().is_some_and(|result| result.is_alive.is_none()) {
            health.pop();
        }

        let task = Task {
            id: facts.id.clone(),
            name: (facts.name != facts.discovery_name).then(|| facts.name.clone()),
            // Their order matters only to `task_ports`, which has the result.
            host_ports: facts.host_ports.clone(),
            state: if self.row.phase == Phase::Staging { State::Staging } else { State::Running },
            health,
            is_reported_unhealthy: is_unhealthy && self.check("phase").is_some(),
            readiness: match self.check("readiness").map(|check| check.output.as_str()) {
                // The row gets that check only when the task has started.
                None if self.row.phase == Phase::Staging => Readiness::Unread,
                None => Readiness::Unchecked,
                Some(UNREAD) => Readiness::Unread,
                Some(ABANDONED) => Readiness::Abandoned(now),
                Some(_) => Readiness::Pending,
            },
            ..Task::default()
        };

        let killed_at = (self.row.phase == Phase::Killing).then_some(now);
        Some(KnownTask { task, definition, killed_at, ..KnownTask::default() })
    }

    /// The results of its health checks, as `listing` has written them.
    fn health(&self) -> Vec<Health> {
        let checks = (0..).map_while(|position| self.check(&super::listing::health_name(position)));

        let result = |check: &Check| match check.status {
            Status::Passing => Health { is_alive: Some(true), cause: Text::EMPTY },
            _ if check.output == NO_RESULT => Health::default(),
            _ => Health { is_alive: Some(false), cause: check.output.clone() },
        };
        checks.map(result).collect()
    }

    fn check(&self, kind: &str) -> Option<&Check> {
        let id = format!("{}:{kind}", self.row.id);

        self.checks.iter().find(|check| check.id.as_str() == id).map(|row| &row.claim)
    }
}

/// A definition from which the same row follows for this task.
fn definition(row: &Instance, task: &MesosTask, checks: usize) -> Definition {
    let own_address = task.addresses.first().map(|address| address.ip.to_string());

    Definition {
        name: task.discovery_name.clone(),
        since: task.app.as_ref().map(|app| app.version.clone()).unwrap_or_default(),
        labels: row.meta.clone().unwrap_or_default(),
        task_ports: Some(task.ports.clone()),
        is_sidecar: service(&task.discovery_name).is_some_and(|main| main != row.service),
        checks,
        has_own_address: own_address.as_deref() == Some(row.address.as_str()),
        is_in_docker_network: task.addresses.iter().any(|it| it.from == AddressSource::DockerLabel),
        app: task.app.clone(),
        ..Definition::default()
    }
}
