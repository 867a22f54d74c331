//! How certificates and ACME challenges get from the servers to a load balancer, and what it reports about them.
//!
//! They are not among the rows that agents cache, so only a load balancer that asks, and may, gets a key. Decision 0098.

use crate::BoxFuture;
use model::Timestamp;
use model::acl::Secret;
use model::route::{Group, Host, Users};
use model::site::{Challenge, Fingerprint};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// The source of a load balancer's certificates.
pub trait SiteCertificates: Send + Sync {
    /// Returns what this load balancer should have, once that differs from `request.known`, or else after about a minute.
    ///
    /// The future may be dropped at any time. After an error, the load balancer must keep what it has.
    fn next(&self, request: DeliveryRequest) -> BoxFuture<'_, Result<Delivery, DeliveryError>>;
}

/// What a load balancer asks for.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct DeliveryRequest {
    /// Whether it trusts no service with HAProxy's syntax, so that no label can read its files. Otherwise it gets only
    /// challenges.
    pub may_have_keys: bool,
    /// The groups in its settings; `*` stands for all. It gets keys for those that its machine was also granted.
    pub groups: Vec<String>,
    /// The certificates and password files that it has, whose secrets are not sent again.
    pub held: BTreeSet<Fingerprint>,
    /// The [`Delivery::version`] that it has completely; `None` gets a response at once.
    pub known: Option<u64>,
}

/// All that a load balancer should have. It must delete every other certificate, and answer no other challenge.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Delivery {
    /// A hash of everything but the keys. Versions have no order.
    pub version: u64,
    /// The routes whose keys this machine may have.
    pub granted: KeyGrant,
    /// The certificates, by fingerprint.
    pub certificates: Vec<DeliveredCertificate>,
    /// The names of the certificates for its groups that it may not have. It must not serve those sites in plain text.
    pub withheld: Vec<Host>,
    /// The pending challenges of all hosts.
    pub challenges: Vec<Challenge>,
    /// The password files of its routes. One is `None` for the same reasons as [`DeliveredCertificate::pem`].
    pub passwords: BTreeMap<Fingerprint, Option<Arc<Users>>>,
}

/// The groups of routes whose keys a machine may have. With any group, it also gets those of routes without a group.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash)]
pub enum KeyGrant {
    /// The servers have no record of this machine, because it has not joined with an invitation.
    #[default]
    NoRecord,
    /// The groups in its record, which may be none.
    Groups(Vec<Group>),
    /// It is a server, and stores all keys anyway.
    All,
}

/// A certificate in a [`Delivery`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DeliveredCertificate {
    /// Its identity.
    pub fingerprint: Fingerprint,
    /// The names for which to present it, sorted. No other certificate of the delivery has any of them.
    ///
    /// The certificate itself may list further names, for which it must not be chosen.
    pub names: Vec<Host>,
    /// When it expires.
    pub expires: Timestamp,
    /// The certificate, its intermediates and its key, as one PEM text.
    ///
    /// It is `None` if the load balancer holds it, or if the response is full. In that case the load balancer must ask
    /// again at once, without a known version.
    pub pem: Option<Secret>,
}

/// Why there is no [`Delivery`].
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum DeliveryError {
    /// No server has responded, or it has refused for this reason.
    #[error("{0}")]
    Unavailable(String),
}

/// What one load balancer does for the HTTPS of one host.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct HostAtEdge {
    /// The host or wildcard.
    pub host: Host,
    /// What new connections to its HTTPS port get.
    pub https: HttpsState,
    /// The tokens of the host's challenges that it answers; `None` if it is configured not to open the HTTP port.
    pub challenges: Option<Vec<String>>,
}

/// The certificate of a host at one load balancer.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum HttpsState {
    /// It presents this certificate, which may also be one of its own files.
    Serving {
        /// Its identity.
        fingerprint: Fingerprint,
        /// When it expires.
        expires: Timestamp,
    },
    /// It has no certificate for the host yet.
    Missing,
    /// It cannot get or use one. The reason continues a sentence that begins with the load balancer, and has the remedy.
    Barred(String),
}

impl KeyGrant {
    /// Whether it covers a route of this group, or a route without a group.
    pub fn covers(&self, group: Option<&Group>) -> bool {
        match (self, group) {
            (KeyGrant::NoRecord, _) => false,
            (KeyGrant::All, _) => true,
            (KeyGrant::Groups(granted), Some(group)) => granted.contains(group),
            (KeyGrant::Groups(granted), None) => !granted.is_empty(),
        }
    }
}
