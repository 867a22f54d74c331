//! What the first certificate of a file says, which is the site's own.

use crate::process::file::{Version, version};
use model::Timestamp;
use model::route::Host;
use model::site::Fingerprint;
use rutter_core::{Finding, FindingKind};
use sha2::{Digest, Sha256};
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use x509_parser::extensions::GeneralName;
use x509_parser::public_key::PublicKey;

/// How far the clock of a certificate authority may be ahead of this machine's, in milliseconds.
const SKEW_MS: u64 = 60_000;

/// How long before its expiry a certificate is reported at most, in milliseconds. Certbot has had a week to renew it then.
pub const MAX_WARNING_MS: u64 = 21 * 86_400_000;

/// The certificate of a site.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Leaf {
    pub fingerprint: Fingerprint,
    /// The names for which clients accept it.
    pub names: Vec<Host>,
    /// Clients ignore this name, but HAProxy also selects by it.
    pub common_name: Option<Host>,
    pub begins: Timestamp,
    pub expires: Timestamp,
    is_ecdsa: bool,
}

/// The certificates of files, each of which is parsed again only when it has changed.
#[derive(Debug, Default)]
pub struct Leaves(BTreeMap<PathBuf, Parsed>);

#[derive(Debug)]
struct Parsed {
    version: Version,
    leaf: Option<Arc<Leaf>>,
}

impl Leaf {
    /// `None` if the file is missing or has no certificate.
    pub fn read(file: &Path) -> Option<Leaf> {
        Leaf::parse(&std::fs::read(file).ok()?)
    }

    /// The first certificate of a PEM text.
    pub fn parse(pem: &[u8]) -> Option<Leaf> {
        let der = pki::pem::each_certificate(pem).next()?.ok()?;
        let (_, certificate) = x509_parser::parse_x509_certificate(&der).ok()?;

        let mut names = Vec::new();
        if let Ok(Some(extension)) = certificate.subject_alternative_name() {
            for name in &extension.value.general_names {
                if let GeneralName::DNSName(name) = name {
                    names.extend(name.parse::<Host>().ok());
                }
            }
        }

        let common_name = certificate.subject().iter_common_name().next();
        let validity = certificate.validity();
        Some(Leaf {
            fingerprint: Fingerprint(Sha256::digest(&der).into()),
            names,
            common_name: common_name.and_then(|name| name.as_str().ok()?.parse().ok()),
            begins: from_seconds(validity.not_before.timestamp()),
            expires: from_seconds(validity.not_after.timestamp()),
            is_ecdsa: matches!(certificate.public_key().parsed(), Ok(PublicKey::EC(_))),
        })
    }

    pub fn lies_ahead(&self, now: Timestamp) -> bool {
        self.begins.0 > now.0 + SKEW_MS
    }

    /// Why clients refuse it now, as the end of a sentence. HAProxy itself never looks at the dates.
    pub fn defect(&self, now: Timestamp) -> Option<String> {
        if self.expires < now {
            Some(format!("expired at {}", date(self.expires)))
        } else {
            self.lies_ahead(now).then(|| format!("is not valid before {}", date(self.begins)))
        }
    }

    /// The finding about the certificate `which`, if it is not valid or expires within `warning_ms`.
    pub fn finding(&self, which: &str, warning_ms: u64, now: Timestamp) -> Option<Finding> {
        let (kind, cause, state) = match self.defect(now) {
            Some(defect) => (
                FindingKind::CertificateExpired,
                "certificate is not valid",
                format!("{defect}, so clients refuse its sites"),
            ),
            None if self.expires.0 - now.0 < warning_ms => (
                FindingKind::CertificateExpires,
                "certificate expires soon",
                format!("expires at {}", date(self.expires)),
            ),
            None => return None,
        };

        Some(Finding { cause, ..kind.finding(format!("the certificate {which} {state}")) })
    }

    /// Whether HAProxy would present this wildcard certificate although `exact` has the very name that a client asks for.
    /// It looks at the kind of the key first.
    pub fn outranks(&self, exact: &Leaf) -> bool {
        self.is_ecdsa && !exact.is_ecdsa
    }
}

impl Leaves {
    /// `None` if the file is missing or has no certificate.
    pub fn of(&mut self, file: &Path) -> Option<Arc<Leaf>> {
        let version = version(file)?;
        if let Some(parsed) = self.0.get(file)
            && parsed.version == version
        {
            return parsed.leaf.clone();
        }

        let leaf = Leaf::read(file).map(Arc::new);
        self.0.insert(file.to_owned(), Parsed { version, leaf: leaf.clone() });
        leaf
    }

    /// Forgets the files that are gone, since each renewal brings a new name.
    pub fn forget_missing(&mut self) {
        self.0.retain(|file, _| file.exists());
    }
}

fn from_seconds(seconds: i64) -> Timestamp {
    Timestamp(u64::try_from(seconds).unwrap_or(0).saturating_mul(1000))
}

fn date(time: Timestamp) -> jiff::Timestamp {
    jiff::Timestamp::from_millisecond(time.0.cast_signed()).unwrap_or(jiff::Timestamp::MAX)
}

pub fn now() -> Timestamp {
    Timestamp(u64::try_from(jiff::Timestamp::now().as_millisecond()).unwrap_or(0))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_certificate_is_reported_outside_its_period_and_for_its_last_three_weeks() {
        let day = |number: u64| Timestamp(number * 86_400_000);
        let leaf = Leaf {
            fingerprint: Fingerprint([0; 32]),
            names: Vec::new(),
            common_name: None,
            begins: day(10),
            expires: day(100),
            is_ecdsa: true,
        };

        for (today, expected) in [
            (9, Some(FindingKind::CertificateExpired)),
            (10, None),
            (79, None),
            (80, Some(FindingKind::CertificateExpires)),
            (100, Some(FindingKind::CertificateExpires)),
            (101, Some(FindingKind::CertificateExpired)),
        ] {
            let found = leaf.finding("in /a.pem", MAX_WARNING_MS, day(today));
            assert_eq!(found.map(|finding| finding.kind), expected, "day {today}");
        }
    }
}
