//! Converts ACL objects to rows, which have the same form for all versions of Consul. This module does no IO.

use super::inventory::Inventory;
use super::record::Marks;
use super::row::{AclKind, Id, Row, is_empty, pruned, text};
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};

pub const POLICY: &AclKind = &AclKind {
    name: "policy",
    table: "policies",
    list: "/v1/acl/policies",
    id: "ID",
    unique: Some("Name"),
    unlisted: Some("Rules"),
};
pub const ROLE: &AclKind = &AclKind {
    name: "role",
    table: "roles",
    list: "/v1/acl/roles",
    id: "ID",
    unique: Some("Name"),
    unlisted: None,
};
pub const METHOD: &AclKind = &AclKind {
    name: "auth-method",
    table: "auth methods",
    list: "/v1/acl/auth-methods",
    id: "Name",
    unique: None,
    unlisted: Some("Config"),
};
pub const RULE: &AclKind = &AclKind {
    name: "binding-rule",
    table: "binding rules",
    list: "/v1/acl/binding-rules",
    id: "ID",
    unique: None,
    unlisted: None,
};
pub const TOKEN: &AclKind = &AclKind {
    name: "token",
    table: "tokens",
    list: "/v1/acl/tokens",
    id: "AccessorID",
    unique: Some("SecretID"),
    unlisted: Some("SecretID"),
};

/// All kinds of ACL objects. Each kind comes after the kinds that it refers to.
pub const KINDS: [&AclKind; 5] = [POLICY, ROLE, METHOD, RULE, TOKEN];

/// The fields that list links to other objects, each with the kind of those objects.
const LINKS: [(&str, &AclKind); 2] = [("Policies", POLICY), ("Roles", ROLE)];

/// The fields that grant permissions without a link.
const IDENTITIES: [&str; 3] = ["ServiceIdentities", "NodeIdentities", "TemplatedPolicies"];

/// The fields that rutter stores of a kind of object.
fn stored_fields(kind: &AclKind) -> Vec<&'static str> {
    let own: &[&str] = match kind.name {
        "policy" => &["Name", "Rules", "Datacenters"],
        "role" => &["Name", "Policies"],
        "auth-method" => &["Type", "DisplayName", "MaxTokenTTL", "TokenLocality", "Config"],
        "binding-rule" => &["AuthMethod", "Selector", "BindType", "BindName", "BindVars"],
        // The remaining kind is the token. It keeps `Rules` so that a legacy token is recognised, reported and left
        // out.
        _ => &["SecretID", "Policies", "Roles", "Local", "AuthMethod", "ExpirationTime", "Rules"],
    };
    [own, &IDENTITIES, &[kind.id, "Description"]].concat()
}

/// Removes the fields that a newer Consul has added, so that their objects can be copied, and notes them.
pub fn drop_unknown_fields(consul: &mut Inventory) {
    for (id, row) in &mut consul.rows {
        let Id::Acl(kind, _) = id else { continue };
        let Some(fields) = row.body.as_object_mut() else { continue };
        let stored = stored_fields(kind);
        let unknown =
            Vec::from_iter(fields.keys().filter(|it| !stored.contains(&it.as_str())).cloned());

        for name in unknown {
            if fields.remove(&name).is_some_and(|value| !is_empty(&value)) {
                consul.unknown_fields.entry(name).or_default().push(id.clone());
            }
        }
    }
}

/// Removes the objects that all datacenters share, for the import of a secondary one.
///
/// rutter stores them in its primary datacenter, whose own import decides about them. Otherwise this import would bring
/// back a token that was revoked there after the switch.
pub fn drop_global_objects(inventory: &mut Inventory) {
    inventory.rows.retain(|id, row| match id {
        Id::Acl(kind, _) if *kind == TOKEN => row.body["Local"] == true,
        Id::Acl(kind, _) => *kind == METHOD || *kind == RULE,
        _ => true,
    });
    inventory.renamed.retain(|id| inventory.rows.contains_key(id));
    inventory.lacks_global_objects = true;
}

/// Whether each system creates the object itself: two policies, and the anonymous token.
pub fn is_built_in(id: &str) -> bool {
    id.starts_with("00000000-0000-0000-0000-0000000000")
}

