//! Service definitions in files, converted to request bodies of the agent's HTTP API.

use crate::output;
use config::Registrations;
use serde_json::{Map, Value};
use std::path::PathBuf;

/// Reads all service definitions in the files; prints a warning for anything else in them.
pub fn read(files: &[PathBuf]) -> Result<Vec<Map<String, Value>>, String> {
    let read = Registrations::read(files.to_vec()).map_err(|error| error.to_string())?;
    read.warnings.iter().for_each(|warning| output::eprint(warning));
    let body = |service: &gocompat::json::Json| serde_json::from_str(&service.canonical());
    let bodies = read.services.iter().map(body).collect::<Result<_, _>>();
    bodies.map_err(|error| error.to_string())
}

/// Completes a definition from a file with values from flags. Lists and maps are merged.
pub fn complete(mut service: Map<String, Value>, flags: &Map<String, Value>) -> Map<String, Value> {
    for (key, value) in flags {
        match (service.get_mut(key), value) {
            (Some(Value::Array(known)), Value::Array(more)) => known.extend(more.iter().cloned()),
            (Some(Value::Object(known)), Value::Object(more)) => {
                known.extend(more.iter().map(|(key, value)| (key.clone(), value.clone())));
            }
            (Some(_), _) => {}
            (None, _) => {
                service.insert(key.clone(), value.clone());
            }
        }
    }
    service
}

/// The name of the defined service.
pub fn name(service: &Map<String, Value>) -> String {
    text(service, "name")
}

/// The id of the defined instance; by default the service's name.
pub fn id(service: &Map<String, Value>) -> String {
    let id = text(service, "id");
    if id.is_empty() { name(service) } else { id }
}

fn text(service: &Map<String, Value>, key: &str) -> String {
    service.get(key).and_then(Value::as_str).unwrap_or_default().to_owned()
}
