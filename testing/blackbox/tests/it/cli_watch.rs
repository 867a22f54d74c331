//! The command `watch`: it prints one result, or runs a program for each change.

use std::path::Path;

use anyhow::{Context, Result, ensure};
use blackbox::addresses::own_loopback;
use blackbox::commands::{Cli, dev_agent};
use blackbox::expect::has_length;
use blackbox::server::{Launch, Process};
use blackbox::wait::{SOON, until};
use nix::sys::signal::Signal;
use serde_json::{Value, json};

fn seen(cli: &Cli, words: &[&str]) -> Result<Value> {
    let output = cli.output(&[&["watch"], words].concat())?;
    serde_json::from_str(&output).with_context(|| output)
}

/// A watch in the background whose program adds a line to a file at each run.
struct Watching {
    _process: Process,
    dir: tempfile::TempDir,
}

impl Watching {
    fn start(cli: &Cli, words: &[&str]) -> Result<Watching> {
        let dir = tempfile::tempdir()?;
        let file = dir.path().join("lines");
        let program = format!("(echo -n \"$CONSUL_INDEX \"; cat) >> {}", file.display());
        let words = [&["watch"], words, &[&program]].concat();
        Ok(Watching { _process: Process::capture(&mut cli.command(&words))?, dir })
    }

    fn file(&self) -> std::path::PathBuf {
        self.dir.path().join("lines")
    }

    /// Waits for this run of the program and returns its index and JSON.
    fn ran(&self, times: usize) -> Result<(u64, Value)> {
        until("runs of the program", SOON, || {
            let lines = lines(&self.file());
            ensure!(lines.len() == times, "{lines:?}");
            let (index, json) = lines[times - 1].split_once(' ').context("an index")?;
            Ok((index.parse()?, serde_json::from_str(json)?))
        })
    }
}

fn lines(file: &Path) -> Vec<String> {
    let text = std::fs::read_to_string(file).unwrap_or_default();
    text.split_inclusive('\n').filter(|l| l.ends_with('\n')).map(str::to_owned).collect()
}

#[test]
fn each_type_is_shown_once() -> Result<()> {
    let (server, cli) = dev_agent()?;
    cli.output(&["kv", "put", "a/b", "x"])?;
    cli.output(&["services", "register", "-name=web", "-port=80", "-tag=v1"])?;
    until("web in the catalog", SOON, || {
        has_length(&server.client().get_json("/v1/health/service/web")?, 1)
    })?;
    let output = cli.output(&["watch", "-type=key", "-key=a/b"])?;
    ensure!(
        output.starts_with("{\n    \"") && output.contains("    \"Key\": \"a/b\",\n"),
        "{output}"
    );
    ensure!(seen(&cli, &["-type=key", "-key", "none"])? == Value::Null, "a missing key");
    ensure!(seen(&cli, &["-type=keyprefix", "-prefix=a/"])?[0]["Value"] == "eA==", "keyprefix");
    ensure!(seen(&cli, &["-type=keyprefix", "-prefix=z/"])? == Value::Null, "an empty prefix");
    ensure!(seen(&cli, &["-type=services"])? == json!({ "consul": [], "web": ["v1"] }), "services");
    ensure!(seen(&cli, &["-type=nodes"])?[0]["Node"] == "n1", "nodes");
    let of_web = ["-type=service", "-service=web"];
    ensure!(seen(&cli, &of_web)?[0]["Service"]["Port"] == 80, "service");
    let passing = [&of_web[..], &["-tag=v1", "-passingonly=true"]].concat();
    ensure!(seen(&cli, &passing)?.as_array().is_some_and(|r| r.len() == 1), "passing");
    ensure!(seen(&cli, &[&of_web[..], &["-tag=v2"]].concat())? == json!([]), "another tag");
    ensure!(seen(&cli, &["-type=checks"])?[0]["CheckID"] == "serfHealth", "checks");
    ensure!(seen(&cli, &["-type=checks", "-state=critical"])? == json!([]), "no critical ones");
    ensure!(seen(&cli, &["-type=checks", "-service=web"])? == json!([]), "none of its own");
    let of_agent = ["-type=agent_service", "-service-id=web"];
    ensure!(seen(&cli, &of_agent)?["Service"] == "web", "agent_service");
    ensure!(seen(&cli, &["-type=event"])? == json!([]), "no events");
    cli.output(&["event", "-name=deploy", "1"])?;
    ensure!(seen(&cli, &["-type=event", "-name=deploy"])?[0]["Name"] == "deploy", "event");
    server.stop()
}

#[test]
fn a_missing_flag_has_consuls_message() -> Result<()> {
    let cli = Cli::new();
    for (words, diagnostic) in [
        (&["watch"][..], "Watch type must be specified\n"),
        (&["watch", "-type=nonsense"], "Unsupported watch type: nonsense\n"),
        (&["watch", "-type=connect_roots"], "Unsupported watch type: connect_roots\n"),
        (&["watch", "-type=agent_service"], "Must specify a single service_id to watch\n"),
        (&["watch", "-type=key"], "Must specify a single key to watch\n"),
        (&["watch", "-type=keyprefix"], "Must specify a single prefix to watch\n"),
        (&["watch", "-type=service"], "Must specify a single service to watch\n"),
        (
            &["watch", "-type=checks", "-service=a", "-state=any"],
            "Cannot specify service and state\n",
        ),
    ] {
        cli.fails(words, 1, diagnostic)?;
    }
    let ran = cli.run(&["watch", "-type=service", "-service=a", "-passingonly=maybe"])?;
    let begins = "Error: Failed to parse passingonly flag: ";
    ensure!(ran.code == 1 && ran.err.starts_with(begins), "{ran:?}");
    Ok(())
}

