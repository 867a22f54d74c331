//! The command `lock`: a program runs only while its lock is held.

use std::process::Stdio;

use anyhow::{Result, ensure};
use blackbox::commands::{Cli, dev_agent};
use blackbox::expect::equals;
use blackbox::relay::Relay;
use blackbox::server::{Process, Server, is_running};
use blackbox::wait::{SOON, until};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use serde_json::{Value, json};

fn keys(server: &Server, prefix: &str) -> Result<Value> {
    let answer = server.client().get(&format!("/v1/kv/{prefix}?keys"))?;
    if answer.status == 404 { Ok(json!([])) } else { answer.json() }
}

fn sessions(server: &Server) -> Result<Value> {
    server.client().get_json("/v1/session/list")
}

/// A command in the background, killed when this value is dropped.
struct Running(Process);

impl Running {
    fn start(cli: &Cli, words: &[&str]) -> Result<Running> {
        let mut command = cli.command(words);
        Ok(Running(Process::spawn(command.stdout(Stdio::null()).stderr(Stdio::null()))?))
    }

    fn end(&mut self) -> Result<i32> {
        Ok(self.0.wait_end(SOON)?.code().unwrap_or(-1))
    }
}

/// A program that creates `held` when it starts, and `ended` when it gets TERM.
fn until_term(held: &std::path::Path, ended: &std::path::Path) -> String {
    format!(
        "trap 'touch {}; exit 0' TERM; touch {}; while true; do sleep 0.05; done",
        ended.display(),
        held.display()
    )
}

/// Waits until a file exists.
fn appears(path: &std::path::Path) -> Result<()> {
    until("a file of the program", SOON, || {
        ensure!(path.exists(), "no {}", path.display());
        Ok(())
    })
}

#[test]
fn a_program_runs_with_the_lock_and_leaves_nothing_behind() -> Result<()> {
    let (server, cli) = dev_agent()?;
    equals(cli.output(&["lock", "a/b", "echo held=$CONSUL_LOCK_HELD"])?, "held=true\n")?;
    equals(cli.output(&["lock", "-shell=false", "a/b", "echo", "-n", "$HOME"])?, "$HOME")?;
    ensure!(keys(&server, "a")? == json!([]) && sessions(&server)? == json!([]), "nothing is left");
    let ran = cli.run_with(&["lock", "-pass-stdin", "a", "cat"], "given")?;
    ensure!(ran.out == "given" && ran.code == 0, "{ran:?}");
    let ran = cli.run_with(&["lock", "a", "cat"], "not given")?;
    ensure!(ran.out.is_empty() && ran.code == 0, "{ran:?}");
    let output = cli.output(&["lock", "-verbose", "a", "true"])?;
    let expected = "Setting up lock at path: a/.lock\nAttempting lock acquisition\nStarting handler\n\
                    Child terminated, releasing lock\nCleanup succeeded\n";
    ensure!(output == expected, "{output}");
    server.stop()
}

#[test]
fn the_exit_code_is_the_programs_but_under_the_name_consul_only_with_its_flag() -> Result<()> {
    let (server, cli) = dev_agent()?;
    let diagnostic = "the program has failed: exit status 3\n";
    cli.fails(&["lock", "a", "exit 3"], 3, diagnostic)?;
    cli.fails(&["lock", "a", "kill -9 $$"], 137, "the program has failed: signal: killed\n")?;

    let directory = tempfile::tempdir()?;
    let consul = cli.named_consul(directory.path())?;
    consul.fails(&["lock", "a", "exit 3"], 0, diagnostic)?;
    consul.fails(&["lock", "-child-exit-code", "a", "exit 3"], 2, diagnostic)?;

    cli.fails(&["lock", "-child-exit-code", "a", "exit 3"], 2, diagnostic)?;
    cli.fails(&["lock", "-child-exit-code", "a", "exit 0"], 0, "")?;
    let missing = "Key prefix and child command must be specified\n";
    cli.fails(&["lock", "a"], 1, missing)?;
    cli.fails(&["lock", "-n=0", "a", "true"], 1, "Lock holder limit must be positive\n")?;
    cli.fails(&["lock", "-timeout=-1s", "a", "true"], 1, "Timeout must be positive\n")?;
    cli.fails(
        &["lock", "-monitor-retry=-1", "a", "true"],
        1,
        "Number for 'monitor-retry' must be >= 0\n",
    )?;
    server.stop()
}

