//! Resolvers find services by name: the system's resolver with a list of servers of which rutter is the first, and BIND
//! and Unbound through a delegation of the zone. Resolvers that forward `consul.` are in `page`.

mod install;
mod page;

use anyhow::{Result, ensure};
use blackbox::expect::contains;
use blackbox::netns::Host;
use blackbox::server::{Launch, Process};
use blackbox::tools::{find, require, skip};
use blackbox::wait::{SOON, until};

const TOOLS: &[&str] = &["dnsmasq", "getent", "curl", "dig", "ip", "unshare", "nsenter"];

fn host() -> Result<Host> {
    require(TOOLS);
    match Host::alone("host1") {
        Ok(host) => Ok(host),
        Err(error) => skip(format!("no namespace: {error:#}")),
    }
}

/// An agent in memory on Consul's default ports, with two instances of `web` and one of `data_base`.
fn rutter(host: &Host, words: &[&str]) -> Result<Process> {
    let launch = Launch::bare(&["agent", "-dev", "-node", "n1"]).args(words).under(&host.enter());
    let agent = launch.spawn()?;
    until("an agent that answers", SOON, || register(host, "web", "web-1", "10.0.0.1"))?;
    register(host, "web", "web-2", "10.0.0.2")?;
    register(host, "data_base", "db", "10.0.0.3")?;
    Ok(agent)
}

fn register(host: &Host, name: &str, id: &str, address: &str) -> Result<()> {
    let body = format!(r#"{{"Name":"{name}","ID":"{id}","Address":"{address}","Port":80}}"#);
    put(host, "/v1/agent/service/register", &body)
}

fn put(host: &Host, path: &str, body: &str) -> Result<()> {
    let url = format!("http://127.0.0.1:8500{path}");
    host.curl(&["--request", "PUT", "--data", body, &url]).map(drop)
}

/// dnsmasq at this address, configured only by these arguments.
fn dnsmasq(host: &Host, address: &str, words: &[&str]) -> Result<Process> {
    let listen = format!("--listen-address={address}");
    let common =
        ["--no-daemon", "--conf-file=/dev/null", "--no-resolv", "--no-hosts", "--bind-interfaces"];
    let program = find("dnsmasq").unwrap_or_default();
    let launch = Launch::bare(&common).args(&[&listen]).args(words).program(&program);
    let process = launch.under(&host.enter()).spawn()?;
    until("dnsmasq to answer", SOON, || {
        host.run(&["dig", &format!("@{address}"), "+tries=1", "+time=1", "known.example"])
    })?;
    Ok(process)
}

/// The addresses that the system's resolver returns, sorted; empty if the name does not exist.
fn addresses(host: &Host, name: &str) -> Result<Vec<String>> {
    let output = host.command(&["getent", "ahosts", name]).output()?;
    // getent exits with 2 if the name is not found.
    ensure!(matches!(output.status.code(), Some(0 | 2)), "{output:?}");
    let text = String::from_utf8(output.stdout)?;
    let mut found: Vec<_> =
        text.lines().filter_map(|line| Some(line.split_whitespace().next()?.to_owned())).collect();
    found.sort_unstable();
    found.dedup();
    Ok(found)
}

fn finds(host: &Host, name: &str, expected: &[&str]) -> Result<()> {
    let found = addresses(host, name)?;
    ensure!(found == expected, "{name}: {found:?} instead of {expected:?}");
    Ok(())
}

#[test]
#[ignore = "full tier: other programs"]
fn a_resolver_queries_its_next_server_for_names_outside_the_zone() -> Result<()> {
    let host = host()?;
    let _rutter = rutter(&host, &["-dns-port", "53"])?;
    // This server does not know `consul.`, like a provider's.
    let outside = ["--host-record=known.example,192.0.2.7", "--address=/consul/"];
    let _dnsmasq = dnsmasq(&host, "127.0.0.2", &outside)?;
    host.resolv_conf("nameserver 127.0.0.1\nnameserver 127.0.0.2\nsearch service.consul\n")?;

    contains(&host.run(&["dig", "@127.0.0.1", "known.example"])?, &["status: REFUSED"])?;
    let line = host.run(&["getent", "hosts", "known.example"])?;
    ensure!(line.split_whitespace().eq(["192.0.2.7", "known.example"]), "{line}");
    finds(&host, "web", &["10.0.0.1", "10.0.0.2"])?;
    finds(&host, "web.service.consul", &["10.0.0.1", "10.0.0.2"])?;
    finds(&host, "nothing.service.consul", &[])?;
    finds(&host, "nothing.example", &[])
}

/// The zone `example.net` with its delegation, and the reverse zone.
const ABOVE: &str = "$TTL 60
@ IN SOA ns hostmaster 1 3600 600 86400 5
@ IN NS ns
ns IN A 127.0.0.1
consul IN NS ns.consul
ns.consul IN A 127.0.0.2
";
const ADDRESSES: &str = "$TTL 60
@ IN SOA ns.example.net. hostmaster.example.net. 1 3600 600 86400 5
@ IN NS ns.example.net.
0.10 IN NS ns.consul.example.net.
";

/// BIND at 127.0.0.1 as a resolver with these zones and this setting of `qname-minimization`.
fn bind(host: &Host, minimization: &str) -> Result<Process> {
    let launch = Launch::bare(&["-g", "-n", "1", "-c"]).program(&find("named").unwrap_or_default());
    let directory = launch.dir().to_owned();
    let here = directory.display();
    let config = format!(
        r#"options {{ directory "{here}"; pid-file none; session-keyfile none; listen-on {{ 127.0.0.1; }};
        listen-on-v6 {{ none; }}; recursion yes; dnssec-validation no; empty-zones-enable no;
        qname-minimization {minimization}; }};
        controls {{ }};
        zone "example.net" {{ type primary; file "{here}/above"; }};
        zone "in-addr.arpa" {{ type primary; file "{here}/addresses"; }};"#
    );
    std::fs::write(directory.join("above"), ABOVE)?;
    std::fs::write(directory.join("addresses"), ADDRESSES)?;
    std::fs::write(directory.join("named.conf"), config)?;
    let process = launch.args(&[directory.join("named.conf")]).under(&host.enter()).spawn()?;
    answers(host, "127.0.0.1", "example.net")?;
    Ok(process)
}

