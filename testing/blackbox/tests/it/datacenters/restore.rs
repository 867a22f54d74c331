//! The loss and restore of one datacenter among several, by the steps of the manual.

use super::protected::{ACL, ROOT, field, with_token};
use super::server_in;
use anyhow::{Result, ensure};
use blackbox::cluster::eventually;
use blackbox::findings::Finding;
use blackbox::server::Server;

/// An empty primary. Its management token has the same secret each time.
fn primary() -> Result<Server> {
    let token = format!("acl {{ tokens {{ initial_management = {ROOT:?} }} }}");
    let server = server_in("dc1", "n1").args(&[ACL]).hcl(&token).listen()?;
    accepts(&server, ROOT)?;
    Ok(server)
}

/// An empty secondary that has copied the ACLs.
fn secondary_of(primary: &Server) -> Result<Server> {
    let token = format!("acl {{ tokens {{ replication = {ROOT:?} }} }}");
    let server = server_in("dc2", "f1").args(&[ACL]).hcl(&token).listen()?;
    join(primary, &server)?;
    accepts(&server, ROOT)?;
    Ok(server)
}

fn join(from: &Server, to: &Server) -> Result<()> {
    let address = to.address_of("wan")?.to_string();
    eventually("the join", || with_token(from, ROOT).output(&["join", "-wan", &address]).map(drop))
}

/// Waits until a token is valid at a server.
fn accepts(at: &Server, secret: &str) -> Result<()> {
    eventually("the token", || {
        with_token(at, secret).output(&["acl", "token", "read", "-self"]).map(drop)
    })
}

fn rejects(at: &Server, secret: &str) -> Result<()> {
    eventually("the end of the token", || {
        let ran = with_token(at, secret).run(&["kv", "put", "a", "b"])?;
        ensure!(ran.err.contains("ACL not found"), "{ran:?}");
        Ok(())
    })
}

fn create_policy(at: &Server) -> Result<String> {
    with_token(at, ROOT).output(&[
        "acl",
        "policy",
        "create",
        "-name=keys",
        r#"-rules=key_prefix "" { policy = "write" }"#,
    ])
}

/// Returns the secret of a new token.
fn create_token(at: &Server, flags: &[&str]) -> Result<String> {
    let words = [&["acl", "token", "create"], flags].concat();
    field(&eventually("a new token", || with_token(at, ROOT).output(&words))?, "SecretID:")
}

fn snapshot(at: &Server, action: &str, directory: &tempfile::TempDir) -> Result<String> {
    let file = directory.path().join("backup.snap").display().to_string();
    with_token(at, ROOT).output(&["snapshot", action, &file])
}

/// Replaces the primary by an empty one.
fn lose(lost: Server, secondary: &Server) -> Result<Server> {
    lost.kill()?;
    let rebuilt = primary()?;
    join(&rebuilt, secondary)?;
    Ok(rebuilt)
}

/// Waits until the secondary has refused the primary's ACLs.
fn refusal(secondary: &Server) -> Result<Finding> {
    Finding::wait_for(&with_token(secondary, ROOT), "datacenter", &["shares no token"])
}

#[test]
#[ignore = "full tier: slow"]
fn a_secondary_keeps_its_acls_until_a_rebuilt_primary_is_restored() -> Result<()> {
    let directory = tempfile::tempdir()?;
    let first = primary()?;
    let secondary = secondary_of(&first)?;
    create_policy(&first)?;
    let saved = create_token(&first, &["-policy-name=keys"])?;
    let local = create_token(&secondary, &["-policy-name=keys", "-local"])?;
    snapshot(&first, "save", &directory)?;
    let later = create_token(&first, &["-policy-name=keys"])?;
    accepts(&secondary, &later)?;

    let rebuilt = lose(first, &secondary)?;
    let finding = refusal(&secondary)?;
    for secret in [&saved, &local, &later] {
        with_token(&secondary, secret).output(&["kv", "put", "a", "b"])?;
    }

    finding
        .ends_by("restore the primary's snapshot", || snapshot(&rebuilt, "restore", &directory))?;
    rejects(&secondary, &later)?;
    for secret in [&saved, &local] {
        with_token(&secondary, secret).output(&["kv", "put", "a", "b"])?;
    }
    Ok(())
}

#[test]
#[ignore = "full tier: slow"]
fn a_new_replication_token_accepts_a_primary_without_a_snapshot() -> Result<()> {
    let first = primary()?;
    let old = create_token(&first, &["-service-identity=web"])?;
    let secondary = secondary_of(&first)?;
    let rebuilt = lose(first, &secondary)?;

    let new = create_token(&rebuilt, &["-policy-name=global-management"])?;
    refusal(&secondary)?.ends_by("set-agent-token replication", || {
        with_token(&secondary, ROOT).output(&["acl", "set-agent-token", "replication", &new])
    })?;
    accepts(&secondary, &new)?;
    rejects(&secondary, &old)
}

#[test]
fn a_restored_secondary_has_its_local_tokens_and_the_present_global_ones() -> Result<()> {
    let directory = tempfile::tempdir()?;
    let primary = primary()?;
    create_policy(&primary)?;
    let deleted = create_token(&primary, &["-policy-name=keys"])?;
    let first = secondary_of(&primary)?;
    let local = create_token(&first, &["-policy-name=keys", "-local"])?;

    // Its local token shows that this secondary is in use.
    snapshot(&primary, "save", &directory)?;
    ensure!(snapshot(&first, "restore", &directory).is_err());

    with_token(&first, &local).output(&["kv", "put", "colour", "red"])?;
    snapshot(&first, "save", &directory)?;
    first.kill()?;

    let id = field(
        &with_token(&primary, &deleted).output(&["acl", "token", "read", "-self"])?,
        "AccessorID:",
    )?;
    with_token(&primary, ROOT).output(&["acl", "token", "delete", "-accessor-id", &id])?;
    let later = create_token(&primary, &["-policy-name=keys"])?;

    let rebuilt = secondary_of(&primary)?;
    snapshot(&rebuilt, "restore", &directory)?;
    with_token(&rebuilt, &local).prints(&["kv", "get", "colour"], "red\n")?;
    accepts(&rebuilt, &later)?;
    rejects(&rebuilt, &deleted)
}

#[test]
#[ignore = "full tier: slow"]
fn two_primaries_are_reported_until_one_follows_the_other() -> Result<()> {
    let primary = primary()?;
    let launch = server_in("dc2", "f1").hcl("acl { enabled = true }");
    let rival = launch.listen()?;
    eventually("the bootstrap", || rival.cli().output(&["acl", "bootstrap"]))?;
    join(&primary, &rival)?;

    let finding =
        Finding::wait_for(&with_token(&primary, ROOT), "primaries-differ", &["f1.dc2 names dc2"])?;
    let launch = launch.args(&[ACL]);
    let secondary = finding.ends_by("set the same primary_datacenter", || {
        rival.kill()?;
        launch.listen()
    })?;
    accepts(&secondary, ROOT)
}
