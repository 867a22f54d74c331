//! Generates the OpenAPI schemas. With `UPDATE_GOLDEN=1`, the test rewrites their file instead of comparing it.
//!
//! The file is committed, so that a build of the program compiles neither schemars nor its derived code.

use crate::*;
use schemars::generate::SchemaSettings;
use schemars::transform::RecursiveTransform;
use schemars::{Schema, SchemaGenerator};
use serde_json::{Value, json};

const FILE: &str = "../../integrations/openapi/document/generated.json";

/// Adds the bodies of responses. The types of their fields follow by themselves.
fn add_responses(generator: &mut SchemaGenerator) {
    generator.subschema_for::<AcmeAccount>();
    generator.subschema_for::<AgentRules>();
    generator.subschema_for::<CertificateOutcome>();
    generator.subschema_for::<AuditEntry>();
    generator.subschema_for::<ClusterStatus>();
    generator.subschema_for::<ClusterTime>();
    generator.subschema_for::<Convergence>();
    generator.subschema_for::<CreatedInvitation>();
    generator.subschema_for::<Digest>();
    generator.subschema_for::<Doctor>();
    generator.subschema_for::<DomainRule>();
    generator.subschema_for::<RouteFile>();
    generator.subschema_for::<RouteFileOutcome>();
    generator.subschema_for::<Drain>();
    generator.subschema_for::<DrainRule>();
    generator.subschema_for::<Effect>();
    generator.subschema_for::<EntryPointList>();
    generator.subschema_for::<Explanation>();
    generator.subschema_for::<FlappingRelease>();
    generator.subschema_for::<HaproxyStatus>();
    generator.subschema_for::<Health>();
    generator.subschema_for::<History<BlamedRow>>();
    generator.subschema_for::<History<Change>>();
    generator.subschema_for::<HistoryLimits>();
    generator.subschema_for::<ImportRecord>();
    generator.subschema_for::<Instances>();
    generator.subschema_for::<Invitation>();
    generator.subschema_for::<LabelList>();
    generator.subschema_for::<Admission>();
    generator.subschema_for::<MachineChange>();
    generator.subschema_for::<ManagedEntries>();
    generator.subschema_for::<NodeFiles>();
    generator.subschema_for::<Overview>();
    generator.subschema_for::<PortReservation>();
    generator.subschema_for::<Quota>();
    generator.subschema_for::<RecoverySecretHolder>();
    generator.subschema_for::<RouteOutcome>();
    generator.subschema_for::<RouteStates>();
    generator.subschema_for::<Withdrawal>();
    generator.subschema_for::<Traffic>();
    generator.subschema_for::<SecuringProgress>();
    generator.subschema_for::<ServicePort>();
    generator.subschema_for::<Serving>();
    generator.subschema_for::<ProxyFindings>();
    generator.subschema_for::<Sink>();
    generator.subschema_for::<Source>();
    generator.subschema_for::<SourceRemoval>();
    generator.subschema_for::<StreamEnd>();
    generator.subschema_for::<StreamStatus>();
    generator.subschema_for::<TemplateStatus>();
    generator.subschema_for::<Trend>();
    generator.subschema_for::<VipList>();
    generator.subschema_for::<WeightEffect>();
    generator.subschema_for::<WeightRule>();
}

fn add_requests(generator: &mut SchemaGenerator) {
    generator.subschema_for::<AcmeChange>();
    generator.subschema_for::<AgentRulesChange>();
    generator.subschema_for::<CertificateUpload>();
    generator.subschema_for::<ImportUpdate>();
    generator.subschema_for::<InvitationRequest>();
    generator.subschema_for::<RecoverySecretChange>();
    generator.subschema_for::<AdmissionRequest>();
    generator.subschema_for::<MachineRights>();
    generator.subschema_for::<RouteChange>();
}

/// The schemas by name. A response is described as the agent writes it, and a request as the agent reads it.
fn schemas() -> Value {
    let mut settings = SchemaSettings::draft2020_12().with_transform(RecursiveTransform(tidy));
    settings.definitions_path = "/components/schemas".into();

    let mut requests = settings.clone().for_deserialize().into_generator();
    add_requests(&mut requests);

    let settings =
        settings.for_serialize().with_transform(RecursiveTransform(forbid_null_if_omitted));
    let mut responses = settings.into_generator();
    add_responses(&mut responses);

    let mut schemas = responses.take_definitions(true);
    schemas.extend(requests.take_definitions(true));
    schemas.sort_keys();
    schemas.into()
}

/// Removes what only reflects Rust, and makes the description one line that fits into a table.
fn tidy(schema: &mut Schema) {
    // Defaults are how our commands tolerate other versions. They promise nothing about the agent.
    schema.remove("default");
    if schema.get("format").is_some_and(|format| format != "date-time" && format != "double") {
        schema.remove("format");
    }

    if let Some(Value::String(description)) = schema.get_mut("description") {
        *description = description.replace('\n', " ");
    }
}

/// schemars allows `null` for every `Option`, even if `None` is written by leaving the field out.
fn forbid_null_if_omitted(schema: &mut Schema) {
    let required = schema.get("required").and_then(Value::as_array).cloned().unwrap_or_default();
    let Some(Value::Object(properties)) = schema.get_mut("properties") else { return };

    for (name, property) in properties {
        if required.contains(&json!(name)) {
            continue;
        }

        if property["type"][1] == "null" {
            property["type"] = property["type"][0].take();
        } else if property["anyOf"][1]["type"] == "null" {
            let mut present = property["anyOf"][0].take();
            present["description"] = property["description"].take();
            *property = present;
        }
    }
}

#[test]
fn the_committed_schemas_are_generated_from_the_types() {
    let expected = format!("{:#}\n", schemas());

    if std::env::var_os("UPDATE_GOLDEN").is_some() {
        std::fs::write(FILE, &expected).expect(FILE);
    }

    let committed = std::fs::read_to_string(FILE).expect(FILE);
    assert!(committed == expected, "{FILE} is out of date; run `cargo xtask golden --update api`");
}

#[test]
fn a_schema_requires_only_what_is_always_sent() {
    let schemas = schemas();

    assert_eq!(schemas["Drain"]["required"], json!(["Instances", "Uses", "AreLast"]));
    assert_eq!(schemas["DrainUse"]["properties"]["Connections"]["type"], "integer");
    assert_eq!(schemas["Health"]["properties"]["Leader"]["type"], json!(["string", "null"]));
    assert_eq!(schemas["AgentRulesChange"].get("required"), None);
}
