//! The servers of a client, which redirects may lead to.
//!
//! Servers redirect to each other with the names that they have for themselves, which may differ from the configured
//! ones: an address instead of a name, or a name instead of an address. So names are resolved before they are compared.

use std::net::IpAddr;
use std::sync::Arc;
use tokio::net::lookup_host;
use url::{Host, Url};

#[derive(Clone)]
pub struct Servers(Arc<[Url]>);

impl Servers {
    pub fn new(servers: &[Url]) -> Servers {
        Servers(servers.into())
    }

    /// Returns the URL to request for a redirect; `None` if it leads to a server that is not configured.
    pub async fn find(&self, mut to: Url) -> Option<Url> {
        let port = to.port_or_known_default()?;
        let is_near = |server: &&Url| {
            server.scheme() == to.scheme() && server.port_or_known_default() == Some(port)
        };
        let near: Vec<&Url> = self.0.iter().filter(is_near).collect();
        if near.iter().any(|server| server.host() == to.host()) {
            return Some(to);
        }
        let Some(address) = address(&to) else {
            let found = resolve(to.host_str()?, port).await;
            // The configured address is used, because the name may resolve to another one next time.
            let same =
                near.into_iter().filter_map(address).find(|server| found.contains(server))?;
            to.set_ip_host(same).ok()?;
            return Some(to);
        };
        for server in near {
            if let Some(Host::Domain(name)) = server.host()
                && resolve(name, port).await.contains(&address)
            {
                return Some(to);
            }
        }
        None
    }
}

/// The address in a URL, unless it has a name.
fn address(url: &Url) -> Option<IpAddr> {
    match url.host()? {
        Host::Ipv4(address) => Some(address.into()),
        Host::Ipv6(address) => Some(address.into()),
        Host::Domain(_) => None,
    }
}

async fn resolve(name: &str, port: u16) -> Vec<IpAddr> {
    match lookup_host((name, port)).await {
        Ok(found) => found.map(|address| address.ip()).collect(),
        Err(_) => Vec::new(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_redirect_is_followed_to_configured_servers_only() {
        let urls = ["http://127.0.0.1:8080", "https://[::1]/base", "http://localhost:81"];
        let servers = urls.map(|url| Url::parse(url).expect(url));
        let servers = Servers::new(&servers);
        for (to, expected) in [
            ("http://127.0.0.1:8080/v2/events", Some("http://127.0.0.1:8080/v2/events")),
            ("http://LOCALHOST:8080/v2/events?a=b", Some("http://127.0.0.1:8080/v2/events?a=b")),
            ("http://127.0.0.1:81/", Some("http://127.0.0.1:81/")),
            ("https://[::1]:443/x", Some("https://[::1]/x")),
            ("https://127.0.0.1:8080/", None),
            ("http://127.0.0.1:8081/", None),
            ("http://127.0.0.2:8080/", None),
            ("http://127.0.0.2:81/", None),
            ("ftp://127.0.0.1:8080/", None),
            ("file:///etc/passwd", None),
        ] {
            let found = servers.find(Url::parse(to).expect(to)).await;
            assert_eq!(found.as_ref().map(Url::as_str), expected, "{to}");
        }
    }
}
