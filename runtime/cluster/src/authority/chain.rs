//! The certificates that follow a leaf, so that it is accepted by everyone who trusts any root that is still listed.
//!
//! A rotation stores one link: the new root, signed by its predecessor. A node that has missed several rotations needs
//! all links back to the root that it knows.

use super::rotation;
use model::authority::{Authority, Root};
use pki::{Certificate, Issuer};

/// The most links that the TLS library of our nodes follows (`MAX_SUB_CA_COUNT` of webpki).
pub(super) const MAX_LINKS: usize = 6;

/// The stored links as PEM, newest first, from the root at index `signer` back until a root has no link.
pub(super) fn stored_links(authority: &Authority, signer: usize) -> Vec<&str> {
    let roots = authority.roots[..=signer].iter().rev();

    roots.map(|root| root.cross_signed.as_str()).take_while(|link| !link.is_empty()).collect()
}

/// Cross-signs the signing root with each older root that the stored links do not reach, for the certificate of a node.
/// Returns the links as concatenated PEM. A root is skipped if this server lacks its key.
///
/// Stored links end at a rotation that was forced, and at the roots that a restore has added.
pub(super) fn direct_links(
    authority: &Authority,
    signer: usize,
    issuer_of: impl Fn(&Root) -> Option<Issuer>,
    validity: std::ops::Range<i64>,
) -> String {
    let reached = stored_links(authority, signer).len().min(MAX_LINKS);
    let unreached = &authority.roots[..signer.saturating_sub(reached)];

    let link = |root: &Root| {
        let signing_root =
            Certificate::from_pem(authority.roots[signer].certificate.as_bytes()).ok()?;
        let terms = rotation::terms(authority, validity.start, validity.end).ok()?;

        Some(issuer_of(root)?.cross_sign(&terms, &signing_root).ok()?.pem())
    };

    unreached.iter().filter_map(link).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use model::authority::{PeerAuthority, Settings};
    use pki::{Algorithm, Key, Terms};
    use rutter_core::AuthorityChange;
    use std::collections::BTreeMap;

    const NOW: i64 = 1_800_000_000;

    /// An authority after these rotations, of which `f` is a forced one, and the keys of its roots.
    fn rotated(
        rotations: &str,
        peers: Vec<PeerAuthority>,
    ) -> (Authority, BTreeMap<String, String>) {
        let mut authority = Authority { peers, ..Authority::default() };
        let mut keys = BTreeMap::new();

        for rotation in format!("f{rotations}").chars() {
            let settings = Settings { is_forced: rotation == 'f', ..Settings::default() };
            let change = AuthorityChange { settings, rotates: true, ..AuthorityChange::default() };
            let active = authority.active().and_then(|root| issuer(root, &keys));
            let active = active.as_ref().ok_or_else(|| super::super::unavailable("no root yet"));

            let (next, key) = rotation::next(authority, &change, active, NOW).unwrap();
            keys.insert(next.active().unwrap().key.to_string(), key.unwrap().pem());
            authority = next;
        }

        (authority, keys)
    }

    fn issuer(root: &Root, keys: &BTreeMap<String, String>) -> Option<Issuer> {
        let key = Key::from_pem(keys.get(root.key.as_str())?.as_bytes()).ok()?;
        Issuer::new(Certificate::from_pem(root.certificate.as_bytes()).ok()?, key).ok()
    }

    #[test]
    fn a_year_later_the_bridges_still_reach_the_six_former_roots() {
        let later = NOW + 365 * 24 * 3600;
        let (authority, keys) = rotated("rrfrrfrr", vec![PeerAuthority::default()]);

        let terms =
            Terms { serial: 1, not_before: later, not_after: later + 60, ..Terms::default() };
        let subject = Key::generate(Algorithm::P256).unwrap().public();
        let leaf =
            issuer(authority.active().unwrap(), &keys).unwrap().sign(&terms, &subject).unwrap();
        let bridges = Vec::from_iter(
            authority.bridges.iter().map(|pem| Certificate::from_pem(pem.as_bytes()).unwrap()),
        );

        for (missed, root) in authority.roots.iter().rev().enumerate() {
            let root = Certificate::from_pem(root.certificate.as_bytes()).unwrap();
            assert_eq!(
                leaf.verify(&bridges, &root, later).is_ok(),
                missed <= 6,
                "{missed} rotations missed"
            );
        }
        // Laptops need them too, but a forced rotation is to end the trust in the earlier roots.
        assert_eq!(rotated("rr", Vec::new()).0.bridges.len(), 2);
        assert!(rotated("rf", Vec::new()).0.bridges.is_empty());
    }

    #[test]
    fn the_chain_of_a_node_reaches_every_listed_root() {
        for rotations in ["", "r", "rr", "rfr", "ff", "rrrrrrrrrrrrrrr"] {
            let (authority, keys) = rotated(rotations, Vec::new());
            let signer = authority.roots.len() - 1;

            let terms =
                Terms { serial: 1, not_before: NOW, not_after: NOW + 60, ..Terms::default() };
            let subject = Key::generate(Algorithm::P256).unwrap().public();
            let leaf =
                issuer(&authority.roots[signer], &keys).unwrap().sign(&terms, &subject).unwrap();

            let direct =
                direct_links(&authority, signer, |root| issuer(root, &keys), NOW..NOW + 60);
            let links = stored_links(&authority, signer)[..].concat() + &direct;
            let links = links.split_inclusive("-----END CERTIFICATE-----\n");
            let links =
                Vec::from_iter(links.map(|pem| Certificate::from_pem(pem.as_bytes()).unwrap()));

            for (nth, root) in authority.roots.iter().enumerate() {
                let root = Certificate::from_pem(root.certificate.as_bytes()).unwrap();
                assert_eq!(
                    leaf.verify(&links, &root, NOW),
                    Ok(()),
                    "root {nth} after {rotations:?}"
                );
            }
        }
    }
}
