//! The tables of certificates, of their orders, and of the passwords of routes. `sites` has the lookups.
//!
//! No agent receives a row of them. The history has only which name leads to which fingerprint, so it keeps no key.

use super::rows::{Name, Needed, Rows, Visible, replace, stored_in};
use crate::routes::Rights;
use crate::sites::{Change, MAX_CERTIFICATES, NameHolder, Progress};
use crate::state::{State, Tx};
use crate::{Interest, Reply, Watch};
use imbl::OrdMap;
use model::route::{Host, Users};
use model::site::{AcmeAccount, CertificateSource, Fingerprint, Orders, SiteCertificate};
use model::{Index, Row, Tenant, Timestamp};
use std::sync::Arc;

/// The rows of all tables in this file.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Tables {
    pub certificates: OrdMap<(Tenant, Fingerprint), Arc<SiteCertificate>>,
    names: OrdMap<(Tenant, Host), Arc<Row<Fingerprint>>>,
    pub accounts: OrdMap<(), Arc<Row<AcmeAccount>>>,
    pub orders: OrdMap<(Tenant, Host), Arc<Row<Orders>>>,
    pub passwords: OrdMap<(Tenant, Fingerprint), Arc<Users>>,
}

/// The certificates with their keys.
pub(crate) struct Certificates;

/// The certificate of each host name or wildcard.
pub(crate) struct CertifiedNames;

/// The account at a CA.
pub(crate) struct Accounts;

/// The orders of each host.
pub(crate) struct HostOrders;

/// The password files that routes name.
pub(crate) struct Passwords;

/// What all these tables declare.
macro_rules! only_on_servers {
    ($field:ident: $key:ty => $row:ty) => {
        stored_in!(sites.$field: $key => $row);
        const INTEREST: fn(Tenant) -> Interest = |_| Interest::Everything;
        const NEEDED: Needed<Self> = |_, _, _, _| false;
        const VISIBLE: Visible<Self> = |_, _, _| false;
        const VISIBLE_UNFILTERED: Visible<Self> = |_, _, _| false;

        fn put(state: &mut State, key: &$key, row: Option<$row>) {
            replace(&mut Arc::make_mut(&mut state.sites).$field, key, row);
        }
    };
}

impl Rows for Certificates {
    only_on_servers!(certificates: (Tenant, Fingerprint) => Arc<SiteCertificate>);
    const COUNTED: Option<&'static str> = Some("site_certificates");
    const IN_HISTORY: bool = false;
    const KEEP: fn(&State, &mut State, u32) = |running, backup, _| keep_running(running, backup);
}

impl Rows for CertifiedNames {
    only_on_servers!(names: (Tenant, Host) => Arc<Row<Fingerprint>>);
    const NAME: Name<Self> = |(_, name)| Some(format!("certificate/{name}"));

    fn weight((_, name): &Self::Key, _: Option<&Self::Row>) -> u64 {
        32 + name.as_str().len() as u64
    }
}

impl Rows for Accounts {
    only_on_servers!(accounts: () => Arc<Row<AcmeAccount>>);
    const IN_HISTORY: bool = false;
    const NAME: Name<Self> = |_| Some("acme".to_owned());
}

impl Rows for HostOrders {
    only_on_servers!(orders: (Tenant, Host) => Arc<Row<Orders>>);
    const IN_HISTORY: bool = false;
}

impl Rows for Passwords {
    only_on_servers!(passwords: (Tenant, Fingerprint) => Arc<Users>);
    const IN_HISTORY: bool = false;
}

/// A restore only adds what the running cluster lacks.
///
/// The backup's certificates may have expired, and its orders omit what counts towards the CA's limits now.
fn keep_running(running: &State, backup: &mut State) {
    if running.tables.sites == Index(0) {
        return;
    }
    backup.tables.sites = running.tables.sites;

    let kept = &running.sites;
    let merged = Arc::make_mut(&mut backup.sites);
    merged.names.extend(kept.names.clone());
    merged.certificates.extend(kept.certificates.clone());

    // Orders belong to their account.
    if !kept.accounts.is_empty() {
        merged.accounts = kept.accounts.clone();
        merged.orders = kept.orders.clone();
    }

    for (key, certificate) in merged.certificates.clone() {
        if merged.chosen_names(key.0, &certificate).is_empty() {
            merged.certificates.remove(&key);
        }
    }
}

