//! Asks the CA when to renew each certificate (RFC 9773), which is how it announces a revocation.
//!
//! The advice is stored with the certificate, and the plan acts on it. A CA without this extension is asked nothing.

use crate::ca::{self, Refusal, Session};
use crate::schedule::{self, DAY, HOUR, MINUTE};
use crate::store;
use catalog::sites::Change;
use catalog::{View, Watch};
use model::site::{AcmeAccount, CertificateSource, Fingerprint, SiteCertificate};
use model::{Tenant, Timestamp};
use rutter_core::CatalogAccess;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{sleep, timeout};
use tracing::debug;

/// The pause after each request.
const PACE: Duration = Duration::from_millis(100);

/// The shortest time between two rounds. Each reads all certificates.
const ROUND_PAUSE: Duration = Duration::from_secs(1);

/// The longest time between two rounds.
const LONGEST_REST: u64 = 10 * MINUTE;

/// The time until the next request after an error, or at a CA that gives no advice (RFC 9773, 4.3.3).
const DEFAULT_INTERVAL: u64 = 6 * HOUR;

/// When to ask next about each certificate. After a takeover, all are due.
type Timetable = BTreeMap<Fingerprint, Timestamp>;

/// Runs under the lease.
pub(crate) async fn follow_for_ever(access: &CatalogAccess) {
    let changes = access.reader.subscribe(&[Watch::Sites(Tenant::DEFAULT)]);
    let mut timetable = Timetable::new();

    loop {
        let view = access.reader.view();
        let account = view.acme_account().cloned();
        let mut due = account
            .as_ref()
            .map(|it| awaiting_renewal(&view, it, access.reader.now()))
            .unwrap_or_default();
        drop(view);

        let next_of =
            |it: &SiteCertificate| timetable.get(&it.fingerprint).copied().unwrap_or_default();
        timetable = due.iter().map(|it| (it.fingerprint, next_of(it))).collect();
        due.retain(|it| timetable[&it.fingerprint] <= access.reader.now());

        if let Some(account) = account
            && !due.is_empty()
        {
            ask_about(access, &account, &due, &mut timetable).await;
        }

        sleep(ROUND_PAUSE).await;
        let now = access.reader.now();
        let rest = timetable.values().map(|next| next.0.saturating_sub(now.0)).min();
        let rest = Duration::from_millis(rest.unwrap_or(LONGEST_REST).min(LONGEST_REST));
        let _is_over = timeout(rest, changes.changed()).await;
    }
}

/// The certificates of this CA that the cluster will renew. Advice must not postpone a renewal that is due.
fn awaiting_renewal(
    view: &View,
    account: &AcmeAccount,
    now: Timestamp,
) -> Vec<Arc<SiteCertificate>> {
    let hosts = view.https_hosts(Tenant::DEFAULT);
    let current = hosts.keys().filter_map(|host| view.certificate_for(Tenant::DEFAULT, host));

    let of_ca = current.filter(|it| it.is_from_ca_of(account));
    of_ca.filter(|it| schedule::renewal_time(it) > now).cloned().collect()
}

async fn ask_about(
    access: &CatalogAccess,
    account: &AcmeAccount,
    due: &[Arc<SiteCertificate>],
    timetable: &mut Timetable,
) {
    let mut session = Session::open(account).await;

    for certificate in due {
        let result = match &session {
            Ok(session) => ask(access, session, certificate).await,
            Err(refusal) => Err(refusal.clone()),
        };

        let wait = match result {
            Ok(wait) => interval(certificate, wait),
            Err(refusal) => {
                debug!(host = %certificate.names[0], %refusal, "no advice on the renewal");
                let requested = refusal.retry_after.map_or(0, |wait| wait.as_millis() as u64);

                // The other certificates wait too, without a request of their own.
                if refusal.is_temporary() {
                    session = Err(refusal);
                }
                interval(certificate, HOUR).max(requested)
            }
        };
        timetable.insert(certificate.fingerprint, Timestamp(access.reader.now().0 + wait));
    }
}

/// Stores the advice for one certificate, and returns when the CA wants to be asked again.
async fn ask(
    access: &CatalogAccess,
    session: &Session,
    certificate: &SiteCertificate,
) -> Result<u64, Refusal> {
    let Some(identifier) = ca::identifier(certificate) else { return Ok(DEFAULT_INTERVAL) };

    let (advice, wait) = match session.account.renewal_info(&identifier).await {
        Ok(response) => response,
        Err(instant_acme::Error::Unsupported(_)) => return Ok(DEFAULT_INTERVAL),
        Err(error) => return Err(session.refusal(error)),
    };

    let window = advice.suggested_window;
    let [start, end] =
        [window.start, window.end].map(|it| it.unix_timestamp().max(0) as u64 * 1000);
    let advised = within(start, end, certificate.fingerprint);

    // An operator may have asked for a renewal since this round began.
    let view = access.reader.view();
    let stored = view.certificate_for(Tenant::DEFAULT, &certificate.names[0]);
    let is_unchanged = stored.is_some_and(|stored| **stored == *certificate);
    drop(view);

    let is_known = matches!(certificate.source, CertificateSource::Ordered { advised_renewal, .. } if advised_renewal == Some(advised));
    if start < end && is_unchanged && !is_known {
        let change = Change::Advise(certificate.fingerprint, advised);
        if let Err(error) = store::write(access, [change]).await {
            debug!(%error, "the advice on a renewal is not stored");
            return Ok(MINUTE);
        }
    }

    sleep(PACE).await;
    Ok(wait.as_millis().try_into().unwrap_or(u64::MAX))
}

/// A random time in a window. It is the same for the same window, so repeated advice writes nothing.
fn within(start: u64, end: u64, fingerprint: Fingerprint) -> Timestamp {
    let random = algorithms::hash::fnv1a(1, &fingerprint.0);

    Timestamp(start + random % end.saturating_sub(start).max(1))
}

/// Limits the CA's interval as RFC 9773, 4.3.2, asks, and so that a short certificate is checked several times.
fn interval(certificate: &SiteCertificate, requested: u64) -> u64 {
    let longest = (certificate.lifetime_ms() / 6).min(DAY);

    requested.max(MINUTE).min(longest)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::samples::ordered;

    #[test]
    fn the_ca_is_asked_at_most_each_minute_and_at_least_each_day() {
        for (lifetime, requested, expected) in [
            (90 * DAY, 6 * HOUR, 6 * HOUR),
            (90 * DAY, 0, MINUTE),
            (90 * DAY, u64::MAX, DAY),
            (6 * HOUR, 6 * HOUR, HOUR),
        ] {
            assert_eq!(interval(&ordered("a.test", 0, lifetime), requested), expected);
        }
    }

    #[test]
    fn renewals_are_spread_over_the_window() {
        let certificates = (0..200).map(|number| ordered(&format!("a{number}.test"), 0, DAY));
        let times = Vec::from_iter(certificates.map(|it| within(DAY, 2 * DAY, it.fingerprint).0));

        assert!(times.iter().all(|time| (DAY..2 * DAY).contains(time)));
        let early = times.iter().filter(|time| **time < DAY + 12 * HOUR).count();
        assert!((60..140).contains(&early), "{early}");
    }
}
