//! What strangers on the network could do with an agent. An agent that is open to them starts only if its user has chosen so.
//!
//! Consul's keys keep their defaults, so nothing here closes a port or turns ACLs on. Decision 0069.

use crate::config::Config;
use crate::steps::{Step, Steps};
use crate::upgrade::Record;
use crate::values::{Setting, Values};
use anyhow::bail;
use catalog::Acl;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::net::{IpAddr, SocketAddr};

/// The environment variable that allows an open agent.
pub const VARIABLE: &str = "RUTTER_INSECURE";

/// A way in for a machine that has no secret of the cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Opening {
    /// It can join, also as a server, which gets all data and all tokens.
    Joining,
    /// It can use an API without a token.
    Api,
}

/// The settings that decide whether an agent is open.
#[derive(Debug, Clone)]
pub struct Exposure {
    /// The first port for other nodes that other machines reach.
    node_port: Option<SocketAddr>,
    /// The first port of an API that other machines reach without a client certificate.
    api_port: Option<SocketAddr>,
    has_gossip_key: bool,
    /// Whether the configured TLS admits only peers with a certificate that a stranger cannot get.
    verifies_peers: bool,
    acl: Acl,
    /// Whether the user has chosen an open agent.
    pub is_chosen: bool,
}

/// Whether the user has chosen an open agent. `is_implied` is true if the command or its environment says so.
pub(super) fn is_chosen(settings: &[Setting], is_implied: bool) -> anyhow::Result<bool> {
    let mut values = Values::new(settings);
    let written = values.truth("insecure");
    if let Some(diagnostic) = values.diagnostics.pop() {
        bail!(diagnostic);
    }

    let allows_explicitly = values.text("acl.default_policy").as_deref() == Some("allow");
    Ok(written.unwrap_or(is_implied || allows_explicitly))
}

impl Exposure {
    pub(super) fn of(config: &Config, added: &[integration::Port], is_chosen: bool) -> Exposure {
        let tls = &config.tls;

        // The leader dials a new server and sends it the log, so a server must verify in both directions. With
        // `auto_encrypt.allow_tls`, only the gossip key keeps a stranger from getting a certificate.
        let verifies_incoming = tls.nodes.verifies_incoming && !tls.auto.allows;
        let verifies_peers = tls.verifies_outgoing && (verifies_incoming || !config.server);

        // `operator secure` stores its key some steps before it requires it.
        let keyring = config.data.as_ref().map(|data| data.join(crate::KEYRING_FILE));
        let has_keyring = config.members.keyring_file && keyring.is_some_and(|file| file.exists());

        Exposure {
            node_port: node_ports(config).into_iter().find(is_reachable),
            api_port: api_ports(config, added).into_iter().find(is_reachable),
            has_gossip_key: config.members.key.is_some() || has_keyring,
            verifies_peers,
            acl: config.access.acl,
            is_chosen,
        }
    }

    /// Takes over what a reload changes. Addresses, the gossip key and ACLs change only at a start.
    pub fn reload(&mut self, reloaded: &Exposure) {
        self.verifies_peers = reloaded.verifies_peers;
        self.is_chosen = reloaded.is_chosen;
    }

    /// The ways in after these steps of `operator secure`.
    pub fn openings(&self, steps: &Steps) -> BTreeSet<Opening> {
        let mut openings = BTreeSet::new();

        let requires_key = self.has_gossip_key && steps.plain() == gossip::Plain::Refused;
        let requires_secret = requires_key || self.verifies_peers || steps.has(Step::RequireKey);
        if self.node_port.is_some() && !requires_secret {
            openings.insert(Opening::Joining);
        }

        let denies = matches!(steps.acl(self.acl), Acl::On(settings) if !settings.default_allows);
        if self.api_port.is_some() && !denies {
            openings.insert(Opening::Api);
        }
        openings
    }

    /// Says what strangers can do, as in "anyone who reaches 0.0.0.0:8500 can …".
    pub fn describe(&self, openings: &BTreeSet<Opening>) -> String {
        let mut clauses = Vec::new();

        for opening in openings {
            let (port, ability) = match opening {
                Opening::Joining => (self.node_port, "join as a server and read all data"),
                Opening::Api => (self.api_port, "use the API without a token"),
            };
            clauses.extend(port.map(|port| format!("anyone who reaches {port} can {ability}")));
        }
        clauses.join(", and ")
    }

    /// Why the agent must not start; `None` if it may.
    pub(super) fn refusal(&self, config: &Config) -> Option<String> {
        if self.is_chosen {
            return None;
        }

        let mut openings = self.openings(&config.secured);
        if let Some(data) = &config.data {
            let record = Record::read(data);
            openings.retain(|opening| !record.tolerates(*opening));
        }
        if openings.is_empty() {
            return None;
        }

        let by_hand = openings.iter().map(|opening| match opening {
            Opening::Joining => "set `encrypt` to a key from `rutter keygen`",
            Opening::Api => "set `acl { enabled = true default_policy = \"deny\" }`",
        });
        Some(format!(
            "this agent would be open to its network: {}. Create a secured cluster with `rutter init`, or add the \
             machine to one with `rutter join`. To secure it by hand, {}. If you want it open, pass -insecure, set \
             `insecure = true`, or set {VARIABLE}=1",
            self.describe(&openings),
            Vec::from_iter(by_hand).join(", and ")
        ))
    }
}

