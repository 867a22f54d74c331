//! The public interface of the agent: start, register, read, shut down.

use crate::checks::MAX_PROBES;
use crate::counters::{AgentCollector, Metrics};
use crate::event_loop::{EventLoop, Outputs, PendingResults, Request};
use crate::local::{AddressChange, Local, Operation};
use crate::store::{Done, StartError, Store, heartbeats};
use crate::time::WallTime;
use algorithms::sync::lock;
use model::acl::Secret;
use model::{Author, Check, CheckId, Folded, Instance, InstanceId, NodeName, Registration, Status};
use prometheus_client::registry::Registry;
use rutter_core::{
    AgentTokens, BoxFuture, CatalogAccess, ExistingChecks, RegisterError, Registrar, Standing,
    Surroundings,
};
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::{Arc, Mutex};
use std::time::Duration;
use supervisor::Task;
use tokio::sync::{mpsc, oneshot, watch};
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;

/// The most changes that wait for the agent, and separately the most reports. Further callers wait
/// until there is space in the queue.
pub const MAX_QUEUED: usize = 1024;

/// The configuration of an agent.
#[derive(Debug, Clone)]
pub struct Config {
    /// The name of this node.
    pub node: NodeName,
    /// The data directory; `None` keeps registrations only in memory.
    pub data: Option<PathBuf>,
    /// How long the catalog may show an outdated output of a check whose status is unchanged;
    /// default 5 minutes. A shorter time makes the log grow with every run of a check with changing
    /// output; zero updates the catalog immediately.
    pub check_update_interval: Duration,
    /// The most bytes of a check's output that are kept, unless the check has a lower limit;
    /// default 4096.
    pub output_max_size: usize,
    /// How often all registrations are compared with the catalog, plus a random time up to the same
    /// length; default 1 minute. A longer time delays the correction of rows that others changed; a
    /// shorter one reads all rows of this node more often.
    pub full_sync_interval: Duration,
    /// The interval grows with the number of members, and all registrations are compared when the node is registered
    /// again.
    pub surroundings: Option<watch::Receiver<Surroundings>>,
    /// The most bytes of one registration, as it is stored; default 1 MiB. With a higher limit,
    /// registrations may exceed the size of a log entry (4 MiB by default) and then never appear in
    /// the catalog. A lower limit rejects long metadata and check bodies.
    pub registration_max_size: usize,
    /// Which scripts may run; default none. More allows all clients that may register services here
    /// to run programs as this agent's user.
    pub scripts: Scripts,
    /// Whether to discard the output of checks and keep only statuses; default false.
    pub discard_output: bool,
    /// The most checks that run at a time; default 512. Further ones wait. Each needs up to three
    /// open files.
    pub most_probes: usize,
    /// The soft limit on open files for scripts; default: this process's limit. If this process
    /// raised its limit, set the original one here for scripts that close every possible file or
    /// cannot handle high file numbers.
    pub open_files: Option<u64>,
    /// Whether HTTP checks pass with a status from 200 to 399 and fail with any other, as those of Route 53 do.
    pub passes_redirects: bool,
    /// Whether a prober's thresholds also protect the status with which it gets a check; by default the first result decides.
    pub resumes_statuses: bool,
    /// The only networks to which HTTP and TCP checks may connect; default `None`, which allows all.
    pub allowed_networks: Option<Arc<[net::Network]>>,
    /// The agent's tokens.
    pub tokens: AgentTokens,
}

/// The definitions in the agent's files: services with their checks, and separate checks.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Definitions {
    /// Services. If several have the same ID, the last one counts.
    pub services: Vec<Registration>,
    /// Checks of the node or of a service that are defined separately.
    pub checks: Vec<Check>,
    /// The tokens that those name, by case-folded ID.
    pub check_tokens: BTreeMap<Folded, Secret>,
}

/// Which checks may run programs.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Scripts {
    /// None.
    #[default]
    Off,
    /// Those from the agent's files, but not those registered through the API.
    Local,
    /// All.
    On,
}

