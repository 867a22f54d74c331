//! What commands do only on a terminal, which `script` provides.

use std::io::Write;
use std::path::Path;
use std::process::{Child, Stdio};

use anyhow::{Context, Result, ensure};
use blackbox::binary::rutter;
use blackbox::commands::{Cli, dev_agent};
use blackbox::expect::contains;
use blackbox::tools::require;
use blackbox::wait::{SOON, until};

/// Starts a line of the shell on a terminal, whose output is written to the file `screen`.
fn start(cli: &Cli, directory: &Path, line: &str) -> Result<Child> {
    require(&["script"]);
    let line = format!("exec \"$RUTTER\" {line}");
    let words = ["--quiet", "--return", "--command", &line, "/dev/null"];
    let mut script = cli.clone().program(Path::new("script")).command(&words);
    script.env("RUTTER", rutter()).env("TERM", "xterm").current_dir(directory);
    script.stdin(Stdio::piped()).stdout(std::fs::File::create(directory.join("screen"))?);
    Ok(script.spawn()?)
}

fn succeeds(mut child: Child) -> Result<bool> {
    Ok(until("its end", 3 * SOON, || child.try_wait()?.context("it runs"))?.success())
}

#[test]
#[ignore = "full tier: other programs"]
fn long_commands_show_progress_and_a_snapshot_is_not_printed() -> Result<()> {
    let (server, cli) = dev_agent()?;
    let directory = tempfile::tempdir()?;
    std::fs::write(directory.path().join("keys"), r#"[{"key": "a", "value": "eA=="}]"#)?;
    for (line, is_success, texts) in [
        ("snapshot save a.snap", true, &["Saving 0 B", "Verifying, ", "Saved and verified"][..]),
        ("snapshot inspect a.snap", true, &["Verifying [", "] 0 B of ", "Total"]),
        ("snapshot restore a.snap", true, &["Reading [", "Restoring ", "Restored snapshot"]),
        ("kv import @keys", true, &["0 keys [", "Imported: a"]),
        ("snapshot save -", false, &["Nothing was saved: a snapshot is binary"]),
    ] {
        let ended = succeeds(start(&cli, directory.path(), line)?)?;
        let screen = std::fs::read_to_string(directory.path().join("screen"))?;
        let has_all = texts.iter().all(|it| screen.contains(it));
        ensure!(ended == is_success && has_all, "{line}: {screen:?}");
    }
    server.stop()
}

#[test]
#[ignore = "full tier: other programs"]
fn the_draining_of_the_last_instance_can_be_cancelled() -> Result<()> {
    let (server, cli) = dev_agent()?;
    let directory = tempfile::tempdir()?;
    cli.output(&["services", "register", "-name=web"])?;
    let mut drain = start(&cli, directory.path(), "drain web@n1")?;
    until("the warning", SOON, || {
        contains(&std::fs::read_to_string(directory.path().join("screen"))?, &["Press Ctrl-C"])
    })?;
    drain.stdin.as_mut().context("it is piped")?.write_all(b"\x03")?;
    ensure!(!succeeds(drain)?);
    let state = server.client().get_json("/v1/rutter/drain/web@n1")?;
    ensure!(state["Instances"][0]["IsDraining"] == false, "{state}");
    server.stop()
}
