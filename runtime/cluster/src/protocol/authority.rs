//! The requests of a node to the certificate authority on a server. No response contains a private key.

use super::failure::{Cause, RpcFailure};
use catalog::format::{decode_authority_settings, encode_authority_settings};
use model::Index;
use model::acl::Secret;
use prost::{Message, Oneof};
use rutter_core::{AuthorityChange, CertificateError};

/// A request to the authority; `operation` is `None` if this version does not know it.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct Request {
    #[prost(oneof = "Operation", tags = "1, 2, 3, 4")]
    pub operation: Option<Operation>,
}

#[derive(Clone, PartialEq, Oneof)]
pub(crate) enum Operation {
    /// Creates the authority unless it exists.
    #[prost(message, tag = "1")]
    Create(()),
    #[prost(message, tag = "2")]
    Sign(Signing),
    #[prost(message, tag = "3")]
    Configure(Change),
    /// Stores the key of a root from a backup, as PEM.
    #[prost(message, tag = "4")]
    KeepKey(super::values::Tokens),
}

/// Requests the certificate of a service, or that of a node if `service` is empty.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct Signing {
    #[prost(bytes = "vec", tag = "1")]
    pub public_key: Vec<u8>,
    #[prost(string, tag = "2")]
    pub service: String,
    #[prost(string, tag = "3")]
    pub node: String,
    #[prost(string, repeated, tag = "4")]
    pub dns_names: Vec<String>,
    #[prost(string, repeated, tag = "5")]
    pub addresses: Vec<String>,
    /// The digest of the secret with which a node proves its right to its name.
    #[prost(bytes = "vec", tag = "6")]
    pub digest: Vec<u8>,
    /// The secret itself, and then the node's voucher if it has one. They are sent only over TLS.
    #[prost(message, optional, tag = "7")]
    pub secret: Option<super::values::Tokens>,
}

/// An [`AuthorityChange`].
#[derive(Clone, PartialEq, Message)]
#[prost(skip_debug)]
pub(crate) struct Change {
    #[prost(bytes = "vec", tag = "1")]
    settings: Vec<u8>,
    #[prost(string, optional, tag = "2")]
    key: Option<String>,
    #[prost(string, optional, tag = "3")]
    root: Option<String>,
    #[prost(bool, tag = "4")]
    rotates: bool,
    #[prost(uint64, optional, tag = "5")]
    unchanged: Option<u64>,
}

// Not derived, because a change may contain a private key.
impl std::fmt::Debug for Change {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        out.write_str("Change")
    }
}

/// The response. Only `index` is set unless a certificate was requested.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct Signed {
    #[prost(string, tag = "1")]
    pub chain: String,
    #[prost(string, tag = "2")]
    pub uri: String,
    /// The id of the root that signed.
    #[prost(string, tag = "3")]
    pub root: String,
    /// The last change of the authority.
    #[prost(uint64, tag = "4")]
    pub index: u64,
    /// All root certificates as PEM. Set only if a node's certificate was requested.
    #[prost(string, tag = "5")]
    pub roots: String,
    /// The roots of the other datacenters as PEM. Set only for a server.
    #[prost(string, tag = "6")]
    pub peer_roots: String,
}

impl From<AuthorityChange> for Change {
    fn from(
        AuthorityChange { settings, key, root, rotates, unchanged }: AuthorityChange,
    ) -> Change {
        let settings = encode_authority_settings(&settings);
        let key = key.map(|key| key.0.to_string());
        Change { settings, key, root, rotates, unchanged: unchanged.map(|index| index.0) }
    }
}

impl Change {
    /// `None` if the settings are unreadable.
    pub fn read(self) -> Option<AuthorityChange> {
        let Change { settings, key, root, rotates, unchanged } = self;
        let settings = decode_authority_settings(&settings)?;
        let key = key.map(|key| Secret(key.into()));
        Some(AuthorityChange { settings, key, root, rotates, unchanged: unchanged.map(Index) })
    }
}

impl From<CertificateError> for RpcFailure {
    fn from(error: CertificateError) -> RpcFailure {
        match error {
            CertificateError::Disabled => RpcFailure::new(Cause::NotFound, ""),
            CertificateError::Refused(text) => RpcFailure::new(Cause::Refused, text),
            // Not `Unavailable`, which the agent would repeat for seconds before it reports the cause.
            CertificateError::Unavailable(text) => RpcFailure::new(Cause::Busy, text),
        }
    }
}

impl From<RpcFailure> for CertificateError {
    fn from(failure: RpcFailure) -> CertificateError {
        match failure.cause() {
            Cause::NotFound => CertificateError::Disabled,
            Cause::Refused => CertificateError::Refused(failure.text),
            // This is Consul's wording for an agent that reaches no server.
            Cause::NoLeader => CertificateError::Unavailable("No known Consul servers".to_owned()),
            _ => CertificateError::Unavailable(failure.text),
        }
    }
}