impl Config {
    /// The defaults for a node, without a data directory.
    pub fn new(node: NodeName) -> Config {
        Config {
            node,
            data: None,
            check_update_interval: Duration::from_secs(300),
            output_max_size: 4096,
            full_sync_interval: Duration::from_secs(60),
            surroundings: None,
            registration_max_size: 1 << 20,
            scripts: Scripts::Off,
            discard_output: false,
            most_probes: MAX_PROBES,
            open_files: None,
            passes_redirects: false,
            resumes_statuses: false,
            allowed_networks: None,
            tokens: AgentTokens::default(),
        }
    }
}

/// Why a running agent cannot go on.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum FatalError {
    /// Its store cannot be written, for this reason, so it could not acknowledge any change.
    #[error(
        "the agent's store failed ({0}); acknowledged registrations are kept: check the disk of the data directory, then \
         restart"
    )]
    Store(String),
}

/// Starts an agent: reads its store, then runs checks and updates the catalog until it is shut
/// down.
///
/// If the store has definitions from files, the catalog is updated only after the first [`Files::follow`].
///
/// Opens `DATA/agent/`; the caller must hold the lock of the data directory. Must be called within
/// a runtime.
pub fn start(
    config: Config,
    access: CatalogAccess,
) -> BoxFuture<'static, Result<Agent, StartError>> {
    Box::pin(async move {
        let mut local = Local::new(config.node.clone());
        let (store, done) = match config.data.clone() {
            None => Store::memory(),
            Some(data) => {
                let directory = data.join("agent");
                let path = directory.clone();
                let open = move || (Store::open(&directory), heartbeats::last(&directory));
                let (opened, last_heartbeat) =
                    tokio::task::spawn_blocking(open).await.expect("opening does not panic");
                let (store, operations, done) = opened?;

                for operation in operations {
                    // An operation that was rejected originally is rejected again, because the
                    // state is the same.
                    if let Err(RegisterError::UnsupportedCheck(_)) = local.apply(operation) {
                        return Err(StartError::Newer { path });
                    }
                }

                if let Some(last) = last_heartbeat {
                    local.repeat_reports(last);
                }
                for dropped in local.restored(WallTime::now()) {
                    store.append_lazily(&Operation::TtlState(dropped));
                }
                (store, done)
            }
        };
        Ok(launch(config, access, local, store, done))
    })
}

fn launch(
    config: Config,
    access: CatalogAccess,
    local: Local,
    store: Store,
    done: mpsc::UnboundedReceiver<Done>,
) -> Agent {
    let (requests, request_receiver) = mpsc::channel(MAX_QUEUED);
    let (reports, report_receiver) = mpsc::channel(MAX_QUEUED);
    let (publish, published) = watch::channel(local.clone());
    let metrics = Arc::new(Metrics::default());
    let stop = CancellationToken::new();
    let outputs = Outputs::default();
    let fatal = outputs.fatal.subscribe();
    let standing = outputs.standing.subscribe();
    outputs.maintenance.send_replace(local.is_in_maintenance());
    let maintenance = outputs.maintenance.subscribe();
    let counted = Arc::clone(&metrics);
    let event_loop = EventLoop::new(config, access, local, store, publish, counted, outputs);
    let work = event_loop.run(request_receiver, report_receiver, done, stop.clone());
    // It returns when its store fails, and reports that itself.
    let task = Task::fatal("agent").may_finish().spawn(work);

    let registrar = Arc::new(Handle { requests, reports, published });
    Agent { registrar, metrics, stop, fatal, standing, maintenance, task: Mutex::new(Some(task)) }
}

/// How an agent comes back.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Return {
    /// It has taken over directly from the previous process, so the last results of checks still hold.
    Seamless,
    /// It was down for an unknown time, or has never run.
    AfterOutage,
}

/// A running agent.
pub struct Agent {
    registrar: Arc<Handle>,
    metrics: Arc<Metrics>,
    stop: CancellationToken,
    fatal: watch::Receiver<Option<FatalError>>,
    standing: watch::Receiver<Standing>,
    maintenance: watch::Receiver<bool>,
    task: Mutex<Option<JoinHandle<()>>>,
}

impl Agent {
    /// Registers services and checks on this node.
    pub fn registrar(&self) -> Arc<dyn Registrar> {
        Arc::clone(&self.registrar) as Arc<dyn Registrar>
    }

