//! The certificates with which load balancers serve HTTPS, and the orders by which a CA issues them.
//!
//! Private keys are [`Secret`]s, so no `Debug` output contains one. Decision 0098.

mod order;

pub use order::{AcmeAccount, Attempt, Challenge, ExternalAccount, Failure, FailureKind};
pub use order::{OpenOrder, Orders};

use crate::acl::Secret;
use crate::route::Host;
use crate::{Text, Timestamp};
use std::fmt;
use std::str::FromStr;

/// The SHA-256 of a site's certificate as DER. It prints as 64 hexadecimal digits.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Fingerprint(pub [u8; 32]);

/// A text that does not consist of 64 hexadecimal digits.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("a fingerprint has 64 hexadecimal digits")]
pub struct InvalidFingerprint;

/// A certificate with its chain and its private key.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SiteCertificate {
    /// Its identity.
    pub fingerprint: Fingerprint,
    /// The host names and wildcards for which it is valid, sorted.
    pub names: Vec<Host>,
    /// The name of the CA that has signed it.
    pub issuer: Text,
    /// When it becomes valid.
    pub begins: Timestamp,
    /// When it expires.
    pub expires: Timestamp,
    /// When the cluster got it.
    pub obtained: Timestamp,
    /// Where it came from.
    pub source: CertificateSource,
    /// The certificate and then its intermediates, as PEM.
    pub chain: Text,
    /// Its private key, as PEM.
    pub key: Secret,
}

/// Where a [`SiteCertificate`] came from.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum CertificateSource {
    /// A user has uploaded it, and must renew it.
    Uploaded {
        /// Its names that had no route at that time. Labels may publish them, on any load balancer.
        unrouted: Vec<Host>,
    },
    /// The cluster has ordered it, and renews it.
    Ordered {
        /// The URL of the CA's directory.
        directory: Text,
        /// When the CA advises to renew it; `None` if it gives no advice.
        advised_renewal: Option<Timestamp>,
    },
}

impl SiteCertificate {
    /// Its whole period of validity, in milliseconds.
    pub fn lifetime_ms(&self) -> u64 {
        self.expires.0.saturating_sub(self.begins.0)
    }

    /// Whether a user has uploaded it.
    pub fn is_uploaded(&self) -> bool {
        matches!(self.source, CertificateSource::Uploaded { .. })
    }

    /// Whether the cluster has ordered it from the CA of this account.
    pub fn is_from_ca_of(&self, account: &AcmeAccount) -> bool {
        match &self.source {
            CertificateSource::Ordered { directory, .. } => *directory == account.directory,
            CertificateSource::Uploaded { .. } => false,
        }
    }
}

impl fmt::Display for Fingerprint {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str(&hex::encode(self.0))
    }
}

impl fmt::Debug for Fingerprint {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, out)
    }
}

impl FromStr for Fingerprint {
    type Err = InvalidFingerprint;

    fn from_str(given: &str) -> Result<Fingerprint, InvalidFingerprint> {
        hex::FromHex::from_hex(given).map(Fingerprint).map_err(|_| InvalidFingerprint)
    }
}

impl TryFrom<&[u8]> for Fingerprint {
    type Error = InvalidFingerprint;

    fn try_from(bytes: &[u8]) -> Result<Fingerprint, InvalidFingerprint> {
        bytes.try_into().map(Fingerprint).map_err(|_| InvalidFingerprint)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_fingerprint_is_read_only_from_the_text_that_it_prints() {
        let fingerprint = Fingerprint(std::array::from_fn(|position| 7 * position as u8));

        assert_eq!(fingerprint.to_string().parse(), Ok(fingerprint));
        for wrong in [String::new(), "0".repeat(63), "+1".repeat(32), "é".repeat(32)] {
            assert_eq!(wrong.parse::<Fingerprint>(), Err(InvalidFingerprint), "{wrong}");
        }
    }
}
