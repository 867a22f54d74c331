//! Tries configurations beside the file that is in use.

use super::bind_lines::{BindLine, Unusable, bind_lines};
use super::candidate::Candidate;
use super::culprits::{self, IsolationFailure, Sites, Subject, Verdict};
use super::file::Target;
use super::renewal::Loaded;
use super::running::Running;
use super::trial::Trials;
use super::validate::{Rejection, validate};
use super::{DeployError, Inner, ports};
use crate::configuration::Configuration;
use crate::renaming::Naming;
use crate::sites::check::Checker;
use algorithms::sync::lock;
use rutter_core::Finding;
use std::collections::BTreeMap;

const NOT_WRITTEN: &str = "configuration file not written";

/// The attempts before one reload.
pub(super) struct Attempts<'a> {
    inner: &'a Inner,
    target: &'a Target,
    /// The processes of the HAProxy that runs, and its text.
    ours: Vec<i32>,
    loaded: String,
    loaded_binds: Vec<BindLine>,
    sites: Sites,
    new_socket: Option<(String, String)>,
    /// The certificates that HAProxy has rejected, with its messages.
    rejected: BTreeMap<String, String>,
    /// What has failed if an attempt has no verdict.
    cause: &'static str,
    pub trials: Trials,
    /// The last one, whose files are prepared.
    pub last: Candidate,
}

impl<'a> Attempts<'a> {
    pub fn new(inner: &'a Inner, target: &'a Target, running: Option<&Running>) -> Attempts<'a> {
        let loaded = running.and_then(|_| target.read()).unwrap_or_default().text;
        let trials = lock(&inner.state).trials.beside(running, inner.start);

        Attempts {
            inner,
            target,
            ours: running.map(Running::processes).unwrap_or_default(),
            new_socket: running.and_then(|_| inner.new_socket(&loaded)),
            loaded_binds: bind_lines(&loaded),
            loaded,
            sites: if running.is_some() { Sites::Served } else { Sites::Down },
            rejected: inner.invalid_replacements(),
            cause: "configuration not validated",
            trials,
            last: Candidate::default(),
        }
    }

    /// Prepares the newest configuration that HAProxy accepts.
    pub fn isolate(mut self, subject: &mut dyn Subject) -> Result<Candidate, DeployError> {
        let isolated = self.trials.isolate(subject, self.sites, &mut |configuration, trials| {
            self.trials = trials;
            self.run(configuration)
        });
        let Err(mut failure) = isolated else { return Ok(self.last) };

        if matches!(failure, IsolationFailure::Shared(_)) {
            let fault = culprits::outdated_template(subject, &mut |it| self.run(it));
            failure = fault.map_or(failure, IsolationFailure::Template);
        }
        self.target.discard(&self.last.files);

        let cause = "HAProxy rejects the configuration";
        Err(match failure {
            IsolationFailure::Template(fault) => DeployError::Template(fault),
            IsolationFailure::Shared(detail) => {
                Finding::failure(cause, detail).quoting_output().into()
            }
            IsolationFailure::Established { app, reason } => {
                let detail = format!(
                    "{reason}; its definition has not changed, so HAProxy keeps serving it, and only instances are \
                     updated until this is fixed"
                );
                DeployError::Established { app, finding: Finding::failure(cause, detail) }
            }
            IsolationFailure::Other(detail) => Finding::failure(self.cause, detail).into(),
        })
    }

    /// What HAProxy cannot use of these lines.
    fn unusable(&self, binds: &[BindLine]) -> Unusable {
        let copies = &self.inner.copies;
        let addresses = binds.iter().flat_map(|bind| bind.opens.iter().copied()).collect();
        let certificates =
            copies.bad(binds.iter().flat_map(BindLine::certificates), &self.rejected);

        let unusable = Unusable {
            ports: ports::unusable(&addresses, &self.ours),
            stand_ins: copies.stand_ins(binds, &self.loaded_binds, &certificates),
            certificates,
            delivered: None,
        };
        Unusable { delivered: self.inner.plan_delivered(binds, &unusable), ..unusable }
    }

    /// Finds the certificates in lists that HAProxy rejects, and leaves them out. Returns whether there were any.
    fn drop_rejected_of_lists(&mut self, rejection: &Rejection) -> bool {
        let Some(delivered) = &self.last.unusable.delivered else { return false };
        let lines: Vec<&str> = self.last.files.text.lines().collect();
        let mut named =
            rejection.lines.keys().filter_map(|number| lines.get(number.checked_sub(1)?));
        if !named.any(|line| line.contains(&delivered.list)) {
            return false;
        }

        // HAProxy's message does not always name the file in a list.
        let checker = Checker::new(&self.inner.launch);
        let known = self.rejected.len();
        for (path, list) in &delivered.replacements {
            if let Ok(Some(message)) = checker.objection(&list.text) {
                self.rejected.insert(path.clone(), message);
            }
        }

        checker.drop_rejected(&self.inner.sites) || self.rejected.len() > known
    }

    /// Tries one, without the ports and certificates that cannot be used.
    pub fn run(&mut self, configuration: Configuration) -> Result<Verdict, String> {
        let Inner { launch, copies, .. } = self.inner;
        let program = launch.program.as_str();
        let directory = launch.directory();
        loop {
            let naming = lock(&self.inner.state).naming;
            self.last = Candidate::new(configuration.clone(), naming, |binds| self.unusable(binds));
            let last = &mut self.last;
            if let Some(fault) = last.harm(&self.loaded_binds) {
                return Ok(Err(fault));
            }

            if let Some((old, new)) = &self.new_socket {
                last.files.text = last.files.text.replacen(old, new, 1);
            }
            last.versions = Loaded::present(&last.certificates, copies);
            if let Err(error) = self.inner.prepare_sites(&last.files.text, &last.unusable) {
                self.cause = NOT_WRITTEN;
                return Err(format!("{}: {error}", self.inner.sites.directory().display()));
            }

            let path =
                self.target.prepare(&last.files).inspect_err(|_| self.cause = NOT_WRITTEN)?;
            let Err(rejection) = validate(program, directory, &path)? else {
                let started = self.trials.run(
                    program,
                    directory,
                    &path,
                    &self.loaded,
                    &launch.run_directory,
                )?;
                return Ok(started.map_err(|rejection| last.fault(&rejection)));
            };

            let scratch = launch.run_directory.join("certificate.cfg");
            if naming == Naming::Shared && rejection.demands_unique_names(program, &scratch) {
                lock(&self.inner.state).naming = Naming::Unique;
                continue;
            }

            let known = self.rejected.len();
            let good =
                last.certificates.iter().filter(|it| !last.unusable.certificates.contains_key(*it));
            self.rejected.extend(good.filter_map(|it| {
                Some((it.clone(), rejection.of_certificate(it, program, &scratch)?.to_owned()))
            }));
            // Without a certificate that was rejected, the rest may be valid.
            if self.rejected.len() == known && !self.drop_rejected_of_lists(&rejection) {
                return Ok(Err(self.last.fault(&rejection)));
            }
        }
    }
}
