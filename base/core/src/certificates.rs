//! The certificate authority of the cluster, as servers and client agents offer it (decision 0029).

use crate::{BoxFuture, Credential};
use model::acl::Secret;
use model::authority::{Authority, Settings};
use model::{Index, Row};
use std::net::IpAddr;
use std::sync::Arc;
use std::time::SystemTime;

/// Why the authority did not do what was requested.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum CertificateError {
    /// The server has no authority. Nothing changed; an operator must enable it.
    #[error("Connect must be enabled in order to use this endpoint")]
    Disabled,
    /// The request is not acceptable. Nothing changed.
    #[error("{0}")]
    Refused(String),
    /// It is not possible now. The text has the cause, and the remedy if an operator must act; otherwise retry.
    #[error("{0}")]
    Unavailable(String),
}

/// A certificate with its private key, which has never left this process.
#[derive(Debug, Clone)]
pub struct Issued {
    /// The certificate as PEM, followed by the cross-signed root during a rotation.
    pub chain: String,
    /// The key as PEM.
    pub key: Secret,
    /// The serial number in hexadecimal, with colons.
    pub serial: String,
    /// The SPIFFE id.
    pub uri: String,
    /// The start of its validity.
    pub not_before: SystemTime,
    /// The end of its validity.
    pub not_after: SystemTime,
    /// When it should be replaced: at a random point between 60 and 90 % of its lifetime.
    pub renew_at: SystemTime,
    /// The id of the root that signed it.
    pub root: String,
    /// The last change of the authority that the signing server knew.
    pub authority_index: Index,
    /// For blocking queries: higher than that of the previous certificate of the same service on this node.
    pub index: Index,
}

/// The certificate of this node, and whom it must trust.
#[derive(Debug, Clone)]
pub struct NodeCertificate {
    /// The certificate and its key.
    pub issued: Issued,
    /// All current roots as PEM.
    pub roots: String,
    /// For a server: the roots of the other datacenters as PEM.
    pub peer_roots: String,
    /// What to pass to [`Certificates::roots_changed`].
    pub roots_index: Index,
}

/// A new configuration of the authority.
#[derive(Debug, Clone, Default)]
pub struct AuthorityChange {
    /// The new settings. Another kind of key causes a rotation.
    pub settings: Settings,
    /// The key for the root as PEM. Another one than that of the active root causes a rotation.
    pub key: Option<Secret>,
    /// The certificate for that key as PEM; without it one is made.
    pub root: Option<String>,
    /// Whether a new root is made in any case.
    pub rotates: bool,
    /// The change is made only if the authority was last modified at this index.
    pub unchanged: Option<Index>,
}

/// The authority. Every method creates it if this is its first use.
pub trait Certificates: Send + Sync {
    /// The roots and the settings, as this node knows them. Changes touch `Watch::Authority`.
    fn authority(&self) -> BoxFuture<'_, Result<Arc<Row<Authority>>, CertificateError>>;

    /// Waits until the authority is no longer that of this index. A change of its settings counts, too.
    fn roots_changed(&self, since: Index) -> BoxFuture<'_, ()>;

    /// Replaces the settings, and the root if they require it.
    fn configure(
        &self,
        credential: Credential,
        change: AuthorityChange,
    ) -> BoxFuture<'_, Result<(), CertificateError>>;

    /// The certificate of a service, and whether it was cached. One that is due is replaced; if that fails, it is
    /// returned as long as it is valid.
    fn leaf<'c>(
        &'c self,
        credential: Credential,
        service: &'c str,
    ) -> BoxFuture<'c, Result<(Arc<Issued>, bool), CertificateError>>;

    /// Waits until a certificate is due: its time for renewal has come, or another root signs.
    fn due<'c>(&'c self, issued: &'c Issued) -> BoxFuture<'c, ()>;

    /// A new certificate for both sides of this node's connections, for `localhost`, 127.0.0.1 and these names and
    /// addresses. A server's is also for `server.DC.DOMAIN`. A client agent's is for `client.DC.DOMAIN`, and is refused
    /// for names that could pass for those of a server.
    fn node(
        &self,
        dns_names: Vec<String>,
        addresses: Vec<IpAddr>,
    ) -> BoxFuture<'_, Result<NodeCertificate, CertificateError>>;
}
