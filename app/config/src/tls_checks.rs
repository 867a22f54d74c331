//! Checks the TLS settings against the rest of the configuration, such as the role and the ports.

use crate::config::Config;
use crate::tls::{Port, TlsConfig};

/// Checks what depends on other keys, and turns off the ports for which there will be no certificate.
pub(super) fn complete(config: &mut Config, warnings: &mut Vec<String>) -> Vec<String> {
    let TlsConfig { https, dns, nodes, verifies_outgoing, dialects, auto, .. } = &config.tls;
    let is_secured = config.secured.has(crate::steps::Step::Certificates);
    let [https_has_one, dns_has_one, nodes_have_one] =
        [https, dns, nodes].map(|it| config.has_certificate(it));
    let trusts = |port: &Port| port.has_authorities() || auto.requests || auto.allows || is_secured;
    let [https_verifies, dns_verifies, nodes_verify] =
        [https, dns, nodes].map(|it| it.verifies_incoming && config.has_certificate(it));
    let has_acls = config.access.acl != catalog::Acl::Off;
    let has_keyring =
        config.data.as_ref().is_some_and(|data| data.join(crate::KEYRING_FILE).exists());
    let ports = &mut config.ports;
    let is_server = config.server;

    let faults = [
        (
            auto.requests && is_server,
            "auto_encrypt.tls is for client agents; a server has auto_encrypt.allow_tls",
        ),
        (
            auto.allows && !is_server,
            "auto_encrypt.allow_tls is for servers; a client agent has auto_encrypt.tls",
        ),
        (auto.allows && !nodes_have_one, "auto_encrypt.allow_tls needs cert_file and key_file"),
        (
            auto.allows && has_acls && config.members.key.is_none() && !has_keyring,
            "auto_encrypt.allow_tls with ACLs needs encrypt: agents prove with that key that they may have a certificate",
        ),
        (
            *verifies_outgoing && !nodes.has_authorities() && !is_secured,
            "verify_outgoing, verify_server_hostname and auto_encrypt.tls need ca_file or ca_path; if this node has \
             lost the data directory that `rutter init` or `rutter join` made, join it again with a new invitation",
        ),
        (
            nodes.verifies_incoming && !nodes_have_one,
            "verify_incoming needs cert_file and key_file",
        ),
        (
            nodes_verify && !trusts(nodes)
                || ports.https.is_some() && https_verifies && !trusts(https)
                || ports.dns_tls.is_some() && dns_verifies && !trusts(dns),
            "verify_incoming needs ca_file or ca_path",
        ),
        (
            !https_has_one
                && (https.verifies_incoming && !nodes.verifies_incoming
                    || ports.https.is_some() && ports.http.is_none()),
            "HTTPS needs cert_file and key_file",
        ),
        (!dialects.is_empty() && !https_has_one, "tls.dialects needs cert_file and key_file"),
        (ports.dns_tls.is_some() && !dns_has_one, "ports.dns_tls needs cert_file and key_file"),
    ];

    // The test server of Consul's Go programs always configures the port.
    if !https_has_one && ports.https.take().is_some_and(|port| port != 0) {
        warnings.push(
            "ports.https has no effect without cert_file and key_file: nothing listens there"
                .to_owned(),
        );
    }

    faults.into_iter().filter(|(is_so, _)| *is_so).map(|(_, why)| why.to_owned()).collect()
}
