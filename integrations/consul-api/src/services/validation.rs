//! Validates service definitions with Consul's texts.
//!
//! The agent's endpoint also validates names, addresses, weights and metadata. Both endpoints reject
//! contradictory settings of mesh services ([`validation_error`]). The content of a proxy's `Config`, `Upstreams`
//! and `Expose` is not validated.

use super::{ServiceDefinition, ports};
use crate::InputError;
use crate::error::format_errors;
use crate::mesh::{CONNECT_PROXY, GATEWAYS, is_native};
use crate::proxy::Block;
use gocompat::json::Json;
use model::{Instance, Weights};
use rutter_http::problem::Problem;
use std::net::IpAddr;

/// Validates a definition for the agent, in Consul's order.
pub fn validate(given: &ServiceDefinition) -> Result<(), InputError> {
    validate_basics(given)?;
    match validation_error(&given.instance, given.sidecar.as_deref()) {
        None => Ok(()),
        Some(error) => Err(InputError::new(format!("Validation failed: {error}"))),
    }
}

/// The same without contradictory settings, which are checked in a sidecar only after it is completed.
pub fn validate_basics(given: &ServiceDefinition) -> Result<(), InputError> {
    let instance = &given.instance;
    if instance.service.is_empty() {
        return Err(InputError::new("Missing service name"));
    }
    if is_unspecified(&instance.address) {
        return Err(InputError::about("address", Problem::bad("Invalid service address")));
    }
    if given.has_weights {
        validate_weights(instance.weights)
            .map_err(|problem| InputError::about("weights", problem))?;
    }
    for (key, value) in instance.meta.iter().flatten() {
        if let Some(why) = meta_error(key, value, false) {
            let text = format!(
                "Invalid Service Meta: Couldn't load metadata pair ('{key}', '{value}'): {why}"
            );
            return Err(InputError::about("meta", Problem::Bad(text)));
        }
    }
    if instance.meta.as_ref().is_some_and(|meta| meta.len() > 64) {
        let text =
            "Invalid Service Meta: Node metadata cannot contain more than 64 key/value pairs";
        return Err(InputError::about("meta", Problem::bad(text)));
    }
    Ok(())
}

/// The contradictory settings in a service and its sidecar, which all endpoints reject.
pub fn validation_error(
    instance: &Instance,
    sidecar: Option<&ServiceDefinition>,
) -> Option<String> {
    let mut all = Vec::from_iter(ports::validation_error(instance));
    let reachable = instance.port != 0 || !instance.socket_path.is_empty();
    let native = is_native(instance);
    match instance.kind.as_str() {
        CONNECT_PROXY => validate_proxy(instance, reachable, native, &mut all),
        kind if GATEWAYS.contains(&kind) => validate_gateway(instance, sidecar.is_some(), &mut all),
        _ => {}
    }
    let zone_alone = instance
        .locality
        .as_ref()
        .is_some_and(|at| at.region.is_empty() && !at.availability_zone.is_empty());
    let others = [
        (
            sidecar.is_some_and(|sidecar| !sidecar.instance.id.is_empty()),
            "A SidecarService cannot specify an ID as this is managed by the agent",
        ),
        (
            sidecar.is_some_and(|sidecar| sidecar.sidecar.is_some()),
            "A SidecarService cannot have a nested SidecarService",
        ),
        (native && !reachable, "Port or SocketPath must be set for a Connect native service."),
        (zone_alone, "zone cannot be set without region"),
    ];
    all.extend(others.into_iter().filter(|(is, _)| *is).map(|(_, said)| said.to_owned()));
    (!all.is_empty()).then(|| format_errors(&all))
}

fn validate_proxy(instance: &Instance, reachable: bool, native: bool, all: &mut Vec<String>) {
    let proxy = Block::of(instance.proxy.as_ref());
    let to = proxy.text("DestinationServiceName").unwrap_or_default();
    let errors = [
        (!reachable, "Port or SocketPath must be set for a connect-proxy"),
        (
            to.trim().is_empty(),
            "Proxy.DestinationServiceName must be non-empty for Connect proxy services",
        ),
        (
            to == "*",
            "Proxy.DestinationServiceName must not be a wildcard for Connect proxy services",
        ),
        (native, "A Proxy cannot also be Connect Native, only typical services"),
    ];
    all.extend(errors.into_iter().filter(|(is, _)| *is).map(|(_, said)| said.to_owned()));
}

