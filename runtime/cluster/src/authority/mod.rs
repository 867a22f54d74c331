//! The certificate authority: roots in the catalog, their keys in files of the servers, and certificates whose keys stay
//! on the node that requested them.
//!
//! | to find | look in |
//! |---|---|
//! | what every node does: its cache of certificates, and when they are due | here |
//! | what a server does: signing, rotating, keeping the active key | `signer` |
//! | what a certificate states, and which names are refused | `terms` |
//! | the next list of roots; what links a certificate to each of them | `rotation`; `chain` |
//! | the files of the keys, and how keys reach other servers | `keys`, `exchange` |
//!
//! Decision 0029.

mod chain;
mod exchange;
mod keys;
mod metrics;
mod rotation;
mod signer;
mod terms;

use crate::protocol::authority::{Operation, Signed, Signing};
use algorithms::sync::lock;
use catalog::Watch;
use model::acl::Secret;
use model::authority::Authority;
use model::{Index, Row};
use pki::{Algorithm, Certificate, Key};
use prometheus_client::metrics::counter::Counter;
use rutter_core::{
    AuthorityChange, BoxFuture, CatalogReader, CertificateError, Certificates, Credential,
    FindingKind, Issued, NodeCertificate, Reporter,
};
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};
use tracing::warn;

pub(crate) use rotation::BACKDATED_SECONDS;
pub(crate) use signer::Signer;
pub(crate) use terms::remove_foreign_names;

/// The most services whose certificates a node caches. Beyond it, the least recently requested is dropped.
const MAX_LEAVES: usize = 4096;

/// The longest wait before the wall clock is read again; it may have jumped.
const CLOCK_PERIOD: Duration = Duration::from_secs(60);

/// The time after a failed renewal in which the old certificate is returned without another attempt.
const RETRY: Duration = Duration::from_secs(2);

/// A certificate is renewed only while a client waits for it, so its finding ends when the retries do.
static FAILED_RENEWALS: Reporter = Reporter::new();

/// What a server needs for the authority.
#[derive(Debug, Clone, Default)]
pub struct AuthoritySetup {
    /// Whether this server creates the authority at its first use, and signs. It may be set while the server runs.
    pub is_enabled: Arc<std::sync::atomic::AtomicBool>,
    /// This datacenter.
    pub datacenter: String,
    /// The primary datacenter, if that is another one.
    pub primary: Option<String>,
    /// The DNS domain, for the names of nodes.
    pub domain: String,
    /// The first label of the trust domain; random if `None`.
    pub cluster_id: Option<String>,
    /// The configuration with which the CA is created.
    pub first: AuthorityChange,
}

/// A server that signs: this process, or the one that this client agent follows.
pub(crate) trait Server: Send + Sync {
    /// Returns this node's copy of the authority. Creates the authority if it does not exist yet.
    fn authority(&self) -> BoxFuture<'_, Result<Arc<Row<Authority>>, CertificateError>>;

    /// Executes a request. When it returns, this node's copy of the authority is at least as new as the response's
    /// index.
    fn execute(
        &self,
        credential: Credential,
        operation: Operation,
    ) -> BoxFuture<'_, Result<Signed, CertificateError>>;
}

/// Requests certificates for this node and its services, and caches the services' certificates (the leaves).
pub(crate) struct Local {
    reader: Arc<dyn CatalogReader>,
    server: Arc<dyn Server>,
    node: String,
    leaves: Mutex<BTreeMap<String, Cached>>,
    issued: Counter,
    failed: Counter,
}

/// The certificate of a service.
struct Cached {
    /// Held during a renewal, so that concurrent requests get the same certificate. It guards the time of the last
    /// failed renewal.
    renewing: Arc<tokio::sync::Mutex<Option<Instant>>>,
    issued: Option<Arc<Issued>>,
    used: Instant,
}

/// Seconds since 1970.
fn seconds(time: SystemTime) -> i64 {
    time.duration_since(UNIX_EPOCH).map_or(0, |since| since.as_secs().cast_signed())
}

fn unavailable(error: impl ToString) -> CertificateError {
    CertificateError::Unavailable(error.to_string())
}

