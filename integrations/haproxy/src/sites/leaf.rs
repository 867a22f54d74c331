//! What the first certificate of a file says, which is the site's own.

use crate::process::file::{Version, version};
use model::Timestamp;
use model::route::Host;
use model::site::Fingerprint;
use sha2::{Digest, Sha256};
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use x509_parser::extensions::GeneralName;
use x509_parser::public_key::PublicKey;

/// The certificate of a site.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Leaf {
    pub fingerprint: Fingerprint,
    /// The names for which clients accept it.
    pub names: Vec<Host>,
    /// Clients ignore this name, but HAProxy also selects by it.
    pub common_name: Option<Host>,
    pub begins: Timestamp,
    pub expires: Timestamp,
    is_ecdsa: bool,
}

/// The certificates of files, each of which is parsed again only when it has changed.
#[derive(Debug, Default)]
pub struct Leaves(BTreeMap<PathBuf, Parsed>);

#[derive(Debug)]
struct Parsed {
    version: Version,
    leaf: Option<Arc<Leaf>>,
}

impl Leaf {
    fn parse(text: &[u8]) -> Option<Leaf> {
        let der = pki::pem::each_certificate(text).next()?.ok()?;
        let (_, certificate) = x509_parser::parse_x509_certificate(&der).ok()?;

        let mut names = Vec::new();
        if let Ok(Some(extension)) = certificate.subject_alternative_name() {
            for name in &extension.value.general_names {
                if let GeneralName::DNSName(name) = name {
                    names.extend(name.parse::<Host>().ok());
                }
            }
        }

        let common_name = certificate.subject().iter_common_name().next();
        let validity = certificate.validity();
        Some(Leaf {
            fingerprint: Fingerprint(Sha256::digest(&der).into()),
            names,
            common_name: common_name.and_then(|name| name.as_str().ok()?.parse().ok()),
            begins: from_seconds(validity.not_before.timestamp()),
            expires: from_seconds(validity.not_after.timestamp()),
            is_ecdsa: matches!(certificate.public_key().parsed(), Ok(PublicKey::EC(_))),
        })
    }

    /// Whether HAProxy would present this wildcard certificate although `exact` has the very name that a client asks for.
    /// It looks at the kind of the key first.
    pub fn outranks(&self, exact: &Leaf) -> bool {
        self.is_ecdsa && !exact.is_ecdsa
    }
}

impl Leaves {
    /// `None` if the file is missing or has no certificate.
    pub fn of(&mut self, file: &Path) -> Option<Arc<Leaf>> {
        let version = version(file)?;
        if let Some(parsed) = self.0.get(file)
            && parsed.version == version
        {
            return parsed.leaf.clone();
        }

        let leaf = Leaf::parse(&std::fs::read(file).ok()?).map(Arc::new);
        self.0.insert(file.to_owned(), Parsed { version, leaf: leaf.clone() });
        leaf
    }

    /// Forgets the files that are gone, since each renewal brings a new name.
    pub fn forget_missing(&mut self) {
        self.0.retain(|file, _| file.exists());
    }
}

fn from_seconds(seconds: i64) -> Timestamp {
    Timestamp(u64::try_from(seconds).unwrap_or(0).saturating_mul(1000))
}
