//! The settings of each port, from the configured files, the certificate from the cluster's authority, and the steps of
//! `operator secure`. Pure.

use super::files::Files;
use super::issued::Own;
use config::steps::{Step, Steps};
use config::tls::{Port, TlsConfig};
use net::tls::{BetweenNodes, OwnCertificate, Settings};

/// Everything that the settings depend on.
#[derive(Debug, Clone, Default)]
pub(super) struct Inputs {
    pub config: TlsConfig,
    /// The contents of the files for HTTPS, DNS and the other nodes.
    pub files: [Files; 3],
    pub own: Own,
    pub steps: Steps,
    pub is_server: bool,
    pub server_name: String,
    /// The seconds by which the cluster's time is ahead of this machine's clock.
    pub clock_correction_s: i64,
}

/// The settings of the ports: HTTP, HTTPS, DNS, and those between nodes.
pub(super) fn settings(inputs: &Inputs, now: u64) -> [Settings; 4] {
    let Inputs { config, files: [https, dns, nodes], own, steps, server_name, .. } = inputs;
    let now = now.saturating_add_signed(inputs.clock_correction_s);
    // With one that has ended, servers would not even accept the request for the next.
    let issued = own.identity().filter(|it| it.chain.ends().first().is_some_and(|end| *end > now));
    let has_authorities = own.roots().is_some();
    let of = |port: &Port, files: &Files| Settings {
        identity: files.identity.clone().or_else(|| issued.clone()),
        authorities: files.authorities.iter().cloned().chain(own.roots()).collect(),
        verifies_incoming: port.verifies_incoming,
        requires_1_3: port.requires_1_3,
        suites: port.suites.clone(),
        clock_correction_s: inputs.clock_correction_s,
        ..Settings::default()
    };
    // Every service can get a certificate under the roots, so they admit clients only where no authority is configured.
    let for_clients = |port: &Port, files: &Files| match files.authorities.is_empty() {
        true if has_authorities => of(port, files),
        true if port.verifies_incoming => Settings { identity: None, ..of(port, files) },
        _ => Settings { authorities: files.authorities.clone(), ..of(port, files) },
    };
    let https = for_clients(&config.https, https);
    let is_secured = steps.has(Step::Certificates);
    let http = if is_secured { https.clone() } else { Settings::default() };
    let mut between = of(&config.nodes, nodes);
    // Other datacenters get no access to the ports for clients.
    between.authorities.extend(own.peer_roots());
    let own_certificate = match is_secured || nodes.identity.is_none() && config.auto.requests {
        true if inputs.is_server => OwnCertificate::IssuedToServer,
        true => OwnCertificate::IssuedToAgent,
        false => OwnCertificate::Configured,
    };
    match own_certificate {
        // The other servers accept it even after its end, because they may need each other to get new ones.
        OwnCertificate::IssuedToServer => between.identity = own.identity(),
        OwnCertificate::IssuedToAgent => between.identity.clone_from(&issued),
        OwnCertificate::Configured => {}
    }

    between.verifies_incoming |= steps.has(Step::RequireTls);
    between.between_nodes = Some(BetweenNodes {
        verifies_outgoing: config.verifies_outgoing || steps.has(Step::UseTls),
        server_name: server_name.clone(),
        verifies_server_name: config.verifies_server_name || steps.has(Step::UseTls),
        issues_certificates: config.auto.allows
            || config.auto.requests
            || steps.has(Step::Authority),
        own_certificate,
    });
    [Settings { accepts_plain: true, ..http }, https, for_clients(&config.dns, dns), between]
}
