//! Finds the newest configuration that HAProxy accepts, for the sink and the commands alike.

use super::candidate::Candidate;
use super::culprits::{self, Fault, IsolationFailure, Sites, Subject, Verdict};
use super::reload::Launch;
use super::trial::Trials;
use super::validate::{Rejection, validate};
use crate::configuration::Configuration;
use crate::renaming::Naming;
use crate::sites::check::Checker;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

/// HAProxy's messages about the certificates that it has rejected, by path.
pub type Rejected = BTreeMap<String, String>;

/// Where the files of a configuration are tried.
pub trait Stage {
    /// The files of a configuration, without the ports and certificates that cannot be used.
    fn candidate(
        &self,
        configuration: Configuration,
        naming: Naming,
        rejected: &Rejected,
    ) -> Candidate;

    /// Writes them where HAProxy can check them.
    fn prepare(&mut self, candidate: &mut Candidate, trials: Trials) -> Result<Prepared, String>;

    /// Where relative paths of the configuration begin.
    fn directory(&self) -> &Path;

    /// The text with which HAProxy runs; empty if it does not run.
    fn loaded(&self) -> &str;

    /// Whether a configuration is better without this certificate than not loaded at all.
    fn can_spare(&self, certificate: &str) -> bool;

    /// Learns from a rejection that none of the operator's certificates explains. Returns whether another try is useful.
    fn learn(
        &mut self,
        candidate: &Candidate,
        rejection: &Rejection,
        rejected: &mut Rejected,
    ) -> bool;
}

/// What has become of a candidate.
pub enum Prepared {
    File(PathBuf),
    /// It needs no check.
    Accepted,
    /// It must not be loaded, whatever HAProxy says.
    Harmful(Fault),
}

/// The attempts before one reload.
pub struct Attempts<'a, S> {
    launch: &'a Launch,
    pub stage: S,
    pub naming: Naming,
    /// They stay out of all later attempts.
    pub rejected: Rejected,
    /// The last one, whose files are prepared.
    pub last: Candidate,
}

impl<'a, S: Stage> Attempts<'a, S> {
    pub fn new(launch: &'a Launch, stage: S, naming: Naming) -> Attempts<'a, S> {
        Attempts { launch, stage, naming, rejected: Rejected::new(), last: Candidate::default() }
    }

    /// Refuses apps until the newest configuration works, which is then the last one.
    pub fn isolate(
        &mut self,
        subject: &mut dyn Subject,
        sites: Sites,
        trials: Trials,
    ) -> Result<(), IsolationFailure> {
        match culprits::isolate(subject, sites, &mut |it| self.run(it, trials)) {
            // A trial that fails without any app proves nothing.
            Err(IsolationFailure::Shared(_) | IsolationFailure::Other(_))
                if trials != Trials::None =>
            {
                self.isolate(subject, sites, Trials::None)
            }
            Err(shared @ IsolationFailure::Shared(_)) => {
                let fault = culprits::outdated_template(subject, &mut |it| self.run(it, trials));
                Err(fault.map_or(shared, IsolationFailure::Template))
            }
            done => done,
        }
    }

    /// Tries one, without the ports and certificates that cannot be used.
    pub fn run(&mut self, configuration: Configuration, trials: Trials) -> Result<Verdict, String> {
        loop {
            self.last = self.stage.candidate(configuration.clone(), self.naming, &self.rejected);
            let file = match self.stage.prepare(&mut self.last, trials)? {
                Prepared::File(file) => file,
                Prepared::Accepted => return Ok(Ok(())),
                Prepared::Harmful(fault) => return Ok(Err(fault)),
            };

            let Launch { program, run_directory, .. } = self.launch;
            let directory = self.stage.directory();
            let rejection = match validate(program, directory, &file)? {
                Ok(()) => match trials.run(
                    program,
                    directory,
                    &file,
                    self.stage.loaded(),
                    run_directory,
                )? {
                    Ok(()) => return Ok(Ok(())),
                    Err(rejection) => rejection,
                },
                Err(rejection) => rejection,
            };

            if !self.learn(&rejection) {
                return Ok(Err(self.last.fault(&rejection)));
            }
        }
    }

    /// Returns whether the same configuration may work with other names, or without some certificates.
    fn learn(&mut self, rejection: &Rejection) -> bool {
        let checker = Checker::new(self.launch);
        if self.naming == Naming::Shared && checker.demands_unique_names(rejection) {
            self.naming = Naming::Unique;
            return true;
        }

        let known = self.rejected.len();
        let Candidate { certificates, unusable, .. } = &self.last;
        for path in certificates.iter().filter(|it| !unusable.certificates.contains_key(*it)) {
            if self.stage.can_spare(path)
                && let Some(message) = checker.blame_on_file(rejection, path)
            {
                self.rejected.insert(path.clone(), message.to_owned());
            }
        }
        self.rejected.len() > known || self.stage.learn(&self.last, rejection, &mut self.rejected)
    }
}
