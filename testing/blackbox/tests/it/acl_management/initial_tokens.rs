//! The tokens of `acl.initial_token`, and the probe of DNS that waits for one of them.

use anyhow::{Result, ensure};
use blackbox::cluster::eventually;
use blackbox::commands::Cli;
use blackbox::expect::contains;
use blackbox::server::{Launch, Server};

fn start(launch: &Launch, blocks: &str) -> Result<Server> {
    let tokens = r#"tokens { initial_management = "root" dns = "app-secret" }"#;
    let acl = format!(r#"acl {{ enabled = true default_policy = "deny" {tokens} {blocks} }}"#);
    std::fs::write(launch.dir().join("acl.hcl"), acl)?;

    launch.start_until_leader()
}

fn token_for_key(key: &str) -> String {
    let rules = format!(r#"key "{key}" {{ policy = "write" }}"#);
    format!(r#"initial_token "app" {{ secret = "app-secret" rules = {rules:?} }}"#)
}

fn cli(server: &Server, token: &str) -> Cli {
    server.cli().env("CONSUL_HTTP_TOKEN", token)
}

fn writes_only(server: &Server, allowed: &str, denied: &str) -> Result<()> {
    let app = cli(server, "app-secret");
    eventually("the token", || app.output(&["kv", "put", allowed]))?;

    contains(&app.run(&["kv", "put", denied])?.err, &["lacks permission"])
}

#[test]
fn a_token_is_created_follows_its_rules_and_returns_after_a_restore() -> Result<()> {
    let launch = Launch::durable().args(&["-config-file=acl.hcl"]);
    let backup = launch.dir().join("before.snap").display().to_string();

    let server = start(&launch, "")?;
    eventually("a backup", || cli(&server, "root").output(&["snapshot", "save", &backup]))?;
    server.client().get("/v1/rutter/ready")?.expect_status(200)?;
    let probe = server.client().get("/v1/rutter/ready/dns")?.expect_status(503)?;
    contains(&probe.text(), &["the token of DNS does not exist"])?;
    server.stop()?;

    let server = start(&launch, &token_for_key("first"))?;
    writes_only(&server, "first", "second")?;
    server.client().get("/v1/rutter/ready/dns")?.expect_status(200)?;
    server.stop()?;

    let server = start(&launch, &token_for_key("second"))?;
    writes_only(&server, "second", "first")?;

    cli(&server, "root").output(&["snapshot", "restore", &backup])?;
    writes_only(&server, "second", "first")
}

#[test]
fn a_wrong_block_is_refused_without_showing_its_secret() -> Result<()> {
    let valid = token_for_key("first");
    let launch = Launch::bare(&["validate", "acl.hcl"]);

    for (blocks, cause) in [
        (r#"initial_token = "app-secret""#.to_owned(), "must be a block with a name"),
        (r#"initial_token "app" { secret = "app-secret" }"#.to_owned(), "needs the strings"),
        (valid.replace("rules", "rule"), "has the unknown key rule"),
        (valid.replace("write", "all"), "has invalid rules"),
        (valid.replace(r#""app""#, r#""my app""#), "needs a name of 1 to 64"),
        (valid.replace(r#""app""#, r#""other""#) + &valid, r#"has the same secret as "other""#),
    ] {
        let file = format!(r#"data_dir = "data" acl {{ enabled = true {blocks} }}"#);
        std::fs::write(launch.dir().join("acl.hcl"), file)?;

        let (status, output) = launch.run()?;
        contains(&output, &[cause])?;
        ensure!(!status.success() && !output.contains("app-secret"), "{output}");
    }
    Ok(())
}
