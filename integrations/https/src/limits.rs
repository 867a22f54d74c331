//! Keeps each host and each service below the rate limits of Let's Encrypt, so that none can use them up for the others. Pure.
//!
//! | their limit | ours |
//! |---|---|
//! | 5 failed validations of a name in an hour | 4 unsuccessful orders, and a fifth if the user asks for it |
//! | 5 certificates for the same name in a week | 4, but one with a third of its lifetime left is always renewed |
//! | 50 new certificates in a registered domain in a week | 25 for each service |
//! | 300 new orders of an account in 3 hours | 100 for each service |
//!
//! The last two do not apply to renewals, neither there nor here.

use crate::schedule::{self, DAY, HOUR};
use catalog::View;
use model::route::Host;
use model::site::{Attempt, SiteCertificate};
use model::{Folded, Tenant, Timestamp};
use std::collections::BTreeMap;

/// The default of [`model::site::AcmeAccount::names_per_week`].
pub(crate) const DEFAULT_NAMES_PER_WEEK: u32 = 25;

const FAILURES_PER_HOUR: usize = 4;
const DUPLICATES_PER_WEEK: usize = 4;

/// The orders of one service within [`ORDER_WINDOW`], unless the operator allows more names than that in a week.
const ORDERS_OF_SERVICE: usize = 100;

const ORDER_WINDOW: u64 = 3 * HOUR;
const WEEK: u64 = 7 * DAY;

/// The limit that an order would exceed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Limit {
    Failures,
    Duplicates,
    NamesInDomain(Host),
    OrdersOfService,
}

/// Who wants an order. The cluster leaves one attempt to the user who has removed the cause of the failures.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Initiator {
    Cluster,
    User,
}

/// An order must wait.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Held {
    pub limit: Limit,
    pub until: Timestamp,
}

/// The orders for new names that each service has made.
#[derive(Debug, Default)]
pub(crate) struct Usage {
    names_per_week: usize,
    /// The times of the orders that have got a certificate or still may, by service and domain.
    names: BTreeMap<(Folded, Host), Vec<Timestamp>>,
    /// The times of all orders, by service.
    orders: BTreeMap<Folded, Vec<Timestamp>>,
}

impl Usage {
    pub fn of(view: &View, names_per_week: u32) -> Usage {
        let mut usage = Usage { names_per_week: names_per_week as usize, ..Usage::default() };

        for (host, orders) in view.all_orders(Tenant::DEFAULT) {
            let is_running = orders.open.is_some() || orders.failure.is_none();

            for (position, attempt) in orders.attempts.iter().enumerate() {
                let is_last = position + 1 == orders.attempts.len();
                usage.add(host, attempt, is_last && is_running);
            }
        }
        usage
    }

    /// Counts an order.
    pub fn add(&mut self, host: &Host, attempt: &Attempt, is_running: bool) {
        if attempt.is_renewal {
            return;
        }

        self.orders.entry(attempt.service.clone()).or_default().push(attempt.time);
        if attempt.is_issued || is_running {
            let key = (attempt.service.clone(), registered_domain(host));
            self.names.entry(key).or_default().push(attempt.time);
        }
    }

    /// How many orders for new names a service has made lately.
    pub fn orders_of(&self, service: &Folded) -> usize {
        self.orders.get(service).map_or(0, Vec::len)
    }

    /// What keeps a service from ordering a certificate for a new name.
    pub fn check(&self, service: &Folded, host: &Host, now: Timestamp) -> Option<Held> {
        let domain = registered_domain(host);
        let names = self.names.get(&(service.clone(), domain.clone())).into_iter().flatten();
        if let Some(until) = full_until(names.copied(), self.names_per_week, WEEK, now) {
            return Some(Held { limit: Limit::NamesInDomain(domain), until });
        }

        let orders = self.orders.get(service).into_iter().flatten().copied();
        let most = ORDERS_OF_SERVICE.max(self.names_per_week);
        let until = full_until(orders, most, ORDER_WINDOW, now)?;
        Some(Held { limit: Limit::OrdersOfService, until })
    }
}

/// What keeps a host from a further order.
pub(crate) fn check_host(
    attempts: &[Attempt],
    current: Option<&SiteCertificate>,
    initiator: Initiator,
    now: Timestamp,
) -> Option<Held> {
    let times =
        |is_issued| attempts.iter().filter(move |it| it.is_issued == is_issued).map(|it| it.time);

    let most_failures = match initiator {
        Initiator::Cluster => FAILURES_PER_HOUR,
        Initiator::User => FAILURES_PER_HOUR + 1,
    };
    if let Some(until) = full_until(times(false), most_failures, HOUR, now) {
        return Some(Held { limit: Limit::Failures, until });
    }

    let mut until = full_until(times(true), DUPLICATES_PER_WEEK, WEEK, now)?;
    if let Some(certificate) = current.filter(|it| !it.is_uploaded()) {
        until = until.min(schedule::last_third(certificate));
    }
    if until <= now {
        return None;
    }
    Some(Held { limit: Limit::Duplicates, until })
}

