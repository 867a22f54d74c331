//! The certificates of sites, the account at a CA, and the orders. Only servers have these rows.
//!
//! Each host name or wildcard leads to one certificate, and a certificate lasts as long as a name leads to it. `delivery`
//! decides which load balancer gets which key. Decision 0098.

mod delivery;

pub use delivery::Chosen;

use crate::routes::Rights;
use crate::state::State;
use crate::{Command, View};
use model::route::Host;
use model::site::{AcmeAccount, Fingerprint, Orders, SiteCertificate};
use model::{Folded, Index, Row, Tenant, Timestamp};
use std::collections::BTreeMap;
use std::sync::Arc;

/// The most certificates. Each route can have one.
pub const MAX_CERTIFICATES: usize = crate::routes::MAX_ROUTES;

/// A change of these rows. Only servers send one, after they have validated the certificate and the author's rights.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Change {
    /// Makes a user's certificate that of all its names. The condition fails unless the rights suffice for each name.
    Upload(SiteCertificate, Rights),
    /// Removes a certificate, if it exists. The condition fails unless the rights suffice for its names.
    Remove(Fingerprint, Rights),
    /// Sets or removes the account. The open orders of another account are dropped.
    SetAccount(Option<AcmeAccount>),
    /// Stores a step of an order.
    Progress(Progress),
    /// Stores when the CA advises to renew an ordered certificate.
    Advise(Fingerprint, Timestamp),
}

/// A new version of the orders for a host.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Progress {
    /// The host.
    pub host: Host,
    /// The condition fails unless the row was last changed at this index (0: it does not exist). So neither a former
    /// holder of the lease nor an order that an upload has overtaken changes anything.
    pub unchanged: Index,
    /// The new row; `None` removes it.
    pub orders: Option<Orders>,
    /// The certificate with which the order has ended.
    pub issued: Option<SiteCertificate>,
}

/// Who may decide the certificate of a name.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum NameHolder {
    /// This service, which owns the host, and any operator.
    Owner(Folded),
    /// Only an operator, because the name is a wildcard.
    Wildcard,
    /// Only an operator, because the host has no route.
    Nobody,
}

impl NameHolder {
    /// Whose rights the removal of a certificate needs, given the holders of its names.
    ///
    /// A name that has lost its route does not keep the owners of the other names from removing it.
    pub fn of_removal(holders: impl Iterator<Item = NameHolder>) -> Vec<NameHolder> {
        let mut needed = Vec::from_iter(holders.filter(|holder| *holder != NameHolder::Nobody));

        if needed.is_empty() {
            needed.push(NameHolder::Nobody);
        }
        needed
    }
}

impl From<Change> for Command {
    fn from(change: Change) -> Command {
        Command::Site(Box::new(change))
    }
}

/// On a client agent, all these lookups find nothing. Their results change with [`Watch::Sites`](crate::Watch::Sites).
impl View {
    /// The account at a CA, once an operator has set one.
    pub fn acme_account(&self) -> Option<&Arc<Row<AcmeAccount>>> {
        self.state().sites.accounts.get(&())
    }

    /// All certificates, by fingerprint.
    pub fn site_certificates(&self, tenant: Tenant) -> impl Iterator<Item = &Arc<SiteCertificate>> {
        let all = self.state().sites.certificates.iter();

        all.filter(move |((of, _), _)| *of == tenant).map(|(_, certificate)| certificate)
    }

    /// The certificate that clients of a host get: that of exactly this name, or else that of its wildcard.
    pub fn certificate_for(&self, tenant: Tenant, host: &Host) -> Option<&Arc<SiteCertificate>> {
        let sites = &self.state().sites;

        sites.of_name(tenant, host).or_else(|| sites.of_name(tenant, &host.wildcard()?))
    }

    /// The names that lead to a certificate. A later certificate may have taken some of its other names.
    pub fn chosen_names(&self, tenant: Tenant, certificate: &SiteCertificate) -> Vec<Host> {
        self.state().sites.chosen_names(tenant, certificate)
    }

    /// The orders for a host.
    pub fn orders_of(&self, tenant: Tenant, host: &Host) -> Option<&Arc<Row<Orders>>> {
        self.state().sites.orders.get(&(tenant, host.clone()))
    }

    /// The orders for all hosts, by host.
    pub fn all_orders(&self, tenant: Tenant) -> impl Iterator<Item = (&Host, &Arc<Row<Orders>>)> {
        let all = self.state().sites.orders.iter();

        all.filter(move |((of, _), _)| *of == tenant).map(|((_, host), row)| (host, row))
    }

    /// The hosts and wildcards of the routes with HTTPS, each with its owner.
    pub fn https_hosts(&self, tenant: Tenant) -> BTreeMap<Host, Folded> {
        let routes = &self.state().routes;
        let mut hosts = BTreeMap::new();

        for ((of, name), route) in &routes.by_name {
            if *of == tenant
                && route.options.is_https
                && let Some(host) = name.host()
                && let Some(owner) = routes.owners.get(&(tenant, host.clone()))
            {
                hosts.insert(host.clone(), owner.0.fold());
            }
        }
        hosts
    }

    /// Who may decide the certificate of a name.
    pub fn name_holder(&self, tenant: Tenant, name: &Host) -> NameHolder {
        self.state().name_holder(tenant, name)
    }
}

impl State {
    pub(crate) fn name_holder(&self, tenant: Tenant, name: &Host) -> NameHolder {
        if name.is_wildcard() {
            return NameHolder::Wildcard;
        }

        match self.routes.owners.get(&(tenant, name.clone())) {
            Some(owner) => NameHolder::Owner(owner.0.fold()),
            None => NameHolder::Nobody,
        }
    }
}

impl Rights {
    /// Whether they suffice to decide the certificate of a name with this holder.
    pub fn hold(&self, holder: &NameHolder) -> bool {
        match holder {
            NameHolder::Owner(service) => self.is_operator || self.services.contains(service),
            NameHolder::Wildcard | NameHolder::Nobody => self.is_operator,
        }
    }
}
