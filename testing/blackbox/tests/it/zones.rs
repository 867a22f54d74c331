//! Agents answer the zones of their servers, and a public listener shows nothing but the public zones. Decision 0093.

mod public;

use std::collections::BTreeSet;
use std::fs;
use std::net::SocketAddr;

use anyhow::{Context, Result, ensure};
use blackbox::aws::{CloudMap, records};
use blackbox::cluster::eventually;
use blackbox::own_machine::on_own_machine;
use blackbox::server::{Launch, Server};
use blackbox::setup::{Machine, Site};
use blackbox::tools::{Dug, dig, require};
use fakes::{Mesos, fixtures};
use serde_json::{Value, json};

/// The settings differ from the defaults, so that an agent with the defaults would answer differently.
const BLOCKS: &str = r#"
    mesos_dns { ttl = 17 ip_sources = ["host"] srv_record_default_weight = 3 compat = ["Q4"] }
    sink "vip" "names" { datapath = "none" range = "12.0.0.0/8" cluster_id = "one" }
    cloud_map { vpcs { "vpc-1" = ["10.0.0.2/32"] } vpc_default = "none" soa_rname = "ops@dns.test" }
"#;

fn local(port: u16) -> SocketAddr {
    SocketAddr::from(([127, 0, 0, 1], port))
}

/// Creates a namespace whose service `web` has one instance with this address, and returns the id of the namespace.
fn publish(api: &mut CloudMap, kind: &str, name: &str, address: &str) -> Result<String> {
    let namespace = api.namespace(kind, name)?;
    let service = api.service(&namespace, "web", records(&["A", "SRV"]))?;
    api.register(
        &service,
        "one",
        json!({ "AWS_INSTANCE_IPV4": address, "AWS_INSTANCE_PORT": "80" }),
    )?;
    Ok(namespace)
}

/// The response of a machine's own agent.
fn ask(machine: &Machine, words: &str) -> Result<Dug> {
    machine.host.in_its_network(|| dig(local(8600), words))
}

/// Waits until a response has this status, or else these records.
fn expect(what: &str, expected: &str, ask: impl Fn(&str) -> Result<Dug>) -> Result<()> {
    eventually(&format!("{what} is {expected}"), || {
        let dug = ask(what)?;
        ensure!(dug.status == expected || dug.data().join(" ") == expected, "{dug:?}");
        Ok(())
    })
}

/// The lines of the responses to a batch of queries, without their random order and the serials of SOA records.
fn responses(machine: &Machine, queries: &[String]) -> Result<BTreeSet<String>> {
    let file = machine.home().join("queries");
    fs::write(&file, queries.join("\n"))?;

    let options =
        ["+tcp", "+noall", "+comments", "+question", "+answer", "+authority", "+additional"];
    let server = ["dig", "@127.0.0.1", "-p8600", "-f", file.to_str().context("a path in UTF-8")?];
    let output = machine.host.run(&[&server[..], &options].concat())?;

    let mut lines = BTreeSet::new();
    for (nth, response) in output.split(";; Got answer:").enumerate() {
        for line in response.lines() {
            let mut words =
                Vec::from_iter(line.split(", id:").next().unwrap_or_default().split_whitespace());
            if words.len() == 11 && words[3] == "SOA" {
                words.remove(6);
            }
            lines.insert(format!("{nth} {}", words.join(" ")));
        }
    }
    Ok(lines)
}

fn queries() -> Vec<String> {
    let golden = fixtures::json("mesos/expected-records.json");
    let records = golden["settings"]["default"]["records"].as_array().into_iter().flatten();
    let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
    let mut all = BTreeSet::from_iter(
        records.map(|it| format!("{} {}", text(&it["name"]), text(&it["type"]))),
    );

    // All agents share this SRV record, and its additional section has the address of a random agent, also on a server.
    all.remove("_slave._tcp.mesos. SRV");

    for name in [
        "mesos",
        "nothing.marathon.mesos",
        "api.consul.l4lb.thisdcos.directory",
        "api.consul.l4lb.one.dcos.directory",
        "redis-tutorial.marathon.agentip.dcos.thisdcos.directory",
        "shop.example",
        "web.shop.example",
        "one.web.shop.example",
        "nothing.shop.example",
        "data-localhost",
    ] {
        all.extend(["A", "SRV", "SOA", "NS"].map(|kind| format!("{name} {kind}")));
    }
    all.into_iter().collect()
}

