//! A laptop follows its cluster, and says where its writes go.

use std::fs;

use anyhow::{Context, Result, ensure};
use blackbox::cluster::eventually;
use blackbox::expect::equals;
use blackbox::server::Process;
use blackbox::setup::{Machine, Site};
use serde_json::Value;

/// What a command prints on standard error, whether or not it succeeds.
fn notes(machine: &Machine, arguments: &[&str]) -> Result<String> {
    Ok(String::from_utf8(machine.command(arguments).output()?.stderr)?)
}

/// Runs a command, and returns the addresses that the laptop has saved afterwards.
fn addresses_after_a_command(laptop: &Machine) -> Result<String> {
    laptop.rutter(&["catalog", "services"])?;

    let table = laptop.rutter(&["credentials"])?;
    Ok(table.split_whitespace().last().context("no address")?.to_owned())
}

#[test]
#[ignore = "full tier: namespaces"]
fn a_laptop_outlives_the_server_and_the_root_that_it_has_joined() -> Result<()> {
    let site = Site::new()?;
    let first = site.first_server()?;
    let mut second = site.machine("s2", 2)?;
    let laptop = site.machine("laptop", 3)?;

    // Nothing answers at the second host, as with a name that is reachable from another network only.
    let invitation =
        first.rutter(&["invite", "-operator", "-address=10.0.0.1", "-address=10.0.0.9"])?;
    laptop.rutter(&["join", &invitation])?;

    second.join(&first.rutter(&["invite", "-server"])?, &[])?;
    second.rutter(&["status", "-ready", "-wait", "-servers=2"])?;
    eventually("the new server", || {
        equals(addresses_after_a_command(&laptop)?, "10.0.0.1:8501,10.0.0.9:8501,10.0.0.2:8501")
    })?;

    let old_roots = laptop.rutter(&["credentials", "-roots"])?;
    second.rutter(&["connect", "ca", "rotate"])?;
    first.rutter(&["leave"])?;
    eventually("the end of the first server", || {
        equals(addresses_after_a_command(&laptop)?, "10.0.0.2:8501,10.0.0.9:8501")?;
        ensure!(laptop.rutter(&["credentials", "-roots"])? != old_roots);
        Ok(())
    })
}

#[test]
#[ignore = "full tier: namespaces"]
fn an_unused_laptop_follows_a_rotation_after_the_old_root_is_gone() -> Result<()> {
    let site = Site::new()?;
    let mut server = site.machine("s1", 1)?;
    let laptop = site.machine("laptop", 3)?;
    server.init(&[
        "-hcl",
        r#"connect { ca_config { leaf_cert_ttl = "4s" skip_validate = true } }"#,
    ])?;
    laptop.rutter(&["join", &server.rutter(&["invite", "-operator"])?])?;

    let old_root = laptop.rutter(&["credentials", "-roots"])?;
    server.rutter(&["connect", "ca", "rotate"])?;
    let mut since_removal = std::collections::BTreeSet::new();
    eventually("a certificate from after the end of the old root", || {
        let stored = fs::read(server.dir().join("data/tls/node.json"))?;
        let stored: Value = serde_json::from_slice(&stored)?;
        ensure!(stored["roots"].as_str().is_some_and(|roots| !roots.contains(&old_root)));

        since_removal.insert(stored.to_string());
        ensure!(since_removal.len() > 1);
        Ok(())
    })?;

    laptop.rutter(&["kv", "put", "by", "laptop"])?;
    ensure!(laptop.rutter(&["credentials", "-roots"])? != old_root);
    Ok(())
}

