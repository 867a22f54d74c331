//! Decides from one view what each host needs, which orders begin, and which rows can go. Pure.

#[cfg(test)]
mod tests;

use crate::limits::{self, Held, Initiator, Usage};
use crate::schedule;
use catalog::View;
use catalog::routes::Rights;
use catalog::sites::{Change, Progress};
use model::route::Host;
use model::site::{Attempt, Orders};
use model::{Folded, Tenant, Timestamp};
use std::cell::OnceCell;
use std::collections::BTreeMap;
use std::net::IpAddr;

/// The most orders that run at once.
const MAX_RUNNING: usize = 16;

/// The most of them for one service, so that its slow validations leave room for the others.
const MAX_RUNNING_OF_SERVICE: usize = 8;

/// The most rows that one entry cleans up.
const MAX_CLEANUPS: usize = 100;

/// What a host with HTTPS needs.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Need {
    /// Nothing before this time.
    Nothing(Timestamp),
    /// An upload, because no CA would issue a certificate for the host.
    Upload(Unorderable),
    /// An account at a CA.
    Account,
    /// An order, but not before this time, because the last one has failed.
    BackOff(Timestamp),
    /// An order, which a limit holds back.
    Held(Held),
    /// An order, or the rest of one.
    Order,
}

/// Finds the needs of hosts in one view.
pub(crate) struct Needs<'v> {
    pub view: &'v View,
    pub now: Timestamp,
    /// Most hosts have their certificate, so the orders of all services are counted only on demand.
    usage: OnceCell<Usage>,
}

/// A host whose order is to run.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Assignment {
    pub host: Host,
    /// The host's owner.
    pub service: Folded,
    /// Whether the host has an ordered certificate already.
    pub is_renewal: bool,
}

/// What the holder of the lease does now.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Plan {
    pub starts: Vec<Assignment>,
    /// The running orders that no host needs any more.
    pub stops: Vec<Host>,
    pub cleanups: Vec<Change>,
    /// The next time at which the plan may change without a write.
    pub next: Option<Timestamp>,
}

impl Need {
    /// Whether the host's row of orders is in use.
    fn is_ordering(&self) -> bool {
        matches!(self, Need::BackOff(_) | Need::Held(_) | Need::Order)
    }
}

/// Why no certificate can be ordered for a host.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Unorderable {
    /// It would need the DNS challenge.
    Wildcard,
    /// Orders are only for DNS names.
    Address,
    /// RFC 5280 forbids it in a certificate's names.
    Underscore,
}

impl Unorderable {
    fn of(host: &Host) -> Option<Unorderable> {
        if host.is_wildcard() {
            Some(Unorderable::Wildcard)
        } else if host.as_str().parse::<IpAddr>().is_ok() {
            Some(Unorderable::Address)
        } else if host.as_str().contains('_') {
            Some(Unorderable::Underscore)
        } else {
            None
        }
    }
}

impl Assignment {
    /// The record of an order that begins now.
    pub fn attempt(&self, time: Timestamp) -> Attempt {
        let service = self.service.clone();

        Attempt { time, service, is_renewal: self.is_renewal, is_issued: false }
    }
}

impl<'v> Needs<'v> {
    pub fn new(view: &'v View, now: Timestamp) -> Needs<'v> {
        Needs { view, now, usage: OnceCell::new() }
    }

    /// The limit of the host itself that forbids a new order now.
    pub fn limit_of(&self, host: &Host, initiator: Initiator) -> Option<Held> {
        let attempts = &self.view.orders_of(Tenant::DEFAULT, host)?.attempts;
        let current = self.view.certificate_for(Tenant::DEFAULT, host);

        limits::check_host(attempts, current.map(|it| &**it), initiator, self.now)
    }

    /// The need of a host that belongs to `service`.
    pub fn of(&self, host: &Host, service: &Folded) -> Need {
        let current = self.view.certificate_for(Tenant::DEFAULT, host);
        let due = current.map_or(Timestamp(0), |it| schedule::renewal_time(it));
        if due > self.now {
            return Need::Nothing(due);
        }
        if let Some(cause) = Unorderable::of(host) {
            return Need::Upload(cause);
        }
        if self.view.acme_account().is_none() {
            return Need::Account;
        }

        if let Some(orders) = self.view.orders_of(Tenant::DEFAULT, host) {
            if orders.next_attempt > self.now {
                return Need::BackOff(orders.next_attempt);
            }
            if orders.open.is_some() {
                return Need::Order;
            }

            // Only `retry_order` takes the failure from a row whose orders have been unsuccessful.
            let is_requested = orders.unsuccessful > 0
                && orders.failure.is_none()
                && orders.next_attempt == Timestamp(0);
            let initiator = if is_requested { Initiator::User } else { Initiator::Cluster };
            if let Some(held) = self.limit_of(host, initiator) {
                return Need::Held(held);
            }
        }

        if self.is_renewal(host) {
            return Need::Order;
        }
        self.usage().check(service, host, self.now).map_or(Need::Order, Need::Held)
    }

    fn is_renewal(&self, host: &Host) -> bool {
        self.view.certificate_for(Tenant::DEFAULT, host).is_some_and(|it| !it.is_uploaded())
    }

    fn is_open(&self, host: &Host) -> bool {
        self.view.orders_of(Tenant::DEFAULT, host).is_some_and(|orders| orders.open.is_some())
    }

    fn usage(&self) -> &Usage {
        self.usage.get_or_init(|| self.count_usage())
    }

    fn count_usage(&self) -> Usage {
        Usage::of(self.view, self.view.acme_account().map_or(0, |it| it.names_per_week))
    }
}

impl Plan {
    /// `running` has the orders that run already, by host.
    pub fn new(view: &View, running: &BTreeMap<Host, Assignment>, now: Timestamp) -> Plan {
        let needs = Needs::new(view, now);
        let mut plan = Plan::default();

        let mut ordering = BTreeMap::new();
        let mut waiting = Vec::new();
        for (host, service) in view.https_hosts(Tenant::DEFAULT) {
            let need = needs.of(&host, &service);
            ordering.insert(host.clone(), need.is_ordering());

            match need {
                Need::Order if !running.contains_key(&host) => {
                    waiting.push(Assignment { is_renewal: needs.is_renewal(&host), host, service });
                }
                Need::Nothing(time)
                | Need::BackOff(time)
                | Need::Held(Held { until: time, .. }) => {
                    plan.wake_at(time);
                }
                Need::Order | Need::Upload(_) | Need::Account => {}
            }
        }

        plan.stops
            .extend(running.keys().filter(|host| ordering.get(*host) != Some(&true)).cloned());
        plan.cleanups = cleanups(view, &ordering, now);

        let failures = view.all_orders(Tenant::DEFAULT).filter_map(|(_, it)| it.failure.as_ref());
        match failures.filter_map(schedule::shared_pause).max() {
            Some(pause) if pause > now => plan.wake_at(pause),
            _ if waiting.is_empty() => {}
            _ => plan.starts = choose(&needs, waiting, running),
        }
        plan
    }

