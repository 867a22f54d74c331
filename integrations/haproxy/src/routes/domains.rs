//! Keeps labels out of the domains that an operator has reserved (decision 0096). Pure.
//!
//! A label loses such a host before the hosts are distributed. Otherwise it would still keep the host from the labels of an
//! allowed service.

use crate::route::{Route, label_host};
use catalog::routes::DomainRule;
use catalog::{IfCached, View};
use model::route::Host;
use model::{Folded, Tenant};
use std::collections::HashMap;
use tracing::debug;

pub const CAUSE: &str = "host is in a reserved domain";

/// The rules by their domains.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Domains(HashMap<String, DomainRule>);

impl Domains {
    pub fn read(view: &View) -> IfCached<Domains> {
        let rules = view.domain_rules(Tenant::DEFAULT)?;

        Ok(Domains(rules.map(|rule| (rule.domain.to_string(), rule.clone())).collect()))
    }

    /// Removes the hosts that the service may not have, and returns a message for each.
    pub fn remove_hosts(&self, route: &mut Route, service: &str) -> Vec<String> {
        if self.0.is_empty() {
            return Vec::new();
        }

        let service = Folded::new(service);
        let mut messages = Vec::new();
        for name in route.host_names() {
            let Some(domain) = self.refusing(label_host(name), &service) else { continue };

            debug!(%service, host = name, %domain, "a label is refused a host");
            messages.push(format!(
                "label {}: {} is in the reserved domain {domain}, and is not served; remove it from the label, or ask an \
                 operator to run `rutter route allow {domain} {}`",
                route.label("VHOST"),
                name.escape_debug(),
                service.as_str().escape_debug()
            ));
        }

        if !messages.is_empty() {
            route.remove_hosts(|name| self.refusing(label_host(name), &service).is_some());
        }
        messages
    }

    /// The domain whose rule refuses a host to a service. A label can have a host that no route could, so this compares text.
    fn refusing(&self, host: &str, service: &Folded) -> Option<&Host> {
        let parents = host.match_indices('.').map(|(at, _)| &host[at + 1..]);
        let rule = std::iter::once(host).chain(parents).find_map(|domain| self.0.get(domain))?;

        let is_admitted = match host.parse() {
            Ok(host) => rule.admits_label(service, &host),
            Err(_) => rule.services.contains(service),
        };
        (!is_admitted).then_some(&rule.domain)
    }
}
