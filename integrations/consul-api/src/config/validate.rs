//! The rules for the fields of a config entry, with Consul's texts.
//!
//! These are the rules that identify an entry and its parts, and the enumerations. Rules about other entries (a
//! router needs a service with an HTTP protocol) and about settings of Envoy are not checked, because entries
//! have no effect.

use super::decode::is_set;
use super::entry::INTENTIONS;
use crate::error::format_errors;
use gocompat::quote;
use serde_json::Value;
use std::collections::BTreeSet;

type Checked = Result<(), String>;

const MAX_META_PAIRS: usize = 64;
const MAX_META_KEY: usize = 128;
const MAX_META_VALUE: usize = 512;

const METHODS: [&str; 9] =
    ["GET", "HEAD", "POST", "PUT", "PATCH", "DELETE", "CONNECT", "OPTIONS", "TRACE"];
const PROTOCOLS: [&str; 4] = ["tcp", "http", "http2", "grpc"];

/// Returns an error with this text unless a condition holds.
macro_rules! ensure {
    ($holds:expr, $($text:tt)*) => {{
        let holds: bool = $holds;
        if !holds {
            return Err(format!($($text)*));
        }
    }};
}

/// A text; empty if the field is not set.
pub fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

/// The items of a list; none if the field is not set.
pub fn items(value: &Value) -> &[Value] {
    value.as_array().map_or(&[], Vec::as_slice)
}

fn pairs(value: &Value) -> impl Iterator<Item = (&String, &Value)> {
    value.as_object().into_iter().flatten()
}

/// How many of these fields are set.
fn count(value: &Value, fields: &[&str]) -> usize {
    fields.iter().filter(|field| is_set(&value[field])).count()
}

/// Several errors as one, in the form of Go's `multierror`.
pub fn list(errors: Vec<String>) -> Checked {
    if errors.is_empty() { Ok(()) } else { Err(format_errors(&errors)) }
}

/// Validates an entry. `has_ids` is whether its intentions have ids.
pub fn entry(kind: &str, fields: &Value, has_ids: bool) -> Checked {
    ensure!(kind != "sameness-group", "sameness-groups are an enterprise-only feature");
    match kind {
        "exported-services" => {
            ensure!(fields["Name"] == "default", "exported-services Name must be \"default\"");
        }
        _ => ensure!(kind == "mesh" || is_set(&fields["Name"]), "Name is required"),
    }
    if kind != "service-defaults" {
        list(meta(&fields["Meta"]))?;
    }
    match kind {
        "service-defaults" => service_defaults(fields),
        "proxy-defaults" => mutual_tls(fields),
        "service-router" => {
            (0..).zip(items(&fields["Routes"])).try_for_each(|(at, item)| route(at, item))
        }
        "service-splitter" => splitter(fields),
        "service-resolver" => resolver(fields),
        "ingress-gateway" => ingress(fields),
        "terminating-gateway" => terminating(fields),
        "exported-services" => {
            (0..).zip(items(&fields["Services"])).try_for_each(|(at, item)| export(at, item))
        }
        "api-gateway" => api_gateway(fields),
        "http-route" | "tcp-route" => gateway_route(fields),
        "jwt-provider" => jwt_provider(fields),
        INTENTIONS => intentions(fields, has_ids),
        _ => Ok(()),
    }
}

fn meta(meta: &Value) -> Vec<String> {
    if pairs(meta).count() > MAX_META_PAIRS {
        return vec![format!("Meta exceeds maximum element count {MAX_META_PAIRS}")];
    }
    let mut errors = Vec::new();
    for (key, value) in pairs(meta) {
        let quoted = quote(key);
        if key.len() > MAX_META_KEY {
            errors.push(format!("Meta key {quoted} exceeds maximum length {MAX_META_KEY}"));
        }
        if text(value).len() > MAX_META_VALUE {
            errors.push(format!(
                "Meta value for key {quoted} exceeds maximum length {MAX_META_VALUE}"
            ));
        }
    }
    errors
}

