//! Whether the operator's certificates that HAProxy serves are valid, and will stay so.

use super::certificates::{self, CertificateFile};
use super::{Inner, Process};
use crate::sites::leaf::{MAX_WARNING_MS, now};
use algorithms::sync::lock;
use rutter_core::Finding;
use std::collections::BTreeMap;

/// What is wrong with a certificate that HAProxy serves.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CertificateProblem {
    /// The file or directory as the configuration names it.
    pub certificate: String,
    pub finding: Finding,
}

impl Process {
    /// The certificates in use that are not valid, expire soon, or have lost their file. Blocks for some milliseconds.
    pub fn certificate_problems(&self) -> Vec<CertificateProblem> {
        let remedy = "renew the certificate in that file; HAProxy uses it within seconds";
        let mut problems = Vec::new();

        for certificate in self.0.certificates() {
            let mut findings = Vec::from_iter(self.0.disappearance(&certificate));
            for file in self.0.copies.loaded_files(&certificate) {
                let which = format!("in {}", file.path.display());
                let finding = self
                    .0
                    .sites
                    .leaf(&file.copy)
                    .and_then(|it| it.finding(&which, MAX_WARNING_MS, now()));
                findings.extend(finding.map(|finding| finding.with_remedy(remedy)));
            }

            let about_it =
                |finding| CertificateProblem { certificate: certificate.clone(), finding };
            problems.extend(findings.into_iter().map(about_it));
        }
        problems
    }
}

impl Inner {
    /// The certificates in use whose files were replaced by ones that are not valid, each with the reason.
    pub(super) fn invalid_replacements(&self) -> BTreeMap<String, String> {
        let refused = |certificate: String| {
            let reason = self
                .copies
                .files(&certificate)
                .iter()
                .find_map(|it| self.defect_of_replacement(it))?;
            Some((certificate, reason))
        };

        self.certificates().into_iter().filter_map(refused).collect()
    }

    /// The finding about a certificate that has gone since the last reload. HAProxy serves it until the machine reboots.
    fn disappearance(&self, certificate: &str) -> Option<Finding> {
        let is_known = lock(&self.state).unusable.as_ref()?.certificates.contains_key(certificate);
        if is_known {
            return None;
        }

        let reason = certificates::absence(certificate)?;
        let detail = format!("{certificate}: {reason}; a copy of its last good version is in use");
        Some(Finding::failure(certificates::CAUSE, detail))
    }

    /// Why a file must not replace the version that HAProxy has loaded: it is not valid, and that version is.
    pub(super) fn defect_of_replacement(&self, file: &CertificateFile) -> Option<String> {
        let defect = self.sites.leaf(&file.path)?.defect(now())?;
        let is_loaded_valid = self.sites.leaf(&file.copy)?.defect(now()).is_none();

        is_loaded_valid.then(|| format!("the certificate in {} {defect}", file.path.display()))
    }
}
