//! `examples/mesos/play` runs the commands of its README in network namespaces.

use anyhow::{Context, Result, ensure};
use blackbox::example::{PLAY, Play, outputs_of};
use blackbox::expect::contains;
use blackbox::tools::installed;
use blackbox::wait::until;
use nix::sys::signal::Signal;

const SCRIPT: &str = "examples/mesos/play";

const TOOLS: &[&str] =
    &["curl", "dig", "ip", "nginx", "nsenter", "python3", "redis-server", "setpriv", "unshare"];

/// Starts the script with the Python packages that are installed for the tests.
fn play() -> Result<Play> {
    let packages = installed("python");
    Play::start(SCRIPT, TOOLS, |launch| launch.env("PYTHONPATH", packages))
}

/// The output of one command of the script, with single spaces.
fn printed(output: &str, line: &str) -> Result<String> {
    outputs_of(output, line).pop().with_context(|| format!("no {line}:\n{output}"))
}

#[test]
#[ignore = "full tier: other programs"]
fn the_lines_of_dcos_work_as_printed_and_reach_redis_from_both_machines() -> Result<()> {
    let play = play()?;
    let output = play.finish(PLAY)?;
    contains(&printed(&output, "dig redis-tutorial.marathon.mesos")?, &[" 60 IN A 10.0.1."])?;
    let dug = printed(&output, "dig srv _redis-tutorial._tcp.marathon.mesos")?;
    ensure!(dug.contains(" 60 IN SRV 0 1 31") && dug.matches("SRV").count() == 1, "{dug}");
    for api in ["curl 127.0.0.1:8123/", "rutter services find"] {
        ensure!(printed(&output, api)?.contains("10.0.1."), "{output}");
    }
    let pages: Vec<&str> =
        output.lines().filter(|line| line.starts_with("Welcome to nginx!")).collect();
    let [first, second] = pages[..] else { panic!("two pages are shown:\n{output}") };
    let host = |page: &str| page.rsplit_once(" on ").map(|(_, host)| host.to_owned());
    ensure!(host(first) != host(second), "nginx1 did not move:\n{output}");
    for client in ["python3 count_keys.py", "on agent2 python3 count_keys.py"] {
        ensure!(printed(&output, client)?.ends_with("number of keys: 1"), "{output}");
    }
    ensure!(printed(&output, "rutter vip explain")?.contains("Served by the kernel"), "{output}");
    let list = printed(&output, "on agent2 rutter vip list")?;
    ensure!(list.ends_with("11.202.66.36 2/2 kernel"), "{output}");

    for client in ["./which-redis", "on agent2 ./which-redis"] {
        let balanced = printed(&output, client)?;
        ensure!(balanced.contains("to 10.0.1.2") && balanced.contains("to 10.0.1.3"), "{output}");
    }
    Ok(())
}

#[test]
#[ignore = "full tier: other programs"]
fn nothing_is_left_of_a_play_that_is_interrupted() -> Result<()> {
    let mut play = play()?;
    let marked = |pid: &str| {
        let words = std::fs::read(format!("/proc/{pid}/environ")).unwrap_or_default();
        let mark = play.launch.dir().display().to_string().into_bytes();
        words.windows(mark.len()).any(|part| part == mark)
    };
    let running = || -> Result<usize> {
        let all = std::fs::read_dir("/proc")?.flatten();
        Ok(all.filter(|one| one.file_name().to_str().is_some_and(marked)).count())
    };
    until("its first request", PLAY, || {
        let output = play.process.output();
        ensure!(output.contains("$ curl"), "{output}");
        Ok(())
    })?;
    ensure!(running()? > 3, "rutter, the stand-in and the script run");
    play.process.signal(Signal::SIGTERM)?;
    play.process.wait_end(PLAY)?;
    until("the end of all its processes", PLAY, || {
        let count = running()?;
        ensure!(count == 0, "{count} run");
        Ok(())
    })?;
    play.left_no_file()
}
