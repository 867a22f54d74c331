//! Decides which certificates a load balancer needs, and so which keys leave the servers.

use crate::View;
use model::Tenant;
use model::route::{Group, Host};
use model::site::{CertificateSource, SiteCertificate};
use std::collections::BTreeSet;
use std::sync::Arc;

/// A certificate, and the names for which one load balancer presents it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Chosen {
    /// The certificate.
    pub certificate: Arc<SiteCertificate>,
    /// The names, sorted.
    pub names: Vec<Host>,
}

/// The names that one load balancer serves.
#[derive(Default)]
struct Served {
    /// The hosts and wildcards of its routes.
    hosts: BTreeSet<Host>,
    /// The wildcards above those hosts that have no certificate of their own.
    wildcards_above: BTreeSet<Host>,
    /// Whether it may have the keys for hosts that only labels publish.
    has_labels: bool,
}

impl View {
    /// The certificates for a load balancer, by fingerprint.
    ///
    /// `serves` says whether it may have the keys for the routes of a group, or for those without a group.
    pub fn certificates_to_deliver(
        &self,
        tenant: Tenant,
        serves: impl Fn(Option<&Group>) -> bool,
    ) -> Vec<Chosen> {
        if self.site_certificates(tenant).next().is_none() {
            return Vec::new();
        }

        let served = self.served_names(tenant, &serves);

        let mut delivered = Vec::new();
        for certificate in self.site_certificates(tenant) {
            let mut names = self.chosen_names(tenant, certificate);
            names.retain(|name| {
                served.hosts.contains(name)
                    || served.wildcards_above.contains(name)
                    || self.is_served_without_route(tenant, &served, certificate, name)
            });

            if !names.is_empty() {
                delivered.push(Chosen { certificate: Arc::clone(certificate), names });
            }
        }
        delivered
    }

    fn served_names(&self, tenant: Tenant, serves: &impl Fn(Option<&Group>) -> bool) -> Served {
        let state = self.state();
        let mut served = Served { has_labels: serves(None), ..Served::default() };

        for ((of, name), route) in &state.routes.by_name {
            let Some(host) = name.host() else { continue };
            if *of != tenant || !serves(state.effective(tenant, route).options.group.as_ref()) {
                continue;
            }

            served.hosts.insert(host.clone());
            if state.sites.of_name(tenant, host).is_none() {
                served.wildcards_above.extend(host.wildcard());
            }
        }

        // The rest of a host that has only paths is served by its wildcard.
        for (_, host) in state.routes.owners.keys().filter(|(of, _)| *of == tenant) {
            let has_root = state.routes.by_name.contains_key(&(tenant, host.clone().into()));
            if !has_root && host.wildcard().is_some_and(|it| served.hosts.contains(&it)) {
                served.hosts.insert(host.clone());
            }
        }
        served
    }

    /// A name without a route of its own is served by the route of its wildcard, or by labels.
    fn is_served_without_route(
        &self,
        tenant: Tenant,
        served: &Served,
        certificate: &SiteCertificate,
        name: &Host,
    ) -> bool {
        let has_route =
            |host: &Host| self.state().routes.owners.contains_key(&(tenant, host.clone()));

        // The routes of paths leave the rest of the host with its labels.
        let has_root = self.state().routes.by_name.contains_key(&(tenant, name.clone().into()));
        if has_route(name) && (has_root || self.state().recorded_holds(tenant, name).is_empty()) {
            return false;
        }

        match name.wildcard() {
            Some(wildcard) if has_route(&wildcard) => served.hosts.contains(&wildcard),
            _ => served.has_labels && was_unrouted(certificate, name),
        }
    }
}

/// Whether an operator has uploaded the certificate for a name without a route, as labels need it.
///
/// A name that has only lost its route does not count, or its key would spread to the other groups.
fn was_unrouted(certificate: &SiteCertificate, name: &Host) -> bool {
    match &certificate.source {
        CertificateSource::Uploaded { unrouted } => unrouted.contains(name),
        CertificateSource::Ordered { .. } => false,
    }
}
