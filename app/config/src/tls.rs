//! The blocks `tls` and `auto_encrypt`, and the older keys such as `ca_file`. No file is read here.
//!
//! Source: Consul, "TLS configuration reference" and "Encryption parameters".

use crate::values::{Setting, Values, is_off_or_empty};
use std::net::IpAddr;
use std::path::PathBuf;

/// TLS, as configured.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct TlsConfig {
    /// For `ports.https`, and the ports of the dialects.
    pub https: Port,
    /// For `ports.dns_tls`.
    pub dns: Port,
    /// For the servers' port and the streams of gossip.
    pub nodes: Port,
    /// Whether connections to other nodes use TLS.
    pub verifies_outgoing: bool,
    /// Whether a server must have the name of the servers in its certificate.
    pub verifies_server_name: bool,
    /// The dialects whose own ports have TLS.
    pub dialects: Vec<String>,
    /// Certificates from the cluster's authority.
    pub auto: AutoEncrypt,
    /// If checks use the files of `nodes`: the name that they expect at an IP address, which may be empty.
    pub name_for_checks: Option<String>,
}

/// The settings of one kind of port.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Port {
    /// The files of the certificate and of its key.
    pub identity: Option<(PathBuf, PathBuf)>,
    /// A file with authorities.
    pub ca_file: Option<PathBuf>,
    /// A directory of such files; unused if there is `ca_file`.
    pub ca_path: Option<PathBuf>,
    /// Whether clients must have a certificate.
    pub verifies_incoming: bool,
    /// Whether TLS 1.2 is refused.
    pub requires_1_3: bool,
    /// The suites for TLS 1.2; all if empty.
    pub suites: Vec<String>,
}

/// The block `auto_encrypt`.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct AutoEncrypt {
    /// `tls`: this client agent requests its certificate.
    pub requests: bool,
    /// `allow_tls`: this server signs such requests.
    pub allows: bool,
    /// Further names for the certificate.
    pub dns_names: Vec<String>,
    /// Further addresses for the certificate.
    pub addresses: Vec<IpAddr>,
}

impl Port {
    /// Whether it names authorities.
    pub fn has_authorities(&self) -> bool {
        self.ca_file.is_some() || self.ca_path.is_some()
    }
}

/// Resolves the keys. Returns the errors, and adds the warnings.
pub(super) fn resolve(keys: &[Setting], warnings: &mut Vec<String>) -> (TlsConfig, Vec<String>) {
    let mut values = Values::new(keys);
    let [https, dns, nodes] =
        ["https", "dns", "internal_rpc"].map(|block| port(&mut values, block, warnings));
    let mut truth = |name| values.truth(&key(&values, "internal_rpc", name)).unwrap_or(false);
    let verifies_server_name = truth("verify_server_hostname");
    let verifies_outgoing = truth("verify_outgoing");
    let auto = AutoEncrypt {
        requests: values.truth("auto_encrypt.tls").unwrap_or(false),
        allows: values.truth("auto_encrypt.allow_tls").unwrap_or(false),
        ..AutoEncrypt::default()
    };

    // The names also count after `operator secure`. A node that requests no certificate starts despite errors in them.
    let earlier_diagnostics = values.diagnostics.len();
    let auto = with_names(auto, &mut values);
    if !auto.requests {
        values.tolerate_from(earlier_diagnostics);
    }

    let mut known: Vec<_> = integration::all().iter().filter_map(|it| it.tls_name).collect();
    known.sort_unstable();
    let dialects = values.appended_texts("tls.dialects");
    for name in dialects.iter().filter(|name| !known.contains(&name.as_str())) {
        let why = format!("has {name:?}, which is none of {}", known.join(", "));
        values.report("tls.dialects", &why);
    }
    for unused in
        keys.iter().filter(|it| it.key.starts_with("tls.grpc.") && !is_off_or_empty(&it.tree))
    {
        warnings.push(format!(
            "{}: {} has no effect: xDS has the settings of tls.https",
            unused.place, unused.key
        ));
    }

    // A request for a certificate must reach a real server.
    let verifies_outgoing = verifies_outgoing || verifies_server_name || auto.requests;
    let config = TlsConfig {
        https,
        dns,
        nodes,
        verifies_outgoing,
        verifies_server_name,
        dialects,
        auto,
        name_for_checks: None,
    };

    warnings.append(&mut values.warnings);
    let mut seen = std::collections::BTreeSet::new();
    values.diagnostics.retain(|diagnostic| seen.insert(diagnostic.clone()));
    (config, values.diagnostics)
}

/// The key that sets something for a block: its own, or that of the defaults.
fn key(values: &Values<'_>, block: &str, name: &str) -> String {
    let own = format!("tls.{block}.{name}");
    if values.find(&own).is_some() { own } else { format!("tls.defaults.{name}") }
}

