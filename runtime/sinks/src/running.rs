//! Starts, replaces and ends the sinks of this process as the configuration changes, and runs the loop of each sink. A
//! sink keeps an external *target*, such as a file or a load balancer, in step with the catalog.
//!
//! A sink is applied to the newest view as soon as one of its keys has changed; changes during this are applied together
//! afterwards. It runs in a task of its own, so no writer ever waits for it. How far it has applied the catalog is recorded
//! in its [`Position`].

mod settling;

use crate::Metrics;
use crate::factory::{Configured, Tools};
use crate::gauges::Gauges;
use crate::leases::{self, SinkJob};
use crate::permissions::Permissions;
use algorithms::sync::lock;
use catalog::{Authorizer, Interest, View, Watch};
use model::{Index, Tenant};
use prometheus_client::registry::Registry;
use rutter_core::{
    Applied, BoxFuture, Candidacy, CatalogReader, Consistency, Finding, LoggedDiagnostics,
    Position, ProxyToken, RunsOn, Sink, SinkAccess, SinkReport, Sinks, Sources, Subscription,
    TokenInUse,
};
use settling::{AppliedView, Settling};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, OnceLock};
use std::time::{Duration, SystemTime};
use supervisor::Task;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::Instant;
use tokio_util::task::AbortOnDropHandle;
use tracing::{info, warn};

/// A sink that has been applying a view for longer than this is reported: what takes long must go on in the background.
const MAX_APPLY: Duration = Duration::from_secs(30);

/// How long a sink waits for a leader after its start, before it applies the rows that this node has saved.
const CATCH_UP: Duration = Duration::from_secs(5);

/// How long a sink that can do without a source waits for the sources after its start.
const SOURCES_WAIT: Duration = Duration::from_secs(5);

/// The pause after a failed attempt to reach the leader or, on a client agent, to fetch all services.
const FETCH_PAUSE: Duration = Duration::from_millis(500);

/// All sinks that run. Dropping it ends them, and leaves their targets as they are.
pub struct Running {
    reader: Arc<dyn CatalogReader>,
    sources: Arc<dyn Sources>,
    tools: Tools,
    followed: Mutex<Vec<RunningSink>>,
    are_pending: AtomicBool,
    listing_observer: Observer,
}

/// See [`Running::observe_listings`].
type Observer = Arc<OnceLock<Box<dyn Fn() + Send + Sync>>>;

/// The handle of one sink's task.
struct RunningSink {
    configured: Configured,
    permissions: Permissions,
    metrics: Metrics,
    access: Arc<dyn SinkAccess>,
    position: Arc<Position>,
    progress: watch::Receiver<Progress>,
    task: AbortOnDropHandle<()>,
    /// Runs the sink's writer while this node has its lease; `None` for a sink that every node applies for itself.
    candidacy: Option<Candidacy>,
}

/// A sink's report, with the values that only its metrics show.
pub(crate) struct SinkState {
    /// `KIND/NAME`.
    pub label: String,
    pub report: SinkReport,
    /// How many log entries the sink's target is behind the catalog.
    pub lag: u64,
    /// When the sink last applied a view completely.
    pub succeeded: Option<SystemTime>,
}

/// What a sink does, and the result of its last view.
#[derive(Debug, Clone, Default)]
pub(crate) struct Progress {
    /// When it began to apply a view, if it has not ended yet.
    began: Option<Instant>,
    pub diagnostics: Vec<Finding>,
    succeeded: Option<SystemTime>,
}

impl Running {
    /// Creates an empty set of sinks. Each sink that is started later waits until the `sources` have been read once.
    pub fn new(reader: Arc<dyn CatalogReader>, sources: Arc<dyn Sources>, tools: Tools) -> Running {
        Running {
            reader,
            sources,
            tools,
            followed: Mutex::default(),
            are_pending: AtomicBool::new(false),
            listing_observer: Observer::default(),
        }
    }

    /// Sets the function that is called when a sink begins or ceases to [list services](SinkAccess::listed_services).
    /// Only the first call has an effect.
    pub fn observe_listings(&self, observer: impl Fn() + Send + Sync + 'static) {
        self.listing_observer.get_or_init(|| Box::new(observer));
    }

