//! The setups of `docs/manual/dns.md`, each with the configuration that the page prints.

mod generated;

use std::path::Path;

use anyhow::{Context, Result, ensure};
use blackbox::binary::{self, workspace};
use blackbox::expect::contains;
use blackbox::netns::Host;
use blackbox::server::{Launch, Process};
use blackbox::tools::{find, installed, require, skip};
use blackbox::wait::{SOON, until};
use nix::unistd::geteuid;

use super::{dnsmasq, finds, host, put, register, rutter};

/// The resolver of the network, which is on the test's host too.
const UPSTREAM: &str = "192.0.2.53";

/// A key for the root that signs nothing, so that validation fails for all zones that are not exempt.
const ANCHOR: &str = "0000000000000000000000000000000000000000000000000000000000000000";

fn page() -> Result<String> {
    Ok(std::fs::read_to_string(workspace().join("docs/manual/dns.md"))?)
}

/// What the page prints for this file.
fn printed(file: &str) -> Result<String> {
    let page = page()?;
    let (_, rest) = page.split_once(&format!("    # {file}\n")).context(file.to_owned())?;
    let lines = rest.lines().map_while(|line| line.strip_prefix("    "));
    Ok(lines.map(|line| format!("{line}\n")).collect())
}

/// The command in the page that begins with this program.
fn printed_command(program: &str) -> Result<String> {
    let page = page()?;
    let command = page.split('`').find(|code| code.starts_with(&format!("{program} ")));
    Ok(command.context(program.to_owned())?.to_owned())
}

/// Starts the network's resolver, which knows one name and denies `consul.`.
fn upstream(host: &Host) -> Result<Process> {
    host.run(&["ip", "address", "add", UPSTREAM, "dev", "lo"])?;
    dnsmasq(host, UPSTREAM, &["--host-record=known.example,192.0.2.7", "--address=/#/"])
}

/// Starts a resolver whose last argument is the path of a file with this configuration.
fn start(host: &Host, words: &[&str], configuration: &str) -> Result<Process> {
    let launch = Launch::bare(&words[1..]).program(&find(words[0]).unwrap_or_default());
    let file = launch.dir().join("resolver.conf");
    std::fs::write(&file, configuration)?;
    launch.args(&[file]).under(&host.enter()).spawn()
}

/// Programs find services by full name, bare name and address, and they see changes.
fn programs_find_services(host: &Host, resolver: &Process) -> Result<()> {
    let both = || finds(host, "web.service.consul", &["10.0.0.1", "10.0.0.2"]);
    until("the first answer", SOON, both).with_context(|| resolver.output())?;
    finds(host, "web", &["10.0.0.1", "10.0.0.2"])?;
    finds(host, "data_base", &["10.0.0.3"])?;
    finds(host, "late.service.consul", &[])?;
    contains(&host.run(&["getent", "hosts", "10.0.0.3"])?, &["data_base.service.dc1.consul"])?;
    let srv = host.run(&["dig", "+short", "web.service.consul", "SRV"])?;
    ensure!(srv.lines().count() == 2 && srv.contains("0a000001.addr.dc1.consul."), "{srv}");
    // Without validation, since the network's resolver signs nothing.
    let outside = host.run(&["dig", "+short", "+cd", "known.example"])?;
    ensure!(outside.trim() == "192.0.2.7", "{outside}");

    put(host, "/v1/agent/service/deregister/web-1", "")?;
    register(host, "late", "late", "10.0.0.4")?;
    until("the changes", SOON, || {
        finds(host, "web", &["10.0.0.2"])?;
        finds(host, "late.service.consul", &["10.0.0.4"])
    })
}

/// Checks a resolver at 127.0.0.1 that forwards to an agent.
fn check(words: &[&str], configuration: &str) -> Result<()> {
    require(&words[..1]);
    let host = host()?;
    let _rutter = rutter(&host, &[])?;
    let _upstream = upstream(&host)?;
    let resolver = start(&host, words, configuration)?;
    host.resolv_conf(&printed("/etc/resolv.conf")?)?;
    programs_find_services(&host, &resolver)
}

/// The configuration of dnsmasq, with the lines of the page.
fn dnsmasq_configuration() -> Result<String> {
    let ours = printed("/etc/dnsmasq.d/consul.conf")?;
    Ok(format!("no-resolv\nbind-interfaces\nlisten-address=127.0.0.1\nserver={UPSTREAM}\n{ours}"))
}

/// The configuration of Unbound, with these settings of its modules and the lines of the page.
fn unbound_configuration(modules: &str) -> Result<String> {
    let ours = printed("/etc/unbound/unbound.conf.d/consul.conf")?;
    Ok(format!(
        r#"server:
            directory: ""
            chroot: ""
            username: ""
            pidfile: ""
            use-syslog: no
            interface: 127.0.0.1
            do-ip6: no
            {modules}
        remote-control:
            control-enable: no
        forward-zone:
            name: "."
            forward-addr: {UPSTREAM}
        {ours}"#
    ))
}

#[test]
#[ignore = "full tier: other programs"]
fn dnsmasq_forwards_as_printed() -> Result<()> {
    check(&["dnsmasq", "--no-daemon", "-C"], &dnsmasq_configuration()?)
}

