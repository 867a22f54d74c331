//! Tries the sink's configurations beside the file that is in use.

use super::attempts::{Attempts, Prepared, Rejected, Stage};
use super::bind_lines::{BindLine, Unusable, bind_lines};
use super::candidate::Candidate;
use super::culprits::{IsolationFailure, Sites, Subject};
use super::file::Target;
use super::renewal::Loaded;
use super::running::Running;
use super::trial::Trials;
use super::validate::Rejection;
use super::{DeployError, Inner, not_written, ports};
use crate::configuration::Configuration;
use crate::renaming::Naming;
use crate::sites::check::Checker;
use algorithms::sync::lock;
use rutter_core::Finding;
use std::path::Path;

/// The directory of the configuration file.
struct Beside<'a> {
    inner: &'a Inner,
    target: &'a Target,
    /// The processes of the HAProxy that runs, and its text.
    ours: Vec<i32>,
    loaded: String,
    loaded_binds: Vec<BindLine>,
    new_socket: Option<(String, String)>,
    /// Whether the last candidate could not be written.
    is_unwritten: bool,
}

impl Inner {
    /// Prepares the newest configuration that HAProxy accepts.
    pub(super) fn isolate(
        &self,
        subject: &mut dyn Subject,
        target: &Target,
        running: Option<&Running>,
    ) -> Result<Candidate, DeployError> {
        let (mut attempts, trials) = self.attempts(target, running);
        let sites = if running.is_some() { Sites::Served } else { Sites::Down };

        let isolated = attempts.isolate(subject, sites, trials);
        lock(&self.state).naming = attempts.naming;
        let Err(failure) = isolated else { return Ok(attempts.last) };

        target.discard(&attempts.last.files);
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
            IsolationFailure::Other(detail) if attempts.stage.is_unwritten => {
                not_written(detail).into()
            }
            IsolationFailure::Other(detail) => {
                Finding::failure("configuration not validated", detail).into()
            }
        })
    }

    /// The files that a deploy would write; `None` if HAProxy would not load them. Changes nothing.
    pub(super) fn try_out(
        &self,
        configuration: Configuration,
        target: &Target,
        running: Option<&Running>,
    ) -> Option<Candidate> {
        let (mut attempts, trials) = self.attempts(target, running);

        let verdict = attempts.run(configuration, trials);
        lock(&self.state).naming = attempts.naming;
        target.discard(&attempts.last.files);
        (verdict == Ok(Ok(()))).then_some(attempts.last)
    }

    fn attempts<'a>(
        &'a self,
        target: &'a Target,
        running: Option<&Running>,
    ) -> (Attempts<'a, Beside<'a>>, Trials) {
        let loaded = running.and_then(|_| target.read()).unwrap_or_default().text;
        let stage = Beside {
            inner: self,
            target,
            ours: running.map(Running::processes).unwrap_or_default(),
            new_socket: running.and_then(|_| self.new_socket(&loaded)),
            loaded_binds: bind_lines(&loaded),
            loaded,
            is_unwritten: false,
        };

        let mut attempts = Attempts::new(&self.launch, stage, lock(&self.state).naming);
        attempts.rejected = self.invalid_replacements();
        (attempts, lock(&self.state).trials.beside(running, self.start))
    }
}

impl Stage for Beside<'_> {
    fn candidate(
        &self,
        configuration: Configuration,
        naming: Naming,
        rejected: &Rejected,
    ) -> Candidate {
        Candidate::new(configuration, naming, |binds| {
            let copies = &self.inner.copies;
            let addresses = binds.iter().flat_map(|bind| bind.opens.iter().copied()).collect();
            let certificates = copies.bad(binds.iter().flat_map(BindLine::certificates), rejected);

            let unusable = Unusable {
                ports: ports::unusable(&addresses, &self.ours),
                stand_ins: copies.stand_ins(binds, &self.loaded_binds, &certificates),
                certificates,
                delivered: None,
            };
            Unusable { delivered: self.inner.plan_delivered(binds, &unusable), ..unusable }
        })
    }

    fn prepare(&mut self, candidate: &mut Candidate, _: Trials) -> Result<Prepared, String> {
        if let Some(fault) = candidate.harm(&self.loaded_binds) {
            return Ok(Prepared::Harmful(fault));
        }
        if let Some((old, new)) = &self.new_socket {
            candidate.files.text = candidate.files.text.replacen(old, new, 1);
        }
        candidate.versions = Loaded::present(&candidate.certificates, &self.inner.copies);

        let written = match self.inner.prepare_sites(&candidate.files.text, &candidate.unusable) {
            Ok(()) => self.target.prepare(&candidate.files),
            Err(error) => Err(format!("{}: {error}", self.inner.sites.directory().display())),
        };
        self.is_unwritten = written.is_err();
        written.map(Prepared::File)
    }

    fn directory(&self) -> &Path {
        self.inner.launch.directory()
    }

    fn loaded(&self) -> &str {
        &self.loaded
    }

    /// One that HAProxy serves has a copy.
    fn can_spare(&self, _: &str) -> bool {
        true
    }

    /// Finds the certificates in lists that HAProxy rejects, and leaves them out.
    fn learn(
        &mut self,
        candidate: &Candidate,
        rejection: &Rejection,
        rejected: &mut Rejected,
    ) -> bool {
        let Some(delivered) = &candidate.unusable.delivered else { return false };
        let lines: Vec<&str> = candidate.files.text.lines().collect();
        let mut named =
            rejection.lines.keys().filter_map(|number| lines.get(number.checked_sub(1)?));
        if !named.any(|line| line.contains(&delivered.list)) {
            return false;
        }

        // HAProxy's message does not always name the file in a list.
        let checker = Checker::new(&self.inner.launch);
        let known = rejected.len();
        for (path, list) in &delivered.replacements {
            if let Ok(Some(message)) = checker.objection(&list.text) {
                rejected.insert(path.clone(), message);
            }
        }

        checker.drop_rejected(&self.inner.sites) || rejected.len() > known
    }
}
