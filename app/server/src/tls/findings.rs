//! The findings about this node's certificates and keys. Pure.

use super::ends::WARNING_SECONDS;
use jiff::Timestamp;
use rutter_core::{Finding, FindingKind};
use std::path::Path;

/// The finding about the certificates in a file, if they have expired or expire soon. Times are seconds since 1970.
pub(super) fn of_file(file: &str, expires: u64, now: u64) -> Option<Finding> {
    let time = Timestamp::from_second(expires.cast_signed()).ok()?;

    let finding = match expires.checked_sub(now) {
        None => FindingKind::CertificateExpired
            .finding(format!("the certificate in {file} expired at {time}")),
        Some(left) if left < WARNING_SECONDS => FindingKind::CertificateExpires
            .finding(format!("the certificate in {file} expires at {time}")),
        Some(_) => return None,
    };
    Some(finding.with_remedy("replace the file; the node reads it again within seconds"))
}

/// The finding about the certificate from the cluster's CA, if it has expired. Until then, only a failed renewal matters.
pub(super) fn of_issued(expires: u64, now: u64) -> Option<Finding> {
    (expires < now).then(|| {
        FindingKind::CertificateExpired
            .finding("its certificate from the cluster's CA has expired")
            .with_remedy(RENEWAL_REMEDY)
    })
}

const RENEWAL_REMEDY: &str =
    "check that the node reaches a server with a leader, and that its agent token is valid";

pub(super) fn of_failed_renewal(error: &str) -> Finding {
    FindingKind::CertificateNotRenewed
        .finding(format!("it gets no new certificate from the cluster's CA: {error}"))
        .with_remedy(RENEWAL_REMEDY)
}

pub(super) fn of_failed_store(error: &str) -> Finding {
    FindingKind::CertificateNotRenewed
        .finding(format!("its new certificate is in use, but a restart would lose it: {error}"))
        .with_remedy("free space in its data directory, or mount that for writing")
}

pub(super) fn of_unusable_files(error: &str) -> Finding {
    FindingKind::CertificateNotRenewed
        .finding(format!("it keeps its old certificates, and its next start would fail: {error}"))
        .with_remedy("correct the file; the node reads it again within seconds")
}

pub(super) fn of_open_key(file: &Path) -> Finding {
    FindingKind::SecretExposed
        .finding(format!("every user of the machine can read the private key {}", file.display()))
        .with_remedy("run `chmod o-r` on that file")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_is_reported_for_its_last_30_days_and_an_issued_certificate_once_it_has_expired() {
        use FindingKind::{CertificateExpired, CertificateExpires};
        const DAY: u64 = 24 * 3600;

        for (today, file, issued) in [
            (70, None, None),
            (71, Some(CertificateExpires), None),
            (101, Some(CertificateExpired), Some(CertificateExpired)),
        ] {
            assert_eq!(of_file("a.pem", 100 * DAY, today * DAY).map(|it| it.kind), file);
            assert_eq!(of_issued(100 * DAY, today * DAY).map(|it| it.kind), issued);
        }
    }
}
