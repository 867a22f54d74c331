//! Renders the OpenAPI document as Markdown: a chapter for each tag, one for what operations share, and one for schemas.
//!
//! It knows only the parts of OpenAPI that our document uses. Decision 0060.

use serde_json::Value;

const COMMON_FILE: &str = "http-common.md";
const SCHEMAS_FILE: &str = "http-schemas.md";

const PARAMETER_COLUMNS: &[&str] = &["parameter", "in", "type", "description"];

/// A generated page of the manual.
pub struct Chapter {
    pub title: String,
    /// The file's name in the directory of the manual.
    pub file: String,
    pub text: String,
}

impl Chapter {
    fn new(title: &str, file: &str, mut blocks: Vec<String>) -> Chapter {
        blocks.retain(|block| !block.is_empty());
        let text = format!("# {title}\n\n{}\n", blocks.join("\n\n"));
        Chapter { title: title.to_owned(), file: file.to_owned(), text }
    }
}

/// All chapters, in the order of the document's tags.
pub fn chapters(document: &Value) -> Vec<Chapter> {
    let mut chapters =
        Vec::from_iter(items(&document["tags"]).map(|tag| tag_chapter(document, tag)));
    chapters.push(common_chapter(&document["components"]));
    chapters.push(schemas_chapter(&document["components"]["schemas"]));
    chapters
}

fn tag_chapter(document: &Value, tag: &Value) -> Chapter {
    let mut contents = Vec::new();
    let mut sections = Vec::new();
    for (path, operations) in members(&document["paths"]) {
        for (method, operation) in members(operations) {
            if operation["tags"][0] != tag["name"] {
                continue;
            }
            let request = format!("`{} {path}`", method.to_uppercase());
            let summary = text(&operation["summary"]);
            let anchor = text(&operation["operationId"]).to_lowercase();

            contents.push(vec![format!("[{summary}](#{anchor})"), request.clone()]);
            sections.push(format!("## {summary} {{#{anchor}}}"));
            sections.push(request);
            sections.extend(request_blocks(operation));
            sections.extend(response_blocks(&operation["responses"]));
        }
    }

    let mut blocks = vec![description(tag), table(&["task", "request"], contents)];
    blocks.extend(sections);
    Chapter::new(text(&tag["x-displayName"]), &format!("http-{}.md", text(&tag["name"])), blocks)
}

fn request_blocks(operation: &Value) -> Vec<String> {
    let mut own = Vec::new();
    let mut common = Vec::new();
    for parameter in items(&operation["parameters"]) {
        match referenced_name(parameter) {
            Some(name) => common.push(name),
            None => own.push(parameter_row(parameter)),
        }
    }

    let mut blocks = vec![
        description(operation),
        format!("**Permissions:** {}", text(&operation["x-permissions"])),
        table(PARAMETER_COLUMNS, own),
        common_names("parameters", &common),
    ];
    if let Some(body) = operation.get("requestBody") {
        blocks.push(format!("**Body:** {}. {}", body_types(body), description(body)));
        blocks.push(field_table("field of the body", json_schema(body)));
    }
    blocks
}

fn response_blocks(responses: &Value) -> Vec<String> {
    let mut own = Vec::new();
    let mut common = Vec::new();
    for (status, response) in members(responses) {
        match referenced_name(response) {
            Some(_) => common.push(status.as_str()),
            None => own.push(vec![status.clone(), body_types(response), description(response)]),
        }
    }
    common.sort_unstable();

    let success = &responses["200"];
    let headers = Vec::from_iter(members(&success["headers"]).map(|(name, _)| name.as_str()));
    let cases =
        members(&success["x-bodies"]).map(|(case, schema)| vec![case.clone(), type_name(schema)]);

    vec![
        table(&["status", "body", "meaning"], own),
        table(&["case", "JSON"], cases.collect()),
        field_table("field of the response", json_schema(success)),
        common_names("headers", &headers),
        common_names("errors", &common),
    ]
}

/// A line that names entries of a section in the common chapter; empty without names.
fn common_names(section: &str, names: &[&str]) -> String {
    if names.is_empty() {
        return String::new();
    }
    format!("[Common {section}]({COMMON_FILE}#{section}): `{}`", names.join("`, `"))
}

fn common_chapter(components: &Value) -> Chapter {
    let parameters =
        members(&components["parameters"]).map(|(_, parameter)| parameter_row(parameter));
    let described = |kind: &str| {
        let entries = members(&components[kind]);
        Vec::from_iter(entries.map(|(name, entry)| vec![format!("`{name}`"), description(entry)]))
    };

    let blocks = vec![
        "## Parameters".to_owned(),
        table(PARAMETER_COLUMNS, parameters.collect()),
        "## Headers".to_owned(),
        table(&["header of the response", "meaning"], described("headers")),
        "## Errors".to_owned(),
        table(&["status", "meaning"], described("responses")),
    ];
    Chapter::new("Common parameters, headers and errors", COMMON_FILE, blocks)
}

fn schemas_chapter(schemas: &Value) -> Chapter {
    let mut schemas = Vec::from_iter(members(schemas));
    schemas.sort_by_key(|(name, _)| name.to_lowercase());

    let mut blocks = Vec::new();
    for (name, schema) in schemas {
        blocks.push(format!("## {name}"));
        blocks.push(description(schema));
        blocks.push(format!("**Type:** {}", type_name(schema)));
        blocks.push(field_table("field", schema));
    }
    Chapter::new("Schemas", SCHEMAS_FILE, blocks)
}

