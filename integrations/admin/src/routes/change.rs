//! Sets and removes a route.
//!
//! A request plans its change on one view. If another writer changes the route or its owner meanwhile, the catalog rejects
//! the command, and the request plans again.

use super::guards::{self, without_healthy};
use super::{Describer, parse, request, rights};
use crate::service_ports::{self, ATTEMPTS};
use crate::weights::require_writable;
use api::{OrderState, RouteChange, RouteOutcome};
use catalog::acl::{Access, Resource};
use catalog::routes::{Change, MAX_ROUTES, MAX_ROUTES_OF_SERVICE, StoredRoute};
use catalog::{Authorizer, IfCached, View};
use http::StatusCode;
use model::route::{Host, RouteName};
use model::{Index, Tenant, Timestamp};
use rutter_core::Consistency;
use rutter_http::answer::Answer;
use rutter_http::call::Call;
use rutter_http::problem::Problem;
use tracing::debug;

/// `PUT`: creates or changes the route in the body.
pub async fn set(mut call: Call) -> Result<Answer, Problem> {
    let request: RouteChange = serde_json::from_slice(&call.body().await?)
        .map_err(|error| Problem::Decode(error.to_string()))?;
    let name: RouteName = parse(&request.route)?;
    if request.service.is_empty() {
        return Err(Problem::bad("Missing service name"));
    }
    require_writable(&call, &request.service)?;

    let permissions = call.authorizer();
    let _turn = match name {
        RouteName::Port(_) => Some(service_ports::take_turn(&call).await),
        RouteName::Host(..) => None,
    };

    for _ in 0..ATTEMPTS {
        let view = call.here().reader.current(Consistency::Default).await?;
        let before = view.route(permissions.tenant(), &name)?;
        let mut route = request::merged(&request, &name, before.as_ref().map(|it| &it.route))?;

        // Whoever adds a path to a secure site does not expect it to be served in plain text.
        if before.is_none() && request.https.is_none() {
            let root = view.route(permissions.tenant(), &name.root())?;
            route.options.is_https = root.is_some_and(|root| root.route.options.is_https);
        }

        if before.as_ref().is_some_and(|before| before.route == route) {
            if let (Some(true), Some(host)) = (request.https, name.host()) {
                https::retry_order(&call, host).await?;
            }
            return outcome(&call, &view, &name, before);
        }

        // The rights come first, because the other refusals tell something about the present route.
        let unchanged = before.as_ref().map_or(Index(0), |before| before.modified);
        let change = Change::Set(route.clone(), Some(unchanged));
        let command = rights::command(&call, &view, &name, change)?;

        if let (Some(port), None) = (name.port(), &before) {
            service_ports::check_range(&call, port)?;
        }
        if !view.has_room_for_route(permissions.tenant(), &route)? {
            return Err(Problem::Bad(format!(
                "a service can have {MAX_ROUTES_OF_SERVICE} routes, and a datacenter {MAX_ROUTES}; nothing changed"
            )));
        }
        if !request.force {
            guards::check(&call, &view, before.as_ref(), &route).await?;
        }

        if call.write(call.here(), &permissions, vec![command], "").await? {
            return outcome(&call, &view, &name, before);
        }
        debug!(route = %name, "route changed by another writer; planning again");
    }

    Err(contended(&name))
}

/// `DELETE`: removes the route in the parameter `route`, if it exists.
pub async fn remove(call: Call) -> Result<Answer, Problem> {
    let given = call.query.given("route").ok_or_else(|| Problem::bad("Missing route"))?;
    let name: RouteName = parse(given)?;
    let permissions = call.authorizer();

    // A token that could remove no route must not learn which names exist, nor take its request for a success.
    let may_own = permissions.allows_any(Resource::Service, Access::Write);
    if !may_own && !permissions.operator_write() {
        let advice = "use the token of the route's owner, which `rutter route list` names";
        return Err(Problem::denied("service:write", "").advising(advice.to_owned()));
    }

    for _ in 0..ATTEMPTS {
        let view = call.here().reader.current(Consistency::Default).await?;
        let Some(before) = view.route(permissions.tenant(), &name)? else {
            return outcome(&call, &view, &name, None);
        };

        let command = rights::command(&call, &view, &name, Change::Remove(name.clone()))?;
        if call.write(call.here(), &permissions, vec![command], "").await? {
            return outcome(&call, &view, &name, Some(before));
        }
        debug!(route = %name, "owner changed by another writer; planning again");
    }

    Err(contended(&name))
}