fn service_defaults(fields: &Value) -> Checked {
    ensure!(
        fields["Name"] != "*",
        "service-defaults name must be the name of a service, and not a wildcard"
    );
    mutual_tls(fields)?;
    let mut errors = meta(&fields["Meta"]);
    let balance = text(&fields["BalanceInboundConnections"]);
    let protocol = text(&fields["Protocol"]);
    if !["", "exact_balance"].contains(&balance) {
        errors.push(format!("invalid value for balance_inbound_connections: {balance}"));
    }
    if !protocol.is_empty() && !PROTOCOLS.contains(&protocol) {
        errors.push(format!("invalid value for protocol: {protocol}"));
    }
    let upstreams = &fields["UpstreamConfig"];
    let destination = &fields["Destination"];
    if !upstreams.is_null() && !destination.is_null() {
        errors.push(
            "UpstreamConfig and Destination are mutually exclusive for service defaults".into(),
        );
        return list(errors);
    }
    if items(&upstreams["Overrides"]).iter().any(|upstream| !is_set(&upstream["Name"])) {
        errors.push("error in upstream override for : Name is required".into());
    }
    if is_set(&upstreams["Defaults"]["Name"]) {
        errors.push("error in upstream defaults: Name must be empty".into());
    }
    if !destination.is_null() {
        if !is_set(&destination["Addresses"]) {
            errors.push("Destination must contain at least one valid address".into());
        }
        let port = destination["Port"].as_i64().unwrap_or_default();
        if !(1..=65_535).contains(&port) {
            errors.push(format!("Invalid Port number {port}"));
        }
    }
    if !fields["RateLimits"].is_null() {
        errors.push(
            "invalid rate_limits config. Rate limiting is a consul enterprise feature".into(),
        );
    }
    list(errors)
}

fn mutual_tls(fields: &Value) -> Checked {
    let mode = text(&fields["MutualTLSMode"]);
    ensure!(
        ["", "strict", "permissive"].contains(&mode),
        r#"Invalid MutualTLSMode {}. Must be one of "", "strict", or "permissive"."#,
        quote(mode)
    );
    Ok(())
}

fn route(at: usize, route: &Value) -> Checked {
    let http = &route["Match"]["HTTP"];
    http_match(http, &format!("Route[{at}] "))?;
    for (field, ways, named) in [
        ("Header", &["Present", "Exact", "Prefix", "Suffix", "Regex"][..], "Prefix, Suffix, "),
        ("QueryParam", &["Present", "Exact", "Regex"], ""),
    ] {
        for (nth, of) in items(&http[field]).iter().enumerate() {
            let part = format!("Route[{at}] {field}[{nth}]");
            ensure!(is_set(&of["Name"]), "{part} missing required Name field");
            ensure!(
                count(of, ways) == 1,
                "{part} should only contain one of Present, Exact, {named}or Regex"
            );
        }
    }
    ensure!(
        !is_set(&route["Destination"]["PrefixRewrite"])
            || count(http, &["PathExact", "PathPrefix"]) > 0,
        "Route[{at}] cannot make use of PrefixRewrite without configuring either PathExact or PathPrefix"
    );
    Ok(())
}

/// The path and the methods of a route or a permission. `prefix` ends in the character before a field's name.
fn http_match(http: &Value, prefix: &str) -> Checked {
    for field in ["PathExact", "PathPrefix"] {
        let path = text(&http[field]);
        let is_absolute = path.is_empty() || path.starts_with('/');
        ensure!(is_absolute, "{prefix}{field} doesn't start with '/': {}", quote(path));
    }
    ensure!(
        count(http, &["PathExact", "PathPrefix", "PathRegex"]) <= 1,
        "{} should only contain at most one of PathExact, PathPrefix, or PathRegex",
        prefix.trim_end_matches([' ', '.'])
    );
    let mut seen = BTreeSet::new();
    for method in items(&http["Methods"]).iter().map(text) {
        ensure!(
            METHODS.contains(&method),
            "{prefix}Methods contains an invalid method {}",
            quote(method)
        );
        ensure!(seen.insert(method), "{prefix}Methods contains {} more than once", quote(method));
    }
    Ok(())
}

fn splitter(fields: &Value) -> Checked {
    let splits = items(&fields["Splits"]);
    ensure!(!splits.is_empty(), "no splits configured");
    let mut seen = BTreeSet::new();
    for split in splits {
        let service = text(split.get("Service").unwrap_or(&fields["Name"]));
        let [subset, namespace, partition] =
            ["ServiceSubset", "Namespace", "Partition"].map(|field| quote(text(&split[field])));
        let key = format!(
            "service={}, subset={subset}, namespace={namespace}, partition={partition}",
            quote(service)
        );
        let headers = [&split["RequestHeaders"], &split["ResponseHeaders"]];
        let is_new = headers.iter().any(|of| !of.is_null()) || seen.insert(key.clone());
        ensure!(is_new, "split destination occurs more than once: {key}");
    }
    let sum: f64 = splits.iter().filter_map(|split| split["Weight"].as_f64()).sum();
    ensure!((sum - 100.0).abs() < 0.005, "the sum of all split weights must be 100, not {sum:.6}");
    Ok(())
}

