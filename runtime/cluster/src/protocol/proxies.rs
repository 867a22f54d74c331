//! The question to the proxies of another node, and its response. They travel over the TCP port of gossip.

pub(crate) mod records;
mod routes;
mod traffic;

use super::findings::Listed;
use catalog::InstanceKey;
use model::{Folded, Index, Tenant};
use prost::{Enumeration, Message, Oneof};
use routes::SinkRoutes;
use rutter_core::{
    DelayCause, ProxyAnswer, ProxyDelay, ProxyFinding, ProxyGoal, ProxyQuestion, Routing,
};

/// The start of such a request.
pub(crate) const TOPIC: &[u8] = b"proxies:";

#[derive(Clone, PartialEq, Message)]
pub(crate) struct Question {
    /// Whether the sender waits until the instances are served, instead of unused.
    #[prost(bool, tag = "1")]
    wants_served: bool,
    /// The index that the proxies must have applied.
    #[prost(uint64, tag = "2")]
    index: u64,
    #[prost(message, repeated, tag = "3")]
    instances: Vec<Instance>,
    /// The services whose findings the sender wants.
    #[prost(string, repeated, tag = "4")]
    services: Vec<String>,
    /// The names of the routes whose states the sender wants.
    #[prost(string, repeated, tag = "5")]
    routes: Vec<String>,
    #[prost(message, optional, tag = "6")]
    traffic: Option<traffic::Wanted>,
}

#[derive(Clone, PartialEq, Message)]
struct Instance {
    #[prost(string, tag = "1")]
    node: String,
    #[prost(string, tag = "2")]
    id: String,
}

#[derive(Clone, PartialEq, Message)]
pub(crate) struct Response {
    /// The proxies that have not reached the goal.
    #[prost(message, repeated, tag = "1")]
    delays: Vec<Delay>,
    #[prost(enumeration = "RoutingCode", optional, tag = "2")]
    routing: Option<i32>,
    #[prost(message, repeated, tag = "3")]
    findings: Vec<ServiceFinding>,
    #[prost(message, repeated, tag = "4")]
    routes: Vec<SinkRoutes>,
    #[prost(message, repeated, tag = "5")]
    traffic: Vec<traffic::OfRoute>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Enumeration)]
enum RoutingCode {
    Absent = 0,
    Unreadable = 1,
    Intended = 2,
    Served = 3,
}

#[derive(Clone, PartialEq, Message)]
struct ServiceFinding {
    #[prost(string, tag = "1")]
    cause: String,
    #[prost(message, optional, tag = "2")]
    finding: Option<Listed>,
}

#[derive(Clone, PartialEq, Message)]
struct Delay {
    #[prost(string, tag = "1")]
    sink: String,
    /// Without a cause that the receiver knows, the sink has not applied the index.
    #[prost(oneof = "Cause", tags = "2, 3, 4")]
    cause: Option<Cause>,
    /// It takes precedence over `cause`.
    #[prost(message, optional, tag = "5")]
    refusal: Option<Refusal>,
}

#[derive(Clone, PartialEq, Message)]
struct Refusal {
    #[prost(string, repeated, tag = "1")]
    reasons: Vec<String>,
}

#[derive(Clone, PartialEq, Oneof)]
enum Cause {
    #[prost(uint64, tag = "2")]
    Connections(u64),
    #[prost(string, tag = "3")]
    Withheld(String),
    #[prost(string, tag = "4")]
    Unknown(String),
}

impl From<&ProxyQuestion> for Question {
    fn from(question: &ProxyQuestion) -> Question {
        let keys = question.instances.iter();
        let instances =
            keys.map(|key| Instance { node: key.node.to_string(), id: key.id.to_string() });

        Question {
            wants_served: question.goal == ProxyGoal::Served,
            index: question.index.0,
            instances: instances.collect(),
            services: question.services.clone(),
            routes: question.routes.iter().map(ToString::to_string).collect(),
            traffic: question.traffic.as_ref().map(Into::into),
        }
    }
}

impl From<Question> for ProxyQuestion {
    fn from(question: Question) -> ProxyQuestion {
        let instances = question.instances.iter().map(|instance| InstanceKey {
            tenant: Tenant::DEFAULT,
            node: Folded::new(&instance.node),
            id: Folded::new(&instance.id),
        });

        ProxyQuestion {
            goal: if question.wants_served { ProxyGoal::Served } else { ProxyGoal::Unused },
            index: Index(question.index),
            instances: instances.collect(),
            services: question.services,
            routes: question.routes.iter().filter_map(|name| name.parse().ok()).collect(),
            traffic: question.traffic.map(Into::into),
        }
    }
}

