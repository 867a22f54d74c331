//! Whether the certificates that HAProxy serves are valid, and will stay so. HAProxy itself never looks at their dates.

use super::certificates::{self, CertificateFile};
use super::file::{Version, version};
use super::{Inner, Process};
use algorithms::sync::lock;
use jiff::{SignedDuration, Timestamp};
use rutter_core::{Finding, FindingKind};
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

/// How long before its end a certificate is reported. Certbot renews 30 days before, so it has had a week to do so.
const WARNING: SignedDuration = SignedDuration::from_hours(21 * 24);

/// How far the clock of a certificate authority may be ahead of this machine's.
const SKEW: SignedDuration = SignedDuration::from_secs(60);

/// When a certificate is valid.
#[derive(Debug, Clone, Copy)]
pub struct Period {
    start: Timestamp,
    end: Timestamp,
}

/// The period of each file's certificate, so that a file is parsed only when it has changed.
#[derive(Debug, Default)]
pub struct Periods(BTreeMap<PathBuf, Parsed>);

#[derive(Debug, Clone, Copy)]
struct Parsed {
    version: Version,
    /// `None` if the file has no certificate.
    period: Option<Period>,
}

/// What is wrong with a certificate that HAProxy serves.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CertificateProblem {
    /// The file or directory as the configuration names it.
    pub certificate: String,
    pub finding: Finding,
}

impl Period {
    /// The period of the first certificate in a file, which is the site's own.
    pub fn of(file: &Path) -> Option<Period> {
        let certificate = pki::Certificate::from_pem(&std::fs::read(file).ok()?).ok()?;

        let start = Timestamp::from_second(certificate.not_before).ok()?;
        let end = Timestamp::from_second(certificate.not_after).ok()?;
        Some(Period { start, end })
    }

    pub fn lies_ahead(&self, now: Timestamp) -> bool {
        self.start.duration_since(now) > SKEW
    }

    /// Why clients refuse the certificate now, as the end of a sentence.
    fn defect(&self, now: Timestamp) -> Option<String> {
        if self.end < now {
            Some(format!("expired at {}", self.end))
        } else if self.lies_ahead(now) {
            Some(format!("is not valid before {}", self.start))
        } else {
            None
        }
    }

    fn finding(&self, file: &Path, now: Timestamp) -> Option<Finding> {
        let subject = format!("the certificate in {}", file.display());

        let finding = if let Some(defect) = self.defect(now) {
            let detail = format!("{subject} {defect}, so clients refuse its sites");
            Finding {
                cause: "certificate is not valid",
                ..FindingKind::CertificateExpired.finding(detail)
            }
        } else if self.end.duration_since(now) < WARNING {
            let detail = format!("{subject} expires at {}", self.end);
            Finding {
                cause: "certificate expires soon",
                ..FindingKind::CertificateExpires.finding(detail)
            }
        } else {
            return None;
        };

        Some(
            finding
                .with_remedy("renew the certificate in that file; HAProxy uses it within seconds"),
        )
    }
}

impl Process {
    /// The certificates in use that are not valid, expire soon, or have lost their file. Blocks for some milliseconds.
    pub fn certificate_problems(&self) -> Vec<CertificateProblem> {
        let now = Timestamp::now();
        let mut periods = lock(&self.0.periods);
        let before = std::mem::take(&mut periods.0);

        let mut problems = Vec::new();
        for certificate in self.0.certificates() {
            let mut findings = Vec::from_iter(self.0.disappearance(&certificate));

            for file in self.0.copies.loaded_files(&certificate) {
                let Some(version) = version(&file.copy) else { continue };
                let cached = before.get(&file.copy).filter(|parsed| parsed.version == version);
                let parsed = cached
                    .copied()
                    .unwrap_or_else(|| Parsed { version, period: Period::of(&file.copy) });

                findings.extend(parsed.period.and_then(|period| period.finding(&file.path, now)));
                periods.0.insert(file.copy, parsed);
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
            let reason = self.copies.files(&certificate).iter().find_map(defect_of_replacement)?;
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
}

/// Why a file must not replace the version that HAProxy has loaded: it is not valid, and that version is.
pub(super) fn defect_of_replacement(file: &CertificateFile) -> Option<String> {
    let now = Timestamp::now();
    let defect = Period::of(&file.path)?.defect(now)?;
    let is_loaded_valid = Period::of(&file.copy)?.defect(now).is_none();

    is_loaded_valid.then(|| format!("the certificate in {} {defect}", file.path.display()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_certificate_is_reported_outside_its_period_and_for_its_last_three_weeks() {
        let day = |number: i64| Timestamp::from_second(number * 86_400).unwrap();
        let period = Period { start: day(10), end: day(100) };

        for (today, expected) in [
            (9, Some(FindingKind::CertificateExpired)),
            (10, None),
            (79, None),
            (80, Some(FindingKind::CertificateExpires)),
            (100, Some(FindingKind::CertificateExpires)),
            (101, Some(FindingKind::CertificateExpired)),
        ] {
            let found = period.finding(Path::new("/a.pem"), day(today));
            assert_eq!(found.map(|finding| finding.kind), expected, "day {today}");
        }
    }
}
