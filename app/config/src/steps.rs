//! The steps that protect a running cluster, and the file in which a node notes those that it has taken.

use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::{fs, io};

/// The file in the data directory.
pub const FILE: &str = "secure.json";

/// A step. A node that has taken it works with those that have taken only the one before.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Step {
    /// Servers sign certificates.
    Authority,
    /// The node has a certificate, and accepts TLS besides plain text.
    Certificates,
    /// It connects with TLS.
    UseTls,
    /// It refuses plain text from other nodes.
    RequireTls,
    /// The root was replaced, because the key of the first one has crossed the network in plain text.
    NewRoot,
    /// It has the gossip key, and accepts messages with and without it.
    AcceptKey,
    /// It encrypts its messages.
    UseKey,
    /// It refuses messages without the key.
    RequireKey,
    /// ACLs are on, and allow what no rule denies.
    OpenAcls,
    /// ACLs deny what no rule allows.
    DenyByDefault,
}

impl Step {
    /// Those for TLS, in their order.
    pub const TLS: [Step; 5] =
        [Step::Authority, Step::Certificates, Step::UseTls, Step::RequireTls, Step::NewRoot];
    /// Those for the gossip key.
    pub const KEY: [Step; 3] = [Step::AcceptKey, Step::UseKey, Step::RequireKey];
    /// Those for ACLs.
    pub const ACL: [Step; 2] = [Step::OpenAcls, Step::DenyByDefault];

    /// All, in their order.
    pub fn all() -> impl Iterator<Item = Step> {
        Step::TLS.into_iter().chain(Step::KEY).chain(Step::ACL)
    }

    /// Its name in files and in the API.
    pub fn name(self) -> String {
        serde_json::json!(self).as_str().unwrap_or_default().to_owned()
    }
}

/// Why the file of the steps cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum StepsError {
    /// It exists, but cannot be read or parsed.
    #[error("cannot use {}: {error}; copy it from another node", file.display())]
    Unreadable {
        /// Its path in the data directory.
        file: PathBuf,
        /// The error of the system or of the parser.
        error: io::Error,
    },
    /// It cannot be replaced.
    #[error("cannot write {}: {error}", file.display())]
    Unwritable {
        /// Its path in the data directory.
        file: PathBuf,
        /// The error of the system.
        error: io::Error,
    },
}

/// Steps that a node has taken.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Steps {
    /// The steps.
    pub done: BTreeSet<Step>,
}

impl Steps {
    /// Whether this step is among them.
    pub fn has(&self, step: Step) -> bool {
        self.done.contains(&step)
    }

    /// Reads the file, if it exists. Without its contents the node would run unprotected, so any other error counts.
    pub fn load(data: &Path) -> Result<Steps, StepsError> {
        let file = data.join(FILE);
        let read = fs::read(&file).and_then(|bytes| Ok(serde_json::from_slice(&bytes)?));
        match read {
            Err(error)
                if matches!(
                    error.kind(),
                    io::ErrorKind::NotFound | io::ErrorKind::NotADirectory
                ) =>
            {
                Ok(Steps::default())
            }
            read => read.map_err(|error| StepsError::Unreadable { file, error }),
        }
    }

    /// The text of the file.
    pub fn text(&self) -> String {
        format!("{}\n", serde_json::json!(self))
    }

    /// Writes them to the data directory.
    pub fn store(&self, data: &Path) -> Result<(), StepsError> {
        let file = data.join(FILE);
        os::files::replace(&file, self.text())
            .map_err(|error| StepsError::Unwritable { file, error })
    }

    /// What the node does with messages that are not encrypted, if it has a key.
    pub fn plain(&self) -> gossip::Plain {
        match Step::KEY.map(|step| self.has(step)) {
            [true, false, false] => gossip::Plain::Sent,
            [_, true, false] => gossip::Plain::Accepted,
            _ => gossip::Plain::Refused,
        }
    }

    /// The configured access control with these steps.
    pub fn acl(&self, configured: catalog::Acl) -> catalog::Acl {
        let settings = match configured {
            catalog::Acl::On(settings) => settings,
            off if !Step::ACL.iter().any(|step| self.has(*step)) => return off,
            catalog::Acl::Off => {
                model::acl::Settings { default_allows: true, checks_key_lists: false }
            }
        };
        let default_allows = settings.default_allows && !self.has(Step::DenyByDefault);
        catalog::Acl::On(model::acl::Settings { default_allows, ..settings })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_file_has_the_names_of_the_steps() {
        let directory = tempfile::tempdir().unwrap();
        assert_eq!(Steps::load(directory.path()).unwrap(), Steps::default());
        let text = r#"{"done":["authority","certificates","use-tls","require-tls","new-root","accept-key","use-key","require-key","open-acls","deny-by-default"]}"#;
        fs::write(directory.path().join(FILE), text).unwrap();
        let all = Steps::load(directory.path()).unwrap();
        assert!(all.done.iter().copied().eq(Step::all()));
        assert_eq!((all.text().trim(), all.acl(catalog::Acl::Off)), (text, catalog::Acl::DENY));
        fs::write(directory.path().join(FILE), &text[..40]).unwrap();
        assert!(
            Steps::load(directory.path())
                .unwrap_err()
                .to_string()
                .ends_with("copy it from another node")
        );
    }
}
