//! Decides which app of Marathon has each service port. Pure.
//!
//! No app gets a port that [`Owners`] gives to the agent, a local instance or another service's route.
//!
//! An app has its ports with or without tasks. Of several apps that want one port, the app that has it keeps it.
//! Otherwise the app that the catalog has known for longest gets it, and a suspended app comes last.

use crate::endpoints::Endpoint;
use crate::table::Table;
use catalog::View;
use model::{Folded, Index, Owner, Tenant, Text, TextMap};
use rutter_core::Finding;
use sinks::ports::{Denial, Owners};
use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};

/// The label of the apps of a blue and green deployment, which share their ports.
const GROUP: &str = "HAPROXY_DEPLOYMENT_GROUP";

/// An app. Two Marathons can have apps with the same id.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct AppName {
    source: Owner,
    id: Text,
}

impl AppName {
    fn of(endpoint: &Endpoint) -> AppName {
        AppName { source: endpoint.instance.owner.clone(), id: endpoint.app().clone() }
    }
}

/// A port with the app that has it.
pub struct Given {
    pub owner: AppName,
    /// The endpoints of that app and of its deployment group.
    pub endpoints: Vec<Endpoint>,
}

/// The ports that apps get, and why others do not.
#[derive(Default)]
pub struct Distribution {
    pub given: BTreeMap<u16, Given>,
    /// One for each port that an app with tasks does not get.
    pub diagnostics: BTreeSet<Finding>,
    /// The endpoints that clients of this machine do not reach at their service port, with the reason.
    pub refused_endpoints: Vec<(Endpoint, String)>,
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

/// Gives each port at `ip` to one app. `before` has the owners of the last distribution.
pub fn distribute(
    view: &View,
    table: &Table,
    before: &BTreeMap<u16, AppName>,
    ip: IpAddr,
    owners: &Owners,
) -> Distribution {
    let mut result = Distribution::default();

    for (port, all) in claims(view, table) {
        let mut claims = Vec::new();
        for claim in all {
            let service =
                claim.endpoint.map_or(claim.app.id.as_str(), |it| it.instance.service.as_str());

            let Some(denial) = owners.denial(SocketAddr::new(ip, port), service) else {
                claims.push(claim);
                continue;
            };
            let Some(endpoint) = claim.endpoint else { continue };

            let mut finding = denial.finding(port).about_service(service);
            finding.detail = format!("app {}: {}", claim.app.id, finding.detail);
            if !is_held_by(&denial, service) {
                result.refused_endpoints.push((endpoint.clone(), finding.detail.clone()));
            }
            result.diagnostics.insert(finding);
        }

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

        for claim in others {
            if let Some(endpoint) = claim.endpoint {
                let finding = diagnostic(&claim.app, &first.app, port);
                result.refused_endpoints.push((endpoint.clone(), finding.detail.clone()));
                result
                    .diagnostics
                    .insert(finding.about_service(endpoint.instance.service.as_str()));
            }
        }

        result.given.insert(port, Given { owner: first.app.clone(), endpoints });
    }

    result
}

/// Whether a local instance of this service has the port, so that clients of this machine reach the service without a proxy.
pub fn is_held_by(denial: &Denial, service: &str) -> bool {
    matches!(denial, Denial::Instance(Some(holder)) if Folded::same(holder.as_str(), service))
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
