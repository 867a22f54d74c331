//! The part of a response that says what one proxy does for some routes.

use model::Index;
use prost::{Message, Oneof};
use rutter_core::{ProxyRoutes, RouteAtEdge, RouteState};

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
}

#[derive(Clone, PartialEq, Message)]
struct ServedRoute {
    #[prost(string, tag = "1")]
    name: String,
    #[prost(uint64, tag = "2")]
    modified: u64,
    #[prost(oneof = "State", tags = "3, 4, 5")]
    state: Option<State>,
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
        let ProxyRoutes { sink, is_load_balancer, groups, is_applied, routes } = proxy;
        let routes = routes.into_iter().map(ServedRoute::new).collect();

        SinkRoutes { sink, is_load_balancer, groups, is_applied, routes }
    }
}

impl From<SinkRoutes> for ProxyRoutes {
    fn from(sent: SinkRoutes) -> ProxyRoutes {
        let SinkRoutes { sink, is_load_balancer, groups, is_applied, routes } = sent;
        let routes = routes.into_iter().filter_map(ServedRoute::read).collect();

        ProxyRoutes { sink, is_load_balancer, groups, is_applied, routes }
    }
}

impl ServedRoute {
    fn new(route: RouteAtEdge) -> ServedRoute {
        let state = match route.state {
            RouteState::Serving(instances) => State::Serving(instances as u64),
            RouteState::Unreadable => State::Unreadable(true),
            RouteState::Refused(reason) => State::Refused(reason),
        };

        ServedRoute { name: route.name.to_string(), modified: route.modified.0, state: Some(state) }
    }

    fn read(self) -> Option<RouteAtEdge> {
        let state = match self.state {
            Some(State::Serving(count)) => RouteState::Serving(count.try_into().ok()?),
            Some(State::Unreadable(_)) => RouteState::Unreadable,
            Some(State::Refused(reason)) => RouteState::Refused(reason),
            // An unknown state must not count as served.
            None => RouteState::Refused("it reports a state of a newer version".to_owned()),
        };

        Some(RouteAtEdge { name: self.name.parse().ok()?, modified: Index(self.modified), state })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_state_arrives_as_it_was_sent() {
        for (name, state) in [
            ("shop.example/api", RouteState::Serving(2)),
            ("*.shop.example", RouteState::Serving(0)),
            ("shop.example", RouteState::Unreadable),
            (":5432", RouteState::Refused("the port is in use".into())),
        ] {
            let proxy = ProxyRoutes {
                sink: "haproxy/edge".into(),
                is_load_balancer: true,
                groups: vec!["external".into()],
                is_applied: false,
                routes: vec![RouteAtEdge {
                    name: name.parse().unwrap(),
                    modified: Index(7),
                    state,
                }],
            };

            let bytes = SinkRoutes::from(proxy.clone()).encode_to_vec();

            assert_eq!(ProxyRoutes::from(SinkRoutes::decode(&bytes[..]).unwrap()), proxy);
        }
    }
}
