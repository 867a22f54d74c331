//! What `dns install` sets up, and the files that follow from it. Nothing here touches the machine.
//!
//! All files are rutter's own, so removing them restores the machine exactly.

use super::resolved::Obstacle;
use crate::wording::abridged;
use anyhow::{Context, Result, ensure};
use api::DnsSummary;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::fmt;
use std::net::{Ipv4Addr, SocketAddr};

pub const UNIT: &str = "rutter-dns.service";
pub const UNIT_FILE: &str = "/etc/systemd/system/rutter-dns.service";

/// The first line of each file, by which we recognise it.
pub const HEADER: &str =
    "# Written by `rutter dns install`, and removed by `rutter dns uninstall`.\n";

const INTERFACE: &str = "rutter-dns";

/// The address of [`INTERFACE`], at which the resolver serves containers. It is link-local, so no router forwards it.
pub const LISTENER: Ipv4Addr = Ipv4Addr::new(169, 254, 86, 53);

/// The name of our chains in iptables.
pub const CHAIN: &str = "RUTTER-DNS";

/// The most zones that a message names.
const MAX_NAMED: usize = 8;

/// Everything that decides the content of the files.
#[derive(Debug, PartialEq, Serialize, Deserialize)]
pub struct Setup {
    pub resolver: Resolver,
    pub forwarding: Forwarding,
    pub containers: Option<Containers>,
    pub choices: Choices,
    /// Whether the unit adds a route to the agent. The records of earlier versions lack it, and their files stay valid.
    #[serde(default)]
    routes_to_agent: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Resolver {
    SystemdResolved,
    Dnsmasq,
    /// The dnsmasq that NetworkManager starts with `dns=dnsmasq`. It reads none of the usual files of dnsmasq.
    NetworkManager,
}

/// Which zones go to which address.
#[derive(Debug, PartialEq, Serialize, Deserialize)]
pub struct Forwarding {
    pub agent: SocketAddr,
    /// The agent's domain, which is also among the zones.
    pub domain: String,
    pub zones: Vec<String>,
}

/// Which queries of containers are redirected to the machine's resolver.
#[derive(Debug, PartialEq, Serialize, Deserialize)]
pub struct Containers {
    /// The interfaces on which the queries arrive; a final `+` matches any rest.
    pub bridges: Vec<String>,
    /// Interfaces that match `bridges` but are not Docker's.
    pub foreign_bridges: BTreeSet<String>,
    /// The name servers to which the queries are addressed.
    pub servers: BTreeSet<Ipv4Addr>,
    /// False if the resolver already listens on all addresses.
    pub needs_listener: bool,
}

/// What the user has asked for with flags.
#[derive(Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Choices {
    pub skipped_zones: BTreeSet<String>,
    pub skips_docker: bool,
    pub docker_servers: BTreeSet<Ipv4Addr>,
}

pub struct ConfigFile {
    pub path: &'static str,
    pub text: String,
}

impl Resolver {
    pub const ALL: [Resolver; 3] =
        [Resolver::SystemdResolved, Resolver::Dnsmasq, Resolver::NetworkManager];

    pub fn service(self) -> &'static str {
        match self {
            Resolver::SystemdResolved => "systemd-resolved",
            Resolver::Dnsmasq => "dnsmasq",
            Resolver::NetworkManager => "NetworkManager",
        }
    }

    /// The command of `systemctl` that makes it read our file.
    pub fn refresh_verb(self) -> &'static str {
        match self {
            Resolver::SystemdResolved | Resolver::Dnsmasq => "restart",
            // A reload restarts its dnsmasq, and leaves the connections alone.
            Resolver::NetworkManager => "reload",
        }
    }

    /// Our file in its configuration.
    pub fn drop_in(self) -> &'static str {
        match self {
            Resolver::SystemdResolved => "/etc/systemd/resolved.conf.d/rutter-dns.conf",
            Resolver::Dnsmasq => "/etc/dnsmasq.d/rutter-dns.conf",
            Resolver::NetworkManager => "/etc/NetworkManager/dnsmasq.d/rutter-dns.conf",
        }
    }
}

impl Forwarding {
    pub fn new(summary: &DnsSummary, choices: &Choices) -> Result<Forwarding> {
        let agent = summary.address.parse().context("the agent names no address for DNS")?;
        let domain = summary.zones.first().context("the agent names no zone")?.clone();

        let mut zones = summary.zones.clone();
        zones.retain(|zone| is_plain_name(zone) && !choices.skipped_zones.contains(zone));
        ensure!(zones.contains(&domain), "the agent's own domain {domain:?} cannot be left out");

        Ok(Forwarding { agent, domain, zones })
    }