/// Converts an ACL object to a row. Returns `None` for a built-in policy, and for the anonymous token if it grants
/// nothing, because the target already has them.
pub fn row(kind: &'static AclKind, mut body: Value) -> Option<(Id, Row)> {
    let mut id = text(&body[kind.id]).to_lowercase();
    if id.is_empty() {
        // A legacy token may have no accessor id. The report then calls it "token of index 12".
        id = format!("of index {}", body["CreateIndex"]);
    } else if kind == TOKEN {
        // Consul keeps the case of an id that a user has chosen, and rutter does not.
        body[kind.id] = id.as_str().into();
    }

    let mut grants = LINKS.iter().map(|(field, _)| *field).chain(IDENTITIES).chain(["Rules"]);
    if is_built_in(&id) && (kind == POLICY || grants.all(|field| is_empty(&body[field]))) {
        return None;
    }

    // A link also repeats the name of its object, but only the id is compared.
    for (field, _) in LINKS {
        for link in list_mut(&mut body, field) {
            *link = json!({ "ID": link["ID"] });
        }
    }
    for field in IDENTITIES {
        for identity in list_mut(&mut body, field).filter(|it| it.is_object()) {
            normalise_identity(identity);
        }
    }
    body["BindVars"] = variables(&body["BindVars"]);

    // rutter stores milliseconds.
    let expiry = text(&body["ExpirationTime"]).parse::<jiff::Timestamp>().ok();
    body["ExpirationTime"] =
        expiry.filter(|it| it.as_second() > 0).map(|it| format!("{it:.3}")).into();

    let created = text(&body["CreateTime"]).to_owned();
    let mut derived =
        vec!["Legacy", "Syntax", "CreateTime", "ExpirationTTL", "AuthMethodNamespace"];
    // Only the type of an auth method is a setting.
    if kind != METHOD {
        derived.push("Type");
    }
    Some((Id::Acl(kind, id), Row::new(pruned(body), created, &derived)))
}

/// Gives an identity or a templated policy the same form, whichever system or snapshot it is from.
fn normalise_identity(identity: &mut Value) {
    identity["TemplateID"] = Value::Null;
    identity["TemplateVariables"] = variables(&identity["TemplateVariables"]);
    if let Some(datacenters) = identity["Datacenters"].as_array_mut() {
        datacenters.sort_by_key(Value::to_string);
    }

    *identity = pruned(identity.take());
}

fn list_mut<'v>(body: &'v mut Value, list: &str) -> impl Iterator<Item = &'v mut Value> + use<'v> {
    body.get_mut(list).and_then(Value::as_array_mut).into_iter().flatten()
}

/// Normalises the variables of a template: the API spells the variable `name`, and a snapshot spells it `Name`.
fn variables(given: &Value) -> Value {
    json!({ "name": given.get("name").unwrap_or(&given["Name"]) })
}

/// The keys in the rules of a policy that rutter does not apply, such as `namespace` of Consul Enterprise.
pub fn ignored_keys(policy: &Row) -> BTreeSet<String> {
    let rules = catalog::acl::Rules::parse(policy.text("Rules"));
    rules.iter().flat_map(|it| it.ignored()).cloned().collect()
}

/// Prepares the objects of the source for the target.
///
/// If an object with the same name or secret was created in the target independently, the source's object takes over
/// its id and description. Links to deleted objects, which occur only in snapshots, are removed.
pub fn align(source: &mut Inventory, target: &Inventory, marks: &Marks) {
    let ids = ids_in_target(source, target, marks);

    for (id, Row { mut body, context, .. }) in std::mem::take(&mut source.rows) {
        let new = &ids[&id];
        if let Id::Acl(kind, name) = new
            && *new != id
        {
            body[kind.id] = name.as_str().into();
            body["Description"] = target.rows[new].text("Description").into();
            source.renamed.push(id);
        }

        redirect_links(&mut body, &ids);

        source.add((new.clone(), Row::new(body, context, &[])));
    }
}

