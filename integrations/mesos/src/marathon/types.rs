//! The JSON of Marathon's API, in the forms of all versions from 0.7 to 1.10.
//!
//! Missing and `null` are the same, and unknown fields are ignored. A [`Part`] that has another type than expected
//! costs nothing but itself.

use model::Text;
use serde::{Deserialize, Deserializer};
use serde_json::value::RawValue;
use std::collections::BTreeMap;

/// A part of an object, or why it cannot be read.
#[derive(Debug)]
pub struct Part<T>(pub Result<T, String>);

impl<'de, T: Deserialize<'de>> Deserialize<'de> for Part<T> {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Part<T>, D::Error> {
        let raw = <&'de RawValue>::deserialize(from)?;
        Ok(Part(serde_json::from_str(raw.get()).map_err(|error| reason(&error))))
    }
}

/// A part that has an id, such as a task.
#[derive(Debug)]
pub struct Entry<T>(pub Result<T, Unreadable>);

/// An entry that cannot be read.
#[derive(Debug)]
pub struct Unreadable {
    /// Its id; empty if not even that can be read.
    pub id: Text,
    pub why: String,
}

impl<'de, T: Deserialize<'de>> Deserialize<'de> for Entry<T> {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Entry<T>, D::Error> {
        let raw = <&'de RawValue>::deserialize(from)?;
        let parsed = serde_json::from_str(raw.get());

        Ok(Entry(parsed.map_err(|error| Unreadable { id: id_in(raw), why: reason(&error) })))
    }
}

impl Unreadable {
    /// A sentence about it, in which `kind` says what it is.
    pub fn describe(&self, kind: &str) -> String {
        if self.id.is_empty() {
            format!("a {kind} cannot be read: {}", self.why)
        } else {
            format!("{kind} {} cannot be read: {}", self.id.escape_debug(), self.why)
        }
    }
}

/// The id of any object; empty if it has none.
pub fn id_in(raw: &RawValue) -> Text {
    #[derive(Default, Deserialize)]
    #[serde(default)]
    struct Named {
        id: String,
    }

    let Named { id } = serde_json::from_str(raw.get()).unwrap_or_default();
    Text::from(id)
}

/// A time of Marathon as a text that sorts by time, however many decimals it has. Marathon writes all times in UTC.
pub fn sortable_time(time: &str) -> &str {
    let time = time.trim_end_matches('Z');
    if time.contains('.') { time.trim_end_matches('0').trim_end_matches('.') } else { time }
}

/// Why a value cannot be read, without its position, which is that in a part.
pub fn reason(error: &serde_json::Error) -> String {
    let text = explained(error);
    text.rsplit_once(POSITION).map_or(text.as_str(), |(reason, _)| reason).to_owned()
}

/// What precedes the position in the parser's messages.
const POSITION: &str = " at line ";

/// Why a value cannot be read, with JSON's types instead of Rust's.
pub fn explained(error: &serde_json::Error) -> String {
    let text = error.to_string();
    let (reason, position) = match text.rfind(POSITION) {
        Some(at) => text.split_at(at),
        None => (text.as_str(), ""),
    };
    // The value itself comes before, and may contain anything.
    let Some((found, expected)) = reason.rsplit_once(", expected ") else { return text };
    let expected = match expected {
        "i64" => "a whole number",
        "u32" | "u64" => "a whole number from 0 on",
        "u16" => "a whole number from 0 to 65535",
        "a sequence" => "a list",
        "a map" => "an object",
        other if other.starts_with("struct ") => "an object",
        other => other,
    };
    let found = match found {
        // The parser reads a list as the fields of an object.
        _ if found.starts_with("invalid length") && expected == "an object" => "invalid type: list",
        "invalid type: sequence" => "invalid type: list",
        "invalid type: map" => "invalid type: object",
        other => other,
    };
    format!("{found}, expected {expected}{position}")
}

/// The text of a field; empty if it is missing.
pub fn text(field: &Option<String>) -> Text {
    Text::new(field.as_deref().unwrap_or_default())
}

/// The labels of an app or a port.
pub type Labels = Option<BTreeMap<String, Part<String>>>;

/// An app, with its tasks if the request wants them.
#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct App {
    pub id: String,
    pub instances: Option<u64>,
    pub version: Option<String>,
    pub version_info: Option<VersionInfo>,
    pub labels: Labels,
    /// Service ports, up to 1.4.
    pub ports: Option<Vec<Part<i64>>>,
    pub port_definitions: Option<Vec<Part<PortDefinition>>>,
    pub container: Option<Container>,
    /// Since 1.5.
    pub networks: Option<Vec<Network>>,
    /// From 0.14 to 1.4.
    pub ip_address: Option<IpAddress>,
    pub health_checks: Option<Vec<Part<HealthCheck>>>,
    pub readiness_checks: Option<Part<Vec<serde::de::IgnoredAny>>>,
    pub readiness_check_results: Option<Vec<Readiness>>,
    pub deployments: Option<Vec<serde::de::IgnoredAny>>,
    pub tasks: Option<Vec<Entry<Task>>>,
}