#[test]
fn a_program_runs_for_the_first_result_and_for_each_change() -> Result<()> {
    let (server, cli) = dev_agent()?;
    let watching = Watching::start(&cli, &["-type=key", "-key=a"])?;
    ensure!(watching.ran(1)?.1 == Value::Null, "a missing key");
    cli.output(&["kv", "put", "a", "1"])?;
    let (index, row) = watching.ran(2)?;
    ensure!(row["Value"] == "MQ==" && row["ModifyIndex"] == json!(index), "{index} {row}");
    cli.output(&["kv", "put", "other", "1"])?; // not watched
    cli.output(&["kv", "put", "a", "2"])?;
    ensure!(watching.ran(3)?.1["Value"] == "Mg==", "the second value");
    cli.output(&["kv", "delete", "a"])?;
    ensure!(watching.ran(4)?.1 == Value::Null, "gone again");
    server.stop()
}

#[test]
fn a_watch_that_is_stopped_also_stops_its_program() -> Result<()> {
    let (server, cli) = dev_agent()?;
    let directory = tempfile::tempdir()?;
    let file = directory.path().join("pid");
    let program = format!("sleep 600 & echo $! > {}; wait", file.display());
    let mut watch = Process::capture(&mut cli.command(&["watch", "-type=services", &program]))?;
    let pid = until("a running program", SOON, || lines(&file).pop().context("no process id"))?;

    watch.signal(Signal::SIGTERM)?;
    until("the end of the program", SOON, || {
        ensure!(!testkit::process::is_running(pid.trim()), "{pid} runs");
        Ok(())
    })?;
    ensure!(watch.wait_end(SOON)?.success());

    server.stop()
}

#[test]
fn a_program_does_not_run_for_an_equal_result() -> Result<()> {
    let (server, cli) = dev_agent()?;
    let watching = Watching::start(&cli, &["-type=services"])?;
    watching.ran(1)?;
    // The table's index increases, but the list of names stays the same.
    let body = json!({ "Node": "x", "Address": "10.0.0.1", "Service": { "Service": "consul" } });
    server.client().register_in_catalog(&body)?;
    cli.output(&["services", "register", "-name=web"])?;
    ensure!(watching.ran(2)?.1 == json!({ "consul": [], "web": [] }), "once more");
    server.stop()
}

#[test]
fn a_program_runs_for_new_events_only() -> Result<()> {
    let (server, cli) = dev_agent()?;
    cli.output(&["event", "-name=deploy", "old"])?;
    let watching = Watching::start(&cli, &["-type=event", "-name=deploy"])?;
    watching.ran(1)?;
    // An event's index is derived from its random id, so some of a dozen are lower than the one before.
    for round in 2..14 {
        cli.output(&["event", "-name=deploy", "new"])?;
        let (_, events) = watching.ran(round)?;
        let payloads: Vec<&Value> =
            events.as_array().into_iter().flatten().map(|e| &e["Payload"]).collect();
        ensure!(payloads == [&json!("bmV3")], "{events}");
    }
    server.stop()
}

#[test]
fn an_error_of_the_agent_ends_the_watch() -> Result<()> {
    let (server, cli) = dev_agent()?;
    let missing = cli.run(&["watch", "-type=agent_service", "-service-id=none", "true"])?;
    let begins = "Error: cannot query the agent: Unexpected response code: 404 (";
    ensure!(missing.code == 1 && missing.err.starts_with(begins), "{missing:?}");
    server.stop()
}

#[test]
fn a_watch_with_a_program_continues_after_a_restart_of_the_agent() -> Result<()> {
    let launch = Launch::dev().args(&["-client", &own_loopback().to_string()]);
    let server = launch.start()?;
    let cli = server.cli();
    let port = server.http.port().to_string();
    let watching = Watching::start(&cli, &["-type=key", "-key=a"])?;
    watching.ran(1)?;
    server.kill()?;
    let server = launch.args(&["-http-port", &port]).start()?;
    cli.output(&["kv", "put", "a", "1"])?;
    ensure!(watching.ran(2)?.1["Value"] == "MQ==", "the new agent's value");
    server.stop()
}

#[test]
fn a_program_that_fails_ends_the_watch() -> Result<()> {
    let (server, cli) = dev_agent()?;
    let words = ["watch", "-type=nodes", "-shell=false", "sh", "-c", "exit 4"];
    let diagnostic = "the program has failed: exit status 4\n";
    cli.fails(&words, 4, diagnostic)?;
    let directory = tempfile::tempdir()?;
    cli.named_consul(directory.path())?.fails(&words, 1, diagnostic)?;

    let ran = cli.run(&["watch", "-type=nodes", "-shell=false", "/no/such/program"])?;
    ensure!(ran.code == 1 && ran.err.starts_with("Error: cannot start the program: "), "{ran:?}");
    server.stop()
}
