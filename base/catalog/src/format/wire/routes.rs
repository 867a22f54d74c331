//! The messages of routes, since format 20. Texts are validated again when they are read, because proxies rely on that.

use super::switch_watch::SwitchWatch;
use crate::format::error::Fault;
use crate::routes::{self, Change, Rights};
use model::route::{self, Exceptions, Host, InvalidRoute, Options, RouteName, SiteOptions};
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
    /// Since format 23, like all that follow.
    #[prost(bool, tag = "12")]
    pub has_own_group: bool,
    #[prost(bool, tag = "13")]
    pub has_own_https: bool,
    #[prost(bool, tag = "14")]
    pub is_unprotected: bool,
    #[prost(bool, tag = "15")]
    pub is_service_port: bool,
    /// Replaces `service` where a load balancer of 0.3 would serve the route wrongly, and above all without its protection.
    /// It takes a route without a service for one that it may not read, and refuses the requests.
    #[prost(string, tag = "16")]
    pub guarded_service: String,
    #[prost(string, optional, tag = "17")]
    pub alias_of: Option<String>,
    #[prost(bool, tag = "18")]
    pub is_grpc: bool,
    #[prost(message, optional, boxed, tag = "19")]
    pub site: Option<Box<Site>>,
    #[prost(bool, tag = "20")]
    pub never_ejects: bool,
    #[prost(message, optional, boxed, tag = "21")]
    pub watch: Option<Box<SwitchWatch>>,
}

#[derive(Clone, PartialEq, Message)]
pub(in crate::format) struct Site {
    #[prost(string, repeated, tag = "1")]
    pub aliases: Vec<String>,
    #[prost(bool, tag = "2")]
    pub redirects_aliases: bool,
    #[prost(bool, tag = "3")]
    pub has_hsts: bool,
    #[prost(string, repeated, tag = "4")]
    pub networks: Vec<String>,
    #[prost(bytes = "vec", optional, tag = "5")]
    pub password: Option<Vec<u8>>,
    #[prost(bool, tag = "6")]
    pub is_paused: bool,
    #[prost(string, optional, tag = "7")]
    pub page: Option<String>,
    #[prost(bool, tag = "8")]
    pub is_below_guard: bool,
}

impl From<&SiteOptions> for Site {
    fn from(site: &SiteOptions) -> Site {
        Site {
            aliases: site.aliases.iter().map(ToString::to_string).collect(),
            redirects_aliases: site.redirects_aliases,
            has_hsts: site.has_hsts,
            networks: site.networks.iter().map(ToString::to_string).collect(),
            password: site.password.map(|fingerprint| fingerprint.0.to_vec()),
            is_paused: site.is_paused,
            page: site.page.as_ref().map(ToString::to_string),
            is_below_guard: site.is_below_guard,
        }
    }
}

impl TryFrom<Site> for SiteOptions {
    type Error = Fault;

    fn try_from(site: Site) -> Result<SiteOptions, Fault> {
        Ok(SiteOptions {
            aliases: site.aliases.iter().map(|it| parse(it)).collect::<Result<_, _>>()?,
            redirects_aliases: site.redirects_aliases,
            has_hsts: site.has_hsts,
            networks: site.networks.iter().map(|it| parse(it)).collect::<Result<_, _>>()?,
            password: site.password.as_deref().map(super::sites::fingerprint).transpose()?,
            is_paused: site.is_paused,
            page: site.page.map(Into::into),
            is_below_guard: site.is_below_guard,
        })
    }
}

#[derive(Clone, PartialEq, Message)]
pub(in crate::format) struct Request {
    #[prost(bool, tag = "1")]
    pub is_operator: bool,
    #[prost(string, repeated, tag = "2")]
    pub services: Vec<String>,
    #[prost(oneof = "Kind", tags = "3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 13")]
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
    /// Since format 23, like all that follow.
    #[prost(message, tag = "8")]
    Hand(Handover),
    #[prost(message, tag = "9")]
    TakeBack(Handover),
    #[prost(message, tag = "10")]
    Hold(super::names::SetHolds),
    #[prost(bool, tag = "11")]
    KeepNames(bool),
    #[prost(bool, tag = "12")]
    MoveServicePorts(bool),
    #[prost(message, tag = "13")]
    Batch(Batch),
}

#[derive(Clone, PartialEq, Message)]
#[prost(skip_debug)]
pub(in crate::format) struct Batch {
    #[prost(message, repeated, tag = "1")]
    pub steps: Vec<Step>,
    #[prost(string, repeated, tag = "2")]
    pub passwords: Vec<String>,
    #[prost(uint64, tag = "3")]
    pub unchanged: u64,
}

/// It has one of both.
#[derive(Clone, PartialEq, Message)]
pub(in crate::format) struct Step {
    #[prost(message, optional, tag = "1")]
    pub set: Option<Route>,
    #[prost(string, tag = "2")]
    pub remove: String,
}

/// It leaves the hashes out.
impl std::fmt::Debug for Batch {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        out.debug_tuple("Batch").field(&self.steps).finish()
    }
}

