//! Finds the certificates and keys in a text, whatever an editor, a mail client or `cat` has done to its lines.

use super::SiteError;
use crate::{Certificate, Key};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use rustls::pki_types::PrivateKeyDer;

const BEGIN: &str = "-----BEGIN ";
const END: &str = "-----END ";
const DASHES: &str = "-----";

const CERTIFICATE: &str = "CERTIFICATE";
const KEYS: [&str; 3] = ["PRIVATE KEY", "RSA PRIVATE KEY", "EC PRIVATE KEY"];

/// The certificates and private keys of a text, in any order.
pub(super) struct Blocks {
    pub certificates: Vec<Certificate>,
    keys: Vec<Key>,
}

impl Blocks {
    /// Skips other blocks, such as the `EC PARAMETERS` that OpenSSL writes, and all text between blocks.
    pub fn read(text: &str) -> Result<Blocks, SiteError> {
        let mut blocks = Blocks { certificates: Vec::new(), keys: Vec::new() };

        for block in text.split(BEGIN).skip(1) {
            let (label, rest) = block.split_once(DASHES).unwrap_or((block, ""));

            if label == CERTIFICATE {
                let certificate = Certificate::from_der(&content(CERTIFICATE, rest)?);
                blocks.certificates.push(certificate.ok_or(SiteError::Damaged(CERTIFICATE))?);
            } else if label == "ENCRYPTED PRIVATE KEY" || rest.contains("Proc-Type: 4,ENCRYPTED") {
                return Err(SiteError::EncryptedKey);
            } else if let Some(label) = KEYS.into_iter().find(|known| *known == label) {
                blocks.keys.push(key(label, &content(label, rest)?)?);
            }
        }
        Ok(blocks)
    }

    /// The site's certificate and its key. Of several certificates for one key, the last to expire counts.
    pub fn pair(&self) -> Result<(&Certificate, &Key), SiteError> {
        if self.certificates.is_empty() {
            return Err(SiteError::NoCertificate);
        }
        if self.keys.is_empty() {
            return Err(SiteError::NoKey);
        }

        let pairs = self.certificates.iter().filter_map(|certificate| {
            let key = self.keys.iter().find(|key| key.public().der() == certificate.public_key)?;
            Some((certificate, key))
        });
        let best = pairs.max_by_key(|(it, _)| (!it.is_authority, it.not_after));
        best.ok_or(SiteError::WrongKey)
    }
}

/// The bytes of a block, given the text after its first line.
fn content(label: &'static str, rest: &str) -> Result<Vec<u8>, SiteError> {
    let (encoded, _) = rest.split_once(END).ok_or(SiteError::Damaged(label))?;
    let encoded = String::from_iter(encoded.split_whitespace());

    STANDARD.decode(encoded).map_err(|_| SiteError::Damaged(label))
}

fn key(label: &'static str, bytes: &[u8]) -> Result<Key, SiteError> {
    let der = PrivateKeyDer::try_from(bytes).map_err(|_| SiteError::Damaged(label))?;

    match rcgen::KeyPair::try_from(&der) {
        // Browsers accept no site with an Ed25519 key.
        Ok(pair) if pair.algorithm() != &rcgen::PKCS_ED25519 => Ok(Key(pair)),
        _ => Err(SiteError::UnsupportedKey),
    }
}