    /// Notes the sinks that a later [`Running::follow`] will start.
    pub fn expect(&self, desired: &[Configured]) {
        self.are_pending.store(!desired.is_empty(), Ordering::Relaxed);
    }

    /// Makes the running sinks match `desired`. New sinks start, unchanged sinks continue, and all other sinks end and
    /// leave their targets as they are. Must be called within a tokio runtime.
    pub fn follow(&self, desired: &[Configured]) {
        let mut followed = lock(&self.followed);
        // Whoever sees this and then asks for the sinks waits for the lock, and so finds them.
        self.are_pending.store(false, Ordering::Release);

        let (mut kept, mut ended): (Vec<RunningSink>, Vec<RunningSink>) =
            std::mem::take(&mut *followed)
                .into_iter()
                .partition(|sink| desired.contains(&sink.configured));
        for sink in &mut ended {
            sink.task.abort();
            sink.candidacy = None;
        }

        let replaced = Vec::from_iter(ended.iter().map(|sink| Arc::clone(&sink.access)));
        for configured in desired {
            if !kept.iter().any(|sink| sink.configured == *configured) {
                // A sink whose settings have changed replaces its predecessor, and keeps the metrics with its labels.
                let has_labels = |sink: &mut RunningSink| sink.configured.has_labels_of(configured);
                let previous = ended.extract_if(.., has_labels).next();
                info!(sink = label(configured), "sink started");
                kept.push(self.start(configured, previous.map(|sink| sink.task)));
            }
        }

        for sink in ended {
            info!(sink = label(&sink.configured), "sink ended, what it updated stays as it is");
            sink.metrics.remove();
            self.reader.configure_tokens(&label(&sink.configured), Vec::new());
        }

        let running = Vec::from_iter(kept.iter().map(|sink| Arc::clone(&sink.access)));
        for access in replaced.iter().chain(&running) {
            access.note_sinks(&running);
        }

        *followed = kept;
        leases::free_others(desired, &self.tools);
    }

    /// Starts a sink, once the previous one with its labels has ended.
    fn start(
        &self,
        configured: &Configured,
        previous: Option<AbortOnDropHandle<()>>,
    ) -> RunningSink {
        let metrics = self.tools.metrics.of(label(configured));
        let (lease_sender, runs_on) = watch::channel(RunsOn::Undecided);
        let tools = Tools {
            metrics: metrics.clone(),
            label: label(configured),
            runs_on: Some(runs_on),
            tokens: self.tools.tokens.for_kind(configured.factory),
            ..self.tools.clone()
        };

        let sink = (configured.factory.open)(&configured.name, &configured.settings, &tools);
        let access = sink.access();
        let (sender, progress) = watch::channel(Progress::default());
        let watches = sink.watches();
        let position = self.reader.consumers().add(&watches);

        let candidacy = sink.writer().map(|writer| {
            let job = SinkJob {
                writer,
                reader: Arc::clone(&self.reader),
                position: Arc::clone(&position),
                progress: progress.clone(),
            };
            leases::compete(configured, &self.tools, job, lease_sender)
        });

        let runner = Runner {
            label: label(configured),
            reader: Arc::clone(&self.reader),
            watches,
            permissions: tools.tokens.of_sink(&configured.settings),
            applied_with: None,
            last_permitted: None,
            is_suspended: false,
            position: Arc::clone(&position),
            progress: sender,
            lists_services: !access.listed_services().is_empty(),
            listing_observer: Arc::clone(&self.listing_observer),
            sink,
        };

        let first_reads = self.sources.first_reads();
        let task = AbortOnDropHandle::new(Task::reported("sink").spawn(async move {
            if let Some(previous) = previous {
                // It was cancelled or has panicked, and neither matters here.
                drop(previous.await);
            }
            runner.run(first_reads).await;
        }));

        RunningSink {
            configured: configured.clone(),
            permissions: tools.tokens.of_sink(&configured.settings),
            metrics,
            access,
            position,
            progress,
            task,
            candidacy,
        }
    }