/// The settings that only a sidecar proxy may have.
const SIDECAR_ONLY: [&str; 6] = [
    "DestinationServiceName",
    "DestinationServiceID",
    "LocalServiceAddress",
    "LocalServicePort",
    "LocalServiceSocketPath",
    "Upstreams",
];

fn validate_gateway(instance: &Instance, has_sidecar: bool, all: &mut Vec<String>) {
    let kind = instance.kind.as_str();
    if instance.port == 0 && !matches!(kind, "ingress-gateway" | "api-gateway") {
        all.push(format!("Port must be non-zero for a {kind}"));
    }
    if has_sidecar {
        all.push(format!("A {kind} cannot have a sidecar service defined"));
    }
    let proxy = Block::of(instance.proxy.as_ref());
    for member in SIDECAR_ONLY {
        let is_set = match proxy.member(member) {
            None | Some(Json::Null) => false,
            Some(Json::String(text)) => !text.is_empty(),
            Some(Json::Number(text)) => text != "0",
            Some(Json::Array(items)) => !items.is_empty(),
            Some(_) => true,
        };
        if is_set {
            all.push(format!("The Proxy.{member} configuration is invalid for a {kind}"));
        }
    }
}

/// Rejects weights that DNS cannot represent.
pub fn validate_weights(weights: Weights) -> Result<(), Problem> {
    let error = if weights.passing < 1 {
        "Passing must be greater than 0"
    } else if weights.warning < 0 {
        "Warning must be greater or equal than 0"
    } else if weights.passing > 65_535 || weights.warning > 65_535 {
        "DNS Weight must be between 0 and 65535"
    } else {
        return Ok(());
    };
    Err(Problem::Bad(format!("Invalid Weights: {error}")))
}

fn meta_error(key: &str, value: &str, may_be_internal: bool) -> Option<&'static str> {
    let known = |c: char| c.is_ascii_alphanumeric() || c == '-' || c == '_';
    if key.is_empty() {
        Some("Key cannot be blank")
    } else if !key.chars().all(known) {
        Some("Key contains invalid characters")
    } else if key.len() > 128 {
        Some("Key is too long (limit: 128 characters)")
    } else if key.starts_with("consul-") && !may_be_internal {
        Some("Key prefix 'consul-' is reserved for internal use")
    } else if value.len() > 512 {
        Some("Value is too long (limit: 512 characters)")
    } else {
        None
    }
}

/// Why no node can have this metadata, if that is so.
pub fn node_meta_error(meta: &model::TextMap) -> Option<String> {
    if meta.len() > 64 {
        return Some("Node metadata cannot contain more than 64 key/value pairs".to_owned());
    }
    meta.iter().find_map(|(key, value)| {
        let why = meta_error(key, value, true)?;
        Some(format!("Couldn't load metadata pair ('{key}', '{value}'): {why}"))
    })
}

