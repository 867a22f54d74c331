//! What the certificate of a service or a node states.
//!
//! | for | SPIFFE id after the trust domain | DNS names |
//! |---|---|---|
//! | a service | `/ns/default/dc/DC/svc/NAME` | none |
//! | a client agent | `/agent/client/dc/DC/id/NODE` | `client.DC.DOMAIN`, `localhost`, the requested ones |
//! | a server | `/agent/server/dc/DC` | `server.DC.DOMAIN`, `localhost`, the requested ones |
//!
//! Source: Consul, `agent/connect/uri_service.go`, `uri_agent.go` and `uri_server.go`.

use super::{AuthoritySetup, refused};
use crate::member_rows::is_member;
use crate::protocol::authority::Signing;
use catalog::View;
use model::{Folded, Tenant};
use pki::Terms;
use rutter_core::CertificateError;
use std::net::{IpAddr, Ipv4Addr};

/// The longest name of a service or a node, and the longest DNS name, in bytes.
const MAX_NAME: usize = 256;

/// The most DNS names and addresses that a node can request, together.
const MAX_NAMES: usize = 128;

/// The most characters of a common name (RFC 5280, appendix A.1).
const MAX_COMMON_NAME: usize = 64;

/// Who requests a certificate.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Requester {
    /// This server's own process.
    Server,
    /// Another process, over the network.
    Agent,
}

/// Rejects a name that cannot be part of a SPIFFE id.
pub(super) fn check_name(what: &str, name: &str) -> Result<(), CertificateError> {
    match name {
        _ if name.is_empty() || name.len() > MAX_NAME => {
            Err(refused(format!("the name of a {what} has 1 to {MAX_NAME} bytes")))
        }
        "*" | "." | ".." => Err(refused(format!("{name:?} is not the name of a {what}"))),
        _ => Ok(()),
    }
}

/// Removes the requested addresses and DNS names by which clients of HTTPS would take the agent for another member.
pub(crate) fn remove_foreign_names(view: &View, from: IpAddr, signing: &mut Signing) {
    let is_other = |name: &str| !Folded::same(name, &signing.node) && is_member(view, &name.into());
    let is_foreign = |address: IpAddr| {
        if address.is_loopback() || address == from {
            return false;
        }
        let nodes = view.nodes(Tenant::DEFAULT).map(|all| all.value).unwrap_or_default();
        nodes.iter().any(|row| row.address.parse() == Ok(address) && is_other(row.name.as_str()))
    };

    signing.addresses.retain(|text| !text.parse().is_ok_and(is_foreign));
    signing.dns_names.retain(|name| {
        let name = name.to_ascii_lowercase();
        !is_other(name.split_once(".node.").map_or(&name, |(node, _)| node))
    });
}

/// The names in a certificate; the caller adds the serial number and the times.
pub(super) fn names(
    signing: &Signing,
    requester: Requester,
    setup: &AuthoritySetup,
    trust_domain: &str,
) -> Result<Terms, CertificateError> {
    let datacenter = &setup.datacenter;
    let domain = setup.domain.trim_matches('.');
    let uri = |path: String| Some(format!("spiffe://{trust_domain}/{path}"));

    if !signing.service.is_empty() {
        check_name("service", &signing.service)?;
        let service = segment(&signing.service);
        // Without a DNS name, OpenSSL treats the common name as a host name. With a space in it, it matches no host.
        let common_name = format!("Service {service}").chars().take(MAX_COMMON_NAME).collect();
        let uri = uri(format!("ns/default/dc/{datacenter}/svc/{service}"));
        return Ok(Terms { common_name, uri, ..Terms::default() });
    }

    check_name("node", &signing.node)?;
    if signing.dns_names.len() + signing.addresses.len() > MAX_NAMES {
        return Err(refused(format!(
            "a certificate has at most {MAX_NAMES} additional names and addresses"
        )));
    }

    let (role, path) = match requester {
        Requester::Server => ("server", format!("agent/server/dc/{datacenter}")),
        Requester::Agent => {
            ("client", format!("agent/client/dc/{datacenter}/id/{}", segment(&signing.node)))
        }
    };
    let common_name = format!("{role}.{datacenter}.{domain}");

    let mut dns_names = vec![common_name.clone(), "localhost".to_owned()];
    for name in &signing.dns_names {
        check_name("host", name)?;
        if requester == Requester::Agent && passes_for_server(name, domain) {
            return Err(refused(format!(
                "a client agent cannot have the name {name:?}, which could be that of a server"
            )));
        }
        if !dns_names.contains(name) {
            dns_names.push(name.clone());
        }
    }

    let mut addresses = vec![IpAddr::from(Ipv4Addr::LOCALHOST)];
    for text in &signing.addresses {
        let address =
            text.parse().map_err(|_| refused(format!("{text:?} is not an IP address")))?;
        if !addresses.contains(&address) {
            addresses.push(address);
        }
    }

    Ok(Terms { common_name, dns_names, addresses, uri: uri(path), ..Terms::default() })
}

