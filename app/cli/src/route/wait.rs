//! `-wait` of the commands for routes: waits until every proxy has applied the change.

use super::{order_of, order_state, warn};
use crate::failure::{CommandFailure, Outcome};
use crate::progress::{self, Observation};
use crate::status::{self, HAS_DIAGNOSTICS};
use crate::{local_time, output};
use api::{
    ConsequenceKind, OrderState, RouteAtProxies, RouteAtProxy, RouteCondition, RouteOutcome,
    RouteStates,
};
use clap::Args;
use client::{Client, ClientError, Query};
use std::collections::BTreeSet;
use std::time::Duration;

const STATES: &str = "/v1/rutter/route-states";

/// The most proxies that a message names. The others are counted.
const MAX_NAMED: usize = 10;

/// The most routes of one request.
const MAX_ROUTES: usize = 100;

/// The flag.
#[derive(Args)]
pub struct WaitFlag {
    /// Wait until every load balancer has applied the change, by default for 30s; exits with 2 on a timeout
    #[arg(long, value_name = "DURATION", num_args = 0..=1, require_equals = true, default_missing_value = "30s", value_parser = status::duration)]
    wait: Option<Duration>,
}

impl WaitFlag {
    /// The same flag, with this limit if it was not given.
    pub fn or(&self, limit: Duration) -> WaitFlag {
        WaitFlag { wait: self.wait.or(Some(limit)) }
    }

    /// Returns at once without the flag. The change stays in effect if the wait fails.
    pub async fn until_applied(
        &self,
        client: &Client,
        name: &str,
        outcome: &RouteOutcome,
    ) -> Outcome {
        if self.wait.is_none() {
            return Ok(());
        }

        let own = Query::new().with("route", name).with("index", outcome.index);
        let query =
            followers(outcome).into_iter().fold(own, |query, path| query.with("route", path));
        let states = self.poll(client, &query, |states| obstacle(outcome, &states.routes)).await?;

        warn_of_unasked(&states);
        self.until_aliases_served(client, std::slice::from_ref(outcome)).await
    }

    /// Waits for each of the routes of a file. Returns at once without the flag.
    pub async fn until_all_applied(&self, client: &Client, outcomes: &[RouteOutcome]) -> Outcome {
        if self.wait.is_none() {
            return Ok(());
        }

        let mut last = RouteStates::default();
        for part in outcomes.chunks(MAX_ROUTES) {
            let index = Query::new().with("index", part[0].index);
            let query =
                part.iter().fold(index, |query, outcome| query.with("route", name_of(outcome)));

            last = self.poll(client, &query, |states| first_obstacle(part, states)).await?;
        }

        warn_of_unasked(&last);
        self.until_aliases_served(client, outcomes).await
    }

    /// Waits until the aliases of these routes are as the routes say.
    ///
    /// A missing certificate of an alias is only a warning. Its DNS record may come days later, and must not stop deployments.
    async fn until_aliases_served(&self, client: &Client, outcomes: &[RouteOutcome]) -> Outcome {
        let routes =
            outcomes.iter().flat_map(|outcome| outcome.before.iter().chain(&outcome.after));
        let aliases = Vec::from_iter(BTreeSet::from_iter(routes.flat_map(|route| &route.aliases)));

        for part in aliases.chunks(MAX_ROUTES) {
            let index = Query::new().with("index", outcomes[0].index);
            let query = part.iter().fold(index, |query, alias| query.with("route", alias));
            self.poll(client, &query, |states| listed(pending(&states.routes))).await?;

            let ordered = progress::poll("the certificates of aliases", self.wait, async || {
                aliases_without_certificate(client, &query).await
            });
            warn(&ordered.await.map(|it| it.value).unwrap_or_default());
        }
        Ok(())
    }

    /// Waits until the load balancers of these routes present a certificate. Returns at once without the flag.
    pub async fn until_presented(
        &self,
        client: &Client,
        routes: &[String],
        fingerprint: &str,
    ) -> Outcome {
        self.poll_routes(client, routes, |states| without_certificate(states, fingerprint)).await
    }

    /// Waits until no load balancer of these routes presents a certificate. Returns at once without the flag.
    pub async fn until_withdrawn(
        &self,
        client: &Client,
        routes: &[String],
        fingerprint: &str,
    ) -> Outcome {
        self.poll_routes(client, routes, |states| with_certificate(states, fingerprint)).await
    }

    async fn poll_routes(
        &self,
        client: &Client,
        routes: &[String],
        find_obstacle: impl Fn(&RouteStates) -> Option<String>,
    ) -> Outcome {
        if self.wait.is_none() || routes.is_empty() {
            return Ok(());
        }

        let query = routes.iter().fold(Query::new(), |query, route| query.with("route", route));
        self.poll(client, &query, find_obstacle).await.map(drop)
    }