#[test]
#[ignore = "full tier: other programs"]
fn a_validating_unbound_forwards_as_printed() -> Result<()> {
    let modules = format!(
        r#"module-config: "validator iterator"
            trust-anchor: ". DS 1 8 2 {ANCHOR}""#
    );
    check(&["unbound", "-d", "-c"], &unbound_configuration(&modules)?)
}

#[test]
#[ignore = "full tier: other programs"]
fn a_validating_bind_forwards_as_printed() -> Result<()> {
    let zones = printed("/etc/bind/named.conf.local")?;
    let options = printed("/etc/bind/named.conf.options")?;
    let configuration = format!(
        r#"options {{ directory "/tmp"; pid-file none; session-keyfile none; listen-on {{ 127.0.0.1; }};
        listen-on-v6 {{ none; }}; forward only; forwarders {{ {UPSTREAM}; }}; dnssec-validation yes;
        {options} }};
        trust-anchors {{ . static-ds 1 8 2 "{ANCHOR}"; }};
        controls {{ }};
        {zones}"#
    );
    let words = ["named", "-g", "-n", "1", "-c"];
    check(&words, &configuration)
}

/// Runs the systemd-resolved that is unpacked in `$1` with the configuration `$2`. The host gets its user, and an
/// interface with the resolver `$3`, as systemd-networkd reports one.
const RESOLVED: &str = r#"
mount -t tmpfs tmpfs /run
mount -t tmpfs tmpfs /etc/systemd
mkdir -p /etc/systemd/resolved.conf.d /run/systemd/netif/links
echo "$2" > /etc/systemd/resolved.conf.d/consul.conf
echo systemd-resolve:x:990:990::/:/bin/false > /run/passwd
mount --bind /run/passwd /etc/passwd
ip link add eth0 index 7 type veth peer name other
ip address add 192.0.2.1/24 dev eth0
ip link set eth0 up
ip link set other up
printf 'ADMIN_STATE=configured\nOPER_STATE=routable\nDNS=%s\n' "$3" > /run/systemd/netif/links/7
. "$1/environment"
SYSTEMD_LOG_TARGET=console exec systemd-resolved
"#;

#[test]
#[ignore = "full tier: other programs"]
fn systemd_resolved_forwards_as_printed() -> Result<()> {
    let unpacked = installed("resolved");
    let host = host_with_users()?;
    let _rutter = rutter(&host, &[])?;
    let _upstream = upstream(&host)?;
    let configuration = printed("/etc/systemd/resolved.conf.d/consul.conf")?;
    let launch = Launch::bare(&["-ec", RESOLVED, "sh"]).program(Path::new("sh")).args(&[unpacked]);
    let resolved = launch.args(&[&configuration, UPSTREAM]).under(&host.enter()).spawn()?;
    let generated = || host.run(&["cat", "/run/systemd/resolve/stub-resolv.conf"]);
    let generated = until("its resolv.conf", SOON, generated).with_context(|| resolved.output())?;
    host.resolv_conf(&generated)?;
    until("a name outside", SOON, || finds(&host, "known.example", &["192.0.2.7"]))?;
    programs_find_services(&host, &resolved)
}

/// A host on which programs can run as other users.
fn host_with_users() -> Result<Host> {
    if geteuid().is_root() {
        return host();
    }
    skip("only root changes the user")
}

#[test]
#[ignore = "full tier: other programs"]
fn port_53_needs_no_root_with_a_capability_or_a_lower_limit() -> Result<()> {
    require(&["setcap", "setpriv", "sysctl"]);
    let host = host_with_users()?;
    let _upstream = upstream(&host)?;
    host.resolv_conf(&printed("/etc/resolv.conf")?)?;
    let as_root = |line: &str| {
        let built = binary::rutter().to_string_lossy();
        host.run(&["sh", "-ec", &format!("PATH=$PATH:/usr/sbin:/sbin; {line}"), &built])
    };
    let install = "install \"$0\" /usr/local/bin/rutter";
    as_root(&format!("mount -t tmpfs tmpfs /usr/local/bin; {install}"))?;
    let user = "setpriv --reuid=65534 --regid=65534 --clear-groups".split(' ').map(str::to_owned);
    let agent = Launch::bare(&["agent", "-dev", "-node=n1", "-hcl"])
        .args(&[printed("/etc/rutter/dns.hcl")?])
        .program(Path::new("/usr/local/bin/rutter"))
        .under(&[host.enter(), user.collect()].concat());
    let serves = || -> Result<()> {
        let agent = agent.spawn()?;
        let registered = until("an agent", SOON, || register(&host, "web", "web", "10.0.0.1"));
        registered.with_context(|| agent.output())?;
        finds(&host, "web", &["10.0.0.1"])?;
        finds(&host, "known.example", &["192.0.2.7"])
    };

    let (status, output) = agent.run()?;
    let sysctl = printed_command("sysctl")?;
    for advice in ["127.0.0.1:53", "setcap cap_net_bind_service=+ep", &sysctl] {
        ensure!(status.code() == Some(1) && output.contains(advice), "{status}: {output}");
    }
    as_root(&printed_command("setcap")?)?;
    serves()?;
    // A new file has no capability.
    as_root(install)?;
    ensure!(!agent.run()?.0.success());
    as_root(&sysctl)?;
    serves()
}
