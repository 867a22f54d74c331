//! Certificates and keys in PEM, and when a certificate ends.

use pki::pem;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName};
use std::fmt;
use std::ops::RangeInclusive;

/// Certificates in PEM, with the name of their file or origin for messages.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Certificates {
    /// Where they are from.
    pub origin: String,
    /// The text.
    pub pem: String,
}

/// A certificate with its chain, and its key.
#[derive(Clone, PartialEq, Eq, Default)]
pub struct Identity {
    /// The certificate, then those of intermediate authorities.
    pub chain: Certificates,
    /// The private key in PEM.
    pub key: String,
}

impl fmt::Debug for Identity {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "Identity({})", self.chain.origin)
    }
}

impl Certificates {
    /// All certificates; an error if there is none, or if one is damaged.
    pub(super) fn read(&self) -> Result<Vec<CertificateDer<'static>>, String> {
        pem::certificates(self.pem.as_bytes()).map_err(|error| format!("{}: {error}", self.origin))
    }

    /// When each certificate ends, in seconds since 1970.
    pub fn ends(&self) -> Vec<u64> {
        let all = self.read().unwrap_or_default();
        all.iter().filter_map(validity).map(|valid| *valid.end()).collect()
    }

    /// Whether the first certificate is valid for a name.
    pub fn has_name(&self, name: &str) -> bool {
        self.read().is_ok_and(|all| has_name(&all[0], name))
    }
}

impl Identity {
    /// The key. The error never quotes it.
    pub(super) fn read_key(&self) -> Result<PrivateKeyDer<'static>, String> {
        pem::private_key(self.key.as_bytes())
            .map_err(|error| format!("the key_file of {}: {error}", self.chain.origin))
    }
}

/// The seconds since 1970 in which a certificate is valid.
pub(super) fn validity(certificate: &CertificateDer<'_>) -> Option<RangeInclusive<u64>> {
    let parsed = pki::Certificate::from_der(certificate)?;

    Some(parsed.not_before.try_into().ok()?..=parsed.not_after.try_into().ok()?)
}

/// Whether it has the SPIFFE id that the cluster's authority gives only to servers.
pub(super) fn is_of_issued_server(certificate: &CertificateDer<'_>) -> bool {
    let is_server = |uri: &str| {
        let path = uri.strip_prefix("spiffe://").and_then(|rest| rest.split_once('/'));
        path.is_some_and(|(_, path)| path.starts_with("agent/server/dc/"))
    };

    webpki::EndEntityCert::try_from(certificate)
        .is_ok_and(|parsed| parsed.valid_uri_names().any(is_server))
}

pub(super) fn has_name(certificate: &CertificateDer<'_>, name: &str) -> bool {
    let parsed =
        webpki::EndEntityCert::try_from(certificate).ok().zip(ServerName::try_from(name).ok());
    parsed.is_some_and(|(parsed, name)| parsed.verify_is_valid_for_subject_name(&name).is_ok())
}

/// The DNS names of a certificate.
pub(super) fn names(certificate: &CertificateDer<'_>) -> Vec<String> {
    let parsed = webpki::EndEntityCert::try_from(certificate);
    parsed.map(|parsed| parsed.valid_dns_names().map(str::to_owned).collect()).unwrap_or_default()
}

/// Whether it is the certificate of a service, which every program with the right to register one can get.
pub(super) fn is_of_service(certificate: &CertificateDer<'_>) -> bool {
    let is_service = |uri: &str| uri.starts_with("spiffe://") && uri.contains("/svc/");
    webpki::EndEntityCert::try_from(certificate)
        .is_ok_and(|parsed| parsed.valid_uri_names().any(is_service))
}

/// The verified certificate of another node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NodeCertificate {
    /// The client agent that it names: in its SPIFFE id, or else as `NODE.client.DATACENTER.DOMAIN`.
    /// An agent of another datacenter is `DATACENTER/NODE`, so that it cannot pass for its namesake here.
    pub agent: Option<String>,
    /// The first second of its validity, since 1970.
    pub not_before: u64,
    der: CertificateDer<'static>,
}

impl NodeCertificate {
    /// `server_name` is `server.DATACENTER.DOMAIN`.
    pub(super) fn new(der: &CertificateDer<'_>, server_name: &str) -> NodeCertificate {
        let parsed = webpki::EndEntityCert::try_from(der).ok();
        let by_id = parsed.iter().flat_map(|it| it.valid_uri_names()).find_map(|uri| {
            let (datacenter, name) = uri.split_once("/agent/client/dc/")?.1.split_once("/id/")?;
            let (name, _) = url::form_urlencoded::parse(name.as_bytes()).next()?;

            if server_name.split('.').nth(1).is_some_and(|own| own != datacenter) {
                return Some(format!("{datacenter}/{name}"));
            }
            Some(name.into_owned())
        });
        let suffix = server_name.replacen("server.", ".client.", 1);
        let by_name = || {
            names(der).iter().find_map(|name| {
                Some(name.strip_suffix(&suffix).filter(|it| *it != "*")?.to_owned())
            })
        };
        let not_before = validity(der).map_or(0, |valid| *valid.start());

        NodeCertificate { agent: by_id.or_else(by_name), not_before, der: der.clone().into_owned() }
    }

    /// Whether it is valid for a name.
    pub fn has_name(&self, name: &str) -> bool {
        has_name(&self.der, name)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tls::Settings;

    const LEAF: &str = include_str!("../../../../testing/fixtures/tls/server.pem");
    const ISSUER: &str = include_str!("../../../../testing/fixtures/tls/authority.pem");
    const KEY: &str = include_str!("../../../../testing/fixtures/tls/server_key.pem");

    fn cert_file(parts: &[&str]) -> Certificates {
        Certificates { origin: "chain.pem".to_owned(), pem: parts.concat() }
    }

    #[test]
    fn an_intermediate_without_a_line_break_before_it_stays_in_the_chain() {
        let clean = cert_file(&[LEAF, ISSUER]).read().unwrap();

        assert_eq!(clean.len(), 2);
        assert_eq!(cert_file(&[LEAF.trim_end(), ISSUER]).read(), Ok(clean));
    }

    #[test]
    fn a_port_refuses_a_chain_with_a_damaged_intermediate() {
        let (_begin, rest) = ISSUER.split_once('\n').unwrap();
        let identity = Some(Identity { chain: cert_file(&[LEAF, rest]), key: KEY.to_owned() });

        let error = Settings { identity, ..Settings::default() }.prepare().err().unwrap();

        assert!(error.to_string().starts_with("chain.pem: the CERTIFICATE at line "), "{error}");
    }
}
