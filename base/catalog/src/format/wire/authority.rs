//! The messages of the certificate authority. Since format 13.

use super::{strings, text_list};
use model::Index;
use model::authority::{self as ours, KeyKind};
use prost::Message;

#[derive(Clone, PartialEq, Message)]
pub(in crate::format) struct Authority {
    #[prost(string, tag = "1")]
    cluster_id: String,
    #[prost(message, repeated, tag = "2")]
    roots: Vec<Root>,
    #[prost(message, required, tag = "3")]
    settings: Settings,
    /// Since format 17, as are the bridges.
    #[prost(message, repeated, tag = "4")]
    peers: Vec<Peer>,
    #[prost(string, repeated, tag = "5")]
    bridges: Vec<String>,
}

#[derive(Clone, PartialEq, Message)]
struct Peer {
    #[prost(string, tag = "1")]
    datacenter: String,
    #[prost(string, tag = "2")]
    roots: String,
    #[prost(bool, tag = "3")]
    is_shut_out: bool,
}

#[derive(Clone, PartialEq, Message)]
struct Root {
    #[prost(string, tag = "1")]
    id: String,
    #[prost(string, tag = "2")]
    certificate: String,
    #[prost(string, tag = "3")]
    cross_signed: String,
    #[prost(string, tag = "4")]
    key: String,
    #[prost(string, tag = "5")]
    key_id: String,
    #[prost(bool, tag = "6")]
    is_rsa: bool,
    #[prost(uint32, tag = "7")]
    bits: u32,
    #[prost(uint64, tag = "8")]
    serial: u64,
    #[prost(int64, tag = "9")]
    not_before: i64,
    #[prost(int64, tag = "10")]
    not_after: i64,
    #[prost(int64, tag = "11")]
    longest_leaf: i64,
    #[prost(int64, optional, tag = "12")]
    listed_until: Option<i64>,
    #[prost(uint64, tag = "13")]
    created: u64,
}

#[derive(Clone, PartialEq, Message)]
struct Settings {
    #[prost(string, tag = "1")]
    shown: String,
    #[prost(int64, tag = "2")]
    leaf_lifetime: i64,
    #[prost(int64, tag = "3")]
    root_lifetime: i64,
    #[prost(bool, tag = "4")]
    is_rsa: bool,
    #[prost(uint32, tag = "5")]
    bits: u32,
    #[prost(bool, tag = "6")]
    is_forced: bool,
}

#[derive(Clone, PartialEq, Message)]
pub(in crate::format) struct Change {
    #[prost(message, required, tag = "1")]
    pub authority: Authority,
    #[prost(uint64, tag = "2")]
    pub unchanged: u64,
}

impl From<&ours::Authority> for Authority {
    fn from(it: &ours::Authority) -> Self {
        let root = |it: &ours::Root| Root {
            id: it.id.to_string(),
            certificate: it.certificate.to_string(),
            cross_signed: it.cross_signed.to_string(),
            key: it.key.to_string(),
            key_id: it.key_id.to_string(),
            is_rsa: it.key_kind.is_rsa,
            bits: it.key_kind.bits,
            serial: it.serial,
            not_before: it.not_before,
            not_after: it.not_after,
            longest_leaf: it.longest_leaf,
            listed_until: it.listed_until,
            created: it.created.0,
        };
        let roots = it.roots.iter().map(root).collect();
        Authority {
            cluster_id: it.cluster_id.to_string(),
            roots,
            settings: (&it.settings).into(),
            peers: it.peers.iter().map(Into::into).collect(),
            bridges: strings(&it.bridges),
        }
    }
}

impl From<Authority> for ours::Authority {
    fn from(it: Authority) -> Self {
        let root = |it: Root| ours::Root {
            id: it.id.into(),
            certificate: it.certificate.into(),
            cross_signed: it.cross_signed.into(),
            key: it.key.into(),
            key_id: it.key_id.into(),
            key_kind: KeyKind { is_rsa: it.is_rsa, bits: it.bits },
            serial: it.serial,
            not_before: it.not_before,
            not_after: it.not_after,
            longest_leaf: it.longest_leaf,
            listed_until: it.listed_until,
            created: Index(it.created),
        };
        let roots = it.roots.into_iter().map(root).collect();
        ours::Authority {
            cluster_id: it.cluster_id.into(),
            roots,
            settings: it.settings.into(),
            peers: it.peers.into_iter().map(Into::into).collect(),
            bridges: text_list(it.bridges),
        }
    }
}

impl From<&ours::PeerAuthority> for Peer {
    fn from(it: &ours::PeerAuthority) -> Self {
        Peer {
            datacenter: it.datacenter.to_string(),
            roots: it.roots.to_string(),
            is_shut_out: it.is_shut_out,
        }
    }
}

impl From<Peer> for ours::PeerAuthority {
    fn from(it: Peer) -> Self {
        ours::PeerAuthority {
            datacenter: it.datacenter.into(),
            roots: it.roots.into(),
            is_shut_out: it.is_shut_out,
        }
    }
}

impl From<&ours::Settings> for Settings {
    fn from(it: &ours::Settings) -> Self {
        Settings {
            shown: it.shown.to_string(),
            leaf_lifetime: it.leaf_lifetime,
            root_lifetime: it.root_lifetime,
            is_rsa: it.key_kind.is_rsa,
            bits: it.key_kind.bits,
            is_forced: it.is_forced,
        }
    }
}

impl From<Settings> for ours::Settings {
    fn from(it: Settings) -> Self {
        ours::Settings {
            shown: it.shown.into(),
            leaf_lifetime: it.leaf_lifetime,
            root_lifetime: it.root_lifetime,
            key_kind: KeyKind { is_rsa: it.is_rsa, bits: it.bits },
            is_forced: it.is_forced,
        }
    }
}

/// Encodes the settings of the authority for a server.
pub fn encode_authority_settings(settings: &ours::Settings) -> Vec<u8> {
    Settings::from(settings).encode_to_vec()
}

/// Decodes what [`encode_authority_settings`] has written; `None` for other bytes.
pub fn decode_authority_settings(bytes: &[u8]) -> Option<ours::Settings> {
    Settings::decode(bytes).ok().map(Into::into)
}
