//! The protocol, timeouts and retries of a service, from the config entries that Consul has for them: pure.
//!
//! All other fields of these entries are ignored, so no entry sends calls to another service.
//!
//! Source: Consul, "Service defaults", "Proxy defaults", "Service resolver" and "Service router".

use catalog::{ConfigEntryKey, IfCached, View};
use model::{Folded, Tenant};
use serde_json::Value;
use std::time::Duration;

/// The most routes of a service.
const MAX_ROUTES: usize = 1024;

/// How clients call a service. The default changes nothing about their behaviour.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash)]
pub struct Settings {
    pub protocol: Protocol,
    pub connect_timeout: Option<Duration>,
    /// For calls whose route has no timeout.
    pub request_timeout: Option<Duration>,
    pub routes: Vec<RouteSettings>,
}

/// The version of HTTP that Envoy speaks to the instances.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash)]
pub enum Protocol {
    /// The version that the downstream client uses towards Envoy.
    #[default]
    AsClient,
    Http1,
    Http2,
}

/// The settings for the calls that match a path.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash)]
pub struct RouteSettings {
    /// The path of the calls, or its beginning.
    pub path: String,
    pub is_exact: bool,
    pub timeout: Option<Duration>,
    /// The conditions for a retry. gRPC ignores those that only Envoy knows.
    pub retry_on: Vec<String>,
    pub retries: Option<u32>,
}

impl Settings {
    /// The settings of a service in a catalog.
    pub fn of(view: &View, service: &str) -> IfCached<Settings> {
        let entry = |kind: &str, name: &str| -> IfCached<Value> {
            let row = view.config_entry(&ConfigEntryKey::new(Tenant::DEFAULT, kind, name))?.value;
            Ok(row.and_then(|row| serde_json::from_str(&row.body).ok()).unwrap_or_default())
        };

        let defaults = entry("service-defaults", service)?;
        let global = entry("proxy-defaults", "global")?;
        let resolver = entry("service-resolver", service)?;
        let router = entry("service-router", service)?;

        let protocols = [&defaults["Protocol"], &global["Config"]["protocol"]];
        let routes = router["Routes"].as_array().into_iter().flatten();
        Ok(Settings {
            protocol: protocols.into_iter().find_map(protocol).unwrap_or_default(),
            connect_timeout: duration(&resolver["ConnectTimeout"]),
            request_timeout: duration(&resolver["RequestTimeout"]),
            routes: routes.filter_map(|it| route(it, service)).take(MAX_ROUTES).collect(),
        })
    }
}

fn protocol(value: &Value) -> Option<Protocol> {
    match value.as_str()?.to_ascii_lowercase().as_str() {
        "" => None,
        "http" => Some(Protocol::Http1),
        "http2" | "grpc" => Some(Protocol::Http2),
        _ => Some(Protocol::AsClient),
    }
}

/// Parses a duration in Go's syntax. Returns `None` if it is missing, invalid or not positive.
fn duration(value: &Value) -> Option<Duration> {
    let nanos = gocompat::duration::parse(value.as_str()?).ok()?;
    u64::try_from(nanos).ok().filter(|nanos| *nanos > 0).map(Duration::from_nanos)
}

/// Parses a route of a `service-router` entry.
///
/// Returns `None` if the route leads to another service or matches by more than the path. Its settings would otherwise
/// apply to calls for which they were not meant.
fn route(route: &Value, service: &str) -> Option<RouteSettings> {
    let matching = &route["Match"]["HTTP"];
    let destination = &route["Destination"];

    let unsupported_matchers = ["PathRegex", "CaseInsensitive", "Header", "QueryParam", "Methods"];
    let is_elsewhere = destination["Service"].as_str().is_some_and(|to| !Folded::same(to, service));
    if is_elsewhere || unsupported_matchers.into_iter().any(|field| !matching[field].is_null()) {
        return None;
    }

    let conditions = destination["RetryOn"].as_array().into_iter().flatten();
    let retries = destination["NumRetries"].as_u64().and_then(|it| u32::try_from(it).ok());
    let exact = matching["PathExact"].as_str();
    Some(RouteSettings {
        path: exact.or(matching["PathPrefix"].as_str()).unwrap_or_default().to_owned(),
        is_exact: exact.is_some(),
        timeout: duration(&destination["RequestTimeout"]),
        retry_on: conditions.filter_map(Value::as_str).map(str::to_owned).collect(),
        // gRPC rejects a listener with 0 retries.
        retries: retries.filter(|retries| *retries > 0),
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn only_routes_that_stay_with_the_service_and_match_by_path_are_used() {
        let path_of = |entry: Value| route(&entry, "web").map(|it| (it.path, it.is_exact));
        let matching = |http: Value| json!({ "Match": { "HTTP": http } });

        assert_eq!(path_of(json!({})), Some((String::new(), false)));
        assert_eq!(
            path_of(json!({ "Destination": { "Service": "Web" } })),
            Some((String::new(), false))
        );
        assert_eq!(path_of(matching(json!({ "PathPrefix": "/a." }))), Some(("/a.".into(), false)));
        assert_eq!(path_of(matching(json!({ "PathExact": "/a/b" }))), Some(("/a/b".into(), true)));
        assert_eq!(path_of(json!({ "Destination": { "Service": "db" } })), None);
        assert_eq!(path_of(matching(json!({ "PathPrefix": "/", "Methods": ["GET"] }))), None);
    }

    #[test]
    fn values_that_a_client_would_reject_count_as_not_set() {
        let entry = json!({ "Destination": { "RequestTimeout": "-1s", "NumRetries": 0 } });

        assert_eq!(route(&entry, "web"), Some(RouteSettings::default()));
    }
}
