//! Follows what the servers deliver. An error changes nothing on disk.

use super::key_store::KeyStore;
use super::passwords;
use super::saving::{self, Rejected, SaveError, Saved};
use crate::process::Process;
use algorithms::Backoff;
use model::route::{Host, Users};
use model::site::{Challenge, Fingerprint};
use rutter_core::{Delivery, DeliveryError, DeliveryRequest, KeyGrant, SiteCertificates};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tokio::task::spawn_blocking;
use tokio::time::{Instant, sleep};
use tracing::debug;

/// The time until a failed request is retried. An order waits for every load balancer, so it stays short.
const RETRIES: Backoff = Backoff::new(Duration::from_millis(250), Duration::from_secs(10));

/// How long requests must fail before that explains a missing certificate. An election is quicker.
const LASTING: Duration = Duration::from_secs(30);

/// How often a sink that has just stopped trusting services checks whether HAProxy has loaded its new file.
const SAFE_FILE_INTERVAL: Duration = Duration::from_millis(500);

/// What is known from the servers. The certificates themselves are in the store.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Received {
    /// `None` before the first delivery.
    pub challenges: Option<Vec<Challenge>>,
    /// `None` before the first delivery.
    pub grant: Option<KeyGrant>,
    /// The names that have a certificate which this load balancer does not get.
    pub withheld: BTreeSet<Host>,
    pub rejected: BTreeMap<Fingerprint, Rejected>,
    /// Whether the store has all that the servers have for this load balancer.
    pub is_whole: bool,
    /// Set if the last request has failed.
    pub outage: Option<Outage>,
    /// Why the last delivery is not in the store.
    pub unsaved: Option<String>,
}

/// Requests that fail.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Outage {
    pub reason: String,
    /// Whether they have failed for [`LASTING`].
    pub is_lasting: bool,
}

/// The task that asks the servers.
pub struct Follower {
    pub source: Arc<dyn SiteCertificates>,
    pub key_store: Arc<KeyStore>,
    pub process: Process,
    /// Each message also means that the store may have changed.
    pub receipts: watch::Sender<Arc<Received>>,
}

/// How far the follower has got.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Progress {
    /// It has all of this version.
    Whole(u64),
    /// Further keys are to come.
    Partial,
    /// It must ask from the start, after a back-off.
    Failed,
}

impl Follower {
    pub async fn run(self) {
        let mut exposure = self.key_store.watch_exposure();
        let mut retries = RETRIES;
        let mut progress = Progress::Failed;
        let mut failing_since = None;

        loop {
            exposure.mark_unchanged();
            let request = self.request(progress).await;
            let has_asked_for_keys = request.may_have_keys;

            let response = tokio::select! {
                response = self.source.next(request) => response,
                _ = exposure.changed() => {
                    progress = Progress::Failed;
                    continue;
                }
            };

            progress = match response {
                Ok(delivery) => {
                    failing_since = None;
                    self.accept(delivery, has_asked_for_keys).await
                }
                Err(error) => {
                    self.note_failure(error, *failing_since.get_or_insert_with(Instant::now));
                    Progress::Failed
                }
            };

            if progress == Progress::Failed {
                sleep(retries.next_wait()).await;
            } else {
                retries.reset();
            }
        }
    }

    async fn request(&self, progress: Progress) -> DeliveryRequest {
        let may_have_keys = self.key_store.may_have_keys();
        while may_have_keys && progress == Progress::Failed && !self.has_safe_file().await {
            debug!("no keys are requested until HAProxy has loaded a file without trusted labels");
            sleep(SAFE_FILE_INTERVAL).await;
        }

        let key_store = Arc::clone(&self.key_store);
        let mut held = spawn_blocking(move || key_store.files.held()).await.unwrap_or_default();
        held.extend(self.key_store.passwords().keys());
        if progress == Progress::Partial {
            // Otherwise rejected certificates could fill every response.
            held.extend(self.receipts.borrow().rejected.keys());
        }

        let known = match progress {
            Progress::Whole(version) => Some(version),
            Progress::Partial | Progress::Failed => None,
        };
        DeliveryRequest { may_have_keys, groups: self.key_store.groups.clone(), held, known }
    }

    async fn has_safe_file(&self) -> bool {
        let key_store = Arc::clone(&self.key_store);

        spawn_blocking(move || key_store.has_safe_file()).await.unwrap_or(false)
    }

    async fn accept(&self, delivery: Delivery, has_asked_for_keys: bool) -> Progress {
        let Delivery { version, granted, certificates, withheld, challenges, passwords } = delivery;

        // A CA is waiting for the challenges, so they do not wait for the certificates.
        self.publish(|received| {
            received.challenges = Some(challenges);
            received.grant = Some(granted);
            received.withheld = withheld.into_iter().collect();
            received.outage = None;
        });
        if !has_asked_for_keys {
            self.note_saved(Saved::default());
            return Progress::Whole(version);
        }

        let has_keys = certificates.iter().any(|certificate| certificate.pem.is_some());
        let held_passwords = self.key_store.passwords();
        let has_all_passwords = self.accept_passwords(passwords).await;
        let has_news = has_keys || self.key_store.passwords() != held_passwords;

        let key_store = Arc::clone(&self.key_store);
        let process = self.process.clone();
        let before = Arc::clone(&self.receipts.borrow());
        let save = move || saving::save(&certificates, &before.rejected, &key_store, &process);

        match spawn_blocking(save).await {
            Ok(Ok(saved)) => {
                let lacks_keys = saved.lacks_keys;
                self.note_saved(saved);

                if !lacks_keys && has_all_passwords {
                    Progress::Whole(version)
                } else if has_news {
                    Progress::Partial
                } else {
                    Progress::Failed
                }
            }
            Ok(Err(SaveError::NotAllowed)) | Err(_) => Progress::Failed,
            Ok(Err(error)) => {
                self.publish(|received| received.unsaved = Some(error.to_string()));
                Progress::Failed
            }
        }
    }

    /// Returns whether the sink has them all.
    async fn accept_passwords(&self, delivered: BTreeMap<Fingerprint, Option<Arc<Users>>>) -> bool {
        let key_store = Arc::clone(&self.key_store);
        let process = self.process.clone();

        spawn_blocking(move || passwords::accept(delivered, &key_store, &process))
            .await
            .unwrap_or(false)
    }

    fn note_saved(&self, saved: Saved) {
        self.publish(|received| {
            received.rejected = saved.rejected;
            received.is_whole = !saved.lacks_keys;
            received.unsaved = None;
        });
    }

    fn note_failure(&self, error: DeliveryError, since: Instant) {
        debug!(%error, "no certificates were delivered");

        let DeliveryError::Unavailable(reason) = error;
        let outage = Outage { reason, is_lasting: since.elapsed() >= LASTING };
        self.publish(|received| received.outage = Some(outage));
    }

    fn publish(&self, change: impl FnOnce(&mut Received)) {
        self.receipts.send_modify(|received| change(Arc::make_mut(received)));
    }
}
