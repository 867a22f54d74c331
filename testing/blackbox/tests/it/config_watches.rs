//! The watches of the configuration, with programs and HTTP servers as handlers.

use anyhow::{Result, ensure};
use blackbox::commands::Cli;
use blackbox::server::{Launch, is_running};
use blackbox::stand_in::{ANY_PORT, Exchange, Inbox, response};
use blackbox::wait::{SOON, until, until_true};
use serde_json::{Value, json};

/// A watch whose program appends the index and the result to a file of the agent's directory.
fn recorded(file: &str, mut watch: Value) -> Value {
    watch["args"] = json!(["sh", "-c", format!("echo \"$CONSUL_INDEX $(cat)\" >> {file}")]);
    watch
}

/// Waits until the last line of a file contains a text, and returns all lines.
fn last_has(launch: &Launch, file: &str, text: &str) -> Result<Vec<String>> {
    until(file, SOON, || {
        let all = std::fs::read_to_string(launch.dir().join(file))?;
        ensure!(
            all.ends_with('\n') && all.lines().last().is_some_and(|it| it.contains(text)),
            "{all}"
        );
        Ok(all.lines().map(str::to_owned).collect())
    })
}

fn configure(launch: &Launch, watches: &[&Value]) -> Result<()> {
    Ok(std::fs::write(launch.dir().join("config.json"), json!({ "watches": watches }).to_string())?)
}

