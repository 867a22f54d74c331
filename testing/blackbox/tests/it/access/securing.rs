//! The management token of `operator secure`, and what requests without a token may do after it.

use super::{Caller, ROOT, agent_of, protected, start};
use anyhow::{Context, Result, ensure};
use blackbox::cluster::eventually;
use blackbox::commands::Ran;
use blackbox::server::{Launch, Server};
use serde_json::{Value, json};

#[test]
fn the_token_of_another_cluster_is_set_aside_and_the_printed_command_works() -> Result<()> {
    let launch = Launch::durable();
    let server = launch.start()?;
    let file = launch.dir().join("token");
    std::fs::write(&file, ROOT)?;
    let address = server.http.to_string();
    let out = file.display().to_string();
    let cli = server.cli();
    let ran = cli.run(&["operator", "secure", "-http-addr", &address, "-token-out", &out])?;
    ensure!(ran.code == 0 && ran.err.contains("token.1"), "{}", ran.err);
    ensure!(std::fs::read_to_string(file.with_extension("1"))? == ROOT);
    Caller::new(&server, ROOT).get("/v1/acl/token/self")?.expect_status(403)?;
    let printed = ran.out.split('`').nth(1).context("no command")?;
    ensure!(printed.contains(&address), "{printed}");
    cli.output(&printed.split(' ').skip(1).collect::<Vec<_>>()).map(drop)
}

#[test]
fn no_step_is_taken_if_the_token_cannot_be_saved() -> Result<()> {
    let launch = Launch::durable();
    let server = launch.start()?;
    let file = launch.dir().join("file");
    // Permissions would not stop root.
    std::fs::write(&file, "")?;
    let cli = server.cli();
    let out = format!("-token-out={}/token", file.display());
    let ran = cli.run(&["operator", "secure", &out])?;
    ensure!(
        ran.code == 1 && ran.out.is_empty() && ran.err.contains("No step was taken"),
        "{ran:?}"
    );
    let left = cli.run(&["operator", "secure", "-dry-run", &out])?;
    ensure!(left.code == 0 && left.out.contains("authority: "), "{left:?}");
    ensure!(left.err.starts_with("Warning: Cannot write the management token"), "{left:?}");
    cli.output(&["operator", "secure", "-until=authority", &out]).map(drop)
}

const ALLOWS: &str = r#"acl { default_policy = "allow" }"#;
const ANONYMOUS: &str = "/v1/acl/token/00000000-0000-0000-0000-000000000002";

/// Starts a client agent, and waits until both nodes know each other.
fn join(server: &Server, launch: &Launch) -> Result<Server> {
    let agent = start(launch)?;
    Caller::new(server, ROOT).sees("/v1/agent/members", "\"c2\"")?;
    Ok(agent)
}

fn secure(at: &Server, flags: &[&str]) -> Result<Ran> {
    Caller::new(at, ROOT).cli().run(&[&["operator", "secure"], flags].concat())
}

/// Waits until exactly these requests succeed without a token.
fn expect_open(at: &Server, expected: &[&str]) -> Result<()> {
    let anyone = Caller::new(at, "");
    eventually("the permissions without a token", || {
        let mut open = Vec::new();
        for (name, method, path) in [
            ("read", "GET", "/v1/kv/a?consistent"),
            ("write", "PUT", "/v1/kv/a"),
            ("fire", "PUT", "/v1/event/fire/deploy"),
        ] {
            if anyone.send(method, path, &Value::Null)?.status != 403 {
                open.push(name);
            }
        }
        if anyone.get("/v1/catalog/services")?.text().contains("consul") {
            open.push("discover");
        }

        ensure!(open == expected, "{open:?}");
        Ok(())
    })
}

#[test]
fn a_cluster_that_denies_stays_closed_and_so_does_a_prepared_server() -> Result<()> {
    let launch = protected(Launch::durable(), "");
    let server = start(&launch)?;
    let agent_launch = agent_of(&server, "c2", "");
    let agent = join(&server, &agent_launch)?;

    let ran = secure(&agent, &[])?;
    ensure!(ran.code == 0 && !ran.out.contains("before-acls"), "{ran:?}");
    expect_open(&server, &[])?;
    expect_open(&agent, &[])?;

    // The new server has no `acl` block, and leads.
    let data = launch.dir().join("prepared");
    let ran = secure(&server, &["-server", &format!("-prepare={}", data.display())])?;
    ensure!(ran.code == 0, "{ran:?}");
    let prepared = Launch::durable_at(&data);
    expect_open(&prepared.start_until_leader()?, &[])
}

#[test]
fn an_agent_that_alone_denies_is_not_opened_for_the_clients_of_other_nodes() -> Result<()> {
    let launch = protected(Launch::durable(), "").hcl(ALLOWS);
    let server = start(&launch)?;
    let agent_launch = protected(agent_of(&server, "c2", ""), "");
    let agent = join(&server, &agent_launch)?;

    secure(&server, &[])?.has_error(1, &["c2 denies by default"])?;
    expect_open(&server, &["read", "write", "fire", "discover"])?;
    expect_open(&agent, &[])?;

    let ran = secure(&server, &["-no-transition"])?;
    ensure!(ran.code == 0, "{ran:?}");
    expect_open(&server, &[])?;
    expect_open(&agent, &[])
}

#[test]
fn existing_policies_are_neither_overridden_nor_handed_out() -> Result<()> {
    let launch = protected(Launch::durable(), "").hcl(ALLOWS);
    let server = start(&launch)?;
    let root = Caller::new(&server, ROOT);
    root.issue("read-only", r#"key_prefix "" { policy = "read" }"#)?;
    root.put("/v1/acl/role", &json!({"Name": "guest", "Policies": [{"Name": "read-only"}]}))?;
    root.put(ANONYMOUS, &json!({"Roles": [{"Name": "guest"}]}))?;
    root.issue("before-acls", r#"acl = "write""#)?;

    secure(&server, &[])?.has_error(1, &["exists with other rules"])?;
    Caller::new(&server, "").get("/v1/acl/tokens")?.expect_status(403)?;

    root.cli().output(&["acl", "policy", "delete", "-name=before-acls"])?;
    let ran = secure(&server, &[])?;
    ensure!(ran.code == 0, "{ran:?}");
    expect_open(&server, &["read", "fire", "discover"])?;

    let ran = secure(&server, &["-dry-run"])?;
    ensure!(ran.err.starts_with("Warning: Requests without a token"), "{ran:?}");
    Ok(())
}