    /// Ends all sinks, hands their leases over, and waits until that is done.
    pub async fn stop(&self) {
        let followed = std::mem::take(&mut *lock(&self.followed));
        let mut resignations = JoinSet::new();

        for sink in followed {
            if let Some(candidacy) = sink.candidacy {
                resignations.spawn(candidacy.resign());
            }

            sink.task.abort();
            // It was cancelled or has panicked, and neither matters here.
            drop(sink.task.await);
        }

        resignations.join_all().await;
    }

    /// Adds the metrics of all sinks.
    pub fn register(self: &Arc<Running>, registry: &mut Registry) {
        self.tools.metrics.register(registry);
        registry.register_collector(Box::new(Gauges(Arc::clone(self))));
    }

    /// The state of each sink, by kind and name.
    pub(crate) fn states(&self) -> Vec<SinkState> {
        // The view must be loaded before the positions are read.
        let newest = self.reader.view().index();
        let followed = lock(&self.followed);
        let mut states: Vec<SinkState> = followed.iter().map(|sink| sink.state(newest)).collect();
        states.sort_by(|sink, other| sink.label.cmp(&other.label));
        states
    }
}

/// The sink in logs and metrics.
fn label(configured: &Configured) -> String {
    format!("{}/{}", configured.factory.kind, configured.name)
}

impl Sinks for Running {
    fn reports(&self) -> Vec<SinkReport> {
        self.states().into_iter().map(|state| state.report).collect()
    }

    fn find(&self, kind: &str, name: &str) -> Option<Arc<dyn SinkAccess>> {
        let followed = lock(&self.followed);
        let is_named = |sink: &&RunningSink| {
            sink.configured.factory.kind == kind && sink.configured.name == name
        };
        followed.iter().find(is_named).map(|sink| Arc::clone(&sink.access))
    }

    fn are_pending(&self) -> bool {
        self.are_pending.load(Ordering::Acquire)
    }

    fn positions(&self) -> Vec<(String, Arc<Position>)> {
        let followed = lock(&self.followed);
        followed.iter().map(|sink| (label(&sink.configured), Arc::clone(&sink.position))).collect()
    }

    fn service_port_range(&self) -> Option<std::ops::RangeInclusive<u16>> {
        self.tools.allowed_ports()
    }

    fn proxy_tokens(&self) -> Vec<ProxyToken> {
        let followed = lock(&self.followed);
        let proxies = followed.iter().filter(|sink| sink.access.is_proxy());

        proxies
            .map(|proxy| ProxyToken {
                sink: label(&proxy.configured),
                token: proxy.permissions.tokens().registry,
            })
            .collect()
    }
}

impl RunningSink {
    fn state(&self, newest: Index) -> SinkState {
        let progress = self.progress.borrow();
        let index = self.position.index(newest);

        let mut diagnostics = progress.diagnostics.clone();
        let hangs = progress.began.map(|began| began.elapsed()).filter(|took| *took > MAX_APPLY);
        if self.task.is_finished() {
            let detail = "an error in rutter has ended it; restart the agent".to_owned();
            diagnostics.push(Finding::failure("sink has ended", detail));
        } else if let Some(took) = hangs {
            let detail = format!("it has been applying a view for {} seconds", took.as_secs());
            diagnostics.push(Finding::failure("sink does not respond", detail));
        }

        let report = SinkReport {
            kind: self.configured.factory.kind,
            name: self.configured.name.clone(),
            index,
            behind: self.position.behind(),
            diagnostics,
        };
        let lag = newest.0 - index.map_or(0, |index| index.0);
        SinkState { label: label(&self.configured), report, lag, succeeded: progress.succeeded }
    }
}

/// Applies the catalog to one sink.
struct Runner {
    label: String,
    reader: Arc<dyn CatalogReader>,
    watches: Vec<Watch>,
    permissions: Permissions,
    /// The permissions with which the last view was applied.
    applied_with: Option<Authorizer>,
    /// The last view of a sink that carries traffic, which it keeps serving while its token may read nothing.
    last_permitted: Option<Arc<View>>,
    /// Whether its token may read nothing, and it has no such view.
    is_suspended: bool,
    position: Arc<Position>,
    progress: watch::Sender<Progress>,
    lists_services: bool,
    listing_observer: Observer,
    sink: Box<dyn Sink>,
}

