//! The findings that a node publishes about itself. Each test makes several mistakes at once, so that their delays overlap.

use anyhow::{Context, Result, ensure};
use blackbox::cluster::on_hosts;
use blackbox::commands::Cli;
use blackbox::expect::contains;
use blackbox::findings::{Finding, entries};
use blackbox::server::Launch;
use blackbox::tools::printed;
use blackbox::wait::until_at_ease;
use serde_json::{Value, json};
use std::fs::{self, Permissions};
use std::net::{TcpStream, UdpSocket};
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::time::Duration;

const ROOT: &str = "11111111-2222-4333-8444-555555555555";
const CERTIFICATE: &str = "dc1-server-consul-0.pem";
const KEY: &str = "dc1-server-consul-0-key.pem";

/// A self-signed CA certificate that expired on 2 January 2020.
const EXPIRED_CA: &str = include_str!("expired-ca.pem");

/// Waits for a kind of finding that has a long delay, with fewer commands than `Finding::wait_for` would run.
fn sit_out_delay(cli: &Cli, kind: &str, mut provoke: impl FnMut() -> Result<()>) -> Result<()> {
    until_at_ease(kind, Duration::from_secs(90), Duration::from_secs(1), || {
        provoke()?;
        let entries = entries(cli)?;
        ensure!(entries.iter().any(|entry| entry["Kind"] == kind), "{entries:?}");
        Ok(())
    })
}

fn reload(launch: &Launch, cli: &Cli, config: &Value) -> Result<()> {
    fs::write(launch.dir().join("config.json"), config.to_string())?;
    cli.run(&["reload"]).map(drop)
}

fn run_in(directory: &Path, cli: &Cli, words: &[&str]) -> Result<()> {
    let mut command = cli.command(words);
    command.current_dir(directory);
    printed(command).map(drop)
}

#[test]
fn a_server_reports_the_configuration_that_its_client_agent_does_not_apply() -> Result<()> {
    let server = Launch::durable().start()?;
    let launch = Launch::client_of(&server, "c1").config(&json!({"watches": [{"type": "none"}]}));
    fs::create_dir_all(launch.dir().join("data/services"))?;
    fs::write(launch.dir().join("data/services/web"), "{")?;
    let agent = launch.start()?;
    let cli = server.cli();
    let reload = |config| reload(&launch, &agent.cli(), &config);

    let lost = Finding::wait_for(&cli, "not-adopted", &["c1"])?;
    let invalid = Finding::wait_for(&cli, "config-not-applied", &["c1", "watch"])?;
    invalid.ends_by("correct it", || reload(json!({})))?;
    lost.ends_by("rutter reload", || Ok(()))?;

    reload(json!({"servce": {}}))?;
    let rejected = Finding::wait_for(&cli, "reload-rejected", &["c1", "config.json"])?;
    rejected.ends_by("correct the configuration", || reload(json!({"domain": "other"})))?;

    let pending = Finding::wait_for(&cli, "restart-needed", &["c1", "domain"])?;
    pending.ends_by("undo the change", || reload(json!({})))
}

