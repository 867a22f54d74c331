//! The part of a response that says what one proxy does for some routes.

use model::site::Fingerprint;
use model::{Index, Timestamp};
use prost::{Message, Oneof};
use rutter_core::{HostAtEdge, HttpsState, ProxyRoutes, RouteAtEdge, RouteState};

#[derive(Clone, PartialEq, Message)]
pub(super) struct SinkRoutes {
    #[prost(string, tag = "1")]
    sink: String,
    #[prost(bool, tag = "2")]
    is_load_balancer: bool,
    #[prost(bool, tag = "3")]
    is_applied: bool,
    #[prost(message, repeated, tag = "4")]
    routes: Vec<ServedRoute>,
    #[prost(string, repeated, tag = "5")]
    groups: Vec<String>,
    #[prost(message, repeated, tag = "6")]
    hosts: Vec<ServedHost>,
    #[prost(bool, tag = "7")]
    knows_protection: bool,
    #[prost(string, optional, tag = "8")]
    password_obstacle: Option<String>,
}

#[derive(Clone, PartialEq, Message)]
struct ServedHost {
    #[prost(string, tag = "1")]
    host: String,
    /// Empty unless it presents a certificate.
    #[prost(bytes = "vec", tag = "2")]
    fingerprint: Vec<u8>,
    #[prost(uint64, tag = "3")]
    expires: u64,
    #[prost(string, optional, tag = "4")]
    barred: Option<String>,
    #[prost(bool, tag = "5")]
    opens_http_port: bool,
    #[prost(string, repeated, tag = "6")]
    challenges: Vec<String>,
}

#[derive(Clone, PartialEq, Message)]
struct ServedRoute {
    #[prost(string, tag = "1")]
    name: String,
    #[prost(uint64, tag = "2")]
    modified: u64,
    #[prost(oneof = "State", tags = "3, 4, 5")]
    state: Option<State>,
    #[prost(bool, tag = "6")]
    is_loopback_only: bool,
}

#[derive(Clone, PartialEq, Oneof)]
enum State {
    #[prost(uint64, tag = "3")]
    Serving(u64),
    #[prost(bool, tag = "4")]
    Unreadable(bool),
    #[prost(string, tag = "5")]
    Refused(String),
}

impl From<ProxyRoutes> for SinkRoutes {
    fn from(proxy: ProxyRoutes) -> SinkRoutes {
        let ProxyRoutes {
            sink,
            is_load_balancer,
            knows_protection,
            password_obstacle,
            groups,
            is_applied,
            routes,
            hosts,
        } = proxy;
        let hosts = hosts.into_iter().map(ServedHost::new).collect();
        let routes = routes.into_iter().map(ServedRoute::new).collect();

        SinkRoutes {
            sink,
            is_load_balancer,
            knows_protection,
            password_obstacle,
            groups,
            is_applied,
            routes,
            hosts,
        }
    }
}

impl From<SinkRoutes> for ProxyRoutes {
    fn from(sent: SinkRoutes) -> ProxyRoutes {
        let SinkRoutes {
            sink,
            is_load_balancer,
            knows_protection,
            password_obstacle,
            groups,
            is_applied,
            routes,
            hosts,
        } = sent;
        let hosts = hosts.into_iter().filter_map(ServedHost::read).collect();
        let routes = routes.into_iter().filter_map(ServedRoute::read).collect();

        ProxyRoutes {
            sink,
            is_load_balancer,
            knows_protection,
            password_obstacle,
            groups,
            is_applied,
            routes,
            hosts,
        }
    }
}

impl ServedRoute {
    fn new(route: RouteAtEdge) -> ServedRoute {
        let state = match route.state {
            RouteState::Serving(instances) => State::Serving(instances as u64),
            RouteState::Unreadable => State::Unreadable(true),
            RouteState::Refused(reason) => State::Refused(reason),
        };

        ServedRoute {
            name: route.name.to_string(),
            modified: route.modified.0,
            state: Some(state),
            is_loopback_only: route.is_loopback_only,
        }
    }

    fn read(self) -> Option<RouteAtEdge> {
        let state = match self.state {
            Some(State::Serving(count)) => RouteState::Serving(count.try_into().ok()?),
            Some(State::Unreadable(_)) => RouteState::Unreadable,
            Some(State::Refused(reason)) => RouteState::Refused(reason),
            // An unknown state must not count as served.
            None => RouteState::Refused("it reports a state of a newer version".to_owned()),
        };

        Some(RouteAtEdge {
            name: self.name.parse().ok()?,
            modified: Index(self.modified),
            state,
            is_loopback_only: self.is_loopback_only,
        })
    }
}

impl ServedHost {
    fn new(at_edge: HostAtEdge) -> ServedHost {
        let mut sent = ServedHost {
            host: at_edge.host.to_string(),
            opens_http_port: at_edge.challenges.is_some(),
            challenges: at_edge.challenges.unwrap_or_default(),
            ..ServedHost::default()
        };

        match at_edge.https {
            HttpsState::Serving { fingerprint, expires } => {
                sent.fingerprint = fingerprint.0.to_vec();
                sent.expires = expires.0;
            }
            HttpsState::Missing => {}
            HttpsState::Barred(reason) => sent.barred = Some(reason),
        }
        sent
    }

    fn read(self) -> Option<HostAtEdge> {
        let https = match (self.barred, Fingerprint::try_from(&self.fingerprint[..])) {
            (Some(reason), _) => HttpsState::Barred(reason),
            (None, Ok(fingerprint)) => {
                HttpsState::Serving { fingerprint, expires: Timestamp(self.expires) }
            }
            (None, Err(_)) => HttpsState::Missing,
        };
        let challenges = self.opens_http_port.then_some(self.challenges);

        Some(HostAtEdge { host: self.host.parse().ok()?, https, challenges })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn hosts() -> Vec<HostAtEdge> {
        let serving =
            HttpsState::Serving { fingerprint: Fingerprint([7; 32]), expires: Timestamp(9) };
        let states = [
            (serving, Some(vec!["token".to_owned()])),
            (HttpsState::Missing, Some(Vec::new())),
            (HttpsState::Barred("trusts a service".into()), None),
        ];

        let host = || "shop.example".parse().unwrap();
        states.map(|(https, challenges)| HostAtEdge { host: host(), https, challenges }).into()
    }

    #[test]
    fn each_state_arrives_as_it_was_sent() {
        for (name, state) in [
            ("shop.example/api", RouteState::Serving(2)),
            ("*.shop.example", RouteState::Serving(0)),
            ("shop.example", RouteState::Unreadable),
            (":5432", RouteState::Refused("the port is in use".into())),
        ] {
            let proxy = ProxyRoutes {
                knows_protection: true,
                password_obstacle: Some("trusts services".into()),
                sink: "haproxy/edge".into(),
                is_load_balancer: true,
                groups: vec!["external".into()],
                is_applied: false,
                routes: vec![RouteAtEdge {
                    name: name.parse().unwrap(),
                    modified: Index(7),
                    state,
                    is_loopback_only: name.starts_with(':'),
                }],
                hosts: hosts(),
            };

            let bytes = SinkRoutes::from(proxy.clone()).encode_to_vec();

            assert_eq!(ProxyRoutes::from(SinkRoutes::decode(&bytes[..]).unwrap()), proxy);
        }
    }
}
