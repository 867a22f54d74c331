//! Reads each part of a cluster in a task of its own, and publishes the resulting set of instances.
//!
//! A *part* is one namespace, all namespaces, or the Nodes. Namespaces are reported only after their Services and slices
//! have been listed completely. While a part cannot be read, its last known objects stay in use.

use super::convert::{self, key};
use super::known::{Known, Update};
use super::objects::Objects;
use super::settings::{Config, Part};
use crate::client::{ApiError, within};
use crate::watched::{Change, LIST_PERIOD, RETRY, Watched, version};
use http::StatusCode;
use k8s_openapi::NamespaceResourceScope;
use k8s_openapi::api::core::v1::{Node, Service};
use k8s_openapi::api::discovery::v1::EndpointSlice;
use kube::Client;
use kube::api::{Api, ListParams, Resource};
use rutter_core::{BoxFuture, Finding, Publisher, Source, SystemIdentity};
use sources::deadline::Deadline;
use std::collections::{BTreeMap, HashSet};
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;
use supervisor::Task;
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep, sleep_until};
use tokio_util::task::AbortOnDropHandle;
use tracing::debug;

/// The capacity of the queue of updates, and the most updates that are applied before the instances are published.
const MAX_UPDATES: usize = 256;

/// If a part was read for this long before it failed, its backoff starts again with the shortest wait.
const STEADY: Duration = Duration::from_secs(10);

/// The source for one cluster.
pub struct Follower(pub Config);

impl Source for Follower {
    fn run(self: Box<Self>, publisher: Publisher) -> BoxFuture<'static, ()> {
        Box::pin(follow(Arc::new(self.0), publisher))
    }

    fn identify(&self) -> BoxFuture<'static, SystemIdentity> {
        let connection = self.0.connection.clone();

        Box::pin(async move { connection.identify().await })
    }
}

/// Runs a reader for each part, and publishes the instances after each batch of updates. Never returns.
async fn follow(config: Arc<Config>, publisher: Publisher) {
    let mut known = Known::new(Config::clone(&config), publisher.take_earlier().instances);
    let began = Instant::now();
    let (sender, mut received) = mpsc::channel(MAX_UPDATES);
    let mut updates = Vec::new();
    let mut readers = BTreeMap::new();
    publisher.reads_every(config.interval);

    loop {
        // The part for Nodes comes and goes with the NodePort Services. Dropping a reader's handle ends its task.
        readers.retain(|part, _| known.parts.contains_key(part));
        for part in known.parts.keys() {
            readers.entry(part.clone()).or_insert_with(|| {
                let reader = PartReader {
                    config: Arc::clone(&config),
                    part: part.clone(),
                    sender: sender.clone(),
                };
                AbortOnDropHandle::new(
                    Task::reported("kubernetes-watch").may_finish().spawn(reader.run()),
                )
            });
        }

        let stale_at = known.stale_at();
        tokio::select! {
            _ = received.recv_many(&mut updates, MAX_UPDATES) => {}
            () = sleep_until(began + stale_at.unwrap_or_default()), if stale_at.is_some() => {}
        }

        let now = began.elapsed();
        for (part, update) in updates.drain(..) {
            known.update(&part, update, now);
        }
        publish(&mut known, &publisher, began, now);
    }
}

/// Publishes the current set, and the failure of the first part that has one. `now` counts from `began`.
fn publish(known: &mut Known, publisher: &Publisher, began: Instant, now: Duration) {
    let set = known.set(now);
    let failure = known.parts.iter().find_map(|(part, progress)| {
        let detail = format!("{}: {}", part.name(), progress.error.as_ref()?);
        Some(Finding::failure("API server cannot be read", detail))
    });

    // An empty set for which no part was read would let sinks begin as if the cluster were empty.
    let is_any_read = known.parts.values().any(|it| it.read_at.is_some());
    if let Some(set) = set
        && (is_any_read || set.items().next().is_some())
    {
        let read_at =
            known.parts.iter().map(|(part, it)| (part.name(), it.read_at.map(|at| began + at)));
        publisher.publish_parts(set, read_at.collect(), failure);
    } else if let Some(failure) = failure {
        publisher.fail(failure);
    }
}

/// Reads one part.
struct PartReader {
    config: Arc<Config>,
    part: Part,
    sender: mpsc::Sender<(Part, Update)>,
}

impl PartReader {
    /// Lists and watches the part, and starts over after each failure and after each [`LIST_PERIOD`].
    async fn run(self) {
        let source = self.config.name.as_str();
        let part = self.part.name();
        let mut retry = RETRY;

        loop {
            debug!(source, %part, "Kubernetes source lists its objects");
            let began = Instant::now();
            let read = async {
                let client = self.config.connection.client().await?;
                if self.part == Part::Nodes {
                    self.read_nodes(client).await
                } else {
                    self.read_services(client).await
                }
            };
            let failure = match tokio::time::timeout(LIST_PERIOD, read).await {
                Ok(Err(failure)) => failure,
                Err(_period_is_over) => continue,
            };

            if began.elapsed() > STEADY {
                retry.reset();
            }
            let wait = retry.next_wait().max(failure.retry_after);
            debug!(source, %part, %failure, ?wait, "Kubernetes source starts over after a wait");

            self.report(Update::Failed(failure.text)).await;
            sleep(wait).await;
        }
    }

