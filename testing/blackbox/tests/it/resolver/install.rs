//! `rutter dns install` with the real systemd-resolved and dnsmasq, on a host with its own `/etc` and `/run`.
//!
//! A script stands in for systemd. `cargo xtask soak system` has the real systemd, Docker and a reboot.

use std::path::Path;

use anyhow::{Context, Result, ensure};
use blackbox::binary;
use blackbox::netns::Host;
use blackbox::server::{Launch, Process};
use blackbox::tools::{installed, require, skip};
use blackbox::wait::{SOON, until};

use super::{dnsmasq, finds, host, register, rutter};

/// Its arguments are rutter, the unpacked systemd-resolved, and the text of `systemctl`.
const PREPARE: &str = r#"
mount -t tmpfs -o mode=755 tmpfs /run
mkdir -p /run/etc /run/work /run/bin /run/systemd/system
mount -t overlay -o lowerdir=/etc,upperdir=/run/etc,workdir=/run/work overlay /etc
rm -rf /etc/systemd /etc/dnsmasq* /etc/NetworkManager /etc/rutter* /etc/resolv.conf
mkdir -p /etc/systemd/system /etc/dnsmasq.d
echo 'hosts: files dns' > /etc/nsswitch.conf
echo 'nameserver 192.0.2.53' > /etc/resolv.conf
id systemd-resolve || echo systemd-resolve:x:990:990::/:/bin/false >> /etc/passwd

ln -s "$1" /run/bin/rutter
printf %s "$3" > /run/bin/systemctl
chmod +x /run/bin/systemctl
{ cat "$2/environment"; echo 'export PATH=/run/bin:$PATH HOME=/run'; } > /run/environment

ip link add eth0 type veth peer name other
ip address add 192.0.2.53/24 dev eth0
ip link set eth0 up
ip link set other up
"#;

/// The machine that runs the test may have Docker.
const INSTALL: &str = "rutter dns install -skip-docker";

const WEB: &[&str] = &["10.0.0.1", "10.0.0.2"];

struct Machine {
    _agent: Process,
    _upstream: Process,
    host: Host,
}

