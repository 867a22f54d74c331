//! `GET /v1/rutter/route-states`: what each proxy does for some routes, for `route set -wait`, `why` and the web UI.
//!
//! A node that has the routes asks the proxies directly, so the caller needs only `service:read` for the route's service,
//! and a load balancer knows the states while the servers are down. Any other agent passes the request to its server.
//!
//! `request` reads a URL, and `verdict` puts the responses into words.

mod request;
mod verdict;

use crate::proxies::shown_node;
use crate::routes::{Describer, parse};
use crate::waits::{self, Reply, Round};
use api::{RouteAtProxies, RouteStates};
use catalog::names::{Entry, Protection};
use catalog::routes::StoredRoute;
use catalog::{Authorizer, IfCached, View};
use model::route::{Network, Route, RouteName};
use model::{Index, Tenant, Timestamp};
use request::Request;
use rutter_core::{ProxyHost, ProxyQuestion, ProxyRoutes};
use rutter_http::Context;
use rutter_http::answer::Answer;
use rutter_http::call::Call;
use rutter_http::problem::Problem;
use std::collections::BTreeMap;

/// The most routes of one request.
pub(crate) const MAX_ROUTES: usize = 100;

/// A name that the proxies are asked for.
pub(crate) struct Wanted {
    pub name: RouteName,
    /// `None` if the name has no route, so that no proxy should serve it.
    pub stored: Option<StoredRoute>,
}

/// Reports on each `route`, or on the route that a `request` takes. With `index`, this agent first catches up to it.
pub async fn states(mut call: Call) -> Result<Answer, Problem> {
    if let Some(answer) = from_server(&mut call).await {
        return Ok(answer);
    }

    let names = call.query.all("route").map(parse::<RouteName>).collect::<Result<Vec<_>, _>>()?;
    let request = call.query.given("request").map(parse::<Request>).transpose()?;
    let client = call.query.given("from").map(parse::<Network>).transpose()?;
    let is_valid = match request {
        Some(_) => names.is_empty(),
        None => (1..=MAX_ROUTES).contains(&names.len()),
    };
    if !is_valid {
        return Err(Problem::Bad(format!("Give one request, or 1 to {MAX_ROUTES} routes")));
    }

    let index = match call.query.given("index").map(str::parse) {
        Some(Ok(index)) => Index(index),
        Some(Err(_)) => return Err(Problem::bad("Invalid index")),
        None => Index(0),
    };
    let reader = &call.here().reader;
    reader.reached(index).await;

    let permissions = call.authorizer();
    let find = |view: &View| match &request {
        Some(request) => Ok(Found::by_request(view, &permissions, request)?),
        None => Ok(Found::by_names(view, &permissions, &names)?),
    };
    let found = call.evaluate(reader.view(), find).await?;

    // An older version of a route would pass for the change that the caller waits for.
    if found.index < index {
        return Err(Problem::Own {
            status: http::StatusCode::SERVICE_UNAVAILABLE,
            code: "Behind",
            text: format!("this agent has not received the index {} yet; try again", index.0),
        });
    }

    let mut states = survey(&call.context, &permissions, &found.wanted).await;
    for (route, wanted) in states.routes.iter_mut().zip(&found.wanted) {
        if found.paused.contains(&wanted.name) {
            verdict::note_pause(route);
        }

        if let Some(protection) = found.protections.get(&wanted.name) {
            route.needs_password = protection.has_password();
            route.limits_networks = protection.limits_networks();
            route.admits_client = client.as_ref().and_then(|client| protection.admits(client));
        }
    }

    Ok(Answer::json(&RouteStates {
        labelled_services: found.labelled_services,
        other_routes: found.other_routes,
        ..states
    }))
}

/// Routes come only with all instances, which an agent should not fetch for one question.
///
/// After any error, the agent fetches them after all.
async fn from_server(call: &mut Call) -> Option<Answer> {
    let reader = &call.here().reader;
    let has_routes = reader.view().domain_rules(Tenant::DEFAULT).is_ok();
    if has_routes || !call.may_forward() || !reader.contact().has_leader {
        return None;
    }

    let answer = call.forward(true).await.ok()??;
    answer.status.is_success().then_some(answer)
}

/// What the catalog says about the names of a request, as far as the caller may read it.
#[derive(Default)]
struct Found {
    index: Index,
    wanted: Vec<Wanted>,
    /// The names among them that are paused, by their routes or by their sites.
    paused: Vec<RouteName>,
    /// The protection of those that have one.
    protections: BTreeMap<RouteName, Protection>,
    labelled_services: Vec<String>,
    other_routes: Vec<String>,
}

impl Found {
    fn by_names(view: &View, permissions: &Authorizer, names: &[RouteName]) -> IfCached<Found> {
        let mut found = Found { index: view.index(), ..Found::default() };

        for name in names {
            let stored = view.route(permissions.tenant(), name)?;
            if stored.as_ref().is_none_or(|stored| may_read(permissions, stored)) {
                found.wanted.push(Wanted { name: name.clone(), stored });
            }
        }
        found.with_entries(view, permissions)
    }

    /// Adds what the table of names says about the routes.
    fn with_entries(mut self, view: &View, permissions: &Authorizer) -> IfCached<Found> {
        let mut describer = Describer::new(view, permissions);

        for StoredRoute { route, .. } in self.wanted.iter().filter_map(|it| it.stored.as_ref()) {
            let Some(entry) = describer.entry(route)? else { continue };

            if entry.serving.is_paused {
                self.paused.push(route.name.clone());
            }
            if !entry.protection.is_empty() {
                self.protections.insert(route.name.clone(), entry.protection.clone());
            }
        }
        Ok(self)
    }