#[test]
fn each_type_runs_its_program_for_changes() -> Result<()> {
    let types = [
        (json!({ "type": "key", "key": "a/b" }), r#"{"LockIndex":0,"Key":"a/b""#),
        (json!({ "type": "keyprefix", "prefix": "a/" }), r#"[{"LockIndex":0,"Key":"a/b""#),
        (json!({ "type": "services" }), r#""web":["blue"]"#),
        (json!({ "type": "nodes" }), "outside"),
        (json!({ "type": "service", "service": "web", "tag": "blue" }), r#""Port":80"#),
        (json!({ "type": "checks", "state": "critical" }), "service:web"),
        (json!({ "type": "event", "name": "deploy" }), r#""Payload":"djE=""#),
        (json!({ "type": "agent_service", "service_id": "web" }), "ContentHash"),
    ];
    let name = |watch: &Value| watch["type"].as_str().unwrap_or_default().to_owned();
    let watches: Vec<_> = types.iter().map(|(it, _)| recorded(&name(it), it.clone())).collect();
    let launch = Launch::dev().config(&json!({ "watches": watches }));
    let server = launch.start()?;
    last_has(&launch, "key", " null")?;
    let mut http = server.client();
    let web = json!({ "Name": "web", "Port": 80, "Tags": ["blue"], "Check": { "TTL": "1h" } });
    http.register_service(&web)?;
    http.register_in_catalog(r#"{"Node": "outside", "Address": "10.0.0.1"}"#)?;
    http.put_ok("/v1/kv/a/b", "1")?;
    http.put_ok("/v1/event/fire/deploy", "v1")?;
    for (watch, text) in &types {
        last_has(&launch, &name(watch), text)?;
    }
    let lines = last_has(&launch, "key", "a/b")?;
    let index = http.get("/v1/kv/a/b")?.index()?;
    ensure!(lines.len() == 2 && lines[1].starts_with(&format!("{index} ")), "{lines:?}");
    Ok(())
}

#[test]
fn a_watch_needs_no_http_port() -> Result<()> {
    let watch = recorded("seen", json!({ "type": "services" }));
    let config = json!({ "watches": [watch], "service": { "name": "web" } });
    let launch = Launch::dev().config(&config).hcl("ports { http = -1 }");
    let _agent = launch.spawn()?;
    last_has(&launch, "seen", "web").map(drop)
}

/// Waits for a request, and returns its text, with the head in lower case.
fn accept(inbox: &Inbox) -> Result<(String, Exchange)> {
    let exchange = inbox.receive(SOON)?;
    let text = exchange.head.to_lowercase() + &String::from_utf8_lossy(&exchange.body);
    Ok((text, exchange))
}

#[test]
fn an_http_handler_gets_later_results_after_a_timeout_and_an_error() -> Result<()> {
    let inbox = Inbox::start(ANY_PORT)?;
    let handler = json!({
        "path": format!("http://{}/changed?x=1", inbox.addr()),
        "method": "PUT", "timeout": "2s", "header": { "x-foo": ["bar", "baz"] },
    });
    let watch = json!({ "type": "key", "key": "k", "handler_type": "http", "http_handler_config": handler });
    let server = Launch::dev().config(&json!({ "watches": [watch] })).start()?;
    let (request, _silent) = accept(&inbox)?;
    ensure!(request.starts_with("put /changed?x=1 ") && request.ends_with("\nnull\n"), "{request}");
    for header in ["x-foo: bar", "x-foo: baz", "content-type: application/json"] {
        ensure!(request.contains(header), "{request}");
    }

    let mut http = server.client();
    http.put_ok("/v1/kv/k", "1")?;
    let (request, exchange) = accept(&inbox)?;
    exchange.finish(response("503 Busy", "later"))?;
    let index = format!("x-consul-index: {}\r", http.get("/v1/kv/k")?.index()?);
    ensure!(request.contains(&index) && request.contains(r#""Value":"MQ==""#), "{request}");
    server.process.wait_for_output(&["watch handler failed", "503", "output=later"])?;
    http.put_ok("/v1/kv/k", "2")?;
    ensure!(accept(&inbox)?.0.contains(r#""Value":"Mg==""#));
    Ok(())
}

#[test]
fn handlers_that_hang_or_fail_disturb_nothing_and_end_with_the_agent() -> Result<()> {
    let watch = |line: &str| json!({ "type": "key", "key": "k", "handler": line });
    let watches = [
        watch("trap '' TERM; sleep 600 & echo $! > hangs; wait"),
        watch("echo failed >> fails; head -c 1000000 /dev/zero | tr '\\0' x; echo why; exit 3"),
        // It leaves a daemon, which writes to the handler's output until the agent ends.
        watch(
            "test -e daemon || { while echo; do sleep 0.1; done & echo $! > daemon; }; cat >> goes",
        ),
        json!({ "type": "nodes", "args": ["/no/such/program"] }),
    ];
    let launch = Launch::dev().env("SHELL", "/bin/sh").config(&json!({ "watches": watches }));
    let server = launch.start()?;
    let pid = |file| last_has(&launch, file, "").map(|lines| lines.concat());
    let hangs = pid("hangs")?;
    let daemon = pid("daemon")?;
    server.process.wait_for_output(&["exit status 3", "xxwhy", "cannot start", "/no/such"])?;
    server.client().put_ok("/v1/kv/k", "1")?;
    last_has(&launch, "goes", "MQ==")?;
    until_true("a second run", SOON, || {
        last_has(&launch, "fails", "").is_ok_and(|it| it.len() == 2)
    })?;
    ensure!(is_running(&hangs) && is_running(&daemon));
    ensure!(server.process.output().len() < 100_000);
    server.stop()?;
    until_true("the handler has ended", SOON, || !is_running(&hangs))
}

#[test]
fn a_reload_starts_and_ends_watches_and_keeps_unchanged_ones() -> Result<()> {
    let stays = recorded("stays", json!({ "type": "event" }));
    let goes = json!({ "type": "nodes", "args": ["sh", "-c", "echo $$ > goes; exec sleep 600"] });
    let comes = recorded("comes", json!({ "type": "key", "key": "k" }));
    let launch = Launch::durable().config(&json!({ "watches": [stays, goes] }));
    let server = launch.start()?;
    let cli = server.cli();
    let pid = last_has(&launch, "goes", "")?.concat();
    last_has(&launch, "stays", "[]")?;
    cli.output(&["event", "-name=first"])?;
    last_has(&launch, "stays", "first")?;

    configure(&launch, &[&comes, &json!({ "type": "key", "args": ["x"] })])?;
    let refused = cli.run(&["reload"])?;
    ensure!(
        refused.err.contains("config.json:1: watches: Must specify a single key"),
        "{refused:?}"
    );
    ensure!(is_running(&pid) && !launch.dir().join("comes").exists());

    configure(&launch, &[&comes, &stays])?;
    cli.output(&["reload"])?;
    last_has(&launch, "comes", "null")?;
    until_true("the removed handler has ended", SOON, || !is_running(&pid))?;
    cli.output(&["event", "-name=second"])?;
    let lines = last_has(&launch, "stays", "second")?;
    ensure!(lines.len() == 3 && !lines[2].contains("first"), "{lines:?}");
    ensure!(!server.process.output().contains("needs a restart"));
    Ok(())
}

#[test]
fn an_invalid_watch_fails_validation_but_not_the_start() -> Result<()> {
    let watches =
        [json!({ "type": "key", "keys": "k" }), recorded("seen", json!({ "type": "nodes" }))];
    let launch = Launch::dev().config(&json!({ "data_dir": "unused", "watches": watches }));
    let diagnostic = "watches: invalid config key keys in a watch of type key; did you mean key?";
    let ran = Cli::new().run(&["validate", &launch.dir().join("config.json").to_string_lossy()])?;
    ensure!(ran.code == 1 && ran.err.contains(diagnostic), "{ran:?}");
    let server = launch.start()?;
    server.process.wait_for_output(&["a watch is not run", diagnostic])?;
    last_has(&launch, "seen", "Address")?;

    server.cli().run(&["reload"])?.has_error(0, &[diagnostic])
}
