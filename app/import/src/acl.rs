//! The objects of access control as rows, in one form for all versions of Consul. Pure.

use super::inventory::Inventory;
use super::record::Marks;
use super::row::{AclKind, Id, Row, is_empty, pruned, text};
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};

const fn kind(
    name: &'static str,
    [table, list, id, unique, unlisted]: [&'static str; 5],
) -> AclKind {
    AclKind { name, table, list, id, unique, unlisted }
}

pub const POLICY: &AclKind =
    &kind("policy", ["policies", "/v1/acl/policies", "ID", "Name", "Rules"]);
pub const ROLE: &AclKind = &kind("role", ["roles", "/v1/acl/roles", "ID", "Name", ""]);
pub const METHOD: &AclKind =
    &kind("auth-method", ["auth methods", "/v1/acl/auth-methods", "Name", "", "Config"]);
pub const RULE: &AclKind =
    &kind("binding-rule", ["binding rules", "/v1/acl/binding-rules", "ID", "", ""]);
pub const TOKEN: &AclKind =
    &kind("token", ["tokens", "/v1/acl/tokens", "AccessorID", "SecretID", "SecretID"]);

/// All kinds, each after those that it refers to.
pub const KINDS: [&AclKind; 5] = [POLICY, ROLE, METHOD, RULE, TOKEN];

const LINKS: [(&str, &AclKind); 2] = [("Policies", POLICY), ("Roles", ROLE)];
const IDENTITIES: [&str; 3] = ["ServiceIdentities", "NodeIdentities", "TemplatedPolicies"];

/// The fields that rutter stores of a kind of object.
fn stored_fields(kind: &AclKind) -> Vec<&'static str> {
    let own: &[&str] = match kind.name {
        "policy" => &["Name", "Rules", "Datacenters"],
        "role" => &["Name", "Policies"],
        "auth-method" => &["Type", "DisplayName", "MaxTokenTTL", "TokenLocality", "Config"],
        "binding-rule" => &["AuthMethod", "Selector", "BindType", "BindName", "BindVars"],
        // A token with `Rules` is not copied at all, and is reported.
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
        let unknown = Vec::from_iter(fields.keys().filter(|it| !stored.contains(&&***it)).cloned());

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

/// The row of an object; `None` if it is as each system creates it.
pub fn row(kind: &'static AclKind, mut body: Value) -> Option<(Id, Row)> {
    let mut id = text(&body[kind.id]).to_lowercase();
    if id.is_empty() {
        id = format!("of index {}", body["CreateIndex"]);
    } else if kind == TOKEN {
        // Consul keeps the case of an id that a user has chosen, and rutter does not.
        body[kind.id] = id.as_str().into();
    }
    let mut grants = LINKS.iter().map(|it| it.0).chain(IDENTITIES).chain(["Rules"]);
    if is_built_in(&id) && (kind == POLICY || grants.all(|field| is_empty(&body[field]))) {
        return None;
    }
    for (field, _) in LINKS {
        each(&mut body, field).for_each(|link| *link = json!({ "ID": link["ID"] }));
    }
    for field in IDENTITIES {
        for identity in each(&mut body, field).filter(|it| it.is_object()) {
            identity["TemplateID"] = Value::Null;
            identity["TemplateVariables"] = variables(&identity["TemplateVariables"]);
            identity["Datacenters"]
                .as_array_mut()
                .into_iter()
                .for_each(|it| it.sort_by_key(Value::to_string));
            *identity = pruned(identity.take());
        }
    }
    body["BindVars"] = variables(&body["BindVars"]);
    // rutter stores milliseconds.
    let end = text(&body["ExpirationTime"]).parse::<jiff::Timestamp>().ok();
    body["ExpirationTime"] =
        end.filter(|it| it.as_second() > 0).map(|it| format!("{it:.3}")).into();
    let created = text(&body["CreateTime"]).to_owned();
    let mut derived =
        vec!["Legacy", "Syntax", "CreateTime", "ExpirationTTL", "AuthMethodNamespace"];
    // Only the type of an auth method is a setting.
    if kind != METHOD {
        derived.push("Type");
    }
    Some((Id::Acl(kind, id), Row::new(pruned(body), created, &derived)))
}

fn each<'v>(body: &'v mut Value, list: &str) -> impl Iterator<Item = &'v mut Value> + use<'v> {
    body.get_mut(list).and_then(Value::as_array_mut).into_iter().flatten()
}

/// JSON has `name`, and a snapshot `Name`.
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
/// One that the target has itself, with the same name or secret, gets the id and the description that it has there. Links
/// to deleted objects, which only a snapshot has, are removed.
pub fn align(source: &mut Inventory, target: &Inventory, marks: &Marks) {
    let unique = |id: &Id, row: &Row| match id {
        Id::Acl(kind, _) if *kind == TOKEN => Some((*kind, row.text(kind.unique).to_owned())),
        Id::Acl(kind, _) if !kind.unique.is_empty() => {
            Some((*kind, row.text(kind.unique).to_lowercase()))
        }
        _ => None,
    };
    let is_own = |id: &Id| {
        !source.rows.contains_key(id) && !marks.get(&id.digest()).is_some_and(|it| it.is_brought)
    };
    let own = target.rows.iter().filter(|(id, _)| is_own(id));
    let own: BTreeMap<_, _> = own.filter_map(|(id, row)| Some((unique(id, row)?, id))).collect();
    let in_target = |id: &Id, row| {
        unique(id, row)
            .and_then(|it| own.get(&it).copied())
            .filter(|_| !target.rows.contains_key(id))
            .unwrap_or(id)
            .clone()
    };
    let ids: BTreeMap<Id, Id> =
        source.rows.iter().map(|(id, row)| (id.clone(), in_target(id, row))).collect();
    for (id, Row { mut body, address, .. }) in std::mem::take(&mut source.rows) {
        let new = &ids[&id];
        if let Id::Acl(kind, name) = new
            && *new != id
        {
            body[kind.id] = name.as_str().into();
            body["Description"] = target.rows[new].text("Description").into();
            source.renamed.push(id);
        }
        for (field, kind) in LINKS {
            let Some(links) = body.get_mut(field).and_then(Value::as_array_mut) else { continue };
            links.retain_mut(|link| {
                match ids.get(&Id::Acl(kind, text(&link["ID"]).to_lowercase())) {
                    Some(Id::Acl(_, id)) => {
                        link["ID"] = id.as_str().into();
                        true
                    }
                    _ => is_built_in(text(&link["ID"])),
                }
            });
        }
        source.add((new.clone(), Row::new(body, address, &[])));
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
