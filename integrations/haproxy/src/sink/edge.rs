//! One HAProxy: what is done with each view, and when it must be reloaded.
//!
//! Servers and maps change at once, through the runtime API. Any other change needs a deploy, which writes the file and
//! reloads HAProxy. A deploy runs in the background, so that servers keep following the catalog meanwhile.

use super::Block;
use super::access::{Access, Requests, Snapshot};
use super::build::{Built, Inputs};
use super::file::{self, Files};
use super::reason;
use super::reviews::Reviews;
use super::timers::{Check, Retry};
use crate::apps::datacenters::Datacenters;
use crate::configuration::Configuration;
use crate::diagnostic::EdgeDiagnostic;
use crate::process::{Deployed, Process};
use crate::refusals::{Loading, Newest, Selection};
use crate::routes::{Memory, Routed};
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
/// An app often lacks tasks only for a moment, for example when Mesos reports the end of the old ones before Marathon
/// reports the new ones. While the backend exists they are served at once; otherwise they must wait for a second reload.
const REMOVAL_DELAY: Duration = Duration::from_millis(500);

/// A HAProxy and the configuration that it should have.
pub struct Edge {
    block: Block,
    process: Process,
    options: Arc<Options>,
    /// The templates that could not be read with the options.
    unread_templates: Vec<Finding>,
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
    /// What the last deploy had to leave out, or why it has failed.
    deploy_diagnostics: Vec<EdgeDiagnostic>,
    retry: Retry,
    check: Check,
    /// Why a reload is needed although nothing has changed.
    forced: Option<String>,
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

/// A deploy in the background.
struct Deploying {
    reason: String,
    loading: Loading,
    task: AbortOnDropHandle<Result<(Deployed, Selection), Finding>>,
    /// Set when the task has ended, and handled by the next [`Edge::apply`].
    result: Option<Result<(Deployed, Selection), Finding>>,
}

impl Edge {
    /// Does nothing outside before the first view.
    pub fn new(block: Block, process: Process, access: Arc<Access>) -> Edge {
        let (options, unread_templates) = block.options(&process);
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
            deploy_diagnostics: Vec::new(),
            retry: Retry::new(),
            check: Check::new(),
            forced: None,
            block,
            process,
            options: Arc::new(options),
            unread_templates,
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

        let built = match self.build(view).await {
            Ok(built) => built,
            Err(diagnostic) => {
                return Applied { is_complete: false, diagnostics: vec![diagnostic] };
            }
        };

        let followed = self.follow(&built.configuration).await;
        let servers = self.servers(&built.configuration);
        self.update_metrics(&followed, began, &servers);

        let reason = self.reload_reason(&built, &followed);
        if reason.is_none() {
            self.note_loaded(&built);
        }
        if let Some(reason) = reason.clone().or_else(|| self.forced.clone())
            && self.deploying.is_none()
            && (self.forced.is_some() || self.retry.is_due())
        {
            self.forced = None;
            self.start_deploy(&built, reason);
        }

        let mut diagnostics = self.diagnostics(&built, &followed);
        let is_complete = reason.is_none() && followed.is_done;
        self.access.publish(Snapshot {
            process: self.process.clone(),
            options: Arc::clone(&self.options),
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
            is_complete,
        });

        // The snapshot keeps all diagnostics, but the result has only those on which an operator must act.
        let redirects = built.routed.routes.iter().any(|route| route.redirects_to_https);
        diagnostics.retain(|diagnostic| !self.is_expected(diagnostic, redirects));
        Applied { is_complete, diagnostics: diagnostics.into_iter().map(Finding::from).collect() }
    }

    /// Whether a diagnostic only says that this machine lacks what a default needs.
    fn is_expected(&self, diagnostic: &EdgeDiagnostic, redirects_to_https: bool) -> bool {
        diagnostic
            .shortage
            .is_some_and(|shortage| self.options.has_expected(shortage, redirects_to_https))
    }

    /// Everything that is wrong with the apps, the files and HAProxy.
    fn diagnostics(&self, built: &Built, followed: &Followed) -> Vec<EdgeDiagnostic> {
        let mut diagnostics = built.diagnostics.clone();
        diagnostics.extend(self.unread_templates.iter().cloned().map(EdgeDiagnostic::from));
        diagnostics.extend(self.deploy_diagnostics.iter().cloned());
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
        let Requests { read_again, reload } = self.access.take_requests();
        if read_again || reload {
            let (options, unread) = self.block.options(&self.process);
            self.options = Arc::new(options);
            self.unread_templates = unread;
            self.try_refused_again();
        }
        if reload {
            self.forced = Some("an operator has requested it".to_owned());
        }
    }

