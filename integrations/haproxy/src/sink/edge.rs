//! One HAProxy: what is done with each view, and when it must be reloaded.
//!
//! Servers and maps change at once, through the runtime API. Any other change needs a deploy, which writes the file and
//! reloads HAProxy. A deploy runs in the background, so that servers keep following the catalog meanwhile.

mod building;
mod deploys;
mod report;
mod routing;

use super::Block;
use super::access::{Access, Requests, Snapshot};
use super::build::{Built, Inputs};
use super::datacenters::Datacenters;
use super::file::{self, Files};
use super::reviews::Reviews;
use super::templates::Keeper;
use super::timed_findings::{Disagreements, Inspection};
use super::timers::{Check, Retry};
use super::vacancies::Vacancies;
use super::{reason, relevance};
use crate::configuration::Configuration;
use crate::process::{Omissions, Process};
use crate::refusals::Newest;
use crate::routes::Reader;
use crate::runtime::{Followed, Live, Reloads, Socket};
use crate::sites::{DesiredState, Grace, Passwords, Sites};
use crate::traffic::Observer;
use algorithms::sync::lock;
use building::NotBuilt;
use catalog::View;
use deploys::{Deploying, Failure, deployed};
use marathon_lb::routes::{Memory, Routed};
use model::Index;
use routing::Routing;
use rutter_core::{Applied, Finding};
use sinks::probes::Probes;
use std::sync::{Arc, Weak};
use tokio::sync::watch;
use tokio::time::{Instant, sleep_until};

/// A HAProxy and the configuration that it should have.
pub struct Edge {
    block: Block,
    process: Process,
    templates: Keeper,
    memory: Arc<Memory>,
    /// The routes that were last compared with the memory. Most views change only tasks, and leave them as they are.
    compared: Weak<Routed>,
    newest: Newest,
    reviews: Reviews,
    datacenters: Datacenters,
    access: Arc<Access>,
    live: Live,
    routing: Routing,
    /// The instances of failed nodes.
    probes: Probes,
    traffic: Observer,
    sites: Sites,
    passwords: watch::Receiver<Arc<Passwords>>,
    maintenance: watch::Receiver<bool>,
    grace: Grace,
    files: Files,
    /// `None` if the next view must be built from scratch.
    last_build: Option<LastBuild>,
    /// The last view with its result, if that was complete and nothing else has happened since.
    settled: Option<(Arc<View>, Applied)>,
    /// What HAProxy has loaded, as far as it is known.
    loaded: Option<Loaded>,
    deploying: Option<Deploying>,
    /// Whether the last deploy has ended early, because HAProxy responded again.
    was_needless: bool,
    /// What HAProxy lacks of what it has loaded; `None` until this agent has loaded or adopted it.
    omissions: Option<Omissions>,
    /// Why the last deploy has failed, while another is still needed.
    failure: Option<Failure>,
    inspection: Inspection,
    disagreements: Disagreements,
    vacancies: Vacancies,
    retry: Retry,
    check: Check,
    /// Why a reload is needed although nothing has changed.
    forced: Option<String>,
    requests: RequestCounts,
}

/// How many requests of operators there have been.
#[derive(Default)]
struct RequestCounts {
    taken: u64,
    done: u64,
}

/// The configuration of the view that was built last.
struct LastBuild {
    /// The index of that view, or 0 after [`Edge::forget_index`].
    index: Index,
    built: Built,
}

/// A configuration that HAProxy runs with.
struct Loaded {
    configuration: Arc<Configuration>,
    /// Its [`Configuration::structure`].
    structure: String,
    built: Built,
}

impl Edge {
    /// Does nothing outside before the first view.
    pub fn new(block: Block, process: Process, sites: Sites, access: Arc<Access>) -> Edge {
        let templates = Keeper::new(block.clone(), process.clone());
        let options = templates.options();
        let socket = Socket::new(process.socket());
        Edge {
            memory: Arc::new(file::load(&process)),
            compared: Weak::new(),
            traffic: Observer::start(socket.clone(), Arc::clone(&access.books)),
            live: Live::new(socket, options.runtime, options.hard_stop_after),
            routing: Routing::default(),
            probes: Probes::default(),
            passwords: access.key_store.watch_passwords(),
            maintenance: block.maintenance.clone(),
            grace: Grace::default(),
            files: Files::new(process.clone()),
            newest: Arc::default(),
            reviews: Reviews::default(),
            datacenters: Datacenters::new(&block.settings, &block.outside),
            last_build: None,
            settled: None,
            loaded: None,
            deploying: None,
            was_needless: false,
            omissions: None,
            failure: None,
            inspection: Inspection::new(),
            disagreements: Disagreements::default(),
            vacancies: Vacancies::default(),
            retry: Retry::new(),
            check: Check::new(),
            forced: None,
            requests: RequestCounts::default(),
            block,
            process,
            templates,
            sites,
            access,
        }
    }