/// Maps the id of each object in the source to the id that it has, or will get, in the target.
fn ids_in_target(source: &Inventory, target: &Inventory, marks: &Marks) -> BTreeMap<Id, Id> {
    let mut created_in_target = BTreeMap::new();
    for (id, row) in &target.rows {
        let is_copy =
            source.rows.contains_key(id) || marks.get(&id.digest()).is_some_and(|it| it.is_brought);
        if !is_copy && let Some(key) = unique_key(id, row) {
            created_in_target.insert(key, id);
        }
    }

    let mut ids = BTreeMap::new();
    for (id, row) in &source.rows {
        let in_target = match unique_key(id, row).and_then(|key| created_in_target.get(&key)) {
            Some(&twin) if !target.rows.contains_key(id) => twin,
            _ => id,
        };
        ids.insert(id.clone(), in_target.clone());
    }
    ids
}

/// The name or secret that no other object of the same kind can have. Only secrets are case-sensitive.
fn unique_key(id: &Id, row: &Row) -> Option<(&'static AclKind, String)> {
    let Id::Acl(kind, _) = *id else { return None };
    let value = row.text(kind.unique?);

    Some((kind, if kind == TOKEN { value.to_owned() } else { value.to_lowercase() }))
}

/// Gives the links of an object the target's `ids`, and removes links to objects that do not exist.
fn redirect_links(body: &mut Value, ids: &BTreeMap<Id, Id>) {
    for (field, kind) in LINKS {
        let Some(links) = body.get_mut(field).and_then(Value::as_array_mut) else { continue };
        links.retain_mut(|link| match ids.get(&Id::Acl(kind, text(&link["ID"]).to_lowercase())) {
            Some(Id::Acl(_, id)) => {
                link["ID"] = id.as_str().into();
                true
            }
            // Built-in policies exist, but have no rows.
            _ => is_built_in(text(&link["ID"])),
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn of(objects: Vec<(&'static AclKind, Value)>) -> Inventory {
        let rows = objects.into_iter().filter_map(|(kind, body)| row(kind, body)).collect();
        Inventory { rows, ..Inventory::default() }
    }

    #[test]
    fn the_case_of_the_id_of_a_token_is_no_difference() {
        assert_eq!(
            row(TOKEN, json!({ "AccessorID": "A" })),
            row(TOKEN, json!({ "AccessorID": "a" }))
        );
    }

    #[test]
    fn an_object_with_an_unknown_field_is_copied_without_it() {
        let token = json!({ "AccessorID": "a", "SecretID": "s", "Local": true });
        let mut named = token.clone();
        named["Name"] = "job-1".into();
        let mut source = of(vec![(TOKEN, named)]);
        let target = of(vec![(TOKEN, token)]);

        drop_unknown_fields(&mut source);
        align(&mut source, &target, &Marks::new());

        let id = Id::Acl(TOKEN, "a".to_owned());
        assert_eq!(source.rows[&id].digest, target.rows[&id].digest);
        assert_eq!(source.unknown_fields, BTreeMap::from([("Name".to_owned(), vec![id])]));
    }

    #[test]
    fn a_secondary_datacenter_has_only_its_own_objects() {
        let mut all = of(vec![
            (POLICY, json!({ "ID": "policy" })),
            (ROLE, json!({ "ID": "role" })),
            (TOKEN, json!({ "AccessorID": "global" })),
            (TOKEN, json!({ "AccessorID": "local", "Local": true })),
            (METHOD, json!({ "Name": "method" })),
            (RULE, json!({ "ID": "rule" })),
        ]);

        drop_global_objects(&mut all);

        let left = BTreeSet::from_iter(all.rows.keys().map(Id::to_string));
        assert_eq!(
            Vec::from_iter(left),
            ["auth-method method", "binding-rule rule", "token local"]
        );
    }

    #[test]
    fn objects_that_were_made_in_both_systems_are_the_same_rows() {
        let policy = |id| (POLICY, json!({ "ID": id, "Name": "web", "Description": id }));
        let token =
            |id, links| (TOKEN, json!({ "AccessorID": id, "SecretID": "s", "Policies": links }));
        let mut source =
            of(vec![policy("a"), token("b", json!([{ "ID": "a" }, { "ID": "deleted" }]))]);
        let target = of(vec![policy("x"), token("y", json!([{ "ID": "x", "Name": "web" }]))]);
        align(&mut source, &target, &Marks::new());
        let digests = |all: &Inventory| {
            Vec::from_iter(all.rows.iter().map(|(id, row)| (id.clone(), row.digest)))
        };
        assert_eq!((digests(&source), source.renamed.len()), (digests(&target), 2));
    }
}
