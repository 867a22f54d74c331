//! Parses definitions of services and checks that do not come from a request. They are validated like
//! requests, so that a file results in the same registration.

use super::checks::{DefinedIn, Definition};
use super::json::FieldPath;
use super::names::{check_check, check_registration};
use super::services::{ServiceDefinition, agent_service};
use super::sidecar;
use crate::InputError;
use gocompat::json::Json;
use model::{Check, Instance, Registration};

/// A parsed service definition.
#[derive(Debug)]
pub struct Service {
    /// The service and its checks, without a node.
    pub registration: Registration,
    sidecar: Option<Box<ServiceDefinition>>,
}

/// Parses a service like the body of `agent/service/register`. The error is Consul's text.
pub fn service(json: &Json) -> Result<Service, InputError> {
    let (registration, sidecar) = agent_service(json).map_err(trimmed)?;
    check_registration(&registration).map_err(trimmed)?;
    let service = Service { registration, sidecar };
    // The sidecar's port is only known when it is registered. Everything else is validated here.
    if let Some(sidecar) = service.sidecar(&[])? {
        check_registration(&sidecar).map_err(trimmed)?;
    }
    Ok(service)
}

impl Service {
    /// The sidecar of the service, on a port that none of these instances uses.
    pub fn sidecar(&self, registered: &[Instance]) -> Result<Option<Registration>, InputError> {
        let Some(given) = &self.sidecar else { return Ok(None) };
        let given = ServiceDefinition::clone(given);
        let mut sidecar =
            sidecar::complete(given, &self.registration.instance, registered).map_err(trimmed)?;
        sidecar.token = sidecar.token.or_else(|| self.registration.token.clone());
        Ok(Some(sidecar))
    }
}

/// Parses a check like the body of `agent/check/register`, but the name defaults to the id. The error is
/// Consul's text.
pub fn check(json: &Json) -> Result<Check, InputError> {
    let path = FieldPath::alias();
    let mut definition = Definition::read(json, DefinedIn::CheckRequest, &path).map_err(trimmed)?;
    if definition.name.is_empty() {
        definition.name = definition.id.clone();
    }
    definition.validate_request().map_err(trimmed)?;
    let check = definition.into_check_of_request();
    check_check(&check).map_err(trimmed)?;
    Ok(check)
}

/// Validates a check in a service definition. The error is the same as for the service's registration.
pub fn embedded_check(json: &Json) -> Result<(), InputError> {
    let path = FieldPath::alias();
    let definition = Definition::read(json, DefinedIn::Service, &path).map_err(trimmed)?;
    match definition.is_empty() {
        true => Ok(()),
        false => definition.validate().and_then(|()| definition.validate_status()).map_err(trimmed),
    }
}

/// The error as it is shown in a diagnostic, without line breaks at its end.
pub(super) fn trimmed(error: impl Into<InputError>) -> InputError {
    error.into().trimmed()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn json(text: &str) -> Json {
        gocompat::json::parse(text.as_bytes()).expect(text)
    }

    #[test]
    fn the_sidecar_of_a_service_gets_a_free_port() {
        let web = json(r#"{"Name":"web","Port":80,"Connect":{"SidecarService":{}}}"#);
        let web = service(&web).expect("it is valid");
        assert_eq!(web.registration.instance.id.as_str(), "web");
        let port = |registered: &[Instance]| {
            web.sidecar(registered)
                .expect("there is a free port")
                .expect("there is a sidecar")
                .instance
                .port
        };
        assert_eq!(port(&[]), 21_000);
        assert_eq!(port(&[Instance { port: 21_000, ..Instance::default() }]), 21_001);
    }

    #[test]
    fn the_name_of_a_check_defaults_to_its_id() {
        let alone = check(&json(r#"{"ID":"a","TTL":"1s"}"#)).expect("it is valid");
        assert_eq!((alone.id.as_str(), alone.name.as_str()), ("a", "a"));
        for (text, why) in [
            (r#"{"TTL":"1s"}"#, "Missing check name"),
            (r#"{"Name":"a"}"#, "Invalid check: TTL must be > 0 for TTL checks"),
            (r#"{"Name":5}"#, "json: cannot unmarshal number"),
            (r#"{"Name":"a","Nope":1}"#, "json: unknown field \"Nope\""),
        ] {
            assert!(check(&json(text)).is_err_and(|said| said.to_string().contains(why)), "{text}");
        }
        assert_eq!(service(&json("{}")).unwrap_err().to_string(), "Missing service name");
        let long = format!(r#"{{"Name":"a","ID":"{}","TTL":"1s"}}"#, "a".repeat(64_001));
        let why = "takes 64001 bytes in a URL, percent-encoded; the limit is 64000 bytes";
        assert_eq!(check(&json(&long)).unwrap_err().to_string(), format!("check ID {why}"));
        let long = long.replace(r#","TTL":"1s""#, "");
        assert_eq!(service(&json(&long)).unwrap_err().to_string(), format!("service ID {why}"));
    }
}
