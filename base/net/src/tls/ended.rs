//! Lets the handshake succeed with a server's certificate from the cluster's authority, although that has ended.
//!
//! Servers need each other to elect a leader, and may need that leader to get new certificates. So they must be able to
//! meet without valid ones. Their verifiers only check that the certificate *was* valid. The port then finds out by
//! [`has_ended`] that it no longer is, and accepts it between the servers of one log and nowhere else.

use super::certificates::{is_of_issued_server, validity};
use rustls::client::danger::HandshakeSignatureValid;
use rustls::pki_types::{CertificateDer, UnixTime};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::{DigitallySignedStruct, DistinguishedName, Error, SignatureScheme};
use std::sync::Arc;
use std::time::Duration;

/// The authority backdates a certificate by this many seconds. The links of its chain were valid when it was signed.
const BACKDATED_SECONDS: u64 = 60;

/// Whether this is a server's certificate from the cluster's authority whose time is over.
pub(super) fn has_ended(certificate: &CertificateDer<'_>, now: UnixTime) -> bool {
    time_to_verify(certificate, now) != now
}

/// The time of its signing for such a certificate, and the present time for any other.
pub(super) fn time_to_verify(certificate: &CertificateDer<'_>, now: UnixTime) -> UnixTime {
    match validity(certificate) {
        Some(valid) if now.as_secs() > *valid.end() && is_of_issued_server(certificate) => {
            let signed = (valid.start() + BACKDATED_SECONDS).min(*valid.end());
            UnixTime::since_unix_epoch(Duration::from_secs(signed))
        }
        _ => now,
    }
}

/// A verifier of clients that applies [`time_to_verify`].
#[derive(Debug)]
pub(super) struct AlsoEnded(pub Arc<dyn ClientCertVerifier>);

impl ClientCertVerifier for AlsoEnded {
    fn client_auth_mandatory(&self) -> bool {
        self.0.client_auth_mandatory()
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        self.0.root_hint_subjects()
    }

    fn verify_client_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        self.0.verify_client_cert(end_entity, intermediates, time_to_verify(end_entity, now))
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        dss: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.0.verify_tls12_signature(message, cert, dss)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        dss: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.0.verify_tls13_signature(message, cert, dss)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.0.supported_verify_schemes()
    }
}
