//! When a certificate is due, and how long an order waits after a failure. Pure; all durations are milliseconds.

use model::Timestamp;
use model::site::{CertificateSource, Failure, FailureKind, SiteCertificate};

pub(crate) const SECOND: u64 = 1_000;
pub(crate) const MINUTE: u64 = 60 * SECOND;
pub(crate) const HOUR: u64 = 60 * MINUTE;
pub(crate) const DAY: u64 = 24 * HOUR;

/// The waits after the first, the second and each further unsuccessful order of a host.
const BACK_OFFS: [u64; 8] =
    [10 * SECOND, MINUTE, 10 * MINUTE, 30 * MINUTE, HOUR, 2 * HOUR, 4 * HOUR, 6 * HOUR];

/// The longest wait while the CA is unavailable, or while a load balancer lacks the challenge. Such tries cost no order.
const MAX_OUTAGE_BACK_OFF: u64 = 5 * MINUTE;

/// How long before its expiry an ordered certificate replaces an uploaded one, at most.
const UPLOAD_MARGIN: u64 = 3 * DAY;

/// The longest time for which a rate limit for one host also stops the orders for others.
///
/// The CA does not say whether a limit concerns the whole account. If one for a single name stopped everything for a week,
/// one service could keep all others from renewing.
const MAX_SHARED_RATE_LIMIT: u64 = MINUTE;

/// When the order for the successor of a certificate begins.
pub(crate) fn renewal_time(certificate: &SiteCertificate) -> Timestamp {
    let tenth = certificate.lifetime_ms() / 10;

    match certificate.source {
        // Its owner gets the findings first, and an order only keeps the site from going down.
        CertificateSource::Uploaded { .. } => before_expiry(certificate, tenth.min(UPLOAD_MARGIN)),
        CertificateSource::Ordered { advised_renewal: Some(advised), .. } => {
            advised.min(before_expiry(certificate, tenth))
        }
        CertificateSource::Ordered { advised_renewal: None, .. } => last_third(certificate),
    }
}

/// When a third of the lifetime is left, but never directly after the order.
///
/// A CA that backdates short certificates could otherwise be asked in a loop.
pub(crate) fn last_third(certificate: &SiteCertificate) -> Timestamp {
    let usable = certificate.expires.0.saturating_sub(certificate.obtained.0);
    let earliest = Timestamp(certificate.obtained.0 + (usable / 3).max(SECOND));

    before_expiry(certificate, certificate.lifetime_ms() / 3).max(earliest)
}

/// Whether half of the time for a renewal without advice has passed.
pub(crate) fn is_urgent(certificate: &SiteCertificate, now: Timestamp) -> bool {
    now >= before_expiry(certificate, certificate.lifetime_ms() / 6)
}

/// The time of the next order, after so many have ended without a certificate.
pub(crate) fn after_orders(
    unsuccessful: u32,
    current: Option<&SiteCertificate>,
    now: Timestamp,
) -> Timestamp {
    let step = (unsuccessful.max(1) as usize).min(BACK_OFFS.len()) - 1;

    Timestamp(now.0 + within_validity(BACK_OFFS[step], BACK_OFFS[0], current, now))
}

/// The time of the next try during an outage. Waiting as long as it has lasted doubles each wait.
pub(crate) fn after_outage(
    began: Timestamp,
    current: Option<&SiteCertificate>,
    now: Timestamp,
) -> Timestamp {
    let wait = now.0.saturating_sub(began.0).clamp(SECOND, MAX_OUTAGE_BACK_OFF);

    Timestamp(now.0 + within_validity(wait, SECOND, current, now))
}

/// Until when the `Retry-After` of one host's failure also holds for the other hosts.
pub(crate) fn shared_pause(failure: &Failure) -> Option<Timestamp> {
    let requested = failure.retry_after?;

    match failure.kind {
        FailureKind::RateLimited => {
            Some(requested.min(Timestamp(failure.time.0 + MAX_SHARED_RATE_LIMIT)))
        }
        _ => Some(requested),
    }
}

/// Shortens a wait so that several tries fit before the present certificate expires.
fn within_validity(
    wait: u64,
    shortest: u64,
    current: Option<&SiteCertificate>,
    now: Timestamp,
) -> u64 {
    match current {
        Some(certificate) if certificate.expires > now => {
            wait.min(((certificate.expires.0 - now.0) / 4).max(shortest))
        }
        _ => wait,
    }
}

pub(crate) fn before_expiry(certificate: &SiteCertificate, margin: u64) -> Timestamp {
    Timestamp(certificate.expires.0.saturating_sub(margin))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::samples::{advised, ordered, uploaded};

    #[test]
    fn a_renewal_begins_when_the_ca_advises_it_or_else_with_a_third_left() {
        let backdated =
            SiteCertificate { obtained: Timestamp(81 * DAY), ..ordered("a.test", 0, 90 * DAY) };

        for (certificate, expected) in [
            (ordered("a.test", 0, 90 * DAY), 60 * DAY),
            (ordered("a.test", 0, 6 * DAY), 4 * DAY),
            (backdated, 84 * DAY),
            (advised(ordered("a.test", 0, 90 * DAY), DAY), DAY),
            (advised(ordered("a.test", 0, 90 * DAY), 70 * DAY), 70 * DAY),
            (advised(ordered("a.test", 0, 90 * DAY), 100 * DAY), 81 * DAY),
            (uploaded("a.test", 0, 365 * DAY), 362 * DAY),
            (uploaded("a.test", 0, 10 * DAY), 9 * DAY),
        ] {
            assert_eq!(renewal_time(&certificate), Timestamp(expected), "{certificate:?}");
        }
    }

    #[test]
    fn waits_grow_but_leave_room_for_tries_before_the_expiry() {
        let now = Timestamp(DAY);
        let ending = ordered("a.test", 0, DAY + 2 * HOUR);
        let expired = ordered("a.test", 0, HOUR);

        for (next, expected) in [
            (after_orders(1, None, now), 10 * SECOND),
            (after_orders(3, None, now), 10 * MINUTE),
            (after_orders(u32::MAX, None, now), 6 * HOUR),
            (after_orders(9, Some(&ending), now), 30 * MINUTE),
            (after_orders(9, Some(&expired), now), 6 * HOUR),
            (after_outage(now, None, now), SECOND),
            (after_outage(Timestamp(DAY - 8 * SECOND), None, now), 8 * SECOND),
            (after_outage(Timestamp(0), None, now), 5 * MINUTE),
        ] {
            assert_eq!(next.0 - now.0, expected);
        }
    }
}