    /// Reads the states of routes until `find_obstacle` finds none.
    async fn poll(
        &self,
        client: &Client,
        query: &Query,
        find_obstacle: impl Fn(&RouteStates) -> Option<String>,
    ) -> Result<RouteStates, CommandFailure> {
        let found = progress::poll("the load balancers", self.wait, async || {
            let states = client.get_typed::<RouteStates>(STATES, query).await?.body;
            let mut obstacle = find_obstacle(&states);

            // The load balancers know only that a certificate is missing, and the servers know why.
            if let Some(obstacle) = &mut obstacle
                && let Some(route) = states.routes.iter().find(|it| lacks_certificate(it))
                && let Some(order) = order_of(client, &route.route).await
            {
                *obstacle += &format!("; {order}");
            }
            Ok(Observation {
                obstacle: obstacle.map(|it| local_time::sentence(&it)),
                value: states,
            })
        });

        let Observation { value: states, obstacle } = found.await.map_err(|error| {
            format!("The change is stored, but the load balancers cannot be asked: {error}")
        })?;
        let Some(obstacle) = obstacle else { return Ok(states) };

        let obstacle = output::escaped(&obstacle);
        let text = format!("The change is stored, but not in effect everywhere: {obstacle}");
        Err(CommandFailure { text, code: HAS_DIAGNOSTICS })
    }
}

fn warn_of_unasked(states: &RouteStates) {
    let proxies = states.routes.iter().flat_map(|route| &route.proxies);
    let departed = proxies.filter(|proxy| proxy.state == RouteCondition::Left);
    let texts =
        BTreeSet::from_iter(departed.map(|proxy| output::escaped(&proxy.text).into_owned()));
    progress::warn(&Vec::from_iter(texts.into_iter().take(MAX_NAMED)));

    if states.unasked_nodes > 0 {
        let count = states.unasked_nodes;
        progress::warn(&[format!("the proxies of {count} further nodes were not asked")]);
    }
}

/// Why some aliases have no certificate. Only an order that has not failed is worth waiting for.
async fn aliases_without_certificate(
    client: &Client,
    query: &Query,
) -> Result<Observation<Vec<String>>, ClientError> {
    let states = client.get_typed::<RouteStates>(STATES, query).await?.body;
    let mut found = Observation { obstacle: None, value: Vec::new() };

    for alias in states.routes.iter().filter(|it| lacks_certificate(it)).take(MAX_NAMED) {
        let text = format!("the alias {} has no certificate yet", alias.route);

        match order_state(client, &alias.route).await {
            Some(order) if order.state != OrderState::Running => {
                found.value.push(format!("{text}; {}", order.with_remedy()));
            }
            _ => {
                found.obstacle = Some(text.clone());
                found.value.push(text);
            }
        }
    }
    Ok(found)
}

fn name_of(outcome: &RouteOutcome) -> &str {
    outcome.after.as_ref().or(outcome.before.as_ref()).map_or("", |route| &route.route)
}

/// Why the wait for several routes is not over.
fn first_obstacle(outcomes: &[RouteOutcome], states: &RouteStates) -> Option<String> {
    outcomes.iter().find_map(|outcome| {
        let name = name_of(outcome);
        let own = states.routes.iter().find(|route| route.route == name);

        Some(format!("{name}: {}", obstacle(outcome, own.map_or(&[], std::slice::from_ref))?))
    })
}

/// The proxies that have not applied the last change of these routes.
fn pending(routes: &[RouteAtProxies]) -> Vec<String> {
    let mut texts = Vec::new();

    for route in routes {
        let pending = route.proxies.iter().filter(|proxy| proxy.state == RouteCondition::Pending);
        texts.extend(pending.map(|proxy| format!("{} for {}", proxy.text, route.route)));
    }
    texts
}

/// The paths that have followed a route into another group, HTTPS, protection or pause, and those of its aliases.
fn followers(outcome: &RouteOutcome) -> BTreeSet<&str> {
    let Some(own) = &outcome.after else { return BTreeSet::new() };
    let others = outcome.effect.consequences.iter().filter(|it| it.name != own.route);

    let followed = others.filter(|it| it.kind != ConsequenceKind::Certificate);
    followed.take(MAX_ROUTES - 1).map(|it| it.name.as_str()).collect()
}

fn lacks_certificate(route: &RouteAtProxies) -> bool {
    route.proxies.iter().any(|proxy| proxy.state == RouteCondition::NoCertificate)
}

/// The load balancers that do not present the certificate yet.
fn without_certificate(states: &RouteStates, fingerprint: &str) -> Option<String> {
    let proxies = states.routes.iter().flat_map(|route| &route.proxies);
    let behind =
        proxies.filter(|it| it.state != RouteCondition::Left && it.certificate != fingerprint);

    let text = |proxy: &RouteAtProxy| match proxy.state {
        RouteCondition::Serving | RouteCondition::Empty => {
            format!(
                "{} on {} does not present the certificate; see `rutter sinks` there",
                proxy.sink, proxy.node
            )
        }
        _ => proxy.text.clone(),
    };
    listed(behind.map(text).collect())
}

