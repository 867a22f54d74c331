//! `GET /v1/rutter/why/NAME`: whether each instance is served, and the reasons if it is withheld.
//!
//! This module evaluates no conditions itself. DNS explains its own responses ([`rutter_core::Names`]). For HTTP,
//! the conditions are those that its endpoints filter by. Everything else is read from the view and the log's
//! history. A client agent has its server do that; see `at_server`.

pub(super) mod at_server;
pub(super) mod authors;
mod denied;
mod edges;
mod losses;
mod options;
mod outcome;
mod own;
mod policies;
pub(crate) mod quoting;
mod remedy;
mod requests;
mod subject;
mod types;
mod unsynced;
mod warnings;

pub(super) use policies::has_haproxy_label;

use super::response::of_view;
use api::{Elsewhere, Gone, NameKind};
use catalog::why::{Causes, Judge, Terms, nearest};
use catalog::{IfCached, Interest, NodeKey, ServiceKey, Watch};
use consul_api::catalog::{datacenter, may_read};
use consul_api::params;
use model::{Folded, InstanceId, NodeName, ServiceName, Text};
use options::{Options, Protocol};
use outcome::{DnsOutcomes, JudgedInstance, Outcome, preferred_zone, render_instances};
use rutter_core::Absence;
use rutter_core::{BoxFuture, NameAnswer, NameQuestion};
use rutter_http::call::Call;
use rutter_http::problem::{Problem, Stop};
use rutter_http::read::{ReadInput, ReadOutput};
use std::collections::BTreeMap;
use subject::Subject;
use types::{Explanation, set_absence};

/// The most removed instances that are listed.
const MAX_GONE: usize = 10;

/// The most nodes of a service that are listed.
const MAX_NODES: usize = 10;

/// The most services of a node that are explained.
const MAX_SERVICES: usize = 64;

const ONLY_OWN_INSTANCES: &str =
    "no server responds, and this agent has cached only its own instances of the service";

/// Takes the request where DNS takes a query for its name: to the datacenter in the name, and through a failover.
pub fn prepare(call: &mut Call) -> BoxFuture<'_, Result<(), Problem>> {
    Box::pin(async move {
        call.requested_datacenter()?;
        if call.query.given("service").is_some() {
            return Ok(());
        }

        let name = call.name();
        let datacenter = call.context.names.as_ref().and_then(|names| names.datacenter_of(&name));
        let Some(datacenter) = datacenter else { return Ok(()) };
        call.move_to(&datacenter).await?;

        if let Some(names) = call.names() {
            names.fetch_failover(&*call.here().reader, &name).await;
        }
        Ok(())
    })
}

/// Explains a name from this node's own view.
pub fn why(input: &ReadInput) -> Result<ReadOutput, Stop> {
    let options = Options::of(input.call)?;
    let has_leader = input.call.here().reader.contact().has_leader;
    let answer = explain(input, &options, if has_leader { Reach::Catalog } else { Reach::Cached })?;

    let watches = vec![Watch::Services(input.tenant()), Watch::Checks(input.tenant())];
    Ok(ReadOutput { watches, ..of_view(input, &answer) })
}

/// Which rows a client agent fetches for an explanation.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Reach {
    /// The registry and the history, because no server explains the name for it.
    Catalog,
    /// The rows of the name. Its server has supplied the rest.
    Subject,
    /// Only the rows without which it can say nothing, because there may be no server.
    Cached,
}

fn explain(input: &ReadInput, options: &Options, reach: Reach) -> Result<Explanation, Stop> {
    if reach == Reach::Catalog {
        input.view.require(Interest::Registry(input.tenant()))?;
        input.view.require(Interest::History)?;
    }

    let explainer = Explainer { input, options, reach };
    match &subject::of(input, options)? {
        Subject::Service(query) => {
            let name = &query.service;
            Problem::unless(input.auth.service_read(name), "service:read", name)?;
            explainer.service(query)
        }
        Subject::Node { node, name } => {
            Problem::unless(input.auth.node_read(node), "node:read", node)?;
            explainer.node(node, name.as_deref())
        }
        Subject::Name { name, default_type } => {
            Problem::unless(input.auth.service_read(name), "service:read", name)?;
            explainer.name(name, default_type)
        }
    }
}

/// A query for a service.
struct ServiceQuery {
    service: String,
    tag: Option<String>,
    /// Only instances on this node.
    node: Option<String>,
    /// The DNS name in the request, if it was one.
    name: Option<String>,
}

/// The instances of a service, and the response of each protocol.
struct ServiceOutcome<'v> {
    judged: Vec<JudgedInstance<'v>>,
    protocols: Vec<api::Protocol>,
    /// Why the DNS response is empty.
    dns_absence: Option<Absence>,
}

