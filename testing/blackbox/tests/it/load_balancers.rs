//! Invited load balancers: what `join` writes and keeps, and what each machine learns of them with only its own token.

use anyhow::{Result, ensure};
use blackbox::cluster::eventually;
use blackbox::expect::{contains, lacks};
use blackbox::setup::{Machine, Site};
use blackbox::tools::require;
use std::fs;
use std::net::TcpListener;
use std::os::unix::fs::PermissionsExt;
use std::path::PathBuf;

const SHOP: &str = "-meta=HAPROXY_GROUP=external -meta=HAPROXY_0_VHOST=shop.example";

/// A secured cluster. The machine `lb` has not joined yet.
struct Cluster {
    balancer: Machine,
    server: Machine,
    site: Site,
}

impl Cluster {
    fn start() -> Result<Cluster> {
        require(&["haproxy"]);
        let site = Site::new()?;
        let server = site.first_server()?;

        Ok(Cluster { balancer: site.machine("lb", 5)?, server, site })
    }

    fn invite(&self, flags: &str) -> Result<String> {
        self.server.rutter(&words(&format!("invite {flags}")))
    }

    /// Lets `lb` join with a new invitation.
    fn join_balancer(&mut self, flags: &str) -> Result<()> {
        let invitation = self.invite(flags)?;
        self.balancer.join(&invitation, &[])
    }

    /// A machine whose token may write these services, and a socket on port 8080 that stands for their programs.
    fn application(&self, flags: &str) -> Result<(Machine, TcpListener)> {
        let mut machine = self.site.machine("app", 2)?;
        machine.join(&self.invite(flags)?, &[])?;

        let listener = machine.host.in_its_network(|| Ok(TcpListener::bind("10.0.0.2:8080")?))?;
        Ok((machine, listener))
    }

    fn file(&self) -> PathBuf {
        self.balancer.dir().join("config/load-balancer.hcl")
    }

    fn edit(&self, old: &str, new: &str) -> Result<()> {
        let text = fs::read_to_string(self.file())?;
        contains(&text, &[old])?;
        Ok(fs::write(self.file(), text.replace(old, new))?)
    }

    fn add_key(&self, line: &str) -> Result<()> {
        self.edit("\"edge\" {\n", &format!("\"edge\" {{\n  {line}\n"))
    }

    /// The secret in the file of the load balancer.
    fn token(&self) -> Result<String> {
        let text = fs::read_to_string(self.file())?;
        let line = text.lines().find(|line| line.trim_start().starts_with("token"));
        Ok(line.and_then(|line| line.split('"').nth(1)).unwrap_or_default().to_owned())
    }
}

fn words(line: &str) -> Vec<&str> {
    line.split_whitespace().collect()
}

/// Repeats a command until its outcome has all these parts.
fn comes_to(machine: &Machine, line: &str, parts: &[&str]) -> Result<String> {
    eventually(line, || {
        let printed = machine.outcome(line)?;
        contains(&printed, parts)?;
        Ok(printed)
    })
}

/// Registers an instance, and waits until a proxy serves it without any warning.
fn publish(machine: &Machine, service: &str, flags: &str) -> Result<()> {
    machine.rutter(&words(&format!("services register -name={service} -port=8080 {flags}")))?;

    eventually("a published instance", || {
        let printed = machine.outcome(&format!("services find {service} -served"))?;
        contains(&printed, &["status: 0"])?;
        lacks(&printed, "Warning")
    })
}

/// Installs a program that only claims to be this version of HAProxy, and returns a `PATH` that finds it first.
fn path_with_haproxy(machine: &Machine, version: &str) -> Result<String> {
    let program = machine.home().join("haproxy");
    fs::write(&program, format!("#!/bin/sh\necho 'HAProxy version {version}'\n"))?;
    fs::set_permissions(&program, fs::Permissions::from_mode(0o755))?;

    Ok(format!("{}:{}", machine.home().display(), std::env::var("PATH")?))
}

