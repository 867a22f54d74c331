//! `rutter invite -datacenter`: secured datacenters that each have their own CA.

use std::fs;

use anyhow::{Context, Result, ensure};
use blackbox::cluster::eventually;
use blackbox::expect::{contains, fails_with};
use blackbox::setup::{Machine, Site};
use blackbox::tools::require;
use serde_json::{Value, json};

/// Lets the servers notice sooner that another datacenter has failed.
const QUICK_WAN: &str =
    r#"-hcl=gossip_wan { probe_interval = "1s" probe_timeout = "500ms" suspicion_mult = 3 }"#;

/// A former root is listed for twice the lifetime of its certificates.
const SHORT_CERTIFICATES: &str =
    r#"-hcl=connect { ca_config { leaf_cert_ttl = "4s" skip_validate = true } }"#;

/// The first servers of dc1 and dc2.
struct Pair {
    primary: Machine,
    secondary: Machine,
}

impl Pair {
    fn found(site: &Site, flags: &[&str]) -> Result<Pair> {
        let mut primary = site.machine("s1", 1)?;
        primary.init(flags)?;

        // Node names need to be unique only within a datacenter.
        let mut secondary = site.machine("t1", 2)?;
        secondary.join(
            &primary.rutter(&["invite", "-datacenter=DC2"])?,
            &[flags, &["-node=s1"]].concat(),
        )?;
        Ok(Pair { primary, secondary })
    }

    /// Waits until each datacenter can write to the other, with the token that its own user has saved.
    fn is_linked(&self) -> Result<()> {
        writes_to(&self.primary, "dc2")?;
        writes_to(&self.secondary, "dc1")
    }
}

fn prints(machine: &Machine, arguments: &[&str], part: &str) -> Result<()> {
    eventually(&arguments.join(" "), || contains(&machine.rutter(arguments)?, &[part]))
        .with_context(|| machine.log())
}

fn writes_to(machine: &Machine, datacenter: &str) -> Result<()> {
    prints(machine, &["kv", "put", "-datacenter", datacenter, "greeting", "hello"], "Success")
}

fn resolves(machine: &Machine, name: &str, address: &str) -> Result<()> {
    let dig = ["dig", "@127.0.0.1", "-p", "8600", "+short", name];
    eventually(name, || contains(&machine.host.run(&dig)?, &[address]))
        .with_context(|| machine.log())
}

/// Calls the machine's HTTP API with its user's token.
fn call(machine: &Machine, path: &str, flags: &[&str]) -> Result<Value> {
    let header = format!("X-Consul-Token: {}", machine.rutter(&["credentials", "-token"])?);
    let url = format!("http://127.0.0.1:8500{path}");

    Ok(serde_json::from_str(&machine.host.curl(&[&["-H", &header, &url], flags].concat())?)?)
}

/// Waits until a machine no longer accepts a token.
fn rejects(machine: &Machine, token: &str) -> Result<()> {
    eventually("the end of a token", || {
        fails_with(machine.rutter(&["acl", "token", "read", "-self", "-token", token]), "not found")
    })
}

fn restart(machine: &mut Machine) -> Result<()> {
    machine.spawn(&["join"])?;
    machine.wait_until_ready()
}