impl App {
    /// The port mappings of its container, wherever this version has them.
    pub fn port_mappings(&self) -> Option<&[Part<PortMapping>]> {
        let container = self.container.as_ref()?;
        let in_docker = || container.docker.as_ref()?.port_mappings.as_deref();
        container.port_mappings.as_deref().or_else(in_docker)
    }
}

/// When an app changed.
#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct VersionInfo {
    pub last_config_change_at: Option<String>,
    pub last_scaling_at: Option<String>,
}

/// A port of an app on the host's network.
#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct PortDefinition {
    pub port: i64,
    pub protocol: Option<String>,
    pub name: Option<String>,
    pub labels: Labels,
}

/// A container; its port mappings belong to `docker` up to 1.4.
#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct Container {
    #[serde(rename = "type")]
    pub kind: Option<String>,
    pub docker: Option<Docker>,
    pub port_mappings: Option<Vec<Part<PortMapping>>>,
}

/// A container's image and, up to 1.4, its network.
#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct Docker {
    pub network: Option<String>,
    pub port_mappings: Option<Vec<Part<PortMapping>>>,
}

/// A port of a container.
#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct PortMapping {
    pub container_port: i64,
    pub host_port: Option<i64>,
    pub service_port: i64,
    pub protocol: Option<String>,
    pub name: Option<String>,
    pub labels: Labels,
    pub network_names: Option<Vec<String>>,
}

/// A network that an app uses.
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub struct Network {
    pub mode: Option<String>,
    pub name: Option<String>,
}

/// An address of its own for each task.
#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct IpAddress {
    pub network_name: Option<String>,
    pub discovery: Option<Discovery>,
}

/// The ports that are reached at such an address.
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub struct Discovery {
    pub ports: Option<Vec<Part<DiscoveryPort>>>,
}

/// One of them.
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub struct DiscoveryPort {
    pub number: i64,
    pub name: Option<String>,
    pub protocol: Option<String>,
    pub labels: Labels,
}

/// A health check of an app.
#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct HealthCheck {
    pub protocol: Option<String>,
    pub path: Option<String>,
    pub port_index: Option<u16>,
    pub port: Option<u16>,
    pub interval_seconds: Option<u32>,
    pub timeout_seconds: Option<u32>,
    pub grace_period_seconds: Option<u32>,
    pub max_consecutive_failures: Option<u32>,
}

/// The result of a readiness check during a deployment.
#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct Readiness {
    pub task_id: String,
    pub ready: bool,
}

/// A task.
#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct Task {
    pub id: String,
    pub host: Option<String>,
    pub slave_id: Option<String>,
    pub ports: Option<Vec<i64>>,
    pub ip_addresses: Option<Vec<Address>>,
    /// Since 1.2.
    pub state: Option<String>,
    pub staged_at: Option<String>,
    pub started_at: Option<String>,
    pub version: Option<String>,
    /// An entry may be `null` in old versions.
    pub health_check_results: Option<Vec<Option<HealthResult>>>,
}

/// An address of a task.
#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct Address {
    pub ip_address: Option<String>,
}

/// The result of a health check.
#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct HealthResult {
    pub alive: bool,
    pub last_success: Option<String>,
    pub last_failure: Option<String>,
    pub last_failure_cause: Option<String>,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[derive(Deserialize)]
    struct Whole {
        #[serde(rename = "apps")]
        _apps: i64,
    }

    #[test]
    fn an_error_has_no_names_of_rusts_types() {
        #[track_caller]
        fn check<T: Deserialize<'static>>(json: &'static str, expected: &str) {
            let error = serde_json::from_str::<T>(json).err().expect("it cannot be read");
            let whole = explained(&error);
            assert!(whole.starts_with(&format!("{expected} at line 1 column ")), "{whole}");
            assert_eq!(reason(&error), expected);
        }
        check::<i64>("\"80\"", "invalid type: string \"80\", expected a whole number");
        check::<u64>("-1", "invalid value: integer `-1`, expected a whole number from 0 on");
        check::<u16>(
            "70000",
            "invalid value: integer `70000`, expected a whole number from 0 to 65535",
        );
        check::<App>("7", "invalid type: integer `7`, expected an object");
        check::<Vec<i64>>("{}", "invalid type: object, expected a list");
        check::<BTreeMap<String, i64>>("[]", "invalid type: list, expected an object");
        check::<String>("7", "invalid type: integer `7`, expected a string");
        check::<Whole>("[]", "invalid type: list, expected an object");
        let text = "\"x at line 1, expected i64\"";
        check::<bool>(text, &format!("invalid type: string {text}, expected a boolean"));
        check::<String>("\"", "EOF while parsing a string");
    }
}
