//! Plants secrets wherever a user can put one, makes each part fail, and searches everything that the agent reports.
//!
//! A secret that begins with `PLANTED` may appear nowhere. One that begins with `PRINTED` is the output of a failing
//! command, which only the agent's own log and the complaints of its sinks may quote.

mod certificates;
mod peers;
mod requests;

use anyhow::{Context, Result, ensure};
use base64::prelude::{BASE64_STANDARD, Engine};
use blackbox::commands::Cli;
use blackbox::expect::contains;
use blackbox::own_machine::on_own_machine;
use blackbox::server::{Launch, Server};
use blackbox::tools::run;
use blackbox::wait::{SOON, until_at_ease};
use nix::sys::signal::Signal;
use peers::{Behaviour, Peer};
use regex::Regex;
use serde_json::json;
use std::collections::BTreeMap;
use std::fs;
use std::net::TcpListener;
use std::path::Path;
use std::time::Duration;

const MANAGEMENT: &str = "PLANTED_management";

#[test]
#[ignore = "full tier: needs a network of its own"]
fn no_planted_secret_is_reported_when_everything_fails() -> Result<()> {
    on_own_machine(&["openssl", "tar"], || {
        let peers = Peer::all_failing()?;
        let receiver = Peer::start("receiver", Behaviour::Status(200))?;
        let silent = TcpListener::bind("127.0.0.1:0")?;
        let mut outputs = Outputs::default();

        let launch = agent(&Peer::start("forbidden", Behaviour::Status(403))?)?;
        let server = launch.start()?;
        let cli = server.cli().env("CONSUL_HTTP_TOKEN", MANAGEMENT);

        // The capture begins first, because most failures are logged only once.
        let report = Launch::bare(&["debug", "-duration=1h", "-output=report"]).args(&[
            "-token",
            MANAGEMENT,
            "-http-addr",
            &server.http.to_string(),
        ]);
        wait_for("the management token", || cli.output(&["acl", "token", "list"]))?;
        let mut capture = report.spawn()?;
        server.process.wait_for_output(&["/v1/agent/monitor"])?;

        server.client().put_ok("/v1/kv/stored", "PLANTED_stored_value")?;
        server.client().put_ok("/v1/kv/printed", "PRINTED_stored_value")?;
        requests::write_auth_methods(&server, &peers, &mut outputs)?;
        requests::send_wrong_credentials(&server, &mut outputs)?;
        certificates::store_key(&server, &peers, &mut outputs)?;

        // The webhook starts later, so that each alert has the output of a check.
        let services =
            requests::register_checks(&server, &peers, &silent.local_addr()?.to_string())?;
        let checks = wait_for("all checks to fail", || failed_checks(&server, &services))?;
        outputs.add_public("check", &checks);

        let parts = write_parts(launch.dir(), &peers)?;
        fs::write(launch.dir().join("conf/alerts.hcl"), alerts(&receiver, &services))?;
        reload(&cli, &mut outputs)?;
        wait_for("all parts to fail", || all_have_failed(&server.process.output(), &parts))?;
        for service in &services {
            wait_for("an alert", || contains(&receiver.bodies(), &[&format!("\"{service}\"")]))?;
        }
        contains(&receiver.bodies(), &["connection refused", "may not use"])?;
        outputs.add_public("webhook", &receiver.bodies());

        add_findings(&cli, &server, &services, &mut outputs)?;
        add_files(&cli, launch.dir(), &mut outputs)?;
        add_findings_of_templates(&cli, launch.dir(), &mut outputs)?;

        capture.signal(Signal::SIGINT)?;
        ensure!(capture.wait_end(SOON)?.success(), "{}", capture.output());
        let archive = unpack(&report.dir().join("report.tar.gz"))?;
        contains(&archive, &["check rejected the new file", "watch handler failed"])?;
        outputs.add_public("archive", &archive);

        let log = server.process.output();
        contains(&log, &["PRINTED_stored_value", "PRINTED_by_program"])?;
        outputs.add_own("log", &log);

        ensure!(outputs.leaks.is_empty(), "{:#?}", outputs.leaks);
        Ok(())
    })
}

/// Searches what the agent reports.
struct Outputs {
    planted: Regex,
    printed: Regex,
    /// One line for each place and secret.
    leaks: BTreeMap<String, String>,
}

