//! Rewrites the document into the subset of JSON Schema from which client generators make working code.
//!
//! The source files and the schemas of our Rust types use whichever form is shortest. Each rule here replaces a form that
//! breaks a generator. The black-box tests in `generated_clients` run real generators on the result.

use std::collections::BTreeSet;

use serde_json::{Map, Value, json};

type Schema = Map<String, Value>;

const SCHEMAS: &str = "#/components/schemas/";

/// Rewrites every schema of the document.
pub fn rewrite(document: &mut Value) {
    let named = document["components"]["schemas"].clone();
    let mut rewriter = Rewriter { named, bases: BTreeSet::new() };

    rewriter.rewrite_inline_schemas(&mut document["paths"]);
    for (kind, components) in document["components"].as_object_mut().into_iter().flatten() {
        if kind == "schemas" {
            children(components).for_each(|schema| rewriter.rewrite_schema(schema));
        } else {
            rewriter.rewrite_inline_schemas(components);
        }
    }

    // A schema that only lends its fields to others would become a type that no operation uses.
    let mut unused = rewriter.bases;
    for reference in references(document) {
        unused.remove(reference.trim_start_matches(SCHEMAS));
    }
    if let Some(schemas) = document["components"]["schemas"].as_object_mut() {
        schemas.retain(|name, _| !unused.contains(name));
    }
}

/// The targets of all references in a part of the document.
pub fn references(value: &Value) -> Vec<&str> {
    if let Some(target) = value["$ref"].as_str() {
        return vec![target];
    }
    match value {
        Value::Array(items) => items.iter().flat_map(references).collect(),
        Value::Object(members) => members.values().flat_map(references).collect(),
        _ => Vec::new(),
    }
}

struct Rewriter {
    /// The named schemas before any rewriting.
    named: Value,
    /// The names of the schemas whose fields were copied into others.
    bases: BTreeSet<String>,
}

impl Rewriter {
    /// Rewrites the schemas of all parameters, headers and bodies below `value`.
    fn rewrite_inline_schemas(&mut self, value: &mut Value) {
        // As in Consul, such a parameter counts whenever it is present. Generators ignore the `enum` of a boolean, so
        // their clients would send `false` and thereby turn the parameter on.
        if value["in"] == "query" && value["schema"]["enum"] == json!([true]) {
            value["schema"] = json!({ "$ref": format!("{SCHEMAS}Present") });
        }

        match value.get_mut("schema") {
            Some(schema) => self.rewrite_schema(schema),
            None => children(value).for_each(|child| self.rewrite_inline_schemas(child)),
        }
    }

    fn rewrite_schema(&mut self, schema: &mut Value) {
        if *schema == true {
            *schema = json!({});
        }
        let Some(schema) = schema.as_object_mut() else { return };

        self.inline_bases(schema);
        join_constants(schema);

        for (keyword, value) in schema.iter_mut() {
            match keyword.as_str() {
                "properties" | "anyOf" | "oneOf" => {
                    children(value).for_each(|child| self.rewrite_schema(child));
                }
                "items" => self.rewrite_schema(value),
                "additionalProperties" if value.is_object() => self.rewrite_schema(value),
                _ => {}
            }
        }

        widen_numbers(schema);
        give_null_fields_a_type(schema);
    }

    /// Replaces `allOf` with the fields of its parts. Generators take an `allOf` with one part for an alias, and lose the
    /// fields beside it.
    fn inline_bases(&mut self, schema: &mut Schema) {
        let Some(Value::Array(parts)) = schema.shift_remove("allOf") else { return };

        let mut whole = Value::Object(std::mem::take(schema));
        for mut part in parts {
            if let Some(reference) = part["$ref"].as_str() {
                let name = reference.trim_start_matches(SCHEMAS).to_owned();
                part = self.named[&name].clone();
                self.bases.insert(name);
            }

            let base = part.as_object_mut().expect("a part of allOf is a schema that exists");
            self.inline_bases(base);
            inherit(&mut whole, &part);
        }

        if let Value::Object(members) = whole {
            *schema = members;
        }
    }
}

/// Adds the fields of a base that the schema does not describe itself.
fn inherit(schema: &mut Value, base: &Value) {
    for (name, field) in base["properties"].as_object().into_iter().flatten() {
        if schema["properties"].get(name).is_none() {
            schema["properties"][name] = field.clone();
        }
    }

    for name in base["required"].as_array().into_iter().flatten() {
        match &mut schema["required"] {
            Value::Array(required) if required.contains(name) => {}
            Value::Array(required) => required.push(name.clone()),
            missing => *missing = json!([name]),
        }
    }
}