    /// Starts HAProxy with its last file if it does not run.
    pub async fn start_last(&self) -> Result<(), Finding> {
        self.process.start_last().await
    }

    /// See [`rutter_core::Sink::applied_index`]. Nothing else restarts HAProxy while the sink waits for a newer view.
    pub async fn applied_index(&self) -> Option<Index> {
        self.start_last().await.ok()?;
        self.live.index().await
    }

    /// Makes HAProxy match the view: its servers and maps at once, the rest by a reload in the background.
    pub async fn apply(&mut self, view: &Arc<View>) -> Applied {
        let applied = match self.settled.take() {
            Some((before, applied)) if self.is_irrelevant(&before, view) => {
                self.routing.reader.skip(&before, view);
                applied
            }
            _ => self.apply_changes(view).await,
        };

        self.settled = applied.is_complete.then(|| (Arc::clone(view), applied.clone()));
        applied
    }

    fn is_irrelevant(&mut self, before: &View, view: &Arc<View>) -> bool {
        let Some(LastBuild { built, .. }) = &self.last_build else { return false };

        // The same view comes again only if something else has happened.
        before.index() < view.index()
            && self.datacenters.is_only_own()
            && relevance::is_irrelevant(before, view)
            && !self.has_local_change()
            && self.block.ports.owners(view) == *built.inputs.owners
    }

    async fn apply_changes(&mut self, view: &Arc<View>) -> Applied {
        let began = Instant::now();
        self.handle_requests();
        self.finish_deploy();
        self.observe_lanes().await;

        let built = match self.build_with_good_templates(view).await {
            Ok(built) => built,
            Err(NotBuilt::Failed(diagnostic)) => {
                // A deadline that has passed would wake the sink again at once.
                self.grace.until = None;
                return Applied { is_complete: false, diagnostics: vec![diagnostic] };
            }
            Err(NotBuilt::AwaitsPasswords) => return Applied::default(),
        };

        if let Some(running) = self.live.running() {
            self.routing.closing.note_servers(running, &built);
        }
        // The observer must know a route before HAProxy counts a request for it.
        self.traffic.follow(&built.inputs.stored, self.deploying.is_some());
        let followed = self.follow(&built.configuration).await;
        let servers = self.live.server_counts();
        self.update_metrics(&followed, began, &servers);

        self.vacancies.update(&built.routed.vacant, began);
        let reason = self.reload_reason(&built, &followed);
        if reason.is_none() {
            self.adopt(&built).await;
            self.note_loaded(&built);
        }
        self.pass_desired_state(&built);
        let has_current_routes = self.note_routes(&built).await;

        if let Some(reason) = reason.clone().or_else(|| self.owed_reload())
            && self.deploying.is_none()
            && built.template_fault.is_none()
            && (self.forced.is_some() || self.retry.is_due())
        {
            self.start_deploy(&built, reason, followed.error.is_some());
            self.traffic.follow(&built.inputs.stored, true);
        }

        let mut diagnostics = self.diagnostics(&built, &followed);
        let is_complete = reason.is_none()
            && followed.is_done
            && has_current_routes
            && !self.sites.effect().is_waiting;
        let requests_done = self.requests_done(&built);
        self.access.publish(Snapshot {
            process: self.process.clone(),
            options: Arc::clone(&built.inputs.options),
            closed: self.omissions.as_ref().map(|it| it.closed.clone()).unwrap_or_default(),
            configuration: Arc::clone(&built.configuration),
            routes: Arc::clone(&built.routed),
            loaded_routes: self.loaded.as_ref().map(|loaded| Arc::clone(&loaded.built.routed)),
            diagnostics: diagnostics.clone(),
            left_out: built.left_out.clone(),
            apps: Arc::clone(&built.inputs.apps),
            stored: Arc::clone(&built.inputs.stored),
            servers,
            removals: self.live.removals(),
            reload: reason,
            is_reloading: self.deploying.is_some(),
            requests_done,
            is_complete,
        });

        // The snapshot keeps all diagnostics, but the result has only those on which an operator must act.
        let mut routes = built.routed.routes.iter();
        let redirects = routes.any(|route| route.redirects_to_https && !route.is_vacant);
        diagnostics.retain(|diagnostic| !self.is_expected(diagnostic, redirects));
        Applied { is_complete, diagnostics: diagnostics.into_iter().map(Finding::from).collect() }
    }

