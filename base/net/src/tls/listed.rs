//! Accepts the certificates that authorities have issued, and those of the authorities themselves.
//!
//! A certificate that `openssl req -x509` makes is an authority's. If a server uses it and the client's file of
//! authorities has it, curl and Go accept it, but the verifier of `rustls` does not.

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{VerifierBuilderError, WebPkiServerVerifier, verify_server_name};
use rustls::crypto::CryptoProvider;
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::{CertificateError, DigitallySignedStruct, Error, RootCertStore, SignatureScheme};
use std::sync::Arc;

/// The verifier.
#[derive(Debug)]
pub(super) struct Listed {
    authorities: Arc<RootCertStore>,
    issued: Arc<WebPkiServerVerifier>,
    accepts_any_name: bool,
}

impl Listed {
    /// Accepts the certificates of these authorities; an error if there are none.
    pub fn new(
        authorities: RootCertStore,
        provider: Arc<CryptoProvider>,
    ) -> Result<Listed, VerifierBuilderError> {
        let authorities = Arc::new(authorities);
        let issued =
            WebPkiServerVerifier::builder_with_provider(Arc::clone(&authorities), provider);
        Ok(Listed { authorities, issued: issued.build()?, accepts_any_name: false })
    }

    /// The same without the check of the name, for a caller that makes its own.
    pub fn for_any_name(self) -> Listed {
        Listed { accepts_any_name: true, ..self }
    }

    /// Whether a certificate is that of an authority: it has the same subject and key.
    fn is_authority(&self, certificate: &CertificateDer<'_>) -> bool {
        let anchor = webpki::anchor_from_trusted_cert(certificate);
        anchor.is_ok_and(|anchor| self.authorities.roots.contains(&anchor))
    }
}

/// Whether the only fault is that the server uses the certificate of an authority. Its time was verified before.
fn is_of_authority(error: &Error) -> bool {
    let Error::InvalidCertificate(CertificateError::Other(other)) = error else { return false };
    other.0.downcast_ref() == Some(&webpki::Error::CaUsedAsEndEntity)
}

impl ServerCertVerifier for Listed {
    fn verify_server_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        server_name: &ServerName<'_>,
        ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let issued = &self.issued;
        match issued.verify_server_cert(end_entity, intermediates, server_name, ocsp_response, now)
        {
            Err(error) if is_of_authority(&error) => {
                if !self.is_authority(end_entity) {
                    return Err(CertificateError::UnknownIssuer.into());
                }
                if !self.accepts_any_name {
                    verify_server_name(&ParsedCertificate::try_from(end_entity)?, server_name)?;
                }
                Ok(ServerCertVerified::assertion())
            }
            // The name is checked last, after the chain.
            Err(Error::InvalidCertificate(
                CertificateError::NotValidForName | CertificateError::NotValidForNameContext { .. },
            )) if self.accepts_any_name => Ok(ServerCertVerified::assertion()),
            result => result,
        }
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        dss: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.issued.verify_tls12_signature(message, cert, dss)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        dss: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.issued.verify_tls13_signature(message, cert, dss)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.issued.supported_verify_schemes()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use rustls::crypto::aws_lc_rs;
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
            let provider = Arc::new(aws_lc_rs::default_provider());
            let verifier = Listed::new(authorities, provider).unwrap();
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
