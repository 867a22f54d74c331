//! HTTP proxies, as `HTTPS_PROXY`, `HTTP_PROXY` and `NO_PROXY` select them.
//!
//! These variables have no standard. Their meaning here is that of Go's `net/http`, which operators know from Consul and
//! Alertmanager.

use super::connection::{host_of, open_tcp};
use crate::network::Network;
use crate::secret::header_value;
use base64::prelude::{BASE64_STANDARD, Engine};
use http::{HeaderValue, StatusCode};
use percent_encoding::percent_decode_str;
use std::io;
use std::net::IpAddr;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::Instant;
use url::Url;

/// The most bytes of the head of a response to `CONNECT`.
const MAX_HEAD: usize = 16 << 10;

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

    fn parse(value: &str) -> Option<Proxy> {
        let scheme = if value.contains("://") { "" } else { "http://" };
        let url = Url::parse(&format!("{scheme}{value}")).ok()?;
        if url.scheme() != "http" {
            return None;
        }

        let mut authorization = None;
        if !url.username().is_empty() {
            let escaped = format!("{}:{}", url.username(), url.password().unwrap_or_default());
            let encoded = BASE64_STANDARD.encode(Vec::from_iter(percent_decode_str(&escaped)));
            authorization = header_value(&format!("Basic {encoded}")).ok();
        }

        Some(Proxy { host: host_of(&url)?, port: url.port_or_known_default()?, authorization })
    }

    /// Opens a connection for a request to a URL. For HTTPS that is a tunnel, so the proxy sees neither path nor body.
    pub(super) async fn open(&self, url: &Url, deadline: Instant) -> Result<TcpStream, String> {
        let name = format!("the proxy {} at port {}", self.host, self.port);
        let opened = open_tcp(&self.host, self.port, Some(deadline)).await;
        let mut stream = opened.map_err(|error| format!("{name}: {error}"))?;
        if url.scheme() != "https" {
            return Ok(stream);
        }

        match self.request_tunnel(&mut stream, url).await {
            Ok(status) if status.is_success() => Ok(stream),
            Ok(status) => Err(format!("{name} responds with {status}")),
            Err(error) => Err(format!("{name}: {error}")),
        }
    }

    async fn request_tunnel(&self, stream: &mut TcpStream, url: &Url) -> io::Result<StatusCode> {
        let host = url.host_str().unwrap_or_default();
        let port = url.port_or_known_default().unwrap_or_default();

        let mut request = format!("CONNECT {host}:{port} HTTP/1.1\r\nHost: {host}:{port}\r\n");
        if let Some(Ok(value)) = self.authorization.as_ref().map(HeaderValue::to_str) {
            request += &format!("Proxy-Authorization: {value}\r\n");
        }
        request += "\r\n";
        stream.write_all(request.as_bytes()).await?;

        // Single bytes are read, because whatever follows the head belongs to the tunnel.
        let mut head = Vec::new();
        while !head.ends_with(b"\r\n\r\n") {
            if head.len() == MAX_HEAD {
                return Err(io::Error::other("its response is too large"));
            }
            head.push(stream.read_u8().await?);
        }

        let status = head.split(u8::is_ascii_whitespace).nth(1).unwrap_or_default();
        StatusCode::from_bytes(status).map_err(|_| io::Error::other("its response is not HTTP"))
    }
}

/// Whether a URL is on this machine, or matches an item of `NO_PROXY`.
fn is_exempt(url: &Url, no_proxy: &str) -> bool {
    let host = host_of(url).unwrap_or_default();
    let address = host.parse::<IpAddr>().ok();
    if host == "localhost" || address.is_some_and(|address| address.is_loopback()) {
        return true;
    }

    let port = format!(":{}", url.port_or_known_default().unwrap_or_default());
    no_proxy.to_lowercase().split(',').map(str::trim).any(|item| {
        let item = item.strip_suffix(&port).unwrap_or(item);

        match address {
            _ if item == "*" => true,
            Some(address) => matches_address(item, address),
            None => matches_name(item, &host),
        }
    })
}

fn matches_address(item: &str, address: IpAddr) -> bool {
    item.trim_matches(['[', ']']).parse() == Ok(address)
        || item.parse::<Network>().is_ok_and(|network| network.contains(address))
}

/// A domain includes its subdomains. With a leading dot it means only these.
fn matches_name(item: &str, host: &str) -> bool {
    let domain = item.trim_start_matches(['*', '.']);

    item == host || !domain.is_empty() && host.ends_with(&format!(".{domain}"))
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