/// Unbound at 127.0.0.3, which minimises query names, and takes NXDOMAIN to mean that nothing exists below that name.
fn unbound(host: &Host) -> Result<Process> {
    let launch = Launch::bare(&["-d", "-c"]).program(&find("unbound").unwrap_or_default());
    let file = launch.dir().join("unbound.conf");
    let config = r#"server:
        directory: ""
        chroot: ""
        username: ""
        pidfile: ""
        use-syslog: no
        interface: 127.0.0.3
        do-ip6: no
        do-not-query-localhost: no
        qname-minimisation-strict: yes
        harden-below-nxdomain: yes
        module-config: "iterator"
        local-zone: "10.in-addr.arpa." nodefault
    remote-control:
        control-enable: no
    stub-zone:
        name: "consul.example.net"
        stub-addr: 127.0.0.2
    stub-zone:
        name: "0.10.in-addr.arpa"
        stub-addr: 127.0.0.2
    "#;
    std::fs::write(&file, config)?;
    let process = launch.args(&[file]).under(&host.enter()).spawn()?;
    answers(host, "127.0.0.3", "consul.example.net")?;
    Ok(process)
}

fn answers(host: &Host, server: &str, zone: &str) -> Result<()> {
    let at = format!("@{server}");
    until(&format!("{server} to answer"), SOON, || {
        let output = host.run(&["dig", &at, "+tries=1", "+time=1", "+short", zone, "SOA"])?;
        ensure!(!output.is_empty(), "{output:?}");
        Ok(())
    })
}

#[test]
#[ignore = "full tier: other programs"]
fn resolvers_with_qname_minimisation_find_a_delegated_zone() -> Result<()> {
    require(&["named", "unbound"]);
    let host = host()?;
    let words = ["-domain", "consul.example.net", "-dns-port", "53", "-advertise", "127.0.0.2"];
    let dns = r#"addresses { dns = "127.0.0.2" } dns_config { soa { min_ttl = 60 } }"#;
    let _rutter = rutter(&host, &[&words[..], &["-hcl", dns]].concat())?;
    let dotted =
        r#"{"Node":"a.b.c","Address":"10.0.0.9","Service":{"Service":"db","Tags":["x.y"]}}"#;
    put(&host, "/v1/catalog/register", dotted)?;
    let everything = |server: &str| -> Result<()> {
        for (name, qtype, status, answer) in [
            ("db.service.consul.example.net", "AAAA", "NOERROR", ""),
            ("db.service.consul.example.net", "A", "NOERROR", "10.0.0.9"),
            ("x.y.db.service.dc1.consul.example.net", "A", "NOERROR", "10.0.0.9"),
            ("_db._tcp.service.consul.example.net", "SRV", "NOERROR", "a.b.c.node.dc1"),
            ("_db._tcp.consul.example.net", "SRV", "NOERROR", "a.b.c.node.dc1"),
            ("a.b.c.node.consul.example.net", "AAAA", "NOERROR", ""),
            ("a.b.c.node.consul.example.net", "A", "NOERROR", "10.0.0.9"),
            ("0a000009.addr.dc1.consul.example.net", "A", "NOERROR", "10.0.0.9"),
            ("nope.service.consul.example.net", "A", "NXDOMAIN", ""),
            ("ns.consul.example.net", "AAAA", "NOERROR", ""),
            ("9.0.0.10.in-addr.arpa", "PTR", "NOERROR", "a.b.c.node.dc1"),
            ("8.0.0.10.in-addr.arpa", "PTR", "NXDOMAIN", ""),
            ("db.service.consul.example.net", "A", "NOERROR", "10.0.0.9"),
        ] {
            let dug = host.run(&["dig", &format!("@{server}"), "+noadditional", name, qtype])?;
            let found = dug.lines().find(|line| line.starts_with(name)).unwrap_or_default();
            ensure!(dug.contains(&format!("status: {status}")), "{name} {qtype}: {dug}");
            ensure!(found.contains(answer) && answer.is_empty() == found.is_empty(), "{dug}");
        }
        Ok(())
    };
    let unbound = unbound(&host)?;
    everything("127.0.0.3")?;
    drop(unbound);
    for minimization in ["strict", "relaxed"] {
        let bind = bind(&host, minimization)?;
        everything("127.0.0.1")?;
        ensure!(!bind.output().contains("FORMERR"), "{}", bind.output());
    }
    Ok(())
}

