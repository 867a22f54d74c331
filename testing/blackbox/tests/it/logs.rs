//! The log: its formats and levels, the id of a request on all its lines, files, and Consul's messages.

use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use blackbox::binary::rutter;
use blackbox::server::{Launch, Server};
use blackbox::tools::{curl, require};
use blackbox::wait::{SOON, until};
use serde_json::{Value, json};

/// The log lines of a server that are JSON.
fn lines(server: &Server) -> Vec<Value> {
    let output = server.process.output();
    output.lines().filter_map(|line| serde_json::from_str(line).ok()).collect()
}

/// Waits for a line with these fields and values.
fn line(server: &Server, expected: &Value) -> Result<Value> {
    let fields = expected.as_object().context("an object of fields")?;
    until(&format!("a line with {expected}"), SOON, || {
        let found = lines(server)
            .into_iter()
            .find(|line| fields.iter().all(|(name, value)| line.get(name) == Some(value)));
        found.with_context(|| format!("in:\n{}", server.process.output()))
    })
}

fn as_json(level: &str) -> Result<Server> {
    Launch::dev().args(&["-log-json", "-log-level", level]).start()
}

#[test]
#[ignore = "full tier: other programs"]
fn all_lines_of_a_request_have_its_id() -> Result<()> {
    require(&["curl"]);
    let server = as_json("debug")?;
    for (header, id, method, path, body) in [
        ("X-Request-Id", "from-a-proxy/1", "PUT", "/v1/kv/a", "1"),
        ("X-Rutter-Request-Id", "mine:2", "PUT", "/v1/agent/service/register", r#"{"Name":"w"}"#),
    ] {
        let sent = format!("{header}: {id}");
        let args = ["-H", &sent, "-X", method, "-d", body, "--dump-header", "-"];
        let (output, status) = curl(server.http, path, &args)?;
        ensure!(status == 200, "{output}");
        let back = format!("x-rutter-request-id: {id}\r\n");
        ensure!(output.to_lowercase().contains(&back), "{back:?} in {output}");
        line(
            &server,
            &json!({"@message": "answered", "request": id, "path": path, "status": 200}),
        )?;
        // The line is written with the author of the log entry.
        let committed = line(&server, &json!({"@message": "entry committed", "request": id}))?;
        ensure!(committed["index"].is_u64() && committed["@level"] == "debug", "{committed}");
    }
    Ok(())
}

#[test]
#[ignore = "full tier: other programs"]
fn an_invalid_request_id_is_replaced() -> Result<()> {
    require(&["curl"]);
    let server = Launch::dev().start()?;
    let long = "x".repeat(129);
    for id in ["", "two words", "tab\there", "ünïcode", &long] {
        let sent = format!("X-Rutter-Request-Id: {id}");
        let (output, _) = curl(server.http, "/v1/status/leader", &["-H", &sent, "-D", "-"])?;
        let back = output.lines().find_map(|line| {
            let (name, value) = line.split_once(": ")?;
            name.eq_ignore_ascii_case("x-rutter-request-id").then(|| value.trim().to_owned())
        });
        let back = back.with_context(|| format!("no id in {output}"))?;
        let own = back.len() == 32 && back.bytes().all(|sign| sign.is_ascii_hexdigit());
        ensure!(own, "{id:?} came back as {back:?}");
    }
    Ok(())
}

#[test]
fn a_service_name_that_dns_cannot_serve_is_logged_once() -> Result<()> {
    let server = as_json("info")?;
    for _ in 0..2 {
        server.client().register_service(r#"{"Name":"x_y"}"#)?;
    }
    server.client().register_service(r#"{"ID":"z","Name":"fine","Tags":["v.1"]}"#)?;
    line(&server, &json!({"@level": "warn", "@message": "registration", "instance": "z"}))?;
    let registrations = lines(&server).into_iter().filter(|line| line["instance"] == "x_y");
    let registrations: Vec<Value> =
        registrations.filter(|line| line["@message"] == "registration").collect();
    let [one] = &registrations[..] else { anyhow::bail!("{registrations:?}") };
    let words = "Service name \"x_y\" will not be discoverable via DNS due to invalid characters.";
    ensure!(one["warning"].as_str().is_some_and(|output| output.starts_with(words)), "{one}");
    Ok(())
}

#[test]
fn a_reload_changes_the_log_level() -> Result<()> {
    let launch = Launch::dev().config(&json!({"log_level": "ERR", "log_json": true}));
    let server = launch.start()?;
    ensure!(lines(&server).is_empty(), "{}", server.process.output());
    std::fs::write(
        launch.dir().join("config.json"),
        r#"{"log_level": "trace", "log_json": true}"#,
    )?;
    server.client().put_ok("/v1/agent/reload", "")?;
    server.client().put_ok("/v1/kv/a", "1")?;
    line(&server, &json!({"@level": "debug", "@message": "entry committed"}))?;
    Ok(())
}

fn files(directory: &Path) -> Result<Vec<PathBuf>> {
    let mut files = Vec::new();
    for entry in std::fs::read_dir(directory)? {
        files.push(entry?.path());
    }
    files.sort();
    Ok(files)
}

/// Control characters in a name and in a path, which a terminal would interpret, are escaped in both formats.
#[test]
fn control_characters_of_clients_are_escaped() -> Result<()> {
    const EVIL: [char; 6] = ['\u{1b}', '\u{7}', '\u{7f}', '\u{9b}', '\u{202e}', '\u{2066}'];
    let id: String = EVIL.iter().flat_map(|letter| [*letter, 'x']).collect();
    for format in [&[][..], &["-log-json"]] {
        let launch = Launch::dev();
        let directory = launch.dir().join("logs");
        std::fs::create_dir(&directory)?;
        let path = format!("{}/", directory.display());
        let launch = launch.args(&["-log-level", "debug", "-log-file", &path]).args(format);
        let server = launch.start()?;
        let mut client = server.client();
        let body = json!({"ID": id, "Name": "web", "Check": {"TTL": "1h", "Notes": id}});
        client.register_service(&body)?;
        // It is logged whether the request is accepted or rejected.
        client.get("/v1/kv/%1b%07%7f%c2%9b%e2%80%ae%e2%81%a6x")?;
        let shown = server.process.output();
        server.stop()?;
        let written = std::fs::read_to_string(&files(&directory)?[0])?;
        ensure!(written.contains("202ex"), "the name is not logged:\n{written}");
        for output in [shown, written] {
            ensure!(!output.contains(EVIL), "{output:?}");
        }
    }
    Ok(())
}

#[test]
fn lines_go_to_files_that_are_rotated_and_removed() -> Result<()> {
    let launch = Launch::dev();
    let directory = launch.dir().join("logs");
    std::fs::create_dir(&directory)?;
    let path = format!("{}/", directory.display());
    let launch = launch
        .args(&["-log-level", "debug", "-log-file", &path, "-log-rotate-bytes", "2000"])
        .args(&["-log-rotate-max-files", "2", "-log-rotate-duration", "1h"]);
    let server = launch.start()?;
    let mut client = server.client();
    for n in 0..100 {
        client.put_ok("/v1/kv/a", n.to_string())?;
    }
    server.stop()?; // afterwards no more lines are written
    let files = files(&directory)?;
    ensure!(files.len() == 3, "{files:?}");
    for file in &files {
        let name = file.file_name().unwrap_or_default().to_string_lossy().into_owned();
        ensure!(name.starts_with("rutter-") && name.ends_with(".log"), "{name}");
        let text = std::fs::read_to_string(file)?;
        ensure!(text.len() < 2500 && text.ends_with('\n'), "{name}: {text}");
        for line in text.lines() {
            let (time, rest) = line.split_once(' ').context("a time")?;
            ensure!(time.ends_with('Z') && rest.starts_with('['), "{line}");
        }
    }
    Ok(())
}

#[test]
fn a_log_file_that_cannot_be_written_prevents_the_start() -> Result<()> {
    let launch = Launch::dev().args(&["-log-file", "/nowhere/at/all.log"]);
    let (status, output) = launch.run()?;
    ensure!(
        status.code() == Some(1) && output.contains("log_file /nowhere/at/all.log"),
        "{output}"
    );
    Ok(())
}

#[test]
fn named_consul_it_logs_the_messages_that_scripts_wait_for() -> Result<()> {
    let launch = Launch::bare(&[]);
    let consul = launch.dir().join("consul");
    std::os::unix::fs::symlink(std::path::absolute(rutter())?, &consul)?;
    let data = launch.dir().join("data");
    let server = launch
        .program(&consul)
        .args(&["agent", "-server", "-bootstrap", "-node", "node1", "-bind", "127.0.0.1"])
        .args(&["-http-port", "0", "-dns-port", "0", "-server-port", "0", "-data-dir"])
        .args(&[data])
        .start()?;
    server.client().register_service(r#"{"Name":"web"}"#)?;
    let words = [
        "==> WARNING: Bootstrap mode enabled! Do not enable unless necessary\n",
        "==> Consul agent running!\n",
        " Version: '1.",
        " Node ID: '",
        " Node name: 'node1'\n",
        " Datacenter: 'dc1' (Segment: '<all>')\n",
        " Server: true (Bootstrap: true)\n",
        &format!(" Client Addr: [127.0.0.1] (HTTP: {}, HTTPS: -1, ", server.http.port()),
        &format!(" Cluster Addr: 127.0.0.1 (LAN: {}, WAN: ", server.gossip.port()),
        " Encrypt: Gossip: false, TLS-Outgoing: false, TLS-Incoming: false",
        "==> Log data will now stream in as it occurs:\n",
        "cluster leadership acquired\n",
        "New leader elected: node1\n",
        "member 'node1' joined, marking health alive\n",
        "Synced service 'consul'\n",
        "Synced service 'web'\n",
    ];
    server.process.wait_for_output(&words)?;
    server.stop()
}

#[test]
fn named_rutter_it_logs_its_own_messages() -> Result<()> {
    let server = Launch::dev().start()?;
    let words =
        ["==> rutter agent running!\n", " Data: in memory\n", "leadership taken up: node=n1"];
    let output = server.process.wait_for_output(&words)?;
    for word in ["Bootstrap mode enabled", "New leader elected", "Consul agent running"] {
        ensure!(!output.contains(word), "{word:?} in:\n{output}");
    }
    server.stop()
}
