//! One HAProxy: what is done with each view, and when it must be reloaded.
//!
//! Servers and maps change at once, through the runtime API. Any other change needs a deploy, which writes the file and
//! reloads HAProxy. A deploy runs in the background, so that servers keep following the catalog meanwhile.

use super::Block;
use super::access::{Access, Requests, Snapshot};
use super::build::{Built, Inputs};
use super::explanation;
use super::file::{self, Files};
use super::reason;
use super::reviews::Reviews;
use super::standing::{Disagreements, Inspection};
use super::templates::Keeper;
use super::timers::{Check, Retry};
use super::vacancies::Vacancies;
use crate::apps::datacenters::Datacenters;
use crate::configuration::Configuration;
use crate::diagnostic::EdgeDiagnostic;
use crate::process::{DeployError, Deployed, Omissions, Process};
use crate::refusals::{Loading, Newest, Selection};
use crate::routes::{Memory, Routed, is_for_router};
use crate::runtime::{Followed, Live, Mode, Server, Socket};
use crate::settings::Options;
use algorithms::sync::lock;
use catalog::View;
use model::Index;
use rutter_core::{Applied, Finding};
use sinks::{Reload, ServerState, Way};
use std::sync::{Arc, Weak};
use std::time::Duration;
use tokio::time::{Instant, sleep, sleep_until};
use tokio_util::task::AbortOnDropHandle;
use tracing::info;

/// How long a reload waits if it would remove a backend and add none.
///
/// A backend is often missing only for a moment, for example while an app is deleted and created again. While the backend
/// exists, its new tasks are served at once; otherwise they must wait for a second reload.
const REMOVAL_DELAY: Duration = Duration::from_millis(500);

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
    files: Files,
    /// `None` if the next view must be built from scratch.
    last_build: Option<LastBuild>,
    /// What HAProxy has loaded, as far as it is known.
    loaded: Option<Loaded>,
    deploying: Option<Deploying>,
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
    routed: Arc<Routed>,
}

/// A deploy that has failed.
struct Failure {
    /// The [`Configuration::structure`] with which it began.
    structure: String,
    diagnostic: EdgeDiagnostic,
}

/// A deploy in the background.
struct Deploying {
    reason: String,
    /// The options and the structure with which it began.
    options: Arc<Options>,
    structure: String,
    loading: Loading,
    task: AbortOnDropHandle<Result<(Deployed, Selection), DeployError>>,
    /// Set when the task has ended, and handled by the next [`Edge::apply`].
    result: Option<Result<(Deployed, Selection), DeployError>>,
}

impl Edge {
    /// Does nothing outside before the first view.
    pub fn new(block: Block, process: Process, access: Arc<Access>) -> Edge {
        let templates = Keeper::new(block.clone(), process.clone());
        let options = templates.options();
        let socket = Socket::new(process.socket());
        Edge {
            memory: Arc::new(file::load(&process)),
            compared: Weak::new(),
            live: Live::new(socket, options.runtime, options.hard_stop_after),
            files: Files::new(process.clone()),
            newest: Arc::default(),
            reviews: Reviews::default(),
            datacenters: Datacenters::new(&block.settings, &block.outside),
            last_build: None,
            loaded: None,
            deploying: None,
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
            access,
        }
    }

    /// Starts HAProxy with its last file if it does not run.
    pub async fn start_last(&self) -> Result<(), Finding> {
        self.process.start_last().await
    }