/// Whether a name begins with `server.`, or matches `server.DC.DOMAIN` or `NODE.server.DC.DOMAIN` of any datacenter.
fn passes_for_server(name: &str, domain: &str) -> bool {
    let name = name.trim_matches('.').to_ascii_lowercase();
    let inside = name.strip_suffix(&format!(".{}", domain.to_ascii_lowercase()));

    name.starts_with("server.")
        || inside.is_some_and(|it| it.contains('*') || it.split('.').rev().nth(1) == Some("server"))
}

/// Percent-encodes a name, so that it forms a single segment of a URI's path.
fn segment(name: &str) -> String {
    let escaped = |byte: u8| {
        let is_unreserved = byte.is_ascii_alphanumeric() || b"-._~".contains(&byte);
        if is_unreserved { char::from(byte).to_string() } else { format!("%{byte:02X}") }
    };

    name.bytes().map(escaped).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn terms(service: &str, name: &str, requester: Requester) -> Result<Terms, CertificateError> {
        let setup = AuthoritySetup {
            datacenter: "dc1".into(),
            domain: "consul.".into(),
            ..Default::default()
        };
        let service = service.into();
        let node = "n 1".into();
        let dns_names = vec![name.into()];
        names(
            &Signing { service, node, dns_names, ..Signing::default() },
            requester,
            &setup,
            "t.consul",
        )
    }

    #[test]
    fn only_a_server_gets_a_name_of_a_server() {
        for name in [
            "server.dc1.consul",
            "SERVER.dc2.consul.",
            "a.server.dc1.consul",
            "*.dc1.consul",
            "s*.dc1.Consul",
            "server.org",
        ] {
            assert!(terms("", name, Requester::Agent).is_err(), "{name}");
            assert!(terms("", name, Requester::Server).is_ok(), "{name}");
        }
        let client = terms("", "*.example.com", Requester::Agent).unwrap();
        assert_eq!(client.dns_names, ["client.dc1.consul", "localhost", "*.example.com"]);
        assert_eq!(client.uri.unwrap(), "spiffe://t.consul/agent/client/dc/dc1/id/n%201");
        let server = terms("", "localhost", Requester::Server).unwrap();
        assert_eq!(server.dns_names, ["server.dc1.consul", "localhost"]);
    }

    #[test]
    fn a_service_has_no_name_of_a_host_and_stays_in_its_segment() {
        let service = terms("server.dc1.consul/../x", "localhost", Requester::Server).unwrap();
        assert!(service.dns_names.is_empty() && service.addresses.is_empty());
        assert!(service.common_name.contains(' '));
        assert_eq!(
            service.uri.unwrap(),
            "spiffe://t.consul/ns/default/dc/dc1/svc/server.dc1.consul%2F..%2Fx"
        );
    }
}