impl Machine {
    fn new() -> Result<Machine> {
        require(&["dbus-daemon"]);
        if !nix::unistd::geteuid().is_root() {
            skip("only root changes the user");
        }

        let host = host()?;
        let program = binary::rutter().display().to_string();
        let resolved = installed("resolved").display().to_string();
        let systemctl = include_str!("install/systemctl.sh");
        host.run(&["sh", "-ec", PREPARE, "sh", &program, &resolved, systemctl])?;

        let records = ["--host-record=known.example,www.shop.example,93.184.0.7", "--address=/#/"];
        let upstream = dnsmasq(&host, "192.0.2.53", &records)?;
        let agent = rutter(&host, &["-hcl", r#"alt_domain = "sd.local" cloud_map {}"#])?;
        Ok(Machine { _agent: agent, _upstream: upstream, host })
    }

    fn start_resolver(&self, address: &str, command: &[&str]) -> Result<Process> {
        self.expect(&format!("echo nameserver {address} > /etc/resolv.conf"), 0, "")?;

        let script = concat!(". /run/environment\n", include_str!("install/resolver.sh"));
        let launch = Launch::bare(&["--pid", "--kill-child", "sh", "-c", script, "sh"]);
        let launch = launch.program(Path::new("unshare")).args(command);
        let resolver = launch.under(&self.host.enter()).spawn()?;

        until("the resolver", SOON, || self.finds_other_names())
            .with_context(|| resolver.output())?;
        Ok(resolver)
    }

    /// Runs a shell command, which must exit with `code` and print `text`.
    fn expect(&self, command: &str, code: i32, text: &str) -> Result<String> {
        let script = format!(". /run/environment; exec 2>&1; {command}");
        let output = self.host.command(&["sh", "-ec", &script]).output()?;

        let printed = String::from_utf8(output.stdout)?;
        ensure!(
            output.status.code() == Some(code) && printed.contains(text),
            "`{command}` should exit with {code} and print {text:?}; {}:\n{printed}",
            output.status
        );
        Ok(printed)
    }

    fn files_and_interfaces(&self) -> Result<String> {
        self.expect("find /run/etc -print -type f -exec cksum {} + | sort; ip -4 -o address", 0, "")
    }

    fn finds_other_names(&self) -> Result<()> {
        finds(&self.host, "known.example", &["93.184.0.7"])?;
        finds(&self.host, "www.shop.example", &["93.184.0.7"])
    }

    /// Creates a namespace of Cloud Map, and waits until `status` misses its zone.
    fn add_zone(&self, zone: &str) -> Result<()> {
        self.host.curl(&[
            "-HX-Amz-Target: Route53AutoNaming_v20170314.CreatePrivateDnsNamespace",
            "-HContent-Type: application/x-amz-json-1.1",
            &format!(r#"-d{{"Name": "{zone}", "Vpc": "vpc-1"}}"#),
            "http://127.0.0.1:8550/",
        ])?;

        let fault = format!("does not forward {zone}");
        until("the zone", SOON, || self.expect("rutter status", 2, &fault)).map(drop)
    }

    fn installs_updates_and_uninstalls(&self) -> Result<()> {
        let original = self.files_and_interfaces()?;
        self.expect("rutter status", 0, "not set up")?;
        self.expect("rutter dns install -dry-run", 0, "==> /etc/")?;
        assert_eq!(self.files_and_interfaces()?, original);
        finds(&self.host, "web.service.consul", &[])?;

        self.expect(INSTALL, 0, "now forwards consul, ")?;
        self.expect(INSTALL, 0, "Nothing was changed")?;
        finds(&self.host, "web.service.consul", WEB)?;
        finds(&self.host, "web.service.sd.local", WEB)?;
        self.finds_other_names()?;

        // A denial is not cached.
        finds(&self.host, "late.service.consul", &[])?;
        register(&self.host, "late", "late", "10.0.0.4")?;
        until("a new service", SOON, || finds(&self.host, "late.service.consul", &["10.0.0.4"]))?;

        self.add_zone("apps")?;
        self.expect(INSTALL, 0, ", apps to")?;
        self.expect("dig +short apps SOA", 0, "hostmaster.apps.")?;

        // This zone would hide a name of the network's server.
        self.add_zone("shop.example")?;
        self.expect(INSTALL, 1, "-skip-zone=shop.example\nThe change was undone")?;
        self.finds_other_names()?;
        finds(&self.host, "web.service.consul", WEB)?;
        self.expect("rutter dns install -skip-zone=Shop.Example.", 0, "now forwards")?;
        self.expect("rutter status", 0, ", apps to 127.0.0.1:8600")?;

        self.expect("rutter leave; rutter dns uninstall", 0, "no longer forwards")?;
        self.expect("rutter dns uninstall", 0, "Nothing was changed")?;
        assert_eq!(self.files_and_interfaces()?, original);
        self.finds_other_names()
    }
}

#[test]
#[ignore = "full tier: other programs"]
fn dns_install_forwards_through_systemd_resolved() -> Result<()> {
    let machine = Machine::new()?;
    let configuration = "[Resolve]\nDNS=192.0.2.53\nFallbackDNS=\nDomains=~.\nDNSSEC=no\nLLMNR=no";
    machine.expect(&format!("echo '{configuration}' > /etc/systemd/resolved.conf"), 0, "")?;
    let _resolver = machine.start_resolver("127.0.0.53", &["systemd-resolved"])?;

    machine.installs_updates_and_uninstalls()
}

#[test]
#[ignore = "full tier: other programs"]
fn dns_install_forwards_through_dnsmasq_with_rebind_protection() -> Result<()> {
    let machine = Machine::new()?;
    let configuration = "no-resolv\nserver=192.0.2.53\nbind-interfaces\nlisten-address=127.0.0.1\n\
                         stop-dns-rebind\nconf-dir=/etc/dnsmasq.d";
    machine.expect(&format!("echo '{configuration}' > /etc/dnsmasq.conf"), 0, "")?;
    let _resolver = machine.start_resolver("127.0.0.1", &["dnsmasq", "--no-daemon"])?;

    machine.installs_updates_and_uninstalls()
}

#[test]
#[ignore = "full tier: other programs"]
fn dns_install_forwards_through_the_dnsmasq_of_network_manager() -> Result<()> {
    let machine = Machine::new()?;
    let prepare = "mkdir -p /etc/NetworkManager/dnsmasq.d; \
                   echo export SERVICE=NetworkManager >> /run/environment";
    machine.expect(prepare, 0, "")?;
    // NetworkManager passes these arguments, except that it names the upstream server on the system bus.
    let command = "dnsmasq --no-daemon --no-resolv --bind-interfaces --listen-address=127.0.0.1 \
                   --conf-file=/dev/null --conf-dir=/etc/NetworkManager/dnsmasq.d --server=192.0.2.53";
    let command = Vec::from_iter(command.split_whitespace());
    let _resolver = machine.start_resolver("127.0.0.1", &command)?;
    let original = machine.files_and_interfaces()?;

    machine.expect(INSTALL, 0, "through NetworkManager")?;
    finds(&machine.host, "web.service.consul", WEB)?;

    machine.expect("rutter dns uninstall", 0, "no longer forwards")?;
    finds(&machine.host, "web.service.consul", &[])?;
    assert_eq!(machine.files_and_interfaces()?, original);
    Ok(())
}

/// Amazon Linux 2023 is set up like this.
#[test]
#[ignore = "full tier: other programs"]
fn the_advice_of_dns_install_turns_the_stub_listener_on() -> Result<()> {
    let machine = Machine::new()?;
    let configuration = "[Resolve]\nDNS=192.0.2.53\nDNSSEC=no\nLLMNR=no\nDNSStubListener=no";
    machine.expect(&format!("echo '{configuration}' > /etc/systemd/resolved.conf"), 0, "")?;
    let _resolver = machine.start_resolver("192.0.2.53", &["systemd-resolved"])?;
    until("the resolver", SOON, || machine.expect("resolvectl status", 0, ""))?;

    let advice = machine.expect(INSTALL, 1, "DNSStubListener in /etc/systemd/resolved.conf")?;
    for command in advice.lines().filter(|line| line.starts_with("      ")) {
        machine.expect(command, 0, "")?;
    }
    until("the stub listener", SOON, || {
        machine.expect("grep 127.0.0.53 /etc/resolv.conf && resolvectl status", 0, "")
    })?;

    machine.expect(INSTALL, 0, "through systemd-resolved")?;
    finds(&machine.host, "web.service.consul", WEB)
}

#[test]
#[ignore = "full tier: other programs"]
fn dns_install_says_that_an_old_systemd_resolved_cannot_forward() -> Result<()> {
    let machine = Machine::new()?;
    let prepare = "printf '#!/bin/sh\necho systemd 239' > /run/bin/resolvectl; \
                   chmod +x /run/bin/resolvectl";
    machine.expect(prepare, 0, "")?;

    machine.expect(INSTALL, 1, "systemd-resolved 239 is too old").map(drop)
}

#[test]
#[ignore = "full tier: other programs"]
fn dns_install_prints_what_to_do_for_another_resolver() -> Result<()> {
    let machine = Machine::new()?;
    let original = machine.files_and_interfaces()?;

    machine.expect(INSTALL, 1, "port 8600, without DNSSEC validation: consul ")?;

    assert_eq!(machine.files_and_interfaces()?, original);
    Ok(())
}