#[test]
#[ignore = "full tier: namespaces"]
fn a_laptop_names_the_cluster_of_a_write_and_the_causes_of_a_lost_token() -> Result<()> {
    let site = Site::new()?;
    let server = site.first_server()?;
    let laptop = site.machine("laptop", 2)?;
    laptop.rutter(&["join", &server.rutter(&["invite", "-operator"])?])?;

    // The file as the first version with `join` has written it.
    let file = laptop.home().join(".config/rutter/credentials.json");
    let mut saved: Value = serde_json::from_slice(&fs::read(&file)?)?;
    let fields = saved["clusters"][0].as_object_mut().context("no cluster")?;
    fields.retain(|name, _| !["invited_at", "last_server"].contains(&name.as_str()));
    fs::write(&file, saved.to_string())?;

    let table = laptop.rutter(&["credentials"])?;
    let id = &table.lines().nth(1).context("no cluster")?[..8];
    let expected = format!("Note: writing to dc1 of cluster {id} at 10.0.0.1:8501.\n");
    assert_eq!(notes(&laptop, &["kv", "put", "key", "value"])?, expected);
    assert_eq!(notes(&laptop, &["lock", "job", "true"])?, expected);
    assert_eq!(notes(&laptop, &["kv", "get", "key"])?, "");
    assert_eq!(notes(&server, &["kv", "put", "key", "value"])?, "");

    let own: Value = serde_json::from_str(&laptop.rutter(&[
        "acl",
        "token",
        "read",
        "-self",
        "-format=json",
    ])?)?;
    let accessor = own["AccessorID"].as_str().context("no accessor")?;
    let of_another =
        notes(&laptop, &["acl", "token", "read", "-id=99999999-9999-9999-9999-999999999999"])?;
    ensure!(!of_another.contains("saved token"), "{of_another}");

    server.rutter(&["acl", "token", "delete", "-id", accessor])?;
    let refusal = notes(&laptop, &["kv", "get", "key"])?;
    for part in ["ACL not found", "removed", "expired", "deleted", "rutter join INVITATION"] {
        ensure!(refusal.contains(part), "{refusal}");
    }
    Ok(())
}

#[test]
#[ignore = "full tier: namespaces"]
fn a_users_token_replaces_an_operators_token_only_after_its_end() -> Result<()> {
    let site = Site::new()?;
    let server = site.first_server()?;
    let laptop = site.machine("laptop", 2)?;
    laptop.rutter(&["join", &server.rutter(&["invite", "-operator"])?])?;

    let kept = notes(&laptop, &["join", &server.rutter(&["invite", "-user"])?])?;
    ensure!(kept.contains("keep using your operator's token"), "{kept}");
    laptop.rutter(&["kv", "put", "key", "value"])?;

    server.rutter(&["nodes", "remove", "-force", "laptop"])?;
    laptop.rutter(&["join", &server.rutter(&["invite", "-user"])?])?;
    ensure!(laptop.rutter(&["credentials"])?.contains("limited"));
    laptop.rutter(&["catalog", "services"]).map(drop)
}

#[test]
#[ignore = "full tier: namespaces"]
fn a_laptop_takes_no_server_for_its_own_machine() -> Result<()> {
    let site = Site::new()?;
    let server = site.first_server()?;
    let laptop = site.machine("laptop", 2)?;
    laptop.rutter(&["join", &server.rutter(&["invite", "-operator"])?])?;

    for (line, advice) in [
        ("services register -name=web -port=80", "Pass -address"),
        ("run -name=web -port=80 true", "Pass -address"),
        ("maint -enable", "-http-addr"),
        ("acl set-agent-token dns secret", "-http-addr"),
        ("reload", "-http-addr"),
        ("restart", "-http-addr"),
        ("leave", "-http-addr"),
    ] {
        let ran = laptop.cli().run(&Vec::from_iter(line.split(' ')))?;
        ensure!(ran.code == 1 && ran.err.contains(advice), "{line}: {ran:?}");
    }
    ensure!(!server.rutter(&["catalog", "services"])?.contains("web"));
    ensure!(server.rutter(&["maint"])?.is_empty());

    laptop.rutter(&["services", "register", "-name=web", "-port=80", "-address=10.0.0.2"])?;
    ensure!(server.rutter(&["services", "find", "web"])?.contains("10.0.0.2:80"));
    laptop.rutter(&["services", "deregister", "-id=web"])?;
    laptop.rutter(&["reload", "-http-addr=https://10.0.0.1:8501"]).map(drop)
}

#[test]
#[ignore = "full tier: namespaces"]
fn a_laptop_writes_to_its_cluster_again_only_when_its_user_says_so() -> Result<()> {
    let site = Site::new()?;
    let server = site.first_server()?;
    let laptop = site.machine("laptop", 2)?;
    laptop.rutter(&["join", &server.rutter(&["invite", "-operator"])?])?;
    laptop.rutter(&["kv", "put", "mode", "live"])?;

    let development = Process::capture(&mut laptop.command(&["dev"]))?;
    development.wait_for_output(&["credentials -use", "agent running"])?;
    eventually("a write to the trial", || laptop.rutter(&["kv", "put", "mode", "trial"]))?;
    drop(development);

    let refusal = notes(&laptop, &["kv", "put", "mode", "trial"])?;
    ensure!(server.rutter(&["kv", "get", "mode"])?.trim() == "live");

    let advice = refusal.split('`').nth(1).context("no advice")?;
    laptop.rutter(&Vec::from_iter(advice.split(' ').skip(1)))?;
    ensure!(laptop.rutter(&["kv", "get", "mode"])?.trim() == "live");
    Ok(())
}
