//! HTTP proxies, as `HTTPS_PROXY`, `HTTP_PROXY` and `NO_PROXY` select them.
//!
//! These variables have no standard. Their meaning here is that of Go's `net/http`, which operators know from Consul and
//! Alertmanager.

use super::connection::{explain, host_of, open_tcp};
use bytes::Bytes;
use http::header::{HOST, PROXY_AUTHORIZATION};
use http::{HeaderValue, Request, Uri};
use http_body_util::Empty;
use hyper::client::conn::http1;
use hyper_util::client::proxy::matcher::Matcher;
use hyper_util::rt::TokioIo;
use std::net::IpAddr;
use tokio::net::TcpStream;
use tokio::time::Instant;
use tokio_util::task::AbortOnDropHandle;
use url::{Position, Url};

/// A proxy that is reached by plain HTTP.
#[derive(Debug, Clone)]
pub struct Proxy {
    host: String,
    port: u16,
    /// The value of `Proxy-Authorization`.
    pub(super) authorization: Option<HeaderValue>,
}

/// A variable names a proxy that cannot be used. Its value is not shown, because it may contain a password.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0} must be like http://HOST:PORT or http://USER:PASSWORD@HOST:PORT")]
pub struct UnusableProxy(&'static str);

impl Proxy {
    /// The proxy that the environment selects for a URL; `None` if the URL is to be requested directly.
    pub fn for_url(url: &Url) -> Result<Option<Proxy>, UnusableProxy> {
        Proxy::select(url, |name| {
            let values = [std::env::var(name), std::env::var(name.to_lowercase())];
            values.into_iter().flatten().find(|value| !value.is_empty())
        })
    }

    fn select(
        url: &Url,
        variable: impl Fn(&str) -> Option<String>,
    ) -> Result<Option<Proxy>, UnusableProxy> {
        let name = if url.scheme() == "https" { "HTTPS_PROXY" } else { "HTTP_PROXY" };
        let Some(value) = variable(name) else { return Ok(None) };

        if is_exempt(url, &variable("NO_PROXY").unwrap_or_default()) {
            return Ok(None);
        }
        Proxy::parse(value.trim()).map(Some).ok_or(UnusableProxy(name))
    }

    pub(super) fn parse(value: &str) -> Option<Proxy> {
        let scheme = if value.contains("://") { "" } else { "http://" };
        // `Url` accepts a password with an unescaped `@` or `^`, as Go does, and escapes it for the matcher.
        let url = Url::parse(&format!("{scheme}{value}")).ok()?;
        if url.scheme() != "http" {
            return None;
        }

        let matcher = Matcher::builder().all(url.as_str()).build_strict().ok()?;
        let authorization = matcher.intercept(&origin(&url)?)?.basic_auth().cloned();

        Some(Proxy { host: host_of(&url)?, port: url.port_or_known_default()?, authorization })
    }

    /// Opens a connection for a request to a URL. For HTTPS that is a tunnel, so the proxy sees neither path nor body.
    pub(super) async fn open(&self, url: &Url, deadline: Instant) -> Result<TcpStream, String> {
        let name = format!("the proxy {} at port {}", self.host, self.port);
        let opened = open_tcp(&self.host, self.port, Some(deadline)).await;
        let stream = opened.map_err(|error| format!("{name}: {error}"))?;
        if url.scheme() != "https" {
            return Ok(stream);
        }

        self.tunnel(stream, url).await.map_err(|why| format!("{name}: {why}"))
    }

    /// hyper-util's `Tunnel` would hide the status of a refusal, which tells a proxy's rule from a server that is down.
    async fn tunnel(&self, stream: TcpStream, url: &Url) -> Result<TcpStream, String> {
        let host = url.host_str().unwrap_or_default();
        let target = format!("{host}:{}", url.port_or_known_default().unwrap_or_default());

        let mut request = Request::connect(&target).header(HOST, &target);
        if let Some(authorization) = &self.authorization {
            request = request.header(PROXY_AUTHORIZATION, authorization);
        }
        let request = request.body(Empty::<Bytes>::new()).map_err(|error| error.to_string())?;

        let opening =
            http1::Builder::new().title_case_headers(true).handshake(TokioIo::new(stream));
        let (mut sender, connection) = opening.await.map_err(|error| explain(&error))?;
        let _running = AbortOnDropHandle::new(tokio::spawn(connection.with_upgrades()));

        let response = sender.send_request(request).await.map_err(|error| explain(&error))?;
        if !response.status().is_success() {
            return Err(format!("it responds with {}", response.status()));
        }

        // No bytes of the server can be lost in hyper's buffer, because in TLS the client speaks first.
        let upgraded = hyper::upgrade::on(response).await.map_err(|error| explain(&error))?;
        let parts = upgraded.downcast::<TokioIo<TcpStream>>().expect("hyper was given this type");
        Ok(parts.io.into_inner())
    }
}

/// Whether a URL is on this machine, or matches an item of `NO_PROXY`.
fn is_exempt(url: &Url, no_proxy: &str) -> bool {
    let host = host_of(url).unwrap_or_default();
    if host == "localhost" || host.parse().is_ok_and(|address: IpAddr| address.is_loopback()) {
        return true;
    }

    // The matcher has curl's rules. Go also knows `HOST:PORT` and `*.DOMAIN`, and its `.DOMAIN` means only subdomains.
    let port = format!(":{}", url.port_or_known_default().unwrap_or_default());
    let only_subdomains = format!(".{host}");
    let items = no_proxy
        .split(',')
        .map(str::trim)
        .map(|item| item.strip_suffix(&port).unwrap_or(item).trim_matches(['[', ']']))
        .map(|item| if item.starts_with("*.") { &item[1..] } else { item })
        .filter(|item| !item.eq_ignore_ascii_case(&only_subdomains));

    let matcher = Matcher::builder().all("any").no(Vec::from_iter(items).join(",")).build_lossy();
    origin(url).is_some_and(|origin| matcher.intercept(&origin).is_none())
}

/// The scheme and host of a URL, which are all that the matcher compares.
fn origin(url: &Url) -> Option<Uri> {
    let host = &url[Position::BeforeHost..Position::AfterHost];

    Uri::try_from(format!("{}://{host}", url.scheme())).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_proxy_exempts_domains_addresses_and_networks() {
        for (url, no_proxy, expected) in [
            ("https://a.example", "", false),
            ("https://localhost", "", true),
            ("https://[::1]", "", true),
            ("https://10.0.0.1", "*", true),
            ("https://a.example", "b.example, A.example", true),
            ("https://x.a.example", "a.example", true),
            ("https://xa.example", "a.example", false),
            ("https://a.example", ".a.example", false),
            ("https://x.a.example", "*.a.example", true),
            ("https://a.example", "a.example:443", true),
            ("https://a.example", "a.example:80", false),
            ("https://10.0.0.1", "10.0.0.0/8", true),
            ("https://10.0.0.1", "0.0.1,10.0.0.2", false),
            ("https://[fd00::1]", "[fd00::1]:443", true),
        ] {
            assert_eq!(is_exempt(&url.parse().unwrap(), no_proxy), expected, "{url} {no_proxy}");
        }
    }

    #[test]
    fn a_password_is_sent_the_same_whether_or_not_it_is_escaped() {
        for value in ["ops:a@b^@proxy", "http://ops:a%40b%5E@proxy"] {
            assert_eq!(Proxy::parse(value).unwrap().authorization.unwrap(), "Basic b3BzOmFAYl4=");
        }
        assert_eq!(Proxy::parse("proxy").unwrap().authorization, None);
    }

    #[test]
    fn a_variable_applies_to_its_scheme_and_must_name_an_http_proxy() {
        for (url, value, expected) in [
            ("https://a.example", "proxy:3128", Ok(Some(3128))),
            ("https://a.example", "http://user:secret@proxy/", Ok(Some(80))),
            ("http://a.example", "proxy:3128", Ok(None)),
            ("https://a.example", "socks5://proxy:1080", Err(UnusableProxy("HTTPS_PROXY"))),
        ] {
            let variable = |name: &str| (name == "HTTPS_PROXY").then(|| value.to_owned());
            let selected = Proxy::select(&url.parse().unwrap(), variable);

            assert_eq!(selected.map(|proxy| proxy.map(|it| it.port)), expected, "{url} {value}");
        }
    }
}
