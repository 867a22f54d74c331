//! Finds out how this machine and its containers resolve names. It needs no root.

use super::setup::{Choices, Containers, Resolver, is_plain_name};
use anyhow::{Context, Result, ensure};
use client::Client;
use serde::Deserialize;
use std::collections::BTreeSet;
use std::fs;
use std::net::{IpAddr, Ipv4Addr, ToSocketAddrs};
use std::path::{Path, PathBuf};
use std::process::Command;

const RESOLV_CONF: &str = "/etc/resolv.conf";
pub const RESOLVED_STUB: Ipv4Addr = Ipv4Addr::new(127, 0, 0, 53);

/// The servers of systemd-resolved, which Docker gives to containers in place of the stub.
const RESOLVED_UPSTREAMS: &str = "/run/systemd/resolve/resolv.conf";

/// The ends of two arguments, either of which marks the dnsmasq that NetworkManager runs for this machine. A dnsmasq for
/// a shared connection has other files.
const NETWORK_MANAGER_ARGUMENTS: [&str; 2] =
    ["/NetworkManager/dnsmasq.pid", "/NetworkManager/dnsmasq.d"];

const DOCKER_CONFIG: &str = "/etc/docker/daemon.json";

/// What Docker gives to containers if all name servers of the machine are on loopback.
const DOCKER_FALLBACK: [Ipv4Addr; 2] = [Ipv4Addr::new(8, 8, 8, 8), Ipv4Addr::new(8, 8, 4, 4)];

