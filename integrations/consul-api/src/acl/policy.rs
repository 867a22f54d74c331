//! Creates, changes and deletes policies.

use super::super::json::FieldPath;
use super::body::{self, Need, is_name};
use super::scope::{self, Scope};
use catalog::acl::{Change, Rules, templates};
use gocompat::json::Json;
use http::{HeaderName, HeaderValue};
use model::Text;
use model::acl::{Kind, Object, Policy};
use rutter_http::answer::Answer;
use rutter_http::call::Call;
use rutter_http::problem::{Problem, Stop};
use uuid::Uuid;

/// The longest name of a policy.
const MAX_NAME: usize = 128;

/// A policy without its id, and the id as the body has it.
pub(super) fn decode(json: &Json) -> Result<(Policy, Text), Problem> {
    let at = FieldPath::root("ACLPolicy");
    let mut policy = Policy::default();
    let mut id = Text::default();
    body::members(json, "structs.ACLPolicy", &mut |key, value| {
        match key {
            "id" => at.text("ID", value, &mut id)?,
            "name" => at.text("Name", value, &mut policy.name)?,
            "description" => at.text("Description", value, &mut policy.description)?,
            "rules" => at.text("Rules", value, &mut policy.rules)?,
            "datacenters" => at.texts("Datacenters", value, &mut policy.datacenters)?,
            _ => return Ok(false),
        }
        Ok(true)
    })?;
    Ok((policy, id))
}

/// `PUT /v1/acl/policy` and `PUT /v1/acl/policy/:id`.
pub async fn put(mut call: Call) -> Result<Answer, Problem> {
    let (policy, id) =
        body::read(&mut call, "Policy decoding failed", Need::Required, decode).await?;
    if call.rest.is_empty() && !id.is_empty() {
        return Err(Problem::bad("Cannot specify the ID when creating a new policy"));
    }
    let id = body::id_in_path(&call, &id, "Policy ID")?;
    if call.query.has("known-rules-only") {
        refuse_unknown_rule(&policy.rules)?;
    }

    super::primary::go(&mut call).await?;
    let answer = scope::write(&call, |scope| plan(scope, policy.clone(), &id)).await?;
    let Some(warning) = warning(&policy.rules) else { return Ok(answer) };
    Ok(answer.with(HeaderName::from_static("x-rutter-warning"), warning))
}

/// Consul stores an unknown rule, so this is only for clients that ask for it, such as the web UI.
fn refuse_unknown_rule(rules: &str) -> Result<(), Problem> {
    match Rules::parse(rules).ok().and_then(|rules| rules.unknown_rule()) {
        Some(unknown) => Err(Problem::Bad(format!("The policy was not stored: {unknown}"))),
        None => Ok(()),
    }
}

/// The header that tells the author of a policy about its near misses.
fn warning(rules: &str) -> Option<HeaderValue> {
    let warning = Rules::parse(rules).ok()?.warning()?;
    HeaderValue::try_from(format!("the policy is stored, but {warning}")).ok()
}

/// `DELETE /v1/acl/policy/:id`.
pub async fn delete(mut call: Call) -> Result<Answer, Problem> {
    super::primary::go(&mut call).await?;
    let check = |_: &Scope, object: &Object| match built_in_name(object) {
        Some(name) => Err(Problem::Invalid(format!(
            "Delete operation not permitted on the builtin {name} policy"
        ))),
        None => Ok(()),
    };
    scope::delete(&call, Kind::Policy, "policy ID", check).await
}

/// The original name of a policy, if it is built in.
fn built_in_name(object: &Object) -> Option<Text> {
    let mut all = templates::built_in_policies().into_iter();
    all.find(|policy| Kind::Policy.key(policy.id) == object.key()).map(|policy| policy.name)
}

fn plan(scope: &Scope, mut policy: Policy, id: &str) -> Result<Change, Stop> {
    let stored = scope.to_update(Kind::Policy, "Policy", id)?;
    let old =
        stored.and_then(|object| if let Object::Policy(old) = object { Some(old) } else { None });
    if old.is_none_or(|old| old.name != policy.name) {
        check_name(&policy.name)
            .map_err(|why| Problem::Invalid(format!("Invalid Policy: {why}")))?;
    }
    policy.id = old.map_or_else(Uuid::new_v4, |old| old.id);
    scope.check_name(&Kind::Policy.key(policy.id), Kind::Policy, &policy.name, old.is_none())?;
    if let Some((old, name)) = old.zip(stored.and_then(built_in_name)) {
        let refused = |what: &str| {
            Problem::Invalid(format!("Changing the {what} {name} policy is not permitted"))
        };
        if !policy.datacenters.is_empty() {
            return Err(refused("Datacenters of the").into());
        } else if policy.rules != old.rules {
            return Err(refused("Rules for the builtin").into());
        }
    }
    check_rules(&policy)?;
    scope.put(Object::Policy(policy), old.is_none(), None)
}

/// Rejects a name that a policy cannot get.
pub(super) fn check_name(name: &str) -> Result<(), String> {
    let (first, second) = name.split_once('/').unwrap_or((name, ""));
    let why = if name.is_empty() {
        return Err("no Name is set".to_owned());
    } else if name.len() > MAX_NAME {
        format!("Length must be greater than 0 and less than {MAX_NAME}")
    } else if first.is_empty() || name.to_ascii_lowercase().starts_with("builtin/") {
        "Names cannot be prefixed with '/' or 'builtin/'".to_owned()
    } else if is_name(first, MAX_NAME) && (second.is_empty() || is_name(second, MAX_NAME)) {
        return Ok(());
    } else {
        "Only alphanumeric characters, a single '/', '-' and '_' are allowed".to_owned()
    };
    Err(format!("invalid Name. {why}"))
}

/// Rejects invalid rules with Consul's error. Logs near misses, because most clients do not show our header.
pub(super) fn check_rules(policy: &Policy) -> Result<(), Problem> {
    let rules = Rules::parse(&policy.rules)
        .map_err(|error| Problem::Invalid(format!("Failed to parse ACL rules: {error}")))?;

    if let Some(warning) = rules.warning() {
        tracing::warn!(policy = policy.name.as_str(), warning, "policy may not work as intended");
    }
    Ok(())
}