#[test]
fn a_second_holder_waits_or_gives_up() -> Result<()> {
    let (server, cli) = dev_agent()?;
    let dir = tempfile::tempdir()?;
    let held = dir.path().join("held");
    let go = dir.path().join("go");
    let wait =
        format!("touch {}; until test -e {}; do sleep 0.05; done", held.display(), go.display());
    let mut first = Running::start(&cli, &["lock", "a", &wait])?;
    appears(&held)?;
    let row = server.client().get_json("/v1/kv/a/.lock")?[0].clone();
    ensure!(
        row["Flags"] == json!(0x2ddc_cbc0_58a5_0c18_u64),
        "with the flag value of Consul's clients: {row}"
    );
    let session = row["Session"].as_str().unwrap_or_default();
    let session = server.client().get_json(&format!("/v1/session/info/{session}"))?;
    ensure!(session[0]["TTL"] == "15s", "{session}");
    let name = session[0]["Name"].as_str().unwrap_or_default();
    ensure!(name.starts_with("Consul lock for 'touch ") && name.ends_with("' at 'a'"), "{name}");
    let gave_up = "Shutdown triggered or timeout during lock acquisition\n";
    for flag in ["-timeout=300ms", "-try=300ms"] {
        cli.fails(&["lock", flag, "a", "true"], 1, gave_up)?;
    }
    let conflict = "Lock acquisition failed: Existing key does not match semaphore use\n";
    cli.fails(&["lock", "-n=2", "a", "true"], 1, conflict)?;
    let second_ran = dir.path().join("second");
    let touch = format!("touch {}", second_ran.display());
    let mut second = Running::start(&cli, &["lock", "a", &touch])?;
    ensure!(!second_ran.exists(), "the second waits");
    std::fs::write(&go, "")?;
    ensure!(first.end()? == 0 && second.end()? == 0 && second_ran.exists(), "one after the other");
    ensure!(keys(&server, "a")? == json!([]), "cleaned up");
    server.stop()
}

#[test]
fn a_semaphore_has_as_many_holders_as_requested() -> Result<()> {
    let (server, cli) = dev_agent()?;
    let dir = tempfile::tempdir()?;
    let go = dir.path().join("go");
    let wait = |n: &str| {
        let held = dir.path().join(n);
        format!("touch {}; until test -e {}; do sleep 0.05; done", held.display(), go.display())
    };
    let mut first = Running::start(&cli, &["lock", "-n=2", "s", &wait("1")])?;
    let mut second = Running::start(&cli, &["lock", "-n", "2", "s", &wait("2")])?;
    appears(&dir.path().join("1"))?;
    appears(&dir.path().join("2"))?;
    let row = server.client().get("/v1/kv/s/.lock?raw")?.json()?;
    ensure!(row["Limit"] == 2 && row["Holders"].as_object().is_some_and(|h| h.len() == 2), "{row}");
    let gave_up = "Shutdown triggered or timeout during lock acquisition\n";
    cli.fails(&["lock", "-n=2", "-timeout=300ms", "s", "true"], 1, gave_up)?;
    let conflict = "Lock acquisition failed: semaphore limit conflict (lock: 2, local: 3)\n";
    cli.fails(&["lock", "-n=3", "s", "true"], 1, conflict)?;
    std::fs::write(&go, "")?;
    ensure!(first.end()? == 0 && second.end()? == 0, "both end");
    ensure!(keys(&server, "s")? == json!([]), "cleaned up: {}", keys(&server, "s")?);
    server.stop()
}

#[test]
fn a_lost_lock_ends_the_program() -> Result<()> {
    let (server, cli) = dev_agent()?;
    let dir = tempfile::tempdir()?;
    let held = dir.path().join("held");
    let ended = dir.path().join("ended");
    let program = until_term(&held, &ended);
    for way in ["destroyed", "interrupted"] {
        let _ = std::fs::remove_file(&ended);
        let _ = std::fs::remove_file(&held);
        let mut running = Running::start(&cli, &["lock", "-child-exit-code", way, &program])?;
        appears(&held)?;
        if way == "destroyed" {
            let row = server.client().get_json("/v1/kv/destroyed/.lock")?;
            let session = row[0]["Session"].as_str().unwrap_or_default().to_owned();
            server.client().put_ok(&format!("/v1/session/destroy/{session}"), "")?;
        } else {
            running.0.signal(Signal::SIGTERM)?;
        }
        appears(&ended)?;
        ensure!(running.end()? == i32::from(way == "destroyed"), "{way}");
    }
    server.stop()
}

