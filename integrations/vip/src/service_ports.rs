//! Decides which app of Marathon, or which service, has each service port. Pure.
//!
//! An app has its ports with or without tasks. Of several apps that want one port, the app that has it keeps it.
//! Otherwise the app that the catalog has known for longest gets it, and a suspended app comes last.

use crate::endpoints::Endpoint;
use crate::table::Table;
use catalog::View;
use model::{Index, Owner, Tenant, Text, TextMap};
use rutter_core::Finding;
use std::collections::{BTreeMap, BTreeSet};

/// The label of the apps of a blue and green deployment, which share their ports.
const GROUP: &str = "HAPROXY_DEPLOYMENT_GROUP";

/// An app. Two Marathons can have apps with the same id.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct AppName {
    source: Owner,
    id: Text,
}

impl AppName {
    fn of(Endpoint { instance, .. }: &Endpoint) -> AppName {
        match instance.app() {
            Some(app) => AppName { source: instance.owner.clone(), id: app.id.clone() },
            // The instances of a service belong together, although each agent owns its own.
            None => AppName { source: Owner::http(), id: instance.service.fold().text().clone() },
        }
    }
}

/// A port with the app that has it.
pub struct Given {
    pub owner: AppName,
    /// The endpoints of that app and of its deployment group.
    pub endpoints: Vec<Endpoint>,
    /// One for each other app that has tasks for the port.
    pub diagnostics: Vec<Finding>,
}

/// An app that wants a port, for itself or for one of its tasks.
struct Claim<'v> {
    app: AppName,
    /// The deployment group, or else the app's id.
    group: &'v Text,
    is_suspended: bool,
    since: Index,
    version: Option<&'v Text>,
    endpoint: Option<&'v Endpoint>,
}

/// Gives each port to one app. `before` has the owners of the last distribution.
pub fn distribute(
    view: &View,
    table: &Table,
    before: &BTreeMap<u16, AppName>,
) -> BTreeMap<u16, Given> {
    let mut given = BTreeMap::new();

    for (port, claims) in claims(view, table) {
        let first = claims.iter().min_by_key(|claim| {
            let is_new = before.get(&port) != Some(&claim.app);
            (is_new, claim.is_suspended, claim.since, claim.version)
        });
        let Some(first) = first else { continue };

        let is_with_first = |claim: &&Claim| {
            claim.app == first.app
                || claim.app.source == first.app.source && claim.group == first.group
        };
        let (own, others): (Vec<&Claim>, Vec<&Claim>) = claims.iter().partition(is_with_first);

        let mut endpoints: Vec<Endpoint> =
            own.iter().filter_map(|claim| claim.endpoint.cloned()).collect();
        endpoints.sort_by_key(|endpoint| (endpoint.address, endpoint.standing));
        endpoints.dedup_by_key(|endpoint| endpoint.address);

        let refused = others.iter().filter(|claim| claim.endpoint.is_some());
        let refused: BTreeSet<&AppName> = refused.map(|claim| &claim.app).collect();
        let diagnostics =
            refused.into_iter().map(|app| diagnostic(app, &first.app, port)).collect();

        given.insert(port, Given { owner: first.app.clone(), endpoints, diagnostics });
    }

    given
}

fn claims<'v>(view: &'v View, table: &'v Table) -> BTreeMap<u16, Vec<Claim<'v>>> {
    let mut claims: BTreeMap<u16, Vec<Claim<'v>>> = BTreeMap::new();
    let group = |labels: Option<&'v TextMap>, id: &'v Text| {
        labels.and_then(|it| it.get(GROUP)).unwrap_or(id)
    };

    for row in view.apps(Tenant::DEFAULT).into_iter().flatten() {
        for port in row.app.service_ports.iter().filter(|port| **port > 0) {
            claims.entry(*port).or_default().push(Claim {
                app: AppName { source: row.owner.clone(), id: row.app.id.clone() },
                group: group(Some(&row.labels), &row.app.id),
                is_suspended: row.is_suspended,
                since: row.created,
                version: Some(&row.app.version),
                endpoint: None,
            });
        }
    }

    // The tasks of an earlier definition still use its ports.
    for (port, endpoints) in table.services().flat_map(|service| &service.service_ports) {
        claims.entry(*port).or_default().extend(endpoints.iter().map(|endpoint| Claim {
            app: AppName::of(endpoint),
            group: group(endpoint.instance.meta.as_ref(), endpoint.app()),
            is_suspended: false,
            since: endpoint.instance.created,
            version: endpoint.instance.app().map(|app| &app.version),
            endpoint: Some(endpoint),
        }));
    }

    claims
}

fn diagnostic(app: &AppName, owner: &AppName, port: u16) -> Finding {
    let of_source =
        if app.source == owner.source { String::new() } else { format!(" of {}", owner.source) };
    let detail = format!(
        "app {}: {}{of_source} has the service port {port}; give it another one",
        app.id, owner.id
    );

    Finding::bad_input("service port is taken", detail)
}
