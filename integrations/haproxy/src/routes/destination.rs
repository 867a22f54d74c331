//! The value of a route in HAProxy's map. Pure.
//!
//! It has everything in which the routes of a pool differ, so one command changes the backend and the options together.
//! Its fields are separated by colons: `routes.r7:5fe2a1c09b44:91d0c2f7a3be:xx:90000:rutter_0c3f19a27d10`. The first
//! three are the backend, the selector and the route, by which traffic is counted. `render/options` reads the next three.
//! Two more follow if HAProxy answers for the site, as in `:phr:shop.example`; `render/serving` reads those.

use catalog::names::Serving;
use model::Folded;
use model::route::{PortName, Route, RouteName};
use sha1::{Digest, Sha1};
use std::time::Duration;

/// How the id of a selector begins if only one route may have it.
const EXCLUSIVE: &str = "own-";

/// The instances to which a route leads. Routes with the same selector share a backend.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Selector {
    pub service: Folded,
    /// `None` selects all instances.
    pub tag: Option<String>,
    pub target_port: Option<PortName>,
    /// The route, if it closes connections. HAProxy closes them by server, so no other route may have its backend.
    pub only: Option<RouteName>,
    /// An instance is ejected from a whole backend, so a route that forbids that needs another.
    pub never_ejects: bool,
}

/// What a route does with its requests, apart from choosing an instance.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Handling {
    pub stripped_segments: usize,
    pub timeout: Option<Duration>,
    /// The name of the cookie for sticky sessions.
    pub cookie: Option<String>,
    /// Without its page.
    pub serving: Serving,
}

impl Selector {
    pub fn of(route: &Route) -> Selector {
        Selector {
            service: route.service.fold(),
            tag: route.tag.as_ref().map(ToString::to_string),
            target_port: route.options.target_port.clone(),
            only: route.options.closes_connections.then(|| route.name.clone()),
            never_ejects: route.options.never_ejects,
        }
    }

    /// Its name in HAProxy's map, by which a later agent finds the backend again.
    pub fn id(&self) -> String {
        let parts = [
            Some(self.service.as_str().to_owned()),
            self.tag.clone(),
            self.target_port.as_ref().map(ToString::to_string),
            self.only.as_ref().map(ToString::to_string),
            self.never_ejects.then(|| "never ejects".to_owned()),
        ];
        let prefix = if self.only.is_some() { EXCLUSIVE } else { "" };

        format!("{prefix}{}", digest(&parts.map(Option::unwrap_or_default).join("\0")))
    }
}

impl Handling {
    /// The value for a route in this backend.
    pub fn value(&self, backend: &str, selector: &str, route: &str) -> String {
        if *self == Handling::default() {
            return format!("{backend}:{selector}:{route}");
        }

        // HAProxy has no loops, but a regular expression can take one segment for each mark.
        let marks = match self.stripped_segments {
            0 => "-".to_owned(),
            segments => "x".repeat(segments),
        };
        let millis = self.timeout.unwrap_or_default().as_millis();
        let cookie = self.cookie.as_deref().unwrap_or("-");

        format!(
            "{backend}:{selector}:{route}:{marks}:{millis}:{cookie}{}",
            serving_fields(&self.serving)
        )
    }
}

/// The letters for a pause, HSTS and a redirect, and then the host for the redirect.
fn serving_fields(serving: &Serving) -> String {
    if *serving == Serving::default() {
        return String::new();
    }

    let Serving { is_paused, has_hsts, redirect, .. } = serving;
    let letter = |is_set: bool, letter: char| if is_set { letter } else { '-' };
    format!(
        ":{}{}{}:{}",
        letter(*is_paused, 'p'),
        letter(*has_hsts, 'h'),
        letter(redirect.is_some(), 'r'),
        redirect.as_ref().map_or("-", |host| host.as_str()),
    )
}

/// How many segments a route removes from the path of a request.
pub fn stripped_segments(route: &Route) -> usize {
    match route.name.path() {
        Some(path) if route.options.strips_prefix => path.as_str().matches('/').count(),
        _ => 0,
    }
}

/// The name of a route's cookie. Two services on one host would overwrite each other's cookie if it had one name.
///
/// It is the same in every version and on every load balancer, or clients would lose their sessions.
pub fn cookie_name(route: &Route) -> String {
    let options = &route.options;
    let is_alone = options.closes_connections || route.name.port().is_some();

    let port = options.target_port.as_ref().map(|name| format!("{name}:")).unwrap_or_default();
    let text = format!(
        "{port}{} {} true {} {} {} {}",
        stripped_segments(route),
        options.timeout.unwrap_or_default().as_millis(),
        !route.carries_http(),
        options.closes_connections,
        if is_alone { route.name.to_string() } else { String::new() },
        route.service.fold().as_str(),
    );
    format!("rutter_{}", digest(&text))
}

/// The backend in a value of the map.
pub fn backend_of(value: &str) -> &str {
    value.split(':').next().unwrap_or(value)
}

/// The [`Selector::id`] in a value of the map; empty if it has none.
pub fn selector_of(value: &str) -> &str {
    value.split(':').nth(1).unwrap_or_default()
}

/// The name of a route in the values of the map.
pub fn route_id(name: &RouteName) -> String {
    digest(&name.to_string())
}

/// The [`route_id`] in a value of the map; empty if it has none.
pub fn route_of(value: &str) -> &str {
    value.split(':').nth(2).unwrap_or_default()
}

/// Whether no other route has the backend of this value.
pub fn is_exclusive(value: &str) -> bool {
    selector_of(value).starts_with(EXCLUSIVE)
}

pub(super) fn digest(text: &str) -> String {
    hex::encode(&Sha1::digest(text)[..6])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cookie_keeps_the_name_that_it_has_in_release_0_3() {
        let mut route = Route::new("shop.example".parse().unwrap(), "web".into());
        route.options.is_sticky = true;

        assert_eq!(cookie_name(&route), "rutter_6d58ecf56183");
    }
}
