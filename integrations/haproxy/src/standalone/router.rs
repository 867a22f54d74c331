//! From apps to a configuration that HAProxy accepts. What it rejects costs only the app or the port that has it.

use super::attempts::Attempts;
use super::destination::{Destination, Outcome};
use super::dialects::Setup;
use super::handover::{self, Channel};
use super::{Reload, UpdateError};
use crate::apps::listed;
use crate::configuration::Configuration;
use crate::process::bind_lines::Unusable;
use crate::process::candidate::Candidate;
use crate::refusals::{self, Selection};
use crate::routes::Memory;
use crate::settings::{Options, Shortage};
use crate::sink::build::{Built, Inputs};
use crate::templates::faults::{self, TemplateFault};
use rutter_core::{BalancedApp, Finding};
use std::sync::Arc;
use std::time::Instant;

/// Keeps one configuration file up to date.
#[derive(Debug)]
pub struct Router {
    setup: Setup,
    destination: Destination,
    /// The last good definition of each app, and those that HAProxy has rejected.
    memory: Arc<Memory>,
    /// What is wrong with the apps of the last update.
    diagnostics: Vec<Finding>,
    last: Option<Installed>,
    /// The options of the last update that has succeeded.
    proven: Option<Arc<Options>>,
    /// Whether the running worker gets new servers before each reload.
    hands_over: bool,
    /// The configuration whose servers the running worker has.
    running: Option<Arc<Configuration>>,
}

/// The last update, whose verdicts are reviewed.
#[derive(Debug)]
struct Installed {
    built: Built,
    has_default_head: bool,
    unusable: Unusable,
    review: Instant,
}

impl Router {
    /// A router that has written nothing yet.
    pub fn new(setup: Setup, destination: Destination) -> Router {
        Router {
            setup,
            destination,
            memory: Arc::default(),
            diagnostics: Vec::new(),
            last: None,
            proven: None,
            hands_over: false,
            running: None,
        }
    }

    /// Makes a router that keeps running give HAProxy's worker the new servers before each reload, where that is possible.
    pub fn with_handover(self) -> Router {
        Router { hands_over: handover::is_supported(), ..self }
    }

    /// The text for these apps, without validation; `None` if the files are up to date. Changes no file.
    pub fn preview(&mut self, apps: &[BalancedApp]) -> Result<Option<String>, UpdateError> {
        let (built, has_default_head) = self.build(apps)?;
        let mut attempts = Attempts::new(&mut self.destination, has_default_head);
        attempts.write(Configuration::clone(&built.configuration));
        self.diagnostics = diagnostics(&built, &attempts.last);
        let files = attempts.last.files;
        Ok((!self.destination.has(&files)).then_some(files.text))
    }

    /// Writes the configuration for these apps and reloads HAProxy, unless nothing has changed.
    pub fn update(&mut self, apps: &[BalancedApp]) -> Result<Outcome, UpdateError> {
        let (built, has_default_head) = self.build(apps)?;
        self.hand_over(&built.configuration);

        let mut selection = Selection::new(built, Arc::default());
        if self.proven.is_none() {
            selection.present = self.destination.text();
        }

        let mut attempts = Attempts::new(&mut self.destination, has_default_head);
        let outcome = attempts.deploy(&mut selection);
        let built = selection.built;
        self.diagnostics = diagnostics(&built, &attempts.last);
        let unchanged = self.last.take().filter(|last| last.built.structure == built.structure);
        let outcome = outcome?;

        self.running = Some(Arc::clone(&built.configuration));
        self.proven = Some(Arc::clone(&built.inputs.options));
        self.memory = Arc::clone(&built.inputs.memory);
        Arc::make_mut(&mut self.memory).accept(&built.routed);
        let review = unchanged.map_or_else(Instant::now, |last| last.review);
        self.last =
            Some(Installed { built, has_default_head, unusable: attempts.last.unusable, review });
        Ok(outcome)
    }

