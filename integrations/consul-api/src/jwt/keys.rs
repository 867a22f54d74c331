//! Public keys in PEM and as JSON Web Keys, and the algorithms of signatures.

use super::decode;
use aws_lc_rs::signature::{
    self, ParsedPublicKey, RsaParameters, RsaPublicKeyComponents, UnparsedPublicKey,
    VerificationAlgorithm,
};
use serde_json::Value;

/// The most keys of an auth method. A login may have to try them all.
pub const MAX_KEYS: usize = 128;

/// An algorithm of signatures.
pub struct Algorithm {
    /// Its name in a JWT's header.
    pub name: &'static str,
    verification: &'static dyn VerificationAlgorithm,
    /// The same, if it is for RSA keys.
    rsa: Option<&'static RsaParameters>,
}

const fn rsa(name: &'static str, parameters: &'static RsaParameters) -> Algorithm {
    Algorithm { name, verification: parameters, rsa: Some(parameters) }
}

const fn curve(name: &'static str, verification: &'static dyn VerificationAlgorithm) -> Algorithm {
    Algorithm { name, verification, rsa: None }
}

static ALGORITHMS: [Algorithm; 10] = [
    rsa("RS256", &signature::RSA_PKCS1_2048_8192_SHA256),
    rsa("RS384", &signature::RSA_PKCS1_2048_8192_SHA384),
    rsa("RS512", &signature::RSA_PKCS1_2048_8192_SHA512),
    rsa("PS256", &signature::RSA_PSS_2048_8192_SHA256),
    rsa("PS384", &signature::RSA_PSS_2048_8192_SHA384),
    rsa("PS512", &signature::RSA_PSS_2048_8192_SHA512),
    curve("ES256", &signature::ECDSA_P256_SHA256_FIXED),
    curve("ES384", &signature::ECDSA_P384_SHA384_FIXED),
    curve("ES512", &signature::ECDSA_P521_SHA512_FIXED),
    curve("EdDSA", &signature::ED25519),
];

impl Algorithm {
    /// The algorithm with this name, if it is supported.
    pub fn named(name: &str) -> Option<&'static Algorithm> {
        ALGORITHMS.iter().find(|algorithm| algorithm.name == name)
    }
}

/// A public key.
pub struct Key {
    id: Option<String>,
    material: Material,
}

enum Material {
    /// A `SubjectPublicKeyInfo` in DER, or a point of a curve.
    Encoded(Vec<u8>),
    Rsa(RsaPublicKeyComponents<Vec<u8>>),
}

impl Key {
    /// Parses a public key or a certificate in PEM.
    pub fn from_pem(pem: &str) -> Option<Key> {
        let encoded = net::tls::public_key(pem)?;
        let fits =
            |algorithm: &Algorithm| ParsedPublicKey::new(algorithm.verification, &encoded).is_ok();
        ALGORITHMS
            .iter()
            .any(fits)
            .then_some(Key { id: None, material: Material::Encoded(encoded) })
    }

    /// Parses a JSON Web Key; `None` unless it is a public key for signatures of a supported type.
    fn from_jwk(jwk: &Value) -> Option<Key> {
        let bytes = |member: &str| decode(jwk[member].as_str()?);
        let integer =
            |member| Some(bytes(member)?.into_iter().skip_while(|byte| *byte == 0).collect());
        let material = match (jwk["kty"].as_str()?, jwk["crv"].as_str()) {
            _ if jwk["use"] == "enc" => return None,
            ("RSA", _) => {
                Material::Rsa(RsaPublicKeyComponents { n: integer("n")?, e: integer("e")? })
            }
            ("EC", Some("P-256" | "P-384" | "P-521")) => {
                const UNCOMPRESSED: u8 = 4;
                Material::Encoded([vec![UNCOMPRESSED], bytes("x")?, bytes("y")?].concat())
            }
            ("OKP", Some("Ed25519")) => Material::Encoded(bytes("x")?),
            _ => return None,
        };
        Some(Key { id: jwk["kid"].as_str().map(str::to_owned), material })
    }

    /// Whether this may be the key that a JWT names.
    pub fn may_have_id(&self, id: Option<&str>) -> bool {
        self.id.as_deref().zip(id).is_none_or(|(own, named)| own == named)
    }

    /// Whether a signature was made with this key.
    pub fn verifies(&self, algorithm: &Algorithm, message: &[u8], signature: &[u8]) -> bool {
        match &self.material {
            Material::Encoded(key) => UnparsedPublicKey::new(algorithm.verification, key)
                .verify(message, signature)
                .is_ok(),
            Material::Rsa(key) => {
                algorithm.rsa.is_some_and(|rsa| key.verify(rsa, message, signature).is_ok())
            }
        }
    }
}

/// Parses a JSON Web Key Set. Keys of other types and uses are skipped.
pub fn parse_set(bytes: &[u8]) -> Result<Vec<Key>, String> {
    let set: Value =
        serde_json::from_slice(bytes).map_err(|why| format!("it is not JSON: {why}"))?;
    let keys = set["keys"].as_array().ok_or("it has no list of keys")?;
    match keys.len() > MAX_KEYS {
        true => Err(format!("it has more than {MAX_KEYS} keys")),
        false => Ok(keys.iter().filter_map(Key::from_jwk).collect()),
    }
}