impl From<ProxyAnswer> for Response {
    fn from(answer: ProxyAnswer) -> Response {
        let routing = answer.routing.map(|routing| match routing {
            Routing::Absent => RoutingCode::Absent,
            Routing::Unreadable => RoutingCode::Unreadable,
            Routing::Intended => RoutingCode::Intended,
            Routing::Served => RoutingCode::Served,
        });
        let findings = answer.findings.into_iter().map(|ProxyFinding { cause, finding }| {
            ServiceFinding { cause, finding: Some(Listed::new(finding)) }
        });

        Response {
            delays: answer.delays.into_iter().map(Delay::from).collect(),
            routing: routing.map(i32::from),
            findings: findings.collect(),
            routes: answer.routes.into_iter().map(SinkRoutes::from).collect(),
            traffic: traffic::as_much_as_fits(answer.traffic),
        }
    }
}

impl From<Response> for ProxyAnswer {
    fn from(response: Response) -> ProxyAnswer {
        let known_code = response.routing.and_then(|code| RoutingCode::try_from(code).ok());
        let routing = known_code.map(|code| match code {
            RoutingCode::Absent => Routing::Absent,
            RoutingCode::Unreadable => Routing::Unreadable,
            RoutingCode::Intended => Routing::Intended,
            RoutingCode::Served => Routing::Served,
        });
        let findings = response.findings.into_iter().filter_map(|sent| {
            Some(ProxyFinding { cause: sent.cause, finding: sent.finding?.read()? })
        });

        ProxyAnswer {
            delays: response.delays.into_iter().map(ProxyDelay::from).collect(),
            routing,
            findings: findings.collect(),
            routes: response.routes.into_iter().map(Into::into).collect(),
            traffic: response.traffic.into_iter().filter_map(traffic::OfRoute::read).collect(),
        }
    }
}

impl From<ProxyDelay> for Delay {
    fn from(delay: ProxyDelay) -> Delay {
        let mut refusal = None;
        let cause = match delay.cause {
            DelayCause::Unapplied => None,
            DelayCause::Connections(count) => Some(Cause::Connections(count)),
            DelayCause::Withheld(state) => Some(Cause::Withheld(state)),
            DelayCause::Refused(reasons) => {
                refusal = Some(Refusal { reasons });
                None
            }
            DelayCause::Unknown(reason) => Some(Cause::Unknown(reason)),
        };

        Delay { sink: delay.sink, cause, refusal }
    }
}

impl From<Delay> for ProxyDelay {
    fn from(delay: Delay) -> ProxyDelay {
        if let Some(Refusal { reasons }) = delay.refusal {
            return ProxyDelay { sink: delay.sink, cause: DelayCause::Refused(reasons) };
        }

        let cause = match delay.cause {
            None => DelayCause::Unapplied,
            Some(Cause::Connections(count)) => DelayCause::Connections(count),
            Some(Cause::Withheld(state)) => DelayCause::Withheld(state),
            Some(Cause::Unknown(reason)) => DelayCause::Unknown(reason),
        };

        ProxyDelay { sink: delay.sink, cause }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use rutter_core::{Component, FindingKind};

    fn refusal() -> ProxyAnswer {
        let finding = FindingKind::BadInput
            .finding("web has the host")
            .about_service("blog")
            .about_component(Component::Sink("haproxy/edge".into()));
        let cause = DelayCause::Refused(vec!["web has the host".into()]);

        ProxyAnswer {
            delays: vec![ProxyDelay { sink: "haproxy/edge".into(), cause }],
            routing: Some(Routing::Intended),
            findings: vec![ProxyFinding { cause: "host is taken".into(), finding }],
            ..ProxyAnswer::default()
        }
    }

    fn read(bytes: &[u8]) -> ProxyAnswer {
        Response::decode(bytes).unwrap().into()
    }

    #[test]
    fn an_answer_arrives_as_it_was_sent() {
        for routing in [Routing::Absent, Routing::Unreadable, Routing::Intended, Routing::Served] {
            let answer = ProxyAnswer { routing: Some(routing), ..refusal() };

            assert_eq!(read(&Response::from(answer.clone()).encode_to_vec()), answer);
        }
    }
}
