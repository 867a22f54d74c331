//! A snapshot alone reveals nothing, and its own cluster restores it without a secret.

use std::fs;

use anyhow::{Context, Result, ensure};
use blackbox::cluster::eventually;
use blackbox::commands::Cli;
use blackbox::expect::contains;
use blackbox::server::Launch;
use blackbox::setup::{Machine, Site, recovery_secret};
use serde_json::Value;

const REPLACE: [&str; 3] = ["operator", "recovery-secret", "-replace"];

fn is_encrypted(file: &str) -> Result<bool> {
    let report = Cli::new().output(&["snapshot", "inspect", "-format=json", file])?;
    serde_json::from_str::<Value>(&report)?["Meta"]["Encrypted"].as_bool().context(report)
}

#[test]
fn only_its_secret_or_its_own_cluster_opens_a_snapshot() -> Result<()> {
    let launch = Launch::durable();
    let path = |name: &str| launch.dir().join(name).display().to_string();
    let server = launch.clone().start()?;
    let agent = Launch::client_of(&server, "c1").start()?;
    let cli = agent.cli();

    cli.output(&["kv", "put", "password", "open-sesame"])?;
    cli.output(&["snapshot", "save", &path("plain")])?;
    let secret = recovery_secret(&server.cli().output(&REPLACE)?).context("no secret")?;
    fs::write(path("secret"), secret)?;
    fs::write(path("chosen"), "a secret of my own")?;
    let with_secret = format!("-secret-file={}", path("secret"));
    let with_chosen = format!("-secret-file={}", path("chosen"));

    cli.output(&["snapshot", "save", &path("saved")])?;
    cli.output(&["snapshot", "save", &with_chosen, &path("own")])?;
    fs::write(path("fetched"), super::save(&server)?)?;
    for (name, expected) in [("plain", false), ("saved", true), ("own", true), ("fetched", true)] {
        ensure!(is_encrypted(&path(name))? == expected, "{name}");
    }
    contains(&cli.output(&["snapshot", "inspect", &with_secret, &path("saved")])?, &["Kv"])?;

    // Neither a new secret nor the loss of its file locks the cluster out, or ends the encryption.
    server.cli().output(&REPLACE)?;
    cli.output(&["snapshot", "save", &path("later")])?;
    fs::remove_file(path("data/recovery.secret"))?;
    cli.output(&["snapshot", "save", &path("last")])?;
    ensure!(is_encrypted(&path("last"))?);

    for name in ["plain", "saved", "own", "fetched", "later", "last"] {
        cli.output(&["kv", "delete", "password"])?;
        cli.output(&["snapshot", "restore", &path(name)])?;
        super::has(&server, "password", Some("open-sesame"))?;
    }

    let other = Launch::durable().start()?;
    let cli = other.cli();
    for (flag, cause) in
        [("-force", "does not have its key"), (&with_chosen, "the secret is not the one")]
    {
        let refused = cli.run(&["snapshot", "restore", flag, &path("saved")])?;
        contains(&refused.err, &[cause, "nothing changed"])?;
        super::has(&other, "password", None)?;
    }
    cli.output(&["snapshot", "restore", &with_secret, &path("saved")])?;
    super::has(&other, "password", Some("open-sesame"))?;

    // The old secret may have leaked, so it leads to no key of a later snapshot.
    contains(&cli.run(&["snapshot", "restore", &path("later")])?.err, &["does not have its key"])
}

/// Saves a snapshot with this colour, and returns its path.
fn save_colour(server: &Machine, colour: &str) -> Result<String> {
    let file = server.home().join(colour).display().to_string();

    server.rutter(&["kv", "put", "colour", colour])?;
    server.rutter(&["snapshot", "save", &file])?;
    Ok(file)
}

fn restores(server: &Machine, file: &str, colour: &str) -> Result<()> {
    server.rutter(&["snapshot", "restore", file])?;
    contains(&server.rutter(&["kv", "get", "colour"])?, &[colour])
}

#[test]
#[ignore = "full tier: namespaces"]
fn a_later_server_and_a_rebuilt_cluster_restore_what_an_earlier_secret_has_encrypted() -> Result<()>
{
    let site = Site::new()?;
    let mut first = site.first_server()?;

    let red = save_colour(&first, "red")?;
    let secret = recovery_secret(&first.rutter(&REPLACE)?).context("no secret")?;
    let blue = save_colour(&first, "blue")?;

    let mut second = site.machine("s2", 2)?;
    second.join(&first.rutter(&["invite", "-server"])?, &[])?;
    eventually("a restore", || restores(&second, &red, "red"))?;

    first.kill();
    second.kill();
    let mut rebuilt = site.machine("s3", 3)?;
    fs::write(rebuilt.home().join("secret"), secret)?;
    rebuilt.init(&["-restore", &blue, "-secret-file=secret"])?;

    rebuilt.rutter(&REPLACE)?;
    restores(&rebuilt, &red, "red")?;
    restores(&rebuilt, &blue, "blue")
}
