//! Decides what the reply of one node means for one route. A node that may serve an older version is never left out.

use super::Wanted;
use crate::routes::selection;
use crate::waits::{Silence, has_agent, why_silent};
use api::{RouteAtProxies, RouteAtProxy, RouteCondition};
use model::Timestamp;
use model::route::{Group, RouteName};
use rutter_core::{HttpsState, ProxyAnswer, ProxyHost, ProxyRoutes, RouteState};
use rutter_http::read::time_text;

/// Whether a node may be meant to serve a route of this name.
pub(super) fn concerns(host: &ProxyHost, name: &RouteName) -> bool {
    // HAProxy outlives its agent, whereas the proxy for ports has ended with it.
    host.is_load_balancer()
        || (has_agent(host) && host.serves_service_ports && name.port().is_some())
}

/// Whether a node says that one of its load balancers belongs to a group.
fn is_in_group(answer: &ProxyAnswer, group: &Group) -> bool {
    answer.routes.iter().any(|proxy| has_group(&proxy.groups, group))
}

/// Whether the groups of a load balancer include one.
pub(super) fn has_group(groups: &[String], group: &Group) -> bool {
    groups.iter().any(|own| own == "*" || own == group.as_str())
}

/// Corrects the states of a paused route. Its proxies know only that they have its instances.
pub(super) fn note_pause(route: &mut RouteAtProxies) {
    route.paused = true;

    for proxy in &mut route.proxies {
        if matches!(proxy.state, RouteCondition::Serving | RouteCondition::Empty) {
            proxy.text = format!(
                "{} on {} answers 503, because the route is paused",
                proxy.sink, proxy.node
            );
        }
    }
}

/// Whether a node belongs to a group, or is a load balancer that has not told its groups.
pub(super) fn may_be_in_group(
    host: &ProxyHost,
    answer: Option<&ProxyAnswer>,
    group: &Group,
) -> bool {
    match answer {
        Some(answer) => is_in_group(answer, group),
        None => Silence::of(host) == Silence::LeftBehind,
    }
}

/// The states of a route at the proxies of a host, which the caller knows as `node`.
pub(super) fn of_host(
    wanted: &Wanted,
    host: &ProxyHost,
    node: &str,
    answer: Option<&ProxyAnswer>,
    now: Timestamp,
) -> Vec<RouteAtProxy> {
    if !concerns(host, &wanted.name) {
        return Vec::new();
    }
    if let Some(answer) = answer {
        return answer
            .routes
            .iter()
            .filter_map(|proxy| of_proxy(wanted, proxy, node, now))
            .collect();
    }

    let state = match Silence::of(host) {
        Silence::LeftBehind | Silence::Unresponsive => RouteCondition::Unknown,
        Silence::Down => RouteCondition::Left,
    };
    let text = why_silent(host, node);

    vec![RouteAtProxy { node: node.to_owned(), state, text, ..RouteAtProxy::default() }]
}

/// Returns `None` if the route is not meant for the proxy.
fn of_proxy(
    wanted: &Wanted,
    proxy: &ProxyRoutes,
    node: &str,
    now: Timestamp,
) -> Option<RouteAtProxy> {
    let is_host = wanted.name.host().is_some();
    if is_host && !proxy.is_load_balancer {
        return None;
    }

    let listed = proxy.routes.iter().find(|route| route.name == wanted.name);
    let current = match (&wanted.stored, listed) {
        (None, None) => return None,
        (Some(_), None) if proxy.is_applied => return None,
        (Some(stored), Some(listed)) if listed.modified >= stored.modified => Some(&listed.state),
        _ => None,
    };

    let selection = wanted.stored.as_ref().map(|it| selection(&it.route)).unwrap_or_default();
    let lack = format!("because it has no healthy instance{selection}");

    let (state, clause) = match current {
        None => (RouteCondition::Pending, "has not applied the last change yet".to_owned()),
        Some(RouteState::Serving(0)) if is_host => {
            (RouteCondition::Empty, format!("answers 503, {lack}"))
        }
        Some(RouteState::Serving(0)) => {
            (RouteCondition::Empty, format!("refuses connections, {lack}"))
        }
        Some(RouteState::Serving(1)) => (RouteCondition::Serving, "leads to 1 instance".to_owned()),
        Some(RouteState::Serving(count)) => {
            (RouteCondition::Serving, format!("leads to {count} instances"))
        }
        Some(RouteState::Unreadable) => (
            RouteCondition::Unreadable,
            "may not read the service; give its token service:read and node:read".to_owned(),
        ),
        Some(RouteState::Refused(reason)) => {
            (RouteCondition::Refused, format!("cannot serve it: {reason}"))
        }
    };

    let mut at_proxy = RouteAtProxy {
        node: node.to_owned(),
        sink: proxy.sink.clone(),
        state,
        instances: if let Some(RouteState::Serving(count)) = current { *count } else { 0 },
        text: format!("{} on {node} {clause}", proxy.sink),
        ..RouteAtProxy::default()
    };

    if at_proxy.state == RouteCondition::Serving
        && listed.is_some_and(|route| route.is_loopback_only)
    {
        at_proxy.text += ", on loopback only";
    }

    if let Some(stored) = &wanted.stored
        && let Some(host) = wanted.name.host()
        && matches!(current, Some(RouteState::Serving(_)))
    {
        let https = proxy.hosts.iter().find(|it| it.host == *host).map(|it| &it.https);
        add_https(&mut at_proxy, https, stored.route.options.is_https, now);
    }
    Some(at_proxy)
}

