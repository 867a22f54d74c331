//! From apps to a configuration that HAProxy accepts. What it rejects costs only the app or the port that has it.

use super::dialects;
use super::handover::{self, Channel};
use super::installation::Installation;
use crate::configuration::Configuration;
use crate::process::candidate::Candidate;
use crate::refusals::{self, Selection};
use crate::settings::Options;
use crate::sink::build::{Built, Inputs};
use marathon_lb::Shortage;
use marathon_lb::apps::listed;
use marathon_lb::commands::{self, Destination, Outcome, Reload, Setup, UpdateError};
use marathon_lb::routes::Memory;
use marathon_lb::templates::faults::{self, TemplateFault};
use rutter_core::{BalancedApp, Finding};
use std::sync::Arc;
use std::time::Instant;

/// Keeps one configuration file up to date.
#[derive(Debug)]
pub struct Router {
    setup: Setup,
    installation: Installation,
    /// The last good definition of each app, and those that HAProxy has rejected.
    memory: Arc<Memory>,
    /// What is wrong with the apps of the last update.
    diagnostics: Vec<Finding>,
    last: Option<Installed>,
    /// The options of the last update that has succeeded.
    proven: Option<Arc<Options>>,
    /// The configuration whose servers the running worker has.
    running: Option<Arc<Configuration>>,
}

/// The last update, whose verdicts are reviewed.
#[derive(Debug)]
struct Installed {
    built: Built,
    review: Instant,
}

impl Router {
    pub fn new(setup: Setup, destination: Destination) -> Router {
        Router {
            setup: Setup { hands_over: setup.hands_over && handover::is_supported(), ..setup },
            installation: Installation::new(destination),
            memory: Arc::default(),
            diagnostics: Vec::new(),
            last: None,
            proven: None,
            running: None,
        }
    }

    fn hand_over(&mut self, new: &Arc<Configuration>) {
        self.find_channel();
        let Installation { destination, channel, owes_reload, .. } = &mut self.installation;

        if let Some(channel) = channel
            && let Some(old) = &self.running
            && channel.hand_over(&destination.config, old, new)
        {
            *owes_reload = true;
            self.running = Some(Arc::clone(new));
        }
    }

    /// Returns whether the channel was found just now. It is kept while HAProxy is down, so that the file stays the same.
    fn find_channel(&mut self) -> bool {
        let Installation { destination, channel, .. } = &mut self.installation;
        if !self.setup.hands_over || channel.is_some() || destination.reload == Reload::None {
            return false;
        }

        *channel = Channel::find(&destination.config, &destination.reload);
        channel.is_some()
    }

    fn build(&mut self, apps: &[BalancedApp]) -> Result<Built, UpdateError> {
        let config = &self.installation.destination.config;
        let (options, has_default_head) = dialects::options(&self.setup, config);

        let wrong = faults::unparsable(&options.router);
        if !wrong.is_empty() {
            let details: Vec<String> = wrong.values().map(TemplateFault::to_string).collect();
            return Err(UpdateError::Template(details.join("; ")));
        }

        let built_in = || Arc::new(dialects::built_in_options(&self.setup, config));
        let fallback = self.proven.clone().unwrap_or_else(built_in);
        let mut inputs = Inputs {
            index: model::Index(0),
            stored: Arc::default(),
            owners: Arc::default(),
            apps: Arc::new(listed::apps(apps, options.router.health_check)),
            fallback: (fallback.router.templates != options.router.templates).then_some(fallback),
            options: Arc::new(options),
            memory: Arc::clone(&self.memory),
        };

        self.installation.has_default_head = has_default_head;
        let built = inputs.build();
        match &built.template_fault {
            Some(fault) => Err(UpdateError::Template(fault.to_string())),
            None => Ok(built),
        }
    }
}

impl commands::Router for Router {
    fn preview(&mut self, apps: &[BalancedApp]) -> Result<Option<String>, UpdateError> {
        let built = self.build(apps)?;
        let candidate = self.installation.preview(Configuration::clone(&built.configuration));

        self.diagnostics = diagnostics(&built, &candidate);
        Ok((!self.installation.has(&candidate.files)).then_some(candidate.files.text))
    }

    fn update(&mut self, apps: &[BalancedApp]) -> Result<Outcome, UpdateError> {
        let built = self.build(apps)?;
        self.hand_over(&built.configuration);

        let mut selection = Selection::new(built, Arc::default());
        if self.proven.is_none() {
            selection.present = self.installation.text();
        }
        let outcome = self.installation.deploy(&mut selection);

        let built = selection.built;
        self.diagnostics = diagnostics(&built, &self.installation.last);
        let unchanged = self.last.take().filter(|last| last.built.structure == built.structure);
        let outcome = outcome?;

        self.running = Some(Arc::clone(&built.configuration));
        self.proven = Some(Arc::clone(&built.inputs.options));
        self.memory = Arc::clone(&built.inputs.memory);
        Arc::make_mut(&mut self.memory).accept(&built.routed);

        let review = unchanged.map_or_else(Instant::now, |last| last.review);
        self.last = Some(Installed { built, review });
        Ok(outcome)
    }

    fn review(&mut self) -> bool {
        // HAProxy has started since the last update, and must be prepared before the first deployment.
        if self.find_channel() {
            return true;
        }
        let Some(last) = self.last.as_mut().filter(|it| it.review <= Instant::now()) else {
            return false;
        };

        let (cleared, due) = refusals::review(&last.built, &mut |it| self.installation.accepts(it));
        last.review = due;
        Arc::make_mut(&mut self.memory).forget_refusals_of(&cleared);

        let mut rejected = self.installation.last.unusable.certificates.iter();
        !cleared.is_empty() || rejected.any(|(path, bad)| bad.has_changed(path))
    }

    fn forget_refusals(&mut self) {
        Arc::make_mut(&mut self.memory).forget_refusals();
    }

    fn reload(&mut self) -> Result<Outcome, UpdateError> {
        self.installation.reload_present()
    }

    fn supervise(&mut self) -> Result<bool, UpdateError> {
        let Destination { config, reload, .. } = &self.installation.destination;
        let has_ended = *reload == Reload::Own
            && config.exists()
            && super::reload::processes(config).is_empty();

        if has_ended {
            self.reload()?;
        }
        Ok(has_ended)
    }

    fn diagnostics(&self) -> &[Finding] {
        &self.diagnostics
    }
}

/// What is wrong with apps and ports. No one has chosen the default of `maxconn`.
fn diagnostics(built: &Built, candidate: &Candidate) -> Vec<Finding> {
    let of_apps = built.diagnostics.iter().filter(|it| it.shortage != Some(Shortage::OpenFiles));
    of_apps.cloned().chain(candidate.diagnostics()).map(Finding::from).collect()
}