    fn hand_over(&mut self, new: &Arc<Configuration>) {
        self.find_channel();

        let Destination { config, channel, owes_reload, .. } = &mut self.destination;
        if let Some(channel) = channel
            && let Some(old) = &self.running
            && channel.hand_over(config, old, new)
        {
            *owes_reload = true;
            self.running = Some(Arc::clone(new));
        }
    }

    /// Returns whether the channel was found just now. It is kept while HAProxy is down, so that the file stays the same.
    fn find_channel(&mut self) -> bool {
        let Destination { config, channel, reload, .. } = &mut self.destination;
        if !self.hands_over || channel.is_some() || *reload == Reload::None {
            return false;
        }

        *channel = Channel::find(config, reload);
        channel.is_some()
    }

    /// Tries again what the last update left out, if it is time. Returns whether another update is useful.
    pub fn review(&mut self) -> bool {
        // HAProxy has started since the last update, and must be prepared before the first deployment.
        if self.find_channel() {
            return true;
        }

        let Some(last) = self.last.as_mut().filter(|it| it.review <= Instant::now()) else {
            return false;
        };
        let mut attempts = Attempts::new(&mut self.destination, last.has_default_head);
        let (cleared, due) = refusals::review(&last.built, &mut |it| attempts.accepts(it));
        last.review = due;
        Arc::make_mut(&mut self.memory).forget_refusals_of(&cleared);
        !cleared.is_empty()
            || last.unusable.certificates.iter().any(|(path, bad)| bad.has_changed(path))
    }

    /// Gives the apps that HAProxy has rejected another chance at the next update.
    pub fn forget_refusals(&mut self) {
        Arc::make_mut(&mut self.memory).forget_refusals();
    }

    /// Validates the file as it is and reloads HAProxy, for example because a certificate has changed.
    pub fn reload(&mut self) -> Result<Outcome, UpdateError> {
        self.destination.reload_present()
    }

    /// Starts HAProxy again if it is this process's task to run it, and it has ended. Returns whether it had.
    pub fn supervise(&mut self) -> Result<bool, UpdateError> {
        let Destination { config, reload, .. } = &self.destination;
        let has_ended =
            matches!(reload, Reload::Own) && config.exists() && super::processes(config).is_empty();
        if has_ended {
            self.reload()?;
        }
        Ok(has_ended)
    }

    /// What is wrong with the apps of the last update or preview.
    pub fn diagnostics(&self) -> &[Finding] {
        &self.diagnostics
    }

    fn build(&self, apps: &[BalancedApp]) -> Result<(Built, bool), UpdateError> {
        let (options, has_default_head) = self.setup.options(&self.destination.config);
        let wrong = faults::unparsable(&options);
        if !wrong.is_empty() {
            let details: Vec<String> = wrong.values().map(TemplateFault::to_string).collect();
            return Err(UpdateError::Template(details.join("; ")));
        }

        let built_in = || Arc::new(self.setup.built_in_options(&self.destination.config));
        let fallback = self.proven.clone().unwrap_or_else(built_in);
        let mut inputs = Inputs {
            stored: Arc::default(),
            owners: Arc::default(),
            apps: Arc::new(listed::apps(apps, self.setup.flags.health_check)),
            fallback: (fallback.templates != options.templates).then_some(fallback),
            options: Arc::new(options),
            memory: Arc::clone(&self.memory),
        };

        let built = inputs.build();
        match &built.template_fault {
            Some(fault) => Err(UpdateError::Template(fault.to_string())),
            None => Ok((built, has_default_head)),
        }
    }
}

/// What is wrong with apps and ports. No one has chosen the default of `maxconn`.
fn diagnostics(built: &Built, candidate: &Candidate) -> Vec<Finding> {
    let of_apps = built.diagnostics.iter().filter(|it| it.shortage != Some(Shortage::OpenFiles));
    of_apps.cloned().chain(candidate.diagnostics()).map(Finding::from).collect()
}
