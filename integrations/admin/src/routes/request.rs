//! Merges a request into the route that exists. Pure.
//!
//! What the request omits stays as it is, so that a deployment which names only the tag keeps the timeout of its route.

use super::parse;
use api::{ANY, PortProtocol, RouteChange};
use model::route::{InvalidRoute, Route, RouteName};
use rutter_http::problem::Problem;
use std::str::FromStr;
use std::time::Duration;

/// The route after the request.
pub(super) fn merged(
    request: &RouteChange,
    name: &RouteName,
    before: Option<&Route>,
) -> Result<Route, Problem> {
    let mut route = Route::new(name.clone(), request.service.as_str().into());
    if let Some(before) = before {
        route.options = before.options.clone();

        // A tag and the name of a port mean something only within their service.
        if before.service.fold() == route.service.fold() {
            route.service = before.service.clone();
            route.tag = before.tag.clone();
        } else {
            route.options.target_port = None;
        }
    }

    let options = &mut route.options;
    options.strips_prefix = request.strip_prefix.unwrap_or(options.strips_prefix);
    options.is_https = request.https.unwrap_or(options.is_https);
    options.is_sticky = request.sticky.unwrap_or(options.is_sticky);
    options.closes_connections = request.close_connections.unwrap_or(options.closes_connections);

    if let Some(given) = &request.tag {
        route.tag = unless_any("tag", given)?;
    }
    if let Some(given) = &request.target_port {
        options.target_port = unless_any("name of the port", given)?;
    }
    if let Some(given) = &request.group {
        options.group = unless_any("group", given)?;
    }
    if let Some(given) = &request.timeout {
        options.timeout = timeout(given)?;
    }

    match (request.protocol, name) {
        (Some(protocol), RouteName::Port(_)) => options.is_http = protocol == PortProtocol::Http,
        (Some(PortProtocol::Tcp), RouteName::Host(..)) => {
            return Err(Problem::Bad(format!(
                "{name} is a host, which carries HTTP; for TCP, route a port such as :5432"
            )));
        }
        (Some(PortProtocol::Http), RouteName::Host(..)) | (None, _) => {}
    }

    route.validate().map_err(|mistake| Problem::Bad(mistake.to_string()))?;
    Ok(route)
}

fn unless_any<T: FromStr<Err = InvalidRoute>>(
    what: &str,
    given: &str,
) -> Result<Option<T>, Problem> {
    match given {
        ANY => Ok(None),
        // An unset variable in `-tag=$COLOUR` must not send customers to all versions.
        "" => Err(Problem::Bad(format!("the {what} is empty; to remove it, write '{ANY}'"))),
        _ => parse(given).map(Some),
    }
}

fn timeout(given: &str) -> Result<Option<Duration>, Problem> {
    match gocompat::duration::parse(given) {
        Ok(nanos) if nanos >= 0 => Ok(model::Nanos(nanos).positive()),
        _ => Err(Problem::Bad(format!(
            "the timeout {given:?} is not a duration such as 30s or 5m; 0 removes the timeout"
        ))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{Value, json};
    use std::assert_matches;

    fn merge(before: Option<&Route>, name: &str, request: Value) -> Result<Route, Problem> {
        merged(&serde_json::from_value(request).unwrap(), &name.parse().unwrap(), before)
    }

    fn with_all_options() -> Route {
        let request = json!({
            "Service": "web", "Tag": "blue", "StripPrefix": true, "Timeout": "90s", "Sticky": true, "Group": "inner",
            "CloseConnections": true,
        });
        merge(None, "a.example/x", request).unwrap()
    }

    #[test]
    fn a_switch_keeps_all_options_and_another_service_loses_only_the_tag() {
        let before = with_all_options();
        let after = |request| merge(Some(&before), "a.example/x", request).unwrap();

        assert_eq!(after(json!({ "Service": "WEB" })), before);
        assert_eq!(
            after(json!({ "Service": "web", "Tag": "Green" })),
            Route { tag: "green".parse().ok(), ..before.clone() }
        );
        assert_eq!(
            after(json!({ "Service": "api" })),
            Route { service: "api".into(), tag: None, ..before.clone() }
        );
    }

    #[test]
    fn each_option_has_a_way_back() {
        let before = with_all_options();
        let request = json!({
            "Service": "web", "Tag": "*", "StripPrefix": false, "Timeout": "0", "Sticky": false, "Group": "*",
            "CloseConnections": false,
        });

        let after = merge(Some(&before), "a.example/x", request).unwrap();
        assert_eq!(after, Route::new(before.name, before.service));
    }

    #[test]
    fn a_mistake_is_named() {
        let cases = [
            ("Tag", json!(""), "to remove it"),
            ("Tag", json!("a b"), "contains ' '"),
            ("Group", json!("a,b"), "contains ','"),
            ("Timeout", json!("30"), "not a duration"),
            ("Timeout", json!("-1s"), "not a duration"),
            ("Timeout", json!("1us"), "whole milliseconds"),
            ("Timeout", json!("577h"), "to 576h"),
            ("StripPrefix", json!(true), "no path"),
            ("Protocol", json!("tcp"), "route a port"),
        ];

        for (field, value, expected) in cases {
            let result = merge(None, "a.example", json!({ "Service": "web", field: value }));
            assert_matches!(&result, Err(Problem::Bad(it)) if it.contains(expected));
        }
    }
}
