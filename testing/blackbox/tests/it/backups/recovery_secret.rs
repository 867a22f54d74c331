//! Every server has the recovery secret, and `operator recovery-secret` replaces it.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use blackbox::cluster::eventually;
use blackbox::expect::contains;
use blackbox::findings::Finding;
use blackbox::server::Launch;
use blackbox::setup::{Machine, Site, recovery_secret};

const REPLACE: [&str; 3] = ["operator", "recovery-secret", "-replace"];

fn secret_file(server: &Machine) -> PathBuf {
    server.dir().join("data/recovery.secret")
}

fn has_secret(server: &Machine, secret: &str) -> Result<()> {
    eventually("the secret", || contains(&fs::read_to_string(secret_file(server))?, &[secret]))
}

fn configure(machine: &Machine, text: &str) -> Result<()> {
    fs::create_dir_all(machine.dir().join("config"))?;
    Ok(fs::write(machine.dir().join("config/own.hcl"), text)?)
}

/// Waits for a scheduled backup that is newer than `known`.
fn backup_after(directory: &Path, known: Option<&PathBuf>) -> Result<PathBuf> {
    eventually("a new backup", || {
        let files = fs::read_dir(directory)?.flatten().map(|entry| entry.path());
        let newest = files.filter(|file| file.extension() == Some("snap".as_ref())).max();
        newest.filter(|newest| Some(newest) > known).context("there is none")
    })
}

fn rebuild(machine: &mut Machine, backup: &Path, secret: &str) -> Result<()> {
    fs::write(machine.home().join("secret"), secret)?;
    machine.init(&["-restore", &backup.display().to_string(), "-secret-file=secret"])
}

#[test]
#[ignore = "full tier: namespaces"]
fn servers_get_the_secret_whatever_their_settings_and_after_their_return() -> Result<()> {
    let site = Site::new()?;
    let mut first = site.machine("s1", 1)?;
    let mut second = site.machine("s2", 2)?;
    let mut third = site.machine("s3", 3)?;
    let mut agent = site.machine("a1", 4)?;

    configure(&first, r#"snapshot { path = "elsewhere" }"#)?;
    first.init(&[])?;
    let old = recovery_secret(&first.log()).context("no recovery secret")?;
    for server in [&mut second, &mut third] {
        server.join(&first.rutter(&["invite", "-server"])?, &[])?;
        has_secret(server, &old)?;
    }

    // Released versions have left servers without the secret.
    second.kill();
    fs::remove_file(secret_file(&second))?;
    second.spawn(&["join"])?;
    has_secret(&second, &old)?;

    let token = first.rutter(&["acl", "token", "create", "-policy-name=global-management"])?;
    let token =
        token.lines().find_map(|it| it.strip_prefix("SecretID:")).context("no token")?.trim();
    configure(&agent, &format!(r#"snapshot {{ path = "saved" token = "{token}" }}"#))?;
    agent.join(&first.rutter(&["invite"])?, &[])?;
    let of_agent = backup_after(&agent.home().join("saved"), None)?;
    let of_third = backup_after(&third.dir().join("backups"), None)?;

    let with_token = format!("-token={token}");
    for (flags, cause) in [(&[][..], "acl:write"), (&[&*with_token], "client agent")] {
        let refusal = agent.rutter(&[&REPLACE[..], flags].concat()).err().context("no refusal")?;
        let refusal = format!("{refusal:#}");
        ensure!(refusal.contains(cause) && !refusal.contains("Recovery secret:"), "{refusal}");
    }

    third.kill();
    let output = eventually("a leader", || first.rutter(&REPLACE))?;
    contains(&output, &["on 2 of 3 servers", "10.0.0.3:8300 gets the secret"])?;
    let new = recovery_secret(&output).context("no new secret")?;

    // The third server's only partner is not the one that ran the command.
    first.kill();
    third.spawn(&["join"])?;
    has_secret(&third, &new)?;
    has_secret(&second, &new)?;

    let of_third = backup_after(&third.dir().join("backups"), Some(&of_third))?;
    let of_agent = backup_after(&agent.home().join("saved"), Some(&of_agent))?;
    ensure!(!secret_file(&agent).exists(), "a client agent has the secret");

    for machine in [&mut second, &mut third, &mut agent] {
        machine.kill();
    }
    let mut spare = site.machine("spare", 5)?;
    ensure!(rebuild(&mut spare, &of_third, &old).is_err(), "the old secret opens a new backup");
    rebuild(&mut spare, &of_third, &new)?;
    rebuild(&mut site.machine("other", 6)?, &of_agent, &new)
}

#[test]
#[ignore = "full tier: namespaces"]
fn servers_with_different_secrets_are_reported_until_a_replacement() -> Result<()> {
    let site = Site::new()?;
    let first = site.first_server()?;
    let mut second = site.machine("s2", 2)?;
    second.join(&first.rutter(&["invite", "-server"])?, &[])?;

    second.kill();
    let refusal = first.rutter(&REPLACE).err().context("a minority has replaced the secret")?;
    contains(&format!("{refusal:#}"), &["was not replaced"])?;

    fs::write(secret_file(&second), "another")?;
    fs::write(second.home().join("own.secret"), "own")?;
    configure(&second, r#"snapshot { secret_file = "own.secret" }"#)?;
    second.spawn(&["join"])?;

    let finding = Finding::wait_for(&first.cli(), "recovery-secrets-differ", &[])?;

    fs::write(first.home().join("chosen"), "a chosen secret\n")?;
    let replace = || first.rutter(&[&REPLACE[..], &["-secret-file=chosen"]].concat());
    let output = finding.ends_by("rutter operator recovery-secret -replace", replace)?;

    contains(&output, &["on 2 of 2 servers", "10.0.0.2:8300 still use the secret in own.secret"])?;
    has_secret(&second, "a chosen secret")
}

#[test]
#[ignore = "full tier: waits for the delay of a finding"]
fn a_backup_without_the_key_of_the_ca_is_reported_until_there_is_a_secret() -> Result<()> {
    let launch = Launch::durable().hcl(r#"connect { enabled = true }"#);
    let server = launch.clone().start()?;
    server.cli().output(&["connect", "ca", "get-config"])?;
    server.client().get("/v1/agent/connect/ca/roots")?.expect_status(200)?;
    server.stop()?;

    // The second start finds a recent file, and must not take it for a good one.
    let launch = launch.hcl(r#"snapshot { path = "backups" }"#);
    let server = launch.clone().start()?;
    backup_after(&launch.dir().join("backups"), None)?;
    server.stop()?;

    let server = launch.start()?;
    Finding::wait_for(&server.cli(), "backup-failing", &["cannot rebuild"])?.ends_by_its_command()
}