impl Tables {
    /// The certificate of exactly this host or wildcard.
    pub fn of_name(&self, tenant: Tenant, name: &Host) -> Option<&Arc<SiteCertificate>> {
        let fingerprint = self.names.get(&(tenant, name.clone()))?.claim;

        self.certificates.get(&(tenant, fingerprint))
    }

    /// The names of a certificate that still lead to it.
    pub fn chosen_names(&self, tenant: Tenant, certificate: &SiteCertificate) -> Vec<Host> {
        let mut names = certificate.names.clone();

        names.retain(|name| {
            let row = self.names.get(&(tenant, name.clone()));
            row.is_some_and(|row| row.claim == certificate.fingerprint)
        });
        names
    }
}

impl Tx<'_> {
    /// Changes certificates, the account or orders.
    pub fn change_sites(&mut self, change: Change) -> Reply {
        let reply = match change {
            Change::Upload(certificate, rights) => self.upload_certificate(certificate, &rights),
            Change::Remove(fingerprint, rights) => self.remove_certificate(fingerprint, &rights),
            Change::SetAccount(account) => self.set_acme_account(account),
            Change::Progress(progress) => self.store_progress(progress),
            Change::Advise(fingerprint, time) => self.store_advice(fingerprint, time),
        };

        if reply == Reply::Done {
            self.state.tables.sites = self.index;
            self.touched.touch(Watch::Sites(self.tenant));
        }
        reply
    }

    fn upload_certificate(&mut self, certificate: SiteCertificate, rights: &Rights) -> Reply {
        let names = &certificate.names;
        let is_permitted =
            names.iter().all(|name| rights.hold(&self.state.name_holder(self.tenant, name)));
        if !is_permitted || !self.has_room_for_certificate(&certificate) {
            return Reply::ConditionFailed;
        }

        self.withdraw_orders_under(names);
        self.store_certificate(certificate);
        Reply::Done
    }

    /// An upload takes the place of the orders in progress for the hosts that it covers.
    ///
    /// A wildcard does not cover a host with a certificate of its own, which clients may trust where they do not trust
    /// the wildcard. Before format 23 it did, and displaced that certificate.
    fn withdraw_orders_under(&mut self, names: &[Host]) {
        let sites = Arc::clone(&self.state.sites);
        let tenant = self.tenant;
        let keeps_exact = self.state.keeps_names();
        let is_covered = |host: &Host| {
            let keeps_own = keeps_exact && sites.of_name(tenant, host).is_some();
            let is_below = host.wildcard().is_some_and(|above| names.contains(&above));

            names.contains(host) || (is_below && !keeps_own)
        };

        for ((tenant, host), row) in &sites.orders {
            if *tenant == self.tenant && is_covered(host) {
                let orders = Orders { open: None, failure: None, ..row.claim.clone() };
                self.write_orders(host, Some(orders));
            }
        }

        // A name that the upload lists is simply led to the new certificate.
        if !names.iter().any(Host::is_wildcard) {
            return;
        }
        for ((tenant, _), certificate) in &sites.certificates {
            if *tenant == self.tenant
                && !certificate.is_uploaded()
                && certificate.names.iter().all(is_covered)
            {
                self.drop_certificate(certificate);
            }
        }
    }

    fn has_room_for_certificate(&self, certificate: &SiteCertificate) -> bool {
        let sites = &self.state.sites;
        let replaces_one = |name| {
            let old = sites.of_name(self.tenant, name);
            old.is_some_and(|old| old.names.iter().all(|it| certificate.names.contains(it)))
        };

        sites.certificates.len() < MAX_CERTIFICATES || certificate.names.iter().any(replaces_one)
    }

    fn store_certificate(&mut self, certificate: SiteCertificate) {
        let fingerprint = certificate.fingerprint;
        let mut displaced = Vec::new();

        for name in &certificate.names {
            displaced.extend(self.state.sites.of_name(self.tenant, name).cloned());

            let key = (self.tenant, name.clone());
            let old = CertifiedNames::get(self.state, &key);
            if old.as_ref().is_none_or(|old| old.claim != fingerprint) {
                let row = Arc::new(self.row(fingerprint, old.as_deref()));
                self.replace::<CertifiedNames>(&key, old, Some(row));
            }
        }
        self.mark::<Certificates>(&(self.tenant, fingerprint), Some(Arc::new(certificate)));

        for old in displaced {
            if self.state.sites.chosen_names(self.tenant, &old).is_empty() {
                self.mark::<Certificates>(&(self.tenant, old.fingerprint), None);
            }
        }
    }

    fn remove_certificate(&mut self, fingerprint: Fingerprint, rights: &Rights) -> Reply {
        let Some(certificate) = Certificates::get(self.state, &(self.tenant, fingerprint)) else {
            return Reply::Done;
        };

        let names = self.state.sites.chosen_names(self.tenant, &certificate);
        let holders = names.iter().map(|name| self.state.name_holder(self.tenant, name));
        if !NameHolder::of_removal(holders).iter().all(|holder| rights.hold(holder)) {
            return Reply::ConditionFailed;
        }

        self.drop_certificate(&certificate);
        Reply::Done
    }

    fn drop_certificate(&mut self, certificate: &SiteCertificate) {
        for name in self.state.sites.chosen_names(self.tenant, certificate) {
            self.write::<CertifiedNames>(&(self.tenant, name), None);
        }

        self.write::<Certificates>(&(self.tenant, certificate.fingerprint), None);
    }

    fn set_acme_account(&mut self, account: Option<AcmeAccount>) -> Reply {
        let old = Accounts::get(self.state, &());

        match (&old, &account) {
            (Some(old), Some(new)) if old.url == new.url => {}
            (Some(old), Some(new)) if old.directory != new.directory => self.reset_orders(|_| None),
            // Most limits of a CA count by name and not by account, so the attempts stay.
            _ => self.reset_orders(|old| {
                Some(Orders { attempts: old.attempts.clone(), ..Orders::default() })
            }),
        }

        let row = account.map(|account| Arc::new(self.row(account, old.as_deref())));
        self.replace::<Accounts>(&(), old, row);
        Reply::Done
    }

    fn reset_orders(&mut self, remainder: fn(&Orders) -> Option<Orders>) {
        let sites = Arc::clone(&self.state.sites);

        for ((tenant, host), row) in &sites.orders {
            if *tenant == self.tenant {
                self.write_orders(host, remainder(row));
            }
        }
    }

    fn store_progress(&mut self, progress: Progress) -> Reply {
        let Progress { host, unchanged, orders, issued } = progress;
        let old = HostOrders::get(self.state, &(self.tenant, host.clone()));

        let is_current = old.map_or(Index(0), |old| old.modified) == unchanged;
        if !is_current || issued.as_ref().is_some_and(|it| !self.has_room_for_certificate(it)) {
            return Reply::ConditionFailed;
        }

        self.write_orders(&host, orders);
        if let Some(certificate) = issued {
            self.store_certificate(certificate);
        }
        Reply::Done
    }

    fn write_orders(&mut self, host: &Host, orders: Option<Orders>) {
        let key = (self.tenant, host.clone());
        let old = HostOrders::get(self.state, &key);
        let row = orders.map(|orders| Arc::new(self.row(orders, old.as_deref())));

        self.replace::<HostOrders>(&key, old, row);
    }

    fn store_advice(&mut self, fingerprint: Fingerprint, time: Timestamp) -> Reply {
        let key = (self.tenant, fingerprint);
        let Some(mut certificate) = Certificates::get(self.state, &key) else {
            return Reply::ConditionFailed;
        };

        match &mut Arc::make_mut(&mut certificate).source {
            CertificateSource::Ordered { advised_renewal, .. } => *advised_renewal = Some(time),
            CertificateSource::Uploaded { .. } => return Reply::ConditionFailed,
        }
        self.mark::<Certificates>(&key, Some(certificate));
        Reply::Done
    }
}
