//! TLS. This file is for clients of other programs: which certificates they accept, and errors with Go's texts.
//!
//! Our own ports have a [`Tls`] (`port`), which gets `settings` with `certificates`; `refusal` explains failures.
//! `https` tells an overloaded server from one without TLS. `ended` and `rejections` let nodes repair their certificates.

mod certificates;
mod ended;
mod https;
mod port;
mod refusal;
mod rejections;
mod settings;
mod verifier;

pub use certificates::{Certificates, Identity, NodeCertificate};
pub use https::{HttpsError, open_https};
pub(crate) use port::drain;
pub use port::{
    Connection, Duplex, Expected, HANDSHAKE, HANDSHAKE_LIMIT, HTTP_2, OutgoingTls, Presented, Role,
    Tls,
};
pub use refusal::Refusal;
pub use settings::{BetweenNodes, OwnCertificate, Prepared, Settings, has_suite};

use crate::dial::call_text;
use pki::pem;
use rustls::client::WantsClientCert;
use rustls::crypto::aws_lc_rs;
use rustls::pki_types::ServerName;
use rustls::{CertificateError, ClientConfig, ConfigBuilder, Error, RootCertStore};
use std::io;
use std::path::Path;
use std::sync::Arc;
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;
use verifier::Verifier;

/// Which server certificates a client accepts.
#[derive(Debug)]
pub enum Trust {
    /// Certificates for the server's name that one of these authorities has issued, or that are its own.
    Authorities(RootCertStore),
    /// Any certificate (`TLSSkipVerify`, `CONSUL_HTTP_SSL_VERIFY=false`).
    Anybody,
}

/// Why a TLS handshake failed. Data that was sent before is lost with the connection.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum HandshakeError {
    /// The server does not use TLS on this port.
    #[error("tls: first record does not look like a TLS handshake")]
    NotTls,
    /// The error in Go's words.
    #[error("{0}")]
    Refused(String),
}

/// The certificate authorities that this machine trusts, or those in `SSL_CERT_FILE` and `SSL_CERT_DIR`. Skips
/// certificates that cannot be read.
pub fn system_authorities() -> RootCertStore {
    let mut store = RootCertStore::empty();
    store.add_parsable_certificates(rustls_native_certs::load_native_certs().certs);
    store
}

/// Why certificates or keys cannot be used. The message says which of them is at fault.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct SetupError(String);

/// The certificate authorities in a PEM file; an error names the file.
pub fn authorities(file: &Path) -> Result<RootCertStore, SetupError> {
    let failed = |why: &dyn std::fmt::Display| SetupError(format!("{}: {why}", file.display()));
    let bytes = std::fs::File::open(file)
        .and_then(algorithms::input::document)
        .map_err(|error| failed(&error))?;
    let certificates = pem::certificates(&bytes).map_err(|error| failed(&error))?;

    let mut store = RootCertStore::empty();
    store.add_parsable_certificates(certificates);
    if store.is_empty() { Err(failed(&"it has no valid CA certificate")) } else { Ok(store) }
}

/// The certificate authorities in a text in PEM; `None` if it has none.
///
/// Damaged blocks are skipped: the text may be stored in the catalog, and its other authorities must go on working.
pub fn authorities_in(text: &str) -> Option<RootCertStore> {
    let mut store = RootCertStore::empty();
    store.add_parsable_certificates(pem::each_certificate(text.as_bytes()).flatten());
    (!store.is_empty()).then_some(store)
}

/// The `SubjectPublicKeyInfo` in DER of the public key or the certificate in a text in PEM.
pub fn public_key(text: &str) -> Option<Vec<u8>> {
    if let Some(key) = pem::public_key(text.as_bytes()) {
        return Some(key);
    }
    let certificate = pem::each_certificate(text.as_bytes()).next()?.ok()?;
    Some(webpki::EndEntityCert::try_from(&certificate).ok()?.subject_public_key_info().to_vec())
}

/// Begins a client's configuration.
pub fn client(trust: Trust) -> ConfigBuilder<ClientConfig, WantsClientCert> {
    ClientConfig::builder_with_provider(Arc::new(aws_lc_rs::default_provider()))
        .with_safe_default_protocol_versions()
        .expect("the provider speaks TLS 1.2 and 1.3")
        .dangerous()
        .with_custom_certificate_verifier(Arc::new(Verifier::new(trust)))
}

/// Performs a TLS handshake with the server `name`.
pub async fn open(
    config: Arc<ClientConfig>,
    stream: TcpStream,
    name: &str,
) -> Result<TlsStream<TcpStream>, HandshakeError> {
    let spoken = TlsConnector::from(config).connect(server_name(name)?, stream).await;
    spoken.map_err(|error| explain(&error, name))
}

fn server_name(name: &str) -> Result<ServerName<'static>, HandshakeError> {
    ServerName::try_from(name.to_owned())
        .map_err(|_| HandshakeError::Refused(format!("tls: {name:?} is no name of a server")))
}

/// Go's text for a failed handshake.
fn explain(error: &io::Error, name: &str) -> HandshakeError {
    let inner = error.get_ref().and_then(|inner| inner.downcast_ref::<Error>());
    HandshakeError::Refused(match inner {
        None => call_text("read", error),
        Some(Error::InvalidMessage(_)) => return HandshakeError::NotTls,
        Some(Error::InvalidCertificate(why)) => {
            format!("tls: failed to verify certificate: {}", certificate(why, name))
        }
        Some(other) => format!("tls: {other}"),
    })
}

fn certificate(why: &CertificateError, name: &str) -> String {
    use CertificateError as Why;
    match why {
        Why::UnknownIssuer => "x509: certificate signed by unknown authority".to_owned(),
        Why::Expired
        | Why::ExpiredContext { .. }
        | Why::NotValidYet
        | Why::NotValidYetContext { .. } => {
            "x509: certificate has expired or is not yet valid".to_owned()
        }
        Why::NotValidForNameContext { presented, .. } => {
            format!("x509: certificate is valid for {}, not {name}", presented.join(", "))
        }
        Why::NotValidForName => format!("x509: certificate is not valid for {name}"),
        other => format!("x509: {other}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn certificate_errors_have_gos_texts() {
        let unknown = certificate(&CertificateError::UnknownIssuer, "x");
        assert_eq!(unknown, "x509: certificate signed by unknown authority");
        let expired = certificate(&CertificateError::Expired, "x");
        assert_eq!(expired, "x509: certificate has expired or is not yet valid");
    }
}