    /// Learns which lanes HAProxy uses, before any is given to a route.
    async fn observe_lanes(&mut self) {
        if self.deploying.is_some() {
            self.live.expect_another();
        }

        if let Some(running) = self.live.refresh().await
            && self.routing.observe(running, self.templates.options())
        {
            self.forget_index();
        }
    }

    /// Tells the tasks for certificates what the routes ask for, and what has become of HAProxy.
    fn pass_desired_state(&self, built: &Built) {
        let Inputs { stored, options, .. } = &built.inputs;
        let desired =
            DesiredState::new(&stored.routes, options, self.omissions.as_ref(), self.worker());

        self.sites.set_desired(desired);
    }

    fn worker(&self) -> Option<u32> {
        self.live.running().map(|running| running.identity.pid)
    }

    /// Why a reload is needed although HAProxy has the configuration's structure.
    fn owed_reload(&self) -> Option<String> {
        if let Some(reason) = &self.forced {
            return Some(reason.clone());
        }
        if self.failure.is_some() {
            return Some("the last reload has failed".to_owned());
        }

        // What an earlier worker has lacked, its successor has read from the disk.
        let sites = self.sites.effect();
        if sites.worker == self.worker() { sites.reload.map(str::to_owned) } else { None }
    }

    /// Changes the servers and maps of the running HAProxy.
    async fn follow(&mut self, desired: &Arc<Configuration>) -> Followed {
        let loading = self.deploying.as_ref().and_then(|it| lock(&it.loading).clone());
        self.live.set_reloads(match (&loading, &self.failure) {
            (Some(_), _) => Reloads::Loading,
            (None, Some(_)) => Reloads::Failing,
            (None, None) => Reloads::Idle,
        });

        // An app can get a task while HAProxy loads a file without its backend. If the old worker served that task, clients
        // would see the app return and then vanish again until the next reload.
        match loading.and_then(|loading| desired.limited_to_backends_of(&loading)) {
            Some(limited) => {
                Followed { is_done: false, ..self.live.follow(&Arc::new(limited)).await }
            }
            None => self.live.follow(desired).await,
        }
    }

    /// Handles the requests of operators to read the templates again or to reload.
    fn handle_requests(&mut self) {
        let Requests { read_again, reload, count } = self.access.take_requests();
        self.requests.taken += count;

        if read_again || reload {
            self.templates.read_again();
            self.try_refused_again();
        }
        if reload {
            self.forced = Some("an operator has requested it".to_owned());
        }
    }

    /// How many requests of operators have had their effect, or have failed.
    fn requests_done(&mut self, built: &Built) -> u64 {
        let is_owed = self.forced.is_some() && built.template_fault.is_none();
        if self.deploying.is_none() && !is_owed {
            self.requests.done = self.requests.taken;
        }

        self.requests.done
    }

    /// The sink may read other rows now.
    pub fn permissions_changed(&mut self) {
        // A service that the token may no longer read has not crashed, and must leave no trace in the file.
        Arc::make_mut(&mut self.memory).forget_all_vacancies();
        if let Some(deploying) = &mut self.deploying {
            deploying.has_outdated_permissions = true;
        }

        self.datacenters.follows.restart();
        self.routing.reader = Reader::default();
        self.forget_index();
    }

    /// Builds the next view even if it has the index of the last.
    fn forget_index(&mut self) {
        self.settled = None;
        if let Some(last) = &mut self.last_build {
            last.index = Index(0);
        }
    }

    /// Gives the definitions that HAProxy has rejected another chance.
    fn try_refused_again(&mut self) {
        Arc::make_mut(&mut self.memory).forget_refusals();
        self.last_build = None;
        self.retry = Retry::new();
    }

