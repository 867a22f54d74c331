//! Installs a configuration without the apps and the ports that HAProxy rejects.

use super::dialects::MAXCONN;
use super::handover::{self, Channel};
use super::{Destination, Outcome, Reload, UpdateError, Validation, destination};
use crate::configuration::Configuration;
use crate::process::bind_lines::{BindLine, Unusable, bind_lines};
use crate::process::candidate::Candidate;
use crate::process::certificates::BadCertificate;
use crate::process::culprits::{IsolationFailure, Sites, Subject, Verdict};
use crate::process::running;
use crate::process::trial::Trials;
use crate::renaming::Naming;
use crate::templates::quote;
use crate::version::Version;
use std::collections::BTreeSet;
use std::sync::Arc;

/// The attempts of one update.
pub struct Attempts<'d> {
    destination: &'d mut Destination,
    /// Whether the head is the built-in one, whose `maxconn` must fit the limit of open files.
    has_default_head: bool,
    naming: Naming,
    /// The last configuration that was tried. The certificates that HAProxy has rejected stay out of later ones.
    pub last: Candidate,
}

impl<'d> Attempts<'d> {
    pub fn new(destination: &'d mut Destination, has_default_head: bool) -> Attempts<'d> {
        let version = destination::program().ok().and_then(|program| Version::of_program(&program));

        Attempts {
            destination,
            has_default_head,
            naming: Naming::of(version),
            last: Candidate::default(),
        }
    }

    /// Installs the newest configuration that works.
    pub fn deploy(&mut self, subject: &mut dyn Subject) -> Result<Outcome, UpdateError> {
        if self.destination.validation != Validation::ByApp {
            self.write(subject.newest());
            self.destination.accept(&self.last.files)?;
            return self.destination.install(&self.last.files);
        }
        self.isolate(subject, self.trials())?;
        let installed = self.destination.install(&self.last.files);
        if !matches!(installed, Err(UpdateError::Restored(_) | UpdateError::NotReloaded(_))) {
            return installed;
        }
        let failed = self.last.files.clone();
        if self.isolate(subject, Trials::All).is_err() || self.last.files == failed {
            return installed;
        }
        self.destination
            .install(&self.last.files)
            .inspect(|_| self.destination.trials = Trials::All)
    }

    /// Whether HAProxy would load a configuration.
    pub fn accepts(&mut self, configuration: Configuration) -> bool {
        self.run(configuration, self.trials()) == Ok(Ok(()))
    }

    fn trials(&self) -> Trials {
        let Destination { trials, config, reload, .. } = &*self.destination;
        trials.beside(running::find(config).as_ref(), *reload == Reload::Own)
    }

    fn isolate(&mut self, subject: &mut dyn Subject, trials: Trials) -> Result<(), UpdateError> {
        let mut is_first = true;
        let done = trials.isolate(subject, Sites::Served, &mut |configuration, trials| {
            let verdict = self.run(configuration, trials)?;
            if std::mem::take(&mut is_first) && verdict.is_err() {
                self.destination.keep_rejected(&self.last.files);
            }
            Ok(verdict)
        });
        done.map_err(|failure| match failure {
            IsolationFailure::Shared(why) => {
                UpdateError::Invalid(format!("HAProxy rejects it: {why}"))
            }
            IsolationFailure::Template(fault) => UpdateError::Template(fault.to_string()),
            IsolationFailure::Established { app, reason } => {
                UpdateError::Invalid(format!("app {}: {reason}", app.escape_debug()))
            }
            IsolationFailure::Other(why) => UpdateError::Invalid(why),
        })
    }

    /// Makes the files of a configuration.
    pub fn write(&mut self, mut configuration: Configuration) {
        let maxconn = configuration.maxconn;
        if self.has_default_head && maxconn != MAXCONN {
            let head = &mut Arc::make_mut(&mut configuration.sections[0]).text;
            *head = head.replacen(&format!("maxconn {MAXCONN}"), &format!("maxconn {maxconn}"), 1);
        }
        if self.has_default_head
            && let Some(channel) = &self.destination.channel
        {
            prepare_for_handover(&mut configuration, channel);
        }

        let unusable: Unusable = self.last.unusable.clone();
        self.last = Candidate::new(configuration, self.naming, |_| unusable);
    }

    fn run(&mut self, configuration: Configuration, trials: Trials) -> Result<Verdict, String> {
        loop {
            self.write(configuration.clone());
            let Err(rejection) = self.destination.validate(&self.last.files, trials)? else {
                return Ok(Ok(()));
            };
            // A port that HAProxy has opened is not closed because its certificate is being replaced.
            let present = bind_lines(&self.destination.text().unwrap_or_default());
            let used: BTreeSet<&str> = present.iter().flat_map(BindLine::certificates).collect();
            let program = destination::program()?;
            let scratch = destination::temporary_path("certificate.cfg");
            if self.naming == Naming::Shared && rejection.demands_unique_names(&program, &scratch) {
                self.naming = Naming::Unique;
                continue;
            }

            let bad = &mut self.last.unusable.certificates;
            let known = bad.len();
            for path in self.last.certificates.iter().filter(|it| !used.contains(it.as_str())) {
                bad.extend(
                    rejection
                        .of_certificate(path, &program, &scratch)
                        .map(|why| (path.clone(), BadCertificate::new(path, why))),
                );
            }
            if bad.len() == known {
                return Ok(Err(self.last.fault(&rejection)));
            }
        }
    }
}

/// Adds what the worker of this configuration needs to lose no request when it is replaced.
fn prepare_for_handover(configuration: &mut Configuration, channel: &Channel) {
    for section in &mut configuration.sections {
        if section.text.contains("frontend ") {
            Arc::make_mut(section).text = handover::with_graceful_frontends(&section.text);
        }
    }

    if let Channel::Socket(path) = channel {
        let path = quote::join([&*path.to_string_lossy()]);
        let global =
            format!("global\n  stats socket {path} mode 600 level admin expose-fd listeners\n");
        let head = &mut Arc::make_mut(&mut configuration.sections[0]).text;
        *head = head.replacen("global\n", &global, 1);
    }
}
