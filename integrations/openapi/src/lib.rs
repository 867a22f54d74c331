//! The OpenAPI document of the agent's HTTP API, put together from the files in `document/`.
//!
//! Each file is a part of an OpenAPI 3.1 document. The only addition is `x-traits`, with which an operation names the
//! groups of parameters and responses that it shares with others. `common.yaml` defines them. Decision 0060.

mod portable;

use serde_json::{Map, Value};

/// The name and the text of each file, in the order of the book's chapters.
const FILES: &[(&str, &str)] = &[
    ("common", include_str!("../document/common.yaml")),
    ("registration", include_str!("../document/registration.yaml")),
    ("catalog", include_str!("../document/catalog.yaml")),
    ("health", include_str!("../document/health.yaml")),
    ("kv", include_str!("../document/kv.yaml")),
    ("sessions", include_str!("../document/sessions.yaml")),
    ("queries", include_str!("../document/queries.yaml")),
    ("events", include_str!("../document/events.yaml")),
    ("status", include_str!("../document/status.yaml")),
    ("diagnosis", include_str!("../document/diagnosis.yaml")),
    ("deployments", include_str!("../document/deployments.yaml")),
    ("routes", include_str!("../document/routes.yaml")),
    ("integrations", include_str!("../document/integrations.yaml")),
    ("agent", include_str!("../document/agent.yaml")),
    ("operator", include_str!("../document/operator.yaml")),
    ("silences", include_str!("../document/silences.yaml")),
    ("acl", include_str!("../document/acl.yaml")),
    ("protection", include_str!("../document/protection.yaml")),
    ("mesh", include_str!("../document/mesh.yaml")),
    ("internal", include_str!("../document/internal.yaml")),
    ("unsupported", include_str!("../document/unsupported.yaml")),
];

/// The schemas of our own API by name, which a test of the crate `api` generates from its types.
const GENERATED_SCHEMAS: &str = include_str!("../document/generated.json");

/// The trait that every operation has without naming it.
const IMPLICIT_TRAIT: &str = "errors";

/// Parses the files and returns the whole document, in which all traits are applied.
///
/// # Panics
///
/// If a file is malformed. The files are compiled in, so the tests of this crate rule that out.
pub fn document() -> Value {
    let mut document = Value::Null;
    for (name, text) in FILES {
        // Otherwise `on` and `no` would be booleans, as in YAML 1.1.
        let options = serde_saphyr::options! { strict_booleans: true };
        let part = serde_saphyr::from_str_with_options(text, options);
        merge(&mut document, part.unwrap_or_else(|error| panic!("{name}.yaml: {error}")));
    }
    add_generated_schemas(&mut document["components"]["schemas"]);
    document["info"]["version"] = env!("CARGO_PKG_VERSION").into();

    let traits = remove_traits(&mut document);
    for operation in values_mut(&mut document["paths"]).flat_map(values_mut) {
        apply_traits(operation, &traits);
    }

    portable::rewrite(&mut document);
    document
}

fn add_generated_schemas(schemas: &mut Value) {
    let generated: Map<String, Value> =
        serde_json::from_str(GENERATED_SCHEMAS).expect("generated.json is an object");

    for (name, schema) in generated {
        assert!(schemas.get(&name).is_none(), "a YAML file also has a schema named {name}");
        schemas[name] = schema;
    }
}

fn apply_traits(operation: &mut Value, traits: &Value) {
    let names = remove_traits(operation);
    let names = names.as_array().into_iter().flatten().filter_map(Value::as_str);

    for name in names.chain([IMPLICIT_TRAIT]) {
        assert!(traits[name].is_object(), "common.yaml defines no trait {name:?}");
        merge(operation, traits[name].clone());
    }
}

fn remove_traits(object: &mut Value) -> Value {
    object.as_object_mut().and_then(|members| members.shift_remove("x-traits")).unwrap_or_default()
}

fn values_mut(object: &mut Value) -> impl Iterator<Item = &mut Value> {
    object.as_object_mut().into_iter().flat_map(|members| members.values_mut())
}

/// Adds what the target lacks, and appends to its lists. Where both have a value, the target's value stays.
fn merge(target: &mut Value, addition: Value) {
    match (target, addition) {
        (target @ Value::Null, addition) => *target = addition,
        (Value::Array(items), Value::Array(more)) => items.extend(more),
        // A reference would hide the members beside it, such as an operation's own response for a common status.
        (Value::Object(members), Value::Object(more)) if !more.contains_key("$ref") => {
            for (key, value) in more {
                merge(members.entry(key).or_insert(Value::Null), value);
            }
        }
        _ => {}
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;
    use std::collections::BTreeSet;

    #[test]
    fn a_trait_adds_to_an_operation_and_replaces_nothing() {
        let traits = json!({
            "paged": {"parameters": ["limit"]},
            "errors": {"responses": {"400": {"$ref": "bad"}, "503": {"$ref": "busy"}}},
        });
        let mut operation =
            json!({"x-traits": ["paged"], "parameters": ["id"], "responses": {"503": {"a": 1}}});

        apply_traits(&mut operation, &traits);

        let responses = json!({"400": {"$ref": "bad"}, "503": {"a": 1}});
        assert_eq!(operation, json!({"parameters": ["id", "limit"], "responses": responses}));
    }

    #[test]
    fn every_reference_has_a_target_and_every_schema_is_used() {
        let document = document();
        let references = BTreeSet::from_iter(portable::references(&document));

        for reference in &references {
            assert!(document.pointer(&reference[1..]).is_some(), "{reference} does not exist");
        }
        for name in document["components"]["schemas"].as_object().unwrap().keys() {
            let reference = format!("#/components/schemas/{name}");
            assert!(references.contains(reference.as_str()), "{name} is not used");
        }
    }

    #[test]
    fn every_operation_has_its_own_id_a_chapter_a_summary_and_permissions() {
        let mut document = document();
        let tags = document["tags"].as_array().unwrap().clone();
        let mut ids = BTreeSet::new();

        for operation in values_mut(&mut document["paths"]).flat_map(values_mut) {
            let id = operation["operationId"].as_str().unwrap();
            assert!(ids.insert(id.to_owned()), "{id} is used twice");
            assert!(tags.iter().any(|tag| tag["name"] == operation["tags"][0]), "{id}");
            assert!(operation["summary"].is_string(), "{id}");
            assert!(operation["x-permissions"].is_string(), "{id}");
        }
    }
}
