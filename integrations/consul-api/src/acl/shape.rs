//! The objects of access control in Consul's JSON.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use catalog::acl::templates::{self, Template};
use catalog::acl::{Directory, Stored};
use model::acl::{AuthMethod, BindingRule, Kind, Links, Object, Policy, Secret, Templated, Token};
use model::{Index, Text};
use rutter_http::read::time_text;
use serde_json::{Value, json};
use sha2::{Digest, Sha256};
use uuid::Uuid;

/// What a caller who may not manage ACLs gets instead of a secret.
const HIDDEN: &str = "<hidden>";

/// A stored object. The secret of a token is hidden unless it is given.
pub fn row(objects: Directory, row: &Stored, secret: Option<&Secret>) -> Value {
    object(objects, row, row.created, row.modified, secret)
}

/// The same within a list, which omits the rules of policies and the configuration of auth methods.
pub fn listed(objects: Directory, stored: &Stored, secret: Option<&Secret>) -> Value {
    let mut shape = row(objects, stored, secret);
    if let Value::Object(members) = &mut shape {
        members.retain(|key, _| key != "Rules" && key != "Config");
    }
    if stored.kind() == Kind::Policy && shape.get("Datacenters").is_none() {
        shape["Datacenters"] = Value::Null;
    }
    shape
}

/// An object with the indexes of its creation and its last change.
pub fn object(
    objects: Directory,
    object: &Object,
    created: Index,
    modified: Index,
    secret: Option<&Secret>,
) -> Value {
    let mut shape = match object {
        Object::Token(it) => {
            let mut shape = hashed(token(objects, it));
            shape["SecretID"] = secret.map_or(HIDDEN, |secret| &secret.0).into();
            shape
        }
        Object::Policy(it) => hashed(policy(it)),
        Object::Role(it) => {
            let head = json!({ "ID": it.id.to_string(), "Name": &*it.name, "Description": &*it.description });
            hashed(with_links(head, objects, &it.links))
        }
        Object::AuthMethod(it) => auth_method(it),
        Object::BindingRule(it) => binding_rule(it),
        _ => json!({}),
    };
    shape["CreateIndex"] = created.0.into();
    shape["ModifyIndex"] = modified.0.into();
    shape
}

/// The policy that a template results in. Its id depends on its rules alone.
pub fn synthetic(
    objects: Directory,
    template: &Template,
    name: &str,
    datacenters: &[Text],
) -> Value {
    let rules = template.text(name);
    let hash = Sha256::digest(&rules);
    let id = Uuid::from_slice(&hash[..16]).expect("a UUID has 16 bytes");
    let policy = Policy {
        id,
        name: format!("synthetic-policy-{}", id.simple()).into(),
        description: format!("synthetic policy generated from templated policy: {}", template.name)
            .into(),
        rules: rules.into(),
        datacenters: datacenters.to_vec(),
    };
    object(objects, &Object::Policy(policy), Index(0), Index(0), None)
}

fn token(objects: Directory, token: &Token) -> Value {
    let head = json!({
        "AccessorID": token.accessor.to_string(),
        "SecretID": HIDDEN,
        "Description": &*token.description,
    });
    let mut shape = with_links(head, objects, &token.links);
    shape["Local"] = token.is_local.into();
    add(&mut shape, "AuthMethod", &*token.auth_method);
    add(&mut shape, "ExpirationTime", token.expires.map(time_text));
    shape["CreateTime"] = time_text(token.created).into();
    shape
}

fn policy(policy: &Policy) -> Value {
    let mut shape = json!({
        "ID": policy.id.to_string(),
        "Name": &*policy.name,
        "Description": &*policy.description,
        "Rules": &*policy.rules,
    });
    add(&mut shape, "Datacenters", texts(&policy.datacenters));
    shape
}

fn auth_method(method: &AuthMethod) -> Value {
    let mut shape = json!({ "Name": &*method.name, "Type": &*method.kind });
    add(&mut shape, "DisplayName", &*method.display_name);
    add(&mut shape, "Description", &*method.description);
    let ttl = method.max_token_ttl.0;
    add(&mut shape, "MaxTokenTTL", (ttl != 0).then(|| gocompat::duration::format(ttl)));
    add(&mut shape, "TokenLocality", &*method.token_locality);
    shape["Config"] = serde_json::from_str(&method.config).unwrap_or_default();
    shape
}

fn binding_rule(rule: &BindingRule) -> Value {
    let mut shape = json!({
        "ID": rule.id.to_string(),
        "Description": &*rule.description,
        "AuthMethod": &*rule.auth_method,
        "Selector": &*rule.selector,
        "BindType": &*rule.bind_type,
        "BindName": &*rule.bind_name,
    });
    add(&mut shape, "BindVars", rule.bind_variable.as_deref().map(|name| json!({ "name": name })));
    shape
}

/// Adds the links to objects that exist.
fn with_links(mut shape: Value, objects: Directory, links: &Links) -> Value {
    let named = |kind: Kind, ids: &[Uuid]| -> Value {
        let link = |id: &Uuid| match &objects.get(kind.key(id))?.claim {
            Object::Policy(Policy { name, .. }) | Object::Role(model::acl::Role { name, .. }) => {
                Some(json!({ "ID": id.to_string(), "Name": &**name }))
            }
            _ => None,
        };
        ids.iter().filter_map(link).collect()
    };
    let services = links.services.iter().map(|service| {
        let mut shape = json!({ "ServiceName": &*service.name });
        add(&mut shape, "Datacenters", texts(&service.datacenters));
        shape
    });
    let nodes = links.nodes.iter().map(|node| {
        json!({ "NodeName": &*node.name, "Datacenter": node.datacenters.first().map(Text::as_str) })
    });
    add(&mut shape, "Policies", named(Kind::Policy, &links.policies));
    add(&mut shape, "Roles", named(Kind::Role, &links.roles));
    add(&mut shape, "ServiceIdentities", services.collect::<Value>());
    add(&mut shape, "NodeIdentities", nodes.collect::<Value>());
    add(&mut shape, "TemplatedPolicies", links.templated.iter().map(templated).collect::<Value>());
    shape
}

/// The last digit of the ids that Consul gives to its templates.
const TEMPLATE_IDS: [(&str, u128); 6] = [
    (templates::SERVICE.name, 3),
    (templates::NODE.name, 4),
    ("builtin/dns", 5),
    ("builtin/nomad-server", 6),
    ("builtin/api-gateway", 8),
    ("builtin/nomad-client", 9),
];

fn templated(link: &Templated) -> Value {
    let id = TEMPLATE_IDS.iter().find(|(name, _)| *name == link.template.as_str());
    let mut shape = json!({});
    add(&mut shape, "TemplateID", id.map(|(_, id)| Uuid::from_u128(*id).to_string()));
    add(&mut shape, "TemplateName", &*link.template);
    add(
        &mut shape,
        "TemplateVariables",
        (!link.name.is_empty()).then(|| json!({ "name": &*link.name })),
    );
    add(&mut shape, "Datacenters", texts(&link.datacenters));
    shape
}

/// Adds a member unless it is empty.
fn add(shape: &mut Value, key: &str, value: impl Into<Value>) {
    let value = value.into();
    if !(value.is_null() || value == "" || value.as_array().is_some_and(Vec::is_empty)) {
        shape[key] = value;
    }
}

fn hashed(mut shape: Value) -> Value {
    shape["Hash"] = STANDARD.encode(Sha256::digest(shape.to_string())).into();
    shape
}

fn texts(texts: &[Text]) -> Value {
    texts.iter().map(Text::as_str).collect()
}
