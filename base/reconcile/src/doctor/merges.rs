//! Finds the services whose name was derived for several things, so that each gets traffic for the others.
//!
//! A name loses its case, its signs and its end when it becomes a DNS label, and has no framework or cluster.

use findings::{Finding, FindingKind};
use model::{Instance, Mesos};
use std::collections::{BTreeMap, BTreeSet};

/// The most things that are compared for one service, and the most that are named.
const MAX_COMPARED: usize = 100;
const MAX_NAMED: usize = 5;
const MAX_LABEL: usize = 63;

/// What an instance was made from.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Origin<'r> {
    /// Only things of one kind are compared: Marathon and Mesos describe the same task in two ways.
    kind: &'static str,
    /// Its framework or cluster, and its name there.
    name: (&'r str, &'r str),
    /// Its service of Cloud Map.
    registry: &'r str,
    /// Whether a user has put it into that service.
    is_chosen: bool,
}

/// One finding for each such service among these instances of sources.
pub fn merges<'r>(rows: impl Iterator<Item = &'r Instance>) -> Vec<Finding> {
    let mut services = BTreeMap::<&str, BTreeSet<Origin>>::new();
    for (row, origin) in rows.filter_map(|row| Some((row, origin(row)?))) {
        let origins = services.entry(row.service.as_str()).or_default();
        if origins.len() < MAX_COMPARED {
            origins.insert(origin);
        }
    }
    let findings = services.into_iter().filter_map(|(service, origins)| {
        let merged: Vec<_> =
            origins.iter().filter(|one| origins.iter().any(|other| one.collides(other))).collect();
        let advice = match merged.first()?.registry {
            first if merged.iter().all(|it| it.registry == first) => FindingKind::Merged.advice(),
            _ => "delete one of the services in Cloud Map and create it again, which gives it another name",
        };
        let names = merged
            .iter()
            .take(MAX_NAMED)
            .map(|it| format!("{} {:?} of {:?}", it.kind, it.name.1, it.name.0));
        let text = format!(
            "{} have this one name, and get each other's traffic",
            Vec::from_iter(names).join(" and ")
        );
        Some(FindingKind::Merged.finding(text).with_remedy(advice).about_service(service))
    });
    findings.collect()
}

/// Whether [`merges`] may report an instance, together with any other.
pub fn can_merge(row: &Instance) -> bool {
    origin(row).is_some()
}

impl Origin<'_> {
    fn collides(&self, other: &Origin) -> bool {
        let is_intended = self.registry == other.registry && (self.is_chosen || other.is_chosen);
        self.kind == other.kind && self.name != other.name && !is_intended
    }
}

fn origin(row: &Instance) -> Option<Origin<'_>> {
    if let Some(Mesos::Task(task)) = row.mesos.as_deref() {
        let (kind, name) = match &task.app {
            Some(app) => ("app", &app.id),
            None if task.discovery_name.is_empty() => ("task", &task.name),
            None => ("task", &task.discovery_name),
        };
        return Some(Origin {
            kind,
            name: (&task.framework, name),
            registry: "",
            is_chosen: false,
        });
    }
    let (meta, membership) = row.meta.as_ref().zip(row.cloud_map.as_ref())?;
    let name = meta.get("ECS_SERVICE_NAME").or_else(|| meta.get("ECS_TASK_DEFINITION_FAMILY"))?;
    let label = name.bytes().take(MAX_LABEL).map(|it| it.to_ascii_lowercase());
    Some(Origin {
        kind: "ECS service",
        name: (meta.get("ECS_CLUSTER_NAME")?, name),
        registry: row.node.as_str(),
        is_chosen: label.ne(membership.service.bytes()),
    })
}
