//! The certificates and ACME challenges that the servers deliver, and the redirects to HTTPS (decision 0098).
//!
//! | part | module | pure |
//! |---|---|---|
//! | what a certificate says | `leaf` | no |
//! | which certificate is presented for which names | `list` | yes |
//! | the files | `store` | no |
//! | those files, and whether this sink may have keys | `key_store` | no |
//! | HAProxy's opinion of a certificate | `check` | no |
//! | the operator's certificates give way | `own` | no |
//! | servers → files | `deliveries`, `saving` | no |
//! | the password files of routes | `passwords` | no |
//! | what the routes ask for | `desired` | yes |
//! | files → running HAProxy | `loader`, `worker` | no |
//! | what is in effect, and the findings | `effect` | yes |
//!
//! The operator's own files go through the same steps: `leaf` reads and dates them, `check` judges them, and `worker` loads
//! them.
//!
//! Both arrows are tasks of their own, so the changes of instances never wait for a certificate.

pub mod check;
mod deliveries;
mod desired;
mod effect;
mod key_store;
pub mod leaf;
mod list;
mod loader;
pub mod own;
mod passwords;
mod saving;
pub mod store;
pub mod worker;

pub use desired::DesiredState;
pub use effect::Effect;
pub use key_store::KeyStore;
pub use passwords::{Grace, Passwords};
pub use store::Store;

use crate::process::Process;
use deliveries::{Follower, Received};
use loader::Loader;
use model::route::RouteName;
use rutter_core::{Finding, SiteCertificates};
use std::sync::Arc;
use supervisor::Task;
use tokio::sync::watch;
use tokio_util::task::AbortOnDropHandle;

/// The tasks that keep the certificates, challenges and redirects of one HAProxy up to date. They end when it is dropped.
pub struct Sites {
    key_store: Arc<KeyStore>,
    desired: watch::Sender<Arc<DesiredState>>,
    effect: watch::Receiver<Arc<Effect>>,
    _tasks: Vec<AbortOnDropHandle<()>>,
}

impl Sites {
    /// Starts the tasks. An error means that HAProxy must not get a new file, because labels could read keys.
    pub async fn start(
        key_store: Arc<KeyStore>,
        process: &Process,
        source: Option<Arc<dyn SiteCertificates>>,
    ) -> Result<Sites, Finding> {
        let has_source = source.is_some();
        let preparing = Arc::clone(&key_store);
        let prepared = tokio::task::spawn_blocking(move || preparing.prepare(has_source)).await;
        let is_waiting = prepared
            .map_err(|error| Finding::failure("certificates not read", error.to_string()))??;

        let (desired, desired_changes) = watch::channel(Arc::default());
        let (effects, effect) =
            watch::channel(Arc::new(Effect { is_waiting, ..Effect::default() }));
        let (receipts, received) =
            watch::channel(Arc::new(Received { is_whole: !has_source, ..Received::default() }));

        let loader = Loader::new(Arc::clone(&key_store), process.clone());
        let mut tasks = vec![spawn(loader.run(desired_changes, received, effects))];

        if let Some(source) = source
            && key_store.opens_ports
        {
            let key_store = Arc::clone(&key_store);
            tasks.push(spawn(
                Follower { source, key_store, process: process.clone(), receipts }.run(),
            ));
        }

        Ok(Sites { key_store, desired, effect, _tasks: tasks })
    }

    /// Passes on what the routes ask for, and what is known of HAProxy.
    pub fn set_desired(&self, desired: DesiredState) {
        if **self.desired.borrow() != desired {
            self.desired.send_replace(Arc::new(desired));
        }
    }

    /// What is in effect, now and later.
    pub fn subscribe(&self) -> watch::Receiver<Arc<Effect>> {
        self.effect.clone()
    }

    pub fn effect(&self) -> Arc<Effect> {
        Arc::clone(&self.effect.borrow())
    }

    /// The routes whose redirect has been asked for or taken back, and is not handled yet.
    pub fn unsettled_routes(&self) -> Vec<RouteName> {
        self.desired.borrow().changed_redirects(&self.effect().desired)
    }

    /// Resolves when there is another [`Sites::effect`]. Can be dropped at any time.
    pub async fn changed(&mut self) {
        if self.effect.changed().await.is_err() {
            // The supervisor has reported the end of the task.
            std::future::pending().await
        }
    }
}

impl Drop for Sites {
    fn drop(&mut self) {
        // Blocking work outlives its task, and must not disturb the sink that replaces this one.
        self.key_store.end();
    }
}

fn spawn(work: impl Future<Output = ()> + Send + 'static) -> AbortOnDropHandle<()> {
    AbortOnDropHandle::new(Task::reported("sink-certificates").may_finish().spawn(work))
}