impl From<&routes::Batch> for Batch {
    fn from(batch: &routes::Batch) -> Batch {
        let steps = batch.steps.iter().map(|step| match step {
            routes::Step::Set(route) => {
                Step { set: Some((&**route).into()), remove: String::new() }
            }
            routes::Step::Remove(name) => Step { set: None, remove: name.to_string() },
        });

        Batch {
            steps: steps.collect(),
            passwords: batch.passwords.iter().map(|users| users.file().0.to_string()).collect(),
            unchanged: batch.unchanged.0,
        }
    }
}

impl TryFrom<Batch> for routes::Batch {
    type Error = Fault;

    fn try_from(batch: Batch) -> Result<Self, Fault> {
        let mut steps = Vec::new();
        for step in batch.steps {
            steps.push(match step.set {
                Some(route) => routes::Step::Set(Box::new(route.try_into()?)),
                None => routes::Step::Remove(parse(&step.remove)?),
            });
        }

        let passwords = batch.passwords.iter().map(|file| parse(file)).collect::<Result<_, _>>()?;
        Ok(routes::Batch { steps, passwords, unchanged: Index(batch.unchanged) })
    }
}

#[derive(Clone, PartialEq, Message)]
pub(in crate::format) struct Handover {
    #[prost(string, tag = "1")]
    pub name: String,
    #[prost(string, repeated, tag = "2")]
    pub services: Vec<String>,
}

impl Handover {
    fn new(name: &RouteName, services: &BTreeSet<Folded>) -> Handover {
        Handover {
            name: name.to_string(),
            services: services.iter().map(Folded::to_string).collect(),
        }
    }

    fn services(&self) -> BTreeSet<Folded> {
        self.services.iter().map(|name| Folded::new(name)).collect()
    }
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

        let (service, guarded_service) = if options.site.is_guarded() || options.is_grpc {
            (String::new(), route.service.to_string())
        } else {
            (route.service.to_string(), String::new())
        };
        let has_site = options.site != SiteOptions::default();

        Route {
            name: route.name.to_string(),
            service,
            guarded_service,
            alias_of: route.alias_of.as_ref().map(ToString::to_string),
            is_grpc: options.is_grpc,
            never_ejects: options.never_ejects,
            watch: route.watch.as_deref().map(|watch| Box::new(watch.into())),
            site: has_site.then(|| Box::new((&options.site).into())),
            tag: route.tag.as_ref().map(ToString::to_string),
            strips_prefix: options.strips_prefix,
            timeout_ms: options.timeout.map(milliseconds),
            is_sticky: options.is_sticky,
            group: options.group.as_ref().map(ToString::to_string),
            closes_connections: options.closes_connections,
            is_http: options.is_http,
            is_https: options.is_https,
            target_port: options.target_port.as_ref().map(ToString::to_string),
            has_own_group: options.exceptions.has_own_group,
            has_own_https: options.exceptions.has_own_https,
            is_unprotected: options.exceptions.is_unprotected,
            is_service_port: route.is_service_port,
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
            exceptions: Exceptions {
                has_own_group: route.has_own_group,
                has_own_https: route.has_own_https,
                is_unprotected: route.is_unprotected,
            },
            is_grpc: route.is_grpc,
            never_ejects: route.never_ejects,
            site: route.site.map(|site| (*site).try_into()).transpose()?.unwrap_or_default(),
        };
        let service = if route.service.is_empty() { route.guarded_service } else { route.service };

        Ok(route::Route {
            name: parse(&route.name)?,
            service: ServiceName::new(service),
            tag: route.tag.as_deref().map(parse).transpose()?,
            options,
            is_service_port: route.is_service_port,
            alias_of: route.alias_of.as_deref().map(parse).transpose()?,
            watch: route.watch.map(|watch| (*watch).try_into()).transpose()?.map(Box::new),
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
            Change::Hand(name, services) => Kind::Hand(Handover::new(name, services)),
            Change::TakeBack(name, services) => Kind::TakeBack(Handover::new(name, services)),
            Change::Hold(name, holds, targets) => Kind::Hold(super::names::SetHolds {
                name: name.to_string(),
                holds: holds.iter().map(Into::into).collect(),
                protected_targets: targets.iter().map(Into::into).collect(),
            }),
            Change::KeepNames => Kind::KeepNames(true),
            Change::MoveServicePorts => Kind::MoveServicePorts(true),
            Change::Batch(batch) => Kind::Batch(batch.into()),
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
            Kind::Hand(path) => Change::Hand(parse(&path.name)?, path.services()),
            Kind::TakeBack(path) => Change::TakeBack(parse(&path.name)?, path.services()),
            Kind::Hold(set) => {
                let holds = set.holds.into_iter().map(Into::into).collect();
                Change::Hold(
                    parse(&set.name)?,
                    holds,
                    super::names::read_targets(set.protected_targets)?,
                )
            }
            Kind::KeepNames(_) => Change::KeepNames,
            Kind::MoveServicePorts(_) => Change::MoveServicePorts,
            Kind::Batch(batch) => Change::Batch(batch.try_into()?),
        };
        let services = request.services.iter().map(|name| Folded::new(name)).collect();

        Ok(routes::Request {
            change,
            rights: Rights { is_operator: request.is_operator, services },
        })
    }
}
