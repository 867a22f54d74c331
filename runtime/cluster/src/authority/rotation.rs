//! The authority after a change of its configuration. Pure, except for random numbers.
//!
//! A replaced root signs the new one, so that clients which know only the old root accept new certificates. It stays
//! in the list for twice the longest lifetime of the certificates that it has signed.

use super::chain::MAX_LINKS;
use super::keys::name_of;
use super::{refused, unavailable};
use model::authority::{Authority, KeyKind, Root};
use pki::{Algorithm, Certificate, Issuer, Key, Purpose, Terms};
use rutter_core::{AuthorityChange, CertificateError};

/// The most roots in the list. A rotation beyond it is refused, or removes the oldest if it is forced.
const MAX_ROOTS: usize = 16;

/// A certificate is valid this long before it was made, for machines whose clocks are behind.
pub(crate) const BACKDATED_SECONDS: i64 = 60;

/// The active root with its private key, or the reason why this server lacks the key.
pub(super) type Active<'a> = Result<&'a Issuer, CertificateError>;

/// Applies a change of the configuration, and rotates the root if the change requires it. `now` is in seconds since
/// 1970.
///
/// Returns the new authority, and the key of its active root if the servers may not have stored that key yet.
pub(super) fn next(
    mut authority: Authority,
    change: &AuthorityChange,
    active: Active<'_>,
    now: i64,
) -> Result<(Authority, Option<Key>), CertificateError> {
    let invalid = |field: &'static str| move |error| refused(format!("{field}: {error}"));
    let key = change.key.as_ref().map(|key| Key::from_pem(key.0.as_bytes()));
    let key = key.transpose().map_err(invalid("PrivateKey"))?;
    let given = change.root.as_ref().map(|root| Certificate::from_pem(root.as_bytes()));
    let given = given.transpose().map_err(invalid("RootCert"))?;

    let settings = &change.settings;
    let keeps_root = authority.active().is_some_and(|root| {
        let is_same_key = match &key {
            Some(key) => name_of(key) == root.key.as_str(),
            // A forced change also replaces a root whose key is missing.
            None => {
                settings.key_kind == authority.settings.key_kind
                    && (active.is_ok() || !settings.is_forced)
            }
        };
        let is_same_certificate =
            given.as_ref().is_none_or(|given| given.fingerprint() == root.id.as_str());

        is_same_key && is_same_certificate && !change.rotates
    });

    authority.settings = settings.clone();
    if keeps_root && let Some(root) = authority.roots.last_mut() {
        root.longest_leaf = root.longest_leaf.max(settings.leaf_lifetime);
        return Ok((authority, key));
    }

    let new = match (given, key) {
        (Some(_), None) => return Err(refused("RootCert needs its PrivateKey")),
        (Some(root), Some(_)) if !(root.not_before..root.not_after).contains(&now) => {
            return Err(refused("RootCert: the certificate is not valid now"));
        }
        (Some(root), Some(key)) => Issuer::new(root, key).map_err(invalid("RootCert"))?,
        (None, key) => {
            let key = match key {
                Some(key) => Ok(key),
                None => Key::generate(algorithm(settings.key_kind)),
            };
            let terms = terms(&authority, now, now.saturating_add(settings.root_lifetime))?;
            Issuer::root(&terms, key.map_err(unavailable)?).map_err(invalid("RootCertTTL"))?
        }
    };
    let mut root = describe(&new, settings.leaf_lifetime);
    add_bridge(&mut authority, &active, new.certificate(), now)?;

    if let Some(old) = authority.roots.last_mut() {
        let until = now + 2 * old.longest_leaf;
        old.listed_until = Some(until);
        if !settings.is_forced {
            // Certificates that are signed while the old root is listed carry this link, so it must outlive them.
            let terms = terms(&authority, now, until + settings.leaf_lifetime)?;
            root.cross_signed =
                active?.cross_sign(&terms, new.certificate()).map_err(unavailable)?.pem().into();
        }
    }

    authority.roots.retain(|old| old.id != root.id);
    if authority.roots.len() >= MAX_ROOTS {
        if !settings.is_forced {
            return Err(refused(format!(
                "the CA has {MAX_ROOTS} roots; wait until the oldest is removed, or set ForceWithoutCrossSigning to remove it now"
            )));
        }
        authority.roots.remove(0);
    }

    authority.roots.push(root);
    Ok((authority, Some(new.into_key())))
}

/// Lets laptops and other datacenters verify a new root, however long they are away.
///
/// With other datacenters, a forced rotation gets a bridge too if the old key exists. That gives the old key no power that
/// it did not have.
fn add_bridge(
    authority: &mut Authority,
    active: &Active<'_>,
    new: &Certificate,
    now: i64,
) -> Result<(), CertificateError> {
    if authority.settings.is_forced && authority.peers.is_empty() {
        // The earlier bridges would lead nowhere.
        authority.bridges.clear();
        return Ok(());
    }
    let Ok(old) = active else { return Ok(()) };

    let bridge =
        old.cross_sign(&terms(authority, now, new.not_after)?, new).map_err(unavailable)?;
    authority.bridges.push(bridge.pem().into());
    if authority.bridges.len() > MAX_LINKS {
        authority.bridges.remove(0);
    }
    Ok(())
}

