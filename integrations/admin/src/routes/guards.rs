//! Refuses the likely mistakes that the table of names cannot show. `-force` skips only those that say so, and
//! those of [`check`].

use super::{Describer, Target, selection};
use crate::route_states::{self, Balancer};
use crate::service_ports;
use catalog::routes::{AliasConflict, MAX_ROUTES, MAX_ROUTES_OF_SERVICE, StoredRoute};
use catalog::{Authorizer, ServiceKey, View};
use model::route::{Host, Route, RouteName};
use model::{Folded, Instance, Tenant, is_haproxy_label};
use rutter_http::call::Call;
use rutter_http::effect::conflict;
use rutter_http::problem::Problem;
use std::collections::BTreeSet;

/// The endings of the labels that restrict who may use a site.
const PROTECTIONS: [&str; 2] = ["_AUTH", "_NETWORK_ALLOWED_ACL"];

/// The most tags that a refusal suggests.
const MAX_SUGGESTED: usize = 5;

/// Checks the change from `before` to `route`, which leads from `view` to `planned`.
pub(super) async fn check(
    call: &Call,
    view: &View,
    planned: &View,
    before: Option<&StoredRoute>,
    route: &Route,
) -> Result<(), Problem> {
    let permissions = call.authorizer();
    check_publication(planned, &permissions, before, route)?;

    let Some(StoredRoute { route: before, .. }) = before else { return Ok(()) };
    check_switch(view, &permissions, before, route)?;
    check_group(call, before, route).await
}

/// Refuses a route that the catalog would not store.
pub(super) fn check_storable(
    call: &Call,
    view: &View,
    before: Option<&StoredRoute>,
    route: &Route,
) -> Result<(), Problem> {
    let tenant = call.authorizer().tenant();

    if let (Some(port), None) = (route.name.port(), before) {
        service_ports::check_range(call, port)?;
    }
    if !view.has_room_for_route(tenant, route)? {
        return Err(Problem::Bad(format!(
            "a service can have {MAX_ROUTES_OF_SERVICE} routes, and a datacenter {MAX_ROUTES}; nothing changed"
        )));
    }

    match view.alias_conflict(tenant, route)? {
        None => Ok(()),
        Some(AliasConflict::Taken { alias, of }) => Err(is_alias(&alias, &of)),
        Some(AliasConflict::OwnSite(alias)) => Err(conflict(format!(
            "{alias} has paths or aliases of its own, so it cannot become an alias; nothing changed. Remove those first"
        ))),
    }
}

pub(super) fn is_alias(alias: &Host, of: &Host) -> Problem {
    conflict(format!(
        "{alias} is an alias of {of}, and shares its routes; nothing changed. Change {of} instead, or take the name from its \
         -alias"
    ))
}

/// Whether a route gets a password or networks that it has not had.
pub(super) fn gains_protection(before: Option<&StoredRoute>, route: &Route) -> bool {
    let new = &route.options.site;
    let old = before.map(|before| &before.route.options.site);

    new.is_private()
        && old.is_none_or(|old| old.password != new.password || old.networks != new.networks)
}

/// Refuses to protect routes while one of their load balancers could only refuse all their requests.
///
/// `force` accepts a load balancer that cannot get the passwords, because closing a site can be more urgent than serving it.
pub(super) async fn check_enforced(
    call: &Call,
    routes: &[&Route],
    force: bool,
) -> Result<(), Problem> {
    let Some(first) = routes.first() else { return Ok(()) };
    let balancers = route_states::balancers(&call.context, &call.authorizer(), &first.name).await;

    for route in routes {
        let name = &route.name;

        for Balancer { node, sink } in balancers.iter().filter(|it| it.serves(route)) {
            if !sink.knows_protection {
                return Err(conflict(format!(
                    "the load balancer on {node} runs rutter 0.3, which cannot protect {name}; nothing changed. Upgrade it first"
                )));
            }

            if let Some(obstacle) = &sink.password_obstacle
                && route.options.site.password.is_some()
                && !force
            {
                return Err(conflict(format!(
                    "the load balancer on {node} cannot get passwords, so it would answer 503 for {name}; nothing changed. It \
                     {obstacle}. Or use -force"
                )));
            }
        }
    }
    Ok(())
}

