//! The blocks `acl` and `audit`, and the older keys `acl_…`.
//!
//! Source: Consul, "ACL parameters" and "Audit logging".

use super::initial_tokens::{self, InitialToken};
use super::last_values::{Reader, duration, scalar, truth};
use super::protection::Guard;
use crate::Rotation;
use catalog::Acl;
use gocompat::settings::members;
use gocompat::tree::Tree;
use model::acl::{Secret, Settings};
use rutter_core::TokenUse;
use rutter_http::DownPolicy;
use std::path::PathBuf;
use std::time::Duration;

const DEFAULT_TOKEN_TTL: Duration = Duration::from_secs(30);
const DEFAULT_ROTATION: Duration = Duration::from_secs(24 * 60 * 60);

/// Older keys, each with the present one.
const OLDER: [(&str, &str); 11] = [
    ("acl.tokens.agent_master", "acl.tokens.agent_recovery"),
    ("acl.tokens.master", "acl.tokens.initial_management"),
    ("acl_agent_master_token", "acl.tokens.agent_recovery"),
    ("acl_agent_token", "acl.tokens.agent"),
    ("acl_default_policy", "acl.default_policy"),
    ("acl_down_policy", "acl.down_policy"),
    ("acl_enable_key_list_policy", "acl.enable_key_list_policy"),
    ("acl_master_token", "acl.tokens.initial_management"),
    ("acl_replication_token", "acl.tokens.replication"),
    ("acl_token", "acl.tokens.default"),
    ("acl_ttl", "acl.token_ttl"),
];

/// Access control, as configured.
#[derive(Debug, Clone, Default)]
pub struct AccessControl {
    /// Whether it is enabled, and how rules are applied.
    pub acl: Acl,
    /// What happens while no leader confirms tokens.
    pub down_policy: DownPolicy,
    /// After how long without a leader that applies.
    pub token_ttl: Duration,
    /// Whether tokens that are set through the API are kept in the data directory.
    pub keeps_tokens: bool,
    /// The secret of a management token that the leader creates.
    pub initial_management: Option<Secret>,
    /// Further tokens that the servers create.
    pub initial_tokens: Vec<InitialToken>,
    /// The agent's tokens, in the order of [`TokenUse::ALL`]; empty for those that are not set.
    pub tokens: [Secret; TokenUse::ALL.len()],
    /// The audit files.
    pub audit: Vec<(PathBuf, Rotation)>,
}

/// Resolves the keys. Returns the errors, and adds the warnings.
pub(super) fn resolve(keys: &[Guard], warnings: &mut Vec<String>) -> (AccessControl, Vec<String>) {
    let mut reader = Reader::new(keys, &OLDER);
    let by_older_key = reader.read("acl_datacenter", "a string", |_| Some(true));
    let enabled = reader.truth("acl.enabled").or(by_older_key);
    let mut complaints = std::mem::take(&mut reader.complaints);
    let default_allows = reader.read("acl.default_policy", "allow or deny", |text| {
        ["deny", "allow"].iter().position(|one| *one == text).map(|at| at == 1)
    });
    let policies = "extend-cache, async-cache, deny or allow";
    let down_policy = reader.read("acl.down_policy", policies, |text| match text {
        "extend-cache" | "async-cache" => Some(DownPolicy::ExtendCache),
        "deny" => Some(DownPolicy::Deny),
        "allow" => Some(DownPolicy::Allow),
        _ => None,
    });
    let settings = Settings {
        default_allows: default_allows.unwrap_or(true),
        checks_key_lists: reader.truth("acl.enable_key_list_policy").unwrap_or(false),
    };
    let token_ttl = reader.read("acl.token_ttl", "a duration such as \"30s\"", duration);
    let resolved = AccessControl {
        acl: if enabled == Some(true) { Acl::On(settings) } else { Acl::Off },
        down_policy: down_policy.unwrap_or_default(),
        token_ttl: token_ttl.unwrap_or(DEFAULT_TOKEN_TTL),
        keeps_tokens: reader.truth("acl.enable_token_persistence").unwrap_or(false),
        initial_management: secret(&mut reader, "initial_management"),
        initial_tokens: initial_tokens::resolve(keys, &mut reader.complaints),
        tokens: TokenUse::ALL.map(|one| secret(&mut reader, one.names()[0]).unwrap_or_default()),
        audit: reader.find("audit").map(|block| audit(block, warnings)).unwrap_or_default(),
    };
    let is_set =
        |key: &&Guard| scalar(&key.tree).is_none_or(|text| !["", "allow"].contains(&&*text));
    let expects_acls = ["acl.default_policy", "acl.tokens.initial_management"];
    match enabled {
        Some(true) => complaints.append(&mut reader.complaints),
        Some(false) => {}
        None => complaints
            .extend(expects_acls.iter().filter_map(|key| reader.find(key)).filter(is_set).map(
            |Guard { key, place, .. }| {
                format!(
                    "{place}: {key} protects nothing without acl.enabled; set that to true or false"
                )
            },
        )),
    }
    (resolved, complaints)
}

fn secret(reader: &mut Reader<'_>, name: &str) -> Option<Secret> {
    reader.text(&format!("acl.tokens.{name}")).map(|text| Secret(text.into()))
}

/// The files of `audit { enabled = true sink "NAME" { path = … } }`.
fn audit(block: &Guard, warnings: &mut Vec<String>) -> Vec<(PathBuf, Rotation)> {
    let all = |tree: &Tree, key: &str| {
        let members = members(tree.clone()).unwrap_or_default().into_iter();
        members
            .filter(|one| one.key.eq_ignore_ascii_case(key))
            .map(|one| one.tree)
            .collect::<Vec<_>>()
    };
    let value = |tree: &Tree, key: &str| all(tree, key).last().and_then(scalar);
    if value(&block.tree, "enabled").and_then(|text| truth(&text)) != Some(true) {
        return Vec::new();
    }
    let sinks =
        all(&block.tree, "sink").into_iter().flat_map(|named| members(named).unwrap_or_default());
    let file = |sink: gocompat::tree::Member| {
        let number = |key| value(&sink.tree, key)?.parse::<u64>().ok().filter(|number| *number > 0);
        let after = value(&sink.tree, "rotate_duration").and_then(|text| duration(&text));
        let rotation = Rotation {
            bytes: number("rotate_bytes"),
            after: after.filter(|time| !time.is_zero()).unwrap_or(DEFAULT_ROTATION),
            keep: number("rotate_max_files").and_then(|files| usize::try_from(files).ok()),
        };
        Some((PathBuf::from(value(&sink.tree, "path").filter(|path| !path.is_empty())?), rotation))
    };
    let files: Vec<_> = sinks.filter_map(file).collect();
    if files.is_empty() {
        warnings
            .push(format!("{}: audit has no sink with a path, so no file is written", block.place));
    }
    files
}

impl AccessControl {
    /// The settings that need a restart, to find out whether they have changed.
    pub(super) fn fixed(&self) -> String {
        let AccessControl { acl, down_policy, token_ttl, keeps_tokens, audit, .. } = self;
        let initial = &self.initial_tokens;
        format!("{acl:?} {down_policy:?} {token_ttl:?} {keeps_tokens} {audit:?} {initial:?}")
    }
}
