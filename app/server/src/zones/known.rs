//! The descriptions of the servers' zones that a client agent has, and their file in its data directory.
//!
//! The file is only a copy. A missing or damaged file counts as empty, because the agent learns the same again.

use super::Descriptions;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::path::Path;
use std::{fs, io};

const FILE: &str = "zones.json";

/// What a description depends on besides its server.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Terms {
    /// Whether the agent wants the zones even if it was not invited.
    pub also_uninvited: bool,
    /// Whether its DNS token may list the namespaces of Cloud Map.
    pub lists_namespaces: bool,
}

/// What one server has sent.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Offer {
    /// The digest that the server announces for these descriptions.
    pub version: String,
    pub terms: Terms,
    /// The index of the server's catalog when it made the descriptions.
    pub index: u64,
    pub descriptions: Descriptions,
}

/// The offers by the addresses of their servers. That of a server which is down stays.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Known {
    servers: BTreeMap<String, Offer>,
}

impl Known {
    pub fn load(data: &Path) -> Known {
        let bytes = fs::read(data.join(FILE)).unwrap_or_default();
        serde_json::from_slice(&bytes).unwrap_or_default()
    }

    /// Writes the file, or removes it if no server has any zone.
    pub fn store(&self, data: &Path) -> io::Result<()> {
        let file = data.join(FILE);
        if self.servers.values().any(|offer| !offer.descriptions.is_empty()) {
            return os::files::replace(&file, serde_json::to_string(self)? + "\n");
        }

        match fs::remove_file(file) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
            removed => removed,
        }
    }

    /// Whether the server at this address need not be asked again.
    pub fn has(&self, address: &str, version: &str, terms: Terms) -> bool {
        self.servers.get(address).is_some_and(|it| it.version == version && it.terms == terms)
    }

    /// Replaces the offer of a server. Offers under other terms go, because they may show what the agent may no longer see.
    pub fn insert(&mut self, address: String, offer: Offer) {
        self.servers.retain(|_, other| other.terms == offer.terms);
        self.servers.insert(address, offer);
    }

    /// Forgets the servers that have left the cluster, once one of the present servers has replaced them.
    pub fn keep_only(&mut self, present: &[String]) {
        if self.servers.keys().any(|address| present.contains(address)) {
            self.servers.retain(|address, _| present.contains(address));
        }
    }

    /// The newest description of an integration's zones.
    ///
    /// One server is enough, so that the zones stay while an operator changes one server after the other.
    pub fn description_for(&self, integration: &str) -> Option<&serde_json::Value> {
        let offers = self.servers.values().filter(|it| it.descriptions.contains_key(integration));
        offers.max_by_key(|offer| offer.index)?.descriptions.get(integration)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn offer(index: u64, mesos: Option<&str>) -> Offer {
        let descriptions = mesos.map(|text| ("mesos".to_owned(), json!(text)));
        Offer { index, descriptions: descriptions.into_iter().collect(), ..Offer::default() }
    }

    #[test]
    fn a_zone_lasts_until_no_server_of_the_cluster_has_it() {
        let mut known = Known::default();
        known.insert("a".into(), offer(7, Some("new")));
        known.insert("b".into(), offer(5, Some("old")));
        known.insert("c".into(), offer(9, None));
        assert_eq!(known.description_for("mesos"), Some(&json!("new")));

        known.insert("a".into(), offer(10, None));
        for present in [vec![], vec!["moved".to_owned()]] {
            known.keep_only(&present);
            assert_eq!(known.description_for("mesos"), Some(&json!("old")));
        }

        known.keep_only(&["a".into(), "c".into()]);
        assert_eq!(known.description_for("mesos"), None);
    }

    #[test]
    fn a_server_that_is_down_cannot_keep_showing_what_a_narrower_token_hides() {
        let mut known = Known::default();
        let terms = Terms { lists_namespaces: true, ..Terms::default() };
        known.insert("down".into(), Offer { terms, ..offer(9, Some("all")) });

        known.insert("up".into(), offer(5, Some("less")));
        assert_eq!(known.description_for("mesos"), Some(&json!("less")));
    }
}