#[test]
#[ignore = "full tier: namespaces"]
fn an_invited_datacenter_grows_without_the_primary_and_takes_over_its_queries() -> Result<()> {
    require(&["curl", "dig"]);
    let site = Site::new()?;
    let mut pair = Pair::found(&site, &[])?;
    let Pair { primary, secondary } = &mut pair;

    // `join` has waited for both directions.
    secondary.rutter(&["acl", "policy", "create", "-name=shared", "-rules=operator = \"read\""])?;
    primary.rutter(&["acl", "policy", "read", "-name=shared"])?;
    prints(secondary, &["acl", "policy", "list"], "shared")?;
    refuses_mistakes(primary, secondary)?;

    primary.kill();
    restart(secondary)?;
    let mut agent = site.machine("a1", 3)?;
    agent.join(&secondary.rutter(&["invite", "-service=web"])?, &[])?;
    agent.rutter(&["services", "register", "-name=web", "-port=80"])?;
    resolves(&agent, "web.service.consul", "10.0.0.3")?;

    primary.init(&[])?;
    let query = json!({ "Name": "web", "Service": { "Service": "web", "Failover": { "Datacenters": ["dc2"] } } });
    call(primary, "/v1/query", &["-d", &query.to_string()])?;
    resolves(primary, "web.query.consul", "10.0.0.3")?;
    resolves(&agent, "consul.service.dc1.consul", "10.0.0.1")?;

    // Replication must spare the policy that the agent's user has got in dc2.
    primary.rutter(&["acl", "policy", "create", "-name=later"])?;
    prints(secondary, &["acl", "policy", "list"], "later")?;
    agent.rutter(&["reload"])?;

    let token = call(&agent, "/v1/acl/token/self", &[])?;
    primary.rutter(&[
        "acl",
        "token",
        "delete",
        "-accessor-id",
        token["AccessorID"].as_str().context("no accessor")?,
    ])?;
    for machine in [secondary, primary] {
        rejects(machine, token["SecretID"].as_str().context("no secret")?)?;
    }
    Ok(())
}

fn refuses_mistakes(primary: &Machine, secondary: &Machine) -> Result<()> {
    for (machine, command, cause) in [
        (primary, "invite -datacenter=dc2", "dc2 already exists"),
        (primary, "invite -datacenter=", "no valid datacenter name"),
        (primary, "invite -datacenter=dc3 -uses=3", "only its first server"),
        (secondary, "invite -datacenter=dc3", "on a node of dc1"),
    ] {
        fails_with(machine.rutter(&Vec::from_iter(command.split(' '))), cause)?;
    }

    let invitation = primary.rutter(&["invite", "-datacenter=dc3"])?;
    fails_with(secondary.rutter(&["join", "-dir=node", &invitation]), "already a node of dc2")?;
    prints(primary, &["invite", "list"], "datacenter=dc3  0/1")
}

/// Rotates a datacenter's root, and waits until it has dropped all former roots.
fn replace_root(server: &Machine, flags: &[&str]) -> Result<()> {
    server.rutter(&[&["connect", "ca", "rotate"], flags].concat())?;

    eventually("the removal of the former root", || {
        let listed = server.host.curl(&["http://127.0.0.1:8500/v1/connect/ca/roots"])?;
        ensure!(listed.matches("\"RootCert\"").count() == 1, "{listed}");
        Ok(())
    })
}

#[test]
#[ignore = "full tier: namespaces"]
fn each_datacenter_replaces_its_root_while_the_other_is_down() -> Result<()> {
    require(&["curl"]);
    let site = Site::new()?;
    let mut pair = Pair::found(&site, &[SHORT_CERTIFICATES])?;
    let former_root = pair.primary.rutter(&["credentials", "-roots"])?;

    pair.secondary.kill();
    replace_root(&pair.primary, &[])?;
    pair.primary.kill();

    restart(&mut pair.secondary)?;
    replace_root(&pair.secondary, &["-force-without-cross-signing"])?;
    pair.primary.init(&[])?;
    pair.is_linked()?;

    eventually("the end of the trust in the former root", || {
        let stored: Value =
            serde_json::from_slice(&fs::read(pair.secondary.dir().join("data/tls/node.json"))?)?;
        ensure!(stored["peer_roots"].as_str().is_some_and(|roots| !roots.contains(&former_root)));
        Ok(())
    })
}

/// Destroys a datacenter's only server, and rebuilds it from `last.snap` with this recovery secret.
fn rebuild(server: &mut Machine, secret: &[u8]) -> Result<()> {
    server.kill();
    fs::remove_dir_all(server.dir())?;

    fs::write(server.home().join("secret"), secret)?;
    server.init(&["-restore=last.snap", "-secret-file=secret", QUICK_WAN])
}