    /// What to do on a machine whose resolver we cannot configure.
    pub fn instructions(&self, obstacle: &Obstacle) -> String {
        format!(
            "/etc/resolv.conf does not lead to a systemd-resolved or dnsmasq that this command can configure. \
             Nothing was changed.\n\
             Do one of the following, and then run this command again:\n  \
             - {obstacle}\n  \
             - Make your resolver forward these zones to {} port {}, without DNSSEC validation: {}\n  \
             - Set `ports {{ dns = 53 }}` and `recursors` for the agent, and make it the name server in /etc/resolv.conf.\n\
             The manual's page on DNS has the lines for dnsmasq, Unbound and BIND.",
            self.agent.ip(),
            self.agent.port(),
            self.zones.join(" ")
        )
    }
}

impl Setup {
    pub fn new(
        resolver: Resolver,
        forwarding: Forwarding,
        containers: Option<Containers>,
        choices: Choices,
    ) -> Setup {
        let routes_to_agent = resolver == Resolver::SystemdResolved && forwarding.agent.is_ipv4();
        Setup { resolver, forwarding, containers, choices, routes_to_agent }
    }

    pub fn files(&self) -> Vec<ConfigFile> {
        let all = [(UNIT_FILE, self.unit()), (self.resolver.drop_in(), self.drop_in())];

        all.into_iter()
            .filter(|(_, text)| !text.is_empty())
            .map(|(path, text)| ConfigFile { path, text: format!("{HEADER}{text}") })
            .collect()
    }

    pub fn has_unit(&self) -> bool {
        self.resolver == Resolver::SystemdResolved || self.containers.is_some()
    }

    fn drop_in(&self) -> String {
        let Forwarding { agent, zones, .. } = &self.forwarding;
        let mut text = String::new();

        if self.resolver != Resolver::SystemdResolved {
            for zone in zones {
                text += &format!("server=/{zone}/{}#{}\n", agent.ip(), agent.port());
                text += &format!("rebind-domain-ok=/{zone}/\n");
            }
        }

        if self.containers.as_ref().is_some_and(|containers| containers.needs_listener) {
            text += &match self.resolver {
                Resolver::SystemdResolved => {
                    format!("[Resolve]\nDNSStubListenerExtra={LISTENER}\n")
                }
                Resolver::Dnsmasq | Resolver::NetworkManager => {
                    format!("listen-address={LISTENER}\n")
                }
            };
        }
        text
    }

    fn unit(&self) -> String {
        if !self.has_unit() {
            return String::new();
        }

        let firewall = self.containers.as_ref().map(Containers::commands).unwrap_or_default();
        let routing = match self.resolver {
            Resolver::SystemdResolved => self.route() + &self.resolved_commands(),
            Resolver::Dnsmasq | Resolver::NetworkManager => String::new(),
        };

        // dnsmasq does not start before the address of its listener exists.
        let dnsmasq = match self.resolver {
            Resolver::SystemdResolved | Resolver::Dnsmasq => Resolver::Dnsmasq.service(),
            Resolver::NetworkManager => Resolver::NetworkManager.service(),
        };

        // Some kernels lack dummy interfaces, hence the veth pair. systemd-resolved ignores an interface whose address
        // has the scope `link`, and the kernel might send from an address with the scope `global`.
        format!(
            "[Unit]
Description=Forwarding of DNS zones to rutter
After=systemd-resolved.service network-pre.target firewalld.service
Before={dnsmasq}.service docker.service nss-lookup.target
Wants=nss-lookup.target

[Service]
Type=oneshot
RemainAfterExit=yes

ExecStart=ip link add {INTERFACE} type veth peer name {INTERFACE}-peer
ExecStart=ip link set {INTERFACE}-peer multicast off up
ExecStart=ip link set {INTERFACE} multicast off up
ExecStopPost=-ip link delete {INTERFACE}
{firewall}
ExecStart=ip address add {LISTENER}/32 dev {INTERFACE} scope site
{routing}
[Install]
WantedBy=multi-user.target
"
        )
    }

    /// Before versions 251.9 and 252.2, systemd-resolved sends the queries for an interface's name server through that
    /// interface, even to an address of this machine. The route delivers them, and ends with the interface.
    fn route(&self) -> String {
        if !self.routes_to_agent {
            return String::new();
        }

        // The kernel reads the table `default` last, so other traffic keeps its routes.
        let agent = self.forwarding.agent.ip();
        format!("ExecStart=ip route add local {agent} dev {INTERFACE} table default\n")
    }

    fn resolved_commands(&self) -> String {
        format!(
            "
# These settings apply only to this interface, and so only to these zones.
ExecStart=resolvectl default-route {INTERFACE} no
ExecStart=resolvectl dnssec {INTERFACE} no
ExecStart=resolvectl dnsovertls {INTERFACE} no
ExecStart=resolvectl domain {INTERFACE} ~{}
ExecStart=resolvectl dns {INTERFACE} {}
",
            self.forwarding.zones.join(" ~"),
            self.forwarding.agent
        )
    }
}

