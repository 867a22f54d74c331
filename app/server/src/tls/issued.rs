//! What this node has from the cluster's authority. It is kept in the data directory, because after a restart the node
//! needs it to reach the others.

use net::tls::{Certificates, Identity};
use rutter_core::NodeCertificate;
use serde::{Deserialize, Serialize};
use std::path::Path;
use std::{fmt, fs, io};

/// The file in the data directory.
pub const FILE: &str = "tls/node.json";

/// Adds the likely cause to an error in the settings of TLS: a node cannot make this file again by itself.
pub(super) fn explain(error: String, data: Option<&Path>) -> String {
    match data
        .map(|data| data.join(FILE))
        .filter(|file| file.exists() && !os::files::has_content(file))
    {
        Some(file) => format!(
            "{error}, because {} is empty; run `rutter join` with a new invitation, on a server after `rutter reset`",
            file.display()
        ),
        None => error,
    }
}

/// The texts in PEM; each is empty until it has arrived.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Own {
    /// The roots of the authority.
    pub roots: String,
    /// On a server: the roots of the other datacenters.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub peer_roots: String,
    /// The certificate of this node.
    pub chain: String,
    /// Its private key.
    pub key: String,
}

impl fmt::Debug for Own {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str("Own")
    }
}

impl From<&NodeCertificate> for Own {
    fn from(new: &NodeCertificate) -> Own {
        Own {
            roots: new.roots.clone(),
            peer_roots: new.peer_roots.clone(),
            chain: new.issued.chain.clone(),
            key: new.issued.key.0.to_string(),
        }
    }
}

impl Own {
    /// Reads the file, if it exists.
    pub(super) fn load(data: &Path) -> Result<Own, String> {
        let file = data.join(FILE);
        match fs::read(&file) {
            Ok(bytes) if bytes.is_empty() => Ok(Own::default()),
            // The parser's error may quote the key.
            Ok(bytes) => serde_json::from_slice(&bytes).map_err(|_| {
                format!("{} is damaged; replace it with `rutter operator secure -prepare`, or with auto_encrypt remove it", file.display())
            }),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Own::default()),
            Err(error) => Err(format!("cannot read {}: {error}", file.display())),
        }
    }

    /// The text of the file.
    pub fn text(&self) -> String {
        serde_json::to_string_pretty(self).expect("strings") + "\n"
    }

    pub(super) fn store(&self, data: &Path) -> Result<(), String> {
        let file = data.join(FILE);
        os::files::replace(&file, self.text())
            .map_err(|error| format!("cannot write {}: {error}", file.display()))
    }

    pub(super) fn identity(&self) -> Option<Identity> {
        let chain = Certificates { origin: FILE.to_owned(), pem: self.chain.clone() };
        (!self.chain.is_empty()).then(|| Identity { chain, key: self.key.clone() })
    }

    pub(super) fn peer_roots(&self) -> Option<Certificates> {
        (!self.peer_roots.is_empty()).then(|| Certificates {
            origin: format!("the roots of other datacenters in {FILE}"),
            pem: self.peer_roots.clone(),
        })
    }

    pub(super) fn roots(&self) -> Option<Certificates> {
        (!self.roots.is_empty()).then(|| Certificates {
            origin: format!("the roots in {FILE}"),
            pem: self.roots.clone(),
        })
    }
}
