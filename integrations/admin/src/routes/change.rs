//! Sets and removes a route.
//!
//! A request plans its change on one view, and applies it to a copy to see its effect. If another writer changes the route
//! or its owner meanwhile, the catalog rejects the command, and the request plans again.

use super::contents::Stock;
use super::outcome::Report;
use super::request::{self, Surroundings};
use super::{Target, guards, harms, parse, rights, watch};
use crate::service_ports::{self, ATTEMPTS};
use crate::weights::require_writable;
use api::{Effect, RouteChange, RouteOutcome};
use catalog::acl::{Access, Resource};
use catalog::names::effect::{self, Consequence, Scope};
use catalog::routes::{Batch, Change, Request, Rights, Step, StoredRoute};
use catalog::{Authorizer, Command, IfCached, ServiceKey, View};
use model::Index;
use model::route::{Route, RouteName, Users};
use rutter_core::Consistency;
use rutter_http::answer::Answer;
use rutter_http::call::Call;
use rutter_http::effect::{MAX_CONSEQUENCES, Mode, conflict, describe};
use rutter_http::problem::Problem;
use tracing::debug;

/// `PUT`: creates or changes the route in the body.
pub async fn set(mut call: Call) -> Result<Answer, Problem> {
    let mut request: RouteChange = serde_json::from_slice(&call.body().await?)
        .map_err(|error| Problem::Decode(error.to_string()))?;
    let name: RouteName = parse(&request.route)?;
    let watch_time = request.watch.as_deref().map(watch::parse_time).transpose()?;
    let keeps_service = request.service.is_empty();
    require_service(&call, &name, &request)?;

    let permissions = call.authorizer();
    let tenant = permissions.tenant();
    let mode = Mode { force: request.force, dry_run: request.dry_run };
    let _turn = match name {
        RouteName::Port(_) => Some(service_ports::take_turn(&call).await),
        RouteName::Host(..) => None,
    };

    for _ in 0..ATTEMPTS {
        let view = call.here().reader.current(Consistency::Default).await?;
        let before = view.route(tenant, &name)?;
        require_unchanged(&call, &name, before.as_ref())?;
        if keeps_service {
            request.service = present_service(&call, &name, before.as_ref())?;
        }

        let Wanted { mut route, users } =
            Wanted::by(&request, &name, before.as_ref(), &view, &permissions)?;
        if let (Some(time), Some(before)) = (watch_time, &before) {
            route.watch = watch::for_change(&call, &view, before, &route, time).await?;
        }

        if before.as_ref().is_some_and(|before| before.route == route) {
            if request.https == Some(true) && !mode.dry_run {
                retry_orders(&call, &route).await?;
            }
            return outcome(&call, &view, &view, &name, Effect::default());
        }

        // The rights come first, because the other refusals tell something about the present route.
        let command = command_to_set(&call, &view, before.as_ref(), &route, users)?;
        guards::check_storable(&call, &view, before.as_ref(), &route)?;
        if request.tag.is_none()
            && before.as_ref().is_some_and(|it| it.route.service.fold() != route.service.fold())
        {
            guards::check_all_versions(
                &view,
                tenant,
                &route,
                "Choose one with -tag=TAG, or all with -tag='*'",
            )?;
        }

        let asked = harms::Asked::by_command(&request, &route, before.as_ref());
        let (planned, mut effect) =
            plan(&call, &view, &name, &command, |harm| asked.includes(harm))?;
        effect.left_behind = left_behind(&view, &permissions, before.as_ref(), &route)?;
        if guards::gains_protection(before.as_ref(), &route) {
            guards::check_enforced(&call, &[&route], mode.force).await?;
        }
        if !mode.force {
            guards::check(&call, &view, &planned, before.as_ref(), &route).await?;
        }
        mode.check(&effect)?;

        if mode.dry_run {
            return outcome(&call, &view, &planned, &name, effect);
        }
        if call.write(call.here(), &permissions, vec![command], "").await? {
            return outcome(&call, &view, &call.here().reader.view(), &name, effect);
        }
        debug!(route = %name, "route changed by another writer; planning again");
    }

    Err(contended(&name))
}

/// The route after a request.
struct Wanted {
    route: Route,
    /// Its password file, if the request names one.
    users: Option<Users>,
}

