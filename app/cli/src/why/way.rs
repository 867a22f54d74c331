//! The first part of `why` for a URL, a host or a port: the way from each load balancer to a service.

use super::Colours;
use crate::output::escaped;
use crate::{local_time, route};
use api::{RouteAtProxies, RouteCondition, RouteStates, Traffic};
use client::{Client, ClientError, Query, Typed};

/// The most proxies that are printed; JSON has all.
const MAX_PROXIES: usize = 20;

/// What the agent knows about a request.
pub struct Way {
    /// The name as the user has given it.
    request: String,
    pub states: Typed<RouteStates>,
    /// Why the host waits for its first or its next certificate.
    order: Option<String>,
    /// How the requests of its route have ended.
    pub traffic: Option<Traffic>,
}

/// The instances at which a way ends.
pub struct Destination<'w> {
    pub service: &'w str,
    pub tag: Option<&'w str>,
}

/// Whether a name has the form of a URL or a port, and not that of a service, a node or a DNS name.
pub fn is_plainly_a_request(name: &str) -> bool {
    let has_host_and_path = name.split_once('/').is_some_and(|(host, _)| host.contains('.'));

    name.starts_with(':') || name.contains("://") || has_host_and_path
}

impl Way {
    /// `from` is the address of the request's client.
    pub async fn find(
        client: &Client,
        request: &str,
        from: Option<&str>,
    ) -> Result<Way, ClientError> {
        let query = Query::new().with("request", request).with_some("from", from);
        let states: Typed<RouteStates> =
            client.get_typed("/v1/rutter/route-states", &query).await?;

        let order = match states.body.routes.first() {
            Some(route) if route.https => route::order_of(client, &route.route).await,
            _ => None,
        };
        let traffic = match states.body.routes.first() {
            Some(route) => route::traffic::fetch(client, Some(&route.route)).await,
            None => None,
        };
        Ok(Way { request: request.to_owned(), states, order, traffic })
    }

    /// Whether a route or a label is known for the host or port.
    pub fn is_known(&self) -> bool {
        self.destination().is_some() || !self.states.body.other_routes.is_empty()
    }

    pub fn destination(&self) -> Option<Destination<'_>> {
        let RouteStates { routes, labelled_services, .. } = &self.states.body;

        match routes.first() {
            Some(route) => {
                let tag = Some(route.tag.as_str()).filter(|tag| !tag.is_empty());
                Some(Destination { service: &route.service, tag })
            }
            None => Some(Destination { service: labelled_services.first()?, tag: None }),
        }
    }

    /// Whether a proxy leads the request to an instance, the route's group exists and the client is admitted.
    /// `None` if it takes no route.
    pub fn is_served(&self) -> Option<bool> {
        let route = self.states.body.routes.first()?;

        let has_proxy = route.proxies.iter().any(|proxy| proxy.state == RouteCondition::Serving);
        Some(has_proxy && !route.is_group_empty && route.admits_client != Some(false))
    }

    /// The text for people. It contains colour codes, and its other parts are escaped.
    pub fn text(&self, colours: Colours) -> String {
        let RouteStates { routes, labelled_services, other_routes, .. } = &self.states.body;
        let request = colours.strong(escaped(&self.request));

        if let Some(route) = routes.first() {
            let note = self.note_on_https(route).map(|it| format!("\n  {}", colours.bad(it)));
            let way = format!("{request} {}{}", of_route(route, colours), note.unwrap_or_default());

            let traffic = self.traffic.as_ref().map(route::traffic::text).unwrap_or_default();
            return if traffic.is_empty() { way } else { format!("{way}\n\n{traffic}") };
        }
        if !labelled_services.is_empty() {
            let services = labelled_services.join(", ");
            return format!(
                "{request} takes no route; the labels of {} ask for it",
                escaped(&services)
            );
        }
        if !other_routes.is_empty() {
            return format!(
                "{request} ends at the load balancers, because no route of its host matches its path\n  its host has {}",
                escaped(&other_routes.join(", "))
            );
        }

        format!(
            "{request} takes no route that the token may read\n  to add one, run `rutter route set`"
        )
    }

    fn note_on_https(&self, route: &RouteAtProxies) -> Option<String> {
        if let Some(order) = &self.order {
            return Some(local_time::sentence(&escaped(order)));
        }

        let lacks_certificate = route.proxies.iter().any(|proxy| proxy.certificate.is_empty());
        if self.request.starts_with("https://") && !route.https && lacks_certificate {
            return Some(
                "not every load balancer has a certificate for it; set the route with -https"
                    .to_owned(),
            );
        }
        None
    }
}

fn note_on_networks(route: &RouteAtProxies, colours: Colours) -> Option<String> {
    if !route.limits_networks {
        return None;
    }

    Some(match route.admits_client {
        Some(true) => "the client is in its networks".to_owned(),
        Some(false) => colours.bad("the client is outside its networks, and gets 403".to_owned()),
        None => "a client outside its networks gets 403".to_owned(),
    })
}

fn of_route(route: &RouteAtProxies, colours: Colours) -> String {
    let mut text =
        format!("takes the route {} to {}", escaped(&route.route), escaped(&route.service));
    if !route.tag.is_empty() {
        text += &format!(" with the tag {}", escaped(&route.tag));
    }

    if !route.target_port.is_empty() {
        text += &format!(", at the port {}", escaped(&route.target_port));
    }

    if let Some(note) = note_on_networks(route, colours) {
        text += &format!("\n  {note}");
    }
    if route.needs_password {
        text += "\n  a client without a password gets 401";
    }

    if route.proxies.is_empty() || route.is_group_empty {
        let (of_group, flag) = match &*escaped(&route.group) {
            "" => (String::new(), String::new()),
            group => (format!(" of the group {group}"), format!(" -group={group}")),
        };
        let verdict = colours.bad(format!("no load balancer{of_group} serves it"));
        text += &format!("\n  {verdict}; add one with `rutter invite -load-balancer{flag}`");
    }

    // The proxies with a problem must not be among those that are left out.
    let mut proxies = Vec::from_iter(&route.proxies);
    proxies.sort_by_key(|proxy| proxy.state == RouteCondition::Serving);

    for proxy in proxies.iter().take(MAX_PROXIES) {
        let sentence = local_time::sentence(&escaped(&proxy.text));
        let line = match proxy.state {
            RouteCondition::Serving => colours.good(sentence),
            _ => colours.bad(sentence),
        };
        text += &format!("\n  {line}");
    }
    if proxies.len() > MAX_PROXIES {
        text += &format!("\n  and {} more proxies", proxies.len() - MAX_PROXIES);
    }
    text
}
