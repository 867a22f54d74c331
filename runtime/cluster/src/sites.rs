//! Gives a load balancer the certificates, challenges and password files of its sites, as soon as they change. Decision 0098.
//!
//! A server's own load balancer calls this directly. That of a client agent comes through `client/sites` and `agents/sites`.

use crate::protocol::agents::{Cause, RpcFailure};
use algorithms::hash::fnv1a;
use catalog::{View, Watch};
use model::acl::Secret;
use model::route::Group;
use model::{Index, Tenant};
use rutter_core::{
    BoxFuture, CatalogReader, Consistency, DeliveredCertificate, Delivery, DeliveryError,
    DeliveryRequest, Denied, KeyGrant, SiteCertificates, WriteError,
};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout_at};

/// How long a request waits for a change.
pub(crate) const WAIT_LIMIT: Duration = Duration::from_secs(60);

/// The shortest time between two deliveries that one request computes. Each reads all certificates and routes.
const PACE: Duration = Duration::from_millis(50);

/// A response takes no further key once it has so many bytes of them, because it shares the agent's connection.
const MAX_SECRET_BYTES: usize = 512 << 10;

/// The certificates for the load balancer of a server.
pub(crate) struct OwnSites(pub Arc<dyn CatalogReader>);

/// Everything in a view on which a delivery depends.
#[derive(PartialEq)]
struct Inputs {
    sites: Index,
    routes: Index,
    granted: KeyGrant,
}

impl SiteCertificates for OwnSites {
    fn next(&self, request: DeliveryRequest) -> BoxFuture<'_, Result<Delivery, DeliveryError>> {
        Box::pin(async move {
            let delivery = next_delivery(&*self.0, &request, |_| Ok(KeyGrant::All)).await;

            delivery.map_err(unavailable)
        })
    }
}

/// The error for a failure of this server, or of the server that was asked.
pub(crate) fn unavailable(failure: RpcFailure) -> DeliveryError {
    DeliveryError::Unavailable(WriteError::from(failure).to_string())
}

/// Waits until the delivery differs from the known one, or until [`WAIT_LIMIT`].
pub(crate) async fn next_delivery(
    reader: &dyn CatalogReader,
    request: &DeliveryRequest,
    grant: impl Fn(&View) -> Result<KeyGrant, Denied>,
) -> Result<Delivery, RpcFailure> {
    let changes = reader.subscribe(&[Watch::Sites(Tenant::DEFAULT), Watch::Acl(Tenant::DEFAULT)]);
    let deadline = Instant::now() + WAIT_LIMIT;
    let inputs_of = |view: &View| {
        let tables = view.tables();
        grant(view).map(|granted| Inputs { sites: tables.sites, routes: tables.routes, granted })
    };

    // A server that lags behind would take a renewal back. Its later views can only be newer than this one.
    let confirmed = reader.current(Consistency::Default).await;
    let mut view = confirmed.map_err(|_| RpcFailure::new(Cause::NoLeader, ""))?;

    loop {
        let inputs = inputs_of(&view)?;
        let delivery = compose(&view, inputs.granted.clone(), request);
        if request.known != Some(delivery.version) {
            return Ok(delivery);
        }

        // A waiting request must not keep old rows in memory.
        drop(view);
        sleep(PACE).await;

        while inputs_of(&reader.view())? == inputs {
            if timeout_at(deadline, changes.changed()).await.is_err() {
                return Ok(delivery);
            }
        }
        view = reader.view();
    }
}

fn compose(view: &View, granted: KeyGrant, request: &DeliveryRequest) -> Delivery {
    let belongs_to =
        |group: &Group| request.groups.iter().any(|own| own == "*" || own == group.as_str());
    let serves = |group: Option<&Group>| {
        request.may_have_keys && granted.covers(group) && group.is_none_or(belongs_to)
    };

    let mut certificates = Vec::new();
    let mut secret_bytes = 0;
    for chosen in view.certificates_to_deliver(Tenant::DEFAULT, serves) {
        let stored = chosen.certificate;
        let mut pem = None;

        if !request.held.contains(&stored.fingerprint) && secret_bytes < MAX_SECRET_BYTES {
            let text = format!("{}{}", stored.chain, stored.key.0);
            secret_bytes += text.len();
            pem = Some(Secret(text.into()));
        }

        certificates.push(DeliveredCertificate {
            fingerprint: stored.fingerprint,
            names: chosen.names,
            expires: stored.expires,
            pem,
        });
    }

    let mut passwords = BTreeMap::new();
    for (fingerprint, users) in view.passwords_to_deliver(Tenant::DEFAULT, serves) {
        let is_sent = !request.held.contains(&fingerprint) && secret_bytes < MAX_SECRET_BYTES;
        if is_sent {
            secret_bytes += users.file().0.len();
        }
        passwords.insert(fingerprint, is_sent.then_some(users));
    }

    let is_withheld = |group: Option<&Group>| group.is_none_or(belongs_to) && !serves(group);
    let withheld = view.certificates_to_deliver(Tenant::DEFAULT, is_withheld);
    let withheld = withheld.into_iter().flat_map(|chosen| chosen.names).collect();

    let open = view.all_orders(Tenant::DEFAULT).filter_map(|(_, row)| row.open.as_ref());
    let challenges = open.filter_map(|order| order.challenge.clone()).collect();

    let delivery = Delivery { version: 0, granted, certificates, withheld, challenges, passwords };
    Delivery { version: version_of(&delivery), ..delivery }
}

/// It is the same at every server, so a load balancer that changes its server goes on waiting.
fn version_of(delivery: &Delivery) -> u64 {
    let mut version = fnv1a(1, format!("{:?}", delivery.granted).as_bytes());
    let mut add = |bytes: &[u8]| version = fnv1a(fnv1a(version, bytes), b"\n");

    for certificate in &delivery.certificates {
        add(&certificate.fingerprint.0);
        for name in &certificate.names {
            add(name.as_str().as_bytes());
        }
    }
    for name in &delivery.withheld {
        add(name.as_str().as_bytes());
    }
    for fingerprint in delivery.passwords.keys() {
        add(&fingerprint.0);
    }
    for challenge in &delivery.challenges {
        add(challenge.host().as_str().as_bytes());
        add(challenge.response().as_bytes());
    }
    version
}