/// When the leader replaces the active root: early enough for all certificates to be renewed under the next, but not
/// before two thirds of its lifetime. Servers warn from 30 days before its end on.
pub(super) fn due_at(root: &Root) -> i64 {
    const MARGIN: i64 = 15 * 24 * 3600;

    let lifetime = root.not_after - root.not_before - BACKDATED_SECONDS;
    let lead_time = MARGIN.max(2 * root.longest_leaf).min(lifetime / 3);

    root.not_after - lead_time
}

/// The authority without the former roots whose `listed_until` has passed, or `None` if there is no root to remove.
pub(super) fn pruned(authority: &Authority, now: i64) -> Option<Authority> {
    let mut next = Authority { roots: Vec::new(), ..authority.clone() };
    let mut follows_removed = false;

    for root in &authority.roots {
        let is_over = root.listed_until.is_some_and(|until| until <= now);
        if !is_over {
            // The link to a removed root leads nowhere.
            let cross_signed = if follows_removed { "".into() } else { root.cross_signed.clone() };
            next.roots.push(Root { cross_signed, ..root.clone() });
        }
        follows_removed = is_over;
    }

    (next.roots.len() < authority.roots.len()).then_some(next)
}

fn algorithm(kind: KeyKind) -> Algorithm {
    match (kind.is_rsa, kind.bits) {
        (true, 4096) => Algorithm::Rsa4096,
        (true, _) => Algorithm::Rsa2048,
        (false, 384) => Algorithm::P384,
        (false, 521) => Algorithm::P521,
        (false, _) => Algorithm::P256,
    }
}

/// The fields of a root certificate, or of the cross-signed certificate that links one root to another.
pub(super) fn terms(
    authority: &Authority,
    now: i64,
    not_after: i64,
) -> Result<Terms, CertificateError> {
    // Keep 53 of the 128 bits, because clients read `SerialNumber` as a JSON number, which is exact only up to that
    // size.
    let serial = (pki::random_serial().map_err(unavailable)? >> 75).max(1);

    Ok(Terms {
        common_name: format!("Consul CA {serial}"),
        serial,
        not_before: now - BACKDATED_SECONDS,
        not_after,
        uri: Some(format!("spiffe://{}", authority.trust_domain())),
        purpose: Purpose::Authority { permitted: Vec::new() },
        ..Terms::default()
    })
}

/// The catalog's row for a new root.
fn describe(issuer: &Issuer, longest_leaf: i64) -> Root {
    let certificate = issuer.certificate();
    let (is_rsa, bits) = issuer.key().public().size();

    Root {
        id: certificate.fingerprint().into(),
        certificate: certificate.pem().into(),
        key: name_of(issuer.key()).into(),
        key_id: pki::colon_hex(&certificate.key_id).into(),
        key_kind: KeyKind { is_rsa, bits },
        serial: certificate.serial.iter().fold(0, |sum, &byte| sum << 8 | u64::from(byte)),
        not_before: certificate.not_before,
        not_after: certificate.not_after,
        longest_leaf,
        ..Root::default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use model::authority::Settings;

    const NOW: i64 = 1_800_000_000;

    fn change(leaf_lifetime: i64, rotates: bool, is_forced: bool) -> AuthorityChange {
        let settings = Settings { leaf_lifetime, is_forced, ..Settings::default() };
        AuthorityChange { settings, rotates, ..AuthorityChange::default() }
    }

    fn lost() -> Active<'static> {
        Err(unavailable("lost"))
    }

    #[test]
    fn a_replaced_root_is_listed_until_its_longest_certificates_have_ended() {
        let (first, key) =
            next(Authority::default(), &change(900, false, false), lost(), NOW).unwrap();
        let certificate = Certificate::from_pem(first.roots[0].certificate.as_bytes()).unwrap();
        let issuer = Issuer::new(certificate, key.unwrap()).unwrap();
        let (shorter, _) = next(first, &change(10, false, false), Ok(&issuer), NOW).unwrap();
        let (rotated, _) = next(shorter, &change(10, true, false), Ok(&issuer), NOW).unwrap();
        assert!(rotated.roots.len() == 2 && !rotated.roots[1].cross_signed.is_empty());
        assert_eq!(pruned(&rotated, NOW + 1799), None);
        let left = pruned(&rotated, NOW + 1800).unwrap().roots;
        assert_eq!(left, [Root { cross_signed: "".into(), ..rotated.roots[1].clone() }]);
    }

    #[test]
    fn without_the_key_only_a_forced_change_rotates() {
        let (mut authority, _) =
            next(Authority::default(), &change(9, false, false), lost(), NOW).unwrap();
        let error = next(authority.clone(), &change(9, true, false), lost(), NOW).unwrap_err();
        assert_eq!(error, unavailable("lost"));
        for count in 2..MAX_ROOTS + 3 {
            authority = next(authority, &change(9, false, true), lost(), NOW).unwrap().0;
            assert_eq!(authority.roots.len(), count.min(MAX_ROOTS));
        }
    }
}