/// The load balancers that may still present the certificate.
fn with_certificate(states: &RouteStates, fingerprint: &str) -> Option<String> {
    let mut texts = Vec::new();

    for proxy in states.routes.iter().flat_map(|route| &route.proxies) {
        if proxy.certificate == fingerprint {
            texts.push(format!("{} on {} still presents the certificate", proxy.sink, proxy.node));
        } else if matches!(proxy.state, RouteCondition::Pending | RouteCondition::Unknown) {
            texts.push(proxy.text.clone());
        }
    }
    listed(texts)
}

/// Why the wait is not over. The first of `routes` is that of the outcome, and the others have followed it.
fn obstacle(outcome: &RouteOutcome, routes: &[RouteAtProxies]) -> Option<String> {
    let Some((route, followers)) = routes.split_first() else {
        return Some("the route now leads to a service that the token may not read".to_owned());
    };

    // The states are about the present route. Success must not tell a script to stop the instances that serve it.
    let is_replaced = match &outcome.after {
        Some(own) => {
            own.service != route.service
                || own.tag != route.tag
                || own.target_port != route.target_port
                || own.paused != route.paused
        }
        None => !route.service.is_empty(),
    };
    if is_replaced {
        return Some("someone else has changed the route meanwhile".to_owned());
    }

    // Waiting for a machine that serves nothing would stop every deployment.
    let members =
        Vec::from_iter(route.proxies.iter().filter(|it| it.state != RouteCondition::Left));
    if outcome.after.is_some() && members.is_empty() {
        return Some("no load balancer is meant to serve the route".to_owned());
    }

    // Local proxies serve a port whatever its group, but its clients in the network need a load balancer.
    if route.is_group_empty {
        return Some(format!("no load balancer of the group {} serves the route", route.group));
    }

    let has_instances = outcome.after.as_ref().is_some_and(|own| own.healthy_instances > 0);
    let behind = members.iter().filter(|proxy| !is_ready(proxy, has_instances));
    let mut texts = Vec::from_iter(behind.map(|proxy| proxy.text.clone()));
    texts.extend(pending(followers));
    listed(texts)
}

fn listed(mut texts: Vec<String>) -> Option<String> {
    if texts.is_empty() {
        return None;
    }

    let unnamed = texts.len().saturating_sub(MAX_NAMED);
    if unnamed > 0 {
        texts.truncate(MAX_NAMED);
        texts.push(format!("and {unnamed} more"));
    }
    Some(texts.join("; "))
}

/// A route without a healthy instance is in effect once it is empty. Otherwise the proxy must have found an instance.
fn is_ready(proxy: &RouteAtProxy, has_instances: bool) -> bool {
    match proxy.state {
        RouteCondition::Serving => true,
        RouteCondition::Empty => !has_instances,
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{from_value, json};

    #[test]
    fn a_wait_ends_only_when_each_proxy_serves_the_own_change() {
        for (healthy, present_tag, at_proxies, expected) in [
            (1, "green", vec!["serving", "serving"], None),
            (1, "green", vec!["serving", "pending", "unknown"], Some("pending; unknown")),
            (1, "green", vec!["empty"], Some("empty")),
            (0, "green", vec!["empty"], None),
            (1, "green", vec!["a newer word"], Some("a newer word")),
            (1, "green", vec!["serving", "left"], None),
            (1, "green", vec!["left"], Some("no load balancer is meant to serve the route")),
            (1, "blue", vec!["serving"], Some("someone else has changed the route meanwhile")),
        ] {
            let own = json!({ "Service": "web", "Tag": "green", "HealthyInstances": healthy });
            let proxies =
                Vec::from_iter(at_proxies.iter().map(|it| json!({ "State": it, "Text": it })));
            let present = json!({ "Service": "web", "Tag": present_tag, "Proxies": proxies });

            let outcome = from_value(json!({ "After": own })).unwrap();
            let states = [from_value(present).unwrap()];

            assert_eq!(obstacle(&outcome, &states).as_deref(), expected, "{at_proxies:?}");
        }
    }

    #[test]
    fn local_proxies_do_not_end_the_wait_for_a_port_with_a_group() {
        let present = json!({
            "Service": "db", "Group": "inner", "IsGroupEmpty": true, "Proxies": [{ "State": "serving" }],
        });

        let outcome = from_value(json!({ "After": { "Service": "db" } })).unwrap();
        let states = [from_value(present).unwrap()];

        let expected = "no load balancer of the group inner serves the route";
        assert_eq!(obstacle(&outcome, &states).as_deref(), Some(expected));
    }
}
