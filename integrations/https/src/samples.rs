//! Certificates for the tests of this crate. Times are milliseconds.

use model::Timestamp;
use model::route::Host;
use model::site::{CertificateSource, Fingerprint, SiteCertificate};

pub(crate) const DIRECTORY: &str = "https://ca.test/directory";

pub(crate) fn host(name: &str) -> Host {
    name.parse().unwrap()
}

pub(crate) fn ordered(name: &str, begins: u64, expires: u64) -> SiteCertificate {
    let mut fingerprint = [0; 32];
    fingerprint[..8]
        .copy_from_slice(&algorithms::hash::fnv1a(expires, name.as_bytes()).to_be_bytes());

    SiteCertificate {
        fingerprint: Fingerprint(fingerprint),
        names: vec![host(name)],
        issuer: "Test CA".into(),
        begins: Timestamp(begins),
        expires: Timestamp(expires),
        obtained: Timestamp(begins),
        source: CertificateSource::Ordered { directory: DIRECTORY.into(), advised_renewal: None },
        chain: "".into(),
        key: Default::default(),
    }
}

pub(crate) fn advised(certificate: SiteCertificate, time: u64) -> SiteCertificate {
    let advised_renewal = Some(Timestamp(time));
    let source = CertificateSource::Ordered { directory: DIRECTORY.into(), advised_renewal };

    SiteCertificate { source, ..certificate }
}

pub(crate) fn uploaded(name: &str, begins: u64, expires: u64) -> SiteCertificate {
    let source = CertificateSource::Uploaded { unrouted: Vec::new() };

    SiteCertificate { source, ..ordered(name, begins, expires) }
}
