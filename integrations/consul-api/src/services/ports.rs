//! `Ports`: the named ports of a service.
//!
//! A definition has either `Port` or `Ports`. Responses have both, and `Port` is the number of the default
//! port, so that clients older than 1.22 find a port. Such a response is also accepted as a definition.
//! Source: Consul 1.22, "Service definition reference", `ports`.

use crate::json::{FieldPath, members};
use gocompat::json::Json;
use gocompat::quote;
use model::{Instance, NAMED_PORTS_MAX, NamedPort, PortsError};
use rutter_http::problem::Problem;

/// Parses the list.
pub(super) fn read(path: &FieldPath, json: &Json) -> Result<Vec<NamedPort>, Problem> {
    let items = path.items("Ports", json, "structs.ServicePorts")?.unwrap_or_default();
    let inside = path.inside("Ports", "ServicePort");
    let mut ports = Vec::new();
    // One more than the limit is enough for the error.
    for item in items.iter().take(NAMED_PORTS_MAX + 1) {
        let mut port = NamedPort::default();
        members(item, "structs.ServicePort", true, &mut |key, value| {
            match key {
                "name" => inside.text("Name", value, &mut port.name)?,
                "port" => inside.number("Port", value, &mut port.number)?,
                "default" => inside.boolean("Default", value, &mut port.is_default)?,
                _ => return Ok(false),
            }
            Ok(true)
        })?;
        ports.push(port);
    }
    Ok(ports)
}

/// Sets `Port` to the default port of `Ports` if it is missing.
pub(super) fn set_default_port(instance: &mut Instance) {
    if instance.port == 0
        && let Ok(port) = NamedPort::default_number(&instance.ports)
    {
        instance.port = port;
    }
}

/// The error in the named ports, if there is one.
pub(super) fn validation_error(instance: &Instance) -> Option<String> {
    if instance.ports.is_empty() {
        return None;
    }
    Some(match NamedPort::default_number(&instance.ports) {
        Ok(port) if port == instance.port => return None,
        Ok(_) => "Port and Ports are mutually exclusive: remove one of them".to_owned(),
        Err(PortsError::Nameless) => "Ports.Name cannot be empty".to_owned(),
        Err(PortsError::Numberless(_)) => "Ports.Port must be non-zero".to_owned(),
        Err(PortsError::Repeated(name)) => format!("Ports.Name {} has to be unique", quote(&name)),
        Err(PortsError::NoDefault) => "one of the Ports must be marked as Default".to_owned(),
        Err(PortsError::SeveralDefaults) => "only one port can be marked as default".to_owned(),
        Err(PortsError::TooMany) => {
            format!("Ports cannot contain more than {NAMED_PORTS_MAX} ports")
        }
    })
}

#[cfg(test)]
mod tests {
    use crate::error::format_errors;
    use crate::services::agent_service;
    use model::NAMED_PORTS_MAX;
    use rutter_http::problem::Problem;

    #[track_caller]
    fn check(members: &str, expected: Result<i64, &str>) {
        let body = format!(r#"{{"Name":"w",{members}}}"#);
        let read =
            agent_service(&gocompat::json::parse(body.as_bytes()).unwrap()).map_err(Problem::from);
        let expected = expected.map_err(|said| {
            Problem::Bad(format!("Validation failed: {}", format_errors(&[said.to_owned()])))
        });
        assert_eq!(read.map(|(registration, _)| registration.instance.port), expected, "{members}");
    }

    #[test]
    fn port_is_the_default_of_ports() {
        let both = r#""Ports":[{"Name":"a","Port":1},{"name":"b","port":2,"default":true}]"#;
        check(both, Ok(2));
        check(&format!(r#"{both},"Port":0"#), Ok(2));
        // As a response has it.
        check(&format!(r#""Port":2,{both}"#), Ok(2));
        check(r#""Ports":[],"Port":7"#, Ok(7));
        check(r#""Ports":null,"Port":7"#, Ok(7));
        let exclusive = "Port and Ports are mutually exclusive: remove one of them";
        check(&format!(r#""Port":1,{both}"#), Err(exclusive));
    }

    #[test]
    fn ambiguous_ports_are_rejected() {
        for (ports, said) in [
            (r#"{"Port":1,"Default":true}"#, "Ports.Name cannot be empty"),
            (r#"{"Name":"a","Default":true}"#, "Ports.Port must be non-zero"),
            (r#"{"Name":"a","Port":1}"#, "one of the Ports must be marked as Default"),
            (
                r#"{"Name":"a","Port":1,"Default":true},{"Name":"a","Port":2}"#,
                "Ports.Name \"a\" has to be unique",
            ),
            (
                r#"{"Name":"a","Port":1,"Default":true},{"Name":"b","Port":2,"Default":true}"#,
                "only one port can be marked as default",
            ),
        ] {
            check(&format!(r#""Ports":[{ports}]"#), Err(said));
        }
        let many: Vec<_> =
            (0..NAMED_PORTS_MAX + 9).map(|n| format!(r#"{{"Name":"{n}","Port":1}}"#)).collect();
        let said = format!("Ports cannot contain more than {NAMED_PORTS_MAX} ports");
        check(&format!(r#""Ports":[{}]"#, many.join(",")), Err(&said));
    }
}
