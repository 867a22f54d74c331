//! Publishes the routes whose clients reach no instance, or that are paused. Only the leader does this, so each route is reported once.
//!
//! Plain service ports are left out. They stay reserved while their service is stopped, and need no proxy.

use crate::route_states::{self, MAX_ROUTES, Wanted};
use crate::routes::{Describer, Target, selection};
use api::RouteCondition;
use catalog::routes::StoredRoute;
use catalog::{Authorizer, IfCached, ServiceKey, Token, View, Watch};
use model::Tenant;
use model::route::{Group, Route};
use rutter_core::{Finding, FindingKind, Reporter};
use rutter_http::Context;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::sleep;

const PERIOD: Duration = Duration::from_secs(3);

/// What decides which proxies are meant to serve a route.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Audience {
    is_port: bool,
    group: Option<Group>,
}

/// The targets that had a healthy instance in the last round. Assessing all instances in each round would make an idle
/// leader's cost grow with the catalog.
#[derive(Default)]
struct HealthyTargets {
    view: Option<Arc<View>>,
    targets: BTreeSet<Target>,
}

impl HealthyTargets {
    /// Forgets the targets whose instances can be different in this view.
    fn follow(&mut self, view: &Arc<View>) {
        let tenant = Tenant::DEFAULT;
        let before = self.view.replace(Arc::clone(view));

        match before.and_then(|before| view.changed_sites(tenant, &before)) {
            Some(changed) => self.targets.retain(|target| {
                !changed.services.contains(&ServiceKey { tenant, service: target.service.clone() })
            }),
            None => self.targets.clear(),
        }
    }
}

/// On a server, for ever: keeps the findings about routes current.
pub(super) async fn publish_for_ever(context: &Context) {
    if !context.identity.server {
        return;
    }

    // Names are hidden later, for each reader of the findings.
    let mut token = Token::default();
    token.leave_unchecked();

    let reader = &context.datacenters.here().reader;
    let changes = reader.subscribe(&[Watch::Services(Tenant::DEFAULT)]);
    let reporter = Reporter::new();
    let mut healthy = HealthyTargets::default();

    loop {
        let view = reader.view();
        let mut routes = view.routes(Tenant::DEFAULT).unwrap_or_default();
        routes.retain(|stored| !stored.is_service_port && stored.route.alias_of.is_none());

        let mut findings = Vec::new();
        if reader.leadership().is_leader && !routes.is_empty() {
            let permissions = view.authorizer(&token);
            findings.extend(paused(&routes));

            healthy.follow(&view);
            let down = without_instance(&view, &permissions, &routes, &mut healthy.targets);
            findings.extend(down.unwrap_or_default());

            findings.extend(without_proxy(context, &permissions, &routes).await);
        } else {
            healthy = HealthyTargets::default();
        }
        reporter.set(findings);

        // A cluster without routes pays for no timer, and then keeps no old view alive.
        drop(view);
        if routes.is_empty() {
            changes.changed().await;
        }
        sleep(PERIOD).await;
    }
}

fn paused(routes: &[StoredRoute]) -> impl Iterator<Item = Finding> {
    let paused =
        routes.iter().map(|stored| &stored.route).filter(|route| route.options.site.is_paused);

    paused.map(|Route { name, service, .. }| {
        FindingKind::RoutePaused
            .finding(format!("the route {name} is paused, and answers 503"))
            .with_remedy(format!("end the pause with `rutter route pause {name} -undo`"))
            .about_service(service.as_str())
            .about_route(name)
    })
}

/// `healthy` has the targets that are known to have a healthy instance, and gets the others that have one.
fn without_instance(
    view: &View,
    permissions: &Authorizer,
    routes: &[StoredRoute],
    healthy: &mut BTreeSet<Target>,
) -> IfCached<Vec<Finding>> {
    let mut describer = Describer::new(view, permissions);

    let mut findings = Vec::new();
    for same_target in grouped(routes, Target::of) {
        let route = &same_target[0].route;
        let target = Target::of(route);
        if healthy.contains(&target) || describer.tally(route)?.healthy > 0 {
            healthy.insert(target);
            continue;
        }

        // A site is usually paused in order to stop its instances.
        let mut alike = Vec::new();
        for stored in same_target {
            if describer.entry(&stored.route)?.is_none_or(|entry| !entry.serving.is_paused) {
                alike.push(stored);
            }
        }
        if alike.is_empty() {
            continue;
        }

        let service = &route.service;
        let detail = format!(
            "{} cannot be reached, because {service} has no healthy instance{}",
            names(&alike),
            selection(route)
        );

        let finding = FindingKind::RouteDown.finding(detail);
        findings.push(finding.about_service(service.as_str()).about_route(&alike[0].route.name));
    }
    Ok(findings)
}

/// Routes with the same audience have the same proxies, so one of them stands for all.
///
/// A proxy that is meant to serve a route and cannot do so reports that itself.
async fn without_proxy(
    context: &Context,
    permissions: &Authorizer,
    routes: &[StoredRoute],
) -> Vec<Finding> {
    let audience = |route: &Route| Audience {
        is_port: route.name.port().is_some(),
        group: route.options.group.clone(),
    };
    let mut groups = grouped(routes, audience);
    groups.truncate(MAX_ROUTES);

    let samples = groups
        .iter()
        .map(|alike| Wanted { name: alike[0].route.name.clone(), stored: Some(alike[0].clone()) });
    let states = route_states::survey(context, permissions, &Vec::from_iter(samples)).await;

    let mut findings = Vec::new();
    for (alike, state) in groups.iter().zip(states.routes) {
        let has_proxy = state.proxies.iter().any(|proxy| proxy.state != RouteCondition::Left);
        if has_proxy && !state.is_group_empty {
            continue;
        }

        let route = &alike[0].route;
        let names = names(alike);
        let finding = match &route.options.group {
            None => FindingKind::RouteUnserved.finding(format!("no load balancer serves {names}")),
            Some(group) => FindingKind::RouteUnserved
                .finding(format!("no load balancer of the group {group} serves {names}"))
                .with_remedy(format!(
                    "add one with `rutter invite -load-balancer -group={group}`, or change the route's group"
                )),
        };
        findings.push(finding.about_service(route.service.as_str()).about_route(&route.name));
    }
    findings
}

/// The routes with equal keys. No group is empty.
fn grouped<K: Ord>(routes: &[StoredRoute], key: impl Fn(&Route) -> K) -> Vec<Vec<&StoredRoute>> {
    let mut groups: BTreeMap<K, Vec<&StoredRoute>> = BTreeMap::new();

    for stored in routes {
        groups.entry(key(&stored.route)).or_default().push(stored);
    }
    groups.into_values().collect()
}

/// Names the first route, and counts the others.
fn names(alike: &[&StoredRoute]) -> String {
    let first = &alike[0].route.name;

    match alike.len() - 1 {
        0 => format!("the route {first}"),
        others => format!("the route {first} and {others} more"),
    }
}
