//! Redirects, followed as by Go's client: at most ten. 307 and 308 repeat the request unchanged; 301, 302 and 303
//! change it to a GET without a body. Credentials are only sent to the original host and its subdomains.
//!
//! Redirects come from proxies, and from agents for a path that is not normalised.

use super::transport::Transport;
use http::{HeaderMap, Method, StatusCode, Uri};
use net::redirect;

/// The URL of a request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Target {
    /// The host, without a path prefix.
    pub transport: Transport,
    /// The path with prefix and query string.
    pub path: String,
    /// Whether the token and the password may be sent to this host.
    pub is_trusted: bool,
}

impl Target {
    /// The URL for error messages.
    pub fn url(&self) -> String {
        self.transport.url(&self.path)
    }

    /// Resolves a `Location` header relative to this target.
    fn resolve(&self, location: &str) -> Result<Target, String> {
        let location = location.split('#').next().unwrap_or_default();
        let here = self.path.split('?').next().unwrap_or_default();
        let path = match location.chars().next() {
            Some('/') if !location.starts_with("//") => location.to_owned(),
            Some('?') => format!("{here}{location}"),
            _ => match self.absolute(location) {
                Some(target) => return target,
                None => {
                    let directory = here.rfind('/').map_or("/", |slash| &here[..=slash]);
                    format!("{directory}{location}")
                }
            },
        };
        Ok(Target { path, ..self.clone() })
    }

    /// Resolves a `Location` that contains a host; `None` if it contains none.
    fn absolute(&self, location: &str) -> Option<Result<Target, String>> {
        let location = match location.starts_with("//") {
            true => format!("{}:{location}", self.transport.scheme()),
            false => location.to_owned(),
        };
        let (scheme, _) = location.split_once("://")?;
        if scheme.contains(['/', '?']) {
            return None;
        }
        let uri = match location.parse::<Uri>() {
            Ok(uri) if matches!(uri.scheme_str(), Some("http" | "https")) => uri,
            Ok(_) => {
                return Some(Err(format!(
                    "unsupported protocol scheme {}",
                    gocompat::quote(scheme)
                )));
            }
            Err(error) => {
                let location = gocompat::quote(&location);
                return Some(Err(format!("failed to parse Location header {location}: {error}")));
            }
        };
        let host = uri.authority().map_or("", |host| host.as_str());
        let host = host.rsplit_once('@').map_or(host, |(_, host)| host);
        let transport = Transport::parse(&format!("{}://{host}", uri.scheme_str()?), false)
            .map_err(|error| error.to_string());
        Some(transport.map(|transport| Target {
            is_trusted: self.is_trusted && is_same_host_or_subdomain(&transport, &self.transport),
            path: uri.path_and_query().map_or("/", |path| path.as_str()).to_owned(),
            transport,
        }))
    }
}

fn is_same_host_or_subdomain(to: &Transport, from: &Transport) -> bool {
    let (to, _) = to.host_and_port();
    let (from, _) = from.host_and_port();
    redirect::is_same_host_or_subdomain(to, from)
}

/// The request to send after a redirect: its target, its method, and whether the body is repeated. `None` if the
/// response is not a redirect.
pub fn next(
    from: &Target,
    method: &Method,
    status: StatusCode,
    headers: &HeaderMap,
) -> Result<Option<(Target, Method, bool)>, String> {
    let Some(location) = redirect::location(status, headers) else { return Ok(None) };
    let to = from.resolve(&location)?;

    let repeats = redirect::repeats_request(status);
    let method = match *method {
        Method::HEAD => Method::HEAD,
        _ if !repeats => Method::GET,
        _ => method.clone(),
    };
    Ok(Some((to, method, repeats)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use http::HeaderValue;
    use http::header::LOCATION;

    fn from() -> Target {
        let transport = Transport::parse("http://consul.example:8500", false).expect("an address");
        Target { transport, path: "/v1/kv/a//b?cas=1".to_owned(), is_trusted: true }
    }

    fn follow(method: Method, status: u16, location: &str) -> Option<(Target, Method, bool)> {
        let mut headers = HeaderMap::new();
        headers.insert(LOCATION, HeaderValue::from_str(location).expect("a header"));
        next(&from(), &method, StatusCode::from_u16(status).expect("a status"), &headers)
            .expect(location)
    }

    #[track_caller]
    fn check(location: &str, url: &str, is_trusted: bool) {
        let (to, _, _) = follow(Method::PUT, 307, location).expect("is followed");
        assert_eq!((to.url(), to.is_trusted), (url.to_owned(), is_trusted), "{location}");
    }

    #[test]
    fn a_location_is_relative_to_the_request_and_keeps_its_escapes() {
        let here = "http://consul.example:8500";
        check("/v1/kv/a%2F%2Fb?cas=1#x", &format!("{here}/v1/kv/a%2F%2Fb?cas=1"), true);
        check("?cas=2", &format!("{here}/v1/kv/a//b?cas=2"), true);
        check("c?u=http://x/", &format!("{here}/v1/kv/a//c?u=http://x/"), true);
        check("https://consul.example/x", "https://consul.example/x", true);
        check("//eu.consul.example/x", "http://eu.consul.example/x", true);
        check("http://other.example:1", "http://other.example:1/", false);
        check("http://badconsul.example/", "http://badconsul.example/", false);
        let refused = from().resolve("ftp://x/");
        assert_eq!(refused, Err("unsupported protocol scheme \"ftp\"".to_owned()));
    }

    #[test]
    fn only_307_and_308_repeat_a_write() {
        for (status, method, sent, with_body) in [
            (307, Method::PUT, Method::PUT, true),
            (308, Method::DELETE, Method::DELETE, true),
            (301, Method::PUT, Method::GET, false),
            (303, Method::DELETE, Method::GET, false),
            (302, Method::HEAD, Method::HEAD, false),
        ] {
            let (_, next, body) = follow(method, status, "/x").expect("is followed");
            assert_eq!((next, body), (sent, with_body), "{status}");
        }
        assert_eq!(follow(Method::PUT, 304, "/x"), None);
        let without = next(&from(), &Method::GET, StatusCode::FOUND, &HeaderMap::new());
        assert_eq!(without, Ok(None));
    }
}