    /// Why HAProxy needs a reload; `None` if the runtime API is enough.
    fn reload_reason(&self, built: &Built, followed: &Followed) -> Option<String> {
        if let Some(error) = &followed.error {
            return Some(match self.loaded {
                Some(_) => format!("HAProxy does not run or respond: {error}"),
                None => "HAProxy did not run".to_owned(),
            });
        }
        if followed.structure != built.structure {
            return Some(reason::difference(
                self.loaded.as_ref().map(|loaded| &*loaded.configuration),
                &built.configuration,
            ));
        }

        // Otherwise the finding about its port would outlive the service.
        if self
            .omissions
            .as_ref()
            .is_some_and(|it| built.configuration.has_vacant_port(&it.troubled))
        {
            return Some("a service whose port has a problem is gone".to_owned());
        }
        followed.reload.clone()
    }

    /// Finds out what a HAProxy lacks that an earlier agent or an operator has started, as a deploy would.
    async fn adopt(&mut self, built: &Built) {
        let is_known = self.omissions.is_some() && !self.process.was_missing();
        if is_known || self.deploying.is_some() {
            return;
        }

        let adopted = self.process.adopt(Arc::clone(&built.configuration)).await;
        if adopted.is_none() {
            self.forced = Some("a port or certificate has changed while no agent ran".to_owned());
        }

        self.omissions = Some(adopted.unwrap_or_default());
        self.inspection.repeat();
    }

    /// Notes that HAProxy has this structure, and the same servers as far as possible.
    fn note_loaded(&mut self, built: &Built) {
        let is_new = self.loaded.as_ref().is_none_or(|loaded| loaded.structure != built.structure);
        let is_routed_anew = self.compared.as_ptr() != Arc::as_ptr(&built.routed);
        if is_new || is_routed_anew {
            let mut memory = Memory::clone(&self.memory);
            memory.accept(&built.routed);

            // An unchanged pointer lets the next view reuse this build.
            if memory != *self.memory {
                self.memory = Arc::new(memory);
            }
        }

        // A change that has failed and was taken back leaves nothing to report. A forced reload is still owed.
        if self.failure.as_ref().is_some_and(|failure| failure.structure != built.structure) {
            self.failure = None;
        }
        self.templates.prove(&built.inputs.options);

        self.compared = Arc::downgrade(&built.routed);
        self.loaded = Some(Loaded {
            configuration: Arc::clone(&built.configuration),
            structure: built.structure.clone(),
            built: built.clone(),
        });
        self.files.follow(&built.configuration, &self.memory);
    }

    /// Resolves when [`Edge::apply`] has something to do. Can be dropped at any time.
    pub async fn changed(&mut self) {
        let is_waiting = self.deploying.is_none() && !self.retry.is_due();
        let idle = match &self.last_build {
            Some(last) if self.deploying.is_none() => Some(&last.built),
            _ => None,
        };

        tokio::select! {
            () = self.live.changed() => {}
            () = self.files.changed() => {}
            () = self.sites.changed() => {}
            () = self.probes.changed() => self.forget_index(),
            Ok(()) = self.traffic.ejected.changed() => self.forget_index(),
            Ok(()) = self.passwords.changed() => self.forget_index(),
            Ok(()) = self.maintenance.changed() => self.forget_index(),
            () = at(self.grace.until) => {}
            () = deployed(&mut self.deploying) => {}
            () = self.access.requested() => {}
            () = self.datacenters.follows.changed() => self.forget_index(),
            () = at(self.block.ports.next_release().map(Instant::from)) => self.forget_index(),
            () = self.block.ports.load_balancers_changed() => self.forget_index(),
            () = at(self.disagreements.next()) => {}
            () = at(self.routing.next_look) => {}
            () = self.inspection.changed(&self.process) => {}
            () = self.templates.corrected(idle.map(|built| &built.inputs)) => {
                self.templates.read_again();
                self.try_refused_again();
            }
            apps = self.reviews.cleared(idle, &self.process) => {
                Arc::make_mut(&mut self.memory).forget_refusals_of(&apps);
                self.forget_index();
            }
            reason = self.check.outdated(&self.process, &self.block) => {
                self.forced = Some(reason.to_owned());
            }
            () = sleep_until(self.retry.next), if is_waiting => {}
        }
        self.settled = None;
    }
}

/// Resolves at this time, or never.
async fn at(time: Option<Instant>) {
    match time {
        Some(time) => sleep_until(time).await,
        None => std::future::pending().await,
    }
}
