//! The fixed selection of bad days in the full tier, and the command line.

use std::path::Path;
use std::process::{Command, Output};

use anyhow::{Result, ensure};
use blackbox::binary::rutter;
use blackbox::expect::contains;
use blackbox::tools::require;
use serde_json::Value;

/// A cluster that `operator secure` has protected.
const SEED: &str = "--seed=671995";

/// A mishap of each group: processes, networks, disks, operations and orchestrators.
const DAYS: [&str; 2] = [
    "--mishaps=kill-server,rotate-root,delete-dns-token,orchestrator-down",
    "--mishaps=reload,cut,disk-full,stuck-port",
];

fn bad_days(arguments: &[&str]) -> Result<Output> {
    Ok(Command::new(env!("CARGO_BIN_EXE_bad-days")).args(arguments).output()?)
}

fn text(output: &Output) -> String {
    String::from_utf8_lossy(&[&output.stdout[..], &output.stderr].concat()).into_owned()
}

/// Removes the mishaps, their troubles and the stalls from the chronicle of each day in a directory.
fn forget_troubles(days: &Path) -> Result<()> {
    for day in std::fs::read_dir(days)? {
        let file = day?.path().join("chronicle.json");
        if !file.exists() {
            continue;
        }

        let mut chronicle: Value = serde_json::from_slice(&std::fs::read(&file)?)?;
        chronicle["mishaps"] = Value::Array(Vec::new());
        chronicle["troubles"] = Value::Array(Vec::new());
        chronicle["stalls"] = Value::Array(Vec::new());
        std::fs::write(file, chronicle.to_string())?;
    }

    Ok(())
}

#[test]
#[ignore = "full tier: other programs"]
fn two_bad_days_show_no_new_failure_and_the_judge_can_fail() -> Result<()> {
    require(&["cc", "dnsmasq", "haproxy", "ip", "nft", "nginx", "nsenter", "setpriv", "unshare"]);
    let directory = tempfile::tempdir()?;
    let output = format!("--output={}", directory.path().display());
    let program = format!("--binary={}", rutter().display());

    let run = bad_days(&[&program, &output, "--keep", SEED, DAYS[0], DAYS[1]])?;
    ensure!(run.status.success(), "{}", text(&run));

    // Without the troubles, the judge must object to what the clients have seen.
    forget_troubles(directory.path())?;
    let again = bad_days(&[&output, "--again"])?;
    ensure!(!again.status.success(), "{}", text(&again));

    let objections = [
        "an answer was wrong although all mishaps were over",
        "replay: cargo xtask soak bad-days --seed",
    ];
    contains(&text(&again), &objections)
}

#[test]
#[ignore = "full tier: bad days"]
fn an_unknown_mishap_is_refused_with_the_list_of_all() -> Result<()> {
    let run = bad_days(&[SEED, "--mishaps=cut,flood"])?;

    ensure!(!run.status.success());
    contains(&text(&run), &["no such mishap", "kill-server", "only-task-crashes"])
}
