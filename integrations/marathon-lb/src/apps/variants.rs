//! Sorts the tasks of an app by the labels that they declare.
//!
//! Labels differ during a rollout that changes them, and when one instance is started with a mistake. One set of labels
//! defines the app, and `routes::variants` publishes what only the others declare.

use super::task_status::{self, TaskStatus};
use super::{Candidate, definition_of, own_labels};
use crate::Options;
use crate::app::{App, Condition, Definition, Kind, Task, Variant};
use catalog::{NodeKey, View};
use model::{Index, Instance, Row, Tenant, Text};
use std::sync::Arc;

/// The most sets of labels of one app that are published. The newest of any further sets are ignored.
const MAX_VARIANTS: usize = 64;

/// The tasks that declare the same.
struct Class<'v> {
    /// The newest of their rows that gets traffic, or else any.
    row: &'v Row<Instance>,
    definition: Definition,
    /// The index of the oldest change among the rows that get traffic; `None` if none does.
    served_since: Option<Index>,
    /// Their positions among the tasks of the app.
    tasks: Vec<usize>,
}

/// The definitions of an app whose tasks disagree.
pub(super) struct Disagreement<'v> {
    /// The row whose definition is the app's own.
    pub defining: &'v Row<Instance>,
    pub variants: Vec<Variant>,
}

/// Compares the labels of the tasks that get traffic; `None` if they agree. `newest` is the row that defines an app
/// whose tasks agree.
pub(super) fn compare<'v>(
    app: &Text,
    newest: &'v Row<Instance>,
    candidates: &[Candidate<'v>],
    tasks: &[Task],
) -> Option<Disagreement<'v>> {
    if candidates.iter().all(|candidate| has_same_text(candidate.row, newest)) {
        return None;
    }

    let mut classes = classify(app, candidates, tasks);
    classes.retain(|class| class.served_since.is_some());
    if classes.len() < 2 {
        return None;
    }

    // A service keeps the labels of its oldest instances, so that a new instance changes nothing that works. Marathon
    // says itself which definition is the present one.
    classes.sort_by_key(|class| class.served_since);
    let defining = match newest.app() {
        Some(_) => newest,
        None => classes[0].row,
    };

    let own = definition_of(app, defining, &mut Vec::new());
    let others = classes.into_iter().filter(|class| !declares_same(&class.definition, &own));
    let variants = others.take(MAX_VARIANTS).map(|class| Variant {
        definition: Arc::new(class.definition),
        instances: class.tasks.iter().map(|at| tasks[*at].instance.clone()).collect(),
    });

    Some(Disagreement { defining, variants: variants.collect() })
}

/// Notes for each service one of its healthy instances among `others`, the rows that belong to no app. `apps` is sorted by
/// id. Such an instance gets no traffic, and has probably lost its labels by mistake.
pub(super) fn note_unlabelled(
    apps: &mut [App],
    others: &[&Row<Instance>],
    view: &View,
    options: &Options,
) {
    let tenant = Tenant::DEFAULT;

    // Sidecar proxies and the tasks of Mesos have other reasons to be left out.
    for row in others.iter().filter(|row| row.kind.is_empty() && row.mesos.is_none()) {
        let service = row.service.fold();
        let Ok(at) = apps.binary_search_by(|app| app.id.as_str().cmp(service.as_str())) else {
            continue;
        };
        if apps[at].unlabelled.is_some() {
            continue;
        }

        let assessment = view.assess(tenant, row);
        if task_status::of(assessment, options) == TaskStatus::In(Condition::Ready) {
            apps[at].unlabelled = Some(NodeKey::new(tenant, &row.node).instance(&row.id));
        }
    }
}

fn classify<'v>(app: &Text, candidates: &[Candidate<'v>], tasks: &[Task]) -> Vec<Class<'v>> {
    let mut classes: Vec<Class<'v>> = Vec::new();

    for candidate in candidates {
        let Some(task) = candidate.task else { continue };
        let row = candidate.row;

        let definition = definition_of(app, row, &mut Vec::new());
        let known = classes.iter().position(|class| declares_same(&class.definition, &definition));
        let at = known.unwrap_or(classes.len());
        if known.is_none() {
            let definition = definition.clone();
            classes.push(Class { row, definition, served_since: None, tasks: Vec::new() });
        }

        let class = &mut classes[at];
        class.tasks.push(task);
        if tasks[task].condition != Condition::Ready {
            continue;
        }

        if class.served_since.is_none() || row.modified > class.row.modified {
            class.row = row;
            class.definition = definition;
        }
        class.served_since = Some(class.served_since.unwrap_or(row.modified).min(row.modified));
    }
    classes
}

/// A quick test for the usual case, in which all rows have the same labels in the same order.
fn has_same_text(one: &Instance, other: &Instance) -> bool {
    let count = |row| super::endpoints::ports(row).count();

    own_labels(one).eq(own_labels(other)) && count(one) == count(other)
}

/// Whether two definitions ask for the same. Marathon takes a service port away from the tasks of an older definition,
/// so only the ports of a service count.
fn declares_same(one: &Definition, other: &Definition) -> bool {
    let has_same_ports = one.kind == Kind::App || one.service_ports == other.service_ports;

    one.labels == other.labels && has_same_ports
}
