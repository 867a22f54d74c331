//! The certificate authority of a cluster: its roots and its settings. No private key is part of it (decision 0029).
//!
//! Times are seconds since 1970, as in certificates.

use crate::{Index, Text};

/// The authority.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Authority {
    /// The first label of the trust domain; it never changes.
    pub cluster_id: Text,
    /// The roots that clients must trust, the oldest first. The last one signs.
    pub roots: Vec<Root>,
    /// How it signs.
    pub settings: Settings,
    /// The other datacenters whose CAs the servers know (decision 0076).
    pub peers: Vec<PeerAuthority>,
    /// The latest roots as PEM, the oldest first, each signed by its predecessor for its whole lifetime.
    /// A laptop or a peer that has missed rotations verifies the servers by them.
    pub bridges: Vec<Text>,
}

impl Authority {
    /// The host of all SPIFFE ids of the cluster.
    pub fn trust_domain(&self) -> String {
        format!("{}.consul", self.cluster_id)
    }

    /// The root that signs.
    pub fn active(&self) -> Option<&Root> {
        self.roots.last()
    }

    /// The CA of another datacenter.
    pub fn peer(&self, datacenter: &str) -> Option<&PeerAuthority> {
        self.peers.iter().find(|peer| peer.datacenter.as_str() == datacenter)
    }

    /// All listed roots as PEM.
    pub fn roots_pem(&self) -> String {
        self.roots.iter().map(|root| root.certificate.as_str()).collect()
    }

    /// The roots of all trusted peers as PEM.
    pub fn peer_roots_pem(&self) -> String {
        self.peers.iter().filter(|peer| !peer.is_shut_out).map(|peer| peer.roots.as_str()).collect()
    }
}

/// The certificate authority of another datacenter.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct PeerAuthority {
    /// The name of the datacenter.
    pub datacenter: Text,
    /// Its root certificates as PEM.
    pub roots: Text,
    /// Whether an operator has ended the trust in it.
    pub is_shut_out: bool,
}

impl PeerAuthority {
    /// The name under which `operator shut-out` excludes this datacenter.
    pub fn exclusion_name(&self) -> String {
        format!("datacenter:{}", self.datacenter)
    }
}

/// A root certificate.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Root {
    /// The certificate's fingerprint.
    pub id: Text,
    /// The certificate as PEM.
    pub certificate: Text,
    /// The same name and key, signed by the previous root, as PEM; empty without one.
    pub cross_signed: Text,
    /// The SHA-256 of its public key in hexadecimal, by which servers find the private key.
    pub key: Text,
    /// The key identifier in the certificate.
    pub key_id: Text,
    /// The kind of its key.
    pub key_kind: KeyKind,
    /// The lower 64 bits of its serial number.
    pub serial: u64,
    /// The first second of its validity.
    pub not_before: i64,
    /// The last second of its validity.
    pub not_after: i64,
    /// The longest lifetime of the certificates that it may have signed, in seconds.
    pub longest_leaf: i64,
    /// When it is removed from the list; `None` while it signs.
    pub listed_until: Option<i64>,
    /// The entry that added it; the catalog sets it.
    pub created: Index,
}

/// The algorithm and the size of a key.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct KeyKind {
    /// RSA, or else an elliptic curve.
    pub is_rsa: bool,
    /// The size of the modulus or of the curve.
    pub bits: u32,
}

impl Default for KeyKind {
    fn default() -> KeyKind {
        KeyKind { is_rsa: false, bits: 256 }
    }
}

/// What an operator can set.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Settings {
    /// Consul's `Config` as a JSON object, as it was given but without keys and certificates.
    pub shown: Text,
    /// The lifetime of the certificates of services and nodes, in seconds.
    pub leaf_lifetime: i64,
    /// The lifetime of new roots, in seconds.
    pub root_lifetime: i64,
    /// The kind of key of new roots.
    pub key_kind: KeyKind,
    /// Whether a new root is accepted without a signature of the previous one.
    pub is_forced: bool,
}

impl Default for Settings {
    /// Consul's defaults.
    fn default() -> Settings {
        Settings {
            shown: r#"{"IntermediateCertTTL":"8760h","LeafCertTTL":"72h","RootCertTTL":"87600h"}"#
                .into(),
            leaf_lifetime: 72 * 3600,
            root_lifetime: 87_600 * 3600,
            key_kind: KeyKind::default(),
            is_forced: false,
        }
    }
}
