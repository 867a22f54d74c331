//! Makes a namespace match the exports. It follows the objects there too, and so reverts changes by others.
//!
//! It changes only objects with the sink's labels, and each write names the version or the uid that it has seen.

use super::exports::Exports;
use super::objects::{Pattern, SERVICE_LABEL};
use super::settings::Config;
use crate::client::{Failure, within};
use crate::watched::{Change, LIST_PERIOD, RETRY, Watched, version};
use algorithms::Backoff;
use imbl::ordmap::DiffItem;
use k8s_openapi::api::core::v1::Service;
use k8s_openapi::api::discovery::v1::EndpointSlice;
use kube::api::{Api, DeleteParams, ListParams, PostParams, Preconditions, Resource, ResourceExt};
use rutter_core::{BoxFuture, Diagnostic, Job, JobStatus, Trial};
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, sleep_until, timeout};

/// How long a write may take, with the webhooks that admit it.
const WRITE_LIMIT: Duration = Duration::from_secs(15);

/// After this time without the response to a request, another node may take over. It is shorter than [`WRITE_LIMIT`],
/// because a network that drops packets must not delay changes for that long.
const SILENCE_LIMIT: Duration = Duration::from_secs(5);

/// How often the objects of one Service are changed back without a pause, in case that something else keeps changing them.
const MAX_REPAIRS: u32 = 10;
const REPAIR_PERIOD: Duration = Duration::from_secs(10);

/// What the writer has achieved.
#[derive(Clone, Default)]
pub struct Progress {
    /// The exports that it has tried last, each at least once.
    pub tried: Option<Exports>,
    pub has_failed: bool,
    pub complaints: Vec<Diagnostic>,
    /// Whether the API server cannot be used at all. A Service that it refuses would be refused to any node.
    is_cut_off: bool,
    /// Since when the writer waits for the response to a request.
    waits_since: Option<Instant>,
    /// When it last had nothing left to write.
    succeeded: Option<Instant>,
}

/// The writer of one sink.
pub struct Writer {
    pub config: Arc<Config>,
    pub pattern: Pattern,
    /// `None` until the catalog is complete.
    pub wanted: watch::Receiver<Option<Exports>>,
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