impl Wanted {
    fn by(
        request: &RouteChange,
        name: &RouteName,
        before: Option<&StoredRoute>,
        view: &View,
        permissions: &Authorizer,
    ) -> Result<Wanted, Problem> {
        let site = view.exposure_around(permissions.tenant(), name)?;
        let surroundings = Surroundings { site, keeps_names: view.keeps_names() };

        let mut route = request::merged(request, name, before.map(|it| &it.route), &surroundings)?;
        let users = Stock { view, permissions }.fill(&mut route, request)?;
        request::validate(&route)?;
        Ok(Wanted { route, users })
    }
}

/// Only a pause can do without the service.
fn require_service(call: &Call, name: &RouteName, request: &RouteChange) -> Result<(), Problem> {
    if !request.service.is_empty() {
        require_publishable(call, name, &request.service)
    } else if request.paused.is_some() {
        require_some_route(call)
    } else {
        Err(Problem::bad("Missing service name"))
    }
}

/// Only its own team may publish a service.
pub(super) fn require_publishable(
    call: &Call,
    name: &RouteName,
    service: &str,
) -> Result<(), Problem> {
    require_writable(call, service)
        .map(drop)
        .map_err(|denied| rights::advise_handover(denied, call, name, service))
}

/// A token that could change no route must not learn which names exist, nor take its request for a success.
pub(super) fn require_some_route(call: &Call) -> Result<(), Problem> {
    let permissions = call.authorizer();
    if permissions.allows_any(Resource::Service, Access::Write) || permissions.operator_write() {
        return Ok(());
    }

    let advice = "use the token of the route's owner, which `rutter route list` names";
    Err(Problem::denied("service:write", "").advising(advice.to_owned()))
}

/// The service of a route that is to be paused or resumed.
fn present_service(
    call: &Call,
    name: &RouteName,
    before: Option<&StoredRoute>,
) -> Result<String, Problem> {
    let Some(StoredRoute { route, .. }) = before else {
        return Err(conflict(format!(
            "{name} has no route, and only a route can be paused; nothing changed. See `rutter route list {}`",
            name.root()
        )));
    };
    if !call.authorizer().service_read(route.service.as_str()) {
        return Err(rights::refusal_without_name(name));
    }

    require_writable(call, route.service.as_str())?;
    Ok(route.service.to_string())
}

/// Orders the certificates of a host and of its aliases again at once, if their last orders have failed.
pub(super) async fn retry_orders(call: &Call, route: &Route) -> Result<(), Problem> {
    for host in route.name.host().into_iter().chain(&route.options.site.aliases) {
        https::retry_order(call, host).await?;
    }
    Ok(())
}

fn command_to_set(
    call: &Call,
    view: &View,
    before: Option<&StoredRoute>,
    route: &Route,
    users: Option<Users>,
) -> Result<Command, Problem> {
    let unchanged = before.map_or(Index(0), |before| before.modified);
    let change = Change::Set(route.clone(), Some(unchanged));

    // Only a batch can bring a password file along, or be the first entry of its format.
    if users.is_none() && (view.keeps_names() || !change.needs_kept_names()) {
        return rights::command(call, view, &route.name, change);
    }

    let mut rights = Rights::default();
    rights::add(&mut rights, call, view, &route.name, &change)?;
    batch_command(view, vec![Step::Set(Box::new(route.clone()))], Vec::from_iter(users), rights)
}

/// The command that makes these changes if the routes are still as in `view`.
pub(super) fn batch_command(
    view: &View,
    steps: Vec<Step>,
    passwords: Vec<Users>,
    rights: Rights,
) -> Result<Command, Problem> {
    if !view.can_keep_names() {
        return Err(super::needs_kept_names("this change"));
    }

    let batch = Batch { steps, passwords, unchanged: view.tables().routes };
    Ok(Command::Route(Box::new(Request { change: Change::Batch(batch), rights })))
}