fn resolver(fields: &Value) -> Checked {
    for (name, subset) in pairs(&fields["Subsets"]) {
        ensure!(!name.is_empty(), "Subset defined with empty name");
        if let Some(Err(error)) = subset["Filter"].as_str().map(gocompat::filter::parse) {
            return Err(format!(
                "Filter for subset {} is not a valid expression: {error}",
                quote(name)
            ));
        }
    }
    let is_subset = |name: &str| fields["Subsets"].get(name).is_some();
    let default = text(&fields["DefaultSubset"]);
    ensure!(
        default.is_empty() || is_subset(default),
        "DefaultSubset {} is not a valid subset",
        quote(default)
    );
    if let Some(redirect) = fields.get("Redirect") {
        ensure!(!is_set(&fields["Failover"]), "Redirect and Failover cannot both be set");
        ensure!(is_set(redirect), "Redirect is empty");
    }
    for (subset, failover) in pairs(&fields["Failover"]) {
        let bad = format!("Bad Failover[{}]:", quote(subset));
        ensure!(subset == "*" || is_subset(subset), "{bad} not a valid subset subset");
        let places =
            ["Service", "ServiceSubset", "Namespace", "Targets", "SamenessGroup", "Datacenters"];
        ensure!(
            count(failover, &places) > 0,
            "{bad} one of Service, ServiceSubset, Namespace, Targets, SamenessGroup, or Datacenters is required"
        );
        for other in ["Datacenters", "ServiceSubset", "Service"] {
            ensure!(
                count(failover, &["Targets", other]) < 2,
                "{bad} Targets cannot be set with {other}"
            );
        }
    }
    for field in ["ConnectTimeout", "RequestTimeout"] {
        let timeout = text(&fields[field]);
        ensure!(!timeout.starts_with('-'), "Bad {field} '{timeout}', must be >= 0");
    }
    let policy = text(&fields["LoadBalancer"]["Policy"]);
    let policies = ["", "random", "round_robin", "least_request", "ring_hash", "maglev"];
    ensure!(
        policies.contains(&policy),
        "Bad LoadBalancer policy: {} is not supported",
        quote(policy)
    );
    Ok(())
}

fn ingress(fields: &Value) -> Checked {
    let mut ports = BTreeSet::new();
    for listener in items(&fields["Listeners"]) {
        let port = &listener["Port"];
        let protocol = text(&listener["Protocol"]);
        let services = items(&listener["Services"]);
        ensure!(ports.insert(port.as_i64()), "port {port} declared on two listeners");
        ensure!(
            PROTOCOLS.contains(&protocol),
            "protocol must be 'tcp', 'http', 'http2', or 'grpc'. '{protocol}' is an unsupported protocol"
        );
        ensure!(!services.is_empty(), "No service declared for listener with port {port}");
        ensure!(
            protocol != "tcp" || services.len() == 1,
            "Multiple services per listener are only supported for L7 protocols, 'http', 'grpc' and \
             'http2' (listener on port {port})"
        );
        for name in services.iter().map(|service| text(&service["Name"])) {
            ensure!(
                protocol != "tcp" || name != "*",
                "Wildcard service name is only valid for protocol = 'http' (listener on port {port})"
            );
            ensure!(!name.is_empty(), "Service name cannot be blank (listener on port {port})");
        }
    }
    Ok(())
}

fn terminating(fields: &Value) -> Checked {
    let mut seen = BTreeSet::new();
    for service in items(&fields["Services"]) {
        let name = quote(text(&service["Name"]));
        ensure!(is_set(&service["Name"]), "Service name cannot be blank.");
        ensure!(
            seen.insert(name.clone()),
            "Service {name} was specified more than once within a namespace"
        );
        let own = count(service, &["CertFile", "KeyFile"]);
        ensure!(
            own == 0 || own == 2 && is_set(&service["CAFile"]),
            "Service {name} must have a CertFile, CAFile, and KeyFile specified for TLS origination"
        );
    }
    Ok(())
}

