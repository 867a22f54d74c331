//! What `converge`, `drain`, `why` and `doctor` report of the clients that changes are pushed to.

use catalog::{Authorizer, ServiceKey, View};
use model::Index;
use reconcile::doctor::about_row;
use rutter_core::{Finding, FindingKind, Subscriber, Subscribers};
use rutter_http::call::Call;
use std::time::Duration;

/// The first and the longest pause between two looks at the acknowledgements.
const PAUSES: algorithms::Backoff =
    algorithms::Backoff::new(Duration::from_millis(2), Duration::from_millis(250));

/// The most clients that a sentence names, and that `why` lists.
const MAX_NAMED: usize = 5;
const MAX_LISTED: usize = 100;

/// Waits until no client lacks a change up to this index.
pub async fn reached(all: &dyn Subscribers, index: Index) {
    let mut pauses = PAUSES;
    while !all.behind(index).is_empty() {
        tokio::time::sleep(pauses.step()).await;
    }
}

/// The first of these clients, for a caller that may read the agent.
pub fn named(call: &Call, clients: &[Subscriber]) -> String {
    let shown = if call.must_read_agent().is_ok() { MAX_NAMED } else { 0 };
    let more = (clients.len() > shown && shown > 0).then(|| "; …".to_owned());
    clients.iter().take(shown).map(|it| format!("; {it}")).chain(more).collect()
}

/// The clients of a service, those that are not current first, and how many more there are.
pub fn of_service(call: &Call, service: &ServiceKey) -> (Vec<api::Subscriber>, usize) {
    if call.must_read_agent().is_err() {
        return (Vec::new(), 0);
    }

    let datacenter = call.remote.as_ref().map(|datacenter| datacenter.name.as_str());
    let protocols = call.context.subscribers.iter();
    let mut all = Vec::from_iter(protocols.flat_map(|of| {
        of.of_service(service, datacenter).into_iter().map(|it| (it, of.protocol()))
    }));
    all.sort();
    let more = all.len().saturating_sub(MAX_LISTED);
    let shapes = all.into_iter().take(MAX_LISTED).map(|(it, protocol)| api::Subscriber {
        protocol: protocol.to_owned(),
        text: it.to_string(),
        id: it.id,
        address: it.address.to_string(),
        name: it.name,
        version: it.version.map(|it| it.0),
        current: it.is_current,
        rejected_version: it.rejected.as_ref().map(|(version, _)| version.0),
        error: it.rejected.map(|(_, error)| error),
        problem: it.problem,
    });
    (shapes.collect(), more)
}

/// The instances of a service that such clients do not get, although DNS serves them.
pub fn findings(
    call: &Call,
    view: &View,
    permissions: &Authorizer,
    service: &ServiceKey,
) -> Vec<Finding> {
    if call.remote.is_some() {
        return Vec::new();
    }

    let protocols = call.context.subscribers.iter();
    let left_out = protocols
        .flat_map(|of| of.left_out(view, service).into_iter().map(|it| (of.protocol(), it)));
    let findings = left_out.filter_map(|(protocol, (key, why))| {
        let row =
            view.listed(&key).map(|it| it.instance).filter(|row| permissions.instance_read(row))?;
        let detail = format!("clients of {protocol} do not get it: {why}");
        Some(about_row(FindingKind::Xds.finding(detail), row))
    });
    findings.collect()
}
