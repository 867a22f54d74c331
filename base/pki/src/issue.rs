//! Signing certificates.
//!
//! rcgen writes the certificate. It cannot represent every name of an issuer (two `OU`, for example), and clients
//! compare that name byte for byte, so the issuer's own bytes replace it before the certificate is signed.

use crate::{Certificate, Error, Key, PublicKey};
use rcgen::string::Ia5String;
use rcgen::{
    BasicConstraints, CertificateParams, DistinguishedName, DnType, ExtendedKeyUsagePurpose,
    GeneralSubtree, IsCa, KeyIdMethod, KeyUsagePurpose, NameConstraints, SanType, SigningKey,
};
use std::net::IpAddr;
use std::time::Duration;

/// The last second of the year 9999.
const LAST_SECOND: i64 = 253_402_300_799;
/// The position of the issuer among the fields of a version 3 certificate.
const ISSUER_FIELD: usize = 3;

/// What a certificate may be used for.
#[derive(Debug, Clone, Default)]
pub enum Purpose {
    /// Both sides of a TLS connection.
    #[default]
    ServerAndClient,
    /// Not restricted, but it cannot sign certificates.
    Any,
    /// Signing certificates.
    Authority {
        /// The only DNS domains for which it may sign; all if empty.
        permitted: Vec<String>,
    },
}

/// What a certificate states.
#[derive(Debug, Clone, Default)]
pub struct Terms {
    /// The subject's common name.
    pub common_name: String,
    /// Unique among the certificates of an issuer.
    pub serial: u128,
    /// The first second of its validity.
    pub not_before: i64,
    /// The last second of its validity.
    pub not_after: i64,
    /// The subject's DNS names.
    pub dns_names: Vec<String>,
    /// The subject's IP addresses.
    pub addresses: Vec<IpAddr>,
    /// The subject's SPIFFE id.
    pub uri: Option<String>,
    /// What it may be used for.
    pub purpose: Purpose,
}

/// A random serial number.
pub fn random_serial() -> Result<u128, Error> {
    let mut bytes = [0; 16];
    aws_lc_rs::rand::fill(&mut bytes).map_err(|_| Error::Signing("no random data".to_owned()))?;
    Ok(u128::from_be_bytes(bytes).max(1))
}

/// The certificate of an authority with its key.
#[derive(Debug)]
pub struct Issuer {
    certificate: Certificate,
    key: Key,
}

impl Issuer {
    /// An existing authority.
    pub fn new(certificate: Certificate, key: Key) -> Result<Issuer, Error> {
        if !certificate.is_authority {
            return Err(Error::NotAnAuthority);
        }
        if certificate.public_key != key.public().der() {
            return Err(Error::WrongKey);
        }
        Ok(Issuer { certificate, key })
    }

    /// A new root, signed with its own key.
    pub fn root(terms: &Terms, key: Key) -> Result<Issuer, Error> {
        let signed = parameters(terms, &key.public())?.self_signed(&key.0).map_err(signing)?;
        Issuer::new(Certificate::from_der(signed.der()).ok_or(Error::NotACertificate)?, key)
    }

    /// Its certificate.
    pub fn certificate(&self) -> &Certificate {
        &self.certificate
    }

    /// Its key.
    pub fn key(&self) -> &Key {
        &self.key
    }

    /// Its key, without the certificate.
    pub fn into_key(self) -> Key {
        self.key
    }

    /// A certificate for the owner of a key.
    pub fn sign(&self, terms: &Terms, subject: &PublicKey) -> Result<Certificate, Error> {
        self.sign_named(terms, subject, None)
    }

    /// A certificate for another root, by which clients that trust only this one accept that root's certificates.
    ///
    /// The subject's name and key are those of `other`; `terms` has the rest.
    pub fn cross_sign(&self, terms: &Terms, other: &Certificate) -> Result<Certificate, Error> {
        self.sign_named(terms, &PublicKey::from_der(&other.public_key)?, Some(other))
    }

