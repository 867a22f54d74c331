//! The keys of the mesh: `connect` for the certificate authority, `default_intention_policy` and `config_entries`.
//!
//! As the manual of 0.3 promises, what cannot be used causes a warning and no error. If it would have
//! protected something, the endpoints concerned fail closed.

use crate::entries;
use crate::values::{Setting, members_of, scalar};
use consul_api::{authority_settings, config_entry, is_authority_setting};
use gocompat::tree::{Tree, Value};
use model::ConfigEntry;
use rutter_core::AuthorityChange;
use rutter_http::MeshGuards;
use serde_json::{Map, Value as Json};

/// The mesh, as configured.
#[derive(Debug, Clone, Default)]
pub struct Connect {
    /// `connect.enabled`; without it, the authority is enabled only by `-dev`.
    pub is_enabled: bool,
    /// The first label of the trust domain.
    pub cluster_id: Option<String>,
    /// The configuration with which the CA is created.
    pub first: AuthorityChange,
    /// What the endpoints of the mesh deny.
    pub guards: MeshGuards,
    /// The config entries that each new leader creates if they do not exist.
    pub entries: Vec<ConfigEntry>,
}

impl Connect {
    /// Without the block.
    pub(super) fn by_default(is_dev: bool) -> Connect {
        Connect { is_enabled: is_dev, ..Connect::default() }
    }

    /// Applies the keys of the mesh among these.
    pub(super) fn read(&mut self, keys: &[Setting], warnings: &mut Vec<String>) {
        self.read_authority(keys, warnings);
        for setting in keys {
            match setting.key.as_str() {
                "default_intention_policy" => self.read_policy(setting, warnings),
                "config_entries.bootstrap" => self.read_entries(setting, warnings),
                _ => {}
            }
        }
    }

    fn read_policy(&mut self, Setting { key, place, tree }: &Setting, warnings: &mut Vec<String>) {
        self.guards.default_allows = match scalar(tree).as_deref() {
            Some("") => None,
            Some("allow") => Some(true),
            Some("deny") => Some(false),
            _ => {
                warnings.push(format!("{place}: {key} must be allow or deny; deny is used"));
                Some(false)
            }
        };
    }

    fn read_entries(&mut self, Setting { key, place, tree }: &Setting, warnings: &mut Vec<String>) {
        for given in entries::each(tree) {
            match config_entry(&given) {
                Ok(entry) => self.entries.push(entry),
                Err(why) if entries::may_be_intentions(&given) => {
                    self.guards.lacks_intentions = true;
                    warnings.push(format!("{place}: {key} has invalid intentions, so all connections are denied: {why}"));
                }
                Err(why) => warnings.push(format!("{place}: an entry of {key} is skipped: {why}")),
            }
        }
    }

    fn read_authority(&mut self, keys: &[Setting], warnings: &mut Vec<String>) {
        let mut config = Map::new();
        let mut other_provider = None;
        for Setting { key, place, tree } in keys.iter().filter(|it| it.key.starts_with("connect."))
        {
            // Unlike `values::truth`, this accepts neither "1" nor "TRUE", which do not enable the CA of 0.3 either.
            let switch = scalar(tree).and_then(|text| text.parse::<bool>().ok());

            match (key.as_str(), switch) {
                ("connect.enabled", Some(is_enabled)) => self.is_enabled = is_enabled,
                ("connect.ca_provider", _) => {
                    let is_built_in = matches!(scalar(tree).as_deref(), Some("consul" | ""));
                    other_provider = if is_built_in { None } else { Some(place) };
                }
                ("connect.ca_config", _) => {
                    for member in members_of(tree).into_iter().flatten() {
                        if matches!(member.tree.value, Value::List(_) | Value::Object(_))
                            && is_authority_setting(&member.key)
                        {
                            let path = format!("{key}.{}", member.key);
                            warnings.push(format!("{place}: {}", crate::keys::no_effect(&path)));
                        }
                        config.insert(member.key.clone(), ca_value(&member.tree));
                    }
                }
                (_, Some(false)) => {}
                _ => warnings.push(format!("{place}: {}", crate::keys::no_effect(key))),
            }
        }

        if let Some(id) = config.shift_remove("cluster_id") {
            self.cluster_id =
                id.as_str().and_then(|id| uuid::Uuid::parse_str(id).ok()).map(|id| id.to_string());
            if self.cluster_id.is_none() {
                warnings.push(
                    "connect.ca_config.cluster_id is not a UUID and has no effect".to_owned(),
                );
            }
        }

        // Its `ca_config` has the credentials of that provider, which must not be stored.
        if let Some(place) = other_provider {
            self.guards.lacks_authority = true;
            return warnings.push(format!(
                "{place}: connect.ca_provider is not supported, so services get no certificates"
            ));
        }

        for key in config.keys().filter(|key| !is_authority_setting(key)) {
            warnings.push(format!("connect.ca_config.{key} is unknown and has no effect"));
        }

        let has_own_root = config.keys().any(|key| {
            matches!(&*key.replace('_', "").to_ascii_lowercase(), "privatekey" | "rootcert")
        });
        match authority_settings(&config) {
            Ok(first) => self.first = first,
            Err(why) if has_own_root => {
                self.guards.lacks_authority = true;
                warnings.push(format!(
                    "connect.ca_config is invalid, so services get no certificates: {why}"
                ));
            }
            Err(why) => warnings.push(format!("connect.ca_config has no effect: {why}")),
        }
    }
}

/// A value of `ca_config`. Lists and objects are null: only providers that this version does not have use them.
fn ca_value(tree: &Tree) -> Json {
    match &tree.value {
        Value::Bool(is) => (*is).into(),
        Value::Text(text) => text.as_str().into(),
        Value::Number(text) => serde_json::from_str(text).unwrap_or_default(),
        Value::Null | Value::List(_) | Value::Object(_) => Json::Null,
    }
}
