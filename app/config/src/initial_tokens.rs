//! The blocks `acl { initial_token "NAME" { secret = … rules = … } }`.
//!
//! They let an installer hand out narrow tokens before the cluster exists. No error quotes a secret.

use crate::values::{Setting, members_of, scalar};
use catalog::acl::Rules;
use gocompat::tree::Member;
use model::acl::Secret;

const KEY: &str = "acl.initial_token";

/// The name becomes part of a policy's name, whose length is limited.
const MAX_NAME_BYTES: usize = 64;

/// A token that a server creates if it does not exist.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct InitialToken {
    /// The name of its block.
    pub name: String,
    /// What clients present.
    pub secret: Secret,
    /// The rules of its policy, which are valid.
    pub rules: String,
}

impl InitialToken {
    /// Names the near misses in its rules.
    pub(super) fn near_miss(&self) -> Option<String> {
        let warning = Rules::parse(&self.rules).ok()?.warning()?;
        Some(format!("the rules of {KEY} {:?} cannot work: {warning}", self.name))
    }
}

/// Reads the blocks of all files, and adds what is wrong with them to `errors`.
///
/// Of two blocks with the same name, the later one applies.
pub(super) fn resolve(keys: &[Setting], errors: &mut Vec<String>) -> Vec<InitialToken> {
    let mut tokens: Vec<InitialToken> = Vec::new();

    for Setting { place, tree, .. } in keys.iter().filter(|it| it.key == KEY) {
        let Some(blocks) = members_of(tree) else {
            errors.push(format!("{place}: {KEY} must be a block with a name"));
            continue;
        };

        for block in blocks {
            tokens.retain(|earlier| !earlier.name.eq_ignore_ascii_case(&block.key));

            match read(block, &tokens) {
                Ok(token) => tokens.push(token),
                Err(cause) => errors.push(format!("{place}: {KEY} {:?} {cause}", block.key)),
            }
        }
    }

    tokens
}

fn read(block: &Member, others: &[InitialToken]) -> anyhow::Result<InitialToken> {
    let name = block.key.clone();
    let is_plain = name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_".contains(&byte));
    if !is_plain || !(1..=MAX_NAME_BYTES).contains(&name.len()) {
        anyhow::bail!("needs a name of 1 to {MAX_NAME_BYTES} letters, digits, - and _");
    }

    let mut secret = String::new();
    let mut rules = String::new();
    for Member { key, tree, .. } in members_of(&block.tree).unwrap_or_default() {
        match key.to_ascii_lowercase().as_str() {
            "secret" => secret = scalar(tree).unwrap_or_default(),
            "rules" => rules = scalar(tree).unwrap_or_default(),
            _ => anyhow::bail!("has the unknown key {key}; its keys are secret and rules"),
        }
    }

    if secret.is_empty() || rules.is_empty() {
        anyhow::bail!("needs the strings secret and rules");
    }
    if let Err(error) = Rules::parse(&rules) {
        anyhow::bail!("has invalid rules: {error}");
    }

    let secret = Secret(secret.into());
    if let Some(other) = others.iter().find(|other| other.secret == secret) {
        anyhow::bail!("has the same secret as {:?}; give each token its own", other.name);
    }

    Ok(InitialToken { name, secret, rules })
}
