//! Makes a Kubernetes namespace match the exported services. It also watches the objects there, and reverts changes by
//! others.

use super::exports::Exports;
use super::namespace::{Namespace, Obstacle};
use super::objects::{MANAGER_LABEL, Template};
use super::ownership::Marks;
use super::settings::Config;
use crate::client::{ApiError, within};
use crate::watched::{LIST_PERIOD, RETRY};
use algorithms::Backoff;
use catalog::changed_keys;
use k8s_openapi::api::core::v1::Service;
use k8s_openapi::api::discovery::v1::EndpointSlice;
use kube::api::{Api, ListParams};
use rutter_core::{BoxFuture, Finding, Job, JobStatus, SystemIdentity, Trial};
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout};
use tracing::debug;

/// After this time without the response to a request, another node may take over. It is shorter than the limit of a write,
/// because a network that drops packets must not delay changes for that long.
const SILENCE_LIMIT: Duration = Duration::from_secs(5);

/// What the namespace should have.
#[derive(Clone)]
pub struct Desired {
    pub exports: Exports,
    /// The rutter cluster whose catalog they are from. A client agent can move to another one.
    pub cluster: u128,
}

/// What the writer has achieved.
#[derive(Clone, Default)]
pub struct Progress {
    /// The last exports for which every Service was attempted at least once, whether or not it succeeded.
    pub tried: Option<Exports>,
    pub has_failed: bool,
    pub diagnostics: Vec<Finding>,
    /// Whether this node cannot use the API server at all, so that another node should take over. A single refused
    /// Service does not count, because it would be refused to any node.
    is_cut_off: bool,
    /// Since when the writer waits for the response to a request.
    waits_since: Option<Instant>,
    /// When it last had nothing left to write.
    succeeded: Option<Instant>,
}

/// The writer of one sink.
pub struct Writer {
    pub config: Arc<Config>,
    pub name: String,
    pub datacenter: String,
    /// The domain of our DNS.
    pub domain: String,
    /// The Kubernetes cluster that the sink writes to; `None` until that has responded.
    pub system: watch::Sender<Option<SystemIdentity>>,
    /// `None` until the catalog is complete.
    pub desired: watch::Receiver<Option<Desired>>,
    pub progress: watch::Sender<Progress>,
}

impl Job for Writer {
    fn work(self: Arc<Self>) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            let _term = Term(&self.progress);
            match self.write().await {}
        })
    }

    fn try_out(&self) -> BoxFuture<'_, Trial> {
        Box::pin(async {
            match self.probe().await {
                Ok(()) => Trial::Succeeded,
                Err(_) => Trial::Failed,
            }
        })
    }

    fn identify(&self) -> BoxFuture<'_, SystemIdentity> {
        Box::pin(async {
            let identity = self.config.connection.identify().await;

            let has_responded = !matches!(identity, SystemIdentity::Unreachable(_));
            if has_responded && self.system.borrow().as_ref() != Some(&identity) {
                self.system.send_replace(Some(identity.clone()));
            }
            identity
        })
    }

    fn status(&self) -> JobStatus {
        let progress = self.progress.borrow();
        let is_silent = progress.waits_since.is_some_and(|since| since.elapsed() > SILENCE_LIMIT);
        let is_failing = progress.is_cut_off || is_silent;

        // An idle writer keeps watching the objects and knows that they match, so its last success counts as now.
        let is_idle = !is_failing && progress.waits_since.is_none();
        let age = |at: Instant| if is_idle { Duration::ZERO } else { at.elapsed() };

        JobStatus { is_failing, since_success: progress.succeeded.map(age), ..JobStatus::default() }
    }
}

/// Forgets the writer's progress when its lease ends.
struct Term<'w>(&'w watch::Sender<Progress>);

impl Drop for Term<'_> {
    fn drop(&mut self) {
        self.0.send_replace(Progress::default());
    }
}

impl Writer {
    /// Follows the namespace, and starts over after each failure and after each [`LIST_PERIOD`].
    async fn write(&self) -> Infallible {
        let mut retry = RETRY;
        loop {
            debug!(sink = self.name, "Kubernetes sink lists its objects");
            let failure = match timeout(LIST_PERIOD, self.follow(&mut retry)).await {
                Ok(Err(failure)) => failure,
                // The catalog belongs to another cluster now, or it is time for a new list.
                Ok(Ok(())) | Err(_) => continue,
            };

            let wait = retry.next_wait().max(failure.retry_after);
            debug!(sink = self.name, %failure, ?wait, "Kubernetes sink starts over after a wait");

            let diagnostic = Finding::failure("API server cannot be used", failure.text);
            self.progress.send_modify(|progress| {
                progress.tried = None;
                progress.has_failed = true;
                progress.is_cut_off = true;
                progress.diagnostics = vec![diagnostic];
            });
            sleep(wait).await;
        }
    }

