//! When the certificates that HAProxy serves expire.

use super::certificates::CertificateFile;
use super::file::{Version, version};
use super::{Inner, Process};
use algorithms::sync::lock;
use jiff::{SignedDuration, Timestamp};
use rutter_core::{Finding, FindingKind};
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

/// How long before its end a certificate is reported. Certbot renews 30 days before, so it has had a week to do so.
const WARNING: SignedDuration = SignedDuration::from_hours(21 * 24);

/// The end of each file's certificate, so that a file is parsed only when it has changed.
#[derive(Debug, Default)]
pub struct Ends(BTreeMap<PathBuf, End>);

#[derive(Debug, Clone, Copy)]
struct End {
    version: Version,
    /// `None` if the file has no certificate.
    time: Option<Timestamp>,
}

/// A certificate that has expired or soon will.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Expiring {
    /// The file or directory as the configuration names it.
    pub certificate: String,
    pub finding: Finding,
}

impl Process {
    /// The certificates in use that have expired or soon will. Blocks for some milliseconds.
    pub fn expiring_certificates(&self) -> Vec<Expiring> {
        let now = Timestamp::now();
        let mut known = lock(&self.0.ends);
        let before = std::mem::take(&mut known.0);

        let mut expiring = Vec::new();
        for certificate in self.0.certificates() {
            for file in self.0.copies.loaded_files(&certificate) {
                let Some(version) = version(&file.copy) else { continue };
                let cached = before.get(&file.copy).filter(|end| end.version == version);
                let end =
                    cached.copied().unwrap_or_else(|| End { version, time: end_of(&file.copy) });
                known.0.insert(file.copy, end);

                let found = end.time.and_then(|time| finding(&file.path, time, now));
                expiring.extend(
                    found.map(|finding| Expiring { certificate: certificate.clone(), finding }),
                );
            }
        }
        expiring
    }
}

impl Inner {
    /// The certificates in use whose files were replaced by expired ones, each with the reason for refusing it.
    pub(super) fn expired_replacements(&self) -> BTreeMap<String, String> {
        let refused = |certificate: String| {
            let file = self.copies.files(&certificate).into_iter().find(replaces_valid)?;
            let reason = format!("{} has expired", file.path.display());
            Some((certificate, reason))
        };

        self.certificates().into_iter().filter_map(refused).collect()
    }
}

/// Whether a file has expired while the version that HAProxy has loaded is still valid. HAProxy itself would take it.
pub(super) fn replaces_valid(file: &CertificateFile) -> bool {
    let now = Timestamp::now();

    end_of(&file.path).is_some_and(|end| end < now)
        && end_of(&file.copy).is_some_and(|end| end > now)
}

/// When the first certificate of a file expires, which is the site's own.
fn end_of(file: &Path) -> Option<Timestamp> {
    let certificate = pki::Certificate::from_pem(&std::fs::read(file).ok()?).ok()?;

    Timestamp::from_second(certificate.not_after).ok()
}

fn finding(file: &Path, end: Timestamp, now: Timestamp) -> Option<Finding> {
    let file = file.display();
    let finding = if end < now {
        let detail =
            format!("the certificate in {file} expired at {end}, so clients refuse its sites");
        Finding {
            cause: "certificate has expired",
            ..FindingKind::CertificateExpired.finding(detail)
        }
    } else if end.duration_since(now) < WARNING {
        let detail = format!("the certificate in {file} expires at {end}");
        Finding {
            cause: "certificate expires soon",
            ..FindingKind::CertificateExpires.finding(detail)
        }
    } else {
        return None;
    };

    Some(finding.with_remedy("renew the certificate in that file; HAProxy uses it within seconds"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_certificate_is_reported_for_its_last_three_weeks_and_afterwards() {
        let day = |number: i64| Timestamp::from_second(number * 86_400).unwrap();

        for (today, expected) in [
            (79, None),
            (80, Some(FindingKind::CertificateExpires)),
            (100, Some(FindingKind::CertificateExpires)),
            (101, Some(FindingKind::CertificateExpired)),
        ] {
            let found = finding(Path::new("/a.pem"), day(100), day(today));
            assert_eq!(found.map(|finding| finding.kind), expected, "day {today}");
        }
    }
}
