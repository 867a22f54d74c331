//! Reads a URL as a load balancer reads a request. Unlike the name of a route, it can have any port, path and query.

use model::route::{InvalidRoute, RouteName};
use std::str::FromStr;

/// What a load balancer looks at to choose a route.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Request {
    /// The host without a path, or the port.
    pub name: RouteName,
    /// The path as the client sends it; empty for a port.
    pub path: String,
}

impl FromStr for Request {
    type Err = InvalidRoute;

    fn from_str(given: &str) -> Result<Request, InvalidRoute> {
        let url = given.trim().split(['?', '#']).next().unwrap_or_default();
        if url.starts_with(':') {
            return Ok(Request { name: url.parse()?, path: String::new() });
        }

        let after_scheme = match url.split_once("://") {
            Some((scheme, _)) if !scheme.contains('/') => scheme.len() + "://".len(),
            _ => 0,
        };
        let path_begins = url[after_scheme..].find('/').map_or(url.len(), |at| after_scheme + at);
        let (origin, path) = url.split_at(path_begins);

        let without_port = match origin.rsplit_once(':') {
            Some((rest, port)) if port.parse::<u16>().is_ok() => rest,
            _ => origin,
        };
        Ok(Request { name: without_port.parse()?, path: path.to_owned() })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_url_has_a_host_and_any_path() {
        for (given, name, path) in [
            ("shop.example", "shop.example", ""),
            (
                "https://Shop.Example.:8443/api/a%40b;c?next=http://x#top",
                "shop.example",
                "/api/a%40b;c",
            ),
            ("shop.example//api/http://x", "shop.example", "//api/http://x"),
            (":5432", ":5432", ""),
        ] {
            let expected = Request { name: name.parse().unwrap(), path: path.to_owned() };

            assert_eq!(given.parse(), Ok(expected), "{given}");
        }
    }
}
