//! `rutter dev`: the commands that it prints must work when they are pasted.

use std::process::Command;
use std::time::Instant;

use anyhow::{Result, ensure};
use blackbox::expect::equals;
use blackbox::server::Launch;
use blackbox::tools::{self, printed};
use blackbox::wait::{SOON, until};
use nix::sys::signal::Signal;
use serde_json::json;

fn dev(words: &[&str]) -> Launch {
    Launch::bare(&["dev"]).args(words).args(&["-http-port", "0", "-dns-port", "0"])
}

/// The printed commands.
fn to_paste(output: &str) -> Vec<String> {
    let lines = output.lines().map(|l| l.trim().trim_start_matches("$ "));
    lines
        .filter(|l| l.starts_with("dig ") || l.starts_with("curl ") || l.contains(" why "))
        .map(str::to_owned)
        .collect()
}

#[test]
#[ignore = "full tier: other programs"]
fn the_printed_commands_work_as_soon_as_they_are_printed() -> Result<()> {
    tools::require(&["curl", "dig"]);
    let began = Instant::now();
    let server = dev(&[]).listen()?;
    let listening = began.elapsed();
    let lines = until("the commands, and an empty line after them", SOON, || {
        let output = server.process.output();
        let lines = to_paste(&output);
        ensure!(lines.iter().any(|l| l.starts_with("dig ")), "no dig line in:\n{output}");
        ensure!(lines.iter().any(|l| l.starts_with("curl ")), "no curl line in:\n{output}");
        ensure!(lines.iter().any(|l| l.contains("rutter why hello")), "no why line in:\n{output}");
        ensure!(output.ends_with("\n\n"), "the output is incomplete:\n{output}");
        Ok(lines)
    })?;
    println!(
        "rutter dev: listens after {listening:?}, commands printed after {:?}",
        began.elapsed()
    );
    for line in lines {
        let mut shell = Command::new("sh");
        shell.args(["-c", &line]);
        let text = printed(shell)?;
        let useful = if line.starts_with("dig ") && !line.contains("+short") {
            text.contains("status: NOERROR") && !text.contains("ANSWER: 0")
        } else {
            !text.trim().is_empty() && !text.trim().eq("[]") && !text.contains("not a recognized")
        };
        ensure!(useful, "`{line}` printed:\n{text}");
    }
    server.stop()
}

#[test]
#[ignore = "full tier: other programs"]
fn the_sample_is_a_real_service_with_a_real_check() -> Result<()> {
    let server = dev(&[]).start()?;
    let rows = until("hello to be passing", SOON, || {
        let rows = server.client().get_json("/v1/health/service/hello?passing")?;
        ensure!(rows.as_array().is_some_and(|r| r.len() == 1), "hello: {rows}");
        Ok(rows)
    })?;
    let service = &rows[0]["Service"];
    let host = service["Address"].as_str().filter(|a| !a.is_empty()).unwrap_or("127.0.0.1");
    let mut curl = Command::new("curl");
    curl.args(["-s", "--fail", &format!("http://{host}:{}/", service["Port"])]);
    ensure!(!printed(curl)?.is_empty(), "the sample's response is empty");
    let checks = rows[0]["Checks"].as_array().cloned().unwrap_or_default();
    let http = checks.iter().find(|c| c["ServiceID"] == service["ID"]);
    ensure!(
        http.is_some_and(|c| c["Type"] == "http" && c["Output"].to_string().contains("200")),
        "{checks:?}"
    );
    Ok(())
}

/// Runs the printed commands until all of them succeed.
fn run_all(lines: &[String]) -> Result<()> {
    for line in lines {
        until(line, SOON, || {
            let mut shell = Command::new("sh");
            shell.args(["-c", line]);
            let text = printed(shell)?;
            let failed = text.contains("SERVFAIL") || text.contains("ANSWER: 0");
            ensure!(!text.trim().is_empty() && !failed, "`{line}` printed:\n{text}");
            Ok(())
        })?;
    }
    Ok(())
}

