//! Private and public keys. `Debug` never prints a private key.

use crate::Error;
use crate::pem::{self, PemError};
use aws_lc_rs::encoding::{AsDer, EcPrivateKeyRfc5915Der};
use aws_lc_rs::signature::{self, EcdsaKeyPair};
use rcgen::{
    CertificateParams, DistinguishedName, KeyPair, PublicKeyData, RsaKeySize, SignatureAlgorithm,
};
use rustls::pki_types::PrivateKeyDer;
use x509_parser::prelude::{FromDer, SubjectPublicKeyInfo};
use x509_parser::public_key::RSAPublicKey;

/// The kinds of keys that can be generated.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Algorithm {
    /// ECDSA on the curve P-256.
    #[default]
    P256,
    /// ECDSA on the curve P-384.
    P384,
    /// ECDSA on the curve P-521.
    P521,
    /// RSA with 2,048 bits.
    Rsa2048,
    /// RSA with 4,096 bits, which takes seconds to generate.
    Rsa4096,
}

/// A private key.
pub struct Key(pub(crate) KeyPair);

impl std::fmt::Debug for Key {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.write_str("Key(hidden)")
    }
}

impl Key {
    /// A new random key.
    pub fn generate(algorithm: Algorithm) -> Result<Key, Error> {
        let rsa = |size| KeyPair::generate_rsa_for(&rcgen::PKCS_RSA_SHA256, size);
        let pair = match algorithm {
            Algorithm::P256 => KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256),
            Algorithm::P384 => KeyPair::generate_for(&rcgen::PKCS_ECDSA_P384_SHA384),
            Algorithm::P521 => KeyPair::generate_for(&rcgen::PKCS_ECDSA_P521_SHA512),
            Algorithm::Rsa2048 => rsa(RsaKeySize::_2048),
            Algorithm::Rsa4096 => rsa(RsaKeySize::_4096),
        };
        pair.map(Key).map_err(|error| Error::Signing(error.to_string()))
    }

    /// The first key of a PEM text: PKCS #8, SEC 1 or PKCS #1.
    pub fn from_pem(text: &[u8]) -> Result<Key, Error> {
        let der = pem::private_key(text).map_err(|error| match error {
            PemError::Damaged { .. } | PemError::OtherEncoding(_) => Error::Damaged(error),
            _ => Error::NotAKey,
        })?;

        KeyPair::try_from(&der).map(Key).map_err(|_| Error::NotAKey)
    }

    /// The key as PEM: `EC PRIVATE KEY` for P-256, as Consul writes it, otherwise PKCS #8.
    pub fn pem(&self) -> String {
        let stored = self.0.serialized_der();
        let p256 = &signature::ECDSA_P256_SHA256_ASN1_SIGNING;
        let sec1 = EcdsaKeyPair::from_private_key_der(p256, stored)
            .ok()
            .and_then(|pair| AsDer::<EcPrivateKeyRfc5915Der>::as_der(&pair.private_key()).ok());
        match (sec1, PrivateKeyDer::try_from(stored)) {
            (Some(sec1), _) => pem::encode("EC PRIVATE KEY", sec1.as_ref()),
            (None, Ok(PrivateKeyDer::Sec1(_))) => pem::encode("EC PRIVATE KEY", stored),
            (None, Ok(PrivateKeyDer::Pkcs1(_))) => pem::encode("RSA PRIVATE KEY", stored),
            (None, _) => pem::encode("PRIVATE KEY", stored),
        }
    }

    /// A request for a certificate of this key and host name, as DER (RFC 2986).
    pub fn signing_request(&self, host: &str) -> Result<Vec<u8>, Error> {
        let mut params =
            CertificateParams::new([host.to_owned()]).map_err(|_| Error::Name(host.to_owned()))?;

        // A common name has at most 64 characters, and clients do not read it.
        params.distinguished_name = DistinguishedName::new();

        let request = params.serialize_request(&self.0);
        request.map(|it| it.der().to_vec()).map_err(|error| Error::Signing(error.to_string()))
    }

    /// The public half.
    pub fn public(&self) -> PublicKey {
        PublicKey { algorithm: self.0.algorithm(), bits: self.0.der_bytes().to_vec() }
    }
}

/// A public key.
#[derive(Debug, Clone)]
pub struct PublicKey {
    algorithm: &'static SignatureAlgorithm,
    bits: Vec<u8>,
}

impl PublicKey {
    /// Reads a `SubjectPublicKeyInfo` (RFC 5280, 4.1).
    pub fn from_der(info: &[u8]) -> Result<PublicKey, Error> {
        let (_, read) = SubjectPublicKeyInfo::from_der(info).map_err(|_| Error::NotAKey)?;
        let bits = read.subject_public_key.data;
        let algorithms = [
            &rcgen::PKCS_ECDSA_P256_SHA256,
            &rcgen::PKCS_ECDSA_P384_SHA384,
            &rcgen::PKCS_ECDSA_P521_SHA512,
            &rcgen::PKCS_RSA_SHA256,
            &rcgen::PKCS_ED25519,
        ];
        let mut keys =
            algorithms.into_iter().map(|algorithm| PublicKey { algorithm, bits: bits.to_vec() });
        keys.find(|key| key.der() == info).ok_or(Error::NotAKey)
    }

    /// The key as a `SubjectPublicKeyInfo`.
    pub fn der(&self) -> Vec<u8> {
        self.subject_public_key_info()
    }

    /// Whether it is an RSA key, and the bits of its modulus or curve.
    pub fn size(&self) -> (bool, u32) {
        let modulus = || RSAPublicKey::from_der(&self.bits).map(|(_, key)| key.modulus.len());
        match self.algorithm {
            it if it == &rcgen::PKCS_ECDSA_P384_SHA384 => (false, 384),
            it if it == &rcgen::PKCS_ECDSA_P521_SHA512 => (false, 521),
            // The modulus begins with a zero byte, because it is positive.
            it if it == &rcgen::PKCS_RSA_SHA256 => {
                (true, modulus().map_or(0, |bytes| bytes as u32 / 2 * 16))
            }
            _ => (false, 256),
        }
    }

    /// The SHA-256 of [`PublicKey::der`], by which Consul identifies keys.
    pub fn id(&self) -> Vec<u8> {
        aws_lc_rs::digest::digest(&aws_lc_rs::digest::SHA256, &self.der()).as_ref().to_vec()
    }
}

impl PublicKeyData for PublicKey {
    fn der_bytes(&self) -> &[u8] {
        &self.bits
    }

    fn algorithm(&self) -> &'static SignatureAlgorithm {
        self.algorithm
    }
}
