//! The apps of a view, with the tasks that may get traffic.
//!
//! | row | app |
//! |---|---|
//! | an app of Marathon, or one of its tasks | that app in its source |
//! | a labelled container of a pod | the service of the pod |
//! | any other instance with a service port, or with a label in its tags (`HAPROXY_GROUP=external`) or metadata | its service |
//! | a task that Marathon has not confirmed; a sidecar proxy, which inherits the tags of its service | none |
//!
//! The tasks of an app can have different definitions, for example during a deployment. Among those with a task that
//! gets traffic, the present one counts for all, or else the newest. An app without tasks has its present definition.
//! If the labels of those tasks differ, `variants` keeps every set of them.

mod endpoints;
pub mod entry_points;
mod groups;
pub mod listed;
pub mod namesakes;
mod pods;
pub mod task_status;
mod variants;

pub use endpoints::Host;

use super::app::{App, Condition, Definition, Kind, Task};
use super::labels;
use crate::Options;
use crate::diagnostic::EdgeDiagnostic;
use catalog::assessment::Reason;
use catalog::steering::MAX_WEIGHT;
use catalog::{IfCached, NodeKey, View};
use model::{DefinedApp, Index, Instance, Owner, Row, Tenant, Text, TextMap, is_haproxy_label};
use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::Arc;
use task_status::TaskStatus;

/// The most instances that are reported because they cannot be reached.
pub const MAX_UNREACHABLE: usize = 100;

/// The label that says whether the default port carries HTTP.
const MODE_LABEL: &str = "HAPROXY_0_MODE";

/// The apps of a view.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Apps {
    /// By id, which apps of several sources can share. An app whose tasks get no traffic now is among them.
    pub apps: Vec<App>,
    /// What is wrong with others.
    pub diagnostics: Vec<EdgeDiagnostic>,
}

/// The apps of a view. If it does not hold them, the configuration must stay as it is.
pub fn apps(view: &View, options: &Options) -> IfCached<Apps> {
    let tenant = Tenant::DEFAULT;
    let mut drafts: BTreeMap<Key, Draft<'_>> = BTreeMap::new();
    let mut diagnostics = Vec::new();
    let mut others = Vec::new();

    for node in view.nodes(tenant)?.value {
        let key = NodeKey::new(tenant, &node.name);
        let host = Host::of(node);
        let mut assessor = None;
        for row in view.instances_on(&key)? {
            let Some(id) = app_id(row, options) else {
                others.push(&**row);
                continue;
            };

            let assessor = assessor.get_or_insert_with(|| view.assessor(tenant, &node.name));
            let assessment = assessor.assess(row);
            // The task has the labels of its app. As a service of its own, it would compete for the app's ports and hosts.
            if assessment.has(Reason::UnconfirmedByMarathon) {
                continue;
            }

            let key = key.instance(&row.id);
            let status = task_status::of(assessment, options);
            let endpoints = match status {
                TaskStatus::Out => Vec::new(),
                _ => host.endpoints(row),
            };
            if status != TaskStatus::Out && endpoints.iter().all(|port| port.address.is_none()) {
                diagnostics.extend(host.why_unreachable(row).map(EdgeDiagnostic::from));
            }
            let host = host.name.clone();
            let condition = Condition::default();
            let weight = row.served_weights().passing.clamp(1, MAX_WEIGHT.into()).try_into().ok();
            let task =
                Task { instance: key, since: row.created, host, endpoints, condition, weight };
            let source = row.app().map(|_| row.owner.clone());
            drafts
                .entry(Key { id, source })
                .or_insert_with(|| Draft::new(row))
                .add(row, status, task);
        }
    }
    diagnostics.truncate(MAX_UNREACHABLE);

    let mut members = Vec::with_capacity(drafts.len());
    for row in view.apps(tenant)? {
        let key = Key { id: row.app.id.clone(), source: Some(row.owner.clone()) };
        let mut member = match drafts.remove(&key) {
            Some(draft) => draft.finish(key, Some(&row.app), &mut diagnostics),
            None if is_for_all(options) || !row.labels.is_empty() => {
                without_tasks(row, &mut diagnostics)
            }
            None => continue,
        };

        member.app.since = member.app.since.min(row.created);
        member.app.is_defined = true;
        member.app.is_suspended = row.is_suspended;
        members.push(member);
    }
    for (key, draft) in drafts {
        members.push(draft.finish(key, None, &mut diagnostics));
    }

    members.sort_by(|one, other| one.app.id.cmp(&other.app.id));
    let mut apps = groups::join(members, &mut diagnostics);
    variants::note_unlabelled(&mut apps, &others, view, options);

    Ok(Apps { apps, diagnostics })
}

