//! The apps that a command has read from Marathon itself.

use super::super::app::{App, Condition, Task};
use super::groups::{self, Member};
use super::{Apps, labels_of, marathon_definition};
use crate::diagnostic::EdgeDiagnostic;
use catalog::InstanceKey;
use model::{Folded, Index, Tenant};
use rutter_core::{BalancedApp, BalancedTask};
use std::sync::Arc;

/// The apps with the tasks that may get traffic: all, or with `health_check` the healthy ones.
pub fn apps(listed: &[BalancedApp], health_check: bool) -> Apps {
    let mut diagnostics = Vec::new();
    let mut members: Vec<Member<'_>> =
        listed.iter().map(|app| member(app, health_check, &mut diagnostics)).collect();
    members.sort_by(|one, other| one.app.id.cmp(&other.app.id));
    members.dedup_by(|later, first| later.app.id == first.app.id);
    Apps { apps: groups::join(members, &mut diagnostics), diagnostics }
}

fn member<'l>(
    listed: &'l BalancedApp,
    health_check: bool,
    diagnostics: &mut Vec<EdgeDiagnostic>,
) -> Member<'l> {
    let BalancedApp { app, settings, tasks } = listed;
    let pairs = settings.pairs().iter().map(|(name, value)| (name.as_str(), value.as_str()));
    let definition = marathon_definition(app, labels_of(&app.id, pairs, diagnostics));
    let used = || tasks.iter().filter(|task| task.is_healthy || !health_check);
    Member {
        app: App {
            id: app.id.clone(),
            definition: Arc::new(definition),
            tasks: used().map(task).collect(),
            ..App::default()
        },
        marathon: Some(app),
        unhealthy: used().filter(|task| !task.is_healthy).count(),
    }
}

fn task(task: &BalancedTask) -> Task {
    let node = Folded::new(&task.host);
    let id = Folded::new(&task.id);
    Task {
        weight: None,
        instance: InstanceKey { tenant: Tenant::DEFAULT, node, id },
        since: Index(0),
        host: task.host.clone(),
        endpoints: task.endpoints.clone(),
        condition: Condition::Ready,
    }
}