fn port(values: &mut Values<'_>, block: &str, warnings: &mut Vec<String>) -> Port {
    let [cert, private, ca_file, ca_path, incoming, version, suites] = [
        "cert_file",
        "key_file",
        "ca_file",
        "ca_path",
        "verify_incoming",
        "tls_min_version",
        "tls_cipher_suites",
    ]
    .map(|name| key(values, block, name));

    let mut file = |key: &str| values.text(key).map(PathBuf::from);
    let identity = (file(&cert), file(&private));
    let ca_file = file(&ca_file);
    let ca_path = file(&ca_path);
    match identity {
        (Some(_), None) => values.report(&cert, "needs key_file"),
        (None, Some(_)) => values.report(&private, "needs cert_file"),
        _ => {}
    }
    let verifies_incoming = values.truth(&incoming).unwrap_or(false);
    let mut port = Port {
        identity: identity.0.zip(identity.1),
        ca_file,
        ca_path,
        verifies_incoming,
        ..Port::default()
    };

    let is_used = port != Port::default();
    let versions = "TLSv1_2, TLSv1_3 or TLS_AUTO";
    port.requires_1_3 =
        values.read(&version, versions, |text| match text.to_ascii_lowercase().as_str() {
            "tlsv1_3" | "tls13" => Some(true),
            "tlsv1_2" | "tls12" | "tls_auto" | "tlsv1_1" | "tls11" | "tlsv1_0" | "tls10" => {
                Some(false)
            }
            _ => None,
        }) == Some(true);

    // Consul has more suites, so a file that lists only those still starts while this port has no TLS.
    let diagnostics = values.diagnostics.len();
    let listed = values.texts(&suites).join(",");
    let listed =
        listed.split(',').map(str::trim).filter(|name| !name.is_empty()).map(str::to_owned);
    let (known, unknown): (Vec<_>, Vec<_>) = listed.partition(|name| net::tls::has_suite(name));
    if known.is_empty() && !unknown.is_empty() {
        values.report(
            &suites,
            "has no suite of this program, which has those with ECDHE and GCM or CHACHA20",
        );
    } else if is_used && !unknown.is_empty() {
        warnings.push(format!("{suites}: this program does not have {}", unknown.join(", ")));
    }
    if !is_used {
        values.tolerate_from(diagnostics);
    }
    Port { suites: known, ..port }
}

fn with_names(auto: AutoEncrypt, values: &mut Values<'_>) -> AutoEncrypt {
    let addresses = values.appended_texts("auto_encrypt.ip_san");
    let addresses: Result<Vec<_>, _> = addresses.iter().map(|text| text.parse()).collect();
    let addresses = addresses.unwrap_or_else(|_| {
        values.report("auto_encrypt.ip_san", "must be a list of IP addresses");
        Vec::new()
    });

    let dns_names = values.appended_texts("auto_encrypt.dns_san");
    AutoEncrypt { dns_names, addresses, ..auto }
}

#[cfg(test)]
mod tests {
    use super::super::Inputs;
    use super::*;

    const OWN: &str = "cert_file = \"c\"\nkey_file = \"k\"\n";

    fn load(text: &str) -> Result<(TlsConfig, Vec<String>), String> {
        integration::install(bundle::ALL);
        let loaded =
            Inputs { fragments: vec![text.to_owned()], dev: true, ..Inputs::default() }.load();
        loaded.map(|it| (it.config.tls, it.warnings)).map_err(|error| error.to_string())
    }

    #[test]
    fn a_block_overrides_the_defaults_and_those_the_older_keys() {
        let text = "ca_file = \"old\"\nverify_incoming = true\nverify_incoming_https = false\n\
            tls { defaults { ca_file = \"new\" verify_server_hostname = true } dns { tls_min_version = \"TLSv1_3\" } }";
        let (config, _) = load(&format!("{OWN}{text}")).unwrap();
        assert_eq!(config.nodes.ca_file, Some("new".into()));
        let ports = [&config.https, &config.dns, &config.nodes];
        assert_eq!(
            ports.map(|it| (it.verifies_incoming, it.requires_1_3)),
            [(false, false), (true, true), (true, false)]
        );
        assert!(config.verifies_outgoing);
    }

    #[test]
    fn settings_that_cannot_protect_are_refused_with_what_is_missing() {
        for (text, expected) in [
            ("cert_file = \"c\"".to_owned(), "flags-0.hcl:1: cert_file needs key_file"),
            ("verify_outgoing = true".to_owned(), "need ca_file or ca_path"),
            ("verify_incoming = true".to_owned(), "verify_incoming needs cert_file"),
            ("verify_incoming_https = true".to_owned(), "HTTPS needs cert_file"),
            ("ports { http = -1 https = 8501 }".to_owned(), "HTTPS needs cert_file"),
            ("ports { dns_tls = 853 }".to_owned(), "ports.dns_tls needs cert_file"),
            ("auto_encrypt { tls = true }".to_owned(), "is for client agents"),
            (format!("{OWN}verify_incoming = true"), "verify_incoming needs ca_file"),
            ("tls_min_version = \"ssl3\"".to_owned(), "must be TLSv1_2, TLSv1_3 or TLS_AUTO"),
            (
                format!("{OWN}tls_cipher_suites = \"TLS_RSA_WITH_RC4_128_SHA\""),
                "has no suite of this program",
            ),
            (
                format!("{OWN}tls {{ dialects = [\"zk\"] }}"),
                "none of cloud_map, mesos_dns, templates",
            ),
            (
                format!("{OWN}auto_encrypt {{ allow_tls = true }}\nacl {{ enabled = true }}"),
                "needs encrypt",
            ),
        ] {
            let error = load(&text).unwrap_err();
            assert_eq!(error.matches(expected).count(), 1, "{text}: {error}");
        }
    }

    #[test]
    fn what_has_no_effect_is_accepted() {
        assert!(load("tls_cipher_suites = \"TLS_ECDHE_ECDSA_WITH_AES_128_CBC_SHA\"").is_ok());
        let suites = "TLS_ECDHE_ECDSA_WITH_AES_128_CBC_SHA, TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305";
        let (config, warnings) = load(&format!("{OWN}tls_cipher_suites = \"{suites}\"")).unwrap();
        assert_eq!(config.https.suites, ["TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305"]);
        assert!(
            warnings
                .iter()
                .any(|it| it.ends_with("does not have TLS_ECDHE_ECDSA_WITH_AES_128_CBC_SHA"))
        );
    }
}