    /// The registrar for a server, which also acts for the instances that have registered at the other servers.
    pub fn with_guests(&self, access: CatalogAccess) -> Arc<crate::Guests> {
        Arc::new(crate::Guests::new(self.registrar(), self.registrar.published.clone(), access))
    }

    /// Updates the registrations from the agent's files.
    pub fn files(&self) -> Files {
        Files(Arc::clone(&self.registrar))
    }

    /// What the other members must know about this agent, and its changes.
    pub fn standing(&self) -> watch::Receiver<Standing> {
        self.standing.clone()
    }

    /// Whether this node is in maintenance. Unlike the catalog, the agent knows that while the servers are down.
    pub fn maintenance(&self) -> watch::Receiver<bool> {
        self.maintenance.clone()
    }

    /// Registers the agent's metrics; `docs/manual/metrics.md` lists them.
    pub fn register(&self, registry: &mut Registry) {
        let published = self.registrar.published.clone();
        let collector = AgentCollector { metrics: Arc::clone(&self.metrics), published };
        registry.register_collector(Box::new(collector));
    }

    /// Completes when the agent has failed permanently. The process must then exit.
    pub fn fatal(&self) -> BoxFuture<'static, FatalError> {
        Box::pin(rutter_core::first_failure(self.fatal.clone()))
    }

    /// Directs the checks that follow the node to its new address, and returns their number once they are stored.
    pub async fn follow_address(&self, change: AddressChange) -> Result<usize, RegisterError> {
        let operations = self.registrar.published.borrow().operations_after(change);
        let count = operations.len();

        // Each result can wait seconds for the catalog, so all changes are sent first.
        let mut results = Vec::with_capacity(count);
        for operation in operations {
            let (reply, result) = oneshot::channel();
            let request = Request::Change { operation, author: None, reply: Some(reply) };
            self.registrar.requests.send(request).await.map_err(|_| stopped())?;
            results.push(result);
        }

        wait_for_all(results).await?;
        Ok(count)
    }

    /// Runs the stored checks now instead of within their interval. Call it just before clients are served, because a check
    /// may need this node's own DNS or HTTP API.
    pub async fn resume(&self, kind: Return) {
        let (reply, answer) = oneshot::channel();

        // It fails only if the agent has ended, which `fatal` reports.
        let _ = self
            .registrar
            .send(&self.registrar.requests, Request::Resume(kind, reply), answer)
            .await;
    }

    /// Makes all TTL checks keep their status over the next shutdown, even without a report.
    pub async fn prepare_restart(&self) {
        let (reply, answer) = oneshot::channel();

        // It fails only if the agent has ended.
        let _ = self
            .registrar
            .send(&self.registrar.requests, Request::PrepareRestart(reply), answer)
            .await;
    }

    /// Shuts down: cancels running probes and syncs the store.
    pub fn shutdown(&self) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            self.stop.cancel();
            let task = lock(&self.task).take();
            if let Some(task) = task {
                // The supervisor reports a panic.
                let _ = task.await;
            }
        })
    }
}

impl Drop for Agent {
    fn drop(&mut self) {
        self.stop.cancel();
    }
}

/// Updates the registrations from the agent's files.
#[derive(Clone)]
pub struct Files(Arc<Handle>);

impl Files {
    /// Registers what the files define, and deregisters what they defined before and no longer do.
    /// Unchanged checks keep their status, and registrations by clients are not changed.
    ///
    /// If the definitions are rejected, nothing changes. After an error of the store, a part may
    /// have changed.
    pub async fn follow(&self, files: Definitions) -> Result<(), RegisterError> {
        let (reply, results) = oneshot::channel();
        let request = Request::ApplyFiles { files: Box::new(files), reply };
        self.0.requests.send(request).await.map_err(|_| stopped())?;

        let results = results.await.map_err(|_| stopped())??;
        wait_for_all(results).await
    }
}

/// Waits for the results of several changes, and returns the first error.
async fn wait_for_all(results: PendingResults) -> Result<(), RegisterError> {
    for result in results {
        result.await.map_err(|_| stopped())??;
    }
    Ok(())
}