#[test]
#[ignore = "full tier: other programs"]
fn three_servers_go_on_when_the_leader_is_killed() -> Result<()> {
    tools::require(&["curl", "dig"]);
    let temporary = tempfile::tempdir()?;
    let launch = dev(&["-servers=3"]).env("TMPDIR", temporary.path());
    let mut dev = launch.spawn()?;
    let output = until("the command that kills the leader", 3 * SOON, || {
        let output = dev.output();
        ensure!(output.contains("kill -9 ") && output.ends_with("\n\n"), "{output}");
        Ok(output)
    })?;
    let command = |line: &str| ["curl ", "dig ", "/"].iter().any(|is| line.starts_with(is));
    let lines: Vec<String> =
        output.lines().map(str::trim).filter(|line| command(line)).map(str::to_owned).collect();
    ensure!(lines.len() == 5, "{output}");
    run_all(&lines)?;

    let leader = output.lines().find_map(|line| line.trim().strip_prefix("kill -9 "));
    let leader: i32 = leader.unwrap_or_default().parse()?;
    nix::sys::signal::kill(nix::unistd::Pid::from_raw(leader), Signal::SIGKILL)?;
    dev.wait_for_output(&["was killed by signal 9; 2 of 3 go on"])?;
    let page = output.lines().find_map(|line| line.strip_prefix("The web UI is at "));
    let page =
        tools::run(&["curl", "--silent", "--fail", "--compressed", page.unwrap_or_default()])?;
    ensure!(page.contains("<html"), "{page}");
    run_all(&lines)?;

    dev.signal(Signal::SIGINT)?;
    ensure!(dev.wait_end(SOON)?.success(), "{}", dev.output());
    let left: Vec<_> = std::fs::read_dir(temporary.path())?.collect();
    ensure!(left.is_empty(), "temporary data remains: {left:?}");
    Ok(())
}

#[test]
#[ignore = "full tier: other programs"]
fn two_datacenters_answer_for_each_other() -> Result<()> {
    tools::require(&["curl", "dig"]);
    let mut dev = dev(&["-datacenters=2"]).spawn()?;
    let output = dev.wait_for_output(&["kill -9 "]).map(|_| dev.output())?;
    let commands = output
        .lines()
        .map(str::trim)
        .filter(|line| ["curl ", "dig ", "/"].iter().any(|is| line.starts_with(is)));
    let printed =
        commands.map(|line| tools::run(&["sh", "-c", line])).collect::<Result<String>>()?;
    ensure!(
        ["n2.dc2  127.0.0.2:", "is far", "n2.node.dc2.consul."]
            .iter()
            .all(|it| printed.contains(it)),
        "{printed}"
    );
    dev.signal(Signal::SIGINT)?;
    ensure!(dev.wait_end(SOON)?.success(), "{}", dev.output());
    Ok(())
}

#[test]
fn no_sample_leaves_the_catalog_empty() -> Result<()> {
    let server = dev(&["-no-sample"]).start()?;
    equals(server.client().get_json("/v1/catalog/services")?, json!({ "consul": [] }))?;
    for line in to_paste(&server.process.output()) {
        ensure!(!line.contains("hello"), "{line}");
    }
    server.stop()
}

#[test]
fn it_runs_without_a_reader_of_its_output() -> Result<()> {
    const CLOSED_PIPE: &str = r#"mkfifo pipe; true < pipe & exec "$0" "$@" > pipe"#;

    for unread in ["exec \"$0\" \"$@\" > /dev/full", CLOSED_PIPE] {
        let shell = ["sh", "-c", unread].map(str::to_owned);
        let mut process = Launch::dev().under(&shell).spawn()?;
        until("the log line of the start", SOON, || {
            let output = process.output();
            ensure!(output.contains("agent running"), "{unread}:\n{output}");
            Ok(())
        })?;
        ensure!(process.ended()?.is_none(), "{unread}: it ended");
        process.signal(Signal::SIGTERM)?;
        ensure!(process.wait_end(SOON)?.success(), "{unread}:\n{}", process.output());
    }
    Ok(())
}
