//! The block `connect`: whether a server is a certificate authority, and with which settings that is created.
//!
//! Earlier versions accepted any values here, so what cannot be used causes a warning and no error.

use super::protection::Guard;
use httpapi::authority_settings;
use lang::settings::members;
use lang::tree::{Tree, Value};
use seams::AuthorityChange;
use serde_json::{Map, Value as Json};

/// The certificate authority, as configured.
#[derive(Debug, Clone, Default)]
pub struct Connect {
    /// `connect.enabled`; without it, the authority is enabled only by `-dev`.
    pub is_enabled: bool,
    /// The first label of the trust domain.
    pub cluster_id: Option<String>,
    /// The configuration with which the authority is created.
    pub first: AuthorityChange,
}

impl Connect {
    /// Without the block.
    pub(super) fn by_default(is_dev: bool) -> Connect {
        Connect { is_enabled: is_dev, ..Connect::default() }
    }

    /// Applies the keys of the block among these.
    pub(super) fn read(&mut self, keys: &[Guard], warnings: &mut Vec<String>) {
        let mut config = Map::new();
        for Guard { key, place, tree } in
            keys.iter().filter(|it| it.key.split('.').next() == Some("connect"))
        {
            match (key.as_str(), scalar(tree)) {
                ("connect.enabled", Json::Bool(is)) => self.is_enabled = is,
                ("connect.enabled", text) if text == "true" || text == "false" => {
                    self.is_enabled = text == "true";
                }
                ("connect.ca_provider", provider) if provider == "consul" || provider == "" => {}
                ("connect.ca_config", _) => {
                    let all = members(tree.clone()).into_iter().flatten();
                    config.extend(all.map(|member| (member.key, scalar(&member.tree))));
                }
                (_, Json::Bool(false)) => {}
                _ => warnings
                    .push(format!("{place}: {key} is accepted but has no effect in this version")),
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
        match authority_settings(&config) {
            Ok(first) => self.first = first,
            Err(why) => warnings.push(format!("connect.ca_config has no effect: {why}")),
        }
    }
}

/// Lists and objects are null: only providers that this version does not have use them.
fn scalar(tree: &Tree) -> Json {
    match &tree.value {
        Value::Bool(is) => (*is).into(),
        Value::Text(text) => text.as_str().into(),
        Value::Number(text) => serde_json::from_str(text).unwrap_or_default(),
        Value::Null | Value::List(_) | Value::Object(_) => Json::Null,
    }
}
