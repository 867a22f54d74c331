//! Parses the files in which Consul's agent keeps what clients have registered over HTTP.
//!
//! Its data directory has a file for each service in `services`, for each check in `checks`, and for the last report on
//! each TTL check in `checks/state`. Source: Consul, `agent/agent.go` (`persistService`, `persistCheck` and
//! `persistCheckState`).

use super::checks::{DefinedIn, Definition};
use super::json::{FieldPath, parse};
use super::names::{check_check, check_registration};
use super::services::node_service;
use crate::InputError;
use gocompat::json::Json;
use model::acl::Secret;
use model::{Check, CheckId, InstanceId, Registration, Status, Text};
use rutter_http::problem::Problem;

type Members = [(String, Json)];

/// What a file contains.
#[derive(Debug)]
pub struct Parsed<T> {
    /// The part that rutter understands.
    pub value: T,
    /// The fields that have a value and that rutter does not know.
    pub unknown_fields: Vec<String>,
}

/// A stored check.
#[derive(Debug)]
pub struct StoredCheck {
    /// The check with its definition. It is critical until it has a result, as after a restart of Consul.
    pub check: Check,
    /// The token of the client that has registered it.
    pub token: Option<Secret>,
}

/// The last report on a TTL check.
#[derive(Debug, PartialEq, Eq, serde::Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Report {
    /// The check.
    #[serde(rename = "CheckID")]
    pub check: String,
    /// The reported status.
    pub status: String,
    /// The reported output.
    pub output: String,
    /// When it ends, in seconds since 1970.
    pub expires: u64,
}

/// Parses a file of `checks/state`.
pub fn report(bytes: &[u8]) -> Result<Parsed<Report>, InputError> {
    let value =
        serde_json::from_slice(bytes).map_err(|error| InputError::new(error.to_string()))?;
    Ok(Parsed { value, unknown_fields: Vec::new() })
}

/// Parses a file of `services`. The registration has no checks, because those have files of their own.
pub fn service(bytes: &[u8]) -> Result<Parsed<Registration>, InputError> {
    let file = parse(bytes)?;
    let given = object(&file, "Service")?;
    let read = |members: &Members| node_service(&FieldPath::alias(), members, &[]);
    let Parsed { value: known, unknown_fields } = without_unknown(given, read);

    let (instance, _) = read(&known)?;
    if instance.id.is_empty() || instance.service.is_empty() {
        return Err(Problem::invalid("the service has no id or no name").into());
    }

    let registration = Registration { instance, checks: Vec::new(), token: token(&file) };
    check_registration(&registration)?;
    Ok(Parsed { value: registration, unknown_fields })
}

/// Parses a file of `checks`.
pub fn check(bytes: &[u8]) -> Result<Parsed<StoredCheck>, InputError> {
    let file = parse(bytes)?;
    let row = member(&file, "Check");
    let id = text(row, "CheckID");
    if id.is_empty() {
        return Err(Problem::invalid("the check has no id").into());
    }

    let mut check = Check { status: Status::Critical, ..Check::default() };
    let mut unknown_fields = Vec::new();
    // The checks for maintenance are not run, and have no definition.
    if *member(&file, "ChkType") == Json::Null {
        check.kind = text(row, "Type");
    } else {
        let definition = read_definition(object(&file, "ChkType")?)?;
        check = definition.value.into_check(Text::default(), Text::default(), DefinedIn::Service);
        unknown_fields = definition.unknown_fields;
    }

    check.id = CheckId::new(id);
    check.name = text(row, "Name");
    check.notes = text(row, "Notes");
    check.instance = InstanceId::new(text(row, "ServiceID"));
    check_check(&check)?;
    Ok(Parsed { value: StoredCheck { check, token: token(&file) }, unknown_fields })
}

fn read_definition(given: &Members) -> Result<Parsed<Definition>, Problem> {
    let read = |members: &Members| {
        Definition::read(&Json::Object(members.to_vec()), DefinedIn::Service, &FieldPath::alias())
    };
    let Parsed { value: known, unknown_fields } = without_unknown(given, read);

    let mut definition = read(&known)?;
    definition.validate()?;
    // The initial status was meant for the time of the registration.
    definition.status = Text::default();
    Ok(Parsed { value: definition, unknown_fields })
}

