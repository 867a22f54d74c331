//! What the agent's API shows: its registrations, and the instances that its own sources have on its node.
//!
//! Registrator registered containers with the agent, so scripts look for them there. The rows of sources are not in the
//! agent's store, but in the catalog.

use catalog::{NodeKey, View};
use model::{Check, Instance, InstanceId, Owner, Row, Tenant};
use rutter_http::call::Call;
use std::sync::Arc;

/// The instances, by id; with a name, those of that service.
pub fn instances(call: &Call, service: Option<&str>) -> Vec<Instance> {
    let registrar = &call.context.registrar;
    let view = call.here().reader.view();
    let mut all =
        service.map_or_else(|| registrar.instances(), |name| registrar.instances_of(name));
    let registered = all.len();
    all.extend(
        of_sources(call, &view)
            .filter(|row| service.is_none_or(|name| row.service.as_str() == name))
            .map(|row| row.claim.clone()),
    );
    if all.len() > registered {
        all.sort_by_cached_key(|it| it.id.fold());
    }
    all
}

/// The checks, by id.
pub fn checks(call: &Call) -> Vec<Check> {
    let mut all = call.context.registrar.checks();
    let view = call.here().reader.view();
    let registered = all.len();
    for row in of_sources(call, &view) {
        all.extend(view.instance_checks(&node(call).instance(&row.id)).map(|it| it.claim.clone()));
    }
    all.extend(super::maintenance::begun_elsewhere(call));

    if all.len() > registered {
        all.sort_by_cached_key(|it| it.id.fold());
        all.dedup_by_key(|it| it.id.fold());
    }
    all
}

/// An instance.
pub fn instance(call: &Call, id: &InstanceId) -> Option<Instance> {
    call.context.registrar.instance(id).or_else(|| Some(of_source(call, id)?.claim.clone()))
}

/// The checks of an instance.
pub fn checks_of(call: &Call, id: &InstanceId) -> Vec<Check> {
    if of_source(call, id).is_none() {
        return call.context.registrar.checks_of(id);
    }

    let view = call.here().reader.view();
    view.instance_checks(&node(call).instance(id)).map(|it| it.claim.clone()).collect()
}

/// The instance with this id, if it is that of a source.
pub fn of_source(call: &Call, id: &InstanceId) -> Option<Arc<Row<Instance>>> {
    let view = call.here().reader.view();
    view.instance(&node(call).instance(id)).ok()?.filter(|row| is_shown(call, row)).cloned()
}

/// The agent's node.
pub fn node(call: &Call) -> NodeKey {
    NodeKey::new(Tenant::DEFAULT, &call.context.identity.node_name)
}

fn of_sources<'v>(call: &Call, view: &'v View) -> impl Iterator<Item = &'v Arc<Row<Instance>>> {
    let rows =
        view.sources(Tenant::DEFAULT).next().and_then(|_| view.instances_on(&node(call)).ok());
    rows.into_iter().flatten().filter(|row| is_shown(call, row))
}

fn is_shown(call: &Call, row: &Row<Instance>) -> bool {
    let is_own =
        Owner::as_source(&row.owner).is_some_and(|source| source.node == Some(row.node.fold()));
    is_own && call.context.registrar.instance(&row.id).is_none()
}
