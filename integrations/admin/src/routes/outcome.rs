//! Reports what a request has done to a route, and what its author may not have expected.

use super::Describer;
use super::guards::without_healthy;
use api::{OrderState, RouteOutcome};
use catalog::names::Exposure;
use catalog::routes::StoredRoute;
use catalog::{Authorizer, IfCached, View};
use model::route::{Host, Route, RouteName};
use model::{Index, Tenant};
use rutter_http::call::Call;

/// Describes the views before and after a request.
pub(super) struct Report<'r> {
    old: Describer<'r>,
    new: Describer<'r>,
    /// An index of the catalog that includes the change.
    index: Index,
}

impl<'r> Report<'r> {
    pub fn new(
        call: &Call,
        permissions: &'r Authorizer,
        then: &'r View,
        now: &'r View,
    ) -> Report<'r> {
        let reader = &call.here().reader;
        let describer = |view| Describer::new(view, permissions).with_certificates(reader.now());

        Report { old: describer(then), new: describer(now), index: reader.view().index() }
    }

    /// What has become of a route. The effect is left empty.
    pub fn of_route(&mut self, name: &RouteName) -> IfCached<RouteOutcome> {
        let Report { old, new, index } = self;
        let then = old.view;
        let now = new.view;
        let tenant = new.permissions.tenant();
        let before = then.route(tenant, name)?;
        let after = now.route(tenant, name)?;

        let mut outcome = RouteOutcome {
            before: describe_route(old, before.as_ref())?,
            after: describe_route(new, after.as_ref())?,
            index: index.0,
            ..RouteOutcome::default()
        };

        if let Some((stored, shown)) = after.as_ref().zip(outcome.after.as_ref())
            && shown.healthy_instances == 0
        {
            let cause = without_healthy(&stored.route, shown.instances);
            outcome.notes.push(format!("{cause}, so {name} cannot be reached yet"));
        }
        if let Some(order) = outcome.after.as_ref().and_then(|shown| shown.order.as_ref())
            && order.state != OrderState::Running
        {
            outcome.notes.push(order.with_remedy());
        }
        if let Some(new) = &after
            && before.as_ref().is_none_or(|old| old.route.options != new.route.options)
        {
            outcome.notes.extend(note_on_missing_https(&new.route));
        }
        if let Some((old, new)) = before.as_ref().zip(after.as_ref())
            && old.watch.as_ref().is_some_and(|watch| watch.verdict.is_none())
            && new.watch.is_none()
        {
            outcome.notes.push(format!(
                "the last switch of {name} is not watched any more, and will not be undone"
            ));
        }
        if let RouteName::Host(host, path) = name
            && path.is_root()
        {
            if let (None, Some(new)) = (&before, &after) {
                outcome.notes.extend(note_on_plain_text(&new.route, now, tenant, host));
            }
            outcome.notes.extend(note_on_paths(then, now, tenant, host)?);
            outcome.notes.extend(note_on_exceptions(before.as_ref(), now, tenant, host)?);
            outcome.notes.extend(note_on_own_passwords(before.as_ref(), now, tenant, host)?);
        }

        Ok(outcome)
    }
}

/// Whoever sets a removed route again may believe that it has kept its HTTPS, as the host has kept its certificate.
fn note_on_plain_text(new: &Route, view: &View, tenant: Tenant, host: &Host) -> Option<String> {
    let has_own = view.certificate_for(tenant, host).is_some_and(|it| it.names.contains(host));

    (has_own && !new.options.is_https)
        .then(|| format!("{host} has a certificate, but is also served in plain text; add -https"))
}

/// HTTPS is not required with these options, because a proxy in front may provide it.
fn note_on_missing_https(Route { name, options, .. }: &Route) -> Option<String> {
    if options.is_https {
        None
    } else if options.site.password.is_some() {
        Some(format!(
            "the passwords of {name} travel in plain text, unless a proxy in front has HTTPS; add -https"
        ))
    } else if options.site.has_hsts {
        Some(format!(
            "HSTS applies only to requests over HTTPS, which {name} does not have; add -https"
        ))
    } else {
        None
    }
}

/// Whoever removes or reassigns a host may believe that its paths have gone too.
fn note_on_paths(then: &View, now: &View, tenant: Tenant, host: &Host) -> IfCached<Option<String>> {
    let routes = now.routes_of_host(tenant, host)?;
    let has_root = now.route(tenant, &host.clone().into())?.is_some();
    let has_paths = routes.len() > usize::from(has_root);
    let former_owner = then.host_owner(tenant, host)?;
    let is_reassigned = former_owner.is_some() && former_owner != now.host_owner(tenant, host)?;

    Ok(if has_paths && !has_root {
        Some(format!("{host} still has routes with paths, and keeps its owner"))
    } else if has_paths && is_reassigned {
        Some(format!("the paths of {host} keep their services; see `rutter route list {host}`"))
    } else {
        None
    })
}

/// Whoever changes the group or the HTTPS of a host may believe that all its paths follow.
fn note_on_exceptions(
    before: Option<&StoredRoute>,
    view: &View,
    tenant: Tenant,
    host: &Host,
) -> IfCached<Option<String>> {
    let routes = view.routes_of_host(tenant, host)?;
    let Some(root) = routes.first().filter(|it| it.route.name.parent().is_none()) else {
        return Ok(None);
    };

    let exposure = group_and_https(root);
    let has_changed = before.map(group_and_https).unwrap_or_default() != exposure;
    let differing = routes.iter().find(|it| has_changed && group_and_https(it) != exposure);

    Ok(differing.map(|it| {
        format!("{} keeps its own group or HTTPS; see `rutter route list {host}`", it.route.name)
    }))
}

/// Whoever gives a host a password may believe that it now guards all paths.
fn note_on_own_passwords(
    before: Option<&StoredRoute>,
    view: &View,
    tenant: Tenant,
    host: &Host,
) -> IfCached<Option<String>> {
    let routes = view.routes_of_host(tenant, host)?;
    let password = |stored: &StoredRoute| stored.route.options.site.password;
    let Some((root, paths)) = routes.split_first() else { return Ok(None) };

    if root.route.name.parent().is_some()
        || password(root).is_none()
        || password(root) == before.and_then(password)
    {
        return Ok(None);
    }
    let differing =
        paths.iter().find(|path| password(path).is_some_and(|own| Some(own) != password(root)));
    Ok(differing.map(|it| {
        format!("{} keeps its own password file; see `rutter route list {host}`", it.route.name)
    }))
}

fn group_and_https(stored: &StoredRoute) -> Exposure {
    Exposure { is_guarded: false, ..Exposure::of(&stored.route) }
}

/// The owner of a host can replace a route whose service it may not read, and then learns only its name.
fn describe_route(
    describer: &mut Describer<'_>,
    stored: Option<&StoredRoute>,
) -> IfCached<Option<api::Route>> {
    let Some(stored) = stored else { return Ok(None) };

    if !describer.permissions.service_read(stored.route.service.as_str()) {
        return Ok(Some(api::Route { route: stored.route.name.to_string(), ..Default::default() }));
    }
    describer.describe(stored).map(Some)
}
