//! Selects the site's certificate and its key among the blocks of a text.

use super::SiteError;
use crate::{Certificate, Key, pem};
use rustls::pki_types::PrivateKeyDer;

/// The certificates and private keys of a text, in any order.
pub(super) struct Blocks {
    pub certificates: Vec<Certificate>,
    keys: Vec<Key>,
}

impl Blocks {
    pub fn read(text: &str) -> Result<Blocks, SiteError> {
        let mut blocks = Blocks { certificates: Vec::new(), keys: Vec::new() };

        for block in pem::certificate_blocks(text.as_bytes()) {
            let certificate = Certificate::from_der(&block.der()?);
            blocks.certificates.push(certificate.ok_or_else(|| block.damaged())?);
        }
        for block in pem::key_blocks(text.as_bytes()) {
            blocks.keys.push(key(&block.private_key()?)?);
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

fn key(der: &PrivateKeyDer<'_>) -> Result<Key, SiteError> {
    match rcgen::KeyPair::try_from(der) {
        // Browsers accept no site with an Ed25519 key.
        Ok(pair) if pair.algorithm() != &rcgen::PKCS_ED25519 => Ok(Key(pair)),
        _ => Err(SiteError::UnsupportedKey),
    }
}