struct Explainer<'s, 'c> {
    input: &'s ReadInput<'c>,
    options: &'s Options,
    reach: Reach,
}

impl Explainer<'_, '_> {
    fn service(&self, query: &ServiceQuery) -> Result<Explanation, Stop> {
        let input = self.input;
        let tenant = self.input.tenant();
        let key = ServiceKey::new(tenant, &ServiceName::new(query.service.as_str()));
        let ServiceOutcome { judged, protocols, dns_absence } = self.judged(&key, query)?;
        let mut answer = types::explanation(NameKind::Service, &query.service, input);
        answer.tag = query.tag.clone().unwrap_or_default();
        answer.node = query.node.clone().unwrap_or_default();

        let is_partial = own::has_only_own_instances(input, &key);
        if judged.is_empty() && !is_partial {
            self.missing(&mut answer, query, &key, dns_absence)?;
        }
        own::add(input, &key, &mut answer);

        let denials = denied::of(input, &key)?;
        answer.denied = denials.protocols;
        answer.denied_to_proxies = denials.proxies;
        answer.warnings = warnings::of(input, &query.service, &judged);
        if is_partial {
            answer.warnings.push(ONLY_OWN_INSTANCES.to_owned());
        }

        answer.claims_port =
            judged.iter().any(|it| policies::claims_port(input, it.offer.instance));
        answer.minimum = self.optional(losses::minimum(input, &key))?;
        answer.endings = losses::endings(input, Some(&query.service), query.node.as_deref());
        answer.gone = self.gone(&key, query.node.as_deref());
        (answer.instances, answer.more_instances) = render_instances(input, judged);
        answer.protocols = protocols;
        Ok(answer)
    }

    /// A detail that needs more rows than those of the name. It is left out unless this node is to fetch them.
    fn optional<T>(&self, detail: IfCached<Option<T>>) -> IfCached<Option<T>> {
        match detail {
            Err(_) if self.reach != Reach::Catalog => Ok(None),
            detail => detail,
        }
    }

    /// Reports why there are no instances: where the service is instead, or the most similar name.
    fn missing(
        &self,
        answer: &mut Explanation,
        query: &ServiceQuery,
        key: &ServiceKey,
        dns_absence: Option<Absence>,
    ) -> Result<(), Stop> {
        if dns_absence == Some(Absence::NoSuchDatacenter) {
            set_absence(answer, Absence::NoSuchDatacenter);
            answer.nearest = Some(datacenter(self.input).to_owned());
            return Ok(());
        }
        let elsewhere = self.elsewhere(key)?;
        let known = elsewhere.count > 0;
        let (absence, nearest) = match &query.node {
            Some(node) if !self.node_is_known(node)? => {
                let nearest = match known {
                    true => self.nearest_node(node),
                    false => self.nearest_service(&query.service),
                };
                (Absence::NoSuchNode, nearest)
            }
            Some(_) if known => (Absence::NotOnNode, Ok(None)),
            _ => (Absence::NoSuchService, self.nearest_service(&query.service)),
        };
        set_absence(answer, absence);
        answer.nearest = self.optional(nearest)?;
        answer.elsewhere = known.then_some(elsewhere);
        Ok(())
    }

    /// The nodes that have the service and that the caller may read.
    fn elsewhere(&self, key: &ServiceKey) -> Result<Elsewhere, Stop> {
        let offers = self.input.view.service(key)?.into_iter();
        let seen = offers.filter(|offer| may_read(self.input, offer));
        let mut nodes: Vec<&str> = seen.map(|offer| offer.node.name.as_str()).collect();
        nodes.dedup();
        let count = nodes.len();
        let nodes = nodes.into_iter().take(MAX_NODES).map(str::to_owned).collect();
        Ok(Elsewhere { nodes, count })
    }

