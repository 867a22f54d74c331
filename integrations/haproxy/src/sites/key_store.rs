//! A sink's private keys on its disk. It may have them only while no label can make any HAProxy of this agent read a file.

use super::passwords::{self, Passwords};
use super::store::{self, Store};
use crate::process::file::is_ours;
use crate::render::head;
use crate::settings::{self, Surroundings};
use gocompat::settings::Settings;
use model::NodeName;
use rutter_core::Finding;
use std::io;
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, MutexGuard};
use tokio::sync::watch;
use tracing::{info, warn};

/// The files with the keys of one sink, and whether it may have them.
#[derive(Debug)]
pub struct KeyStore {
    pub files: Store,
    config: PathBuf,
    /// Whether the sink's own labels cannot read files.
    pub trusts_no_service: bool,
    /// The key `bind_http_https`.
    pub opens_ports: bool,
    /// The groups whose keys it asks for.
    pub groups: Vec<String>,
    /// The name of this node, for remedies.
    pub node: NodeName,
    /// Whether another sink trusts a service. Its HAProxy has the same user, so its labels could read this sink's files.
    exposure: watch::Sender<bool>,
    passwords: watch::Sender<Arc<Passwords>>,
    has_ended: AtomicBool,
}

impl KeyStore {
    /// Touches no file.
    pub fn new(settings: &Settings, node: NodeName) -> KeyStore {
        let router = settings::router_options(settings, &Surroundings::default());
        let config = PathBuf::from(settings.text(&settings::CONFIG));

        KeyStore {
            files: Store::beside(&config),
            config,
            trusts_no_service: router.trusts_no_service(),
            opens_ports: router.bind_http_https,
            groups: router.groups,
            node,
            exposure: watch::Sender::new(false),
            passwords: watch::Sender::default(),
            has_ended: AtomicBool::new(false),
        }
    }

    pub fn may_have_keys(&self) -> bool {
        self.trusts_no_service && self.opens_ports && !self.is_exposed()
    }

    pub fn is_exposed(&self) -> bool {
        *self.exposure.borrow()
    }

    /// Tells of each change of [`KeyStore::is_exposed`].
    pub fn watch_exposure(&self) -> watch::Receiver<bool> {
        self.exposure.subscribe()
    }

    /// The password files that it has now.
    pub fn passwords(&self) -> Arc<Passwords> {
        Arc::clone(&self.passwords.borrow())
    }

    /// Tells of each change of [`KeyStore::passwords`].
    pub fn watch_passwords(&self) -> watch::Receiver<Arc<Passwords>> {
        self.passwords.subscribe()
    }

    pub(super) fn set_passwords(&self, passwords: Passwords) {
        self.passwords.send_replace(Arc::new(passwords));
    }

    /// Takes the store's lock; `None` if the sink has ended, and must change nothing any more.
    pub fn lock(&self) -> Option<MutexGuard<'_, ()>> {
        let guard = self.files.lock();
        if self.has_ended.load(Ordering::Relaxed) {
            return None;
        }

        Some(guard)
    }

    pub fn end(&self) {
        self.has_ended.store(true, Ordering::Relaxed);
    }

    /// Prepares the directory before HAProxy gets a file from this sink. Returns whether the sink waits for certificates
    /// before it is ready. Blocks.
    pub fn prepare(&self, has_source: bool) -> Result<bool, Finding> {
        let _lock = self.files.lock();
        if !self.may_have_keys() {
            self.delete_keys()?;
            return Ok(false);
        }
        if !has_source {
            return Ok(false);
        }

        self.set_passwords(passwords::load(&self.files));

        // The entries of release 0.3 offer HTTP/2, whatever their port offers.
        if let Err(error) = self.files.entries().and_then(|it| self.files.write_entries(&it)) {
            warn!(%error, "the list of certificates is not rewritten");
        }

        // A load balancer that has served before must not fail its health check just because no server responds.
        let has_served = std::fs::read_to_string(&self.config).is_ok_and(|text| is_ours(&text));
        let is_new = !has_served && self.files.entries().is_ok_and(|entries| entries.is_empty());
        if is_new
            && let Err(error) =
                self.files.write(store::WAITING, &format!("{} missing\n", store::WAITING_KEY))
        {
            // The configuration file cannot be written either, and has a finding.
            warn!(%error, "the directory for certificates is not prepared");
        }

        Ok(self.files.is_waiting())
    }

    /// Whether HAProxy no longer has a file from when the sink trusted a service, whose labels could read keys. Blocks.
    pub fn has_safe_file(&self) -> bool {
        // During a reload the file is newer than what HAProxy has.
        let _lock = self.files.lock();

        match std::fs::read_to_string(&self.config) {
            Ok(text) => head::has_only_plain_labels(&text),
            Err(error) => error.kind() == io::ErrorKind::NotFound,
        }
    }

    /// Follows a change of the agent's sinks. `running` are all HAProxy sinks that run now.
    pub fn note_sinks(self: &Arc<KeyStore>, running: &[&Arc<KeyStore>]) {
        let must_delete = if running.iter().any(|other| Arc::ptr_eq(other, self)) {
            let is_exposed =
                self.trusts_no_service && running.iter().any(|other| !other.trusts_no_service);
            if is_exposed == self.is_exposed() {
                return;
            }

            self.exposure.send_replace(is_exposed);
            is_exposed
        } else {
            // A successor with the same file decides for itself.
            self.end();
            running.iter().all(|other| other.config != self.config)
        };

        if must_delete {
            let key_store = Arc::clone(self);
            tokio::task::spawn_blocking(move || {
                let _lock = key_store.files.lock();
                if let Err(finding) = key_store.delete_keys() {
                    warn!(detail = finding.detail, "private keys are not deleted");
                }
            });
        }
    }

    fn delete_keys(&self) -> Result<(), Finding> {
        self.set_passwords(Passwords::new());

        let directory = self.files.directory().display();
        let had_keys = self.files.delete_keys().map_err(|error| {
            let detail = format!("{directory}: {error}; delete the files *.pem there");
            Finding::failure("private keys not deleted", detail)
        })?;

        if had_keys {
            info!(%directory, "the keys of sites are deleted, because this sink may no longer have them");
        }
        Ok(())
    }
}