/// What can be done for Docker's containers, and what cannot.
#[derive(Default)]
pub struct Docker {
    pub containers: Option<Containers>,
    pub warning: Option<String>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct DockerConfig {
    dns: Vec<IpAddr>,
    bridge: Option<String>,
}

/// The dnsmasq that programs query first, if we can configure it.
pub fn dnsmasq() -> Option<Resolver> {
    let server = name_server();
    if server == RESOLVED_STUB || !net::host::is_own(server) {
        return None;
    }

    if is_active(Resolver::NetworkManager) && network_manager_runs_dnsmasq() {
        return Some(Resolver::NetworkManager);
    }
    is_active(Resolver::Dnsmasq).then_some(Resolver::Dnsmasq)
}

/// Whether the service of a resolver runs.
pub fn is_active(resolver: Resolver) -> bool {
    run("systemctl", &["is-active", resolver.service()]).is_ok()
}

fn network_manager_runs_dnsmasq() -> bool {
    let mut processes = fs::read_dir("/proc").into_iter().flatten().flatten();

    processes.any(|process| {
        let command = read(process.path().join("cmdline"));
        let mut options = command.split('\0').filter(|word| word.starts_with("--"));
        options.any(|option| NETWORK_MANAGER_ARGUMENTS.iter().any(|end| option.ends_with(end)))
    })
}

/// The name server that programs query first.
pub fn name_server() -> IpAddr {
    name_servers(RESOLV_CONF).first().copied().unwrap_or(Ipv4Addr::LOCALHOST.into())
}

pub fn search_domains() -> Vec<String> {
    values(&read(RESOLV_CONF), "search")
}

/// Whether the client's agent runs on this machine.
pub fn has_agent_of(client: &Client) -> bool {
    let url = client.url();
    if url.is_empty() {
        // It is a Unix socket.
        return true;
    }

    let Ok(url) = url.parse::<http::Uri>() else { return false };
    let host = url.host().unwrap_or_default().trim_matches(['[', ']']);
    let mut addresses = (host, 0).to_socket_addrs().into_iter().flatten();
    addresses.any(|address| address.ip().is_unspecified() || net::host::is_own(address.ip()))
}

/// Decides which queries of containers to redirect.
///
/// On networks that users create, Docker itself asks the machine's resolver. On the default bridge, containers ask the
/// machine's upstream servers directly, so redirecting just those queries changes no other name.
pub fn docker(resolver: Resolver, choices: &Choices) -> Docker {
    let interfaces = interfaces();
    if choices.skips_docker || (find("dockerd").is_none() && !interfaces.contains("docker0")) {
        return Docker::default();
    }
    if find("iptables").is_none() {
        let warning = "containers on Docker's default bridge will not resolve the zones; install iptables, and run \
                       this command again";
        return Docker { containers: None, warning: Some(warning.to_owned()) };
    }

    let config: DockerConfig = serde_json::from_str(&read(DOCKER_CONFIG)).unwrap_or_default();
    let mut servers = inherited_servers(resolver);
    servers.extend(&choices.docker_servers);

    let bypassing = config.dns.iter().filter_map(as_remote_v4).filter(|it| !servers.contains(it));
    let flags: String = bypassing.map(|server| format!(" -docker-dns={server}")).collect();
    let warning = (!flags.is_empty()).then(|| {
        format!(
            "containers will not resolve the zones, because {DOCKER_CONFIG} gives them other name servers. To answer \
             all their queries with this machine's resolver, run `rutter dns install{flags}`"
        )
    });

    let default_bridge = config.bridge.filter(|name| is_plain_name(name));
    let mut bridges = vec![default_bridge.unwrap_or("docker0".to_owned())];
    let mut foreign_bridges = BTreeSet::new();
    if !config.dns.is_empty() || !choices.docker_servers.is_empty() {
        // With explicit name servers, the networks that users create bypass the machine's resolver too.
        foreign_bridges = interfaces;
        foreign_bridges.retain(|name| is_foreign_bridge(name) && !bridges.contains(name));
        bridges.extend(["docker_gwbridge", "br-+"].map(str::to_owned));
    }

    // Only a dnsmasq of its own can listen on all addresses. NetworkManager binds its dnsmasq to loopback.
    let needs_listener =
        resolver != Resolver::Dnsmasq || restricts_addresses(&dnsmasq_configuration());
    Docker {
        containers: Some(Containers { bridges, foreign_bridges, servers, needs_listener }),
        warning,
    }
}

/// The name servers that Docker gives to containers on its default bridge.
fn inherited_servers(resolver: Resolver) -> BTreeSet<Ipv4Addr> {
    let mut all = name_servers(RESOLV_CONF);
    if resolver == Resolver::SystemdResolved {
        all.extend(name_servers(RESOLVED_UPSTREAMS));
    }

    let servers: BTreeSet<Ipv4Addr> = all.iter().filter_map(as_remote_v4).collect();
    if servers.is_empty() { DOCKER_FALLBACK.into() } else { servers }
}

fn as_remote_v4(address: &IpAddr) -> Option<Ipv4Addr> {
    match address {
        IpAddr::V4(address) if !address.is_loopback() => Some(*address),
        _ => None,
    }
}

/// Docker names a network's bridge `br-` and twelve digits of its id. A bridge such as `br-lan` leads to other machines.
fn is_foreign_bridge(interface: &str) -> bool {
    interface
        .strip_prefix("br-")
        .is_some_and(|id| id.len() != 12 || !id.bytes().all(|byte| byte.is_ascii_hexdigit()))
}

fn interfaces() -> BTreeSet<String> {
    let addresses = nix::ifaddrs::getifaddrs().into_iter().flatten();
    addresses.map(|address| address.interface_name).collect()
}

/// The user's own configuration of dnsmasq.
fn dnsmasq_configuration() -> String {
    let entries = fs::read_dir("/etc/dnsmasq.d").into_iter().flatten().flatten();
    let mut paths: Vec<PathBuf> = entries.map(|entry| entry.path()).collect();
    paths.retain(|path| {
        let path = path.to_string_lossy();
        let is_backup = path.ends_with('~') || path.contains(".dpkg-") || path.contains("/.");
        !is_backup && path != Resolver::Dnsmasq.drop_in()
    });
    paths.push("/etc/dnsmasq.conf".into());

    Vec::from_iter(paths.iter().map(read)).join("\n")
}

/// Whether dnsmasq listens only where it is told to. Otherwise a `listen-address` would close all its other addresses.
fn restricts_addresses(configuration: &str) -> bool {
    let mut settings = configuration.lines().filter_map(|line| line.split_once('='));
    settings.any(|(key, _)| matches!(key.trim(), "interface" | "listen-address"))
}

/// The name servers of a file in the format of `resolv.conf`.
pub fn name_servers(path: &str) -> Vec<IpAddr> {
    values(&read(path), "nameserver").iter().filter_map(|word| word.parse().ok()).collect()
}

/// The values of a keyword in the format of `resolv.conf`.
fn values(text: &str, keyword: &str) -> Vec<String> {
    let mut values = Vec::new();

    for line in text.lines() {
        let mut words = line.split_whitespace().take_while(|word| !word.starts_with(['#', ';']));
        if words.next() == Some(keyword) {
            values.extend(words.map(str::to_owned));
        }
    }
    values
}

/// The text of a file; empty if it cannot be read.
pub fn read(path: impl AsRef<Path>) -> String {
    String::from_utf8_lossy(&fs::read(path).unwrap_or_default()).into_owned()
}

/// Finds a program, also in the directories that only root has in its `PATH`.
pub fn find(program: &str) -> Option<PathBuf> {
    let path = std::env::var_os("PATH").unwrap_or_default();
    let standard = ["/usr/sbin", "/usr/bin", "/sbin", "/bin"].map(PathBuf::from);

    let directories = std::env::split_paths(&path).chain(standard);
    directories.map(|directory| directory.join(program)).find(|file| file.is_file())
}

/// Runs a program, and returns its standard output if it succeeds.
pub fn run(program: &str, arguments: &[&str]) -> Result<String> {
    let path = find(program).with_context(|| format!("{program} is not installed"))?;
    let output = Command::new(path).args(arguments).output();
    let output = output.with_context(|| format!("cannot start {program}"))?;

    ensure!(
        output.status.success(),
        "`{program} {}` failed: {}",
        arguments.join(" "),
        String::from_utf8_lossy(&output.stderr).trim()
    );
    Ok(String::from_utf8_lossy(&output.stdout).into_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn comments_in_resolv_conf_are_not_values() {
        let text =
            "#nameserver 10.0.0.1\nnameserver\t::1 # 10.0.0.2\nsearch a b\nnameserver 10.0.0.3";

        assert_eq!(values(text, "nameserver"), ["::1", "10.0.0.3"]);
        assert_eq!(values(text, "search"), ["a", "b"]);
    }

    #[test]
    fn dnsmasq_listens_everywhere_unless_it_has_an_interface_or_address() {
        for (configuration, expected) in [
            ("#interface=\nexcept-interface=eth0\nbind-interfaces", false),
            ("no-resolv\n interface = lo", true),
            ("listen-address=::1,127.0.0.1", true),
        ] {
            assert_eq!(restricts_addresses(configuration), expected, "{configuration}");
        }
    }

    #[test]
    fn a_bridge_without_the_id_of_a_network_is_foreign() {
        for (name, expected) in
            [("br-lan", true), ("br-0", true), ("br-0123456789ab", false), ("eth0", false)]
        {
            assert_eq!(is_foreign_bridge(name), expected, "{name}");
        }
    }
}