#[test]
#[ignore = "full tier: namespaces"]
fn one_recovery_secret_rebuilds_either_datacenter() -> Result<()> {
    require(&["dig"]);
    let site = Site::new()?;
    let mut pair = Pair::found(&site, &[QUICK_WAN])?;
    let secret = fs::read(pair.primary.dir().join("data/recovery.secret"))?;
    for server in [&pair.primary, &pair.secondary] {
        server.rutter(&["snapshot", "save", "last.snap"])?;
    }

    rebuild(&mut pair.secondary, &secret)?;
    pair.is_linked()?;

    // Only the backup tells the new primary that dc2 exists.
    pair.secondary.kill();
    rebuild(&mut pair.primary, &secret)?;
    let dig = ["dig", "@127.0.0.1", "-p", "8600", "consul.service.dc2.consul"];
    contains(&pair.primary.host.run(&dig)?, &["SERVFAIL"])?;

    pair.secondary.init(&[])?;
    pair.is_linked()
}

#[test]
#[ignore = "full tier: namespaces"]
fn ca_file_reconnects_a_primary_whose_backup_is_older_than_the_invitation() -> Result<()> {
    let site = Site::new()?;
    let mut pair = Pair { primary: site.machine("s1", 1)?, secondary: site.machine("t1", 2)? };
    pair.primary.init(&[QUICK_WAN])?;
    pair.primary.rutter(&["snapshot", "save", "last.snap"])?;
    pair.secondary.join(&pair.primary.rutter(&["invite", "-datacenter=dc2"])?, &[QUICK_WAN])?;

    let secret = fs::read(pair.primary.dir().join("data/recovery.secret"))?;
    rebuild(&mut pair.primary, &secret)?;
    fails_with(pair.primary.rutter(&["join", "-wan", "10.0.0.2"]), "certificate")?;

    let roots = pair.primary.home().join("dc2.pem");
    let setting = pair.primary.dir().join("config/reconnect.hcl");
    fs::write(&roots, pair.secondary.rutter(&["credentials", "-roots"])?)?;
    fs::write(&setting, format!("tls {{ internal_rpc {{ ca_file = {roots:?} }} }}"))?;
    pair.primary.rutter(&["reload"])?;
    prints(&pair.primary, &["join", "-wan", "10.0.0.2"], "Success")?;
    pair.is_linked()?;

    fs::remove_file(setting)?;
    pair.primary.init(&[])?;
    pair.is_linked()
}

#[test]
#[ignore = "full tier: namespaces"]
fn a_third_datacenter_reaches_the_second_until_it_is_shut_out() -> Result<()> {
    let site = Site::new()?;
    let Pair { primary, secondary } = Pair::found(&site, &[])?;
    let invitation = primary.rutter(&["invite", "-datacenter=dc3"])?;

    let mut third = site.machine("u1", 3)?;
    fails_with(third.join(&invitation, &["-datacenter=dc4"]), "for the datacenter \"dc3\"")?;
    fails_with(third.join(&invitation, &["-serf-wan-port=-1"]), "the invitation was not used")?;
    third.join(&invitation, &[])?;

    let mut further = site.machine("s2", 4)?;
    further.join(&secondary.rutter(&["invite", "-server"])?, &[])?;
    writes_to(&further, "dc3")?;
    writes_to(&third, "dc2")?;

    let token = third.rutter(&["credentials", "-token"])?;
    third.kill();
    fails_with(secondary.rutter(&["operator", "shut-out", "datacenter:dc3"]), "on a node of dc1")?;
    primary.rutter(&["operator", "shut-out", "datacenter:dc3"])?;
    rejects(&primary, &token)?;
    rejects(&further, &token)?;

    restart(&mut third)?;
    for address in ["10.0.0.1", "10.0.0.4"] {
        eventually("a refusal", || {
            fails_with(third.rutter(&["join", "-wan", address]), "certificate")
        })?;
    }

    primary.rutter(&["operator", "shut-out", "-undo", "datacenter:dc3"])?;
    writes_to(&third, "dc1")
}
