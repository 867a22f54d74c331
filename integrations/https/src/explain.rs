//! Puts certificates and the states of their orders into words, for lists and findings alike. Pure.

use crate::limits::{Held, Initiator, Limit};
use crate::plan::{Need, Needs, Unorderable};
use crate::schedule;
use api::{CertificateOrder, OrderState};
use catalog::View;
use model::route::Host;
use model::site::{Failure, FailureKind, SiteCertificate};
use model::{Folded, Tenant, Timestamp};

/// Describes the HTTPS of hosts in the view of a server.
pub struct Explainer<'v> {
    needs: Needs<'v>,
}

impl<'v> Explainer<'v> {
    /// An explainer for the time `now`.
    pub fn new(view: &'v View, now: Timestamp) -> Explainer<'v> {
        Explainer { needs: Needs::new(view, now) }
    }

    /// The certificate that the clients of a host get. It lists only the name by which it is chosen for that host.
    pub fn certificate_for(&self, host: &Host) -> Option<api::SiteCertificate> {
        let certificate = self.needs.view.certificate_for(Tenant::DEFAULT, host)?;
        let name = if certificate.names.contains(host) { host.clone() } else { host.wildcard()? };

        Some(self.describe(certificate, &[name]))
    }

    pub(crate) fn describe(
        &self,
        stored: &SiteCertificate,
        names: &[Host],
    ) -> api::SiteCertificate {
        let mut described = api::SiteCertificate {
            names: names.iter().map(Host::to_string).collect(),
            fingerprint: stored.fingerprint.to_string(),
            issuer: stored.issuer.to_string(),
            expires: time_text(stored.expires),
            uploaded: stored.is_uploaded(),
            renewal: None,
        };

        let has_account = self.needs.view.acme_account().is_some();
        if !stored.is_uploaded() && has_account && names.iter().any(|name| self.has_https(name)) {
            described.renewal = Some(time_text(schedule::renewal_time(stored)));
        }
        described
    }

    fn has_https(&self, host: &Host) -> bool {
        let routes = self.needs.view.routes_of_host(Tenant::DEFAULT, host).unwrap_or_default();

        routes.iter().any(|stored| stored.route.options.is_https)
    }

    /// Why a host with HTTPS waits for its first or its next certificate; `None` if it does not.
    pub fn order_of(&self, host: &Host) -> Option<CertificateOrder> {
        let owner = self.needs.view.host_owner(Tenant::DEFAULT, host).ok()??;

        self.order_for(host, &owner.0.fold())
    }

    pub(crate) fn order_for(&self, host: &Host, service: &Folded) -> Option<CertificateOrder> {
        let need = self.needs.of(host, service);

        let order = match (need, self.failure_of(host)) {
            (Need::Nothing(_), _) => return None,
            (Need::Upload(cause), _) => impossible(host, cause),
            (Need::Account, _) => CertificateOrder {
                state: OrderState::Impossible,
                text: format!("no certificate can be ordered for {host}, because no CA is set up"),
                remedy: "an operator can run `rutter route acme -email=ADDRESS -agree-tos`, or you can store your \
                         own with `rutter route certificate`"
                    .to_owned(),
            },
            (Need::BackOff(next), Some(failure))
            | (Need::Held(Held { limit: Limit::Failures, until: next }), Some(failure)) => {
                let held = self.needs.limit_of(host, Initiator::Cluster);
                self.failed(host, failure, Some(held.map_or(next, |it| it.until.max(next))))
            }
            (Need::Held(held), _) => held_back(host, service, &held),
            (Need::Order, Some(failure)) => self.failed(host, failure, None),
            (Need::Order | Need::BackOff(_), None) => CertificateOrder {
                state: OrderState::Running,
                text: format!("the certificate for {host} is being ordered"),
                remedy: String::new(),
            },
        };
        Some(order)
    }

    fn failed(&self, host: &Host, failure: &Failure, next: Option<Timestamp>) -> CertificateOrder {
        let own_retry = match next {
            Some(time) => format!("the next try is at {}", time_text(time)),
            None => "it is being retried".to_owned(),
        };
        let users_retry = match self.needs.limit_of(host, Initiator::User) {
            Some(held) => {
                format!("The CA's limits allow no retry before {}", time_text(held.until))
            }
            None => "To retry at once, set the route again with -https".to_owned(),
        };

        CertificateOrder {
            state: OrderState::Failed,
            text: format!("the order for {host} has failed, and {own_retry}: {}", failure.reason),
            remedy: remedy(host, failure.kind, &users_retry),
        }
    }

    pub(crate) fn failure_of(&self, host: &Host) -> Option<&'v Failure> {
        self.needs.view.orders_of(Tenant::DEFAULT, host)?.failure.as_ref()
    }
}