fn export(at: usize, service: &Value) -> Checked {
    ensure!(is_set(&service["Name"]), "Services[{at}]: service name cannot be empty");
    ensure!(is_set(&service["Consumers"]), "Services[{at}]: must have at least one consumer");
    Ok(())
}

fn api_gateway(fields: &Value) -> Checked {
    ensure!(is_set(&fields["Listeners"]), "api gateway must have at least one listener");
    let mut seen = BTreeSet::new();
    for listener in items(&fields["Listeners"]) {
        let name = text(&listener["Name"]);
        let protocol = text(&listener["Protocol"]);
        let port = listener["Port"].as_i64().unwrap_or_default();
        ensure!(seen.insert(name), "found multiple listeners with the name {}", quote(name));
        ensure!(
            PROTOCOLS.contains(&protocol),
            "unsupported listener protocol {}, must be one of 'tcp', 'http', 'http2', or 'grpc'",
            quote(protocol)
        );
        ensure!((1..=65_535).contains(&port), "listener port {port} not in the range 1-65535");
    }
    Ok(())
}

fn gateway_route(fields: &Value) -> Checked {
    ensure!(items(&fields["Services"]).len() <= 1, "tcp-route currently only supports one service");
    for kind in items(&fields["Parents"]).iter().map(|parent| text(&parent["Kind"])) {
        ensure!(
            kind == "api-gateway",
            "unsupported parent kind: {}, must be 'api-gateway'",
            quote(kind)
        );
    }
    Ok(())
}

fn jwt_provider(fields: &Value) -> Checked {
    let keys = &fields["JSONWebKeySet"];
    ensure!(!keys.is_null(), "JSONWebKeySet is required");
    ensure!(
        pairs(keys).count() == 1,
        "must specify exactly one of Local or Remote JSON Web key set"
    );
    Ok(())
}

fn intentions(fields: &Value, has_ids: bool) -> Checked {
    const PARTIAL: &str = "Name: wildcard character '*' cannot be used with partial values";
    let is_whole = |name: &str| name == "*" || !name.contains('*');
    ensure!(is_whole(text(&fields["Name"])), "{PARTIAL}");
    ensure!(is_set(&fields["Sources"]), "At least one source is required");
    let mut seen = BTreeSet::new();
    for (at, source) in items(&fields["Sources"]).iter().enumerate() {
        let part = format!("Sources[{at}]");
        let name = text(&source["Name"]);
        let peer = text(&source["Peer"]);
        ensure!(!name.is_empty(), "{part}.Name is required");
        ensure!(is_whole(name), "{part}.{PARTIAL}");
        ensure!(!peer.contains('*'), "{part}.Peer: cannot use wildcard '*' in peer");
        ensure!(
            text(&source["Description"]).len() <= MAX_META_VALUE,
            "{part}.Description exceeds maximum length {MAX_META_VALUE}"
        );
        ensure!(has_ids || !is_set(&source["LegacyMeta"]), "{part}.LegacyMeta must be omitted");
        if is_set(&source["Permissions"]) {
            ensure!(
                !is_set(&source["Action"]),
                "{part}.Action must be omitted if Permissions are specified"
            );
            ensure!(
                fields["Name"] != "*",
                "{part}.Permissions cannot be specified on intentions with wildcarded destinations"
            );
        } else {
            action(source, &part)?;
        }
        ensure!(source["Type"] == "consul", "{part}.Type must be set to 'consul'");
        for (nth, permission) in items(&source["Permissions"]).iter().enumerate() {
            let part = format!("{part}.Permissions[{nth}]");
            action(permission, &part)?;
            ensure!(!permission["HTTP"].is_null(), "{part}.HTTP is required");
            http_match(&permission["HTTP"], &format!("{part}.HTTP."))?;
            ensure!(is_set(&permission["HTTP"]), "{part}.HTTP should not be empty");
        }
        let of = if peer.is_empty() { String::new() } else { format!("peer({}) ", quote(peer)) };
        ensure!(seen.insert((peer, name)), "{part} defines {of}{} more than once", quote(name));
    }
    Ok(())
}

fn action(of: &Value, part: &str) -> Checked {
    let is_known = ["allow", "deny"].contains(&text(&of["Action"]));
    ensure!(is_known, "{part}.Action must be set to 'allow' or 'deny'");
    Ok(())
}