impl Runner {
    /// Applies the newest view after each change, until the task is aborted.
    async fn run(mut self, first_reads: BoxFuture<'static, ()>) {
        let mut logged = LoggedDiagnostics::default();
        let token =
            TokenInUse::new(self.permissions.own().clone(), format!("the sink {}", self.label));
        self.reader.configure_tokens(&self.label, vec![token]);

        let mut diagnostics = self.sink.begin().await;
        self.log(&mut logged, &diagnostics);

        // Until the sources have been read, the catalog may lack instances, which the sink would remove from its target.
        let detail = "it is applied when they have been; see `rutter sources`".to_owned();
        diagnostics.push(Finding::failure("sources have not been read yet", detail));
        self.progress.send_modify(|progress| progress.diagnostics = diagnostics);
        if self.sink.needs_all_sources() {
            first_reads.await;
        } else {
            let _ = tokio::time::timeout(SOURCES_WAIT, first_reads).await;
        }
        self.progress.send_modify(|progress| progress.diagnostics.clear());
        self.catch_up().await;

        let mut subscription = self.reader.subscribe(&self.watches);
        let mut settling = Settling::new(Arc::clone(&self.position));
        loop {
            let began = Instant::now();

            // Both subscriptions begin before the view is loaded, so that no change of the permissions is missed.
            let token_changed = self.permissions.changed();
            let permission_changes = self.reader.subscribe(&self.permissions.watches());

            self.permissions.introduce(&*self.reader).await;
            let view = self.whole_view().await;
            self.progress.send_modify(|progress| progress.began = Some(began));
            let Applied { is_complete, diagnostics } = self.apply(&view).await;

            let may_have_missed = self.resubscribe(&mut subscription, &view);
            let applied = AppliedView { index: view.index(), began };
            settling.record(applied, is_complete && !may_have_missed, self.sink.takes_effect_at());
            self.report_listing();
            self.log(&mut logged, &diagnostics);
            self.progress.send_modify(|progress| {
                progress.began = None;
                progress.diagnostics = diagnostics;
                if is_complete {
                    progress.succeeded = Some(SystemTime::now());
                }
            });

            if !may_have_missed {
                tokio::select! {
                    () = subscription.changed() => {}
                    () = self.sink.changed(), if !self.is_suspended => {}
                    () = token_changed => {}
                    () = permission_changes.changed() => {}
                    never = settling.confirm_when_due() => match never {},
                }
            }
        }
    }

    fn report_listing(&mut self) {
        let lists_services = !self.sink.access().listed_services().is_empty();
        if lists_services == self.lists_services {
            return;
        }

        self.lists_services = lists_services;
        if let Some(observer) = self.listing_observer.get() {
            observer();
        }
    }

    /// Waits until this node has every acknowledged write, so that a restart does not take the sink's target backwards.
    async fn catch_up(&mut self) {
        let reader = Arc::clone(&self.reader);
        let mut confirmation = std::pin::pin!(async {
            while reader.current(Consistency::Default).await.is_err() {
                tokio::time::sleep(FETCH_PAUSE).await;
            }
        });

        // Such a sink writes only while it holds a lease. Getting the lease needs a leader anyway, so waiting costs nothing.
        if self.sink.writer().is_some() {
            return confirmation.await;
        }
        if !self.sink.outlives_agent() {
            return;
        }

        // After a reboot the target may be empty, and outdated rows are better than none. They are worse than newer ones.
        while tokio::time::timeout(CATCH_UP, &mut confirmation).await.is_err() {
            let applied = self.sink.applied_index().await;
            if applied <= Some(reader.view().index()) {
                return;
            }

            let detail = "the sink keeps what it has until a server responds".to_owned();
            let finding = Finding::failure("this agent's copy of the catalog is outdated", detail);
            self.progress.send_modify(|progress| progress.diagnostics = vec![finding]);
        }
    }