/// Unbound at 127.0.0.3 with some names of its own; it queries no other server.
fn unbound_with_names(host: &Host) -> Result<Process> {
    let launch = Launch::bare(&["-d", "-c"]).program(&find("unbound").unwrap_or_default());
    let file = launch.dir().join("unbound.conf");
    let many = (1..=60).map(|n| format!("local-data: \"many.example. 60 A 192.0.2.{n}\"\n"));
    let config = format!(
        r#"server:
        directory: ""
        chroot: ""
        username: ""
        pidfile: ""
        use-syslog: no
        interface: 127.0.0.3
        do-ip6: no
        module-config: "iterator"
        local-zone: "." static
        local-data: "www.example. 60 A 192.0.2.7"
        local-data-ptr: "192.0.2.7 www.example"
        {}
    remote-control:
        control-enable: no
    "#,
        many.collect::<String>()
    );
    std::fs::write(&file, config)?;
    let process = launch.args(&[file]).under(&host.enter()).spawn()?;
    until("unbound to answer", SOON, || {
        host.run(&["dig", "@127.0.0.3", "+tries=1", "+time=1", "www.example"])
    })?;
    Ok(process)
}

#[test]
#[ignore = "full tier: other programs"]
fn a_host_needs_no_other_name_server_if_there_are_recursors() -> Result<()> {
    require(&["unbound"]);
    let host = host()?;
    let _unbound = unbound_with_names(&host)?;
    // It forwards names that it does not know to rutter, which is a common mistake.
    let back = [
        "--host-record=www.corp.example,192.0.2.8",
        "--host-record=known.example,192.0.2.9",
        "--server=127.0.0.1",
    ];
    let _dnsmasq = dnsmasq(&host, "127.0.0.2", &back)?;
    let hcl = r#"zone_recursors { "corp.example" = ["127.0.0.2"] }"#;
    // Nothing listens at the first one, and the second one is rutter itself.
    let words = ["-dns-port=53", "-recursor=127.0.0.4", "-recursor=127.0.0.1"];
    let agent = rutter(&host, &[&words[..], &["-recursor=127.0.0.3", "-hcl", hcl]].concat())?;
    agent.wait_for_output(&["dns recursor is this server itself and is not used"])?;
    host.resolv_conf("nameserver 127.0.0.1\nsearch service.consul\n")?;

    finds(&host, "web", &["10.0.0.1", "10.0.0.2"])?;
    finds(&host, "www.example", &["192.0.2.7"])?;
    finds(&host, "www.corp.example", &["192.0.2.8"])?;
    finds(&host, "nothing.example", &[])?;
    contains(&host.run(&["getent", "hosts", "192.0.2.7"])?, &["www.example"])?;
    // Too many for UDP: the C library queries again over TCP.
    let many = addresses(&host, "many.example")?;
    ensure!(many.len() == 60, "{many:?}");
    put(&host, "/v1/agent/service/register", r#"{"Name":"ext","Address":"www.example"}"#)?;
    finds(&host, "ext", &["192.0.2.7"])?;

    // A loop is found only while a query waits. If a stall lets that query time out first, the next one finds it.
    until("the warning about the loop", SOON, || {
        finds(&host, "loop.corp.example", &[])?;
        contains(&agent.output(), &["dns recursor forwards queries to this server"])
    })?;

    finds(&host, "www.corp.example", &["192.0.2.8"])?;
    finds(&host, "www.example", &["192.0.2.7"])
}
