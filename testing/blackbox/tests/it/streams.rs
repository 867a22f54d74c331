//! Server-sent events of what a name or a prefix answers.

use std::collections::BTreeMap;
use std::io::{BufRead, BufReader, Write};
use std::net::TcpStream;
use std::process::{Command, Stdio};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use blackbox::binary::workspace;
use blackbox::cluster::eventually;
use blackbox::server::{Launch, Server};
use blackbox::tools::{installed, require};
use serde_json::{Value, json};

/// A stream over HTTP/1.0, which has no chunks.
struct Events(BufReader<TcpStream>);

impl Events {
    fn open(server: &Server, path: &str, last: Option<u64>) -> Result<Events> {
        let mut stream = TcpStream::connect(server.http)?;
        stream.set_read_timeout(Some(Duration::from_secs(60)))?;
        let last = last.map(|id| format!("Last-Event-ID: {id}\r\n")).unwrap_or_default();
        write!(
            stream,
            "GET /v1/rutter/stream/{path} HTTP/1.0\r\nAccept-Encoding: gzip\r\n{last}\r\n"
        )?;
        let mut events = Events(BufReader::new(stream));
        let head = events.block()?;
        ensure!(head.get("Content-Type").is_some_and(|it| it == "text/event-stream"), "{head:?}");
        Ok(events)
    }

    /// The fields until the next empty line.
    fn block(&mut self) -> Result<BTreeMap<String, String>> {
        let mut fields = BTreeMap::new();
        loop {
            let line = (&mut self.0).lines().next().context("the stream has ended")??;
            match line.split_once(": ") {
                None if line.is_empty() => return Ok(fields),
                None => {}
                Some((name, value)) => {
                    ensure!(fields.insert(name.into(), value.into()).is_none(), "{name} twice")
                }
            }
        }
    }

    /// The id, or the name of an event without one, and the data.
    fn next(&mut self) -> Result<(String, Value)> {
        loop {
            let mut fields = self.block()?;
            if let Some(data) = fields.remove("data") {
                let name = fields.remove("id").or(fields.remove("event")).context("no id")?;
                return Ok((name, serde_json::from_str(&data)?));
            }
        }
    }

    fn data(&mut self) -> Result<Value> {
        Ok(self.next()?.1)
    }
}

fn register_with_status(at: &Server, service: &str, status: &str) -> Result<()> {
    let check = json!({ "CheckID": service, "ServiceID": service, "Status": status });
    let body = json!({ "Node": "n2", "Address": "10.0.0.2", "Service": { "Service": service }, "Check": check });
    at.client().register_in_catalog(&body)
}

#[test]
fn each_event_is_a_different_response_with_its_index() -> Result<()> {
    let server = Launch::dev().start()?;
    let mut events = Events::open(&server, "service/web?passing", None)?;
    ensure!(events.data()? == json!([]));
    for status in ["passing", "critical", "passing"] {
        register_with_status(&server, "other", status)?;
        register_with_status(&server, "web", status)?;
        let read = server.client().get("/v1/health/service/web?passing")?;
        ensure!(events.next()? == (read.index()?.to_string(), read.json()?));
    }
    Ok(())
}

#[test]
fn a_stream_resumes_without_repeating_or_missing_a_state() -> Result<()> {
    let server = Launch::dev().start()?;
    let mut http = server.client();
    http.put_ok("/v1/kv/app/a", "1")?;
    let id: u64 = Events::open(&server, "kv/app/", None)?.next()?.0.parse()?;
    let mut current = Events::open(&server, "kv/app/?index=1", Some(id))?;
    http.put_ok("/v1/kv/app/b", "2")?;
    ensure!(current.data()?[1]["Key"] == "app/b", "the state that it has is not repeated");
    http.delete("/v1/kv/app/?recurse")?;
    ensure!(current.data()? == json!([]));
    ensure!(Events::open(&server, &format!("kv/app/?index={id}"), None)?.data()? == json!([]));
    ensure!(
        Events::open(&server, "kv/app/a", Some(999_999))?.data()?.is_null(),
        "an index of another catalog"
    );
    Ok(())
}

#[test]
fn large_responses_are_one_event_and_waiting_streams_take_no_space_from_others() -> Result<()> {
    let server = Launch::dev().hcl("limits { http_max_conns_per_client = 1000 }").start()?;
    // Space for a chunk of each would be more than a client may have.
    let idle =
        (0..300).map(|_| Events::open(&server, "kv/idle", None)).collect::<Result<Vec<_>>>()?;
    let mut events = Events::open(&server, "kv/big/", None)?;
    events.data()?;
    for number in 1..=9 {
        server.client().put_ok(&format!("/v1/kv/big/{number}"), "\n".repeat(400_000))?;
        ensure!(events.data()?.as_array().map(Vec::len) == Some(number));
    }
    server.client().put_ok("/v1/kv/idle", "x")?;
    for mut events in idle {
        ensure!(events.data()?.is_null() && events.data()?[0]["Value"] == "eA==");
    }
    Ok(())
}

