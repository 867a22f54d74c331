//! An instance can be withdrawn whatever the state of the disks.

use anyhow::{Context, Result, ensure};
use blackbox::cluster::eventually;
use blackbox::expect::{contains, has_length};
use blackbox::findings::Finding;
use blackbox::server::{Launch, Server};
use blackbox::tmpfs::Tmpfs;
use serde_json::json;

use crate::full_disk::disk_of;

const MIB: u64 = 1 << 20;
const RESERVE: u64 = 32 * MIB;

fn server_on(disk: &Tmpfs) -> Launch {
    let reserve = json!({ "disk_reserve_bytes": RESERVE });
    Launch::durable_at(&disk.inside().join("data")).config(&reserve).under(&disk.enter())
}

fn agent_on(disk: &Tmpfs, server: &Server) -> Launch {
    let flags = ["-node=c1", "-retry-join", &server.gossip.to_string()];
    let data = format!("-data-dir={}", disk.inside().join("data").display());
    Launch::client().args(&flags).args(&[data]).under(&disk.enter())
}

/// An ID that is so long that a few withdrawals need another block of the disk.
fn id(number: usize) -> String {
    format!("web-{number:0200}")
}

fn register_web(agent: &Server, number: usize) -> Result<()> {
    let definition =
        json!({ "ID": id(number), "Name": "web", "Address": format!("10.1.0.{number}") });
    agent.client().register_service(&definition)
}

fn withdraw(agent: &Server, number: usize) -> Result<()> {
    agent.client().deregister_service(&id(number))
}

fn serves(node: &Server, count: usize) -> Result<()> {
    eventually(&format!("{count} instances"), || {
        let passing = node.client().get_json("/v1/health/service/web?passing")?;
        let found = passing.as_array().context("no list")?.len();
        ensure!(found == count, "there are {found}");
        Ok(())
    })
}

#[test]
#[ignore = "full tier: other programs"]
fn an_agent_withdraws_on_a_full_disk_and_stores_that_when_it_has_room() -> Result<()> {
    let disk = disk_of(48 * MIB)?;
    let server = Launch::durable().start()?;
    let launch = agent_on(&disk, &server);
    let agent = launch.start()?;
    (0..30).try_for_each(|number| register_web(&agent, number))?;
    serves(&server, 30)?;

    disk.fill(0)?;
    (1..30).try_for_each(|number| withdraw(&agent, number))?;
    serves(&server, 1)?;
    ensure!(register_web(&agent, 40).is_err(), "a restart would lose this registration");

    let finding = Finding::wait_for(&server.cli(), "agent-disk", &["c1"])?;
    finding.ends_by("free space on the file system of its data directory", || disk.empty())?;

    agent.kill()?;
    let agent = launch.start()?;
    register_web(&agent, 40)?;
    serves(&server, 2)
}

#[test]
#[ignore = "full tier: other programs"]
fn an_agent_starts_serves_and_withdraws_on_a_read_only_disk() -> Result<()> {
    let disk = disk_of(48 * MIB)?;
    let server = Launch::durable().start()?;
    let launch = agent_on(&disk, &server);
    let agent = launch.start()?;
    (0..2).try_for_each(|number| register_web(&agent, number))?;
    serves(&server, 2)?;
    agent.kill()?;

    disk.remount("ro")?;
    let agent = launch.start()?;
    withdraw(&agent, 0)?;
    blackbox::expect::resolves(&agent, "web", &["10.1.0.1"])?;

    let finding = Finding::wait_for(&server.cli(), "agent-disk", &["c1", "ead-only"])?;
    finding.ends_by("mount that for writing", || disk.remount("rw"))?;
    register_web(&agent, 2)?;
    serves(&server, 2)
}

#[test]
#[ignore = "full tier: other programs"]
fn a_server_accepts_withdrawals_within_its_reserve() -> Result<()> {
    let disk = disk_of(48 * MIB)?;
    let server = server_on(&disk).start()?;
    let agent = Launch::client_of(&server, "c1").start()?;
    (0..3).try_for_each(|number| register_web(&agent, number))?;
    let leaving =
        [Launch::client_of(&server, "c2").start()?, Launch::client_of(&server, "c3").start()?];
    for (number, agent) in (3..).zip(&leaving) {
        register_web(agent, number)?;
    }
    serves(&server, 5)?;

    disk.fill(RESERVE / 2)?;
    eventually("the refusal", || {
        contains(&agent.client().put("/v1/kv/key", "1")?.text(), &["disk"])
    })?;

    for agent in leaving {
        agent.stop()?;
    }
    serves(&server, 3)?;
    eventually("the removal of their nodes", || {
        has_length(&server.client().get_json("/v1/catalog/nodes")?, 2)
    })?;

    withdraw(&agent, 0)?;
    serves(&server, 2)?;
    agent.client().put_ok(&format!("/v1/agent/service/maintenance/{}?enable=true", id(1)), "")?;
    serves(&server, 1)?;
    agent.kill()?;
    serves(&server, 0)?;

    let finding = Finding::wait_for(&server.cli(), "disk-full", &["n1"])?;
    finding
        .ends_by("free space on the file system of the data directory of n1", || disk.empty())?;
    eventually("a write", || server.client().put_ok("/v1/kv/key", "1").map(drop))
}

#[test]
#[ignore = "full tier: other programs"]
fn a_disk_is_reported_a_gibibyte_before_its_reserve() -> Result<()> {
    let disk = disk_of(1024 * MIB + RESERVE + 16 * MIB)?;
    let server = server_on(&disk).start()?;

    disk.fill(1024 * MIB + RESERVE - MIB)?;
    let finding = Finding::wait_for(&server.cli(), "disk-low", &["n1"])?;
    finding.ends_by("free space", || disk.empty())
}

#[test]
#[ignore = "full tier: other programs"]
fn leadership_goes_to_the_server_that_has_room() -> Result<()> {
    let disks = [disk_of(64 * MIB)?, disk_of(64 * MIB)?, disk_of(64 * MIB)?];
    let mut servers: Vec<Server> = Vec::new();
    for (number, disk) in disks.iter().enumerate() {
        let join = servers.first().map(|first| format!("-retry-join={}", first.gossip));
        let launch = server_on(disk).args(&["-bootstrap-expect=3", &format!("-node=n{number}")]);
        servers.push(launch.args(join.as_slice()).listen()?);
    }

    let leader = || {
        let address = servers[0].client().get_json("/v1/status/leader")?;
        servers.iter().position(|server| address == server.server.to_string()).context("no leader")
    };
    let with_room = (eventually("a leader", leader)? + 1) % 3;

    for (_, disk) in disks.iter().enumerate().filter(|(number, _)| *number != with_room) {
        disk.fill(RESERVE / 2)?;
    }

    eventually("the new leader", || {
        ensure!(leader()? == with_room, "another server leads");
        servers.iter().try_for_each(|server| server.client().put_ok("/v1/kv/key", "1").map(drop))
    })
}