/// Turns a choice between constant strings, which is the schema of a documented Rust enum, into one `enum`.
fn join_constants(schema: &mut Schema) {
    let Some(Value::Array(choices)) = schema.get("oneOf") else { return };
    if !choices.iter().all(|choice| choice["const"].is_string()) {
        return;
    }

    let values = choices.iter().map(|choice| choice["const"].clone()).collect();
    schema.shift_remove("oneOf");
    schema.insert("type".to_owned(), "string".into());
    schema.insert("enum".to_owned(), values);
}

/// Without a format that they know, generators choose 32 bits, which hold neither an index nor 15 s in nanoseconds.
fn widen_numbers(schema: &mut Schema) {
    if has_type(schema, "integer") {
        schema.insert("format".to_owned(), "int64".into());
    } else if has_type(schema, "number") {
        schema.insert("format".to_owned(), "double".into());
    }
}

/// Typed languages cannot declare a field that is always null, so such a field may also be a string.
fn give_null_fields_a_type(schema: &mut Schema) {
    for field in schema.get_mut("properties").into_iter().flat_map(children) {
        if field["type"] == "null" {
            field["type"] = json!(["string", "null"]);
        }
    }
}

fn has_type(schema: &Schema, name: &str) -> bool {
    match schema.get("type") {
        Some(Value::Array(names)) => names.iter().any(|it| it == name),
        Some(only) => only == name,
        None => false,
    }
}

fn children(value: &mut Value) -> Box<dyn Iterator<Item = &mut Value> + '_> {
    match value {
        Value::Array(items) => Box::new(items.iter_mut()),
        Value::Object(members) => Box::new(members.values_mut()),
        _ => Box::new(std::iter::empty()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn rewritten(schemas: Value) -> Value {
        let mut document = json!({});
        document["components"]["schemas"] = schemas;
        rewrite(&mut document);
        document["components"]["schemas"].take()
    }

    #[test]
    fn each_form_that_breaks_a_generator_is_replaced() {
        let nullable = json!({"anyOf": [{"type": "string"}, {"type": "null"}]});
        for (field, expected) in [
            (json!(true), json!({})),
            (json!({"type": "null"}), json!({"type": ["string", "null"]})),
            (nullable.clone(), nullable),
            (json!({"type": "number"}), json!({"type": "number", "format": "double"})),
            (
                json!({"items": {"type": ["integer", "null"], "format": "uint"}}),
                json!({"items": {"type": ["integer", "null"], "format": "int64"}}),
            ),
            (json!({"oneOf": [{"const": "a"}]}), json!({"type": "string", "enum": ["a"]})),
        ] {
            let schemas = rewritten(json!({"Row": {"properties": {"type": field}}}));
            assert_eq!(schemas["Row"]["properties"]["type"], expected);
        }
    }

    #[test]
    fn a_schema_gets_the_fields_of_its_base_and_keeps_its_own() {
        let schemas = rewritten(json!({
            "Base": {"required": ["A", "B"], "properties": {"A": {"enum": [1]}, "B": {}}},
            "Row": {
                "allOf": [{"$ref": "#/components/schemas/Base"}],
                "required": ["A"],
                "properties": {"A": {"enum": [2]}},
            },
        }));

        let row = json!({"required": ["A", "B"], "properties": {"A": {"enum": [2]}, "B": {}}});
        assert_eq!(schemas, json!({"Row": row}));
    }

    #[test]
    fn only_parameters_whose_value_the_agent_reads_are_booleans() {
        // Before you add a name, make sure that its handler treats `false` as off. Otherwise give it `enum: [true]`.
        let parsed =
            "all connect dry-run enable force local-only passing pem replace-existing-checks";

        let mut document = crate::document();
        let mut lists = vec![document["components"]["parameters"].take()];
        for operation in children(&mut document["paths"]).flat_map(children) {
            lists.push(operation["parameters"].take());
        }

        for parameter in lists.iter_mut().flat_map(children) {
            if parameter["schema"]["type"] == "boolean" {
                assert!(parsed.split(' ').any(|name| parameter["name"] == name), "{parameter}");
            }
        }
    }
}
