//! What each host needs, and which orders run first.

use super::*;
use crate::limits::Limit;
use crate::samples::{DIRECTORY, host, ordered, uploaded};
use crate::schedule::{DAY, MINUTE};
use catalog::{Command, Entry, routes};
use model::Index;
use model::route::Route;
use model::site::{AcmeAccount, Failure, FailureKind, OpenOrder, SiteCertificate};

const NOW: Timestamp = Timestamp(100 * DAY);

#[derive(Default)]
struct Cluster {
    view: View,
}

impl Cluster {
    fn with_account(names_per_week: u32) -> Cluster {
        let account =
            AcmeAccount { directory: DIRECTORY.into(), names_per_week, ..Default::default() };

        let mut cluster = Cluster::default();
        cluster.write(Change::SetAccount(Some(account)).into());
        cluster
    }

    fn write(&mut self, command: Command) {
        let index = Index(self.view.index().0 + 1);

        self.view = catalog::apply(&self.view, [(index, Entry::new(NOW, vec![command]))]).view;
    }

    fn route(&mut self, name: &str, service: &str) {
        let mut route = Route::new(name.parse().unwrap(), service.into());
        route.options.is_https = true;

        self.write(routes::Change::Set(route, None).by_operator());
    }

    fn store(&mut self, name: &str, orders: Orders, issued: Option<SiteCertificate>) {
        let row = self.view.orders_of(Tenant::DEFAULT, &host(name));
        let unchanged = row.map_or(Index(0), |row| row.modified);

        let progress = Progress { host: host(name), unchanged, orders: Some(orders), issued };
        self.write(Change::Progress(progress).into());
    }

    fn upload(&mut self, certificate: SiteCertificate) {
        let rights = Rights { is_operator: true, services: Vec::new() };

        self.write(Change::Upload(certificate, rights).into());
    }

    fn need(&self, name: &str) -> Need {
        Needs::new(&self.view, NOW).of(&host(name), &Folded::new("web"))
    }

    fn plan(&self) -> Plan {
        Plan::new(&self.view, &BTreeMap::new(), NOW)
    }
}

fn started(plan: &Plan) -> Vec<&str> {
    plan.starts.iter().map(|order| order.host.as_str()).collect()
}

fn open() -> Orders {
    let open =
        OpenOrder { url: "https://ca.test/1".into(), key: Default::default(), challenge: None };

    Orders { open: Some(open), ..Orders::default() }
}

fn refused(kind: FailureKind, wait: u64) -> Orders {
    let until = Timestamp(NOW.0 + wait);
    let failure = Failure { time: NOW, kind, reason: "no".into(), retry_after: Some(until) };

    Orders { next_attempt: until, failure: Some(failure), ..Orders::default() }
}

#[test]
fn only_a_host_without_a_lasting_certificate_needs_an_order() {
    assert_eq!(Cluster::default().need("new.test"), Need::Account);

    let mut cluster = Cluster::with_account(25);
    cluster.store(
        "fresh.test",
        Orders::default(),
        Some(ordered("fresh.test", 90 * DAY, 180 * DAY)),
    );
    cluster.store("due.test", Orders::default(), Some(ordered("due.test", 30 * DAY, 120 * DAY)));
    cluster.upload(uploaded("*.own.test", 0, 110 * DAY));
    cluster.upload(uploaded("ending.test", 0, 101 * DAY));

    for (name, expected) in [
        ("new.test", Need::Order),
        ("fresh.test", Need::Nothing(Timestamp(150 * DAY))),
        ("due.test", Need::Order),
        ("www.own.test", Need::Nothing(Timestamp(107 * DAY))),
        ("*.own.test", Need::Nothing(Timestamp(107 * DAY))),
        ("own.test", Need::Order),
        ("ending.test", Need::Order),
        ("*.new.test", Need::Upload(Unorderable::Wildcard)),
        ("192.0.2.1", Need::Upload(Unorderable::Address)),
        ("my_shop.test", Need::Upload(Unorderable::Underscore)),
    ] {
        assert_eq!(cluster.need(name), expected, "{name}");
    }
}

#[test]
fn a_service_with_many_names_delays_neither_renewals_nor_other_services() {
    let mut cluster = Cluster::with_account(3);
    for number in 0..100 {
        cluster.route(&format!("a{number:02}.shop.test"), "web");
    }
    for (name, service) in [("x.shop.test", "api"), ("y.shop.test", "web"), ("z.shop.test", "web")]
    {
        cluster.route(name, service);
    }
    cluster.store("y.shop.test", Orders::default(), Some(ordered("y.shop.test", 0, 101 * DAY)));
    cluster.store("z.shop.test", open(), None);

    let plan = cluster.plan();
    let expected = ["z", "y", "a00", "a01", "a02", "x"].map(|it| format!("{it}.shop.test"));
    assert_eq!(started(&plan), expected);

    // The limit holds before the running orders have stored their attempts, and afterwards.
    let running = plan.starts.iter().map(|order| (order.host.clone(), order.clone())).collect();
    assert_eq!(Plan::new(&cluster.view, &running, NOW).starts, []);

    for order in &plan.starts {
        let orders = Orders { attempts: vec![order.attempt(NOW)], ..Orders::default() };
        cluster.store(order.host.as_str(), orders, None);
    }
    let limit = Limit::NamesInDomain(host("shop.test"));
    assert_eq!(
        cluster.need("a03.shop.test"),
        Need::Held(Held { limit, until: Timestamp(107 * DAY) })
    );
}

#[test]
fn retry_after_stops_all_orders_but_a_rate_limit_only_for_a_minute() {
    for (kind, expected) in [(FailureKind::CaUnavailable, DAY), (FailureKind::RateLimited, MINUTE)]
    {
        let mut cluster = Cluster::with_account(25);
        cluster.route("a.test", "web");
        cluster.route("b.test", "api");
        cluster.store("a.test", refused(kind, DAY), None);

        let plan = cluster.plan();

        assert_eq!(plan.starts, []);
        assert_eq!(plan.next, Some(Timestamp(NOW.0 + expected)));
    }
}

#[test]
fn a_removed_route_loses_its_order_but_keeps_its_limits_and_a_valid_certificate() {
    let mut cluster = Cluster::with_account(25);
    cluster.store("open.test", open(), None);
    cluster.store("limited.test", refused(FailureKind::RateLimited, DAY), None);
    cluster.store("valid.test", Orders::default(), Some(ordered("valid.test", 0, 101 * DAY)));
    cluster.store("expired.test", Orders::default(), Some(ordered("expired.test", 0, 99 * DAY)));
    let order =
        Assignment { host: host("open.test"), service: Folded::new("web"), is_renewal: false };

    let plan = Plan::new(&cluster.view, &[(order.host.clone(), order)].into(), NOW);
    assert_eq!(plan.stops, [host("open.test")]);
    for change in plan.cleanups {
        cluster.write(change.into());
    }

    let orders = cluster.view.all_orders(Tenant::DEFAULT).map(|(host, _)| host.as_str());
    assert_eq!(Vec::from_iter(orders), ["limited.test"]);
    let certificates =
        cluster.view.site_certificates(Tenant::DEFAULT).map(|it| it.names[0].as_str());
    assert_eq!(Vec::from_iter(certificates), ["valid.test"]);
    assert_eq!(cluster.plan().cleanups, []);
}
