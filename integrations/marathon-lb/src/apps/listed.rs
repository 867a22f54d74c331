//! The apps that a command has read from Marathon itself.

use super::super::app::{App, Condition, Endpoint, Network, PortDetails, Task};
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
    let BalancedApp { app, settings, mapped_ports, tasks } = listed;
    let pairs = settings.pairs().iter().map(|(name, value)| (name.as_str(), value.as_str()));
    let mut definition = marathon_definition(app, labels_of(&app.id, pairs, diagnostics));
    definition.ports = mapped_ports.iter().copied().map(mapped_to).collect();

    let reachable = tasks.iter().filter(|task| !task.endpoints.is_empty());
    let used: Vec<&BalancedTask> =
        reachable.filter(|task| task.is_healthy || !health_check).collect();

    Member {
        app: App {
            id: app.id.clone(),
            definition: Arc::new(definition),
            tasks: used.iter().map(|one| task(one, app)).collect(),
            ..App::default()
        },
        marathon: Some(app),
        unhealthy: used.iter().filter(|task| !task.is_healthy).count(),
    }
}

fn mapped_to(container_port: u16) -> PortDetails {
    let network = Network::Mapped { container_port: Some(container_port) };

    PortDetails { network, ..PortDetails::default() }
}

fn task(task: &BalancedTask, app: &model::App) -> Task {
    // The client has already put the endpoints into the order of the present definition.
    let endpoints = task.endpoints.iter().zip(&app.service_ports).map(|(address, service_port)| {
        Endpoint { service_port: *service_port, ..Endpoint::at(*address) }
    });

    let node = Folded::new(&task.host);
    let id = Folded::new(&task.id);
    Task {
        weight: None,
        instance: InstanceKey { tenant: Tenant::DEFAULT, node, id },
        since: Index(0),
        host: task.host.clone(),
        endpoints: endpoints.collect(),
        condition: Condition::Ready,
    }
}