fn impossible(host: &Host, cause: Unorderable) -> CertificateOrder {
    let (cause, remedy) = match cause {
        Unorderable::Wildcard => ("is a wildcard", "store one with `rutter route certificate`"),
        Unorderable::Address => ("is an IP address", "route a host name instead"),
        Unorderable::Underscore => ("has an underscore", "use a name without one"),
    };

    CertificateOrder {
        state: OrderState::Impossible,
        text: format!("no certificate can be ordered for {host}, because it {cause}"),
        remedy: remedy.to_owned(),
    }
}

fn remedy(host: &Host, kind: FailureKind, retry: &str) -> String {
    let fix = match kind {
        FailureKind::CaUnavailable => {
            return "if that lasts, let the servers reach the CA by HTTPS, and check the CA's status page and the URL that `rutter route acme` shows"
                .to_owned();
        }
        FailureKind::RateLimited => return "wait for the next try".to_owned(),
        FailureKind::LoadBalancers => {
            return "every running load balancer must serve port 80; see `rutter sinks` on each"
                .to_owned();
        }
        FailureKind::Account => {
            return "an operator can repair the account with `rutter route acme -agree-tos`"
                .to_owned();
        }
        FailureKind::NameRejected => {
            return "use a public name, or store your own certificate with `rutter route certificate`".to_owned();
        }
        FailureKind::Dns => {
            format!("add a public DNS record that points {host} at the load balancers")
        }
        FailureKind::Connection => format!(
            "open port 80 of the load balancers to the CA, and point all A and AAAA records of {host} at them"
        ),
        FailureKind::WrongResponse => format!(
            "{host} seems to point elsewhere; point all its A and AAAA records at load balancers whose agents run"
        ),
        FailureKind::Caa => format!("allow this CA in the CAA records of {host}"),
        FailureKind::Other => format!("check that {host} resolves to the load balancers"),
    };

    format!("{fix}. {retry}")
}

fn held_back(host: &Host, service: &Folded, held: &Held) -> CertificateOrder {
    let raise =
        "wait, or an operator can raise the limit with `rutter route acme -names-per-week=N`";
    let wait = "wait, or store your own certificate with `rutter route certificate`";

    let (cause, remedy) = match &held.limit {
        Limit::Failures => ("too many of its orders have failed within an hour".to_owned(), wait),
        Limit::Duplicates => ("it has got too many certificates within a week".to_owned(), wait),
        Limit::NamesInDomain(domain) => {
            (format!("{service} has used its share of new names in {domain} for a week"), raise)
        }
        Limit::OrdersOfService => (format!("{service} has used its share of orders"), raise),
    };

    CertificateOrder {
        state: OrderState::Held,
        text: format!(
            "the order for {host} waits until {}, because {cause}",
            time_text(held.until)
        ),
        remedy: remedy.to_owned(),
    }
}

/// A time in RFC 3339, in whole seconds.
pub(crate) fn time_text(time: Timestamp) -> String {
    rutter_http::read::time_text(Timestamp(time.0 / 1000 * 1000))
}