/// `DELETE`: removes the route in the parameter `route`, if it exists.
pub async fn remove(call: Call) -> Result<Answer, Problem> {
    let given = call.query.given("route").ok_or_else(|| Problem::bad("Missing route"))?;
    let name: RouteName = parse(given)?;
    let permissions = call.authorizer();
    let mode = Mode::of(&call);
    require_some_route(&call)?;

    for _ in 0..ATTEMPTS {
        let view = call.here().reader.current(Consistency::Default).await?;
        let Some(before) = view.route(permissions.tenant(), &name)? else {
            return outcome(&call, &view, &view, &name, Effect::default());
        };

        let command = command_to_remove(&call, &view, &name)?;
        require_unchanged(&call, &name, Some(&before))?;
        if let (Some(alias), Some(of)) = (name.host(), &before.route.alias_of) {
            return Err(guards::is_alias(alias, of));
        }
        let (planned, effect) =
            plan(&call, &view, &name, &command, |harm| harms::is_removal_of(&name, harm))?;
        mode.check(&effect)?;

        if mode.dry_run {
            return outcome(&call, &view, &planned, &name, effect);
        }
        if call.write(call.here(), &permissions, vec![command], "").await? {
            return outcome(&call, &view, &call.here().reader.view(), &name, effect);
        }
        debug!(route = %name, "owner changed by another writer; planning again");
    }

    Err(contended(&name))
}

fn command_to_remove(call: &Call, view: &View, name: &RouteName) -> Result<Command, Problem> {
    let change = Change::Remove(name.clone());

    // Only a batch makes a removal depend on the routes as they were read.
    if !call.query.has("cas") || !view.keeps_names() {
        return rights::command(call, view, name, change);
    }

    let mut rights = Rights::default();
    rights::add(&mut rights, call, view, name, &change)?;
    batch_command(view, vec![Step::Remove(name.clone())], Vec::new(), rights)
}

/// With the parameter `cas`, the route must have this `ModifyIndex`; 0 means that it must not exist.
fn require_unchanged(
    call: &Call,
    name: &RouteName,
    route: Option<&StoredRoute>,
) -> Result<(), Problem> {
    let Some(given) = call.query.given("cas") else { return Ok(()) };
    let expected =
        given.parse().map_err(|_| Problem::bad("Invalid cas: it must be a whole number"))?;

    let fault = match (route, Index(expected)) {
        (None, Index(0)) => return Ok(()),
        (Some(route), expected) if route.modified == expected => return Ok(()),
        (Some(route), _) if !call.authorizer().service_read(route.route.service.as_str()) => {
            return Err(rights::refusal_without_name(name));
        }
        (Some(_), Index(0)) => "exists already",
        (Some(_), _) => "has changed since you have read it",
        (None, _) => "was removed since you have read it",
    };
    Err(conflict(format!("the route {name} {fault}; nothing changed")))
}

/// The view after a command for the route `name`, and the effect of that command.
fn plan(
    call: &Call,
    view: &View,
    name: &RouteName,
    command: &Command,
    is_asked: impl Fn(&Consequence) -> bool,
) -> Result<(View, Effect), Problem> {
    let permissions = call.authorizer();
    let planned = view.after(vec![command.clone()], call.here().reader.now());

    let mut consequences =
        effect::between(view, &planned, permissions.tenant(), &[Scope::Name(name.clone())])?;
    harms::add_releases(&mut consequences, std::slice::from_ref(name));

    Ok((planned, describe(&consequences, &permissions, is_asked)))
}

/// The other routes to the tag that a switch leaves. Whoever stops that version next would take them down.
fn left_behind(
    view: &View,
    permissions: &Authorizer,
    before: Option<&StoredRoute>,
    route: &Route,
) -> IfCached<Vec<String>> {
    let Some(StoredRoute { route: old, .. }) = before else { return Ok(Vec::new()) };
    if old.tag.is_none()
        || Target::of(old) == Target::of(route)
        || !permissions.service_read(old.service.as_str())
    {
        return Ok(Vec::new());
    }

    let routes = view.routes_of_service(&ServiceKey::new(permissions.tenant(), &old.service))?;
    let others =
        routes.iter().map(|it| &it.route).filter(|it| it.name != old.name && it.alias_of.is_none());
    let staying = others.filter(|it| it.tag == old.tag);
    Ok(staying.take(MAX_CONSEQUENCES).map(|it| it.name.to_string()).collect())
}

/// The response to a request that has led from the view `then` to the view `now`.
fn outcome(
    call: &Call,
    then: &View,
    now: &View,
    name: &RouteName,
    effect: Effect,
) -> Result<Answer, Problem> {
    let outcome = Report::new(call, &call.authorizer(), then, now).of_route(name)?;

    Ok(Answer::json(&RouteOutcome { effect, ..outcome }))
}

fn contended(name: &RouteName) -> Problem {
    conflict(format!("others keep changing {name}; nothing changed, so try again"))
}