fn stopped() -> RegisterError {
    RegisterError::Store("the agent is shutting down".to_owned())
}

struct Handle {
    requests: mpsc::Sender<Request>,
    /// Separate from changes, which wait for the disk, so that reports do not.
    reports: mpsc::Sender<Request>,
    published: watch::Receiver<Local>,
}

impl Handle {
    fn change(
        &self,
        operation: Operation,
        author: Author,
    ) -> BoxFuture<'_, Result<(), RegisterError>> {
        Box::pin(async move {
            let (reply, answer) = oneshot::channel();
            let author = Some(author);
            let request = Request::Change { operation, author, reply: Some(reply) };
            self.send(&self.requests, request, answer).await
        })
    }

    async fn send(
        &self,
        queue: &mpsc::Sender<Request>,
        request: Request,
        answer: oneshot::Receiver<Result<(), RegisterError>>,
    ) -> Result<(), RegisterError> {
        queue.send(request).await.map_err(|_| stopped())?;
        answer.await.map_err(|_| stopped())?
    }
}

impl Registrar for Handle {
    fn register(
        &self,
        registration: Registration,
        existing: ExistingChecks,
        author: Author,
    ) -> BoxFuture<'_, Result<(), RegisterError>> {
        self.change(Operation::Register(Box::new(registration), existing), author)
    }

    fn deregister(
        &self,
        id: InstanceId,
        author: Author,
    ) -> BoxFuture<'_, Result<(), RegisterError>> {
        self.change(Operation::Deregister(id), author)
    }

    fn register_check(
        &self,
        check: Check,
        token: Option<Secret>,
        author: Author,
    ) -> BoxFuture<'_, Result<(), RegisterError>> {
        self.change(Operation::RegisterCheck(Box::new(check), token), author)
    }

    fn deregister_check(
        &self,
        id: CheckId,
        author: Author,
    ) -> BoxFuture<'_, Result<(), RegisterError>> {
        self.change(Operation::DeregisterCheck(id), author)
    }

    fn observe(
        &self,
        id: CheckId,
        status: Status,
        output: String,
    ) -> BoxFuture<'_, Result<(), RegisterError>> {
        Box::pin(async move {
            let (reply, answer) = oneshot::channel();
            let request = Request::Observe { id, status, output, reply };
            self.send(&self.reports, request, answer).await
        })
    }

    fn fresh_result(&self, id: CheckId) -> BoxFuture<'_, Option<Status>> {
        Box::pin(async move {
            let (reply, result) = oneshot::channel();
            self.reports.send(Request::FreshResult { id, reply }).await.ok()?;
            result.await.ok()
        })
    }

    fn instances(&self) -> Vec<Instance> {
        self.published.borrow().instances().map(|(_, held)| Instance::clone(held)).collect()
    }

    /// Overridden to copy only the matching instances.
    fn instances_of(&self, service: &str) -> Vec<Instance> {
        let published = self.published.borrow();
        let of_name = published.instances().filter(|(_, held)| held.service.as_str() == service);
        of_name.map(|(_, held)| Instance::clone(held)).collect()
    }

    fn checks(&self) -> Vec<Check> {
        self.published.borrow().checks().map(|(_, held)| held.check.clone()).collect()
    }

    fn instance(&self, id: &InstanceId) -> Option<Instance> {
        self.published.borrow().instance(&id.fold()).map(|held| Instance::clone(held))
    }

    fn check(&self, id: &CheckId) -> Option<Check> {
        self.published.borrow().check(&id.fold()).map(|held| held.check.clone())
    }

    fn checks_of(&self, instance: &InstanceId) -> Vec<Check> {
        let instance = instance.fold();
        self.published.borrow().checks_of(&instance).map(|(_, held)| held.check.clone()).collect()
    }

    fn changed(&self) -> BoxFuture<'static, ()> {
        let mut published = self.published.clone();
        published.mark_unchanged();
        Box::pin(async move {
            if published.changed().await.is_err() {
                std::future::pending::<()>().await;
            }
        })
    }
}

#[cfg(test)]
mod tests;