/// What the tasks of one app have in common.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Key {
    id: Text,
    source: Option<Owner>,
}

fn is_for_all(options: &Options) -> bool {
    options.groups.iter().any(|group| group == "*")
}

fn without_tasks<'v>(
    row: &'v Row<DefinedApp>,
    diagnostics: &mut Vec<EdgeDiagnostic>,
) -> groups::Member<'v> {
    let pairs = row.labels.pairs().iter().map(|(name, value)| (name.as_str(), value.as_str()));
    let labels = labels_of(&row.app.id, pairs, diagnostics);

    let app = App {
        id: row.app.id.clone(),
        definition: Arc::new(marathon_definition(&row.app, labels)),
        since: row.created,
        source: Some(row.owner.clone()),
        ..App::default()
    };
    groups::Member { app, marathon: Some(&row.app), unhealthy: 0 }
}

/// The id of the app that an instance belongs to; `None` if no router publishes it.
fn app_id(row: &Instance, options: &Options) -> Option<Text> {
    let is_labelled = || own_labels(row).next().is_some();
    if let Some(app) = row.app() {
        return (is_for_all(options) || is_labelled()).then(|| app.id.clone());
    }
    let is_service = row.kind.is_empty() && (row.steered.service_port.is_some() || is_labelled());
    is_service
        .then(|| pods::app_of_sidecar(row).unwrap_or_else(|| row.service.fold().text().clone()))
}

/// The labels of an instance: those in its metadata, and tags such as `HAPROXY_GROUP=external`.
pub fn own_labels(row: &Instance) -> impl Iterator<Item = (&str, &str)> {
    let meta = row.meta.iter().flatten().map(|(name, value)| (name.as_str(), value.as_str()));
    let tags = row.tags.iter().filter_map(|tag| tag.split_once('='));
    let tags = tags.map(|(name, value)| (name.trim(), value.trim()));
    meta.chain(tags).filter(|(name, _)| is_haproxy_label(name))
}

/// The labels of an app that count. Those without effect are reported.
fn labels_of<'l>(
    app: &Text,
    pairs: impl Iterator<Item = (&'l str, &'l str)>,
    diagnostics: &mut Vec<EdgeDiagnostic>,
) -> TextMap {
    let mut ignored = Vec::new();
    let labels = labels::normalised(pairs, &mut ignored);
    diagnostics.extend(
        ignored.into_iter().map(|why| EdgeDiagnostic::of_app(app, "label has no effect", why)),
    );
    labels
}

fn definition_of(app: &Text, row: &Instance, diagnostics: &mut Vec<EdgeDiagnostic>) -> Definition {
    let labels = labels_of(app, own_labels(row), diagnostics);
    let definition = match row.app() {
        Some(app) => marathon_definition(app, labels),
        None => service_definition(row, labels),
    };

    Definition { ports: endpoints::details(row), ..definition }
}

fn marathon_definition(app: &model::App, labels: TextMap) -> Definition {
    Definition {
        kind: Kind::App,
        version: app.version.clone(),
        labels,
        service_ports: app.service_ports.clone(),
        ports: Vec::new(),
        checks: app.checks.clone(),
    }
}

fn service_definition(row: &Instance, mut labels: TextMap) -> Definition {
    // An instance has at least its default port, to which the service port leads.
    let mut service_ports = vec![0; endpoints::ports(row).count()];
    service_ports[0] = row.steered.service_port.map_or(0, u16::from);

    // As a label, the protocol is also part of the last good definition, which is saved.
    if row.steered.is_http && labels.get(MODE_LABEL).is_none() {
        let mode = (Text::new(MODE_LABEL), Text::new("http"));
        labels = labels.pairs().iter().cloned().chain([mode]).collect();
    }

    Definition { kind: Kind::Service, labels, service_ports, ..Definition::default() }
}