    /// Decides as a load balancer does, by the table of names.
    fn by_request(view: &View, permissions: &Authorizer, request: &Request) -> IfCached<Found> {
        let Request { name, path } = request;
        let tenant = permissions.tenant();
        let mut found = Found { index: view.index(), ..Found::default() };

        let (taken, labelled) = match name.host() {
            Some(host) => {
                let site = view.site_of_requests(tenant, host)?;
                let taken = site.entry_of_request(path).and_then(Entry::route).cloned();
                (taken, site.holds.into_iter().map(|hold| hold.label.service).collect())
            }
            None => (view.route(tenant, name)?, view.labelled(tenant, name)?),
        };

        match (taken, name.host()) {
            (Some(stored), _) if may_read(permissions, &stored) => {
                found.wanted.push(Wanted { name: stored.route.name.clone(), stored: Some(stored) });
            }
            (None, _) if !labelled.is_empty() => {
                found.labelled_services.extend(labelled.iter().map(ToString::to_string));
                found
                    .labelled_services
                    .retain(|service| !service.is_empty() && permissions.service_read(service));
            }
            (None, Some(host)) => {
                let others = view.routes_of_host(tenant, host)?;
                let readable = others.iter().filter(|stored| may_read(permissions, stored));
                let names = readable.take(MAX_ROUTES).map(|stored| stored.route.name.to_string());
                found.other_routes.extend(names);
            }
            _ => {}
        }
        found.with_entries(view, permissions)
    }
}

fn may_read(permissions: &Authorizer, stored: &StoredRoute) -> bool {
    !stored.route.is_hidden() && permissions.service_read(stored.route.service.as_str())
}

/// Asks the proxies for these routes. The caller checks the permissions for the routes.
pub(crate) async fn survey(
    context: &Context,
    permissions: &Authorizer,
    wanted: &[Wanted],
) -> RouteStates {
    let is_concerned =
        |host: &ProxyHost| wanted.iter().any(|route| verdict::concerns(host, &route.name));
    let Round { replies, unasked: unasked_nodes } = ask(context, wanted, is_concerned).await;

    let now = context.datacenters.here().reader.now();
    let routes = wanted.iter().map(|route| describe(route, &replies, permissions, now)).collect();
    RouteStates { routes, unasked_nodes, ..RouteStates::default() }
}

/// What a load balancer says about itself.
pub(crate) struct Balancer {
    /// Its node, as the caller may know it.
    pub node: String,
    pub sink: ProxyRoutes,
}

impl Balancer {
    pub fn serves(&self, route: &Route) -> bool {
        route
            .options
            .group
            .as_ref()
            .is_none_or(|group| verdict::has_group(&self.sink.groups, group))
    }
}

/// The load balancers that respond. `name` is any route of a host.
pub(crate) async fn balancers(
    context: &Context,
    permissions: &Authorizer,
    name: &RouteName,
) -> Vec<Balancer> {
    let wanted = [Wanted { name: name.clone(), stored: None }];
    let Round { replies, .. } = ask(context, &wanted, ProxyHost::is_load_balancer).await;

    let mut balancers = Vec::new();
    for Reply { host, answer } in replies {
        let sinks = answer.into_iter().flat_map(|answer| answer.routes);

        for sink in sinks.filter(|sink| sink.is_load_balancer) {
            balancers.push(Balancer { node: shown_node(permissions, &host).to_owned(), sink });
        }
    }
    balancers
}

async fn ask(
    context: &Context,
    wanted: &[Wanted],
    is_concerned: impl Fn(&ProxyHost) -> bool,
) -> Round {
    let Some(proxies) = context.lifecycle.proxies() else { return Round::default() };

    // The newest index would be a moving target for the proxies of a busy cluster.
    let index = wanted.iter().filter_map(|route| Some(route.stored.as_ref()?.modified)).max();
    let names = wanted.iter().map(|route| route.name.clone()).collect();
    let question = ProxyQuestion::for_routes(names, index.unwrap_or_default());

    waits::ask(&*proxies, &question, is_concerned).await
}

fn describe(
    wanted: &Wanted,
    replies: &[Reply],
    permissions: &Authorizer,
    now: Timestamp,
) -> RouteAtProxies {
    let mut described = RouteAtProxies { route: wanted.name.to_string(), ..Default::default() };
    if let Some(StoredRoute { route, .. }) = &wanted.stored {
        described.service = route.service.to_string();
        described.tag = route.tag.as_ref().map(ToString::to_string).unwrap_or_default();
        described.target_port =
            route.options.target_port.as_ref().map(ToString::to_string).unwrap_or_default();
        described.https = route.options.is_https;
        described.group = route.options.group.as_ref().map(ToString::to_string).unwrap_or_default();

        if let Some(group) = &route.options.group {
            described.is_group_empty = !replies
                .iter()
                .any(|reply| verdict::may_be_in_group(&reply.host, reply.answer.as_ref(), group));
        }
    }

    for Reply { host, answer } in replies {
        let node = shown_node(permissions, host);
        described.proxies.extend(verdict::of_host(wanted, host, node, answer.as_ref(), now));
    }
    described
}
