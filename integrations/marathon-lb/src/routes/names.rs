//! Takes from labels the hosts and ports that the table of names refuses them (decision 0096). Pure.
//!
//! A label loses such a host before the hosts are distributed. Otherwise it would still keep the host from the labels of an
//! allowed service.

use super::claims::{Claim, taken};
use super::ranks;
use crate::Options;
use crate::route::{LabelRoute, label_host};
use catalog::names::{MAX_HOLDS, Obstacle, Refusal, Site, path_of_label};
use catalog::routes::DomainRule;
use catalog::{IfCached, View};
use model::route::{Host, RouteName};
use model::{Folded, Tenant, Text};
use rutter_core::Finding;
use std::collections::HashMap;
use tracing::debug;

/// What the labels at this load balancer may not have.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Names {
    /// The rules by their domains. They also bind the labels of other datacenters, which the table does not have.
    rules: HashMap<String, DomainRule>,
    /// By host, or by port as in `:5432`.
    refusals: HashMap<String, Vec<Refusal>>,
    /// The apps that hold each of those names, by the name followed by the path.
    holders: HashMap<String, Vec<Text>>,
    pub(super) routed: ranks::Taken,
}

impl Names {
    /// With the reserved domains of a view, and no further refusals.
    pub fn read(view: &View) -> IfCached<Names> {
        let rules = view.domain_rules(Tenant::DEFAULT)?;
        let rules = rules.map(|rule| (rule.domain.to_string(), rule.clone())).collect();

        Ok(Names { rules, ..Names::default() })
    }

    /// Adds the decisions about the labels of a host or port.
    pub fn add_labels(&mut self, name: &RouteName, site: &Site, options: &Options) {
        let refusals = site.refusals_at(|group| options.is_in_group(group));
        if !refusals.is_empty() {
            self.refusals.insert(name.to_string(), refusals);
        }

        let labels = site.holds.iter().map(|hold| &hold.label);
        for label in labels.filter(|label| options.is_in_group(&label.group)) {
            let holders = self.holders.entry(format!("{name}{}", label.path)).or_default();
            holders.push(label.app.clone());
        }
    }

    /// Notes the names that routes of the catalog have, each with its service.
    pub fn set_routes<'r>(&mut self, routes: impl Iterator<Item = (&'r RouteName, &'r Folded)>) {
        let mut hosts = Vec::new();
        let mut ports = HashMap::new();

        for (name, service) in routes {
            match name {
                RouteName::Host(host, path) if path.is_root() => hosts.push(host.clone()),
                RouteName::Host(..) => {}
                RouteName::Port(port) => drop(ports.insert(port.get(), service.clone())),
            }
        }

