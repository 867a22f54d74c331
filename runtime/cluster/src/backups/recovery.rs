//! What a backup needs besides the catalog, so that `rutter init -restore` can rebuild a cluster that its surviving
//! agents still accept. It is encrypted together with the key of the root.

use super::Archive;
use crate::authority::AuthoritySetup;
use crate::protocol::servers::ClusterSettings;
use crate::settings::SettingsExchange;
use crate::tags::datacenter;
use gossip::{Gossip, Keyring, Status};
use model::acl::Secret;
use pki::Key;
use serde_json::{Value, json};

/// The most servers of other datacenters that a backup names. Reaching one of them is enough.
const MAX_WAN_SERVERS: usize = 16;

/// The settings that all nodes of a cluster share, and that are not in its catalog.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Recovery {
    /// The name of the datacenter.
    pub datacenter: String,
    /// The DNS domain, which the servers' certificates name.
    pub domain: String,
    /// The gossip keys.
    pub keyring: Keyring,
    /// The primary datacenter, if that is another one.
    pub primary: Option<String>,
    /// The WAN gossip addresses of servers in other datacenters.
    pub wan_servers: Vec<String>,
    /// The blocks of the servers. Empty in a backup of 0.3.
    pub settings: ClusterSettings,
}

/// Why a cluster cannot be rebuilt from an archive.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum RecoveryError {
    /// The archive lacks the key of the root or the gossip keys.
    #[error(
        "it lacks the cluster's keys, because it was saved without a secret, by an older version, or from a cluster \
         that was not secured. Create a new cluster with `rutter init`, and load the data with \
         `rutter snapshot restore -force`, adding `-secret-file` if it is encrypted"
    )]
    Incomplete,
    /// The secret does not decrypt them.
    #[error(
        "the recovery secret is wrong; use the secret that the cluster had when it saved this backup, from `rutter init` \
         or `rutter operator recovery-secret`"
    )]
    WrongSecret,
    /// They cannot be decoded.
    #[error("its encrypted keys are damaged, or of a newer version; use another backup")]
    Damaged,
}

impl Recovery {
    /// Decrypts the settings in an archive, which takes a fraction of a second.
    pub fn of(archive: &Archive, secret: &Secret) -> Result<Recovery, RecoveryError> {
        let sealed = archive.sealed_key.as_deref().filter(|sealed| !sealed.is_empty());
        let sealed = sealed.ok_or(RecoveryError::Incomplete)?;

        let note = match Key::unseal_note(sealed, &secret.0) {
            Ok(note) if note.is_empty() => return Err(RecoveryError::Incomplete),
            Ok(note) => note,
            Err(pki::Error::WrongSecret) => return Err(RecoveryError::WrongSecret),
            Err(_) => return Err(RecoveryError::Damaged),
        };

        let recovery = Recovery::parse(&note).ok_or(RecoveryError::Damaged)?;
        if recovery.keyring.keys.is_empty() {
            return Err(RecoveryError::Incomplete);
        }
        Ok(recovery)
    }

    fn parse(note: &str) -> Option<Recovery> {
        let note: Value = serde_json::from_str(note).ok()?;

        let mut keys = Vec::new();
        for key in note["GossipKeys"].as_array()? {
            keys.push(gossip::Key::new(&hex::decode(key.as_str()?).ok()?)?);
        }

        Some(Recovery {
            datacenter: note["Datacenter"].as_str()?.to_owned(),
            domain: note["Domain"].as_str()?.to_owned(),
            keyring: Keyring { keys, version: note["KeyringVersion"].as_u64()? },
            primary: note["PrimaryDatacenter"].as_str().map(str::to_owned),
            wan_servers: serde_json::from_value(note["WanServers"].clone()).unwrap_or_default(),
            settings: serde_json::from_value(note["Settings"].clone()).unwrap_or_default(),
        })
    }
}

/// Where a running server finds its current [`Recovery`].
pub(crate) struct RecoverySource {
    pub setup: AuthoritySetup,
    pub keys: Option<gossip::Keys>,
    /// The WAN pool, whose servers a backup names.
    pub wan: Option<Gossip>,
    pub retry_join_wan: Vec<String>,
    pub settings: SettingsExchange,
}

impl RecoverySource {
    fn wan_servers(&self) -> Vec<String> {
        let Some(wan) = &self.wan else { return Vec::new() };

        let mut others = wan.members().borrow().to_vec();
        others.retain(|member| {
            member.status != Status::Left && datacenter(member) != self.setup.datacenter
        });
        if others.is_empty() {
            // The first scheduled backup of a new datacenter can precede its first contact with the primary.
            return self.retry_join_wan.clone();
        }

        others.sort_by_key(|member| member.status != Status::Alive);
        others.iter().take(MAX_WAN_SERVERS).map(|member| member.address.to_string()).collect()
    }

    /// The line that [`Recovery::parse`] reads.
    pub(super) fn note(&self) -> String {
        let keyring = self.keys.as_ref().map(gossip::Keys::keyring).unwrap_or_default();
        let keys = Vec::from_iter(keyring.keys.iter().map(|key| hex::encode(key.bytes())));

        let note = json!({
            "Datacenter": self.setup.datacenter,
            "Domain": self.setup.domain,
            "GossipKeys": keys,
            "KeyringVersion": keyring.version,
            "PrimaryDatacenter": self.setup.primary,
            "WanServers": self.wan_servers(),
            "Settings": self.settings.of_cluster(),
        });
        note.to_string()
    }
}