    /// Makes HAProxy match the view: its servers and maps at once, the rest by a reload in the background.
    pub async fn apply(&mut self, view: &Arc<View>) -> Applied {
        let began = Instant::now();
        self.handle_requests();
        self.finish_deploy();

        let built = match self.build_with_good_templates(view).await {
            Ok(built) => built,
            Err(diagnostic) => {
                return Applied { is_complete: false, diagnostics: vec![diagnostic] };
            }
        };

        let followed = self.follow(&built.configuration).await;
        let servers = self.servers(&built.configuration);
        self.update_metrics(&followed, began, &servers);

        self.vacancies.update(&built.routed.vacant, began);
        let reason = self.reload_reason(&built, &followed);
        if reason.is_none() {
            self.adopt(&built).await;
            self.note_loaded(&built);
        }

        let owed = self.failure.as_ref().map(|_| "the last reload has failed".to_owned());
        if let Some(reason) = reason.clone().or_else(|| self.forced.clone()).or(owed)
            && self.deploying.is_none()
            && built.template_fault.is_none()
            && (self.forced.is_some() || self.retry.is_due())
        {
            self.forced = None;
            self.start_deploy(&built, reason);
        }

        let mut diagnostics = self.diagnostics(&built, &followed);
        let is_complete = reason.is_none() && followed.is_done;
        let requests_done = self.requests_done(&built);
        self.access.publish(Snapshot {
            process: self.process.clone(),
            options: Arc::clone(&built.inputs.options),
            closed: self.omissions.as_ref().map(|it| it.closed.clone()).unwrap_or_default(),
            configuration: Arc::clone(&built.configuration),
            routes: Arc::clone(&built.routed),
            loaded_routes: self.loaded.as_ref().map(|loaded| Arc::clone(&loaded.routed)),
            diagnostics: diagnostics.clone(),
            left_out: built.left_out.clone(),
            apps: Arc::clone(&built.inputs.apps),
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

    /// Whether a diagnostic only says that this machine lacks what a default needs.
    fn is_expected(&self, diagnostic: &EdgeDiagnostic, redirects_to_https: bool) -> bool {
        diagnostic.shortage.is_some_and(|shortage| {
            self.templates.options().has_expected(shortage, redirects_to_https)
        })
    }

    /// Everything that is wrong with the apps, the files and HAProxy.
    fn diagnostics(&mut self, built: &Built, followed: &Followed) -> Vec<EdgeDiagnostic> {
        let Inputs { apps, options, .. } = &built.inputs;
        let mut diagnostics = built.diagnostics.clone();

        let disagreeing = apps.apps.iter().filter(|app| !app.variants.is_empty());
        let published = disagreeing.filter(|app| {
            is_for_router(app, options)
                || built.routed.routes.iter().any(|it| *it.app_name() == app.id)
        });
        diagnostics.extend(self.disagreements.update(published, Instant::now()));

        diagnostics.extend(self.templates.findings().into_iter().map(EdgeDiagnostic::from));
        if let Some(omissions) = &self.omissions {
            diagnostics.extend(omissions.diagnostics.iter().cloned());
            diagnostics.extend(explanation::closed_hosts(
                &built.routed.routes,
                options,
                &omissions.closed,
            ));
        }
        diagnostics.extend(self.inspection.diagnostics(&built.routed, options));

        // A deploy fails for a version that is too old, which the inspection reports too.
        if let Some(Failure { diagnostic, .. }) = &self.failure
            && !diagnostics.contains(diagnostic)
        {
            diagnostics.push(diagnostic.clone());
        }

        diagnostics.extend(followed.diagnostics.iter().cloned().map(EdgeDiagnostic::from));

        // Before its first configuration, HAProxy is not expected to run.
        if self.loaded.is_some()
            && let Some(detail) = &followed.error
        {
            let cause = "HAProxy does not run or respond";
            diagnostics.push(Finding::failure(cause, detail.clone()).into());
        }

        diagnostics.extend(self.files.diagnostic.clone().map(EdgeDiagnostic::from));
        diagnostics.extend(self.datacenters.diagnostics().into_iter().map(EdgeDiagnostic::from));
        diagnostics
    }

    /// Changes the servers and maps of the running HAProxy.
    async fn follow(&mut self, desired: &Arc<Configuration>) -> Followed {
        let Some(deploying) = &self.deploying else { return self.live.follow(desired).await };
        self.live.expect_another();

        // An app can get a task while HAProxy loads a file without its backend. If the old worker served that task, clients
        // would see the app return and then vanish again until the next reload.
        let loading = lock(&deploying.loading).clone();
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

        self.datacenters.permissions_changed();
        self.forget_index();
    }

    /// Builds the next view even if it has the index of the last.
    fn forget_index(&mut self) {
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

    /// The configuration for a view, with the last good templates if the newest cannot render it.
    async fn build_with_good_templates(&mut self, view: &Arc<View>) -> Result<Built, Finding> {
        let built = self.build(view).await?;
        let Some(fault) = built.template_fault.clone() else { return Ok(built) };

        self.templates.reject(&built.inputs.options, fault);
        self.build(view).await
    }

    /// The configuration for a view. It reuses as much of the last build as it can.
    async fn build(&mut self, view: &Arc<View>) -> Result<Built, Finding> {
        if let Some(LastBuild { index, built }) = &self.last_build
            && *index == view.index()
            && Arc::ptr_eq(&built.inputs.options, self.templates.options())
        {
            return Ok(built.clone());
        }

        let options = Arc::clone(self.templates.options());
        let fallback = self.templates.fallback();
        let memory = Arc::clone(&self.memory);
        let owners = Arc::new(self.block.ports.owners(view));
        let views = self.datacenters.views(view).await?;
        let before = self.last_build.as_ref().map(|last| last.built.clone());
        let build = move || {
            let mut inputs = Inputs { fallback, ..Inputs::read(&views, options, memory, owners)? };
            let updated = before.and_then(|before| inputs.update(&before));
            let built = updated.unwrap_or_else(|| inputs.build());
            Ok((inputs, built))
        };
        let failed = |detail: String| Finding::failure("configuration not rendered", detail);
        let (inputs, mut built) = tokio::task::spawn_blocking(build)
            .await
            .map_err(|error| failed(error.to_string()))?
            .map_err(|catalog::NotCached(interest)| {
                failed(format!("this agent does not hold {interest:?}"))
            })?;

        self.memory = Arc::clone(&inputs.memory);
        if built.template_fault.is_none() {
            *lock(&self.newest) = Some(inputs);
        }

        if let Some(LastBuild { built: before, .. }) = &self.last_build {
            if before.structure != built.structure {
                // A new structure need not wait because an earlier one has failed.
                self.process.changed();
                self.retry = Retry::new();
                self.check = Check::new();
            } else if before.configuration == built.configuration {
                built.configuration = Arc::clone(&before.configuration);
            }
        }

        self.last_build = Some(LastBuild { index: view.index(), built: built.clone() });
        Ok(built)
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

    /// After the agent's start, finds out what the running HAProxy lacks, as the last deploy of the earlier agent did.
    async fn adopt(&mut self, built: &Built) {
        if self.omissions.is_some() || self.deploying.is_some() {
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
        if is_new || (is_routed_anew && !self.memory.has_holders_of(&built.routed)) {
            Arc::make_mut(&mut self.memory).accept(&built.routed);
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
            routed: Arc::clone(&built.routed),
        });
        self.files.follow(&built.configuration, &self.memory);
    }

    fn start_deploy(&mut self, built: &Built, reason: String) {
        let mut selection = Selection::new(built.clone(), Arc::clone(&self.newest));
        selection.expired = self.vacancies.take_expired(Instant::now());
        let loading = Arc::clone(&selection.loading);

        let process = self.process.clone();
        let why = reason.clone();
        let loaded = self.loaded.as_ref().map(|loaded| &*loaded.configuration);
        let delay = deploy_delay(loaded, &built.configuration);
        let task = tokio::spawn(async move {
            if let Some(delay) = delay {
                sleep(delay).await;
            }
            process.deploy(selection, why).await
        });

        self.deploying = Some(Deploying {
            reason,
            options: Arc::clone(&built.inputs.options),
            structure: built.structure.clone(),
            loading,
            task: AbortOnDropHandle::new(task),
            result: None,
        });
    }

    /// Takes over the result of the deploy, if it has ended.
    fn finish_deploy(&mut self) {
        let is_done = |deploying: &mut Deploying| deploying.result.is_some();
        let Some(Deploying { reason, options, structure, result: Some(result), .. }) =
            self.deploying.take_if(is_done)
        else {
            return;
        };

        let error = match result {
            Ok((deployed, selection)) => return self.note_deployed(deployed, &selection, &reason),
            Err(error) => error,
        };
        self.block.metrics.reloaded(Reload::Failed);
        self.retry.postpone();

        let diagnostic = match error {
            DeployError::Template(fault) => {
                self.failure = None;
                return self.templates.reject(&options, fault);
            }
            DeployError::Established { app, finding } => EdgeDiagnostic::about(&app, finding),
            DeployError::Other(finding) => finding.into(),
        };
        self.failure = Some(Failure { structure, diagnostic });
    }

    fn note_deployed(&mut self, deployed: Deployed, selection: &Selection, reason: &str) {
        let elapsed_s = deployed.took.as_secs_f64();
        info!(sink = self.block.name, reason, elapsed_s, "HAProxy has loaded its file");

        let metrics = &self.block.metrics;
        metrics.reloaded(Reload::Done);
        metrics.applied(Way::Reload, deployed.took);
        if selection.has_refused() {
            metrics.rejected();
        }

        selection.remember(&mut self.memory);
        Arc::make_mut(&mut self.memory).accept(&selection.built.routed);
        self.templates.prove(&selection.built.inputs.options);
        self.reviews = Reviews::default();

        let configuration = Arc::new(deployed.configuration);
        // A reload that changes nothing must not be repeated at once.
        if self.loaded.as_ref().is_some_and(|loaded| loaded.configuration == configuration) {
            self.retry.postpone();
        } else {
            self.retry = Retry::new();
        }

        self.omissions = Some(deployed.omissions);
        self.failure = None;
        self.inspection.repeat();

        self.live.loaded(Arc::clone(&configuration));
        let structure = configuration.structure();
        let routed = Arc::clone(&selection.built.routed);
        self.loaded = Some(Loaded { configuration, structure, routed });
        self.last_build = None;
    }

    fn update_metrics(&self, followed: &Followed, began: Instant, servers: &[ServerState]) {
        let metrics = &self.block.metrics;
        let (succeeded, failed) = followed.commands;
        if succeeded + failed > 0 {
            metrics.ran_commands(succeeded, failed);
            metrics.applied(Way::Runtime, began.elapsed());
        }

        if let Some(LastBuild { built, .. }) = &self.last_build {
            metrics.set_excluded_apps(built.left_out.len());
            metrics.set_servers(|state| servers.iter().filter(|one| **one == state).count());
        }
    }

    /// The states of the servers of all backends.
    fn servers(&self, configuration: &Configuration) -> Vec<ServerState> {
        let Some(running) = self.live.running() else { return Vec::new() };
        let servers =
            configuration.backends().filter_map(|backend| running.backends.get(&backend.name));
        let state = |server: &Server| match server.mode {
            Mode::Ready if server.is_up => ServerState::Up,
            Mode::Ready => ServerState::Down,
            Mode::Draining => ServerState::Draining,
            Mode::Maintenance => ServerState::Maintenance,
        };
        servers.flat_map(|servers| servers.values().map(state)).collect()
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
            () = deployed(&mut self.deploying) => {}
            () = self.access.requested() => {}
            () = self.datacenters.changed() => self.forget_index(),
            () = at(self.block.ports.next_release().map(Instant::from)) => self.forget_index(),
            () = at(self.disagreements.next()) => {}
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
    }
}

/// How long a deploy waits before it begins; see [`REMOVAL_DELAY`].
fn deploy_delay(loaded: Option<&Configuration>, desired: &Configuration) -> Option<Duration> {
    only_loses_backends(loaded?, desired).then_some(REMOVAL_DELAY)
}

fn only_loses_backends(loaded: &Configuration, desired: &Configuration) -> bool {
    let loses_any = loaded.limited_to_backends_of(desired).is_some();
    let gains_any = desired.limited_to_backends_of(loaded).is_some();

    loses_any && !gains_any
}

/// Resolves at this time, or never.
async fn at(time: Option<Instant>) {
    match time {
        Some(time) => sleep_until(time).await,
        None => std::future::pending().await,
    }
}

/// Resolves when a deploy ends.
async fn deployed(deploying: &mut Option<Deploying>) {
    let Some(deploying) = deploying else { return std::future::pending().await };
    if deploying.result.is_none() {
        let result = (&mut deploying.task).await;
        deploying.result = Some(result.unwrap_or_else(|error| {
            Err(Finding::failure("HAProxy not updated", error.to_string()).into())
        }));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::configuration::{Backend, Section};

    fn with_backends(names: &str) -> Configuration {
        let sections = names.split_whitespace().map(|name| {
            let backend = Backend { name: name.to_owned(), ..Backend::default() };
            Arc::new(Section { backend: Some(backend), ..Section::default() })
        });
        Configuration { sections: sections.collect(), ..Configuration::default() }
    }

    #[test]
    fn a_reload_waits_only_if_it_removes_backends_and_adds_none() {
        for (loaded, desired, expected) in [
            (Some("web db"), "web", Some(REMOVAL_DELAY)),
            (Some("web"), "", Some(REMOVAL_DELAY)),
            (Some("web db"), "web cache", None),
            (Some("web"), "web db", None),
            (Some("web db"), "db web", None),
            (None, "", None),
        ] {
            let delay = deploy_delay(loaded.map(with_backends).as_ref(), &with_backends(desired));
            assert_eq!(delay, expected, "from {loaded:?} to {desired:?}");
        }
    }
}