fn refused(error: impl ToString) -> CertificateError {
    CertificateError::Refused(error.to_string())
}

impl Local {
    pub fn new(
        reader: Arc<dyn CatalogReader>,
        server: Arc<dyn Server>,
        node: String,
    ) -> Arc<Local> {
        Arc::new(Local {
            reader,
            server,
            node,
            leaves: Mutex::default(),
            issued: Counter::default(),
            failed: Counter::default(),
        })
    }

    fn now(&self) -> SystemTime {
        UNIX_EPOCH + Duration::from_millis(self.reader.now().0)
    }

    fn leaves(&self) -> MutexGuard<'_, BTreeMap<String, Cached>> {
        lock(&self.leaves)
    }

    /// Requests a certificate, and counts the result in the metrics.
    async fn issue(
        &self,
        credential: Credential,
        signing: Signing,
    ) -> Result<NodeCertificate, CertificateError> {
        let issued = self.request_certificate(credential, signing).await;

        match &issued {
            Ok(_) => _ = self.issued.inc(),
            Err(CertificateError::Unavailable(_)) => _ = self.failed.inc(),
            Err(_) => {}
        }

        issued
    }

    /// Generates a key, and has a server sign it.
    ///
    /// For a node's certificate, also returns the roots as PEM: without a certificate, the node may not be allowed to
    /// read them.
    async fn request_certificate(
        &self,
        credential: Credential,
        signing: Signing,
    ) -> Result<NodeCertificate, CertificateError> {
        // An empty `service` means a node's certificate. For a service, first make sure that this node holds the
        // authority.
        if !signing.service.is_empty() {
            self.server.authority().await?;
        }

        let key = Key::generate(Algorithm::P256).map_err(unavailable)?;
        let signing = Signing { public_key: key.public().der(), ..signing };
        let Signed { chain, uri, root, index, roots, peer_roots } =
            self.server.execute(credential, Operation::Sign(signing)).await?;
        let certificate = Certificate::from_pem(chain.as_bytes()).map_err(unavailable)?;

        let time = |second: i64| UNIX_EPOCH + Duration::from_secs(second.unsigned_abs());
        let begin = self.now();
        let not_after = time(certificate.not_after);

        // Renew after 60 to 90 % of the lifetime. The serial number is random, so the nodes of a cluster renew at
        // different times.
        let share = 0.6 + 0.3 * f64::from(certificate.serial.last().copied().unwrap_or(0)) / 255.0;
        let renew_after = not_after.duration_since(begin).unwrap_or_default().mul_f64(share);

        let issued = Issued {
            chain,
            key: Secret(key.pem().into()),
            serial: pki::colon_hex(&certificate.serial),
            uri,
            not_before: time(certificate.not_before),
            not_after,
            renew_at: begin + renew_after.max(Duration::from_secs(1)),
            root,
            authority_index: Index(index),
            index: self.reader.view().index(),
        };
        Ok(NodeCertificate { issued, roots, peer_roots, roots_index: Index(index) })
    }

    /// Whether a certificate is to be renewed, because of its age or because another root is active.
    fn is_due(&self, issued: &Issued) -> bool {
        let view = self.reader.view();
        let is_replaced = view.authority().is_ok_and(|row| {
            row.and_then(|row| row.active()).is_none_or(|root| root.id.as_str() != issued.root)
        });
        // A view that is older than the certificate may not have its root yet.
        let is_view_current = view.index() >= issued.authority_index;

        self.now() >= issued.renew_at || (is_replaced && is_view_current)
    }

    /// Returns the lock for renewing a service's certificate. Adds a cache entry if necessary, which may evict the
    /// least recently used entry.
    fn entry(&self, service: &str) -> Arc<tokio::sync::Mutex<Option<Instant>>> {
        let mut leaves = self.leaves();
        if leaves.len() >= MAX_LEAVES && !leaves.contains_key(service) {
            let oldest = leaves.iter().min_by_key(|(_, it)| it.used).map(|(name, _)| name.clone());
            leaves.remove(&oldest.unwrap_or_default());
        }

        let new = || Cached { renewing: Arc::default(), issued: None, used: Instant::now() };
        let cached = leaves.entry(service.to_owned()).or_insert_with(new);
        cached.used = Instant::now();
        Arc::clone(&cached.renewing)
    }

    /// Returns the certificate of a service, and whether it came from the cache. Renews it if that is due.
    async fn cached_leaf(
        &self,
        credential: Credential,
        service: &str,
    ) -> Result<(Arc<Issued>, bool), CertificateError> {
        terms::check_name("service", service)?;

        let renewing = self.entry(service);
        let mut failed_at = renewing.lock().await;

        let old = self.leaves().get(service).and_then(|cached| cached.issued.clone());
        let valid = old.clone().filter(|old| self.now() < old.not_after);
        let has_just_failed = failed_at.is_some_and(|at| at.elapsed() < RETRY);
        if let Some(valid) = &valid
            && (has_just_failed || !self.is_due(valid))
        {
            return Ok((Arc::clone(valid), true));
        }

        let signing = Signing { service: service.to_owned(), ..Signing::default() };
        match self.issue(credential, signing).await {
            Ok(NodeCertificate { issued: mut new, .. }) => {
                // Blocking queries need a higher index, even if the catalog has not changed.
                new.index = new.index.max(Index(old.map_or(0, |old| old.index.0) + 1));
                let new = Arc::new(new);
                if let Some(cached) = self.leaves().get_mut(service) {
                    cached.issued = Some(Arc::clone(&new));
                }

                *failed_at = None;
                Ok((new, false))
            }
            Err(error) => {
                let Some(valid) = valid else { return Err(error) };

                let detail =
                    format!("the certificate of the service {service} is not renewed: {error}");
                let finding = FindingKind::CertificateNotRenewed.finding(detail);
                FAILED_RENEWALS.repeat(finding.about_service(service), RETRY * 4);

                let is_first_failure = failed_at.replace(Instant::now()).is_none();
                if is_first_failure {
                    warn!(service, %error, "certificate not renewed; the old one is still valid");
                }
                Ok((valid, true))
            }
        }
    }
}

