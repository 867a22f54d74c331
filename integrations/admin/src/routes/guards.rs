//! Refuses the changes that would take a working name down or expose it. `-force` skips these checks.

use super::change::conflict;
use super::{Describer, Target, selection};
use crate::route_states;
use catalog::routes::StoredRoute;
use catalog::{Authorizer, ServiceKey, View};
use model::route::Route;
use model::{Instance, is_haproxy_label};
use rutter_http::call::Call;
use rutter_http::problem::Problem;

/// The endings of the labels that restrict who may use a site. A route has no such settings.
const PROTECTIONS: [&str; 2] = ["_AUTH", "_NETWORK_ALLOWED_ACL"];

/// Checks the change from `before` to `route`.
pub(super) async fn check(
    call: &Call,
    view: &View,
    before: Option<&StoredRoute>,
    route: &Route,
) -> Result<(), Problem> {
    let permissions = call.authorizer();
    check_switch(view, &permissions, before, route)?;
    check_publication(view, &permissions, before, route)?;

    match before {
        Some(before) => check_group(call, &before.route, route).await,
        None => check_protection(view, &permissions, route),
    }
}

/// Refuses to move a route to a group without a load balancer, which is most often a typo.
async fn check_group(call: &Call, before: &Route, route: &Route) -> Result<(), Problem> {
    let Some(group) = &route.options.group else { return Ok(()) };
    if before.options.group.as_ref() == Some(group)
        || route_states::has_group(&call.context, &route.name, group).await
    {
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

/// Refuses to take a name from labels that ask for a password or limit the clients' networks.
fn check_protection(view: &View, permissions: &Authorizer, route: &Route) -> Result<(), Problem> {
    let tenant = permissions.tenant();
    if !view.is_name_free(tenant, &route.name)? {
        return Ok(());
    }

    for service in view.labelled(tenant, &route.name.root())? {
        let offers = view.service(&ServiceKey { tenant, service })?;

        if let Some(label) = offers.iter().find_map(|offer| protecting_label(offer.instance)) {
            return Err(conflict(format!(
                "the service whose labels serve {} is protected by {label:?}, and a route would open it to everyone; \
                 nothing changed. Use -force to set the route anyway",
                route.name.root()
            )));
        }
    }
    Ok(())
}

/// Refuses to publish a service that asks for a password or limits the clients' networks, because a route does neither.
fn check_publication(
    view: &View,
    permissions: &Authorizer,
    before: Option<&StoredRoute>,
    route: &Route,
) -> Result<(), Problem> {
    let is_public = |route: &Route| route.name.port().is_none() || route.options.group.is_some();
    let was_public = before.is_some_and(|StoredRoute { route: before, .. }| {
        is_public(before) && before.service.fold() == route.service.fold()
    });
    if was_public || !is_public(route) {
        return Ok(());
    }

    let offers = view.service(&ServiceKey::new(permissions.tenant(), &route.service))?;
    match offers.iter().find_map(|offer| protecting_label(offer.instance)) {
        Some(label) => Err(conflict(format!(
            "{} is protected by {label:?}, and a route would open it to everyone; nothing changed. Publish it with the \
             labels HAPROXY_GROUP and HAPROXY_0_VHOST instead, or use -force",
            route.service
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

/// Refuses to move traffic to a target without a healthy instance. A name that nothing serves yet has no traffic to lose.
fn check_switch(
    view: &View,
    permissions: &Authorizer,
    before: Option<&StoredRoute>,
    route: &Route,
) -> Result<(), Problem> {
    let is_switch = match before.map(|before| &before.route) {
        Some(before) => Target::of(before) != Target::of(route),
        None if view.is_name_free(permissions.tenant(), &route.name)? => {
            !view.labelled(permissions.tenant(), &route.name.root())?.is_empty()
        }
        None => false,
    };
    if !is_switch {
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