    fn wake_at(&mut self, time: Timestamp) {
        self.next = Some(self.next.map_or(time, |next| next.min(time)));
    }
}

/// The orders that begin: first open orders, then renewals, and then those of the services that have ordered least.
fn choose(
    needs: &Needs<'_>,
    mut waiting: Vec<Assignment>,
    running: &BTreeMap<Host, Assignment>,
) -> Vec<Assignment> {
    let now = needs.now;
    let mut usage = needs.count_usage();
    let mut active = Vec::from_iter(running.values().map(|it| it.service.clone()));

    // An order that has only just begun is not in the view yet.
    for order in running.values().filter(|it| needs.of(&it.host, &it.service) == Need::Order) {
        if !needs.is_open(&order.host) {
            usage.add(&order.host, &order.attempt(now), true);
        }
    }

    waiting.sort_by_cached_key(|it| {
        (!needs.is_open(&it.host), !it.is_renewal, usage.orders_of(&it.service))
    });

    let mut starts = Vec::new();
    for order in waiting {
        if active.len() >= MAX_RUNNING {
            break;
        }
        if active.iter().filter(|it| **it == order.service).count() >= MAX_RUNNING_OF_SERVICE {
            continue;
        }

        if !order.is_renewal && !needs.is_open(&order.host) {
            if usage.check(&order.service, &order.host, now).is_some() {
                continue;
            }
            usage.add(&order.host, &order.attempt(now), true);
        }

        active.push(order.service.clone());
        starts.push(order);
    }
    starts
}

/// `ordering` says for each host with HTTPS whether its row of orders is in use.
///
/// The certificate and the attempts of a removed route stay while they count, so that setting it again orders nothing.
fn cleanups(view: &View, ordering: &BTreeMap<Host, bool>, now: Timestamp) -> Vec<Change> {
    let mut changes = Vec::new();

    for (host, row) in view.all_orders(Tenant::DEFAULT) {
        if ordering.get(host) == Some(&true) {
            continue;
        }

        let orders = remainder(row, now);
        if orders.as_ref() != Some(&row.claim) {
            let host = host.clone();
            changes.push(Change::Progress(Progress {
                host,
                unchanged: row.modified,
                orders,
                issued: None,
            }));
        }
    }

    for certificate in view.site_certificates(Tenant::DEFAULT) {
        let is_wanted = certificate.names.iter().any(|name| ordering.contains_key(name));

        if !certificate.is_uploaded() && certificate.expires <= now && !is_wanted {
            changes.push(Change::Remove(certificate.fingerprint, Rights::OPERATOR));
        }
    }

    changes.truncate(MAX_CLEANUPS);
    changes
}

/// What must stay of the row of a host that needs no order: whatever limits its next one.
fn remainder(orders: &Orders, now: Timestamp) -> Option<Orders> {
    let mut kept = Orders { attempts: orders.attempts.clone(), ..Orders::default() };
    limits::forget_old(&mut kept.attempts, now);

    if let Some(failure) = &orders.failure
        && let Some(requested) = failure.retry_after
        && requested > now
    {
        kept.next_attempt = requested;
        kept.failure = Some(failure.clone());
    }

    if kept == Orders::default() { None } else { Some(kept) }
}