fn cached_instances(machine: &Machine) -> Result<u64> {
    let url = "http://127.0.0.1:8500/v1/agent/metrics?format=prometheus";
    let header = format!("X-Consul-Token: {}", machine.rutter(&["credentials", "-token"])?);
    let metrics = machine.host.run(&["curl", "-fsS", "-H", &header, url])?;

    let count = metrics
        .lines()
        .find_map(|line| line.strip_prefix("rutter_catalog_rows{table=\"instances\"} "));
    Ok(count.with_context(|| metrics.clone())?.parse()?)
}

/// Starts a server with all three kinds of zones, and with names in each.
fn serve_zones(server: &mut Machine, master: &Mesos) -> Result<()> {
    let source = format!(r#"source "mesos" "main" {{ masters = ["{}"] }}"#, master.url());
    fs::create_dir_all(server.dir().join("config"))?;
    fs::write(server.dir().join("config/zones.hcl"), source + BLOCKS)?;
    server.init(&[])?;

    server.rutter(&["services", "register", "-name=api", "-port=80", "-meta=VIP_0=/api:80"])?;
    server.rutter(&[
        "acl",
        "set-agent-token",
        "default",
        &server.rutter(&["credentials", "-token"])?,
    ])?;
    server.host.in_its_network(|| {
        let mut api = CloudMap::new(local(8550));
        publish(&mut api, "PublicDns", "shop.example", "10.1.0.1")?;
        publish(&mut api, "PrivateDns", "corp.internal", "10.1.0.2")
    })?;

    for name in ["redis-tutorial.marathon.mesos", "api.consul.l4lb.thisdcos.directory"] {
        eventually(name, || ask(server, name)?.data().first().map(drop).context("no address"))?;
    }
    Ok(())
}

#[test]
#[ignore = "full tier: namespaces"]
fn a_joined_agent_answers_as_its_server_does_also_after_a_restart_without_it() -> Result<()> {
    on_own_machine(&["dig", "curl"], || {
        let site = Site::new()?;
        let mut server = site.machine("s1", 1)?;
        let mut agent = site.machine("a1", 2)?;
        let master = server.host.in_its_network(|| Mesos::recorded(3))?;
        serve_zones(&mut server, &master)?;
        agent.join(&server.rutter(&["invite"])?, &[])?;

        // `dns install` forwards this list, and `join -dns` reads it without waiting.
        let status: Value =
            serde_json::from_str(&agent.cli().run(&["status", "-format=json"])?.out)?;
        for zone in ["mesos", "l4lb.thisdcos.directory"] {
            ensure!(status.to_string().contains(&format!("\"{zone}\"")), "no {zone} in {status}");
        }

        // The server pauses between two offers of its zones, so namespaces that are this new may come later.
        eventually("the namespaces", || {
            let status = agent.cli().run(&["status", "-format=json"])?.out;
            blackbox::expect::contains(&status, &["\"shop.example\"", "\"corp.internal\""])
        })?;

        expect("mesos SOA", "NOERROR", |words| ask(&agent, words))?;
        ensure!(cached_instances(&agent)? <= 1, "the agent caches rows that nobody has asked for");
        for port in [8123, 8550] {
            ensure!(
                agent
                    .host
                    .in_its_network(|| Ok(std::net::TcpStream::connect(local(port))?))
                    .is_err()
            );
        }

        // No query has fetched the rows of Cloud Map yet.
        let why = agent.cli().run(&["why", "web.shop.example"])?.out;
        ensure!(why.contains("NOERROR") && !why.contains("SERVFAIL"), "{why}");

        let queries = queries();
        let expected = responses(&server, &queries)?;
        ensure!(
            expected.iter().filter(|line| line.contains(" 17 IN ")).count() > 100,
            "{expected:#?}"
        );
        let answers_the_same = |agent: &Machine| {
            let found = responses(agent, &queries)?;
            let missing = Vec::from_iter(expected.difference(&found));
            let surplus = Vec::from_iter(found.difference(&expected));
            ensure!(found == expected, "missing: {missing:#?}\nsurplus: {surplus:#?}");
            Ok(())
        };
        answers_the_same(&agent)?;
        ensure!(cached_instances(&agent)? > 10);

        // The agent's machine is in the VPC, and this other address is not.
        agent.host.run(&["ip", "address", "add", "198.51.100.7/32", "dev", "lo"])?;
        ensure!(ask(&agent, "web.corp.internal")?.data() == ["10.1.0.2"]);
        ensure!(ask(&agent, "-b 198.51.100.7 web.corp.internal")?.status == "REFUSED");

        eventually("saved rows", || {
            let read = |name: &str| fs::read(agent.dir().join(name)).unwrap_or_default();
            let held = ["data/held-changes", "data/held"].map(read).concat();
            ensure!(String::from_utf8_lossy(&held).contains("corp.internal"));
            Ok(())
        })?;
        server.kill();
        agent.spawn(&["join"])?;
        expect("web.corp.internal", "10.1.0.2", |words| ask(&agent, words))?;

        // Only the age of the rows is new, which an extended error reports.
        let records = |lines: BTreeSet<String>| {
            Vec::from_iter(lines.into_iter().filter(|it| !it.contains("EDE")))
        };
        ensure!(records(responses(&agent, &queries)?) == records(expected));
        Ok(())
    })
}

#[test]
#[ignore = "full tier: namespaces"]
fn the_instances_of_a_removed_source_disappear_although_its_server_restarts() -> Result<()> {
    on_own_machine(&["dig"], || {
        let site = Site::new()?;
        let mut server = site.machine("s1", 1)?;
        let mut agent = site.machine("a1", 2)?;
        let master = server.host.in_its_network(|| Mesos::recorded(3))?;
        serve_zones(&mut server, &master)?;

        // With another node, the server waits for that node to take the source over.
        agent.join(&server.rutter(&["invite"])?, &[])?;
        eventually("the agent", || server.rutter(&["why", "@a1"]))?;

        ensure!(server.rutter(&["catalog", "services"])?.contains("redis"));
        fs::write(server.dir().join("config/zones.hcl"), BLOCKS)?;
        server.rutter(&["reload"])?;
        server.rutter(&["restart"])?;

        eventually("the withdrawal", || {
            let services = server.rutter(&["catalog", "services"])?;
            ensure!(services.contains("api") && !services.contains("redis"), "{services}");
            Ok(())
        })
    })
}

#[test]
#[ignore = "full tier: namespaces"]
fn a_joined_agent_shows_only_what_its_dns_token_may_read() -> Result<()> {
    on_own_machine(&["dig"], || {
        let site = Site::new()?;
        let mut server = site.machine("s1", 1)?;
        let mut agent = site.machine("a1", 2)?;
        let master = server.host.in_its_network(|| Mesos::recorded(3))?;
        serve_zones(&mut server, &master)?;

        // An agent that an older version has set up has the default.
        agent.join(&server.rutter(&["invite"])?, &[r#"-hcl=server_zones = "auto""#])?;
        let at_agent = |words: &str| ask(&agent, words);
        expect("web.shop.example", "10.1.0.1", at_agent)?;

        let narrow = |name: &str, services: &str| {
            let rules = format!(r#"-rules=node_prefix "" {{ policy = "read" }} {services}"#);
            server.rutter(&["acl", "policy", "create", "-name", name, &rules])?;
            let token =
                server.rutter(&["acl", "token", "create", "-policy-name", name, "-secret-only"])?;

            let operator = format!("-token={}", server.rutter(&["credentials", "-token"])?);
            agent.rutter(&["acl", "set-agent-token", &operator, "dns", &token])
        };

        narrow("redis", r#"service "redis-tutorial" { policy = "read" }"#)?;
        expect("web.shop.example", "NXDOMAIN", at_agent)?;
        expect("leader.mesos", "NXDOMAIN", at_agent)?;
        ensure!(at_agent("redis-tutorial.marathon.mesos")?.answer.len() == 1);

        narrow("nodes", "")?;
        expect("shop.example SOA", "REFUSED", at_agent)
    })
}

/// A node whose file `zones.hcl` a test can change.
struct Node {
    launch: Launch,
    process: Server,
}

impl Node {
    fn start(launch: Launch, text: &str) -> Result<Node> {
        let file = launch.dir().join("zones.hcl");
        fs::write(&file, text)?;

        let launch = launch.args(&["-config-file"]).args(&[&file]);
        Ok(Node { process: launch.start()?, launch })
    }

    fn reload(&self, text: &str) -> Result<()> {
        fs::write(self.launch.dir().join("zones.hcl"), text)?;
        self.process.cli().output(&["reload"]).map(drop)
    }

    fn expect(&self, what: &str, expected: &str) -> Result<()> {
        expect(what, expected, |words| self.process.dig(words))
    }
}

const ALL: &str = r#"server_zones = "all" "#;

#[test]
#[ignore = "full tier: other programs"]
fn an_agent_follows_the_blocks_and_the_namespaces_of_its_server() -> Result<()> {
    require(&["dig"]);
    let blocks = |keys: &str| format!("cloud_map {{ port = -1 {keys} }}\n");
    let server = Node::start(Launch::durable(), &blocks(""))?;
    let agent = Node::start(Launch::client_of(&server.process, "a1"), ALL)?;
    let mut api = CloudMap::new(server.process.http);

    publish(&mut api, "PrivateDns", "corp.internal", "10.1.0.2")?;
    let empty = api.namespace("PublicDns", "shop.example")?;
    agent.expect("web.corp.internal", "10.1.0.2")?;
    agent.expect("web.shop.example", "NXDOMAIN")?;

    api.operation("DeleteNamespace", json!({ "Id": empty }))?;
    agent.expect("web.shop.example", "REFUSED")?;

    let restricted = blocks(r#"vpcs { "vpc-1" = ["127.0.1.0/24"] }"#);
    server.reload(&(restricted.clone() + r#"sink "vip" "names" { datapath = "none" }"#))?;
    agent.expect("ready.spartan", "127.0.0.1")?;
    agent.expect("-b 127.0.1.5 web.corp.internal", "10.1.0.2")?;
    agent.expect("-b 127.0.2.5 web.corp.internal", "REFUSED")?;

    server.reload(&restricted)?;
    agent.expect("ready.spartan", "REFUSED")
}

#[test]
#[ignore = "full tier: other programs"]
fn an_agent_keeps_the_answers_that_its_own_configuration_gives() -> Result<()> {
    require(&["dig"]);
    let blocks = "cloud_map { port = -1 } mesos_dns { http_port = -1 }";
    let server = Node::start(Launch::durable(), blocks)?;
    publish(&mut CloudMap::new(server.process.http), "PublicDns", "shop.example", "10.1.0.1")?;

    let own = format!(r#"{ALL} mesos_dns {{ http_port = -1 domain = "own" }}"#);
    let agent = Node::start(Launch::client_of(&server.process, "a1"), &own)?;
    agent.expect("web.shop.example", "10.1.0.1")?;
    agent.expect("own SOA", "NOERROR")?;
    agent.expect("mesos SOA", "REFUSED")?;

    let recursor = Launch::dev().start()?;
    publish(&mut CloudMap::new(recursor.http), "PublicDns", "shop.example", "192.0.2.7")?;
    let address = recursor.dns;

    for (keys, expected) in [
        (format!(r#"zone_recursors {{ "shop.example" = ["{address}"] }}"#), "192.0.2.7"),
        (format!(r#"recursors = ["{address}"]"#), "10.1.0.1"),
        (format!(r#"recursors = ["{address}"] server_zones = "auto""#), "192.0.2.7"),
        (String::new(), "10.1.0.1"),
        // This agent was set up by hand.
        (r#"server_zones = "auto""#.to_owned(), "REFUSED"),
        (String::new(), "10.1.0.1"),
        (r#"server_zones = "none""#.to_owned(), "REFUSED"),
    ] {
        let base = if keys.contains("server_zones") { own.replace(ALL, "") } else { own.clone() };
        agent.reload(&format!("{base}\n{keys}"))?;
        agent.expect("web.shop.example", expected).context(keys)?;
    }
    Ok(())
}