impl Default for Outputs {
    fn default() -> Outputs {
        // Basic authentication encodes a secret in one of three ways, depending on its offset.
        let encoded = ["PLANTE", "LANTED", "ANTED_"].map(|part| BASE64_STANDARD.encode(part));

        Outputs {
            planted: Regex::new(&format!("(?i-u:planted\\w*)|{}", encoded.join("|"))).unwrap(),
            printed: Regex::new("PRINTED[a-z_]*").unwrap(),
            leaks: BTreeMap::new(),
        }
    }
}

impl Outputs {
    /// Searches all later texts for a secret that cannot begin with `PLANTED`.
    fn plant(&mut self, secret: &str) {
        self.planted = Regex::new(&format!("{}|{}", self.planted, regex::escape(secret))).unwrap();
    }

    /// Adds a text that may quote the output of a failing command.
    fn add_own(&mut self, place: &str, text: &str) {
        self.search(&self.planted.clone(), place, text);
    }

    /// Adds a text that may contain no secret at all.
    fn add_public(&mut self, place: &str, text: &str) {
        self.add_own(place, text);
        self.search(&self.printed.clone(), place, text);
    }

    fn search(&mut self, pattern: &Regex, place: &str, text: &str) {
        for line in text.lines() {
            for secret in pattern.find_iter(line) {
                let excerpt = line.chars().take(400).collect();
                self.leaks.insert(format!("{place}: {}", secret.as_str()), excerpt);
            }
        }
    }
}

fn wait_for<T>(what: &str, probe: impl FnMut() -> Result<T>) -> Result<T> {
    until_at_ease(what, 8 * SOON, Duration::from_millis(500), probe)
}

fn for_peer(configuration: &str, peer: &Peer) -> String {
    configuration.replace("$NAME", peer.name).replace("$ADDRESS", &peer.address)
}