fn parameter_row(parameter: &Value) -> Vec<String> {
    vec![
        label(text(&parameter["name"]), parameter["required"] == true),
        text(&parameter["in"]).to_owned(),
        type_name(&parameter["schema"]),
        description(parameter),
    ]
}

fn field_table(heading: &str, schema: &Value) -> String {
    table(&[heading, "type", "description"], field_rows("", schema))
}

/// A row for each field, also of nested objects. A named schema is only linked.
fn field_rows(path: &str, schema: &Value) -> Vec<Vec<String>> {
    let separator = if path.is_empty() { "" } else { "." };
    let mut rows = Vec::new();

    for (name, field) in members(&schema["properties"]) {
        let path = format!("{path}{separator}{name}");
        let is_required = items(&schema["required"]).any(|required| required == name);
        rows.push(vec![label(&path, is_required), type_name(field), description(field)]);
        rows.extend(field_rows(&path, field));
    }

    if let Some(item) = schema.get("items") {
        rows.extend(field_rows(&format!("{path}[]"), item));
    }
    if let Some(value) = schema.get("additionalProperties") {
        rows.extend(field_rows(&format!("{path}{separator}*"), value));
    }
    for alternative in items(&schema["anyOf"]) {
        rows.extend(field_rows(path, alternative));
    }
    rows
}

fn label(name: &str, is_required: bool) -> String {
    if is_required { format!("`{name}` (required)") } else { format!("`{name}`") }
}

/// The type of a schema in words, such as "list of string or null".
fn type_name(schema: &Value) -> String {
    if let Some(name) = referenced_name(schema) {
        return format!("[{name}]({SCHEMAS_FILE}#{})", name.to_lowercase());
    }
    if let Some(values) = schema.get("enum") {
        return joined(values, ", ", |value| format!("`{value}`"));
    }
    if let Some(values) = schema.get("x-extensible-enum") {
        return joined(values, ", ", |value| format!("`{value}`")) + " or a newer word";
    }
    if let Some(alternatives) = schema.get("anyOf") {
        return joined(alternatives, " or ", type_name);
    }

    let values = &schema["additionalProperties"];
    let single = |name: &Value| match name.as_str() {
        Some("array") => format!("list of {}", type_name(&schema["items"])),
        Some("object") if values.is_object() => format!("map of {}", type_name(values)),
        Some(name) => name.to_owned(),
        None => "any value".to_owned(),
    };
    match &schema["type"] {
        names @ Value::Array(_) => joined(names, " or ", single),
        name => single(name),
    }
}

/// What a request or a response may carry: the type of its JSON, and its other media types.
fn body_types(message: &Value) -> String {
    let mut types = Vec::new();
    for (media_type, content) in members(&message["content"]) {
        types.push(match media_type.as_str() {
            "application/json" => type_name(&content["schema"]),
            other => format!("`{other}`"),
        });
    }
    if types.is_empty() { "none".to_owned() } else { types.join(" or ") }
}

/// A table in Markdown; empty without rows.
fn table(columns: &[&str], rows: Vec<Vec<String>>) -> String {
    if rows.is_empty() {
        return String::new();
    }

    let mut lines =
        vec![format!("| {} |", columns.join(" | ")), "|---".repeat(columns.len()) + "|"];
    for row in rows {
        let cells =
            Vec::from_iter(row.iter().map(|cell| cell.replace('|', "\\|").replace('\n', " ")));
        lines.push(format!("| {} |", cells.join(" | ")));
    }
    lines.join("\n")
}

fn json_schema(message: &Value) -> &Value {
    &message["content"]["application/json"]["schema"]
}

fn referenced_name(object: &Value) -> Option<&str> {
    object["$ref"].as_str()?.rsplit('/').next()
}

fn description(object: &Value) -> String {
    text(&object["description"]).to_owned()
}

fn joined(list: &Value, separator: &str, render: impl Fn(&Value) -> String) -> String {
    Vec::from_iter(items(list).map(render)).join(separator)
}

// Most members are optional in OpenAPI, so these three read a missing one as empty.

fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

fn items(list: &Value) -> impl Iterator<Item = &Value> {
    list.as_array().into_iter().flatten()
}

fn members(object: &Value) -> impl Iterator<Item = (&String, &Value)> {
    object.as_object().into_iter().flatten()
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn an_operation_shows_its_own_parts_and_links_to_shared_ones() {
        let row = json!({"type": "object", "required": ["On"], "properties": {
            "On": {"$ref": "#/components/schemas/Node", "description": "a|b"},
        }});
        let list = json!({"type": ["array", "null"], "items": row});
        let document = json!({
            "tags": [{"name": "kv", "x-displayName": "Keys"}],
            "paths": {"/v1/kv": {"get": {
                "tags": ["kv"], "operationId": "readKey", "summary": "Read", "x-permissions": "None.",
                "parameters": [{"$ref": "#/components/parameters/dc"}],
                "responses": {"200": {"description": "Found.", "content": {"application/json": {"schema": list}}}},
            }}},
        });

        let chapters = chapters(&document);

        assert_eq!(chapters[0].file, "http-kv.md");
        for expected in [
            "| [Read](#readkey) | `GET /v1/kv` |",
            "## Read {#readkey}",
            "[Common parameters](http-common.md#parameters): `dc`",
            "| 200 | list of object or null | Found. |",
            "| `[].On` (required) | [Node](http-schemas.md#node) | a\\|b |",
        ] {
            assert!(chapters[0].text.lines().any(|line| line == expected), "{expected}");
        }
    }
}