#[test]
#[ignore = "full tier: waits out the delays of findings"]
fn failing_backups_logs_watches_and_recursors_are_reported_until_they_work() -> Result<()> {
    let recursor = UdpSocket::bind("127.0.0.1:0")?;
    let launch = Launch::durable().config(&json!({
        "snapshot": {"path": "backups", "interval": "2s"},
        "log_file": "logs/",
        "log_rotate_bytes": 1,
        "recursors": [recursor.local_addr()?],
        "watches": [{"type": "key", "key": "payroll", "args": ["test", "-e", "mended"]}],
    }));
    let path = |name| launch.dir().join(name);
    fs::write(path("backups"), "")?;
    fs::create_dir(path("logs"))?;

    let server = launch.start()?;
    let cli = server.cli();
    fs::rename(path("logs"), path("moved"))?;
    server.client().put_ok("/v1/kv/payroll", "1")?;
    let query = b"\0\x01\x01\0\0\x01\0\0\0\0\0\0\x07example\0\0\x01\0\x01";
    UdpSocket::bind("127.0.0.1:0")?.send_to(query, server.dns)?;
    sit_out_delay(&cli, "recursor-down", || Ok(()))?;

    let backup = Finding::wait_for(&cli, "backup-failing", &["backups"])?;
    contains(&cli.run(&["status"])?.out, &["none known", "backup-failing", "Remedy: check that"])?;
    backup.ends_by("writable directory", || Ok(fs::remove_file(path("backups"))?))?;
    contains(&cli.run(&["status"])?.out, &["saved on n1"])?;

    let log = Finding::wait_for(&cli, "log-failing", &["logs"])?;
    log.ends_by("make it writable", || Ok(fs::create_dir(path("logs"))?))?;

    let watch = Finding::wait_for(&cli, "watch-failing", &["handler"])?;
    ensure!(!watch.text.contains("payroll"), "operator:read includes no keys: {watch:?}");
    watch.ends_by("remove the cause", || {
        fs::write(path("mended"), "")?;
        server.client().put_ok("/v1/kv/payroll", "2")
    })?;

    // No client sends another query.
    Finding::wait_for(&cli, "recursor-down", &[])?.ends_by("start that resolver", || {
        std::thread::spawn(move || respond_without_records(&recursor));
        Ok(())
    })
}

fn respond_without_records(socket: &UdpSocket) -> Result<()> {
    const IS_RESPONSE: u8 = 0x80;
    let mut packet = [0; 512];

    loop {
        let (length, client) = socket.recv_from(&mut packet)?;
        packet[2] |= IS_RESPONSE;
        socket.send_to(&packet[..length], client)?;
    }
}

#[test]
#[ignore = "full tier: waits out the delays of findings"]
fn certificates_are_reported_until_their_files_are_replaced() -> Result<()> {
    let files = json!({"ca_file": "ca.pem", "cert_file": CERTIFICATE, "key_file": KEY});
    let launch = Launch::durable().config(&json!({"tls": {"defaults": files}}));
    let path = |name| launch.dir().join(name);
    let create =
        |days| run_in(launch.dir(), &Cli::new(), &["tls", "cert", "create", "-server", days]);

    run_in(launch.dir(), &Cli::new(), &["tls", "ca", "create"])?;
    create("-days=1")?;
    fs::write(path("ca.pem"), EXPIRED_CA)?;
    fs::set_permissions(path(KEY), Permissions::from_mode(0o644))?;

    let server = launch.start()?;
    let cli = server.cli();
    sit_out_delay(&cli, "certificate-expired", || Ok(()))?;

    let expired = Finding::wait_for(&cli, "certificate-expired", &["ca.pem", "2020-01-02"])?;
    expired.ends_by("replace the file", || {
        Ok(fs::copy(path("consul-agent-ca.pem"), path("ca.pem"))?)
    })?;

    let exposed = Finding::wait_for(&cli, "secret-exposed", &[KEY])?;
    exposed.ends_by("chmod o-r", || {
        Ok(fs::set_permissions(path(KEY), Permissions::from_mode(0o640))?)
    })?;

    fs::remove_file(path(CERTIFICATE))?;
    fs::remove_file(path(KEY))?;
    sit_out_delay(&cli, "certificate-not-renewed", || Ok(()))?;

    let expiring = Finding::wait_for(&cli, "certificate-expires", &[CERTIFICATE])?;
    let missing = Finding::wait_for(&cli, "certificate-not-renewed", &[CERTIFICATE])?;
    missing.ends_by("correct the file", || create("-days=365"))?;
    expiring.ends_by("replace the file", || Ok(()))
}