/// An agent whose cloud, proxy and Docker daemon are this peer.
fn agent(peer: &Peer) -> Result<Launch> {
    let launch = Launch::durable()
        .args(&["-config-dir=conf"])
        .env("AWS_EC2_METADATA_DISABLED", "true")
        .env("HTTPS_PROXY", format!("http://u:PLANTED_proxy@{}", peer.address))
        .env("NO_PROXY", "127.0.0.1")
        // The clients of AWS and Kubernetes send nothing on a machine without any certificate authority.
        .env("SSL_CERT_FILE", "/etc/ssl/cert.pem")
        .env("DOCKER_HOST", format!("tcp://u:PLANTED_docker_variable@{}", peer.address));

    for directory in ["conf", "audit"] {
        fs::create_dir(launch.dir().join(directory))?;
    }
    for (name, content) in [
        ("conf/start.hcl", for_peer(include_str!("secrets/start.hcl"), peer).as_str()),
        ("kubeconfig", include_str!("secrets/kubeconfig.yaml")),
        ("password", "PLANTED_in_a_file_of_credentials"),
        ("token.sh", "echo PLANTED_provider_token; exit 3"),
        ("print.sh", "echo PRINTED_by_program >&2; exit 3"),
        ("service.json", r#"{"service": {"name": "web", "address": "127.0.0.3", "port": 80}}"#),
    ] {
        fs::write(launch.dir().join(name), content)?;
    }

    Ok(launch)
}

/// Configures the sources, sinks and watches that must fail, and returns their configuration.
fn write_parts(directory: &Path, peers: &[Peer]) -> Result<String> {
    let key = run(&["openssl", "genrsa", "2048"])?;
    let mut parts = include_str!("secrets/local.hcl").to_owned();

    for peer in peers {
        parts += &for_peer(include_str!("secrets/remote.hcl"), peer);

        let url = format!("http://u:PLANTED_dcos@{}/?key=PLANTED_dcos_query", peer.address);
        let account = json!({ "uid": "u", "private_key": key, "login_endpoint": url });
        fs::write(directory.join(format!("dcos-{}.json", peer.name)), account.to_string())?;
    }

    fs::write(directory.join("conf/parts.hcl"), &parts)?;
    Ok(parts)
}

fn alerts(receiver: &Peer, services: &[String]) -> String {
    let url = format!("http://{}/PLANTED_alert_path", receiver.address);
    format!(r#"sink "webhook" "alerts" {{ url = "{url}" services = {services:?} delay = "0s" }}"#)
}

/// The outputs of the checks of these services, once each has run and failed.
fn failed_checks(server: &Server, services: &[String]) -> Result<String> {
    let critical = server.client().get_json("/v1/health/state/critical")?;
    let critical = critical.as_array().context("no list")?;

    let mut outputs = String::new();
    for service in services {
        let check = critical.iter().find(|check| check["ServiceName"] == *service);
        let output = check.and_then(|check| check["Output"].as_str()).unwrap_or_default();
        ensure!(!output.is_empty(), "the check of {service} has not failed");
        outputs += &format!("{output}\n");
    }

    Ok(outputs)
}

/// Requires a logged failure of each part in the configuration, and of those that run from the start.
fn all_have_failed(log: &str, parts: &str) -> Result<()> {
    let mut expected = Vec::from(
        ["scheduled snapshot failed", "metrics not sent", "provider=aws: ", "exec=sh: exit status"]
            .map(str::to_owned),
    );
    for line in parts.lines() {
        let words: Vec<&str> = line.split('"').collect();
        if let ["source " | "sink ", kind, _, name, ..] = words[..] {
            expected.push(format!("{kind}/{name} cause="));
        }
        if let Some(key) = words.iter().find(|word| word.starts_with("watched-")) {
            expected.push(format!("{key}\""));
        }
    }

    let failures = log.lines().filter(|line| line.contains("[WARN]") || line.contains("[ERROR]"));
    // The name of a source that each node runs ends with the node.
    let failures = Vec::from_iter(failures.map(|line| line.replace("/n1 cause=", " cause=")));
    expected.retain(|part| {
        !failures.iter().any(|line| line.contains(part) && line.contains(symptom(part)))
    });

    ensure!(expected.is_empty(), "{expected:?} are missing in:\n{}", failures.join("\n"));
    Ok(())
}

/// What shows that a part has reached its server, instead of failing for another reason.
fn symptom(part: &str) -> &'static str {
    if part.contains("/zk-") {
        "ZooKeeper cannot be read"
    } else if part.contains("denied") {
        " 401"
    } else if part.contains("broken") {
        " 500"
    } else {
        ""
    }
}

/// Adds the responses and the output of the commands with which an operator looks for the cause.
fn add_findings(
    cli: &Cli,
    server: &Server,
    services: &[String],
    outputs: &mut Outputs,
) -> Result<()> {
    // Published findings are listed only after a delay.
    wait_for("the published findings", || {
        contains(&cli.run(&["operator", "health"])?.out, &["n1: the source"])
    })?;

    let mut paths = Vec::from_iter(services.iter().map(|name| format!("rutter/why/{name}")));
    paths.extend(
        ["rutter/health", "rutter/doctor", "rutter/sources", "agent/metrics"].map(str::to_owned),
    );
    for path in paths {
        let response = server.client().get_json(&format!("/v1/{path}?token={MANAGEMENT}"))?;
        outputs.add_public(&path, &format!("{response:#}"));
    }

    let sinks = cli.run(&["sinks"])?.out;
    contains(&sinks, &["alert is not delivered", "PRINTED_by_program"])?;
    outputs.add_own("sinks", &sinks);

    Ok(())
}

/// Adds the findings of the failing commands and templates. A node lists only a bounded number of findings, so most other
/// parts are removed first.
fn add_findings_of_templates(cli: &Cli, directory: &Path, outputs: &mut Outputs) -> Result<()> {
    fs::write(directory.join("conf/parts.hcl"), include_str!("secrets/local.hcl"))?;
    reload(cli, outputs)?;

    wait_for("the findings of the templates", || {
        let findings = cli.run(&["operator", "health"])?.out;
        outputs.add_public("findings", &findings);
        contains(&findings, &["template/check", "template/reload", "template/go"])
    })
}

/// Reloads the configuration, and adds the warnings that the command prints.
fn reload(cli: &Cli, outputs: &mut Outputs) -> Result<()> {
    let ran = cli.run(&["reload"])?;
    ensure!(ran.code == 0, "{ran:?}");

    outputs.add_public("reload", &ran.err);
    Ok(())
}

/// Adds the audit log, and a second archive. The first has read the findings before there were any.
fn add_files(cli: &Cli, directory: &Path, outputs: &mut Outputs) -> Result<()> {
    let path = directory.join("later.tar.gz");
    cli.output(&["debug", "-capture=members", &format!("-output={}", path.display())])?;
    let archive = unpack(&path)?;
    contains(&archive, &["see `rutter sources`"])?;
    outputs.add_public("later archive", &archive);

    let file = fs::read_dir(directory.join("audit"))?.next().context("no audit log")??;
    let audit = fs::read_to_string(file.path())?;
    contains(&audit, &["/v1/acl/login"])?;
    outputs.add_public("audit log", &audit);

    Ok(())
}

fn unpack(archive: &Path) -> Result<String> {
    run(&["tar", "-xzOf", &archive.to_string_lossy()])
}
