//! Gets this node's certificate from the cluster's authority, and the next one when that is due, when the roots change,
//! or when another node rejects it.

use super::{Own, Protection, findings};
use algorithms::Backoff;
use config::Config;
use config::steps::Step;
use rutter_core::{Certificates, NodeCertificate, Reporter};
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;
use tracing::{info, warn};

/// The first and the longest pause after a failure. A node whose certificate has ended is cut off until the next attempt.
const PAUSES: Backoff = Backoff::new(Duration::from_millis(250), Duration::from_secs(5));

/// The least time between two certificates. The roots seem to have changed for as long as an agent's rows are behind.
const LEAST_INTERVAL: Duration = Duration::from_millis(500);

/// From this pause on, each new cause of a failure is logged. The first ones are usual while a node joins.
const LOGGED_PAUSE: Duration = Duration::from_secs(2);

/// The first and the longest pause between a rejection and the renewal. It grows, because the fault may be that of the
/// other node, which no new certificate mends.
const REJECTION_PAUSES: Backoff = Backoff::new(Duration::from_millis(250), Duration::from_secs(30));

/// What a node needs to request its certificate.
#[derive(Clone)]
pub struct Renewal {
    protection: Arc<Protection>,
    /// The authority.
    pub authority: Arc<dyn Certificates>,
    dns_names: Vec<String>,
    addresses: Vec<IpAddr>,
}

impl Renewal {
    /// Whether a node with this configuration uses such a certificate.
    pub fn is_needed(config: &Config) -> bool {
        config.tls.auto.requests || config.secured.has(Step::Certificates)
    }

    /// The certificate is also for the node's advertised address, so that clients of HTTPS can verify it.
    pub fn new(
        config: &Config,
        protection: Arc<Protection>,
        authority: Arc<dyn Certificates>,
    ) -> Renewal {
        let auto = &config.tls.auto;
        let addresses = auto.addresses.iter().copied().chain([config.advertise]).collect();
        Renewal { protection, authority, dns_names: auto.dns_names.clone(), addresses }
    }

    /// Requests a certificate, uses it, and stores it.
    pub async fn renew(&self) -> Result<NodeCertificate, String> {
        let new = self.request().await?;
        self.blocking(Protection::store_own).await?;

        Ok(new)
    }

    /// Requests a certificate, and uses it.
    async fn request(&self) -> Result<NodeCertificate, String> {
        let new = self.authority.node(self.dns_names.clone(), self.addresses.clone()).await;
        let new = new.map_err(|error| error.to_string())?;

        let own = Own::from(&new);
        self.blocking(move |protection| protection.use_own(own)).await?;
        info!(serial = new.issued.serial, "this node has a new certificate");

        Ok(new)
    }

    /// Runs something that reads or writes files.
    async fn blocking(
        &self,
        work: impl FnOnce(&Protection) -> Result<(), String> + Send + 'static,
    ) -> Result<(), String> {
        let protection = Arc::clone(&self.protection);
        tokio::task::spawn_blocking(move || work(&protection))
            .await
            .map_err(|error| error.to_string())?
    }

    /// Renews for ever; first at once, unless there is a current one.
    pub async fn run(self, mut current: Option<NodeCertificate>) {
        let mut after_rejection = REJECTION_PAUSES;

        loop {
            if let Some(current) = &current {
                tokio::select! {
                    () = self.outdated(current) => after_rejection.reset(),
                    () = self.protection.ports.nodes.rejected() => {
                        warn!("another node does not accept this node's certificate; requesting a new one");
                        tokio::time::sleep(after_rejection.next_wait()).await;
                    }
                }
            }

            let request = || async {
                // The old certificate may have ended meanwhile.
                let _logged_elsewhere = self.blocking(|it| it.change(|_| {}).map(drop)).await;
                self.request().await
            };
            current = Some(repeat(request).await);

            // After a restart with the older file, the node requests the next certificate anyway.
            if let Err(error) = self.blocking(Protection::store_own).await {
                warn!(error, "this node's certificate is in use, but not stored");
            }

            tokio::time::sleep(LEAST_INTERVAL).await;
        }
    }

    /// Waits until a certificate is due, or the roots have changed.
    async fn outdated(&self, NodeCertificate { issued, roots_index, .. }: &NodeCertificate) {
        let roots_changed = async {
            // An agent follows the authority from its first use.
            repeat(|| async {
                self.authority.authority().await.map_err(|error| error.to_string())
            })
            .await;
            self.authority.roots_changed(*roots_index).await;
        };

        tokio::select! {
            () = self.authority.due(issued) => {}
            () = roots_changed => {}
        }
    }

    /// For ever: trusts the current roots. For a server that signs for agents, and has its own certificate in a file.
    pub async fn follow_roots(self) {
        loop {
            let index = repeat(|| async {
                let authority =
                    self.authority.authority().await.map_err(|error| error.to_string())?;
                let roots = authority.roots.iter().map(|root| root.certificate.as_str()).collect();
                let own = Own { roots, ..Own::default() };

                self.blocking(move |it| it.use_own(own).and_then(|()| it.store_own())).await?;
                Ok(authority.modified)
            });
            self.authority.roots_changed(index.await).await;
        }
    }
}

/// Tries until it succeeds.
async fn repeat<T, F: Future<Output = Result<T, String>>>(attempt: impl Fn() -> F) -> T {
    let mut pauses = PAUSES;
    let mut logged = None;
    // Returning drops it, which ends the finding.
    let failure = Reporter::new();

    loop {
        let error = match attempt().await {
            Ok(done) => return done,
            Err(error) => error,
        };

        failure.set([findings::of_failed_renewal(&error)]);
        if pauses.peek(0) >= LOGGED_PAUSE && logged.as_ref() != Some(&error) {
            warn!(error, "no certificate from the cluster's CA; retrying");
            logged = Some(error);
        }
        tokio::time::sleep(pauses.next_wait()).await;
    }
}