    fn status(&self) -> JobStatus {
        let progress = self.progress.borrow();
        let is_silent = progress.waits_since.is_some_and(|since| since.elapsed() > SILENCE_LIMIT);
        let is_failing = progress.is_cut_off || is_silent;

        // An idle writer follows the objects, so its last success is now.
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
    async fn write(&self) -> Infallible {
        let mut retry = RETRY;
        loop {
            let Ok(Err(failure)) = timeout(LIST_PERIOD, self.follow(&mut retry)).await else {
                continue;
            };

            let complaint = Diagnostic { cause: "API server cannot be used", detail: failure.text };
            self.progress.send_modify(|progress| {
                progress.tried = None;
                progress.has_failed = true;
                progress.is_cut_off = true;
                progress.complaints = vec![complaint];
            });
            sleep(retry.next_wait().max(failure.retry_after)).await;
        }
    }

    /// Lists one object of each kind that the writer needs.
    async fn probe(&self) -> Result<(), Failure> {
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

    async fn follow(&self, retry: &mut Backoff) -> Result<Infallible, Failure> {
        self.begin_request();
        let client = self.config.connection.client().await?;
        let name = self.config.namespace.as_deref().unwrap_or(client.default_namespace());
        let mut namespace = Namespace {
            pattern: &self.pattern,
            services: Known {
                api: Api::namespaced(client.clone(), name),
                all: BTreeMap::new(),
                service_of: Service::name_any,
            },
            slices: Known {
                api: Api::namespaced(client.clone(), name),
                all: BTreeMap::new(),
                service_of,
            },
            work: Work::default(),
        };
        let labels =
            Vec::from_iter(self.pattern.marks.iter().map(|(key, value)| format!("{key}={value}")))
                .join(",");
        let (mut services, mut slices) =
            (namespace.services.list(None).await?, namespace.slices.list(Some(&labels)).await?);
        self.progress.send_modify(|progress| {
            progress.is_cut_off = false;
            progress.waits_since = None;
        });

        let mut wanted = self.wanted.clone();
        let mut exports = wanted
            .wait_for(Option::is_some)
            .await
            .ok()
            .and_then(|it| it.clone())
            .ok_or_else(Failure::default)?;
        let existing = namespace
            .services
            .all
            .keys()
            .chain(namespace.slices.all.keys())
            .map(|(service, _)| service);
        namespace.work.due.extend(existing.chain(exports.keys()).cloned());
        loop {
            let work = &mut namespace.work;
            if work.due.is_empty() {
                retry.reset();
                self.progress.send_replace(work.progress(&exports));
            }
            tokio::select! {
                biased;
                change = services.next() => work.repair(namespace.services.take(change?)),
                change = slices.next() => work.repair(namespace.slices.take(change?)),
                Ok(()) = wanted.changed() => {
                    let new = wanted.borrow_and_update().clone().unwrap_or_default();
                    work.due.extend(exports.diff(&new).map(|it| match it {
                        DiffItem::Add(name, _) | DiffItem::Update { new: (name, _), .. } | DiffItem::Remove(name, _) => name.clone(),
                    }));
                    exports = new;
                }
                () = sleep_until(work.retry_at.unwrap_or_else(Instant::now)), if work.retry_at.is_some() => work.retry(),
                () = std::future::ready(()), if !work.due.is_empty() => {
                    self.begin_request();
                    namespace.write_next(&exports).await?;
                }
            }
        }
    }
}

fn service_of(slice: &EndpointSlice) -> String {
    slice.labels().get(SERVICE_LABEL).cloned().unwrap_or_default()
}

/// The names of the Services that may not match.
#[derive(Default)]
struct Work {
    due: BTreeSet<String>,
    /// The last that was written. The next follows it, so that each gets its turn.
    last: String,
    /// Those with a complaint, and whether they are tried again.
    complaints: BTreeMap<String, (Diagnostic, bool)>,
    later: BTreeSet<String>,
    retry_at: Option<Instant>,
    backoff: Backoff,
    /// How often others have changed each since the time.
    repairs: (BTreeMap<String, u32>, Option<Instant>),
}

impl Work {
    fn postpone(&mut self, name: String) {
        self.later.insert(name);
        self.retry_at.get_or_insert_with(|| Instant::now() + self.backoff.next_wait());
    }

    fn retry(&mut self) {
        self.retry_at = None;
        self.due.append(&mut self.later);
    }

    /// Takes the Services whose objects others have changed.
    fn repair(&mut self, names: Vec<String>) {
        if self.repairs.1.is_none_or(|since| since.elapsed() > REPAIR_PERIOD) {
            self.repairs = (BTreeMap::new(), Some(Instant::now()));
        }
        for name in names {
            let count = self.repairs.0.entry(name.clone()).or_default();
            *count += 1;
            if *count > MAX_REPAIRS {
                self.postpone(name);
            } else {
                self.due.insert(name);
            }
        }
    }

    fn progress(&mut self, exports: &Exports) -> Progress {
        if self.later.is_empty() {
            self.backoff.reset();
        }
        Progress {
            tried: Some(exports.clone()),
            has_failed: self.complaints.values().any(|(_, is_repeated)| *is_repeated),
            complaints: self.complaints.values().map(|(it, _)| it.clone()).collect(),
            succeeded: Some(Instant::now()),
            ..Progress::default()
        }
    }
}

/// The objects of a namespace.
struct Namespace<'p> {
    pattern: &'p Pattern,
    services: Known<Service>,
    slices: Known<EndpointSlice>,
    work: Work,
}

impl Namespace<'_> {
    /// Fails if the cause is not in this Service.
    async fn write_next(&mut self, exports: &Exports) -> Result<(), Failure> {
        let Work { due, last, .. } = &mut self.work;
        let next = due
            .range::<String, _>((std::ops::Bound::Excluded(&*last), std::ops::Bound::Unbounded))
            .next()
            .or(due.first());
        let Some(name) = next.cloned() else { return Ok(()) };
        due.remove(&name);
        last.clone_from(&name);
        let complaint =
            |cause, why: &str| Diagnostic { cause, detail: format!("Service {name}: {why}") };
        let complaint = match self.write(&name, exports).await {
            Ok(true) => None,
            Ok(false) => Some((
                complaint("name is taken", "it lacks this sink's labels; delete it, or set prefix"),
                false,
            )),
            Err(failure) if matches!(failure.status, None | Some(401 | 429)) => {
                return Err(failure);
            }
            Err(failure) => {
                self.work.postpone(name.clone());
                Some((complaint("object is not written", &failure.text), true))
            }
        };
        match complaint {
            Some(complaint) => self.work.complaints.insert(name, complaint),
            None => self.work.complaints.remove(&name),
        };
        Ok(())
    }

