//! Takes a step on this node. Repeating one changes nothing.

use super::plan::Report;
use crate::tls::{Protection, Renewal};
use catalog::Acl;
use config::steps::{Step, Steps};
use config::{Config, decode_key};
use gossip::{Keys, Plain};
use serde::{Deserialize, Serialize};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use supervisor::Task;
use tokio::sync::{Mutex, watch};
use tracing::info;

/// What a server's duties read, so that a step takes effect without a restart.
#[derive(Debug, Clone, Default)]
pub struct Switches {
    /// Whether it signs certificates.
    pub authority: Arc<AtomicBool>,
    /// The settings of ACLs that it publishes as the leader.
    pub acl: watch::Sender<Option<model::acl::Settings>>,
}

/// The request of another node; without a step it only wants the report.
#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Request {
    pub step: Option<Step>,
    /// The gossip key in base64.
    pub key: String,
}

/// This node.
pub struct Member {
    /// Its configuration at the start.
    pub config: Config,
    /// The steps that it has taken; locked during the next.
    pub steps: Mutex<Steps>,
    /// Its TLS.
    pub protection: Arc<Protection>,
    /// Gets its certificates.
    pub renewal: Renewal,
    /// Its gossip keys.
    pub keys: Keys,
    /// Its switches.
    pub switches: Switches,
    /// The file with the secret of its scheduled backups, if that is not the recovery secret.
    pub backup_secret_file: Option<std::path::PathBuf>,
}

/// Runs something that reads or writes files.
async fn blocking(
    work: impl FnOnce() -> Result<(), String> + Send + 'static,
) -> Result<(), String> {
    tokio::task::spawn_blocking(work).await.map_err(|error| error.to_string())?
}

impl Member {
    /// Executes a request, and returns the report.
    pub(super) async fn answer(&self, request: Request) -> Result<Report, String> {
        let mut steps = self.steps.lock().await;
        let before = self.report(&steps).steps;
        if let Some(step) = request.step {
            let replaces_key = step == Step::AcceptKey && !before.has(Step::UseKey);
            if let Some(missing) =
                Step::all().find(|earlier| *earlier < step && !before.has(*earlier))
            {
                return Err(format!("it has not taken the step {}", missing.name()));
            }
            if replaces_key || !before.has(step) {
                self.take_step(step, &request.key, &mut steps).await?;
                info!(step = step.name(), "step of `operator secure` taken");
            }
        }
        Ok(self.report(&steps))
    }

    /// A step is stored before it takes effect, so that a restart never undoes one that others rely on.
    async fn take_step(&self, step: Step, key: &str, steps: &mut Steps) -> Result<(), String> {
        let certificate = match step {
            Step::Certificates => Some(self.renewal.renew().await?),
            _ => None,
        };
        let key = (step == Step::AcceptKey)
            .then(|| decode_key(key))
            .transpose()
            .map_err(|error| error.to_string())?;
        let mut next = steps.clone();
        next.done.insert(step);
        let data = self.config.data.clone();
        let protection = Arc::clone(&self.protection);
        let keys = self.keys.clone();
        let new = next.clone();
        blocking(move || {
            if let Some(data) = data {
                new.store(&data).map_err(|error| error.to_string())?;
            }
            keys.set_plain(new.plain());
            if let Some(key) = key {
                keys.begin_with(key).map_err(|error| error.to_string())?;
            }
            protection.follow_steps(new)
        })
        .await?;
        *steps = next;
        self.switches.authority.fetch_or(steps.has(Step::Authority), Ordering::Relaxed);
        if let Acl::On(settings) = steps.acl(self.config.access.acl) {
            self.switches.acl.send_replace(Some(settings));
        }
        if certificate.is_some() && !self.config.tls.auto.requests {
            Task::reported("certificate-renewal").spawn(self.renewal.clone().run(certificate));
        }
        Ok(())
    }

    pub(super) fn report(&self, taken: &Steps) -> Report {
        let config = self.protection.config();
        let key = self.keys.keyring().keys.first().map(gossip::Key::fingerprint);
        let has_own_tls = config.verifies_outgoing || config.nodes.verifies_incoming;
        let has_whole_tls =
            config.verifies_outgoing && (config.nodes.verifies_incoming || !self.config.server);
        let acl = taken.acl(self.config.access.acl);
        let is_done = |step: &Step| match step {
            Step::AcceptKey => key.is_some(),
            Step::UseKey => key.is_some() && taken.plain() != Plain::Sent,
            Step::RequireKey => key.is_some() && taken.plain() == Plain::Refused,
            Step::OpenAcls => acl != Acl::Off,
            Step::DenyByDefault => matches!(acl, Acl::On(settings) if !settings.default_allows),
            of_tls => has_whole_tls || taken.has(*of_tls),
        };
        Report {
            steps: Steps { done: Step::all().filter(is_done).collect() },
            has_own_tls,
            forgets_keys: self.config.data.is_some() && !self.config.members.keyring_file,
            key: key.unwrap_or_default(),
        }
    }
}
