//! `rutter reset` with `-dir`. The system service is tested by `cargo xtask soak system`.

use std::fs;
use std::path::Path;

use anyhow::{Context, Result, ensure};
use blackbox::cluster::eventually;
use blackbox::expect::contains;
use blackbox::setup::{Machine, Site};
use blackbox::tools::require;

const RESET: &[&str] = &["reset", "-dir=node", "-force"];

/// Both outputs of a command, which must exit with this status.
fn said(machine: &Machine, arguments: &[&str], status: i32) -> Result<String> {
    let output = machine.command(arguments).output()?;
    let text = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();

    ensure!(output.status.code() == Some(status), "{arguments:?}: {}\n{text}", output.status);
    Ok(text)
}

fn names_in(directory: &Path) -> Result<String> {
    let entries = fs::read_dir(directory).with_context(|| directory.display().to_string())?;
    let mut names =
        Vec::from_iter(entries.flatten().map(|it| it.file_name().to_string_lossy().into_owned()));

    names.sort();
    Ok(names.join(" "))
}

fn has_only(directory: &Path, expected: &str) -> Result<()> {
    let names = names_in(directory)?;

    ensure!(names == expected, "{} has `{names}` instead of `{expected}`", directory.display());
    Ok(())
}

fn has_status(server: &Machine, node: &str, status: &str) -> Result<()> {
    eventually(&format!("{node} is {status}"), || {
        let members = server.rutter(&["members"])?;
        ensure!(
            members.lines().any(|line| line.starts_with(node) && line.contains(status)),
            "{members}"
        );
        Ok(())
    })
}

