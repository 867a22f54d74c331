//! The messages of routes, since format 20. Texts are validated again when they are read, because proxies rely on that.

use crate::format::error::Fault;
use crate::routes::{self, Change, Rights};
use model::route::{self, Host, InvalidRoute, Options};
use model::{Folded, Index, ServiceName};
use prost::{Message, Oneof};
use std::collections::BTreeSet;
use std::str::FromStr;
use std::time::Duration;

#[derive(Clone, PartialEq, Message)]
pub(in crate::format) struct Route {
    #[prost(string, tag = "1")]
    pub name: String,
    #[prost(string, tag = "2")]
    pub service: String,
    #[prost(string, optional, tag = "3")]
    pub tag: Option<String>,
    #[prost(bool, tag = "4")]
    pub strips_prefix: bool,
    #[prost(uint32, optional, tag = "5")]
    pub timeout_ms: Option<u32>,
    #[prost(bool, tag = "6")]
    pub is_sticky: bool,
    #[prost(string, optional, tag = "7")]
    pub group: Option<String>,
    #[prost(bool, tag = "8")]
    pub closes_connections: bool,
    #[prost(bool, tag = "9")]
    pub is_http: bool,
    /// Since format 21, like the next one.
    #[prost(bool, tag = "10")]
    pub is_https: bool,
    #[prost(string, optional, tag = "11")]
    pub target_port: Option<String>,
}

#[derive(Clone, PartialEq, Message)]
pub(in crate::format) struct Request {
    #[prost(bool, tag = "1")]
    pub is_operator: bool,
    #[prost(string, repeated, tag = "2")]
    pub services: Vec<String>,
    #[prost(oneof = "Kind", tags = "3, 4, 5, 6, 7")]
    pub change: Option<Kind>,
}

#[derive(Clone, PartialEq, Oneof)]
pub(in crate::format) enum Kind {
    #[prost(message, tag = "3")]
    Set(Set),
    #[prost(string, tag = "4")]
    Remove(String),
    #[prost(message, tag = "5")]
    Allow(DomainRule),
    #[prost(message, tag = "6")]
    Disallow(DomainRule),
    #[prost(string, tag = "7")]
    RemoveRule(String),
}

#[derive(Clone, PartialEq, Message)]
pub(in crate::format) struct Set {
    #[prost(message, required, tag = "1")]
    pub route: Route,
    #[prost(uint64, optional, tag = "2")]
    pub unchanged: Option<u64>,
}

#[derive(Clone, PartialEq, Message)]
pub(in crate::format) struct DomainRule {
    #[prost(string, tag = "1")]
    pub domain: String,
    #[prost(string, repeated, tag = "2")]
    pub services: Vec<String>,
    /// Empty in a command.
    #[prost(message, repeated, tag = "3")]
    pub exempt: Vec<ExemptLabel>,
}

#[derive(Clone, PartialEq, Message)]
pub(in crate::format) struct ExemptLabel {
    #[prost(string, tag = "1")]
    pub service: String,
    #[prost(string, tag = "2")]
    pub host: String,
}

impl DomainRule {
    pub fn new(domain: &Host, services: &BTreeSet<Folded>) -> DomainRule {
        let services = services.iter().map(Folded::to_string).collect();

        DomainRule { domain: domain.to_string(), services, exempt: Vec::new() }
    }

    pub fn of_row(rule: &routes::DomainRule) -> DomainRule {
        let exempt = rule.exempt.iter().map(|(service, host)| ExemptLabel {
            service: service.to_string(),
            host: host.to_string(),
        });

        DomainRule { exempt: exempt.collect(), ..DomainRule::new(&rule.domain, &rule.services) }
    }

    fn services(&self) -> BTreeSet<Folded> {
        self.services.iter().map(|name| Folded::new(name)).collect()
    }
}

impl TryFrom<DomainRule> for routes::DomainRule {
    type Error = Fault;

    fn try_from(rule: DomainRule) -> Result<Self, Fault> {
        let mut exempt = BTreeSet::new();
        for label in &rule.exempt {
            exempt.insert((Folded::new(&label.service), parse(&label.host)?));
        }

        Ok(routes::DomainRule { domain: parse(&rule.domain)?, services: rule.services(), exempt })
    }
}

/// Reads a name, a host, a tag or a group.
pub(in crate::format) fn parse<T: FromStr<Err = InvalidRoute>>(text: &str) -> Result<T, Fault> {
    text.parse().map_err(|mistake| Fault::Damaged(format!("a route: {mistake}")))
}

impl From<&route::Route> for Route {
    fn from(route: &route::Route) -> Self {
        let options = &route.options;
        let milliseconds = |timeout: Duration| timeout.as_millis().try_into().unwrap_or(u32::MAX);

        Route {
            name: route.name.to_string(),
            service: route.service.to_string(),
            tag: route.tag.as_ref().map(ToString::to_string),
            strips_prefix: options.strips_prefix,
            timeout_ms: options.timeout.map(milliseconds),
            is_sticky: options.is_sticky,
            group: options.group.as_ref().map(ToString::to_string),
            closes_connections: options.closes_connections,
            is_http: options.is_http,
            is_https: options.is_https,
            target_port: options.target_port.as_ref().map(ToString::to_string),
        }
    }
}

impl TryFrom<Route> for route::Route {
    type Error = Fault;

    fn try_from(route: Route) -> Result<Self, Fault> {
        let options = Options {
            strips_prefix: route.strips_prefix,
            timeout: route.timeout_ms.map(|timeout| Duration::from_millis(timeout.into())),
            is_sticky: route.is_sticky,
            group: route.group.as_deref().map(parse).transpose()?,
            closes_connections: route.closes_connections,
            is_http: route.is_http,
            is_https: route.is_https,
            target_port: route.target_port.as_deref().map(parse).transpose()?,
        };

        Ok(route::Route {
            name: parse(&route.name)?,
            service: ServiceName::new(route.service),
            tag: route.tag.as_deref().map(parse).transpose()?,
            options,
        })
    }
}

impl From<&routes::Request> for Request {
    fn from(request: &routes::Request) -> Self {
        let change = match &request.change {
            Change::Set(route, unchanged) => {
                Kind::Set(Set { route: route.into(), unchanged: unchanged.map(|index| index.0) })
            }
            Change::Remove(name) => Kind::Remove(name.to_string()),
            Change::Allow(domain, services) => Kind::Allow(DomainRule::new(domain, services)),
            Change::Disallow(domain, services) => Kind::Disallow(DomainRule::new(domain, services)),
            Change::RemoveRule(domain) => Kind::RemoveRule(domain.to_string()),
        };

        Request {
            is_operator: request.rights.is_operator,
            services: request.rights.services.iter().map(Folded::to_string).collect(),
            change: Some(change),
        }
    }
}

impl TryFrom<Request> for routes::Request {
    type Error = Fault;

    fn try_from(request: Request) -> Result<Self, Fault> {
        let change = match request.change.ok_or(Fault::Unknown("change of routes"))? {
            Kind::Set(set) => Change::Set(set.route.try_into()?, set.unchanged.map(Index)),
            Kind::Remove(name) => Change::Remove(parse(&name)?),
            Kind::Allow(rule) => Change::Allow(parse(&rule.domain)?, rule.services()),
            Kind::Disallow(rule) => Change::Disallow(parse(&rule.domain)?, rule.services()),
            Kind::RemoveRule(domain) => Change::RemoveRule(parse(&domain)?),
        };
        let services = request.services.iter().map(|name| Folded::new(name)).collect();

        Ok(routes::Request {
            change,
            rights: Rights { is_operator: request.is_operator, services },
        })
    }
}
