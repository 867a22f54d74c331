//! The block `acl`, and the older keys `acl_…`.
//!
//! Source: Consul, "ACL parameters".

use crate::audit::AuditFile;
use crate::initial_tokens::{self, InitialToken};
use crate::values::{Setting, Values, duration, is_off, scalar};
use catalog::Acl;
use model::acl::{Secret, Settings};
use rutter_core::TokenUse;
use rutter_http::DownPolicy;
use std::time::Duration;

const DEFAULT_TOKEN_TTL: Duration = Duration::from_secs(30);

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
    pub audit: Vec<AuditFile>,
}

impl AccessControl {
    /// The secret in `acl.tokens.dns`; empty if it is not set.
    pub fn dns_token(&self) -> &Secret {
        &self.tokens[TokenUse::Dns as usize]
    }
}

/// Resolves the keys. Returns the errors, and adds the warnings.
pub(super) fn resolve(
    keys: &[Setting],
    warnings: &mut Vec<String>,
) -> (AccessControl, Vec<String>) {
    let mut values = Values::new(keys);
    let by_older_key = values.read("acl_datacenter", "a string", |_| Some(true));
    let enabled = values.truth("acl.enabled").or(by_older_key);
    let mut diagnostics = std::mem::take(&mut values.diagnostics);

    let default_allows = values.read("acl.default_policy", "allow or deny", |text| {
        ["deny", "allow"].iter().position(|one| *one == text).map(|at| at == 1)
    });
    let policies = "extend-cache, async-cache, deny or allow";
    let down_policy = values.read("acl.down_policy", policies, |text| match text {
        "extend-cache" | "async-cache" => Some(DownPolicy::ExtendCache),
        "deny" => Some(DownPolicy::Deny),
        "allow" => Some(DownPolicy::Allow),
        _ => None,
    });
    let settings = Settings {
        default_allows: default_allows.unwrap_or(true),
        checks_key_lists: values.truth("acl.enable_key_list_policy").unwrap_or(false),
    };
    let token_ttl = values.read("acl.token_ttl", "a duration such as \"30s\"", duration);
    let resolved = AccessControl {
        acl: if enabled == Some(true) { Acl::On(settings) } else { Acl::Off },
        down_policy: down_policy.unwrap_or_default(),
        token_ttl: token_ttl.unwrap_or(DEFAULT_TOKEN_TTL),
        keeps_tokens: values.truth("acl.enable_token_persistence").unwrap_or(false),
        initial_management: secret(&mut values, "initial_management"),
        initial_tokens: initial_tokens::resolve(keys, &mut values.diagnostics),
        tokens: TokenUse::ALL.map(|one| secret(&mut values, one.names()[0]).unwrap_or_default()),
        audit: crate::audit::resolve(keys, &mut diagnostics, warnings),
    };

    for token in &resolved.initial_tokens {
        values.diagnostics.extend(token.near_miss());
    }

    // Without `enabled`, the values still matter, because the node enforces the leader's ACLs.
    if enabled != Some(false) {
        diagnostics.append(&mut values.diagnostics);
    }
    if enabled.is_none() {
        diagnostics.extend(keys_that_expect_acls(&values));
    }

    values.tolerate_from(0);
    warnings.append(&mut values.warnings);
    (resolved, diagnostics)
}

/// An error for each key that suggests that the operator has only forgotten `acl.enabled`.
fn keys_that_expect_acls(values: &Values<'_>) -> Vec<String> {
    const PATHS: [&str; 4] = [
        "acl.default_policy",
        "acl.tokens.initial_management",
        "acl.initial_token",
        "acl.enable_key_list_policy",
    ];

    let mut diagnostics = Vec::new();
    for path in PATHS {
        if let Some(Setting { key, place, tree }) = values.find(path)
            && !is_off(tree)
            && scalar(tree).as_deref() != Some("allow")
        {
            diagnostics.push(format!(
                "{place}: {key} protects nothing without acl.enabled; set that to true or false"
            ));
        }
    }
    diagnostics
}

fn secret(values: &mut Values<'_>, name: &str) -> Option<Secret> {
    values.text(&format!("acl.tokens.{name}")).map(|text| Secret(text.into()))
}