/// The ports at which other nodes connect.
fn node_ports(config: &Config) -> Vec<SocketAddr> {
    let mut ports = vec![SocketAddr::new(config.members.gossip_bind, config.ports.serf_lan)];

    if config.server {
        ports.insert(0, SocketAddr::new(config.bind, config.ports.server));
        ports.extend(config.wan.bind.zip(config.ports.serf_wan).map(SocketAddr::from));
    }
    ports
}

/// The ports of all APIs that ask for no client certificate.
fn api_ports(config: &Config, added: &[integration::Port]) -> Vec<SocketAddr> {
    let mut ports = listeners(&config.http, config.ports.http);

    if !config.tls.https.verifies_incoming {
        ports.extend(listeners(config.https.as_deref().unwrap_or_default(), config.ports.https));
    }
    ports.extend(added.iter().flat_map(|port| &port.addresses));
    ports
}

pub(super) fn listeners(addresses: &[IpAddr], port: Option<u16>) -> Vec<SocketAddr> {
    addresses.iter().filter_map(|address| Some(SocketAddr::new(*address, port?))).collect()
}

fn is_reachable(port: &SocketAddr) -> bool {
    !port.ip().to_canonical().is_loopback()
}

#[cfg(test)]
mod tests {
    use super::Opening::{Api, Joining};
    use super::*;
    use crate::Inputs;
    use std::path::Path;

    const KEY: &str = r#"encrypt = "pUqJrVyVRj5jsiYEkM/tFQYfWyJIv4s3XkvDwy7Cu5s=""#;
    const DENY: &str = r#"acl { enabled = true default_policy = "deny" }"#;
    const FILES: &str = r#"ca_file = "a" cert_file = "c" key_file = "k""#;
    const LOOPBACK: &str = r#"bind_addr = "127.0.0.1""#;
    const PUBLIC_API: &str = r#"client_addr = "0.0.0.0""#;

    fn inputs(data: &Path, settings: &[&str]) -> Inputs {
        integration::install(bundle::ALL);
        let base = format!(r#"data_dir = {data:?} server = true advertise_addr = "10.0.0.1""#);

        let fragments = [base.as_str()].into_iter().chain(settings.iter().copied());
        Inputs { fragments: fragments.map(str::to_owned).collect(), ..Inputs::default() }
    }

    #[test]
    fn an_agent_is_open_unless_loopback_a_secret_or_acls_keep_strangers_out() {
        let both_ways = "verify_incoming = true verify_outgoing = true";
        let https = r#"ports { https = 8501 } addresses { https = "10.0.0.1" }"#;

        for (settings, expected) in [
            (&[][..], &[Joining][..]),
            (&["server = false"], &[Joining]),
            (&[DENY], &[Joining]),
            (&[LOOPBACK], &[]),
            (&[LOOPBACK, r#"serf_lan = "10.0.0.1""#], &[Joining]),
            (&[KEY], &[]),
            (&[FILES, both_ways], &[]),
            (&[FILES, "verify_incoming = true"], &[Joining]),
            (&[FILES, "verify_outgoing = true"], &[Joining]),
            (&[FILES, "verify_outgoing = true server = false"], &[]),
            (&[FILES, both_ways, "auto_encrypt { allow_tls = true }"], &[Joining]),
            (&[PUBLIC_API], &[Joining, Api]),
            (&[KEY, PUBLIC_API], &[Api]),
            (&[KEY, PUBLIC_API, "acl { enabled = true }"], &[Api]),
            (&[KEY, PUBLIC_API, DENY], &[]),
            (&[KEY, PUBLIC_API, "ports { http = -1 }"], &[]),
            (&[KEY, FILES, https], &[Api]),
            (&[KEY, FILES, https, "verify_incoming_https = true"], &[]),
            (&[KEY, r#"cloud_map { listener = "0.0.0.0" }"#], &[Api]),
        ] {
            let inputs = inputs(Path::new("/absent"), settings);
            let loaded = Inputs { insecure: true, ..inputs.clone() }.load().unwrap();

            let openings = loaded.exposure.openings(&loaded.config.secured);
            assert_eq!(Vec::from_iter(openings), expected, "{settings:?}");
            assert_eq!(inputs.load().is_ok(), expected.is_empty(), "{settings:?}");
        }
    }

    #[test]
    fn only_a_choice_lets_an_open_agent_start() {
        for (setting, is_implied, starts) in [
            ("", false, false),
            ("", true, true),
            ("insecure = true", false, true),
            ("insecure = false", true, false),
            (r#"acl { enabled = true default_policy = "allow" }"#, false, true),
            (r#"acl_default_policy = "allow""#, false, true),
        ] {
            let inputs = inputs(Path::new("/absent"), &[PUBLIC_API, setting]);

            match (Inputs { insecure: is_implied, ..inputs }).load() {
                Ok(_) => assert!(starts, "{setting}"),
                Err(error) => assert!(!starts && error.to_string().contains("`rutter init`")),
            }
        }
    }

    #[test]
    fn an_upgraded_agent_keeps_the_openings_that_it_had_and_gains_none() {
        let data = tempfile::tempdir().unwrap();
        let start = |settings: &[&str]| {
            let loaded = inputs(data.path(), settings).load()?;
            Record::note_start(data.path(), &loaded.exposure.openings(&loaded.config.secured))?;
            anyhow::Ok(())
        };

        // Consul leaves this file too, and its data directory has made no choice.
        std::fs::write(data.path().join("node-id"), "").unwrap();
        assert!(start(&[]).is_err());

        std::fs::write(data.path().join("lock"), "").unwrap();
        start(&[]).unwrap();
        start(&[]).unwrap();
        assert!(start(&[PUBLIC_API]).is_err());

        start(&[KEY]).unwrap();
        assert!(start(&[]).is_err());
    }
}