/// Adds the certificate to the state of a route that is in effect. Only a route that asks for HTTPS can lack it.
fn add_https(
    at_proxy: &mut RouteAtProxy,
    https: Option<&HttpsState>,
    is_needed: bool,
    now: Timestamp,
) {
    let lack = match https {
        Some(HttpsState::Serving { fingerprint, expires }) => {
            at_proxy.certificate = fingerprint.to_string();
            at_proxy.certificate_expires = time_text(*expires);

            if *expires > now {
                at_proxy.text += &format!(", with a certificate until {}", time_text(*expires));
                return;
            }
            format!("its certificate has expired at {}", time_text(*expires))
        }
        Some(HttpsState::Missing) => "has no certificate for HTTPS yet".to_owned(),
        Some(HttpsState::Barred(reason)) => reason.clone(),
        None => "has not reported its HTTPS".to_owned(),
    };

    if is_needed {
        at_proxy.state = RouteCondition::NoCertificate;
        at_proxy.text += &format!(", but {lack}");
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use catalog::routes::StoredRoute;
    use model::Index;
    use model::route::Route;
    use rutter_core::RouteAtEdge;
    use rutter_core::{ProxyReach, RouteSupport};

    /// The route with this name; it was written at the index 10, unless it is removed.
    fn wanted(name: &str, exists: bool) -> Wanted {
        let name: RouteName = name.parse().unwrap();
        let route = Route::new(name.clone(), "web".into());
        let stored =
            StoredRoute { route, modified: Index(10), is_service_port: false, watch: None };

        Wanted { name, stored: exists.then_some(stored) }
    }

    #[test]
    fn a_proxy_is_pending_until_it_has_the_present_version_or_is_known_not_to_want_it() {
        for (exists, version_at_proxy, is_applied, expected) in [
            (true, Some(10), false, Some(RouteCondition::Serving)),
            (true, Some(11), false, Some(RouteCondition::Serving)),
            (true, Some(9), true, Some(RouteCondition::Pending)),
            (true, None, false, Some(RouteCondition::Pending)),
            (true, None, true, None),
            (false, Some(10), true, Some(RouteCondition::Pending)),
            (false, None, false, None),
        ] {
            let wanted = wanted("shop.example", exists);
            let listed = version_at_proxy.map(|version| RouteAtEdge {
                name: wanted.name.clone(),
                modified: Index(version),
                state: RouteState::Serving(2),
                is_loopback_only: false,
            });
            let proxy = ProxyRoutes {
                knows_protection: true,
                password_obstacle: None,
                sink: "haproxy/edge".into(),
                is_load_balancer: true,
                groups: Vec::new(),
                is_applied,
                routes: listed.into_iter().collect(),
                hosts: Vec::new(),
            };

            let state = of_proxy(&wanted, &proxy, "lb1", Timestamp(0)).map(|found| found.state);

            assert_eq!(state, expected, "{exists} {proxy:?}");
        }
    }

    #[test]
    fn a_port_that_the_network_cannot_reach_is_marked() {
        for (is_loopback_only, expected) in [
            (true, "haproxy/edge on lb1 leads to 2 instances, on loopback only"),
            (false, "haproxy/edge on lb1 leads to 2 instances"),
        ] {
            let wanted = wanted(":5432", true);
            let route = RouteAtEdge {
                name: wanted.name.clone(),
                modified: Index(10),
                state: RouteState::Serving(2),
                is_loopback_only,
            };
            let proxy = ProxyRoutes {
                knows_protection: true,
                password_obstacle: None,
                sink: "haproxy/edge".into(),
                is_load_balancer: true,
                groups: Vec::new(),
                is_applied: true,
                routes: vec![route],
                hosts: Vec::new(),
            };

            assert_eq!(of_proxy(&wanted, &proxy, "lb1", Timestamp(0)).unwrap().text, expected);
        }
    }

    #[test]
    fn a_route_with_https_is_served_only_with_a_valid_certificate() {
        use RouteCondition::{NoCertificate, Serving};
        let fingerprint = model::site::Fingerprint([1; 32]);
        let until = |time| Some(HttpsState::Serving { fingerprint, expires: Timestamp(time) });

        for (https, is_needed, expected) in [
            (until(11), true, Serving),
            (until(10), true, NoCertificate),
            (Some(HttpsState::Missing), true, NoCertificate),
            (Some(HttpsState::Barred("trusts a service".into())), true, NoCertificate),
            (None, true, NoCertificate),
            (Some(HttpsState::Missing), false, Serving),
        ] {
            let mut at_proxy = RouteAtProxy { state: Serving, ..RouteAtProxy::default() };

            add_https(&mut at_proxy, https.as_ref(), is_needed, Timestamp(10));

            assert_eq!(at_proxy.state, expected, "{https:?}");
        }
    }

    #[test]
    fn a_local_proxy_never_stands_in_for_the_load_balancers_of_a_group() {
        use ProxyReach::{Alive, Failed, Gone, Left};
        use RouteSupport::{HostsAndPorts, Ports};

        for (route_support, reach, own_groups, expected) in [
            (HostsAndPorts, Alive, Some(vec!["inner"]), true),
            (HostsAndPorts, Alive, Some(vec!["*"]), true),
            (HostsAndPorts, Alive, Some(vec!["external"]), false),
            (HostsAndPorts, Failed, None, true),
            (HostsAndPorts, Left, None, true),
            (HostsAndPorts, Gone, None, false),
            (Ports, Alive, Some(vec![]), false),
            (Ports, Alive, None, false),
        ] {
            let host =
                ProxyHost { node: "n1".into(), reach, serves_service_ports: true, route_support };
            let answer = own_groups.map(|groups| ProxyAnswer {
                routes: vec![ProxyRoutes {
                    knows_protection: true,
                    password_obstacle: None,
                    sink: "any/one".into(),
                    is_load_balancer: route_support == HostsAndPorts,
                    groups: groups.into_iter().map(str::to_owned).collect(),
                    is_applied: true,
                    routes: Vec::new(),
                    hosts: Vec::new(),
                }],
                ..ProxyAnswer::default()
            });

            let found = may_be_in_group(&host, answer.as_ref(), &"inner".parse().unwrap());

            assert_eq!(found, expected, "{host:?} {answer:?}");
        }
    }

    #[test]
    fn a_node_without_a_reply_counts_if_it_may_serve_the_route() {
        use ProxyReach::{Alive, Failed, Gone, Left};
        use RouteSupport::{HostsAndPorts, Ports};

        for (name, reach, route_support, expected) in [
            ("shop.example", Alive, HostsAndPorts, Some(RouteCondition::Unknown)),
            ("shop.example", Failed, HostsAndPorts, Some(RouteCondition::Unknown)),
            ("shop.example", Left, HostsAndPorts, Some(RouteCondition::Unknown)),
            ("shop.example", Gone, HostsAndPorts, Some(RouteCondition::Left)),
            ("shop.example", Alive, Ports, None),
            (":5432", Alive, Ports, Some(RouteCondition::Unknown)),
            (":5432", Failed, Ports, None),
        ] {
            let host =
                ProxyHost { node: "n1".into(), reach, serves_service_ports: true, route_support };

            let state = of_host(&wanted(name, true), &host, "n1", None, Timestamp(0))
                .pop()
                .map(|it| it.state);

            assert_eq!(state, expected, "{name} {host:?}");
        }
    }
}