/// Refuses a route without a tag to a service that has several versions. Call it if the route has lost its tag unasked.
///
/// A route forgets its tag with its service. So the way back from a maintenance page would release every version.
pub(super) fn check_all_versions(
    view: &View,
    tenant: Tenant,
    route: &Route,
    remedy: &str,
) -> Result<(), Problem> {
    let key = ServiceKey::new(tenant, &route.service);

    // No route can select by a label.
    let tags_of = |instance: &Instance| {
        BTreeSet::from_iter(
            instance.tags.iter().filter(|tag| !is_haproxy_label(tag)).map(|tag| Folded::new(tag)),
        )
    };
    let sets = Vec::from_iter(view.service(&key)?.iter().map(|offer| tags_of(offer.instance)));
    let mut differing = BTreeSet::from_iter(sets.iter().flatten());
    differing.retain(|tag| sets.iter().any(|set| !set.contains(tag)));
    if differing.is_empty() {
        return Ok(());
    }

    let shown = Vec::from_iter(differing.iter().take(MAX_SUGGESTED).map(|tag| tag.as_str()));
    Err(conflict(format!(
        "the instances of {} differ in their tags ({}); nothing changed. {remedy}",
        route.service,
        shown.join(", ")
    )))
}

/// Refuses to move a route to a group without a load balancer, which is most often a typo.
async fn check_group(call: &Call, before: &Route, route: &Route) -> Result<(), Problem> {
    let Some(group) = &route.options.group else { return Ok(()) };
    if before.options.group.as_ref() == Some(group) {
        return Ok(());
    }

    let balancers = route_states::balancers(&call.context, &call.authorizer(), &route.name).await;
    if balancers.iter().any(|balancer| balancer.serves(route)) {
        return Ok(());
    }

    let name = &route.name;
    let consequence = match name.port() {
        // The proxies of other machines go on serving it on loopback.
        Some(_) => format!("{name} would not be open to the network"),
        None => format!("the change would take {name} down"),
    };
    Err(conflict(format!(
        "no load balancer of the group {group} responds, so {consequence}; nothing changed. Use -force to change it \
         anyway"
    )))
}

/// Refuses to publish a protected service under a name to which its protection does not apply.
fn check_publication(
    planned: &View,
    permissions: &Authorizer,
    before: Option<&StoredRoute>,
    route: &Route,
) -> Result<(), Problem> {
    let is_public = |route: &Route| route.name.port().is_none() || route.options.group.is_some();
    let was_public = before.is_some_and(|StoredRoute { route: before, .. }| {
        is_public(before) && before.service.fold() == route.service.fold()
    });
    if was_public || !is_public(route) || route.options.exceptions.is_unprotected {
        return Ok(());
    }

    // Labels that protect only a path of the host leave the rest of it open on purpose.
    let tenant = permissions.tenant();
    if let RouteName::Host(host, _) = &route.name
        && planned.site(tenant, host)?.entries.iter().any(|entry| {
            entry.route().is_some_and(|it| it.route.name == route.name)
                && !entry.protection.is_empty()
        })
    {
        return Ok(());
    }

    let offers = planned.service(&ServiceKey::new(tenant, &route.service))?;
    let mut selected = offers.iter().filter(|offer| route.selects(offer.instance));
    let remedy = match route.name {
        RouteName::Host(..) => "Add the host to its label HAPROXY_0_VHOST",
        RouteName::Port(_) => "Publish it with the labels HAPROXY_GROUP and HAPROXY_0_PORT instead",
    };
    match selected.find_map(|offer| protecting_label(offer.instance)) {
        Some(label) => Err(conflict(format!(
            "{} is protected by {label:?}, which does not apply to {}, so the route would open it to everyone; nothing \
             changed. {remedy}, or use -force",
            route.service, route.name
        ))),
        None => Ok(()),
    }
}

fn protecting_label(instance: &Instance) -> Option<&str> {
    let of_meta = instance.meta.iter().flatten().map(|(name, _)| name.as_str());
    let of_tags = instance.tags.iter().filter_map(|tag| Some(tag.split_once('=')?.0));

    of_meta.chain(of_tags).map(str::trim).filter(|name| is_haproxy_label(name)).find(|name| {
        let name = name.to_ascii_uppercase();
        PROTECTIONS.iter().any(|ending| name.ends_with(ending))
    })
}

/// Refuses to switch a route to a target without a healthy instance, even if the route is down already.
fn check_switch(
    view: &View,
    permissions: &Authorizer,
    before: &Route,
    route: &Route,
) -> Result<(), Problem> {
    if Target::of(before) == Target::of(route) {
        return Ok(());
    }

    let tally = Describer::new(view, permissions).tally(route)?;
    if tally.healthy > 0 {
        return Ok(());
    }

    Err(conflict(format!(
        "{}, so the switch would take {} down; nothing changed. Use -force to switch anyway",
        without_healthy(route, tally.all),
        route.name
    )))
}

pub(super) fn without_healthy(route: &Route, instances: usize) -> String {
    let service = &route.service;
    let with_tag = selection(route);

    if instances == 0 {
        format!("{service} has no instance{with_tag}")
    } else {
        format!("no instance of {service}{with_tag} is healthy")
    }
}
