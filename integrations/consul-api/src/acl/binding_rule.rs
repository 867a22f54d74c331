//! Creates, changes and deletes binding rules, and finds what they give to a login.

use super::super::json::FieldPath;
use super::auth_method::{self, JWT};
use super::body::{self, Need, is_name};
use super::scope::{self, Scope};
use super::{links, policy, role};
use crate::jwt::{Claims, Config};
use catalog::acl::{Change, templates};
use gocompat::filter::{Filter, Kind as Field, Schema, Unsupervised};
use gocompat::json::Json;
use gocompat::quote;
use model::Text;
use model::acl::{AuthMethod, BindingRule, Identity, Kind, Links, Object, Templated};
use rutter_http::answer::Answer;
use rutter_http::call::Call;
use rutter_http::problem::{Problem, Stop};
use std::collections::BTreeMap;
use uuid::Uuid;

/// The longest `BindName` or variable before its values are inserted, in bytes.
const MAX_BIND_NAME_BYTES: usize = 1024;

/// The fields of a login with the type `kubernetes`.
const SERVICE_ACCOUNT: Schema = Schema(&[(
    "serviceaccount",
    Field::One(&Schema(&[("namespace", Field::Text), ("name", Field::Text), ("uid", Field::Text)])),
)]);

/// The values that `${NAME}` can insert.
type Variables<'v> = BTreeMap<String, &'v str>;

/// What a rule gives.
enum Binding {
    Service(Text),
    Node(Text),
    /// A policy or a role by its name, which need not exist.
    Named(Kind, Text),
    Templated(Templated),
}

/// A binding rule without its id, and the id as the body has it.
pub(super) fn decode(json: &Json) -> Result<(BindingRule, Text), Problem> {
    let at = FieldPath::root("ACLBindingRule");
    let mut rule = BindingRule::default();
    let mut id = Text::default();
    body::members(json, "structs.ACLBindingRule", &mut |key, value| {
        match key {
            "id" => at.text("ID", value, &mut id)?,
            "description" => at.text("Description", value, &mut rule.description)?,
            "authmethod" => at.text("AuthMethod", value, &mut rule.auth_method)?,
            "selector" => at.text("Selector", value, &mut rule.selector)?,
            "bindtype" => at.text("BindType", value, &mut rule.bind_type)?,
            "bindname" => at.text("BindName", value, &mut rule.bind_name)?,
            "bindvars" => {
                rule.bind_variable = Some(links::variable(value)?).filter(|it| !it.is_empty())
            }
            _ => return Ok(false),
        }
        Ok(true)
    })?;
    Ok((rule, id))
}

/// `PUT /v1/acl/binding-rule` and `PUT /v1/acl/binding-rule/:id`.
pub async fn put(mut call: Call) -> Result<Answer, Problem> {
    let (rule, id) =
        body::read(&mut call, "BindingRule decoding failed", Need::Required, decode).await?;
    let id = body::id_in_path(&call, &id, "BindingRule ID")?;
    scope::write(&call, |scope| plan(scope, rule.clone(), &id)).await
}

/// `DELETE /v1/acl/binding-rule/:id`.
pub async fn delete(call: Call) -> Result<Answer, Problem> {
    scope::delete(&call, Kind::BindingRule, "binding rule ID", |_, _| Ok(())).await
}

fn plan(scope: &Scope, mut rule: BindingRule, id: &str) -> Result<Change, Stop> {
    let old = scope.to_update(Kind::BindingRule, "Binding Rule", id)?.and_then(rule_of);
    rule.id = old.map_or_else(Uuid::new_v4, |old| old.id);
    if let Some(old) = old {
        if !rule.auth_method.is_empty() && rule.auth_method != old.auth_method {
            return Err(
                Problem::invalid("the AuthMethod field of an Binding Rule is immutable").into()
            );
        }
        rule.auth_method = old.auth_method.clone();
    }
    validate(scope, &rule).map_err(Problem::Invalid)?;
    scope.put(Object::BindingRule(rule), old.is_none(), None)
}

fn rule_of(object: &Object) -> Option<&BindingRule> {
    if let Object::BindingRule(rule) = object { Some(rule) } else { None }
}