    /// Subscribes again if applying a view has changed the keys that the sink watches. Returns whether one of the new
    /// keys may have changed since that view.
    fn resubscribe(&mut self, subscription: &mut Subscription, applied: &View) -> bool {
        let watches = self.sink.watches();
        if watches == self.watches {
            return false;
        }

        *subscription = self.reader.subscribe(&watches);
        self.reader.consumers().rewatch(&self.position, &watches);
        self.watches = watches;
        !std::ptr::eq(&*self.reader.view(), applied)
    }

    /// The newest view. A client agent first fetches all services, because a sink that saw only some of them would
    /// remove the others from its target.
    fn whole_view(&self) -> impl Future<Output = Arc<View>> + use<> {
        let reader = Arc::clone(&self.reader);
        let fetches_rows = self.sink.fetches_rows();
        async move {
            if fetches_rows {
                return reader.view();
            }
            loop {
                match reader.hold(Interest::Registry(Tenant::DEFAULT), MAX_APPLY).await {
                    Ok(view) => return view,
                    Err(_) => tokio::time::sleep(FETCH_PAUSE).await,
                }
            }
        }
    }

    /// The permissions of the sink's token in a view, or why the sink cannot work with them.
    fn permissions_in(&self, view: &Arc<View>, fetches_rows: bool) -> Result<Authorizer, Finding> {
        if fetches_rows {
            // Only the sink knows what it reads. A template may need nothing but one key or a certificate.
            self.permissions.of_valid_token(view)
        } else {
            self.permissions.of(view, false)
        }
    }

    /// Gives the sink the part of a view that its token may read.
    async fn apply(&mut self, view: &Arc<View>) -> Applied {
        let fetches_rows = self.sink.fetches_rows();
        let permissions = match self.permissions_in(view, fetches_rows) {
            Ok(permissions) => permissions,
            Err(denial) => return self.apply_last_permitted(denial).await,
        };
        self.is_suspended = false;

        let previous = self.applied_with.replace(permissions.clone());
        if previous.is_some_and(|before| before != permissions) {
            self.sink.permissions_changed();
        }

        let mut view = Arc::clone(view);
        // Remove the rows that the token may not read. A sink that fetches its own rows filters them itself.
        if permissions.is_enforced() && !fetches_rows {
            let own = self.permissions.clone();
            let whole = Arc::clone(&view);
            let visible =
                tokio::task::spawn_blocking(move || own.visible(&whole, &permissions)).await;
            let Ok(visible) = visible else { return Applied::default() };
            view = visible;
        }

        // The other sinks fetch with their token, or would send outdated news to others.
        if !fetches_rows && self.sink.writer().is_none() {
            self.last_permitted = Some(Arc::clone(&view));
        }
        self.apply_visible(&view).await
    }

    /// Keeps a proxy as it was before its token lost its rights. Left alone, it would stay down after a crash, and a reload
    /// that is under way would take it back to an earlier state.
    async fn apply_last_permitted(&mut self, denial: Finding) -> Applied {
        let mut diagnostics = vec![denial];

        self.is_suspended = self.last_permitted.is_none();
        if let Some(view) = self.last_permitted.clone() {
            diagnostics.extend(self.apply_visible(&view).await.diagnostics);
        }
        Applied { is_complete: false, diagnostics }
    }

    /// A slow sink is reported, but not cancelled.
    async fn apply_visible(&mut self, view: &Arc<View>) -> Applied {
        let mut applying = self.sink.apply(view);
        tokio::select! {
            applied = &mut applying => return applied,
            () = tokio::time::sleep(MAX_APPLY) => {
                warn!(sink = self.label, index = view.index().0, "sink does not respond");
            }
        }
        applying.await
    }

    /// Logs each diagnostic when it first appears, and a notice when none is left.
    fn log(&self, logged: &mut LoggedDiagnostics, diagnostics: &[Finding]) {
        let (new, is_over) = logged.update(diagnostics);
        for Finding { cause, detail, .. } in new {
            warn!(sink = self.label, cause, detail, "sink has a complaint");
        }
        if is_over {
            info!(sink = self.label, "sink has no complaints any more");
        }
    }
}

#[cfg(test)]
mod tests;
