//! Removing servers, the first one included, and agents that outlive all the servers that they have joined.

mod settings;

use std::fs;

use anyhow::{Context, Result, ensure};
use blackbox::cluster::eventually;
use blackbox::expect::contains;
use blackbox::setup::{Machine, Site, recovery_secret};

use super::{is_valid, listed, refused, saved_token};

pub(crate) fn has_voters(server: &Machine, expected: &[&str]) -> Result<()> {
    eventually(&format!("the voters {expected:?}"), || {
        let peers = server.rutter(&["operator", "raft", "list-peers"])?;
        let mut names =
            Vec::from_iter(peers.lines().skip(1).filter_map(|line| line.split(' ').next()));
        names.sort_unstable();
        ensure!(names == expected && !peers.contains("false"), "{peers}");
        Ok(())
    })
}

fn has_failed(server: &Machine, name: &str) -> Result<()> {
    eventually("a failed server", || {
        let entry = listed(server, name)?;
        ensure!(entry["Status"] == "failed" && entry["LastContact"].is_string(), "{entry}");
        Ok(())
    })
}

#[test]
#[ignore = "full tier: namespaces"]
fn a_removed_server_stays_out_also_when_its_name_is_used_again() -> Result<()> {
    let site = Site::new()?;
    let first = site.first_server()?;
    let mut second = site.machine("s2", 2)?;
    let mut third = site.machine("s3", 3)?;
    refused(first.rutter(&["nodes", "remove", "-force", "s1"]), "the only server")?;

    let invitation = first.rutter(&["invite", "-server", "-uses=2"])?;
    second.join(&invitation, &[])?;
    third.join(&invitation, &[])?;
    let token = saved_token(&third)?;

    // The server is down, so it never learns of its removal, and its own copy of its token stays valid.
    third.kill();

    // Gossip has not noticed that yet.
    refused(first.rutter(&["nodes", "remove", "-force", "s2"]), "would not be a majority")?;
    refused(second.rutter(&["reset", "-dir=node", "-force"]), "would not be a majority")?;

    has_failed(&first, "s3")?;
    contains(&first.rutter(&["nodes", "remove", "s3"])?, &["gossip key", "recovery secret"])?;
    has_voters(&first, &["s1", "s2"])?;
    ensure!(!is_valid(&first, &token)?);

    third.spawn(&["join"])?;
    eventually("a refusal", || contains(&third.log(), &["an operator has removed s3"]))?;
    let mut successor = site.machine("s4", 4)?;
    successor.join(&first.rutter(&["invite", "-server"])?, &["-node=s3"])?;
    contains(&first.rutter(&["operator", "raft", "list-peers"])?, &["10.0.0.4:8300"])?;
    ensure!(third.rutter(&["kv", "put", "by", "removed"]).is_err());

    // The first server leads, and removes itself with its own token.
    let token = saved_token(&first)?;
    refused(first.rutter(&["nodes", "remove", "s1"]), "is alive")?;
    first.rutter(&["nodes", "remove", "-force", "s1"])?;
    has_voters(&second, &["s2", "s3"])?;
    ensure!(!is_valid(&second, &token)?);
    eventually("its end", || refused(first.rutter(&["members"]), "connection refused"))
        .with_context(|| first.log())?;

    // With two servers, the leader needs the vote of the server that it removes.
    second.rutter(&["nodes", "remove", "-force", "s3"])?;
    has_voters(&second, &["s2"])?;
    second.rutter(&["kv", "put", "by", "the last"]).map(drop)
}

#[test]
#[ignore = "full tier: namespaces"]
fn an_agent_finds_a_rebuilt_cluster_at_a_server_that_has_joined_after_it() -> Result<()> {
    let site = Site::new()?;
    let mut first = site.first_server()?;
    let mut second = site.machine("s2", 2)?;
    let mut agent = site.machine("a1", 3)?;
    fs::write(
        second.home().join("secret"),
        recovery_secret(&first.log()).context("no recovery secret")?,
    )?;

    agent.join(&first.rutter(&["invite"])?, &[])?;
    second.join(&first.rutter(&["invite", "-server"])?, &[])?;
    second.rutter(&["nodes", "remove", "-force", "s1"])?;
    first.kill();
    eventually("the present servers", || {
        let known = fs::read_to_string(agent.dir().join("data/admission.json"))?;
        ensure!(known.contains("10.0.0.2:8301") && !known.contains("10.0.0.1:"), "{known}");
        Ok(())
    })?;

    second.rutter(&["kv", "put", "a", "1"])?;
    second.rutter(&["snapshot", "save", "last.snap"])?;
    second.kill();
    fs::remove_dir_all(second.dir())?;
    second.init(&["-restore=last.snap", "-secret-file=secret"])?;

    agent.rutter(&["status", "-ready", "-wait"])?;
    eventually("a read", || agent.rutter(&["catalog", "services"])).map(drop)
}

#[test]
#[ignore = "full tier: namespaces"]
fn a_database_without_a_check_outlives_the_server_at_which_it_was_registered() -> Result<()> {
    let site = Site::new()?;
    let first = site.first_server()?;
    let mut others = [site.machine("s2", 2)?, site.machine("s3", 3)?];
    for server in &mut others {
        server.join(&first.rutter(&["invite", "-server"])?, &[])?;
    }
    has_voters(&first, &["s1", "s2", "s3"])?;

    let [second, _third] = &others;
    second.rutter(&["services", "register", "-name=db", "-address=10.0.0.50", "-port=5432"])?;
    second.rutter(&["reset", "-dir=node", "-force"])?;
    first.rutter(&["nodes", "remove", "s2"])?;

    eventually("the database", || {
        contains(&first.rutter(&["services", "find", "db"])?, &["10.0.0.50:5432"])
    })
}

#[test]
#[ignore = "full tier: namespaces"]
fn a_new_invitation_repairs_an_agent_whose_certificate_file_is_empty() -> Result<()> {
    let site = Site::new()?;
    let server = site.first_server()?;
    let mut agent = site.machine("n1", 2)?;
    agent.join(&server.rutter(&["invite"])?, &[])?;

    agent.kill();
    fs::write(agent.dir().join("data/tls/node.json"), "")?;
    agent.join(&server.rutter(&["invite"])?, &[])?;

    eventually("a read through the agent", || agent.rutter(&["catalog", "nodes"])).map(drop)
}
