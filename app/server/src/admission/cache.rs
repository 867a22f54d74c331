//! What a node has learnt from its record, as files in its data directory. A missing or damaged file counts as empty,
//! because the node learns the same again.

use algorithms::sync::lock;
use config::Config;
use config::steps::Step;
use model::acl::Secret;
use serde::{Deserialize, Serialize};
use std::path::{Path, PathBuf};
use std::sync::Mutex;
use std::{fs, io};

const FILE: &str = "admission.json";

/// Holds nothing but the token, so that programs can name it with `-token-file`.
const TOKEN_FILE: &str = "services.token";

/// Two tasks each change their own part of [`FILE`].
static CHANGING: Mutex<()> = Mutex::new(());

#[derive(Default, Clone, PartialEq, Serialize, Deserialize)]
#[serde(default)]
struct Content {
    /// The gossip addresses of the servers.
    servers: Vec<String>,
    /// See [`ServicesToken::replaced`].
    replaced_token: Option<String>,
}

/// The token that a node's record has for its services.
#[derive(Clone, PartialEq, Eq)]
pub struct ServicesToken {
    secret: Secret,
    /// The digest of the configured token, if that was deleted.
    replaced: Option<String>,
}

impl ServicesToken {
    pub fn new(secret: Secret, replaced: Option<&Secret>) -> ServicesToken {
        ServicesToken { secret, replaced: replaced.map(digest) }
    }

    /// The token to use while the configuration names this one.
    pub fn or_configured(&self, configured: &Secret) -> Secret {
        if configured.0.is_empty() || self.replaced == Some(digest(configured)) {
            self.secret.clone()
        } else {
            configured.clone()
        }
    }
}

fn digest(secret: &Secret) -> String {
    let [high, low] = catalog::acl::digest(&secret.0).0;
    format!("{high:032x}{low:032x}")
}

/// The files of one node.
#[derive(Clone)]
pub struct Cache {
    data: PathBuf,
}

impl Cache {
    /// `None` unless the node has its certificate from the cluster, as all nodes with a record do.
    pub fn of(config: &Config) -> Option<Cache> {
        if !config.secured.has(Step::Certificates) {
            return None;
        }
        config.data.as_deref().map(Cache::in_directory)
    }

    pub fn in_directory(data: &Path) -> Cache {
        Cache { data: data.to_owned() }
    }

    /// The gossip addresses of the servers that the node has last known.
    pub fn servers(&self) -> Vec<String> {
        self.load().servers
    }

    pub fn store_servers(&self, servers: &[String]) -> io::Result<()> {
        self.change(|content| content.servers = servers.to_vec())
    }

    pub fn services_token(&self) -> Option<ServicesToken> {
        let secret = crate::snapshots::read_secret(&self.data.join(TOKEN_FILE)).ok()?;
        Some(ServicesToken { secret, replaced: self.load().replaced_token })
    }

    pub fn store_services_token(&self, token: Option<&ServicesToken>) -> io::Result<()> {
        if self.services_token().as_ref() == token {
            return Ok(());
        }

        let file = self.data.join(TOKEN_FILE);
        match token {
            Some(token) => os::files::replace(&file, format!("{}\n", token.secret.0))?,
            None => fs::remove_file(file)?,
        }
        self.change(|content| content.replaced_token = token.and_then(|it| it.replaced.clone()))
    }

    fn load(&self) -> Content {
        let bytes = fs::read(self.data.join(FILE)).unwrap_or_default();
        serde_json::from_slice(&bytes).unwrap_or_default()
    }

    fn change(&self, edit: impl FnOnce(&mut Content)) -> io::Result<()> {
        let _changing = lock(&CHANGING);
        let old = self.load();
        let mut new = old.clone();
        edit(&mut new);

        if new == old {
            return Ok(());
        }
        os::files::replace(&self.data.join(FILE), serde_json::to_string_pretty(&new)? + "\n")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_token_of_the_record_replaces_only_a_missing_or_deleted_token_also_after_a_restart() {
        let data = tempfile::tempdir().unwrap();
        let cache = Cache::in_directory(data.path());
        let secret = |text: &str| Secret(text.into());

        let token = ServicesToken::new(secret("recorded"), Some(&secret("deleted")));
        cache.store_services_token(Some(&token)).unwrap();
        cache.store_servers(&["10.0.0.1:8301".to_owned()]).unwrap();

        let stored = cache.services_token().unwrap();
        for (configured, expected) in [("", "recorded"), ("deleted", "recorded"), ("own", "own")] {
            assert_eq!(stored.or_configured(&secret(configured)).0, *expected);
        }

        cache.store_services_token(None).unwrap();
        assert!(cache.services_token().is_none());
        assert_eq!(cache.servers(), ["10.0.0.1:8301"]);
    }
}