/// Removes the members that the parser does not know, which a newer Consul has added.
fn without_unknown<T>(
    given: &Members,
    read: impl Fn(&Members) -> Result<T, Problem>,
) -> Parsed<Vec<(String, Json)>> {
    let mut parsed = Parsed { value: Vec::new(), unknown_fields: Vec::new() };

    for (key, value) in given {
        // No parser refuses `null` for a field that it knows.
        if read(&[(key.clone(), Json::Null)]).is_ok() {
            parsed.value.push((key.clone(), value.clone()));
        } else if !is_zero(value) {
            parsed.unknown_fields.push(key.clone());
        }
    }
    parsed
}

/// Whether Go writes this for a field that is not set.
fn is_zero(value: &Json) -> bool {
    match value {
        Json::Null | Json::Bool(false) => true,
        Json::Bool(true) => false,
        Json::Number(number) => number == "0",
        Json::String(text) => text.is_empty(),
        Json::Array(items) => items.is_empty(),
        Json::Object(members) => members.is_empty(),
    }
}

fn member<'j>(json: &'j Json, name: &str) -> &'j Json {
    let Json::Object(members) = json else { return &Json::Null };
    members.iter().find(|(key, _)| key == name).map_or(&Json::Null, |(_, value)| value)
}

fn object<'j>(json: &'j Json, name: &str) -> Result<&'j Members, Problem> {
    match member(json, name) {
        Json::Object(members) => Ok(members),
        _ => Err(Problem::Invalid(format!("{name} is no object"))),
    }
}

fn text(json: &Json, name: &str) -> Text {
    match member(json, name) {
        Json::String(text) => Text::new(text),
        _ => Text::default(),
    }
}

fn token(file: &Json) -> Option<Secret> {
    let secret = text(file, "Token");
    (!secret.is_empty()).then_some(Secret(secret))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn fields_of_a_newer_consul_are_named_if_they_have_a_value() {
        let file = r#"{"Token": "t", "Newer": 1, "Service":
            {"ID": "a", "Service": "web", "Port": 80, "Namespace": "", "Colour": "red"}}"#;
        let parsed = service(file.as_bytes()).unwrap();
        assert_eq!(parsed.value.instance.port, 80);
        assert_eq!(parsed.value.token, Some(Secret("t".into())));
        assert_eq!(parsed.unknown_fields, ["Colour"]);

        let file = r#"{"Check": {"CheckID": "c"}, "ChkType":
            {"H2PING": "a:1", "H2PingUseTLS": false, "Interval": 1000000000, "Status": "passing", "Retries": 3}}"#;
        let parsed = check(file.as_bytes()).unwrap();
        assert_eq!(parsed.value.check.status, Status::Critical);
        assert!(!parsed.value.check.definition.unwrap().h2ping_use_tls);
        assert_eq!(parsed.unknown_fields, ["Retries"]);
    }

    #[test]
    fn a_damaged_file_is_refused_with_its_cause() {
        for (file, cause) in [
            (r#"{"Service": {"ID": "a", "Serv"#, "EOF"),
            (r#"[]"#, "Service is no object"),
            (r#"{"Service": {"Port": 80}}"#, "no id or no name"),
            (
                r#"{"Service": {"ID": "a", "Service": "a", "Port": "80"}}"#,
                "cannot unmarshal string",
            ),
        ] {
            let error = service(file.as_bytes()).unwrap_err().to_string();
            assert!(error.contains(cause), "{file}: {error}");
        }

        for (file, cause) in [
            (r#"{"ChkType": {"TTL": 1}}"#, "no id"),
            (r#"{"Check": {"CheckID": "c"}, "ChkType": 1}"#, "ChkType is no object"),
            (r#"{"Check": {"CheckID": "c"}, "ChkType": {"TCP": "a:1"}}"#, "Interval must be"),
        ] {
            let error = check(file.as_bytes()).unwrap_err().to_string();
            assert!(error.contains(cause), "{file}: {error}");
        }
    }
}