/// Whether an address is unspecified, such as `0.0.0.0`, so that clients cannot connect to it.
pub fn is_unspecified(address: &str) -> bool {
    let bare = address.strip_prefix('[').and_then(|rest| rest.strip_suffix(']'));
    bare.unwrap_or(address).parse::<IpAddr>().is_ok_and(|ip| ip.is_unspecified())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::services::agent_service;

    #[track_caller]
    fn refused(body: &str, text: &str) {
        match agent_service(&gocompat::json::parse(body.as_bytes()).unwrap()).map_err(Problem::from)
        {
            Err(Problem::Bad(said) | Problem::Decode(said)) => assert_eq!(said, text, "{body}"),
            other => panic!("{body}: {other:?}"),
        }
    }

    #[test]
    fn an_invalid_service_is_rejected_with_consuls_error() {
        refused("{}", "Missing service name");
        refused(r#"{"Name":"w","Address":"[::]"}"#, "Invalid service address");
        refused(
            r#"{"Name":"w","Weights":{"Passing":-1}}"#,
            "Invalid Weights: Passing must be greater than 0",
        );
        refused(
            r#"{"Name":"w","Weights":{"Passing":70000}}"#,
            "Invalid Weights: DNS Weight must be between 0 and 65535",
        );
        refused(
            r#"{"Name":"w","Meta":{"consul-x":"v"}}"#,
            "Invalid Service Meta: Couldn't load metadata pair ('consul-x', 'v'): Key prefix \
             'consul-' is reserved for internal use",
        );
        refused(
            r#"{"Name":"w","Connect":{"Native":true}}"#,
            "Validation failed: 1 error occurred:\n\t* Port or SocketPath must be set for a \
             Connect native service.\n\n",
        );
        refused(
            r#"{"Name":"w","Connect":{"SidecarService":{"ID":"x","Connect":{"sidecar_service":{}}}}}"#,
            "Validation failed: 2 errors occurred:\n\t* A SidecarService cannot specify an ID as this \
             is managed by the agent\n\t* A SidecarService cannot have a nested SidecarService\n\n",
        );
        refused(
            r#"{"Name":"w","Check":{"TTL":"10s","Status":"odd"}}"#,
            "Status for checks must 'passing', 'warning', 'critical'",
        );
        refused(
            r#"{"Name":"w","Port":"80"}"#,
            "json: cannot unmarshal string into Go struct field .Alias.Port of type int",
        );
        refused(
            r#"{"Name":"w","Tags":"a"}"#,
            "json: cannot unmarshal string into Go struct field .Alias.Tags of type []string",
        );
        refused(r#"{"Name":"w","Unknown":1}"#, "json: unknown field \"Unknown\"");
    }

    #[track_caller]
    fn check_validation(body: &str, errors: &[&str]) {
        let json = gocompat::json::parse(body.as_bytes()).unwrap();
        let given = ServiceDefinition::read(&json).unwrap();
        let errors: Vec<_> = errors.iter().map(|&said| said.to_owned()).collect();
        let expected = (!errors.is_empty()).then(|| format_errors(&errors));
        assert_eq!(validation_error(&given.instance, given.sidecar.as_deref()), expected, "{body}");
    }

    #[test]
    fn a_proxy_needs_a_destination_service_and_a_port() {
        let nameless = "Proxy.DestinationServiceName must be non-empty for Connect proxy services";
        let reach = "Port or SocketPath must be set for a connect-proxy";
        check_validation(r#"{"Kind":"connect-proxy"}"#, &[reach, nameless]);
        check_validation(
            r#"{"Kind":"connect-proxy","Port":1,"Proxy":{"destination_service_name":" "}}"#,
            &[nameless],
        );
        check_validation(
            r#"{"Kind":"connect-proxy","Port":1,"Proxy":{"DestinationServiceName":"*"},
                "Connect":{"Native":true}}"#,
            &[
                "Proxy.DestinationServiceName must not be a wildcard for Connect proxy services",
                "A Proxy cannot also be Connect Native, only typical services",
            ],
        );
        for reached in [r#""Port":-1"#, r#""SocketPath":"/run/s""#] {
            let proxy = r#""Proxy":{"DestinationServiceName":"web"}"#;
            check_validation(&format!(r#"{{"Kind":"connect-proxy",{proxy},{reached}}}"#), &[]);
        }
    }

    #[test]
    fn a_gateway_has_no_destination_service() {
        let other = "The Proxy.DestinationServiceID configuration is invalid for a mesh-gateway";
        check_validation(
            r#"{"Kind":"mesh-gateway","Proxy":{"DestinationServiceID":"x","LocalServicePort":0},
                "Connect":{"SidecarService":{}}}"#,
            &[
                "Port must be non-zero for a mesh-gateway",
                "A mesh-gateway cannot have a sidecar service defined",
                other,
            ],
        );
        check_validation(
            r#"{"Kind":"ingress-gateway","Proxy":{"Upstreams":[{}]}}"#,
            &["The Proxy.Upstreams configuration is invalid for a ingress-gateway"],
        );
        check_validation(r#"{"Kind":"api-gateway","Proxy":{"Upstreams":[]}}"#, &[]);
    }

    #[test]
    fn only_settings_of_the_mesh_are_validated() {
        check_validation(r#"{"Kind":"odd","Proxy":{"DestinationServiceName":"*"}}"#, &[]);
        check_validation(r#"{"Connect":{"Native":false}}"#, &[]);
        check_validation(
            r#"{"Locality":{"Zone":"a"},"Connect":{"Native":true}}"#,
            &[
                "Port or SocketPath must be set for a Connect native service.",
                "zone cannot be set without region",
            ],
        );
    }
}