/// An app while its tasks are collected.
struct Draft<'v> {
    /// The rows whose definition may count for all.
    candidates: Vec<Candidate<'v>>,
    since: Index,
    tasks: Vec<Task>,
    /// The positions of the tasks that get traffic only if no other does.
    last_resorts: Vec<usize>,
    /// Whether an operator has set a weight for one of the tasks. Registered weights alone have no effect here.
    is_weighted: bool,
}

struct Candidate<'v> {
    row: &'v Row<Instance>,
    gets_traffic: bool,
    /// Its position among the tasks, if it is in the configuration.
    task: Option<usize>,
}

impl<'v> Draft<'v> {
    fn new(row: &'v Row<Instance>) -> Draft<'v> {
        Draft {
            candidates: Vec::new(),
            since: row.created,
            tasks: Vec::new(),
            last_resorts: Vec::new(),
            is_weighted: false,
        }
    }

    fn add(&mut self, row: &'v Row<Instance>, status: TaskStatus, mut task: Task) {
        let gets_traffic = matches!(
            status,
            TaskStatus::In(Condition::Ready | Condition::Draining) | TaskStatus::LastResort
        );
        let position = (status != TaskStatus::Out).then_some(self.tasks.len());
        self.candidates.push(Candidate { row, gets_traffic, task: position });

        self.since = self.since.min(row.created);
        self.is_weighted |= row.steered.weight.is_some();
        task.condition = match status {
            TaskStatus::Out => return,
            TaskStatus::In(condition) => condition,
            TaskStatus::LastResort => {
                self.last_resorts.push(self.tasks.len());
                Condition::Ready
            }
        };
        self.tasks.push(task);
    }

    /// The row whose definition counts for all tasks.
    fn defining_row(&self, present: Option<&model::App>) -> &'v Row<Instance> {
        let best = self.candidates.iter().min_by_key(|candidate| {
            let app = candidate.row.app().map(Arc::as_ref);
            let version = app.map(|app| &app.version);
            // After a rollback, the present version is older than the version that it replaces.
            let is_present = app == present;

            Reverse((candidate.gets_traffic, is_present, version, candidate.row.modified))
        });

        best.expect("a draft is made for its first row").row
    }

    /// Drains each last resort for which a ready task is a substitute.
    fn drain_last_resorts(&mut self, is_substitute: impl Fn(&Task, &Task) -> bool) {
        if self.last_resorts.is_empty() {
            return;
        }

        let ready: Vec<usize> = (0..self.tasks.len())
            .filter(|at| self.tasks[*at].condition == Condition::Ready)
            .filter(|at| self.last_resorts.binary_search(at).is_err())
            .collect();
        for at in &self.last_resorts {
            if ready.iter().any(|ready| is_substitute(&self.tasks[*ready], &self.tasks[*at])) {
                self.tasks[*at].condition = Condition::Draining;
            }
        }
    }

    fn finish(
        mut self,
        Key { id, source }: Key,
        present: Option<&model::App>,
        diagnostics: &mut Vec<EdgeDiagnostic>,
    ) -> groups::Member<'v> {
        let pod = pods::combine(&id, &self.candidates, &mut self.tasks, diagnostics);

        // A healthy sidecar is no substitute for another container.
        self.drain_last_resorts(|ready, other| pod.is_none() || pods::share_a_port(ready, other));
        if !self.is_weighted {
            self.tasks.iter_mut().for_each(|task| task.weight = None);
        }

        let newest = self.defining_row(present);

        // The containers of a pod have different labels by design.
        let disagreement = match pod {
            Some(_) => None,
            None => variants::compare(&id, newest, &self.candidates, &self.tasks),
        };
        let row = disagreement.as_ref().map_or(newest, |found| found.defining);
        let variants = disagreement.map(|found| found.variants).unwrap_or_default();

        if let Some(present) = present {
            self.tasks.retain(|task| !endpoints::are_unidentified(&task.endpoints, present));
        }

        let marathon = row.app();
        let definition = Arc::new(pod.unwrap_or_else(|| definition_of(&id, row, diagnostics)));

        let Draft { since, tasks, .. } = self;
        let app = App { id, definition, since, source, tasks, variants, ..App::default() };
        groups::Member { app, marathon: marathon.map(|app| &**app), unhealthy: 0 }
    }
}

#[cfg(test)]
mod tests;