    /// The sink may read other rows now.
    pub fn permissions_changed(&mut self) {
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
    }

    /// The configuration for a view. It reuses as much of the last build as it can.
    async fn build(&mut self, view: &Arc<View>) -> Result<Built, Finding> {
        if let Some(LastBuild { index, built }) = &self.last_build
            && *index == view.index()
        {
            return Ok(built.clone());
        }

        let options = Arc::clone(&self.options);
        let memory = Arc::clone(&self.memory);
        let owners = Arc::new(self.block.ports.owners(view));
        let views = self.datacenters.views(view).await?;
        let before = self.last_build.as_ref().map(|last| last.built.clone());
        let build = move || {
            let mut inputs = Inputs::read(&views, options, memory, owners)?;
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
        *lock(&self.newest) = Some(inputs);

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
        followed.reload.clone()
    }

    /// Notes that HAProxy has this structure, and the same servers as far as possible.
    fn note_loaded(&mut self, built: &Built) {
        let is_new = self.loaded.as_ref().is_none_or(|loaded| loaded.structure != built.structure);
        let is_routed_anew = self.compared.as_ptr() != Arc::as_ptr(&built.routed);
        if is_new || (is_routed_anew && !self.memory.has_holders_of(&built.routed)) {
            Arc::make_mut(&mut self.memory).accept(&built.routed);
        }

        self.compared = Arc::downgrade(&built.routed);
        self.loaded = Some(Loaded {
            configuration: Arc::clone(&built.configuration),
            structure: built.structure.clone(),
            routed: Arc::clone(&built.routed),
        });
        self.files.follow(&built.configuration, &self.memory);
    }

    fn start_deploy(&mut self, built: &Built, reason: String) {
        let selection = Selection::new(built.clone(), Arc::clone(&self.newest));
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
        let task = AbortOnDropHandle::new(task);
        self.deploying = Some(Deploying { reason, loading, task, result: None });
    }

    /// Takes over the result of the deploy, if it has ended.
    fn finish_deploy(&mut self) {
        let is_done = |deploying: &mut Deploying| deploying.result.is_some();
        let Some(Deploying { reason, result: Some(result), .. }) = self.deploying.take_if(is_done)
        else {
            return;
        };

        let metrics = &self.block.metrics;
        match result {
            Ok((deployed, selection)) => {
                let elapsed_s = deployed.took.as_secs_f64();
                info!(sink = self.options.name, reason, elapsed_s, "HAProxy has loaded its file");
                metrics.reloaded(Reload::Done);
                metrics.applied(Way::Reload, deployed.took);
                if selection.has_refused() {
                    metrics.rejected();
                }

                selection.remember(&mut self.memory);
                Arc::make_mut(&mut self.memory).accept(&selection.built.routed);
                self.reviews = Reviews::default();

                let configuration = Arc::new(deployed.configuration);
                // A reload that changes nothing must not be repeated at once.
                if self.loaded.as_ref().is_some_and(|loaded| loaded.configuration == configuration)
                {
                    self.retry.postpone();
                } else {
                    self.retry = Retry::new();
                }

                self.deploy_diagnostics = deployed.diagnostics;
                self.live.loaded(Arc::clone(&configuration));
                let structure = configuration.structure();
                let routed = Arc::clone(&selection.built.routed);
                self.loaded = Some(Loaded { configuration, structure, routed });
                self.last_build = None;
            }
            Err(diagnostic) => {
                metrics.reloaded(Reload::Failed);
                self.deploy_diagnostics = vec![diagnostic.into()];
                self.retry.postpone();
            }
        }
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
            () = released(self.block.ports.next_release()) => self.forget_index(),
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

/// Resolves when a stopped instance loses its port, if any is retained.
async fn released(at: Option<std::time::Instant>) {
    match at {
        Some(at) => sleep_until(at.into()).await,
        None => std::future::pending().await,
    }
}

/// Resolves when a deploy ends.
async fn deployed(deploying: &mut Option<Deploying>) {
    let Some(deploying) = deploying else { return std::future::pending().await };
    if deploying.result.is_none() {
        let result = (&mut deploying.task).await;
        deploying.result = Some(result.unwrap_or_else(|error| {
            Err(Finding::failure("HAProxy not updated", error.to_string()))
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