#[test]
#[ignore = "full tier: namespaces"]
fn a_reset_machine_joins_another_cluster_in_another_role() -> Result<()> {
    require(&["haproxy", "nft", "curl"]);
    let site = Site::new()?;
    let mut old = site.machine("old", 1)?;
    let mut new = site.machine("new", 2)?;
    let mut machine = site.machine("m", 3)?;
    old.init(&[])?;
    new.init(&["-datacenter=paris"])?;

    let own_file = machine.dir().join("config/own.hcl");
    fs::create_dir_all(machine.dir().join("config"))?;
    let token = old.rutter(&["credentials", "-token"])?;
    fs::write(&own_file, format!(r#"sink "vip" "v" {{ token = "{token}" }}"#))?;
    machine.join(&old.rutter(&["invite", "-load-balancer"])?, &[])?;

    let haproxy = || machine.host.curl(&["http://127.0.0.1:9090/_haproxy_health_check"]);
    let rules = || machine.host.run(&["nft", "list", "tables"]);
    eventually("HAProxy", haproxy)?;
    eventually("the virtual IPs", || contains(&rules()?, &["inet rutter"]))?;

    contains(&said(&machine, &["reset", "-dir=node"], 1)?, &["nothing changed", "-force"])?;
    contains(
        &said(&machine, &["reset", "-force"], 1)?,
        &["nothing changed", "rutter reset -dir="],
    )?;
    machine.rutter(&["members"])?;

    contains(&said(&machine, RESET, 0)?, &["m has left", "Stopped HAProxy", "own.hcl"])?;
    ensure!(haproxy().is_err() && rules()?.is_empty(), "a sink is still in effect");
    has_only(&machine.dir(), "config data reset.1")?;
    has_only(&machine.dir().join("config"), "own.hcl")?;
    has_only(&machine.dir().join("data"), "reset.1")?;
    contains(&said(&machine, &["credentials"], 1)?, &["No credentials"])?;
    contains(&said(&machine, RESET, 0)?, &["Nothing was changed"])?;
    has_status(&old, "m ", "left")?;

    fs::remove_file(own_file)?;
    machine.join(&new.rutter(&["invite", "-server"])?, &[])?;
    contains(&machine.rutter(&["catalog", "datacenters"])?, &["paris"])?;

    // Of two servers, the other must go on alone.
    contains(&said(&machine, RESET, 0)?, &["m has left"])?;
    eventually("a write", || new.rutter(&["kv", "put", "a", "b"]))?;

    machine.init(&[])?;
    contains(&said(&machine, &[RESET, &["-delete"]].concat(), 0)?, &["last server"])?;
    has_only(&machine.dir(), "config data")?;
    has_only(&machine.dir().join("data"), "")
}

#[test]
#[ignore = "full tier: namespaces"]
fn a_reset_spares_the_majority_and_needs_no_cluster() -> Result<()> {
    let site = Site::new()?;
    let mut first = site.machine("s1", 1)?;
    let mut second = site.machine("s2", 2)?;
    let mut third = site.machine("s3", 3)?;
    let mut agent = site.machine("a1", 4)?;
    let mut leaver = site.machine("a2", 5)?;

    first.init(&[])?;
    second.join(&first.rutter(&["invite", "-server"])?, &[])?;
    third.join(&first.rutter(&["invite", "-server"])?, &[])?;
    agent.join(&first.rutter(&["invite"])?, &[])?;
    leaver.join(&first.rutter(&["invite"])?, &[])?;

    contains(
        &said(&leaver, &["leave"], 0)?,
        &["joins again at its next start", "rutter reset -dir="],
    )?;
    said(&leaver, RESET, 0)?;

    third.kill();
    has_status(&second, "s3", "failed")?;
    contains(&said(&second, RESET, 1)?, &["would not be a majority", "nothing changed"])?;
    second.rutter(&["kv", "put", "a", "b"])?;

    contains(&said(&third, RESET, 0)?, &["cannot give up its vote", "rutter nodes remove s3"])?;
    contains(&names_in(&third.dir().join("reset.1/backups"))?, &[".snap"])?;
    contains(&names_in(&third.dir().join("data/reset.1"))?, &["log", "recovery.secret"])?;

    first.kill();
    second.kill();
    fs::write(agent.dir().join("config/own.hcl"), "{")?;
    fs::write(agent.dir().join("setup/state.json"), "{")?;
    contains(&said(&agent, RESET, 0)?, &["rutter nodes remove a1"])?;

    fs::remove_file(agent.dir().join("config/own.hcl"))?;
    agent.init(&[])
}

#[test]
#[ignore = "full tier: namespaces"]
fn a_reset_works_with_dead_tokens_and_continues_after_a_failed_step() -> Result<()> {
    let site = Site::new()?;
    let server = site.first_server()?;
    let mut agent = site.machine("a1", 2)?;
    let laptop = site.machine("laptop", 3)?;
    agent.join(&server.rutter(&["invite"])?, &[])?;

    let token = agent.rutter(&["acl", "token", "read", "-self", "-format=json"])?;
    let token: serde_json::Value = serde_json::from_str(&token)?;
    server.rutter(&[
        "acl",
        "token",
        "delete",
        "-accessor-id",
        token["AccessorID"].as_str().unwrap_or_default(),
    ])?;
    eventually("a dead token", || said(&agent, &["reload"], 1))?;

    // A mount point cannot be moved, so the reset ends between the data and the last file.
    let busy = agent.dir().join("config/setup.hcl").display().to_string();
    agent.host.run(&["mount", "--bind", &busy, &busy])?;
    contains(&said(&agent, RESET, 1)?, &["rutter nodes remove a1", "rerun the command"])?;

    agent.host.run(&["umount", &busy])?;
    said(&agent, RESET, 0)?;
    ensure!(names_in(&agent.dir().join("config"))?.is_empty());
    agent.init(&[])?;

    laptop.rutter(&["join", &server.rutter(&["invite", "-operator"])?])?;
    contains(
        &said(&laptop, &["reset"], 1)?,
        &["saved credentials for the cluster", "nothing changed"],
    )?;
    let token = laptop.rutter(&["credentials", "-token"])?;

    said(&laptop, &["reset", "-force"], 0)?;
    said(&laptop, &["credentials"], 1)?;
    contains(
        &fs::read_to_string(laptop.home().join(".config/rutter/reset.1/credentials.json"))?,
        &[&token],
    )
}