impl Containers {
    fn commands(&self) -> String {
        let mut redirections = Vec::new();
        for bridge in &self.foreign_bridges {
            redirections.push(format!("-i {bridge} -j RETURN"));
        }

        let servers = Vec::from_iter(self.servers.iter().map(Ipv4Addr::to_string)).join(",");
        for bridge in &self.bridges {
            for protocol in ["udp", "tcp"] {
                redirections.push(format!(
                    "-i {bridge} -d {servers} -p {protocol} --dport 53 -j DNAT --to-destination {LISTENER}"
                ));
            }
        }

        let admissions = ["-i lo -j ACCEPT", "-m conntrack --ctstate DNAT -j ACCEPT", "-j DROP"];
        format!(
            "\n# Containers get their answers from this machine's resolver.\n{}\n# Other machines do not.\n{}",
            chain("nat", "PREROUTING", &redirections),
            chain("filter", &format!("INPUT -d {LISTENER}"), &admissions.map(str::to_owned))
        )
    }
}

/// The lines of a unit that keep these rules in our chain, and jump to it from `hook`.
fn chain(table: &str, hook: &str, rules: &[String]) -> String {
    let iptables = format!("iptables -w -t {table}");

    // The chain already exists at boot if the user has saved the firewall's rules.
    let mut text = format!("ExecStart=-{iptables} -N {CHAIN}\nExecStart={iptables} -F {CHAIN}\n");
    for rule in rules {
        text += &format!("ExecStart={iptables} -A {CHAIN} {rule}\n");
    }

    format!(
        "{text}ExecStart={iptables} -I {hook} -j {CHAIN}
ExecStopPost=-{iptables} -D {hook} -j {CHAIN}
ExecStopPost=-{iptables} -F {CHAIN}
ExecStopPost=-{iptables} -X {CHAIN}
"
    )
}

impl fmt::Display for Setup {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Forwarding { agent, zones, .. } = &self.forwarding;
        write!(out, "{} to {agent} through {}", list(zones), self.resolver.service())?;

        if self.containers.is_some() {
            write!(out, ", also for Docker's containers")?;
        }
        Ok(())
    }
}

/// Whether a name is safe in a file that root executes. Clients of Cloud Map choose the names of zones.
pub fn is_plain_name(name: &str) -> bool {
    name.split('.').all(|label| {
        matches!(label.len(), 1..=63)
            && label.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_".contains(&byte))
    })
}

/// Warnings about the zones that cannot be forwarded.
pub fn omissions(summary: &DnsSummary) -> Vec<String> {
    let mut warnings = Vec::new();

    for zone in summary.zones.iter().filter(|zone| !is_plain_name(zone)) {
        warnings.push(format!("the zone {zone:?} is left out, because it is not a host name"));
    }
    if summary.omitted_zones > 0 {
        warnings.push(format!(
            "{} zones beyond the first {} are left out; serve DNS on port 53 to resolve them all",
            summary.omitted_zones,
            summary.zones.len()
        ));
    }
    warnings
}

/// Names zones in a message.
pub fn list(zones: &[String]) -> String {
    abridged(zones, MAX_NAMED)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_new_setup_routes_to_the_agent_so_that_an_installed_one_stays_intact() {
        let record = r#"{"resolver": "systemd-resolved", "containers": null, "choices": {},
            "forwarding": {"agent": "127.0.0.1:8600", "domain": "consul", "zones": ["consul"]}}"#;
        let earlier: Setup = serde_json::from_str(record).unwrap();
        assert!(!earlier.unit().contains("ip route"));

        let setup = Setup::new(earlier.resolver, earlier.forwarding, None, earlier.choices);

        assert!(setup.unit().contains("ip route add local 127.0.0.1 dev rutter-dns"));
    }

    #[test]
    fn a_zone_that_a_file_would_read_as_syntax_is_left_out_with_a_warning() {
        for zone in ["#", "a/b", "a b", "a\nb", "%H", "$X", "a;b", "*.a", "a\\", ".", "", "é"] {
            let zones = ["consul", zone, "my_app-1.local"].map(str::to_owned).to_vec();
            let summary = DnsSummary { address: "[::1]:53".to_owned(), zones, omitted_zones: 0 };

            let forwarding = Forwarding::new(&summary, &Choices::default()).unwrap();

            assert_eq!(forwarding.zones, ["consul", "my_app-1.local"], "{zone:?}");
            assert_eq!(omissions(&summary).len(), 1, "{zone:?}");
        }
    }
}