#[test]
#[ignore = "full tier: waits out the delays of findings"]
fn missing_tokens_of_dns_of_a_service_and_of_a_watch_are_reported() -> Result<()> {
    let mut config = json!({
        "acl": {"enabled": true, "default_policy": "deny", "tokens": {"initial_management": ROOT}},
        "service": {"name": "web", "token": "mistyped"},
        "watches": [{"type": "nodes", "token": "mistyped", "args": ["true"]}],
    });
    let launch = Launch::durable().config(&config);
    let server = launch.start_until_leader()?;
    let cli = server.cli().env("CONSUL_HTTP_TOKEN", ROOT);
    sit_out_delay(&cli, "registration-refused", || Ok(()))?;

    let dns = Finding::wait_for(&cli, "dns-token", &["has no token"])?;
    let service = Finding::wait_for(&cli, "registration-refused", &["web"])?;
    let query = Finding::wait_for(&cli, "watch-failing", &["cannot query"])?;
    let token = Finding::wait_for(&cli, "token-gone", &["a watch of type nodes"])?;

    config["acl"]["tokens"]["dns"] = ROOT.into();
    config["service"]["token"] = ROOT.into();
    config["watches"][0]["token"] = ROOT.into();
    dns.ends_by("acl.tokens.dns", || reload(&launch, &cli, &config))?;
    service.ends_by("a token that may write it", || Ok(()))?;
    query.ends_by("remove the cause", || Ok(()))?;
    token.ends_by("a valid token", || Ok(()))
}

#[test]
#[ignore = "full tier: slow"]
fn the_transition_of_operator_secure_is_a_problem_until_it_ends() -> Result<()> {
    let launch = Launch::durable();
    let server = launch.start()?;
    run_in(launch.dir(), &server.cli(), &["operator", "secure"])?;

    let token = fs::read_to_string(launch.dir().join("management.token")).context("no token")?;
    let cli = server.cli().env("CONSUL_HTTP_TOKEN", token.trim());

    // A script may ask at once, and without a token.
    for asker in [&cli, &server.cli()] {
        asker.run(&["status"])?.has_output(2, &["before-acls"])?;
    }
    let finding = Finding::wait_for(&cli, "anonymous-writes", &["keys"])?;
    cli.run(&["operator", "health"])?.has_output(2, &["before-acls"])?;
    finding.ends_by_its_command()?;

    let encryption = "gossip on, TLS between nodes verified, HTTPS optional";
    contains(&cli.run(&["status"])?.out, &["deny by default\n", encryption])
}

#[test]
#[ignore = "full tier: waits out the delays of findings"]
fn limits_are_reported_while_clients_keep_exceeding_them() -> Result<()> {
    let rates = json!({"mode": "enforcing", "write_rate": 0});
    let launch = Launch::durable().config(&json!({"limits": {"request_limits": rates}}));
    let server = launch.start()?;
    let agent = Launch::client_of(&server, "c1")
        .hcl("limits { http_max_conns_per_client = 4 }")
        .listen()?;
    let cli = server.cli();

    sit_out_delay(&cli, "limit-reached", || {
        server.client().put("/v1/kv/a", "")?;
        let _open = Vec::from_iter((0..8).map(|_| TcpStream::connect(agent.http)));
        contains(&json!(entries(&cli)?).to_string(), &["write_rate", "more connections"])
    })?;

    let connections = Finding::wait_for(&cli, "limit-reached", &["c1", "more connections"])?;
    let writes = Finding::wait_for(&cli, "limit-reached", &["write_rate"])?;
    writes.ends_by("raise the limit", || reload(&launch, &cli, &json!({})))?;
    connections.ends_by("reuse its connections", || Ok(()))
}

#[test]
#[ignore = "full tier: needs root for network namespaces"]
fn a_server_that_could_not_bind_a_port_says_so_until_its_restart() -> Result<()> {
    on_hosts(1, |cluster| {
        let node = &mut cluster.nodes[0];
        // The host does not have this address.
        node.start_with(&["-bootstrap", "-serf-wan-bind=192.0.2.1"])?;

        let finding = Finding::wait_for(&node.cli(), "port-unavailable", &["192.0.2.1"])?;
        finding.ends_by("restart that node", || {
            node.take().stop()?;
            node.start_with(&["-bootstrap"])
        })
    })
}