#[test]
fn a_lock_that_is_lost_just_before_the_program_succeeds_fails_under_both_names() -> Result<()> {
    let (server, cli) = dev_agent()?;
    let directory = tempfile::tempdir()?;
    let consul = cli.named_consul(directory.path())?;
    let program = format!("{} kv delete a/.lock", directory.path().join("consul").display());

    for (cli, holders) in [(&cli, "-n=1"), (&consul, "-n=1"), (&consul, "-n=2")] {
        let ran = cli.run(&["lock", holders, "a", &program])?;
        ensure!(ran.code == 1 && ran.err.contains("the lock was lost"), "{holders}: {ran:?}");
    }
    server.stop()
}

#[test]
fn a_lost_agent_ends_the_program() -> Result<()> {
    let (server, cli) = dev_agent()?;
    let dir = tempfile::tempdir()?;
    let held = dir.path().join("held");
    let ended = dir.path().join("ended");
    let program = until_term(&held, &ended);
    let mut running = Running::start(&cli, &["lock", "-monitor-retry=1", "a", &program])?;
    appears(&held)?;
    server.kill()?;
    appears(&ended)?;
    ensure!(running.end()? == 1, "the lock could not be released");
    Ok(())
}

#[test]
fn a_program_that_ignores_term_is_killed() -> Result<()> {
    let (server, cli) = dev_agent()?;
    let dir = tempfile::tempdir()?;
    let held = dir.path().join("held");
    let program =
        format!("trap '' TERM; echo $$ > {}; while true; do sleep 0.1; done", held.display());
    let mut running = Running::start(&cli, &["lock", "a", &program])?;
    appears(&held)?;
    let pid =
        until("the program's id", SOON, || Ok(std::fs::read_to_string(&held)?.trim().parse()?))?;
    running.0.signal(Signal::SIGTERM)?;
    ensure!(running.end()? == 137, "a program that was killed has not succeeded");
    ensure!(kill(Pid::from_raw(pid), None).is_err(), "the program is gone");
    server.stop()
}

/// A program whose shell leaves a child behind that continues; both write their process ids.
fn stubborn(dir: &std::path::Path) -> String {
    let dir = dir.display();
    format!(
        "sh -c 'echo $PPID $$ > {dir}/new; mv {dir}/new {dir}/ids; while true; do sleep 0.2; done'; true"
    )
}

/// Waits until all processes of the program have ended; the lock must still be held then.
fn ends_while_held(server: &Server, dir: &std::path::Path) -> Result<()> {
    let ids = std::fs::read_to_string(dir.join("ids"))?;
    let ids = ids.split_whitespace().map(str::parse).collect::<Result<Vec<i32>, _>>()?;
    ensure!(ids.len() == 2, "{ids:?}");
    let limit = 3 * SOON;
    until("the end of the program", limit, || {
        let left: Vec<&i32> = ids.iter().filter(|id| is_running(id)).collect();
        ensure!(left.is_empty(), "{left:?} live");
        Ok(())
    })?;
    let row = server.client().get_json("/v1/kv/a/.lock")?;
    ensure!(row[0]["Session"].is_string(), "another process could have acquired the lock: {row}");
    Ok(())
}

#[test]
fn a_disconnected_holder_ends_its_program_before_the_lock_is_free() -> Result<()> {
    let (server, _) = dev_agent()?;
    let relay = Relay::start(server.http)?;
    let dir = tempfile::tempdir()?;
    let mut running = Running::start(&Cli::of(relay.addr), &["lock", "a", &stubborn(dir.path())])?;
    appears(&dir.path().join("ids"))?;
    relay.fall_silent();
    ends_while_held(&server, dir.path())?;
    ensure!(running.end()? == 1, "the lock could not be released");
    server.stop()
}

#[test]
fn a_lock_command_that_is_stopped_or_killed_leaves_no_program_behind() -> Result<()> {
    let (server, cli) = dev_agent()?;
    for signal in [Signal::SIGKILL, Signal::SIGSTOP] {
        let dir = tempfile::tempdir()?;
        server.client().delete("/v1/kv/a/.lock")?;
        let running = Running::start(&cli, &["lock", "a", &stubborn(dir.path())])?;
        appears(&dir.path().join("ids"))?;
        running.0.signal(signal)?;
        ends_while_held(&server, dir.path())?;
    }
    server.stop()
}