    async fn report(&self, update: Update) {
        // The receiver ends this task before it is dropped.
        let _ = self.sender.send((self.part.clone(), update)).await;
    }

    fn api<K: Resource<DynamicType = (), Scope = NamespaceResourceScope>>(
        &self,
        client: &Client,
    ) -> Api<K> {
        match &self.part {
            Part::Namespace(name) => Api::namespaced(client.clone(), name),
            _ => Api::all(client.clone()),
        }
    }

    /// Reports the full lists of Services and slices, and then each change, until an error occurs.
    async fn read_services(&self, client: Client) -> Result<Infallible, ApiError> {
        let mut all = Objects::default();
        let add = |service: Service| {
            all.services.insert(key(&service), convert::service(service));
        };
        let mut services = Watched::list(self.api(&client), None, add).await?;

        // Endpoints with the same location (Node and zone) share one copy of it, to save memory.
        // The locations of deleted Nodes stay in this set until the next list, so at most for `LIST_PERIOD`.
        let mut locations = HashSet::new();
        let mut convert_slice = |object: &EndpointSlice| {
            let mut slice = convert::slice(object)?;
            slice.endpoints.share_locations(&mut locations);
            Some(slice)
        };

        let add = |object: EndpointSlice| {
            if let Some(slice) = convert_slice(&object) {
                all.slices.insert(key(&object), slice);
            }
        };
        let mut slices = Watched::list(self.api(&client), None, add).await?;

        debug!(
            source = self.config.name,
            part = %self.part.name(),
            services = all.services.len(),
            slices = all.slices.len(),
            "Kubernetes source watches Services"
        );
        self.report(Update::Listed(all)).await;

        let mut confirming = std::pin::pin!(self.confirm(self.api::<Service>(&client)));
        loop {
            let update = tokio::select! {
                change = services.next() => match change? {
                    Change::Put(it) => Update::Service(key(&it), Some(convert::service(it))),
                    Change::Deleted(it) => Update::Service(key(&it), None),
                },
                change = slices.next() => match change? {
                    Change::Put(it) => Update::Slice(key(&it), convert_slice(&it)),
                    Change::Deleted(it) => Update::Slice(key(&it), None),
                },
                failure = &mut confirming => return Err(failure),
            };
            self.report(update).await;
        }
    }

    /// Reports the full list of Nodes, and then each change, until an error occurs.
    async fn read_nodes(&self, client: Client) -> Result<Infallible, ApiError> {
        let api = Api::<Node>::all(client);
        let mut all = BTreeMap::new();
        let add = |node| {
            all.insert(key(&node).name, convert::node(&node));
        };
        let mut nodes = Watched::list(api.clone(), None, add).await?;

        debug!(source = self.config.name, nodes = all.len(), "Kubernetes source watches Nodes");
        self.report(Update::ListedNodes(all)).await;

        let mut confirming = std::pin::pin!(self.confirm(api));
        loop {
            let update = tokio::select! {
                change = nodes.next() => match change? {
                    Change::Put(it) => Update::Node(key(&it).name, Some(convert::node(&it))),
                    Change::Deleted(it) => Update::Node(key(&it).name, None),
                },
                failure = &mut confirming => return Err(failure),
            };
            self.report(update).await;
        }
    }

    /// Lists one object at each interval, because a silent watch may be a dead one. Returns if the part must be read with a
    /// new client. A server that is only slow keeps its watches, and gets no further lists.
    async fn confirm<K>(&self, api: Api<K>) -> ApiError
    where
        K: Clone + serde::de::DeserializeOwned + std::fmt::Debug,
    {
        let deadline = Deadline::new(self.config.interval);
        let one = ListParams::default().limit(1);
        let mut wait = self.config.interval;
        let mut last_version = 0;

        loop {
            sleep(wait).await;
            match deadline.measure(within(deadline.limit(), api.list(&one))).await {
                Ok(list) => {
                    let current_version = version(list.metadata.resource_version.as_ref());
                    if current_version < last_version {
                        return ApiError::new(
                            "the cluster has an older state than before; all objects are listed again",
                        );
                    }

                    last_version = current_version;
                    wait = self.config.interval;
                    self.report(Update::Confirmed).await;
                }
                Err(failure) if failure.has_status(StatusCode::UNAUTHORIZED) => return failure,
                Err(failure) => {
                    debug!(
                        source = self.config.name,
                        part = %self.part.name(),
                        %failure,
                        "Kubernetes source keeps its watches after a failed confirmation"
                    );
                    wait =
                        self.config.interval.min(sources::deadline::RETRY).max(failure.retry_after);
                    self.report(Update::Failed(failure.text)).await;
                }
            }
        }
    }
}
