//! A certificate, with the fields that are needed to sign with it and to list it (RFC 5280, 4.1).

use crate::{Error, pem};
use rustls::pki_types::{CertificateDer, UnixTime};
use std::time::Duration;
use x509_parser::extensions::{GeneralName, ParsedExtension};

/// A certificate.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Certificate {
    pub(crate) der: Vec<u8>,
    pub(crate) subject: Vec<u8>,
    pub(crate) public_key: Vec<u8>,
    pub(crate) is_authority: bool,
    /// The serial number, big-endian and without leading zeros.
    pub serial: Vec<u8>,
    /// The subject's key identifier; empty if the certificate has none.
    pub key_id: Vec<u8>,
    /// The first second of its validity.
    pub not_before: i64,
    /// The last second of its validity.
    pub not_after: i64,
}

impl Certificate {
    /// The first certificate of a PEM text.
    pub fn from_pem(text: &[u8]) -> Result<Certificate, Error> {
        let der = pem::each_certificate(text).next().ok_or(Error::NotACertificate)?;
        Certificate::from_der(&der.map_err(Error::Damaged)?).ok_or(Error::NotACertificate)
    }

    /// A certificate in DER, as TLS sends it.
    pub fn from_der(bytes: &[u8]) -> Option<Certificate> {
        let (_, read) = x509_parser::parse_x509_certificate(bytes).ok()?;
        let key_id = read.iter_extensions().find_map(|it| match it.parsed_extension() {
            ParsedExtension::SubjectKeyIdentifier(id) => Some(id.0),
            _ => None,
        });
        Some(Certificate {
            der: bytes.to_vec(),
            subject: read.subject().as_raw().to_vec(),
            public_key: read.public_key().raw.to_vec(),
            is_authority: read.is_ca(),
            serial: read.raw_serial().iter().copied().skip_while(|&byte| byte == 0).collect(),
            key_id: key_id.unwrap_or_default().to_vec(),
            not_before: read.validity().not_before.timestamp(),
            not_after: read.validity().not_after.timestamp(),
        })
    }

    /// The certificate as PEM.
    pub fn pem(&self) -> String {
        pem::encode("CERTIFICATE", &self.der)
    }

    /// The trust domain of the SPIFFE id in the certificate. It identifies a cluster across rotations of its root.
    pub fn trust_domain(&self) -> Option<String> {
        let (_, parsed) = x509_parser::parse_x509_certificate(&self.der).ok()?;
        let names = parsed.subject_alternative_name().ok()??;
        let spiffe_id = names.value.general_names.iter().find_map(|name| match name {
            GeneralName::URI(uri) => uri.strip_prefix("spiffe://"),
            _ => None,
        })?;

        spiffe_id.split('/').next().map(str::to_owned)
    }

    /// The SHA-1 of the certificate, by which Consul identifies roots.
    pub fn fingerprint(&self) -> String {
        let digest =
            aws_lc_rs::digest::digest(&aws_lc_rs::digest::SHA1_FOR_LEGACY_USE_ONLY, &self.der);
        crate::colon_hex(digest.as_ref())
    }

    /// The SHA-256 of the subject's public key, as in RFC 7469. A root and its cross-signed copies have the same.
    pub fn key_hash(&self) -> [u8; 32] {
        let digest = aws_lc_rs::digest::digest(&aws_lc_rs::digest::SHA256, &self.public_key);
        digest.as_ref().try_into().expect("SHA-256 has 32 bytes")
    }

    /// The subject's SPIFFE id.
    pub fn uri(&self) -> Option<&str> {
        let (_, read) = x509_parser::parse_x509_certificate(&self.der).ok()?;
        let names = read.subject_alternative_name().ok()??;

        names.value.general_names.iter().find_map(|name| match name {
            GeneralName::URI(uri) => Some(*uri),
            _ => None,
        })
    }

    /// Whether this is the certificate of an authority, and was signed with the key of `predecessor`.
    ///
    /// Times are ignored: the link between two roots expires within days, but still proves the succession.
    pub fn succeeds(&self, predecessor: &Certificate) -> bool {
        self.is_authority && self.is_signed_by(predecessor)
    }

    /// Whether the key of `issuer` has made its signature.
    pub(crate) fn is_signed_by(&self, issuer: &Certificate) -> bool {
        let Ok((_, own)) = x509_parser::parse_x509_certificate(&self.der) else { return false };
        let Ok((_, signer)) = x509_parser::parse_x509_certificate(&issuer.der) else {
            return false;
        };

        let key = &signer.public_key().subject_public_key.data;
        let signed = own.tbs_certificate.as_ref();
        let signature = &own.signature_value.data;
        let provider = rustls::crypto::aws_lc_rs::default_provider();
        let mut algorithms = provider.signature_verification_algorithms.all.iter();

        algorithms.any(|it| it.verify_signature(key, signed, signature).is_ok())
    }

    /// Checks that a TLS client which trusts only `root` accepts this certificate from a server at `now`.
    pub fn verify(
        &self,
        between: &[Certificate],
        root: &Certificate,
        now: i64,
    ) -> Result<(), Error> {
        let rejected = |error| {
            Error::Rejected(match error {
                webpki::Error::NameConstraintViolation => {
                    "one of its names is outside the name constraints of the CA".to_owned()
                }
                other => other.to_string(),
            })
        };
        if root.not_after < now {
            return Err(Error::Rejected("the CA certificate has expired".to_owned()));
        }
        let own = CertificateDer::from(&self.der[..]);
        let root = CertificateDer::from(&root.der[..]);
        let between: Vec<_> = between.iter().map(|it| CertificateDer::from(&it.der[..])).collect();
        let anchors = [webpki::anchor_from_trusted_cert(&root).map_err(rejected)?];
        let provider = rustls::crypto::aws_lc_rs::default_provider();
        let algorithms = provider.signature_verification_algorithms.all;
        let now = UnixTime::since_unix_epoch(Duration::from_secs(now.unsigned_abs()));
        let usage = webpki::KeyUsage::server_auth();
        let own = webpki::EndEntityCert::try_from(&own).map_err(rejected)?;
        let path = own.verify_for_usage(algorithms, &anchors, &between, now, usage, None, None);
        path.map(drop).map_err(rejected)
    }
}