    fn sign_named(
        &self,
        terms: &Terms,
        subject: &PublicKey,
        named_as: Option<&Certificate>,
    ) -> Result<Certificate, Error> {
        let mut own = CertificateParams::default();
        own.key_identifier_method = KeyIdMethod::PreSpecified(self.certificate.key_id.clone());
        let mut parameters = parameters(terms, subject)?;
        parameters.use_authority_key_identifier_extension = !self.certificate.key_id.is_empty();
        if let Some(other) = named_as.filter(|other| !other.key_id.is_empty()) {
            parameters.key_identifier_method = KeyIdMethod::PreSpecified(other.key_id.clone());
        }
        let issuer = rcgen::Issuer::new(own, &self.key.0);
        let draft = parameters.signed_by(subject, &issuer).map_err(signing)?;
        let [body, algorithm, _] = &split_sequence(draft.der())?[..] else {
            return Err(Error::NotACertificate);
        };
        let mut fields = split_sequence(body)?;
        fields[ISSUER_FIELD].clone_from(&self.certificate.subject);
        if let Some(other) = named_as {
            fields[ISSUER_FIELD + 2].clone_from(&other.subject);
        }
        let body = sequence(&fields);
        let signature = self.key.0.sign(&body).map_err(signing)?;
        let signature =
            yasna::construct_der(|out| out.write_bitvec_bytes(&signature, 8 * signature.len()));
        let whole = sequence(&[body, algorithm.clone(), signature]);
        Certificate::from_der(&whole).ok_or(Error::NotACertificate)
    }
}

/// The elements of a sequence, each in DER.
fn split_sequence(der: &[u8]) -> Result<Vec<Vec<u8>>, Error> {
    let elements = yasna::parse_der(der, |all| all.collect_sequence_of(|one| one.read_der()));
    elements.map_err(|_| Error::NotACertificate)
}

fn sequence(elements: &[Vec<u8>]) -> Vec<u8> {
    yasna::construct_der(|out| {
        out.write_sequence(|out| elements.iter().for_each(|one| out.next().write_der(one)));
    })
}

fn signing(error: rcgen::Error) -> Error {
    Error::Signing(error.to_string())
}

fn ascii(name: &str) -> Result<Ia5String, Error> {
    let is_valid = !name.is_empty() && name.bytes().all(|byte| byte.is_ascii_graphic());
    match name.try_into() {
        Ok(ascii) if is_valid => Ok(ascii),
        _ => Err(Error::Name(name.to_owned())),
    }
}

fn parameters(terms: &Terms, subject: &PublicKey) -> Result<CertificateParams, Error> {
    let time = |second: i64| match second {
        0..=LAST_SECOND => {
            Ok(rcgen::date_time_ymd(1970, 1, 1) + Duration::from_secs(second as u64))
        }
        _ => Err(Error::Time),
    };
    let mut it = CertificateParams::default();
    it.not_before = time(terms.not_before)?;
    it.not_after = time(terms.not_after)?;
    it.serial_number = Some(terms.serial.to_be_bytes().to_vec().into());
    it.distinguished_name = DistinguishedName::new();
    it.distinguished_name.push(DnType::CommonName, &*terms.common_name);
    it.key_identifier_method = KeyIdMethod::PreSpecified(subject.id());
    for name in &terms.dns_names {
        it.subject_alt_names.push(SanType::DnsName(ascii(name)?));
    }
    it.subject_alt_names.extend(terms.addresses.iter().copied().map(SanType::IpAddress));
    if let Some(uri) = &terms.uri {
        it.subject_alt_names.push(SanType::URI(ascii(uri)?));
    }
    it.is_ca = IsCa::ExplicitNoCa;
    it.key_usages = vec![KeyUsagePurpose::DigitalSignature, KeyUsagePurpose::KeyEncipherment];
    match &terms.purpose {
        Purpose::Any => {}
        Purpose::ServerAndClient => {
            use ExtendedKeyUsagePurpose::{ClientAuth, ServerAuth};
            it.extended_key_usages = vec![ServerAuth, ClientAuth];
        }
        Purpose::Authority { permitted } => {
            use KeyUsagePurpose::{CrlSign, DigitalSignature, KeyCertSign};
            it.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
            it.key_usages = vec![DigitalSignature, KeyCertSign, CrlSign];
            permitted.iter().try_for_each(|name| ascii(name).map(drop))?;
            it.name_constraints = (!permitted.is_empty()).then(|| NameConstraints {
                permitted_subtrees: permitted
                    .iter()
                    .cloned()
                    .map(GeneralSubtree::DnsName)
                    .collect(),
                excluded_subtrees: Vec::new(),
            });
        }
    }
    Ok(it)
}
