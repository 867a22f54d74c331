//! Decides which roots a datacenter takes from another. This module does no I/O.
//!
//! The primary learns the roots of each datacenter, and all others learn them from the primary. So two reports never
//! compete. While the primary is away, the bridges in the servers' certificates cover rotations.

use crate::authority::AuthoritySetup;
use catalog::View;
use model::Tenant;
use model::authority::{Authority, PeerAuthority};

/// The peers to store after reading the CA of the datacenter `name` over a verified connection.
pub(super) fn learned(
    setup: &AuthoritySetup,
    ours: &Authority,
    name: &str,
    theirs: &Authority,
) -> Vec<PeerAuthority> {
    let is_trusted = match ours.peer(name) {
        Some(peer) => !peer.is_shut_out,
        // This datacenter was rebuilt from a backup that is older than the invitation, and an operator has connected
        // the two with `ca_file`.
        None => theirs.peer(&setup.datacenter).is_some(),
    };
    if !is_trusted {
        return Vec::new();
    }

    let itself = PeerAuthority {
        datacenter: name.into(),
        roots: theirs.roots_pem().into(),
        is_shut_out: false,
    };
    match &setup.primary {
        None => vec![itself],
        Some(primary) if primary == name => {
            let third =
                theirs.peers.iter().filter(|peer| peer.datacenter.as_str() != setup.datacenter);
            third.cloned().chain([itself]).collect()
        }
        Some(_) => Vec::new(),
    }
}

/// The peers, each shut out exactly if an operator has excluded it.
pub(super) fn with_exclusions(authority: &Authority, view: &View) -> Vec<PeerAuthority> {
    let mut peers = authority.peers.clone();

    for peer in &mut peers {
        let exclusion = view.acl(Tenant::DEFAULT).exclusion(&peer.exclusion_name());
        peer.is_shut_out = exclusion.is_some_and(|it| it.lifted.is_none());
    }
    peers
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A CA with these peers, of which `!` marks those that are shut out.
    fn knowing(peers: &str) -> Authority {
        let peers = peers.split_whitespace().map(|name| PeerAuthority {
            datacenter: name.trim_start_matches('!').into(),
            is_shut_out: name.starts_with('!'),
            ..PeerAuthority::default()
        });
        Authority { peers: peers.collect(), ..Authority::default() }
    }

    #[test]
    fn only_the_primary_vouches_for_third_datacenters() {
        for (own, our_peers, other, their_peers, expected) in [
            ("main", "b", "b", "main c", "b"),
            ("main", "!b", "b", "main", ""),
            ("main", "", "b", "main", "b"),
            ("main", "", "b", "", ""),
            ("b", "main", "main", "b c !d", "c !d main"),
            ("b", "main c", "c", "main b d", ""),
        ] {
            let primary = (own != "main").then(|| "main".to_owned());
            let setup =
                AuthoritySetup { datacenter: own.into(), primary, ..AuthoritySetup::default() };

            let found = learned(&setup, &knowing(our_peers), other, &knowing(their_peers));
            assert_eq!(found, knowing(expected).peers, "{own} with {our_peers:?} reads {other}");
        }
    }
}