    /// Determines for each instance whether DNS and HTTP serve it.
    fn judged(&self, key: &ServiceKey, query: &ServiceQuery) -> Result<ServiceOutcome<'_>, Stop> {
        let input = self.input;
        let tenant = self.input.tenant();
        let mut dns = None;
        if self.options.includes(Protocol::Dns) {
            dns = Some(self.query_dns(query)?);
        }
        let dns_absence = dns.as_ref().and_then(|(_, answer)| answer.as_ref()?.absence);
        let elsewhere = dns_absence == Some(Absence::NoSuchDatacenter);
        let offers =
            if elsewhere { Vec::new() } else { own::offers(input, key, query.node.as_deref())? };
        let preferred_zone = dns.as_ref().and_then(|(_, answer)| preferred_zone(answer.as_ref()));
        let tags: Vec<Folded> = query.tag.iter().map(|tag| Folded::new(tag)).collect();
        let mut dns_outcomes = dns.as_mut().map(|(_, answer)| {
            let terms = Terms { tags: tags.clone(), ..Terms::dns(self.options.passing) };
            let judge = Judge::new(terms, input.view, tenant);
            DnsOutcomes::of(answer.as_mut(), self.default_name(query), judge)
        });
        let http = self
            .options
            .includes(Protocol::Http)
            .then(|| Judge::new(params::terms(self.options.passing, tags), input.view, tenant));
        let mut explained = 0;
        let seen = offers.into_iter().filter(|offer| may_read(input, offer));
        let judged = seen.map(|offer| JudgedInstance {
            dns: dns_outcomes.as_mut().map(|outcomes| outcomes.remove(&offer)),
            http: http.as_ref().map(|judge| {
                let mut causes = judge.causes(offer.instance);
                causes.settle(&mut explained);
                Outcome::Causes(causes)
            }),
            offer,
            preferred_zone: preferred_zone.clone(),
        });
        let judged: Vec<JudgedInstance<'_>> = judged.collect();
        let count_served = |outcome: for<'j> fn(&'j JudgedInstance<'_>) -> Option<&'j Outcome>| {
            judged.iter().filter_map(outcome).filter(|outcome| outcome.is_served()).count()
        };
        let mut protocols = Vec::new();
        if let Some((question, answer)) = dns {
            let served = count_served(|judged| judged.dns.as_ref());
            protocols.push(types::dns_response(question, answer, served, judged.len()));
        }
        if http.is_some() && !elsewhere {
            let question = self.options.request(&query.service, query.tag.as_deref());
            let served = count_served(|judged| judged.http.as_ref());
            protocols.push(types::http_response(question, served, judged.len()));
        }
        Ok(ServiceOutcome { judged, protocols, dns_absence })
    }

    /// The default DNS name of a service.
    fn default_name(&self, query: &ServiceQuery) -> Option<String> {
        let names = self.input.call.names();
        names.and_then(|names| names.of_service(&query.service, query.tag.as_deref()))
    }

    /// The DNS query and its response; empty if the name is not possible in DNS.
    fn query_dns(&self, query: &ServiceQuery) -> IfCached<(String, Option<NameAnswer>)> {
        let name = query.name.clone().or_else(|| self.default_name(query));
        self.query_name(name.as_deref(), "SRV", query.node.as_deref())
    }

    fn query_name(
        &self,
        name: Option<&str>,
        default_type: &'static str,
        on: Option<&str>,
    ) -> IfCached<(String, Option<NameAnswer>)> {
        let (Some(name), Some(names)) = (name, self.input.call.names()) else {
            return Ok(Default::default());
        };
        let (qtype, number) = self.options.qtype(default_type);
        let question = NameQuestion {
            name,
            qtype: number,
            edns: self.options.edns,
            tcp: self.options.tcp,
            passing: self.options.passing,
            on,
            client: self.options.from,
        };

        let mut answer = names.explain(self.input.view, &question);
        match answer.as_mut().and_then(|answer| answer.not_cached.take()) {
            // A real query would fetch these rows, and so not fail.
            Some(missing) if self.reach != Reach::Cached => Err(missing),
            _ => Ok((format!("{name} {qtype}"), answer)),
        }
    }

    fn node(&self, node: &str, name: Option<&str>) -> Result<Explanation, Stop> {
        let input = self.input;
        let tenant = self.input.tenant();
        let mut answer = types::explanation(NameKind::Node, node, input);
        answer.node = node.to_owned();
        answer.endings = losses::endings(input, None, Some(node));
        answer.tag = self.options.tag.clone().unwrap_or_default();
        let key = NodeKey::new(tenant, &NodeName::new(node));

        let mut dns_absence = None;
        // DNS has the addresses of nodes only as they are now.
        if self.options.includes(Protocol::Dns) && !input.view.is_past() {
            let own = input.call.names().and_then(|names| names.of_node(node));
            let (question, dns_answer) = self.query_name(name.or(own.as_deref()), "ANY", None)?;
            dns_absence = dns_answer.as_ref().and_then(|answer| answer.absence);
            answer.protocols.push(types::dns_response(question, dns_answer, 0, 0));
        }
        let Some(row) = input.view.node(&key)?.value else {
            set_absence(&mut answer, Absence::NoSuchNode);
            answer.nearest = self.optional(self.nearest_node(node))?;
            return Ok(answer);
        };
        if dns_absence == Some(Absence::NoSuchDatacenter) {
            set_absence(&mut answer, Absence::NoSuchDatacenter);
            answer.nearest = Some(datacenter(input).to_owned());
            return Ok(answer);
        }
        answer.registered = Some(authors::trace(input, row.created));
        answer.owner = row.owner.to_string();
        answer.address = row.address.to_string();
        answer.warnings = warnings::old_results(input, [&row.name]);
        let checks = input.view.node_checks(&key).take(types::MAX_CHECKS);
        answer.checks = checks.map(|check| types::check(check)).collect();
        // Names that differ only in case are the same service.
        let mut services: BTreeMap<ServiceKey, &ServiceName> = BTreeMap::new();
        for instance in input.view.instances_on(&key)? {
            if input.auth.service_read(instance.service.as_str()) {
                let key = ServiceKey::new(tenant, &instance.service);
                services.entry(key).or_insert(&instance.service);
            }
        }
        answer.more_services = services.len().saturating_sub(MAX_SERVICES);

        // Each missing service begins this function again, so all are requested before any is judged.
        if self.reach == Reach::Subject {
            for key in services.keys().take(MAX_SERVICES) {
                input.view.require(Interest::Service(key.clone()))?;
            }
        }

        let mut judged = Vec::new();
        for (key, service) in services.into_iter().take(MAX_SERVICES) {
            let service = service.to_string();
            let tag = self.options.tag.clone();
            let query = ServiceQuery { service, tag, node: Some(node.to_owned()), name: None };
            judged.extend(self.judged(&key, &query)?.judged);
        }
        (answer.instances, answer.more_instances) = render_instances(input, judged);
        Ok(answer)
    }

    /// Explains a name in a DNS zone that is neither a service nor a node, or a reverse name. In other zones than
    /// Consul's, the response has the instances that the name refers to.
    fn name(&self, name: &str, default_type: &'static str) -> Result<Explanation, Stop> {
        let mut answer = types::explanation(NameKind::Name, name, self.input);
        let (question, mut dns_answer) = self.query_name(Some(name), default_type, None)?;
        if let Some(absence) = dns_answer.as_ref().and_then(|dns_answer| dns_answer.absence) {
            set_absence(&mut answer, absence);
        }
        let listed =
            dns_answer.as_mut().map(|dns_answer| std::mem::take(&mut dns_answer.instances));
        let judged =
            self.of_dns(listed.unwrap_or_default(), preferred_zone(dns_answer.as_ref()).as_ref());
        answer.warnings = warnings::of(self.input, name, &judged);
        let served = judged.iter().filter(|judged| judged.is_served()).count();
        answer.protocols.push(types::dns_response(question, dns_answer, served, judged.len()));
        (answer.instances, answer.more_instances) = render_instances(self.input, judged);
        Ok(answer)
    }

    /// The instances in a DNS response that the caller may read.
    fn of_dns(
        &self,
        listed: Vec<(NodeName, InstanceId, Causes)>,
        preferred_zone: Option<&Text>,
    ) -> Vec<JudgedInstance<'_>> {
        let view = self.input.view;
        let tenant = self.input.tenant();
        let mut judged = Vec::new();
        for (node, id, causes) in listed {
            // It may have been removed since the response was made.
            let Some(offer) = view.listed(&NodeKey::new(tenant, &node).instance(&id)) else {
                continue;
            };
            if may_read(self.input, &offer) {
                judged.push(JudgedInstance {
                    offer,
                    dns: Some(Outcome::Causes(causes)),
                    http: None,
                    preferred_zone: preferred_zone.cloned(),
                });
            }
        }
        judged
    }

    fn gone(&self, key: &ServiceKey, node: Option<&str>) -> Vec<Gone> {
        let on = node.map(Folded::new);
        let gone = self.input.view.gone(key, MAX_GONE, |row| {
            self.input.auth.node_read(row.node.as_str())
                && on.as_ref().is_none_or(|on| row.node.fold() == *on)
        });
        gone.into_iter().map(|gone| types::gone(self.input, gone)).collect()
    }

    fn node_is_known(&self, node: &str) -> Result<bool, Stop> {
        Ok(subject::is_node(self.input, node)? && self.input.auth.node_read(node))
    }

    /// The most similar name among the services and nodes that the caller may read.
    fn nearest_service(&self, name: &str) -> IfCached<Option<String>> {
        let keys = self.input.view.service_keys(self.input.tenant())?;
        let names = keys.map(|key| key.service.as_str());
        let near = nearest(name, names.filter(|name| self.input.auth.service_read(name)));
        match near {
            Some(near) => Ok(Some(near.to_owned())),
            None => self.nearest_node(name),
        }
    }

    fn nearest_node(&self, name: &str) -> IfCached<Option<String>> {
        let nodes = self.input.view.nodes(self.input.tenant())?.value.into_iter();
        let names = nodes.map(|row| row.name.as_str());
        let near = nearest(name, names.filter(|name| self.input.auth.node_read(name)));
        Ok(near.map(str::to_owned))
    }
}