#[test]
fn what_cannot_be_followed_is_rejected_before_the_stream_begins() -> Result<()> {
    let server = Launch::dev()
        .config(&json!({ "http_config": { "block_endpoints": ["/v1/kv/secret"] } }))
        .start()?;
    for (path, status) in [
        ("", 404),
        ("agent/self", 404),
        ("acl/tokens", 404),
        ("kv/secret/a", 403),
        ("kv/%73ecret", 403),
        ("kv/a?raw", 400),
        ("kv/a?at=5", 400),
        ("kv/a?index=x", 400),
        ("kv/a?interval=often", 400),
        ("service/", 400),
        ("service/web?filter=(", 500),
        ("service/web?dc=nowhere", 500),
    ] {
        server
            .client()
            .get(&format!("/v1/rutter/stream/{path}"))?
            .expect_status(status)
            .context(path)?;
    }
    Ok(())
}

#[test]
fn a_stream_ends_with_its_token() -> Result<()> {
    let acl = json!({ "enabled": true, "default_policy": "deny", "tokens": { "initial_management": "root" } });
    let server = Launch::dev().config(&json!({ "acl": acl })).listen()?;
    let body = r#"{"Policies": [{"Name": "global-management"}]}"#;
    let token =
        eventually("a token", || server.client().put_ok("/v1/acl/token?token=root", body)?.json())?;
    let text = |name: &str| token[name].as_str().unwrap_or_default();
    server.client().get("/v1/rutter/stream/kv/a")?.expect_status(403)?;
    let mut events = Events::open(&server, &format!("kv/a?token={}", text("SecretID")), None)?;
    events.data()?;
    server.client().delete(&format!("/v1/acl/token/{}?token=root", text("AccessorID")))?;
    let (name, data) = events.next()?;
    ensure!(
        name == "end" && data == json!({ "Status": 403, "Error": "ACL not found" }),
        "{name} {data}"
    );
    ensure!(events.next().is_err());
    Ok(())
}

#[test]
fn a_stream_that_began_before_acls_ends_with_its_permissions() -> Result<()> {
    let launch = Launch::durable();
    let server = launch.start()?;
    let file = launch.dir().join("management.token");
    let mut events = Events::open(&server, "kv/a", None)?;
    events.data()?;
    let cli = server.cli();
    cli.output(&["operator", "secure", "-token-out", &file.display().to_string()])?;
    let token = std::fs::read_to_string(file)?;
    let timeouts = || {
        let metrics = server.client().get(&format!("/metrics?token={}", token.trim()))?;
        let metrics = metrics.expect_status(200)?.text();
        anyhow::Ok(metrics.lines().find(|line| line.contains("\"timed_out\"")).map(str::to_owned))
    };
    server.client().put_ok("/v1/kv/a", "x")?;
    ensure!(events.data()?[0]["Value"] == "eA==");
    let before = timeouts()?;
    cli.output(&["acl", "policy", "delete", "-name=before-acls", "-token", token.trim()])?;
    let (name, data) = events.next()?;
    ensure!(name == "end" && data["Status"] == 403, "{name} {data}");
    ensure!(timeouts()? == before, "the stream went on until its next heartbeat");
    Ok(())
}

#[test]
fn an_agent_without_servers_sends_the_last_response_with_its_age() -> Result<()> {
    let server = Launch::durable().start()?;
    let agent = Launch::client_of(&server, "c1")
        .start_until("a leader", |agent| agent.client().get_json("/v1/catalog/nodes"))?;
    let mut events = Events::open(&agent, "catalog/service/web", None)?;
    events.data()?;
    register_with_status(&server, "web", "passing")?;
    let last = events.data()?;
    server.kill()?;
    eventually("the loss of the leader", || {
        let mut events = Events::open(&agent, "catalog/service/web", None)?;
        let (name, status) = events.next()?;
        ensure!(
            name == "status" && status["KnownLeader"] == false && status["AgeSeconds"].is_u64(),
            "{status}"
        );
        ensure!(events.data()? == last && last[0]["ServiceName"] == "web");
        Ok(())
    })
}

#[test]
#[ignore = "full tier: other programs"]
fn an_event_source_goes_on_after_a_restart_of_the_server() -> Result<()> {
    require(&["node", "timeout"]);
    let packages = installed("node");
    let launch = Launch::durable();
    let server = launch.start()?;
    server.client().put_ok("/v1/kv/k", "one")?;
    let mut node = Command::new("timeout");
    node.args(["120", "node"]).arg(workspace().join("testing/clients/node/events.js"));
    node.args([&format!("http://{}/v1/rutter/stream/kv/k", server.http), "dHdv"]);
    let mut node =
        node.env("NODE_PATH", packages.join("node_modules")).stdout(Stdio::piped()).spawn()?;
    let mut lines = BufReader::new(node.stdout.take().context("no output")?).lines();
    ensure!(lines.next().context("no event")??.contains("b25l"));
    let launch = launch.args(&["-http-port", &server.http.port().to_string()]);
    server.stop()?;
    let server = launch.start()?;
    server.client().put_ok("/v1/kv/k", "two")?;
    let rest = lines.collect::<Result<Vec<_>, _>>()?;
    ensure!(node.wait()?.success() && rest.len() == 1, "{rest:?}");
    Ok(())
}
