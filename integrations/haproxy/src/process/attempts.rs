//! Tries configurations beside the file that is in use.

use super::bind_lines::{BindLine, Unusable};
use super::candidate::Candidate;
use super::culprits::{IsolationFailure, Subject, Verdict};
use super::file::Target;
use super::renewal::Loaded;
use super::running::Running;
use super::trial::Trials;
use super::validate::validate;
use super::{Inner, ports};
use crate::configuration::Configuration;
use algorithms::sync::lock;
use rutter_core::Finding;
use std::collections::BTreeMap;

/// The attempts before one reload.
pub(super) struct Attempts<'a> {
    inner: &'a Inner,
    target: &'a Target,
    /// The processes of the HAProxy that runs, and its text.
    ours: Vec<i32>,
    loaded: String,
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
        Attempts {
            inner,
            target,
            ours: running.map(Running::processes).unwrap_or_default(),
            new_socket: running.and_then(|_| inner.new_socket(&loaded)),
            loaded,
            rejected: BTreeMap::new(),
            cause: "configuration not validated",
            trials: lock(&inner.state).trials.beside(running, inner.start),
            last: Candidate::default(),
        }
    }

    /// Prepares the newest configuration that HAProxy accepts.
    pub fn isolate(mut self, subject: &mut dyn Subject) -> Result<Candidate, Finding> {
        let diagnostic = match self.trials.isolate(subject, &mut |it, trials| {
            self.trials = trials;
            self.run(it)
        }) {
            Ok(()) => return Ok(self.last),
            Err(IsolationFailure::Shared(detail)) => {
                Finding::failure("HAProxy rejects the configuration", detail).quoting_output()
            }
            Err(IsolationFailure::Other(detail)) => Finding::failure(self.cause, detail),
        };
        self.target.discard(&self.last.files);
        Err(diagnostic)
    }

    /// Tries one, without the ports and certificates that cannot be used.
    pub fn run(&mut self, configuration: Configuration) -> Result<Verdict, String> {
        let Inner { launch, copies, .. } = self.inner;
        let program = launch.program.as_str();
        let directory = launch.directory();
        loop {
            self.last = Candidate::new(configuration.clone(), |binds| Unusable {
                ports: ports::unusable(
                    &binds.iter().flat_map(|bind| bind.opens.iter().copied()).collect(),
                    &self.ours,
                ),
                certificates: copies
                    .bad(binds.iter().flat_map(BindLine::certificates), &self.rejected),
            });
            let last = &mut self.last;
            if let Some((old, new)) = &self.new_socket {
                last.files.text = last.files.text.replacen(old, new, 1);
            }
            last.versions = Loaded::present(&last.certificates, copies);
            let path = self
                .target
                .prepare(&last.files)
                .inspect_err(|_| self.cause = "configuration file not written")?;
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
            let known = self.rejected.len();
            let scratch = launch.run_directory.join("certificate.cfg");
            let good =
                last.certificates.iter().filter(|it| !last.unusable.certificates.contains_key(*it));
            self.rejected.extend(good.filter_map(|it| {
                Some((it.clone(), rejection.of_certificate(it, program, &scratch)?.to_owned()))
            }));
            // Without a certificate that was rejected, the rest may be valid.
            if self.rejected.len() == known {
                return Ok(Err(last.fault(&rejection)));
            }
        }
    }
}
