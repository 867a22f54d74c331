//! Verifies a server against the root that an invitation pins. This module does no I/O.
//!
//! Knowing the invitation's secret would prove nothing, because every machine of an autoscaling group has it.

use crate::authority::BACKDATED_SECONDS;
use crate::protocol::invitations::Introduction;
use pki::Certificate;

/// The most certificates that are read from one text.
const MAX_CERTIFICATES: usize = 96;

/// Why the secret must not be sent.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Distrust {
    /// The certificate is not from the pinned root or one of its successors, or is not a server's.
    OtherCluster,
    /// This machine's clock is ahead by so many seconds.
    WrongClock(i64),
    /// The certificate is genuine, but not valid now.
    Expired,
}

/// The readable certificates of a text in PEM.
pub(super) fn certificates(pem: &str) -> Vec<Certificate> {
    let readable = pki::pem::each_certificate(pem.as_bytes()).take(MAX_CERTIFICATES).flatten();
    readable.filter_map(|der| Certificate::from_der(&der)).collect()
}

/// Checks the chain that a server has presented in the TLS handshake. `now` is in seconds since 1970.
pub(super) fn verify(
    pin: &[u8; 32],
    chain: &[Certificate],
    introduction: &Introduction,
    now: i64,
) -> Result<(), Distrust> {
    let Some((leaf, links)) = chain.split_first() else { return Err(Distrust::OtherCluster) };

    // The chain is judged at the time of its issue, so that a wrong clock is not mistaken for another cluster.
    let issued = leaf.not_before.saturating_add(BACKDATED_SECONDS);
    let roots = trusted_roots(pin, &introduction.roots);
    if !is_of_server(leaf) || !roots.iter().any(|root| leaf.verify(links, root, issued).is_ok()) {
        return Err(Distrust::OtherCluster);
    }

    let ahead = now.saturating_sub(introduction.time_s);
    if ahead.saturating_abs() > BACKDATED_SECONDS {
        return Err(Distrust::WrongClock(ahead));
    }
    if !(leaf.not_before..=leaf.not_after).contains(&now) {
        return Err(Distrust::Expired);
    }
    Ok(())
}

/// The offered certificates that have the pinned key, or that descend from it. Predecessors must come first.
///
/// A present root is self-signed, so it is accepted by the link that has the same key.
fn trusted_roots(pin: &[u8; 32], offered: &str) -> Vec<Certificate> {
    let mut trusted: Vec<Certificate> = Vec::new();

    for root in certificates(offered) {
        if root.key_hash() == *pin || trusted.iter().rev().any(|known| root.succeeds(known)) {
            trusted.push(root);
        }
    }
    trusted
}

/// Agents and services have certificates of the same root, so the SPIFFE id must be checked too.
fn is_of_server(leaf: &Certificate) -> bool {
    let id = leaf.uri().and_then(|uri| uri.strip_prefix("spiffe://")?.split_once('/'));
    id.is_some_and(|(_, path)| path.starts_with("agent/server/dc/"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use pki::{Algorithm, Issuer, Key, Purpose, Terms};

    const NOW: i64 = 1_800_000_000;
    const SERVER: &str = "agent/server/dc/dc1";

    fn authority_until(not_after: i64) -> Terms {
        let purpose = Purpose::Authority { permitted: Vec::new() };
        Terms { common_name: "CA".into(), serial: 1, not_after, purpose, ..Terms::default() }
    }

    fn root(algorithm: Algorithm) -> Issuer {
        Issuer::root(&authority_until(2 * NOW), Key::generate(algorithm).unwrap()).unwrap()
    }

    fn leaf(issuer: &Issuer, path: &str) -> [Certificate; 1] {
        let uri = Some(format!("spiffe://t.consul/{path}"));
        let terms = Terms {
            serial: 2,
            not_before: NOW - 60,
            not_after: NOW + 600,
            uri,
            ..Terms::default()
        };

        [issuer.sign(&terms, &Key::generate(Algorithm::P256).unwrap().public()).unwrap()]
    }

    #[test]
    fn only_a_server_under_the_pinned_root_or_its_successors_is_trusted() {
        let [first, second, third] = [Algorithm::P256, Algorithm::P384, Algorithm::P256].map(root);
        let long_ago = authority_until(1000);
        let to_second = first.cross_sign(&long_ago, second.certificate()).unwrap();
        let to_third = second.cross_sign(&long_ago, third.certificate()).unwrap();
        let of_agent = Terms { purpose: Purpose::ServerAndClient, ..authority_until(2 * NOW) };
        let no_authority = first.cross_sign(&of_agent, third.certificate()).unwrap();

        for (signer, path, links, is_trusted) in [
            (&first, SERVER, vec![], true),
            (&third, SERVER, vec![&to_second, &to_third], true),
            (&third, SERVER, vec![&to_third], false),
            (&third, SERVER, vec![], false),
            (&third, SERVER, vec![&no_authority], false),
            (&first, "agent/client/dc/dc1/id/a1", vec![], false),
            (&first, "ns/default/dc/dc1/svc/web", vec![], false),
        ] {
            let offered = [&[first.certificate()], &links[..], &[signer.certificate()]].concat();
            let roots = offered.iter().map(|it| it.pem()).collect();

            let verified = verify(
                &first.certificate().key_hash(),
                &leaf(signer, path),
                &Introduction { roots, time_s: NOW, ..Introduction::default() },
                NOW,
            );
            let expected = if is_trusted { Ok(()) } else { Err(Distrust::OtherCluster) };
            assert_eq!(verified, expected, "{path} with {} links", links.len());
        }
    }

    #[test]
    fn a_wrong_clock_is_told_from_an_expired_certificate() {
        let root = root(Algorithm::P256);

        for (own, cluster, expected) in [
            (NOW - 60, NOW, Ok(())),
            (NOW + 60, NOW, Ok(())),
            (0, NOW, Err(Distrust::WrongClock(-NOW))),
            (NOW + 7200, NOW, Err(Distrust::WrongClock(7200))),
            (NOW + 7200, NOW + 7200, Err(Distrust::Expired)),
        ] {
            let introduction = Introduction {
                roots: root.certificate().pem(),
                time_s: cluster,
                ..Introduction::default()
            };
            assert_eq!(
                verify(&root.certificate().key_hash(), &leaf(&root, SERVER), &introduction, own),
                expected
            );
        }
    }
}