        hosts.sort();
        self.routed = ranks::Taken { hosts, ports };
    }

    /// Whether only other apps hold one of the names of a route.
    pub(super) fn is_given_away(&self, route: &LabelRoute) -> bool {
        let path = path_of_label(route.path.as_deref().unwrap_or_default());
        let hosts = route.host_names().map(|name| format!("{}{path}", label_host(name)));

        let names = hosts.chain([format!(":{}", route.port)]);
        names.filter_map(|name| self.holders.get(&name)).any(|it| !it.contains(route.app_name()))
    }

    /// The mistake of a route that asks for what the labels of another app hold.
    pub(super) fn conflict(&self, route: &LabelRoute, service: &str) -> Option<Finding> {
        if let Some(Obstacle::Held(app)) = self.refused(&format!(":{}", route.port), "", route) {
            let claim = Claim::Port(route.port, route.bind_address.clone());
            return Some(taken(&claim, route.index, &holder(app)));
        }

        route.host_names().find_map(|name| match self.obstacle(route, name)? {
            Obstacle::Held(app) => {
                Some(taken(&Claim::host(name, route.path.as_deref()), route.index, &holder(app)))
            }
            Obstacle::Unshared(app) => {
                let host = label_host(name).escape_debug();
                let path = route.path.iter().flat_map(|it| it.split(' ')).find(|it| it.starts_with('/'));
                let detail = format!(
                    "label {}: {host} belongs to {}; to share it, its owner or an operator can run `rutter route allow \
                     {host}{} {}`",
                    route.label("VHOST"),
                    holder(app),
                    path.unwrap_or_default().escape_debug(),
                    service.escape_debug()
                );
                Some(Finding::bad_input("host belongs to another app", detail))
            }
            Obstacle::Routed | Obstacle::Wildcard(_) | Obstacle::Domain(_) | Obstacle::Full => None,
        })
    }

    /// Removes the hosts that no label of the service may have, and returns the reason for each.
    pub(super) fn remove_hosts(&self, route: &mut LabelRoute, service: &str) -> Vec<Finding> {
        if self.rules.is_empty() && self.refusals.is_empty() {
            return Vec::new();
        }

        let service = Folded::new(service);
        let mut lost = Vec::new();
        let mut findings = Vec::new();
        for name in route.host_names() {
            let Some(finding) = self.refusal(route, name, &service) else { continue };

            debug!(%service, host = name, cause = finding.cause, "a label is refused a host");
            lost.push(name.to_owned());
            findings.push(finding);
        }

        if !lost.is_empty() {
            route.remove_hosts(|name| lost.iter().any(|it| it == name));
        }
        findings
    }

    fn refusal(&self, route: &LabelRoute, name: &str, service: &Folded) -> Option<Finding> {
        let label = route.label("VHOST");
        let shown = name.escape_debug();
        let remedy = |domain: &str| {
            format!(
                "remove it from the label, or ask an operator to run `rutter route allow {} {}`",
                domain.escape_debug(),
                service.as_str().escape_debug()
            )
        };

        if let Some(domain) = self.refusing_domain(label_host(name), service) {
            let remedy = remedy(domain.as_str());
            let detail = format!(
                "label {label}: {shown} is in the reserved domain {domain}, and is not served; {remedy}"
            );
            return Some(Finding::bad_input("host is in a reserved domain", detail));
        }

        let detail = match self.obstacle(route, name)? {
            Obstacle::Routed => ranks::lost_host(route, name),
            Obstacle::Wildcard(wildcard) => {
                format!(
                    "label {label}: {shown} belongs to the route {wildcard}; {}",
                    remedy(label_host(name))
                )
            }
            Obstacle::Full => format!(
                "label {label}: {shown} has {MAX_HOLDS} labels already; use routes for its paths"
            ),
            Obstacle::Held(_) | Obstacle::Unshared(_) | Obstacle::Domain(_) => return None,
        };
        Some(Finding::bad_input(ranks::CAUSE, detail))
    }

    fn obstacle(&self, route: &LabelRoute, name: &str) -> Option<&Obstacle> {
        let path = path_of_label(route.path.as_deref().unwrap_or_default());

        self.refused(label_host(name), &path, route)
    }

    fn refused(&self, name: &str, path: &str, route: &LabelRoute) -> Option<&Obstacle> {
        let mut refusals = self.refusals.get(name)?.iter();
        let own = refusals.find(|it| it.label.app == *route.app_name() && it.label.path == path)?;

        Some(&own.obstacle)
    }

    /// The domain whose rule refuses a host to a service. A label can have a host that no route could, so this compares text.
    fn refusing_domain(&self, host: &str, service: &Folded) -> Option<&Host> {
        let parents = host.match_indices('.').map(|(at, _)| &host[at + 1..]);
        let rule =
            std::iter::once(host).chain(parents).find_map(|domain| self.rules.get(domain))?;

        let is_admitted = match host.parse() {
            Ok(host) => rule.admits_label(service, &host),
            Err(_) => rule.lists(service),
        };
        (!is_admitted).then_some(&rule.domain)
    }
}

fn holder(app: &Text) -> String {
    if app.is_empty() {
        "a service that the sink's token may not read".to_owned()
    } else {
        format!("app {}", app.escape_debug())
    }
}