fn validate(scope: &Scope, rule: &BindingRule) -> Result<(), String> {
    let required = [
        ("AuthMethod", &rule.auth_method),
        ("BindType", &rule.bind_type),
        ("BindName", &rule.bind_name),
    ];
    if let Some((field, _)) = required.iter().find(|(_, text)| text.is_empty()) {
        return Err(format!("Invalid Binding Rule: no {field} is set"));
    }
    let absent = || format!("cannot find auth method with name {}", quote(&rule.auth_method));
    let method = auth_method::find(scope, &rule.auth_method).ok_or_else(absent)?;
    let (schema, names): (_, Vec<String>) = match method.kind == JWT {
        true => {
            (Claims::SCHEMA, Config::parse(&method.config)?.value_names().map(variable).collect())
        }
        false => (
            &SERVICE_ACCOUNT,
            ["namespace", "name", "uid"].map(|it| format!("serviceaccount.{it}")).into(),
        ),
    };
    if !rule.selector.is_empty() {
        let compiled = Filter::compile(&rule.selector, schema);
        compiled.map_err(|why| format!("invalid Binding Rule: Selector is invalid: {why}"))?;
    }
    if rule.bind_variable.is_some() && rule.bind_type != "templated-policy" {
        return Err(
            "invalid Binding Rule: BindVars cannot be set when bind type is not templated-policy."
                .into(),
        );
    }
    let examples = names.into_iter().map(|name| (name, "fake")).collect();
    let why = |why| format!("Invalid Binding Rule: invalid BindName or BindVars: {why}");
    binding(rule, &examples).map(drop).map_err(why)
}

fn variable(name: &str) -> String {
    format!("value.{name}")
}

/// The links that the rules of an auth method give to a login with these claims, in this datacenter.
pub(super) fn bind(
    scope: &Scope,
    method: &AuthMethod,
    config: &Config,
    claims: &Claims,
    datacenter: &str,
) -> Result<Links, String> {
    let value = |name| (variable(name), claims.values.get(name).map_or("", String::as_str));
    let variables = config.value_names().map(value).collect();
    let rules = scope.objects.all(Kind::BindingRule).filter_map(|row| rule_of(row));
    let rules = rules.filter(|rule| rule.auth_method.eq_ignore_ascii_case(&method.name));
    let mut links = Links::default();
    for rule in rules.filter(|rule| selects(&rule.selector, claims)) {
        match binding(rule, &variables).map_err(|why| format!("binding rule {}: {why}", rule.id))? {
            Binding::Service(name) => links.services.push(Identity { name, datacenters: vec![] }),
            Binding::Node(name) => {
                links.nodes.push(Identity { name, datacenters: vec![datacenter.into()] })
            }
            Binding::Templated(link) => links.templated.push(link),
            Binding::Named(kind, name) => {
                let ids = if kind == Kind::Role { &mut links.roles } else { &mut links.policies };
                ids.extend(scope.objects.named(kind, &name).and_then(|row| links::id_of(row)));
            }
        }
    }
    Ok(links::without_duplicates(links))
}

/// Whether a selector matches. One that cannot be evaluated does not.
fn selects(selector: &str, claims: &Claims) -> bool {
    selector.is_empty()
        || Filter::compile(selector, Claims::SCHEMA)
            .is_ok_and(|filter| filter.search(&Unsupervised).matches(claims) == Ok(true))
}

fn binding(rule: &BindingRule, variables: &Variables) -> Result<Binding, String> {
    let name = |is_valid: fn(&str) -> bool| match interpolate(&rule.bind_name, variables)? {
        name if is_valid(&name) => Ok(name),
        name => Err(format!("invalid bind name: {}", quote(&name))),
    };
    Ok(match rule.bind_type.as_str() {
        "service" => Binding::Service(name(links::is_identity_name)?),
        "node" => Binding::Node(name(links::is_identity_name)?),
        "role" => Binding::Named(Kind::Role, name(|name| is_name(name, role::MAX_NAME))?),
        "policy" => Binding::Named(Kind::Policy, name(|name| policy::check_name(name).is_ok())?),
        "templated-policy" => {
            let absent = || format!("no such templated policy: {}", rule.bind_name);
            let template = templates::named(&rule.bind_name).ok_or_else(absent)?;
            let name = interpolate(rule.bind_variable.as_deref().unwrap_or_default(), variables)?;
            let why = |why| format!("templated policy failed validation: {why}");
            links::check_variable(template, &name).map_err(why)?;
            Binding::Templated(Templated {
                template: template.name.into(),
                name,
                datacenters: vec![],
            })
        }
        other => return Err(format!("unknown BindType {}", quote(other))),
    })
}

/// Replaces each `${NAME}` with its value in lower case.
fn interpolate(mut rest: &str, variables: &Variables) -> Result<Text, String> {
    if rest.len() > MAX_BIND_NAME_BYTES {
        return Err(format!("it is longer than {MAX_BIND_NAME_BYTES} bytes"));
    }
    let mut text = String::new();
    while let Some((before, after)) = rest.split_once("${") {
        let (name, after) = after.split_once('}').ok_or("a ${ has no }")?;
        let name = name.trim();
        let value =
            variables.get(name).ok_or_else(|| format!("unknown variable accessed: {name}"))?;
        // Only ASCII: the Kelvin sign must not become the `k` of another name.
        text.extend([before, &value.to_ascii_lowercase()]);
        if text.len() > MAX_BIND_NAME_BYTES {
            return Err(format!("with {name} it is longer than {MAX_BIND_NAME_BYTES} bytes"));
        }
        rest = after;
    }
    Ok((text + rest).into())
}
