//! Merges a request into the route that exists. Pure.
//!
//! What the request omits stays as it is, so that a deployment which names only the tag keeps the timeout of its route.

use super::parse;
use api::{ANY, RouteChange, RouteProtocol};
use catalog::names::Exposure;
use model::route::{InvalidRoute, Route, RouteName, SiteOptions};
use rutter_http::problem::Problem;
use std::str::FromStr;
use std::time::Duration;

/// What a route finds around its name.
#[derive(Default)]
pub(super) struct Surroundings {
    /// The exposure of whatever would serve the name without the route.
    pub site: Option<Exposure>,
    /// Whether the servers can store exceptions.
    pub keeps_names: bool,
}

/// The route after the request, apart from its password file and its page.
pub(super) fn merged(
    request: &RouteChange,
    name: &RouteName,
    before: Option<&Route>,
    surroundings: &Surroundings,
) -> Result<Route, Problem> {
    let mut route = Route::new(name.clone(), request.service.as_str().into());
    if let Some(site) = &surroundings.site {
        route.options.group = site.group.clone();
        route.options.is_https = site.is_https;
    }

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
    options.is_https = https(request).unwrap_or(options.is_https);
    options.is_sticky = request.sticky.unwrap_or(options.is_sticky);
    options.closes_connections = request.close_connections.unwrap_or(options.closes_connections);
    options.never_ejects = request.eject.map_or(options.never_ejects, |ejects| !ejects);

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
        (None, _) => {}
        (Some(RouteProtocol::Tcp), RouteName::Host(..)) => {
            return Err(Problem::Bad(format!(
                "{name} is a host, which carries HTTP; for TCP, route a port such as :5432"
            )));
        }
        (Some(protocol), _) => {
            options.is_http = name.port().is_some() && protocol != RouteProtocol::Tcp;
            options.is_grpc = protocol == RouteProtocol::Grpc;
        }
    }

    merge_site(&mut options.site, request)?;
    options.site.is_below_guard =
        name.parent().is_some() && surroundings.site.as_ref().is_some_and(|site| site.is_guarded);

    note_exceptions(&mut route, request, surroundings)?;
    validate(&route)?;
    Ok(route)
}

pub(super) fn validate(route: &Route) -> Result<(), Problem> {
    route.validate().map_err(|mistake| Problem::Bad(mistake.to_string()))
}

fn merge_site(site: &mut SiteOptions, request: &RouteChange) -> Result<(), Problem> {
    site.redirects_aliases = request.redirect_aliases.unwrap_or(site.redirects_aliases);
    site.has_hsts = request.hsts.unwrap_or(site.has_hsts);
    site.is_paused = request.paused.unwrap_or(site.is_paused);

    if let Some(given) = &request.aliases {
        site.aliases = given.iter().map(|alias| parse(alias.trim())).collect::<Result<_, _>>()?;
    }
    if let Some(given) = &request.allow_from {
        site.networks = given.iter().map(|network| parse(network)).collect::<Result<_, _>>()?;
    }
    Ok(())
}

/// What a request says about HTTPS. Whoever pastes a URL with `https://` means that too.
fn https(request: &RouteChange) -> Option<bool> {
    let scheme = request.route.trim().split_once("://").map(|(scheme, _)| scheme);

    request.https.or(scheme.is_some_and(|it| it.eq_ignore_ascii_case("https")).then_some(true))
}

/// Notes where the request departs from the route's site, so that a later change of the site leaves that alone.
fn note_exceptions(
    route: &mut Route,
    request: &RouteChange,
    surroundings: &Surroundings,
) -> Result<(), Problem> {
    let site = surroundings.site.clone().unwrap_or_default();
    let is_path = route.name.parent().is_some();
    let options = &mut route.options;

    if let Some(is_protected) = request.protected {
        options.exceptions.is_unprotected = !is_protected;
    }
    if is_path && request.group.is_some() {
        options.exceptions.has_own_group = options.group != site.group;
    }
    if is_path && let Some(is_https) = request.https {
        options.exceptions.has_own_https = is_https || site.is_https;
    }
    if surroundings.keeps_names || route.name.port().is_some() {
        return Ok(());
    }

    // A stricter value is safe without its mark, whereas readers would override a looser one.
    let is_looser =
        (site.is_https && !options.is_https) || (site.group.is_some() && options.group.is_none());
    if options.exceptions.is_unprotected || (is_path && is_looser) {
        return Err(super::needs_kept_names("a route that is less strict than its site"));
    }
    options.exceptions = Default::default();
    Ok(())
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
        let request = serde_json::from_value(request).unwrap();

        merged(&request, &name.parse().unwrap(), before, &Surroundings::default())
    }

    #[test]
    fn a_new_path_is_as_strict_as_its_site_unless_a_flag_says_otherwise() {
        let site =
            Some(Exposure { group: "internal".parse().ok(), is_https: true, is_guarded: false });
        let merge = |request: Value, keeps_names| {
            let surroundings = Surroundings { site: site.clone(), keeps_names };
            let request = serde_json::from_value(request).unwrap();

            merged(&request, &"a.example/x".parse().unwrap(), None, &surroundings)
        };

        for request in
            [json!({ "Service": "web" }), json!({ "Service": "web", "Group": "internal" })]
        {
            let route = merge(request, true).unwrap();
            assert_eq!(Some(Exposure::of(&route)), site);
            assert!(route.options.exceptions.is_empty());
        }

        for (field, value) in
            [("Group", json!("*")), ("HTTPS", json!(false)), ("Protected", json!(false))]
        {
            let request = json!({ "Service": "web", field: value });
            assert!(
                !merge(request.clone(), true).unwrap().options.exceptions.is_empty(),
                "{field}"
            );
            assert_matches!(merge(request, false), Err(Problem::Own { text, .. }) if text.contains("format 23"));
        }

        // Servers of 0.3 can store a stricter path, though not that it was asked for.
        let stricter =
            merge(json!({ "Service": "web", "HTTPS": true, "Group": "admins" }), false).unwrap();
        assert!(stricter.options.exceptions.is_empty());
    }

    #[test]
    fn a_url_with_https_turns_https_on() {
        for (request, expected) in [
            (json!({ "Service": "web", "Route": "HTTPS://a.example" }), true),
            (json!({ "Service": "web", "Route": "https://a.example", "HTTPS": false }), false),
            (json!({ "Service": "web", "Route": "http://a.example" }), false),
        ] {
            assert_eq!(merge(None, "a.example", request).unwrap().options.is_https, expected);
        }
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
