//! The deploy that runs in the background: its start, and what its result changes.

use super::{Edge, Loaded};
use crate::configuration::Configuration;
use crate::process::{DeployError, Deployed};
use crate::refusals::{Loading, Selection};
use crate::settings::Options;
use crate::sink::build::Built;
use crate::sink::reviews::Reviews;
use crate::sink::timers::Retry;
use marathon_lb::EdgeDiagnostic;
use rutter_core::Finding;
use sinks::{Reload, Way};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, sleep};
use tokio_util::task::AbortOnDropHandle;
use tracing::info;

/// How long a reload waits if it would remove a backend and add none.
///
/// A backend is often missing only for a moment, for example while an app is deleted and created again. While the backend
/// exists, its new tasks are served at once; otherwise they must wait for a second reload.
const REMOVAL_DELAY: Duration = Duration::from_millis(500);

/// A deploy that has failed.
pub(super) struct Failure {
    /// The [`Configuration::structure`] with which it began.
    pub structure: String,
    pub diagnostic: EdgeDiagnostic,
}

/// A deploy in the background.
pub(super) struct Deploying {
    reason: String,
    /// The options and the structure with which it began.
    options: Arc<Options>,
    structure: String,
    pub loading: Loading,
    /// Whether the sink's permissions have changed since it began.
    pub has_outdated_permissions: bool,
    task: AbortOnDropHandle<Result<(Deployed, Selection), DeployError>>,
    /// Set when the task has ended, and handled by the next [`Edge::apply`].
    result: Option<Result<(Deployed, Selection), DeployError>>,
}

impl Edge {
    pub(super) fn start_deploy(&mut self, built: &Built, reason: String, is_silent: bool) {
        let mut selection = Selection::new(built.clone(), Arc::clone(&self.newest));

        // A HAProxy that tells its identity but fails in other commands gets its reload at the second attempt.
        selection.only_revives = is_silent && !self.was_needless && self.owed_reload().is_none();
        self.forced = None;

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
            has_outdated_permissions: false,
            task: AbortOnDropHandle::new(task),
            result: None,
        });
    }

    /// Takes over the result of the deploy, if it has ended.
    pub(super) fn finish_deploy(&mut self) {
        let is_done = |deploying: &mut Deploying| deploying.result.is_some();
        let Some(Deploying {
            reason,
            options,
            structure,
            has_outdated_permissions,
            result: Some(result),
            ..
        }) = self.deploying.take_if(is_done)
        else {
            return;
        };

        self.was_needless = matches!(result, Err(DeployError::Needless));
        let diagnostic = match result {
            Ok((deployed, selection)) => {
                self.note_deployed(deployed, &selection, &reason);

                // It may have loaded services that the token can no longer read.
                if has_outdated_permissions {
                    Arc::make_mut(&mut self.memory).forget_all_vacancies();
                }
                return;
            }
            Err(DeployError::Needless) => return,
            Err(DeployError::Template(fault)) => {
                self.templates.reject(&options, fault);
                None
            }
            Err(DeployError::Established { app, finding }) => {
                Some(EdgeDiagnostic::about(&app, finding))
            }
            Err(DeployError::Other(finding)) => Some(finding.into()),
        };

        self.block.metrics.reloaded(Reload::Failed);
        self.retry.postpone();
        self.failure = diagnostic.map(|diagnostic| Failure { structure, diagnostic });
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
        if self
            .loaded
            .as_ref()
            .is_some_and(|loaded| loaded.configuration.has_content_of(&configuration))
        {
            self.retry.postpone();
        } else {
            self.retry = Retry::new();
        }

        self.omissions = Some(deployed.omissions);
        self.failure = None;
        self.inspection.repeat();

        self.live.loaded(Arc::clone(&configuration));
        let structure = configuration.structure();
        self.loaded = Some(Loaded { configuration, structure, built: selection.built.clone() });
        self.last_build = None;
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

/// Resolves when a deploy ends.
pub(super) async fn deployed(deploying: &mut Option<Deploying>) {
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