/// Removes the attempts that no limit counts any more.
pub(crate) fn forget_old(attempts: &mut Vec<Attempt>, now: Timestamp) {
    attempts.retain(|it| it.time.0 + if it.is_issued { WEEK } else { ORDER_WINDOW } > now.0);

    // Certificates that last minutes are renewed thousands of times in a week.
    while attempts.iter().filter(|it| it.is_issued).count() > DUPLICATES_PER_WEEK + 1 {
        let oldest = attempts.iter().position(|it| it.is_issued && it.is_renewal);
        let Some(oldest) = oldest else { break };
        attempts.remove(oldest);
    }
}

/// When a sliding window with room for `most` events has room again; `None` if it has now.
fn full_until(
    times: impl Iterator<Item = Timestamp>,
    most: usize,
    window: u64,
    now: Timestamp,
) -> Option<Timestamp> {
    let mut ends = Vec::from_iter(times.map(|time| Timestamp(time.0 + window)));
    ends.retain(|end| *end > now);

    let surplus = ends.len().checked_sub(most.max(1))?;
    Some(*ends.select_nth_unstable(surplus).1)
}

/// The domain that someone has bought, such as `shop.example` or `shop.co.uk`.
///
/// The public suffix list would be exact, but ages. If this guess is wrong, the CA's own limit still applies.
fn registered_domain(host: &Host) -> Host {
    let is_suffix = |domain: &Host| match domain.as_str().split_once('.') {
        Some((second, top)) => {
            top.len() == 2 && matches!(second, "ac" | "co" | "com" | "edu" | "gov" | "net" | "org")
        }
        None => true,
    };

    host.domains().take_while(|domain| !is_suffix(domain)).last().unwrap_or_else(|| host.clone())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::samples::{host, ordered};

    fn attempt(time: u64, is_issued: bool) -> Attempt {
        Attempt { time: Timestamp(time), service: Folded::new("web"), is_renewal: false, is_issued }
    }

    #[test]
    fn a_host_waits_after_four_failures_or_four_certificates() {
        let failed = [1, 2, 3, 4].map(|time| attempt(time, false));
        let issued = [1, 2, 3, 4].map(|time| attempt(time, true));
        let fresh = ordered("a.test", 0, 90 * DAY);
        let short = ordered("a.test", 0, 3 * HOUR);

        for (attempts, current, now, expected) in [
            (&failed[..3], None, 5, None),
            (&failed[..], None, 5, Some((Limit::Failures, HOUR + 1))),
            (&failed[..], None, HOUR + 1, None),
            (&issued[..], None, DAY, Some((Limit::Duplicates, WEEK + 1))),
            (&issued[..], Some(&fresh), DAY, Some((Limit::Duplicates, WEEK + 1))),
            (&issued[..], Some(&short), HOUR, Some((Limit::Duplicates, 2 * HOUR))),
            (&issued[..], Some(&short), 2 * HOUR, None),
        ] {
            let expected = expected.map(|(limit, until)| Held { limit, until: Timestamp(until) });

            assert_eq!(
                check_host(attempts, current, Initiator::Cluster, Timestamp(now)),
                expected,
                "{now}"
            );
        }

        let by_user = |count| {
            check_host(&vec![attempt(1, false); count], None, Initiator::User, Timestamp(5))
        };
        assert_eq!([by_user(4).is_some(), by_user(5).is_some()], [false, true]);
    }

    #[test]
    fn a_service_uses_up_only_its_own_share() {
        let mut usage = Usage { names_per_week: 2, ..Usage::default() };
        let limit = |usage: &Usage, service, name| {
            usage.check(&Folded::new(service), &host(name), Timestamp(9)).map(|it| it.limit)
        };

        usage.add(&host("a.shop.test"), &attempt(1, true), false);
        usage.add(&host("b.c.shop.test"), &attempt(2, false), true);
        assert_eq!(
            limit(&usage, "web", "shop.test"),
            Some(Limit::NamesInDomain(host("shop.test")))
        );
        assert_eq!(limit(&usage, "web", "blog.test"), None);

        for _ in 2..ORDERS_OF_SERVICE {
            usage.add(&host("typo.test"), &attempt(3, false), false);
        }
        assert_eq!(limit(&usage, "web", "blog.test"), Some(Limit::OrdersOfService));
        assert_eq!(limit(&usage, "api", "d.shop.test"), None);
    }

    #[test]
    fn a_registered_domain_is_one_label_below_its_suffix() {
        for (name, expected) in [
            ("a.b.shop.example", "shop.example"),
            ("www.shop.co.uk", "shop.co.uk"),
            ("www.bmw.de", "bmw.de"),
            ("intranet", "intranet"),
        ] {
            assert_eq!(registered_domain(&host(name)), host(expected));
        }
    }

    #[test]
    fn frequent_renewals_do_not_grow_the_row() {
        let mut attempts = vec![attempt(0, true), attempt(1, false)];
        attempts.extend((2..100).map(|time| Attempt { is_renewal: true, ..attempt(time, true) }));

        forget_old(&mut attempts, Timestamp(DAY));

        assert_eq!(Vec::from_iter(attempts.iter().map(|it| it.time.0)), [0, 96, 97, 98, 99]);
    }
}