    /// Tests whether this node could take over the writing, by listing one object of each kind.
    async fn probe(&self) -> Result<(), ApiError> {
        let client = self.config.connection.client().await?;
        let name = self.config.namespace.as_deref().unwrap_or(client.default_namespace());
        let one = ListParams::default().limit(1);

        let services = Api::<Service>::namespaced(client.clone(), name);
        within(SILENCE_LIMIT, services.list(&one)).await?;

        let slices = Api::<EndpointSlice>::namespaced(client.clone(), name);
        within(SILENCE_LIMIT, slices.list(&one)).await?;

        Ok(())
    }

    /// Notes that a request begins. The sink is not woken for it.
    fn begin_request(&self) {
        self.progress.send_if_modified(|progress| {
            progress.waits_since = Some(Instant::now());
            false
        });
    }

    /// Lists the objects, and then keeps them matching the exports. Returns `Ok` only when this agent has moved to
    /// another rutter cluster, whose objects need other labels.
    async fn follow(&self, retry: &mut Backoff) -> Result<(), ApiError> {
        let mut updates = self.desired.clone();
        let mut desired = self.first_exports(&mut updates).await?;

        self.begin_request();
        let client = self.config.connection.client().await?;
        let marks = Marks::new(&self.name, &self.datacenter, desired.cluster);
        let template = Template { marks, kind: self.config.kind, domain: self.domain.clone() };
        let mut namespace = Namespace::new(&client, &self.config, template);

        // The slices of Pods are never ours, and change all the time.
        let not_of_pods = format!("{MANAGER_LABEL}!=endpointslice-controller.k8s.io");
        let mut services = namespace.services.list(None).await?;
        let mut slices = namespace.slices.list(Some(&not_of_pods)).await?;
        self.note_response();

        let existing = namespace.services.service_names().chain(namespace.slices.service_names());
        let all = existing.chain(desired.exports.keys()).cloned().collect();
        namespace.on_changes(all, &desired.exports);

        loop {
            let has_work = !namespace.schedule.due.is_empty();
            if !has_work {
                retry.reset();
                namespace.schedule.rest();
                self.progress.send_replace(progress(&namespace, &desired.exports));
            }

            // All changes are received before the next write, so that it is based on the newest state.
            tokio::select! {
                biased;
                change = services.next() => {
                    namespace.schedule.repair(namespace.services.on_change(change?));
                }
                change = slices.next() => {
                    namespace.schedule.repair(namespace.slices.on_change(change?));
                }
                Ok(()) = updates.changed() => {
                    let newest = updates.borrow_and_update().clone();
                    let Some(newest) = newest.filter(|it| it.cluster == desired.cluster) else {
                        return Ok(());
                    };

                    let names = changed_keys(&desired.exports, &newest.exports).cloned().collect();
                    namespace.on_changes(names, &newest.exports);
                    desired = newest;
                }
                () = namespace.schedule.wake() => {}
                () = std::future::ready(()), if has_work => {
                    self.begin_request();
                    namespace.write_next(&desired.exports).await?;
                }
            }
        }
    }

    /// Waits for the exports. They depend on the Kubernetes cluster's identity, so an API server that is down is an error.
    async fn first_exports(
        &self,
        updates: &mut watch::Receiver<Option<Desired>>,
    ) -> Result<Desired, ApiError> {
        if updates.borrow().is_none() {
            self.begin_request();
            if let SystemIdentity::Unreachable(why) = self.identify().await {
                return Err(ApiError::new(why));
            }
            self.note_response();
        }

        let first = updates.wait_for(Option::is_some).await;
        first
            .ok()
            .and_then(|desired| desired.clone())
            .ok_or_else(|| ApiError::new("the sink has ended"))
    }

    fn note_response(&self) {
        self.progress.send_modify(|progress| {
            progress.is_cut_off = false;
            progress.waits_since = None;
        });
    }
}

/// The progress after each of these exports was tried.
fn progress(namespace: &Namespace<'_>, exports: &Exports) -> Progress {
    let obstacles = &namespace.obstacles;

    Progress {
        tried: Some(exports.clone()),
        has_failed: obstacles.values().any(Obstacle::delays_convergence),
        diagnostics: obstacles.iter().map(|(name, obstacle)| obstacle.diagnostic(name)).collect(),
        succeeded: Some(Instant::now()),
        ..Progress::default()
    }
}
