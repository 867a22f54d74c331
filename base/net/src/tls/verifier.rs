//! Judges the certificates of servers, for all clients.
//!
//! It accepts those that trusted authorities have issued, and those of the authorities themselves. A certificate that
//! `openssl req -x509` makes is an authority's. If a server uses it and the client's file of authorities has it, curl
//! and Go accept it, but the verifier of `rustls` does not.

use super::Trust;
use super::ended::time_to_verify;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{verify_server_cert_signed_by_trust_anchor, verify_server_name};
use rustls::crypto::{
    WebPkiSupportedAlgorithms, aws_lc_rs, verify_tls12_signature, verify_tls13_signature,
};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::{CertificateError, DigitallySignedStruct, Error, RootCertStore, SignatureScheme};

/// Whatever it trusts, a server must prove that it has the key of its certificate.
#[derive(Debug)]
pub(super) struct Verifier {
    trust: Trust,
    algorithms: WebPkiSupportedAlgorithms,
    accepts_any_name: bool,
    accepts_ended_servers: bool,
}

impl Verifier {
    /// For the servers of other programs. Without any authority, it rejects all certificates.
    pub fn new(trust: Trust) -> Verifier {
        let algorithms = aws_lc_rs::default_provider().signature_verification_algorithms;

        Verifier { trust, algorithms, accepts_any_name: false, accepts_ended_servers: false }
    }

    /// For other nodes. The port checks their names after the handshake, and whether their certificates have ended.
    pub fn of_nodes(authorities: RootCertStore, accepts_ended_servers: bool) -> Verifier {
        let strict = Verifier::new(Trust::Authorities(authorities));

        Verifier { accepts_any_name: true, accepts_ended_servers, ..strict }
    }
}

/// Whether the only fault is that the server uses the certificate of an authority. Its time was verified before.
fn is_of_authority(error: &Error) -> bool {
    let Error::InvalidCertificate(CertificateError::Other(other)) = error else { return false };
    other.0.downcast_ref() == Some(&webpki::Error::CaUsedAsEndEntity)
}

/// Whether one of the authorities has the subject and the key of a certificate.
fn is_among(certificate: &CertificateDer<'_>, authorities: &RootCertStore) -> bool {
    let anchor = webpki::anchor_from_trusted_cert(certificate);
    anchor.is_ok_and(|anchor| authorities.roots.contains(&anchor))
}

impl ServerCertVerifier for Verifier {
    fn verify_server_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        server_name: &ServerName<'_>,
        _ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let roots = match &self.trust {
            Trust::Authorities(roots) => roots,
            Trust::Anybody => return Ok(ServerCertVerified::assertion()),
        };

        let leaf = ParsedCertificate::try_from(end_entity)?;
        let time = if self.accepts_ended_servers { time_to_verify(end_entity, now) } else { now };
        let all = self.algorithms.all;
        match verify_server_cert_signed_by_trust_anchor(&leaf, roots, intermediates, time, all) {
            Ok(()) => {}
            Err(error) if !is_of_authority(&error) => return Err(error),
            Err(_) if is_among(end_entity, roots) => {}
            Err(_) => return Err(CertificateError::UnknownIssuer.into()),
        }

        if !self.accepts_any_name {
            verify_server_name(&leaf, server_name)?;
        }
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        dss: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls12_signature(message, cert, dss, &self.algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        dss: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls13_signature(message, cert, dss, &self.algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use rustls::pki_types::pem::PemObject;
    use std::assert_matches;
    use std::time::Duration;

    /// For `localhost`, from 2026 to 2126. Nobody has its key.
    const SELF_SIGNED: &[u8] = b"\
-----BEGIN CERTIFICATE-----
MIIBljCCATugAwIBAgIUdpdfeJEZ+iJ8mR2uI04/bkd6U60wCgYIKoZIzj0EAwIw
FDESMBAGA1UEAwwJbG9jYWxob3N0MCAXDTI2MTIyMzAzMTYzOFoYDzIxMjYxMTI5
MDMxNjM4WjAUMRIwEAYDVQQDDAlsb2NhbGhvc3QwWTATBgcqhkjOPQIBBggqhkjO
PQMBBwNCAAScDn0WaxmIfR6uewl1NyGpaEIOU1sa4fML64NLHwxTsz8X7Rn0QZlP
tFGLOLbQaxyWakxjS813DLbQy9c4x8tJo2kwZzAdBgNVHQ4EFgQUjw6aQAA3gL76
Oq9awZl5ArB8ji0wHwYDVR0jBBgwFoAUjw6aQAA3gL76Oq9awZl5ArB8ji0wDwYD
VR0TAQH/BAUwAwEB/zAUBgNVHREEDTALgglsb2NhbGhvc3QwCgYIKoZIzj0EAwID
SQAwRgIhAIqsA/hj9SSFo3XXvwh4CBBi5WaJmdUKeLbEyKup3Ul3AiEA4IEgH5CU
BuCy+arGzexxcIvEOlCVnDYyKy5prewJe6w=
-----END CERTIFICATE-----
";

    const AUTHORITY: &[u8] = include_bytes!("../../../../testing/fixtures/tls/authority.pem");

    #[test]
    fn a_listed_certificate_is_accepted_for_its_name_and_time() {
        let read = |pem| CertificateDer::from_pem_slice(pem).unwrap();
        let verify = |listed, name: &'static str, at| {
            let mut authorities = RootCertStore::empty();
            authorities.add(read(listed)).unwrap();
            let verifier = Verifier::new(Trust::Authorities(authorities));
            let name = ServerName::try_from(name).unwrap();
            let now = UnixTime::since_unix_epoch(Duration::from_secs(at));
            let verified = verifier.verify_server_cert(&read(SELF_SIGNED), &[], &name, &[], now);
            verified.map(drop)
        };
        let in_2033 = 2_000_000_000;
        let in_2001 = 1_000_000_000;
        assert_eq!(verify(SELF_SIGNED, "localhost", in_2033), Ok(()));
        let unknown = Err(CertificateError::UnknownIssuer.into());
        assert_eq!(verify(AUTHORITY, "localhost", in_2033), unknown);
        let why = |result: Result<(), Error>| match result {
            Err(Error::InvalidCertificate(why)) => why,
            other => panic!("{other:?}"),
        };
        let other = why(verify(SELF_SIGNED, "example.com", in_2033));
        assert_matches!(other, CertificateError::NotValidForNameContext { .. });
        let early = why(verify(SELF_SIGNED, "localhost", in_2001));
        assert_matches!(early, CertificateError::NotValidYetContext { .. });
    }
}
