//! Tokens, policies and roles as rows of the history. Nothing here reads a secret or its digest.

use api::RowKind;
use catalog::acl::Directory;
use model::acl::{Identity, Kind, Links, Object};
use rutter_http::read::time_text;
use serde_json::{Value, json};
use uuid::Uuid;

pub fn kind(object: &Object) -> RowKind {
    match object {
        Object::Token(_) => RowKind::Token,
        Object::Policy(_) => RowKind::Policy,
        _ => RowKind::Role,
    }
}

/// The accessor ID of a token, or the name of a policy or role.
pub fn name(object: &Object) -> String {
    match object {
        Object::Token(token) => token.accessor.to_string(),
        Object::Policy(policy) => policy.name.to_string(),
        Object::Role(role) => role.name.to_string(),
        _ => String::new(),
    }
}

/// The list that has the object.
pub fn endpoint(object: &Object) -> &'static [u8] {
    match object {
        Object::Token(_) => b"/v1/acl/tokens",
        Object::Policy(_) => b"/v1/acl/policies",
        _ => b"/v1/acl/roles",
    }
}

pub fn fields(object: &Object, objects: Directory) -> Value {
    match object {
        Object::Token(token) => {
            let mut value = links(&token.links, objects);
            value["Description"] = token.description.as_str().into();
            value["Local"] = token.is_local.into();
            value["AuthMethod"] = token.auth_method.as_str().into();
            value["ExpirationTime"] = token.expires.map(time_text).into();
            value
        }
        Object::Policy(policy) => json!({
            "Name": policy.name,
            "Description": policy.description,
            "Rules": policy.rules,
            "Datacenters": policy.datacenters,
        }),
        Object::Role(role) => {
            let mut value = links(&role.links, objects);
            value["Name"] = role.name.as_str().into();
            value["Description"] = role.description.as_str().into();
            value
        }
        _ => Value::Null,
    }
}

/// Policies and roles have their present names, or their ids if they were deleted.
fn links(links: &Links, objects: Directory) -> Value {
    let names = |kind: Kind, ids: &[Uuid]| {
        let named = |id: &Uuid| objects.get(kind.key(id)).map_or(id.to_string(), |row| name(row));
        Vec::from_iter(ids.iter().map(named))
    };
    let identities = |all: &[Identity]| Vec::from_iter(all.iter().map(|it| it.name.to_string()));
    let templated = links.templated.iter().map(|it| format!("{} {}", it.template, it.name));

    json!({
        "Policies": names(Kind::Policy, &links.policies),
        "Roles": names(Kind::Role, &links.roles),
        "ServiceIdentities": identities(&links.services),
        "NodeIdentities": identities(&links.nodes),
        "TemplatedPolicies": Vec::from_iter(templated),
    })
}
