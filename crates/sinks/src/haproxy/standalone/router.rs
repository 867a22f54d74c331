//! From apps to a configuration that HAProxy accepts. What it rejects costs only the app or the port that has it.

use super::destination::{Destination, Outcome, Validation};
use super::dialects::{MAXCONN, Setup};
use super::{Reload, UpdateError};
use crate::haproxy::apps::listed;
use crate::haproxy::configuration::Configuration;
use crate::haproxy::process::bind_lines::{BindLine, Unusable, bind_lines};
use crate::haproxy::process::candidate::Candidate;
use crate::haproxy::process::certificates::BadCertificate;
use crate::haproxy::process::culprits::{self, Failure, Verdict};
use crate::haproxy::routes::Memory;
use crate::haproxy::settings::LIMIT_TOO_LOW;
use crate::haproxy::sink::build::{Built, Inputs};
use crate::haproxy::templates::Templates;
use model::Text;
use seams::{BalancedApp, Complaint};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// Keeps one configuration file up to date.
#[derive(Debug)]
pub struct Router {
    setup: Setup,
    destination: Destination,
    /// The last good definition of each app, and those that HAProxy has rejected.
    memory: Arc<Memory>,
    /// What is wrong with the apps of the last update.
    complaints: Vec<Complaint>,
}

/// The search for a configuration that HAProxy accepts.
struct Search<'d> {
    destination: &'d Destination,
    inputs: Inputs,
    first: Built,
    has_default_head: bool,
    /// The certificates that HAProxy has rejected.
    certificates: BTreeMap<String, BadCertificate>,
    /// The last configuration that was tried.
    built: Built,
    candidate: Candidate,
}

impl Router {
    /// A router that has written nothing yet.
    pub fn new(setup: Setup, destination: Destination) -> Router {
        Router { setup, destination, memory: Arc::default(), complaints: Vec::new() }
    }

    /// The text for these apps, without validation; `None` if the files are up to date. Changes no file.
    pub fn preview(&mut self, apps: &[BalancedApp]) -> Result<Option<String>, UpdateError> {
        let (inputs, first, has_default_head) = self.build(apps)?;
        let search = Search::new(&self.destination, inputs, first, has_default_head);
        self.complaints = search.complaints();
        let files = search.candidate.files;
        Ok((!self.destination.has(&files)).then_some(files.text))
    }

    /// Writes the configuration for these apps and reloads HAProxy, unless nothing has changed.
    pub fn update(&mut self, apps: &[BalancedApp]) -> Result<Outcome, UpdateError> {
        let (inputs, first, has_default_head) = self.build(apps)?;
        let mut search = Search::new(&self.destination, inputs, first, has_default_head);
        let refused = search.run();
        let mut memory = Memory::clone(&search.inputs.memory);
        if let Ok(refused) = &refused
            && !refused.is_empty()
        {
            for (app, reason) in refused {
                memory.refuse(&search.first.routed, app, &format!("HAProxy refuses it: {reason}"));
            }
            // The same configuration, with HAProxy's reasons in the complaints.
            search.built =
                Inputs { memory: Arc::new(memory.clone()), ..search.inputs.clone() }.build();
        }
        if refused.is_err() {
            search.built = search.first.clone();
        }
        self.complaints = search.complaints();
        refused?;
        let Search { built, candidate, .. } = search;
        let outcome = self.destination.install(&candidate.files)?;
        memory.accept(&built.routed);
        self.memory = Arc::new(memory);
        Ok(outcome)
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
    pub fn complaints(&self) -> &[Complaint] {
        &self.complaints
    }

    fn build(&self, apps: &[BalancedApp]) -> Result<(Inputs, Built, bool), UpdateError> {
        let (options, has_default_head) = self.setup.options(&self.destination.config);
        let (_, wrong) = Templates::of(&options);
        if !wrong.is_empty() {
            let details: Vec<String> = wrong.into_iter().map(|wrong| wrong.detail).collect();
            return Err(UpdateError::Template(details.join("; ")));
        }
        let mut inputs = Inputs {
            apps: Arc::new(listed::apps(apps, self.setup.health_check)),
            options: Arc::new(options),
            memory: Arc::clone(&self.memory),
        };
        let built = inputs.build();
        Ok((inputs, built, has_default_head))
    }
}

impl<'d> Search<'d> {
    fn new(
        destination: &'d Destination,
        inputs: Inputs,
        first: Built,
        has_default_head: bool,
    ) -> Search<'d> {
        let mut search = Search {
            destination,
            inputs,
            built: first.clone(),
            first,
            has_default_head,
            certificates: BTreeMap::new(),
            candidate: Candidate::default(),
        };
        search.write();
        search
    }

    /// Makes the files of the last configuration.
    fn write(&mut self) {
        let mut configuration = Configuration::clone(&self.built.configuration);
        let maxconn = configuration.maxconn;
        if self.has_default_head && maxconn != MAXCONN {
            let head = &mut Arc::make_mut(&mut configuration.sections[0]).text;
            *head = head.replacen(&format!("maxconn {MAXCONN}"), &format!("maxconn {maxconn}"), 1);
        }
        let unusable = Unusable { certificates: self.certificates.clone(), ..Unusable::default() };
        self.candidate = Candidate::new(configuration, |_| unusable);
    }

    /// Returns the apps that HAProxy rejects, with its reasons. Then the candidate is one that it accepts.
    fn run(&mut self) -> Result<BTreeMap<Text, String>, UpdateError> {
        if self.destination.validation == Validation::Whole {
            return self.destination.accept(&self.candidate.files).map(|()| BTreeMap::new());
        }
        let mut is_first = true;
        let found = culprits::find(&mut |without| {
            let verdict = self.validate(without)?;
            if std::mem::take(&mut is_first) && verdict.is_err() {
                self.destination.keep_rejected(&self.candidate.files);
            }
            Ok(verdict)
        });
        found.map_err(|failure| match failure {
            Failure::Shared(why) => UpdateError::Invalid(format!("HAProxy rejects it: {why}")),
            Failure::Other(why) => UpdateError::Invalid(why),
        })
    }

    /// HAProxy's verdict on the configuration without the newest definitions of these apps.
    fn validate(&mut self, without: &BTreeSet<Text>) -> Result<Verdict, String> {
        if !without.is_empty() {
            let mut inputs = self.inputs.clone();
            let memory = Arc::make_mut(&mut inputs.memory);
            without
                .iter()
                .for_each(|app| memory.refuse(&self.first.routed, app, "it is suspected"));
            self.built = inputs.build();
            self.write();
        }
        loop {
            let Err(rejection) = self.destination.validate(&self.candidate.files)? else {
                return Ok(Ok(()));
            };
            // A port that HAProxy has opened is not closed because its certificate is being replaced.
            let present = bind_lines(&self.destination.text().unwrap_or_default());
            let used: BTreeSet<&str> = present.iter().flat_map(BindLine::certificates).collect();
            let known = self.certificates.len();
            for path in self.candidate.certificates.iter().filter(|it| !used.contains(it.as_str()))
            {
                let bad = rejection.message_with(path).map(|why| BadCertificate::new(path, why));
                self.certificates.extend(bad.map(|bad| (path.clone(), bad)));
            }
            if self.certificates.len() == known {
                return Ok(Err(self.candidate.fault(&rejection)));
            }
            self.write();
        }
    }

    fn complaints(&self) -> Vec<Complaint> {
        // No one has chosen the default of `maxconn`.
        let of_apps = self.built.complaints.iter().filter(|it| it.cause != LIMIT_TOO_LOW);
        of_apps.cloned().chain(self.candidate.complaints()).collect()
    }
}