#[test]
#[ignore = "full tier: root"]
fn a_load_balancer_opens_to_the_network_only_the_ports_that_name_its_group() -> Result<()> {
    let mut cluster = Cluster::start()?;
    cluster.join_balancer("-load-balancer")?;
    let (app, _program) = cluster.application("-service=web -service=db")?;
    let listens_at = |present: &[&str], absent: &[&str]| {
        eventually("HAProxy's ports", || {
            let sockets =
                blackbox::tools::printed(cluster.balancer.host.command(&["ss", "-Hltn"]))?;
            contains(&sockets, present)?;
            absent.iter().try_for_each(|address| lacks(&sockets, address))
        })
    };

    publish(&app, "db", "-service-port=10000")?;
    publish(&app, "web", "-service-port=10001 -meta=HAPROXY_GROUP=external")?;
    listens_at(
        &["127.0.0.1:9090", "127.0.0.1:9091", "127.0.0.1:10000", "0.0.0.0:10001"],
        &["0.0.0.0:909", "[::]:909", "0.0.0.0:10000", "[::]:10000"],
    )?;
    comes_to(&app, "why :10000", &["haproxy/edge on lb leads to 1 instance, on loopback only"])?;

    app.rutter(&words("route set :10000 db -group=external -wait"))?;
    lacks(&app.rutter(&["why", ":10000"])?, "loopback")?;
    listens_at(&["0.0.0.0:10000"], &["127.0.0.1:10000"])?;

    app.rutter(&words("route set :10000 db -group=* -wait"))?;
    listens_at(&["127.0.0.1:10000"], &["0.0.0.0:10000", "[::]:10000"])?;

    cluster.add_key(r#"service_port_address = "0.0.0.0""#)?;
    cluster.balancer.rutter(&["reload"])?;
    listens_at(&["0.0.0.0:10000"], &["127.0.0.1:10000"])
}

#[test]
#[ignore = "full tier: root"]
fn status_reports_a_route_whose_port_an_instance_on_the_load_balancer_takes() -> Result<()> {
    let mut cluster = Cluster::start()?;
    cluster.join_balancer("-load-balancer -service=local")?;
    let (app, _program) = cluster.application("-service=db")?;
    app.rutter(&words("services register -name=db -port=8080 -tag=primary"))?;
    comes_to(&app, "services find db", &["status: 0"])?;
    app.rutter(&words("route set :7000 db -tag=primary -group=external -wait=2m"))?;

    cluster.balancer.rutter(&words("services register -name=local -port=7000"))?;
    comes_to(
        &cluster.server,
        "status",
        &["status: 2", "the route :7000", "belongs to an instance"],
    )?;

    cluster.balancer.rutter(&words("services deregister -id=local"))?;
    comes_to(&cluster.server, "status", &["status: 2", "the route :7000", "a stopped instance"])?;
    Ok(())
}

#[test]
#[ignore = "full tier: root"]
fn the_owner_of_a_withheld_service_learns_the_label_and_the_remedy() -> Result<()> {
    let mut cluster = Cluster::start()?;
    cluster.join_balancer("-load-balancer")?;
    let (app, _program) = cluster.application("-service=web")?;
    publish(&app, "web", SHOP)?;

    let flags = format!("{SHOP} -meta=HAPROXY_0_BACKEND_HTTP_OPTIONS=#");
    app.rutter(&words(&format!("services register -name=web -port=8080 {flags}")))?;

    let report = ["HAPROXY_0_BACKEND_HTTP_OPTIONS", "withheld", "`trusted_services`"];
    comes_to(&app, "why web", &report)?;
    comes_to(&cluster.balancer, "sinks", &report)?;
    contains(&comes_to(&cluster.server, "status", &report)?, &["status: 2"])?;
    comes_to(&app, "services find web -served", &["status: 2", "does not publish it"])?;

    cluster.add_key(r#"trusted_services = ["web"]"#)?;
    cluster.balancer.rutter(&["reload"])?;
    publish(&app, "web", &flags)
}

#[test]
#[ignore = "full tier: root"]
fn joining_again_keeps_the_edits() -> Result<()> {
    let mut cluster = Cluster::start()?;
    cluster.join_balancer("-load-balancer")?;
    cluster.add_key("maxconn = 1234")?;
    let edited = fs::read_to_string(cluster.file())?;

    cluster.join_balancer("-load-balancer")?;
    ensure!(fs::read_to_string(cluster.file())? == edited);

    comes_to(&cluster.server, "status", &["status: 0", "Nothing needs attention"])?;
    contains(&cluster.balancer.outcome("status")?, &["status: 0"])?;
    contains(&cluster.balancer.outcome("sinks")?, &["status: 0"])?;
    lacks(&cluster.balancer.rutter(&["doctor"])?, "haproxy/edge")?;

    let old_token = cluster.token()?;
    let read = cluster.server.rutter(&[
        "acl",
        "token",
        "read",
        "-self",
        "-token",
        &old_token,
        "-format=json",
    ])?;
    let read: serde_json::Value = serde_json::from_str(&read)?;
    let accessor = read["AccessorID"].as_str().unwrap_or_default();
    cluster.server.rutter(&["acl", "token", "delete", "-accessor-id", accessor])?;

    cluster.join_balancer("-load-balancer")?;
    let new_token = cluster.token()?;
    ensure!(new_token != old_token);
    ensure!(fs::read_to_string(cluster.file())? == edited.replace(&old_token, &new_token));
    Ok(())
}

#[test]
#[ignore = "full tier: root"]
fn an_old_haproxy_fails_a_first_join_without_using_the_invitation() -> Result<()> {
    let mut cluster = Cluster::start()?;
    let invitation = cluster.invite("-load-balancer")?;
    let path = path_with_haproxy(&cluster.balancer, "2.4.22")?;

    let mut join = cluster.balancer.command(&["join", &invitation, "-dir=node"]);
    let refused = join.env("PATH", path).output()?;
    ensure!(!refused.status.success());
    contains(&String::from_utf8(refused.stderr)?, &["invitation was not used", "2.4 is too old"])?;
    ensure!(!cluster.file().exists());

    cluster.balancer.join(&invitation, &[])?;

    // A member starts nevertheless, with a new invitation or without any.
    let program = cluster.balancer.home().join("haproxy");
    cluster.add_key(&format!("program = {program:?}"))?;
    cluster.join_balancer("-load-balancer")?;
    contains(&cluster.balancer.log(), &["Warning: HAProxy 2.4 is too old"])?;

    cluster.balancer.spawn(&["join"])?;
    cluster.balancer.wait_until_ready()
}

#[test]
#[ignore = "full tier: root"]
fn a_refused_service_is_not_served_and_its_own_token_sees_why() -> Result<()> {
    let mut cluster = Cluster::start()?;
    cluster.join_balancer("-load-balancer")?;
    let (app, _program) = cluster.application("-service=web -service=blog")?;
    publish(&app, "web", SHOP)?;

    app.rutter(&words(&format!("services register -name=blog -port=8080 {SHOP}")))?;
    let refusal = ["status: 2", "haproxy/edge on lb does not publish it", "shop.example"];
    comes_to(&app, "services find blog -id=blog", &refusal)?;
    comes_to(&app, "why blog", &["haproxy/edge on lb reports", "shop.example"])?;
    comes_to(&app, "why blog -format=json", &["haproxy/edge on lb reports"])?;

    // The owner of another service learns nothing, unless it asks for this service, and then only the cause.
    let token =
        cluster.server.rutter(&words("acl token create -service-identity=web -secret-only"))?;
    let status = app.outcome(&format!("status -token={token}"))?;
    contains(&status, &["status: 2", "could not see all findings"])?;
    lacks(&status, "blog")?;
    lacks(&app.outcome(&format!("why web -token={token}"))?, "reports")?;
    let found = app.outcome(&format!("services find blog -served -token={token}"))?;
    contains(&found, &["status: 2", "does not publish it", "service:write"])?;
    lacks(&found, "shop.example")?;

    let finding = ["status: 2", "lb: the sink haproxy/edge reports", "shop.example", "Remedy"];
    for machine in [&app, &cluster.balancer, &cluster.server] {
        comes_to(machine, "status", &finding)?;
    }

    cluster.balancer.spawn(&["join"])?;
    cluster.balancer.wait_until_ready()?;
    // The load balancer shows only what its new process has found, so it comes first.
    for machine in [&cluster.balancer, &cluster.server, &app] {
        comes_to(machine, "status", &finding)?;
    }

    cluster.server.rutter(&words("operator silence -service=blog bad-input"))?;
    for machine in [&app, &cluster.balancer] {
        comes_to(machine, "status", &["status: 0"])?;
    }
    Ok(())
}

#[test]
#[ignore = "full tier: root"]
fn a_wait_warns_of_findings_and_of_an_instance_that_no_proxy_publishes() -> Result<()> {
    let mut cluster = Cluster::start()?;
    cluster.join_balancer("-load-balancer")?;
    let (app, _program) = cluster.application("-service=web -service=blog -service=db")?;

    app.rutter(&words(&format!(
        "services register -name=web -port=8080 {SHOP} -meta=HAPROXY_0_STIKY=true"
    )))?;
    comes_to(
        &app,
        "services find web -served",
        &["status: 0", "Warning: haproxy/edge on lb", "STIKY"],
    )?;

    app.rutter(&words("services register -name=blog -port=8080 -meta=HAPROXY_GROUP=externl"))?;
    comes_to(&app, "services find blog -served", &["status: 0", "Warning: no proxy"])?;

    publish(&app, "db", "")
}

#[test]
#[ignore = "full tier: root"]
fn an_instance_is_not_served_by_a_load_balancer_that_may_not_read_it_or_does_not_run() -> Result<()>
{
    let mut cluster = Cluster::start()?;
    cluster.join_balancer("-load-balancer")?;
    let (app, _program) = cluster.application("-service=web")?;
    publish(&app, "web", "-service-port=10000")?;

    let rules = r#"service "other" { policy = "read" } node_prefix "" { policy = "read" }"#;
    cluster.server.rutter(&["acl", "policy", "create", "-name=other", "-rules", rules])?;
    let narrow =
        cluster.server.rutter(&words("acl token create -policy-name=other -secret-only"))?;
    let issued = cluster.token()?;

    cluster.edit(&issued, &narrow)?;
    cluster.balancer.rutter(&["reload"])?;
    comes_to(&app, "services find web -served", &["status: 2", "on lb may not read it"])?;

    // Joining again repeats the issued token, which must not replace the user's choice.
    cluster.join_balancer("-service=exporter")?;
    ensure!(cluster.token()? == narrow);

    cluster.edit(&narrow, &issued)?;
    cluster.add_key("start = false")?;
    cluster.balancer.rutter(&["reload"])?;

    // A deploy from before the reload may still run, and HAProxy's master misses a signal while it loads a file.
    eventually("a load balancer without HAProxy", || {
        cluster.balancer.stop_haproxy();

        let printed = app.outcome("services find web -served")?;
        contains(&printed, &["status: 2", "no working proxy serves it"])
    })
}
