//! A protected cluster repairs itself, and says so when it cannot.

mod authority;
mod certificates;
mod disks;
mod liveness;
mod nodes;
mod own_node;
mod servers;

use std::collections::BTreeSet;
use std::path::Path;

use anyhow::{Context, Result, ensure};
use blackbox::binary::workspace;
use blackbox::cluster::{Node, eventually};
use blackbox::commands::Cli;

/// Gossip that notices a failure within a few seconds, and has time for a busy machine.
const QUICK_GOSSIP: &str =
    r#"-hcl=gossip_lan { probe_interval = "500ms" probe_timeout = "250ms" }"#;

/// Runs a command whose words have no spaces.
fn run(cli: &Cli, line: &str) -> Result<String> {
    let ran = cli.run(&Vec::from_iter(line.split(' ')))?;
    ensure!(ran.code == 0, "{line}: {ran:?}");
    Ok(ran.out)
}

/// Writes a key as soon as that is possible.
fn writes(node: &Node) -> Result<()> {
    eventually(&format!("a write at {}", node.name), || {
        node.http().put_ok("/v1/kv/key", "1").map(drop)
    })
}

/// Adds the kinds whose remedy a test in this directory, or below it, follows.
fn collect_followed(directory: &Path, kinds: &mut BTreeSet<String>) -> Result<()> {
    for entry in std::fs::read_dir(directory)? {
        let path = entry?.path();
        if path.is_dir() {
            collect_followed(&path, kinds)?;
            continue;
        }

        // The kind is the first text among the arguments.
        let source = std::fs::read_to_string(&path)?;
        let calls = source.split(concat!("Finding::", "wait_for(")).skip(1);
        kinds.extend(calls.filter_map(|call| call.split('"').nth(1)).map(str::to_owned));
    }

    Ok(())
}

#[test]
fn each_kind_of_finding_has_a_test_that_follows_its_remedy() -> Result<()> {
    // A test of the crate `core` keeps this table complete.
    let page = std::fs::read_to_string(workspace().join("docs/manual/findings.md"))?;
    let rows = page.lines().filter_map(|line| line.strip_prefix("| `"));
    let kinds = rows.map(|row| row.split('`').next().map(str::to_owned).context("no kind"));
    let kinds = kinds.collect::<Result<BTreeSet<_>>>()?;

    let mut followed = BTreeSet::new();
    collect_followed(&workspace().join("testing/blackbox/tests/it"), &mut followed)?;

    ensure!(kinds == followed, "{:?}", kinds.symmetric_difference(&followed));
    Ok(())
}
