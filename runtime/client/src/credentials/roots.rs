//! Judges a node's certificate by the saved roots, and finds the roots that have replaced them.

use super::Credentials;
use rustls::client::{verify_server_cert_signed_by_trust_anchor, verify_server_name};
use rustls::crypto::aws_lc_rs;
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::{CertificateError, Error};
use serde::Deserialize;

/// The file in which an agent keeps its certificate and the roots.
const NODE_FILE: &str = "tls/node.json";

/// How a certificate leads to the saved roots.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Issued {
    /// One of them has signed it.
    BySavedRoot,
    /// A root that one of them has cross-signed has signed it. After the next rotation it would not be recognised.
    ByNewerRoot,
}

/// Why a certificate does not prove that a node belongs to a cluster.
#[derive(Debug, Clone, PartialEq, thiserror::Error)]
pub(super) enum Rejection {
    #[error(
        "its certificate is from another cluster, or from a root that has replaced the saved one"
    )]
    OtherIssuer,
    #[error("{0}")]
    Invalid(Error),
}

impl From<Error> for Rejection {
    fn from(error: Error) -> Rejection {
        match error {
            // The roots of two clusters may have the same subject, in which case only the signature differs.
            Error::InvalidCertificate(
                CertificateError::UnknownIssuer | CertificateError::BadSignature,
            ) => Rejection::OtherIssuer,
            other => Rejection::Invalid(other),
        }
    }
}

/// Verifies the chain that a node has presented for `name`.
///
/// The name matters even on this machine: every service can get a certificate under the same roots, but without a name.
pub(super) fn verify(
    chain: &[CertificateDer<'_>],
    name: &str,
    roots: &str,
) -> Result<Issued, Rejection> {
    let (leaf, intermediates) = chain.split_first().ok_or(Error::NoCertificatesPresented)?;
    let leaf = ParsedCertificate::try_from(leaf)?;
    let roots = net::tls::authorities_in(roots).ok_or(Rejection::OtherIssuer)?;
    let name = ServerName::try_from(name).map_err(|_| Error::UnsupportedNameType)?;

    let algorithms = aws_lc_rs::default_provider().signature_verification_algorithms.all;
    let now = UnixTime::now();
    verify_server_cert_signed_by_trust_anchor(&leaf, &roots, intermediates, now, algorithms)?;
    verify_server_name(&leaf, &name)?;

    let is_direct = intermediates.is_empty()
        || verify_server_cert_signed_by_trust_anchor(&leaf, &roots, &[], now, algorithms).is_ok();

    Ok(if is_direct { Issued::BySavedRoot } else { Issued::ByNewerRoot })
}

/// What identifies the cluster with these roots.
pub(super) fn cluster_of(roots: &str) -> Option<String> {
    let root = pki::Certificate::from_pem(roots.as_bytes()).ok()?;

    Some(root.trust_domain().unwrap_or_else(|| root.fingerprint()))
}

/// The roots that this machine's agent trusts, if the user may read them and the agent is still in the same cluster.
pub(super) fn of_local_agent(credentials: &Credentials) -> Option<String> {
    #[derive(Deserialize)]
    struct NodeFile {
        roots: String,
    }

    let content = std::fs::read(credentials.data_dir.as_ref()?.join(NODE_FILE)).ok()?;
    let NodeFile { roots } = serde_json::from_slice(&content).ok()?;

    if cluster_of(&roots)? == credentials.cluster() { Some(roots) } else { None }
}