    /// Makes the objects with this name match. Returns false if the name is needed, and another's Service has it.
    async fn write(&mut self, name: &str, exports: &Exports) -> Result<bool, Failure> {
        let (pattern, mut existing) = (self.pattern, self.services.of(name).pop());
        let is_foreign = existing.as_ref().is_some_and(|it| !pattern.owns(it));
        let export = exports.get(name).filter(|_| !is_foreign);
        if let Some(old) =
            existing.take_if(|it| !is_foreign && (export.is_none() || !pattern.has_type(it)))
        {
            self.services.delete(&old).await?;
        }
        let mut unneeded = self.slices.of(name);
        if let Some(export) = export {
            let service =
                self.services.put(pattern.service(name, export, existing.as_ref())).await?;
            let wanted;
            [wanted, unneeded] = pattern.slices(&service, export, unneeded);
            for slice in wanted {
                self.slices.put(slice).await?;
            }
        }
        for slice in unneeded {
            self.slices.delete(&slice).await?;
        }
        Ok(!is_foreign || !exports.contains_key(name))
    }
}

/// The objects of one kind, from events and from the responses to writes.
struct Known<K> {
    api: Api<K>,
    /// By the name of their Service, and their own.
    all: BTreeMap<(String, String), K>,
    service_of: fn(&K) -> String,
}

impl<K> Known<K>
where
    K: Resource<DynamicType = ()>
        + Clone
        + PartialEq
        + Serialize
        + DeserializeOwned
        + std::fmt::Debug
        + Send
        + 'static,
{
    fn key(&self, object: &K) -> (String, String) {
        ((self.service_of)(object), object.name_any())
    }

    fn of(&self, service: &str) -> Vec<K> {
        let from = self.all.range((service.to_owned(), String::new())..);
        from.take_while(|((of, _), _)| of == service).map(|(_, it)| it.clone()).collect()
    }

    async fn list(&mut self, labels: Option<&str>) -> Result<Watched<K>, Failure> {
        Watched::list(self.api.clone(), labels, |it| drop(self.take(Change::Put(it)))).await
    }

    /// Returns the Services that it concerns; none for the event of an own write.
    fn take(&mut self, change: Change<K>) -> Vec<String> {
        let (Change::Put(object) | Change::Deleted(object)) = &change;
        let (key, number) =
            (self.key(object), |it: &K| version(it.meta().resource_version.as_ref()));
        let known = self.all.get(&key);
        if known.is_some_and(|it| number(it) >= number(object)) {
            return Vec::new();
        }
        let mut concerned = vec![key.0.clone()];
        match change {
            Change::Put(mut object) => {
                object.meta_mut().managed_fields = None;
                // Its label may have named another Service.
                if known.is_none() && object.meta().generation > Some(1) {
                    concerned.extend(
                        self.all
                            .extract_if(.., |(_, name), _| *name == key.1)
                            .map(|((of, _), _)| of),
                    );
                }
                self.all.insert(key, object);
            }
            Change::Deleted(_) => drop(self.all.remove(&key)),
        }
        concerned
    }

    /// Creates or replaces an object, unless it is as it should be.
    async fn put(&mut self, object: K) -> Result<K, Failure> {
        if self.all.get(&self.key(&object)) == Some(&object) {
            return Ok(object);
        }
        let how = PostParams { field_manager: Some("rutter".to_owned()), ..PostParams::default() };
        let written = match object.uid() {
            Some(_) => {
                within(WRITE_LIMIT, self.api.replace(&object.name_any(), &how, &object)).await?
            }
            None => within(WRITE_LIMIT, self.api.create(&how, &object)).await?,
        };
        self.take(Change::Put(written.clone()));
        Ok(written)
    }

    async fn delete(&mut self, object: &K) -> Result<(), Failure> {
        let seen = Preconditions { uid: object.uid(), resource_version: object.resource_version() };
        let how = DeleteParams::default().preconditions(seen);
        match within(WRITE_LIMIT, self.api.delete(&object.name_any(), &how)).await {
            Err(failure) if failure.status != Some(404) => return Err(failure),
            _ => self.all.remove(&self.key(object)),
        };
        Ok(())
    }
}