/// The response to a request that has found `before` in the view `then`, and has succeeded.
fn outcome(
    call: &Call,
    then: &View,
    name: &RouteName,
    before: Option<StoredRoute>,
) -> Result<Answer, Problem> {
    let permissions = call.authorizer();
    let time = call.here().reader.now();
    let now = call.here().reader.view();
    let after = now.route(permissions.tenant(), name)?;

    let mut outcome = RouteOutcome {
        before: describe(then, &permissions, before.as_ref(), time)?,
        after: describe(&now, &permissions, after.as_ref(), time)?,
        index: now.index().0,
        notes: Vec::new(),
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
    if let RouteName::Host(host, path) = name
        && path.is_root()
    {
        outcome.notes.extend(note_on_paths(then, &now, permissions.tenant(), host)?);

        if let Some(after) = &after {
            outcome.notes.extend(note_on_https(
                before.as_ref(),
                after,
                &now,
                permissions.tenant(),
            )?);
        }
    }

    Ok(Answer::json(&outcome))
}

/// Whoever removes or reassigns a host may believe that its paths have gone too.
fn note_on_paths(then: &View, now: &View, tenant: Tenant, host: &Host) -> IfCached<Option<String>> {
    let routes = now.routes_of_host(tenant, host)?;
    let has_root = now.route(tenant, &host.clone().into())?.is_some();
    let has_paths = routes.len() > usize::from(has_root);
    let is_reassigned = then.host_owner(tenant, host)? != now.host_owner(tenant, host)?;

    Ok(if has_paths && !has_root {
        Some(format!("{host} still has routes with paths, and keeps its owner"))
    } else if has_paths && is_reassigned {
        Some(format!("the paths of {host} keep their services; see `rutter route list {host}`"))
    } else {
        None
    })
}

/// Whoever turns HTTPS on or off for a host may believe that its paths follow.
fn note_on_https(
    before: Option<&StoredRoute>,
    root: &StoredRoute,
    view: &View,
    tenant: Tenant,
) -> IfCached<Option<String>> {
    let is_https = root.route.options.is_https;
    let was_https = before.is_some_and(|before| before.route.options.is_https);
    let Some(host) = root.route.name.host() else { return Ok(None) };

    let routes = view.routes_of_host(tenant, host)?;
    let has_differing_path = routes.iter().any(|it| it.route.options.is_https != is_https);
    if is_https == was_https || !has_differing_path {
        return Ok(None);
    }

    let kept = if is_https { "are still served in plain text" } else { "keep -https" };
    Ok(Some(format!("some paths of {host} {kept}; see `rutter route list {host}`")))
}

/// The owner of a host can replace a route whose service it may not read, and then learns only its name.
fn describe(
    view: &View,
    permissions: &Authorizer,
    stored: Option<&StoredRoute>,
    time: Timestamp,
) -> IfCached<Option<api::Route>> {
    let Some(stored) = stored else { return Ok(None) };

    if !permissions.service_read(stored.route.service.as_str()) {
        return Ok(Some(api::Route { route: stored.route.name.to_string(), ..Default::default() }));
    }
    Describer::new(view, permissions).with_certificates(time).describe(stored).map(Some)
}

fn contended(name: &RouteName) -> Problem {
    conflict(format!("others keep changing {name}; nothing changed, so try again"))
}

pub(super) fn conflict(text: String) -> Problem {
    Problem::Own { status: StatusCode::CONFLICT, code: "RouteConflict", text }
}