impl Certificates for Local {
    fn authority(&self) -> BoxFuture<'_, Result<Arc<Row<Authority>>, CertificateError>> {
        self.server.authority()
    }

    fn roots_changed(&self, since: Index) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            let changes = self.reader.subscribe(&[Watch::Authority]);
            let modified = || self.reader.view().authority().map(|row| row.map(|row| row.modified));

            // A client agent that does not hold the authority knows of no change.
            while modified().ok().is_none_or(|index| index == Some(since)) {
                changes.changed().await;
            }
        })
    }

    fn configure(
        &self,
        credential: Credential,
        change: AuthorityChange,
    ) -> BoxFuture<'_, Result<(), CertificateError>> {
        Box::pin(async move {
            self.server.authority().await?;
            self.server.execute(credential, Operation::Configure(change.into())).await.map(drop)
        })
    }

    fn leaf<'c>(
        &'c self,
        credential: Credential,
        service: &'c str,
    ) -> BoxFuture<'c, Result<(Arc<Issued>, bool), CertificateError>> {
        Box::pin(self.cached_leaf(credential, service))
    }

    fn due<'c>(&'c self, issued: &'c Issued) -> BoxFuture<'c, ()> {
        Box::pin(async move {
            let changes = self.reader.subscribe(&[Watch::Authority]);
            while !self.is_due(issued) {
                let left = issued.renew_at.duration_since(self.now()).unwrap_or_default();
                _ = tokio::time::timeout(left.min(CLOCK_PERIOD), changes.changed()).await;
            }
        })
    }

    fn node(
        &self,
        dns_names: Vec<String>,
        addresses: Vec<IpAddr>,
    ) -> BoxFuture<'_, Result<NodeCertificate, CertificateError>> {
        Box::pin(async move {
            let addresses = addresses.iter().map(ToString::to_string).collect();
            let signing =
                Signing { node: self.node.clone(), dns_names, addresses, ..Signing::default() };

            self.issue(Credential::OWN, signing).await
        })
    }
}
