//! Reports failing orders and expiring uploads, and keeps the metric of expiries current.
//!
//! Both follow from the catalog alone. Only the leader publishes findings, so each is reported once.

use crate::explain::{Explainer, time_text};
use crate::schedule::{self, DAY};
use api::{CertificateOrder, OrderState};
use catalog::sites::{Chosen, NameHolder};
use catalog::{View, Watch};
use model::route::Host;
use model::site::FailureKind;
use model::{Folded, Tenant, Timestamp};
use rutter_core::{Finding, FindingKind, Reporter};
use rutter_http::Context;
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::time::{sleep, timeout};

/// The shortest and the longest time between two examinations.
const PACE: Duration = Duration::from_secs(1);
const PERIOD: Duration = Duration::from_secs(5);

/// How long before its expiry an uploaded certificate is a note, and how long before it is a problem, at most.
const NOTE_MARGIN: u64 = 21 * DAY;
const PROBLEM_MARGIN: u64 = 7 * DAY;

/// The hosts of one service whose orders have the same trouble. One finding stands for all.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Trouble {
    service: Folded,
    is_held: bool,
    kind: Option<FailureKind>,
    is_note: bool,
}

/// On a server, for ever.
pub(crate) async fn publish_for_ever(context: &Context) {
    let reader = &context.datacenters.here().reader;
    let changes = reader.subscribe(&[Watch::Sites(Tenant::DEFAULT)]);
    let reporter = Reporter::new();
    let mut exported = BTreeMap::new();

    loop {
        let view = reader.view();
        let has_sites = view.tables().sites.0 > 0;
        let served = view.certificates_to_deliver(Tenant::DEFAULT, |_| true);
        export(context, &served, &mut exported);

        if reader.leadership().is_leader {
            reporter.set(of_sites(&view, &served, reader.now()));
        } else {
            reporter.set(Vec::new());
        }

        // A cluster without HTTPS pays for no timer, and a waiting task keeps no old view alive.
        drop(view);
        if has_sites {
            sleep(PACE).await;
            let _is_over = timeout(PERIOD - PACE, changes.changed()).await;
        } else {
            changes.changed().await;
        }
    }
}

/// The failing orders and the expiring uploads in the view of a server.
pub fn certificate_findings(view: &View, now: Timestamp) -> Vec<Finding> {
    if view.tables().sites.0 == 0 {
        return Vec::new();
    }

    let served = view.certificates_to_deliver(Tenant::DEFAULT, |_| true);
    of_sites(view, &served, now)
}

fn of_sites(view: &View, served: &[Chosen], now: Timestamp) -> Vec<Finding> {
    let mut findings = of_orders(view, now);
    findings.extend(served.iter().filter_map(|it| of_upload(view, it, now)));
    findings
}

fn export(context: &Context, served: &[Chosen], exported: &mut BTreeMap<Host, Timestamp>) {
    let mut expiries = BTreeMap::new();
    for Chosen { certificate, names } in served {
        expiries.extend(names.iter().map(|name| (name.clone(), certificate.expires)));
    }

    for host in exported.keys().chain(expiries.keys()) {
        if exported.get(host) != expiries.get(host) {
            context.metrics.set_site_expiry(host, expiries.get(host).copied());
        }
    }
    *exported = expiries;
}

fn of_orders(view: &View, now: Timestamp) -> Vec<Finding> {
    let explainer = Explainer::new(view, now);
    let mut groups: BTreeMap<Trouble, Vec<(Host, CertificateOrder)>> = BTreeMap::new();

    for (host, service) in view.https_hosts(Tenant::DEFAULT) {
        let Some(order) = explainer.order_for(&host, &service) else { continue };
        let current = view.certificate_for(Tenant::DEFAULT, &host);
        let is_urgent = current.is_some_and(|it| !it.is_uploaded() && schedule::is_urgent(it, now));

        // An upload has a finding of its own. A renewal that merely runs is reported once it takes far too long.
        let is_left_to_upload =
            order.state == OrderState::Impossible && current.is_some_and(|it| it.is_uploaded());
        if is_left_to_upload || order.state == OrderState::Running && !is_urgent {
            continue;
        }

        let kind = explainer.failure_of(&host).map(|failure| failure.kind);
        let may_pass = matches!(kind, Some(FailureKind::CaUnavailable | FailureKind::RateLimited));
        let trouble = Trouble {
            service,
            is_held: order.state == OrderState::Held,
            kind,
            is_note: may_pass && current.is_some() && !is_urgent,
        };
        groups.entry(trouble).or_default().push((host, order));
    }

    groups.iter().map(|(trouble, hosts)| of_trouble(view, trouble, hosts)).collect()
}

fn of_trouble(view: &View, trouble: &Trouble, hosts: &[(Host, CertificateOrder)]) -> Finding {
    let (host, order) = &hosts[0];
    let mut detail = order.text.clone();

    if let Some(current) = view.certificate_for(Tenant::DEFAULT, host) {
        detail += &format!("; its certificate is valid until {}", time_text(current.expires));
    }
    if hosts.len() > 1 {
        detail +=
            &format!("; {} more hosts of {} have this trouble", hosts.len() - 1, trouble.service);
    }

    let remedy =
        if order.remedy.is_empty() { "read the logs of the servers" } else { &order.remedy };
    FindingKind::OrderFailing
        .finding(detail)
        .with_remedy(remedy)
        .note_if(trouble.is_note)
        .about_service(trouble.service.as_str())
        .about_route(host)
}

fn of_upload(view: &View, chosen: &Chosen, now: Timestamp) -> Option<Finding> {
    let certificate = &chosen.certificate;
    let lifetime = certificate.lifetime_ms();
    let is_within = |margin| now >= schedule::before_expiry(certificate, margin);
    if !certificate.is_uploaded() || !is_within(NOTE_MARGIN.min(lifetime / 3)) {
        return None;
    }

    let name = &chosen.names[0];
    let verb = if is_within(0) { "has expired" } else { "expires" };
    let detail =
        format!("the uploaded certificate of {name} {verb} at {}", time_text(certificate.expires));
    let finding = FindingKind::SiteCertificateExpires
        .finding(detail)
        .note_if(!is_within(PROBLEM_MARGIN.min(lifetime / 6)));

    Some(match view.name_holder(Tenant::DEFAULT, name) {
        NameHolder::Owner(service) => finding.about_service(service.as_str()).about_route(name),
        NameHolder::Wildcard | NameHolder::Nobody => finding,
    })
}
