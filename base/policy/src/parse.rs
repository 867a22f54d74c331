//! Reads rules in HCL or JSON.
//!
//! Source: Consul, "ACL rules". Unknown keys are ignored, as there; `quota` is our own.

use super::near_misses::NearMisses;
use super::rules::{Access, Quota, Resource, Rule, Rules};
use gocompat::quote;
use gocompat::tree::{Member, Place, Tree, Value};
use model::{Folded, Text};

/// The longest name of a quota, which is a label of metrics.
const MAX_QUOTA_NAME: usize = 128;

/// Why a text has no valid rules.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{place}: {why}")]
pub struct RulesError {
    /// The position in the text.
    pub place: Place,
    /// The problem.
    pub why: String,
}

type Parsed<T> = Result<T, RulesError>;

fn wrong<T>(place: Place, why: String) -> Parsed<T> {
    Err(RulesError { place, why })
}

impl Rules {
    /// Reads the rules of a policy.
    pub fn parse(text: &str) -> Result<Rules, RulesError> {
        let tree = gocompat::hcl::parse(text);
        let tree = tree.or_else(|error| wrong(error.place, error.why))?;
        let mut rules = Vec::new();
        let mut quotas = Vec::new();
        let mut ignored = Vec::new();
        let mut near_misses = NearMisses::default();
        near_misses.check_comments(text);

        for member in members(&tree)? {
            let key = member.key.to_ascii_lowercase();
            let (kind, is_prefix) =
                key.strip_suffix("_prefix").map_or((&*key, false), |it| (it, true));
            match Resource::named(kind).filter(|one| *one != Resource::Intention) {
                Some(resource) if resource.has_names() => {
                    for block in members(&member.tree)? {
                        read_block(resource, is_prefix, block, &mut rules, &mut near_misses)?;
                    }
                }
                Some(resource) if !is_prefix => {
                    let name = Text::EMPTY;
                    let rule = |access| Rule { resource, is_prefix: true, name, access };
                    rules.extend(access(&key, resource, &member.tree)?.map(rule));
                }
                _ if key == "quota" => {
                    for block in members(&member.tree)? {
                        quotas.push(read_quota(block)?);
                    }
                }
                _ => ignored.push(member.key.clone()),
            }
        }

        let mut rules = Rules::new(rules);
        rules.quotas = quotas.into();
        rules.ignored = ignored.into();
        rules.near_misses = near_misses;
        Ok(rules)
    }
}

/// The members of an object, or of a list of objects, which is how JSON may write blocks.
fn members(tree: &Tree) -> Parsed<Vec<&Member>> {
    match &tree.value {
        Value::Object(members) => Ok(members.iter().collect()),
        Value::List(items) => Ok(items.iter().map(members).collect::<Parsed<Vec<_>>>()?.concat()),
        Value::Null => Ok(Vec::new()),
        _ => wrong(
            tree.place,
            format!(
                "expected a block such as key_prefix \"a/\" {{ policy = \"read\" }}, found a {}",
                tree.kind()
            ),
        ),
    }
}

/// Adds the rules of a block such as `"web" { policy = "read" }`.
fn read_block(
    resource: Resource,
    is_prefix: bool,
    block: &Member,
    rules: &mut Vec<Rule>,
    near_misses: &mut NearMisses,
) -> Parsed<()> {
    let what = format!("{}{}", resource.as_str(), if is_prefix { "_prefix" } else { "" });
    let fields = members(&block.tree)?;
    let field = |key: &str, resource| {
        let named = fields.iter().filter(|field| field.key.eq_ignore_ascii_case(key));
        let all = named.map(|field| access(&what, resource, &field.tree));
        Ok(all.collect::<Parsed<Vec<_>>>()?.into_iter().flatten().max())
    };
    let Some(access) = field("policy", resource)? else {
        return wrong(
            block.place,
            format!("Invalid {what} policy: {} has none", quote(&block.key)),
        );
    };
    let name = match resource.ignores_case() {
        true => Text::new(Folded::new(&block.key).as_str()),
        false => Text::new(&block.key),
    };
    if resource == Resource::Service {
        let implied = if access == Access::Deny { Access::Deny } else { Access::Read };
        let access = field("intentions", Resource::Intention)?.unwrap_or(implied);
        rules.push(Rule { resource: Resource::Intention, is_prefix, name: name.clone(), access });
    }

    let rule = Rule { resource, is_prefix, name, access };
    near_misses.check_name(&rule, block.place);
    near_misses.check_fields(&rule, &fields);
    rules.push(rule);
    Ok(())
}

/// Reads `read`, `write`, `deny` or `list`; `None` for an empty text.
fn access(what: &str, resource: Resource, tree: &Tree) -> Parsed<Option<Access>> {
    let is_key = resource == Resource::Key;
    let found = match &tree.value {
        Value::Text(text) if text.is_empty() => return Ok(None),
        Value::Text(text) => match Access::named(text) {
            Some(access) if is_key || access != Access::List => return Ok(Some(access)),
            _ => quote(text),
        },
        _ => format!("a {}", tree.kind()),
    };
    let list = if is_key { " list," } else { "" };
    wrong(tree.place, format!("Invalid {what} policy: {found} is not read,{list} write or deny"))
}

fn read_quota(block: &Member) -> Parsed<Quota> {
    let name = quote(&block.key);
    let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"-_./".contains(&byte);
    if !(1..=MAX_QUOTA_NAME).contains(&block.key.len()) || !block.key.bytes().all(is_plain) {
        let why = format!("up to {MAX_QUOTA_NAME} letters, digits and -_./");
        return wrong(block.place, format!("the name of quota {name} must have {why}"));
    }
    let mut quota = Quota { name: Text::new(&block.key), ..Quota::default() };
    for Member { key, place, tree } in members(&block.tree)? {
        let expected = |what: &str| format!("{key} of quota {name} must be {what}");
        let number = || match &tree.value {
            Value::Number(text) | Value::Text(text) if text.parse::<u64>().is_ok() => {
                Ok(text.parse().ok())
            }
            _ => wrong(tree.place, expected("a whole number that is not negative")),
        };
        let text = || match &tree.value {
            Value::Text(text) => Ok(text.as_str()),
            _ => wrong(tree.place, expected("a string")),
        };
        match key.to_ascii_lowercase().as_str() {
            "writes_per_second" => quota.writes_per_second = number()?,
            "keys" => quota.keys = number()?,
            "bytes" => quota.bytes = number()?,
            "instances" => quota.instances = number()?,
            "key_prefix" => quota.key_prefix = Text::new(text()?),
            "service_prefix" => quota.service_prefix = Text::new(Folded::new(text()?).as_str()),
            _ => {
                let known = "writes_per_second, key_prefix, keys, bytes, service_prefix, instances";
                return wrong(
                    *place,
                    format!("quota {name} has no key {}; use {known}", quote(key)),
                );
            }
        }
    }
    Ok(quota)
}
