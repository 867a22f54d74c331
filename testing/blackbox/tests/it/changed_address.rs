//! Machines whose address changes while their nodes run.

use std::fs;
use std::time::Duration;

use anyhow::{Result, ensure};
use blackbox::cluster::eventually;
use blackbox::expect::contains;
use blackbox::findings::Finding;
use blackbox::setup::{Machine, Site};
use blackbox::tools::require;
use blackbox::wait::until;

/// The grace period of a lost address, a restart, and the reconnection to the servers, with time for a busy machine.
const MOVE_TIMEOUT: Duration = Duration::from_secs(90);

fn resolves(machine: &Machine, service: &str, expected: &str) -> Result<()> {
    let name = format!("{service}.service.consul");

    until(&name, MOVE_TIMEOUT, || {
        let found = machine.host.run(&["dig", "@127.0.0.1", "-p", "8600", "+short", &name])?;
        ensure!(found.trim() == expected, "{found:?}\n{}", machine.log());
        Ok(())
    })
}

fn reports(machine: &Machine, parts: &[&str]) -> Result<()> {
    until("the report", MOVE_TIMEOUT, || {
        let output = machine.command(&["status"]).output()?;
        contains(&String::from_utf8_lossy(&output.stdout), parts)
    })
}

/// A client agent with an instance of the service that has its name.
fn join(site: &Site, server: &Machine, name: &str, number: u8, flags: &[&str]) -> Result<Machine> {
    let mut agent = site.machine(name, number)?;
    agent.join(&server.rutter(&["invite", &format!("-service={name}")])?, flags)?;
    agent.rutter(&[
        "services",
        "register",
        &format!("-name={name}"),
        &format!("-address=10.0.0.{number}"),
    ])?;

    resolves(server, name, &format!("10.0.0.{number}"))?;
    Ok(agent)
}

#[test]
#[ignore = "full tier: namespaces"]
fn a_node_takes_its_new_address_or_is_withdrawn_until_it_can() -> Result<()> {
    require(&["curl", "dig"]);
    let site = Site::new()?;
    let server = site.first_server()?;

    let moving = join(&site, &server, "moving", 2, &[])?;
    let fixed = join(&site, &server, "fixed", 3, &["-advertise=10.0.0.3"])?;
    let flapping = join(&site, &server, "flapping", 4, &[])?;

    // The address of the interface `vpn` is no replacement.
    let cut = join(&site, &server, "cut", 5, &[])?;
    cut.host.run(&["ip", "link", "add", "vpn", "type", "bridge"])?;
    cut.host.run(&["ip", "address", "add", "10.8.0.5/24", "dev", "vpn"])?;
    cut.host.run(&["ip", "link", "set", "vpn", "up"])?;

    flapping.change_address(44)?;
    moving.change_address(22)?;
    fixed.change_address(33)?;
    cut.host.run(&["ip", "-4", "address", "flush", "dev", "eth0"])?;
    flapping.change_address(4)?;

    resolves(&server, "moving", "10.0.0.22")?;
    resolves(&server, "fixed", "")?;
    let finding = Finding::wait_for(&server.cli(), "address-lost", &["10.0.0.3"])?;
    eventually("the cause", || contains(&cut.log(), &["10.8.0.5 is on another interface"]))?;

    let roots = moving.home().join("roots.pem").display().to_string();
    fs::write(&roots, moving.rutter(&["credentials", "-roots"])?)?;
    let url = "https://10.0.0.22:8500/v1/status/leader";
    eventually("the new certificate", || {
        moving.host.curl(&["--cacert", &roots, "--connect-to", "::127.0.0.1:", url])
    })?;

    // A restart is no remedy, and does not pass the address off as one behind NAT.
    fixed.rutter(&["restart"])?;
    eventually("the cause", || contains(&fixed.log(), &["stay withdrawn"]))?;

    finding.ends_by("change advertise_addr", || {
        fs::write(fixed.dir().join("config/zzz.hcl"), "advertise_addr = \"10.0.0.33\"")?;
        fixed.rutter(&["restart"])
    })?;
    cut.change_address(5)?;

    resolves(&server, "fixed", "10.0.0.33")?;
    resolves(&server, "cut", "10.0.0.5")?;
    reports(&server, &["Nothing needs attention"])?;
    ensure!(
        !flapping.log().contains("restarting") && !flapping.log().contains("withdrawing"),
        "{}",
        flapping.log()
    );
    Ok(())
}

#[test]
#[ignore = "full tier: namespaces"]
fn agents_follow_their_only_server_and_an_address_behind_nat_is_not_lost() -> Result<()> {
    require(&["dig"]);
    let site = Site::new()?;
    let mut behind_nat = site.machine("nat", 9)?;
    behind_nat.init(&["-advertise=10.0.0.99"])?;

    let server = site.first_server()?;
    let agent = join(&site, &server, "web", 2, &[])?;

    server.change_address(11)?;
    resolves(&agent, "consul", "10.0.0.11")?;
    reports(&server, &["Nothing needs attention"])?;

    resolves(&behind_nat, "consul", "10.0.0.99")?;
    ensure!(!behind_nat.log().contains("withdrawing"), "{}", behind_nat.log());
    Ok(())
}

#[test]
#[ignore = "full tier: namespaces"]
fn other_datacenters_do_not_take_a_moved_server_for_a_clone() -> Result<()> {
    let site = Site::new()?;
    let primary = site.first_server()?;

    let mut moving = site.machine("t1", 2)?;
    moving.join(&primary.rutter(&["invite", "-datacenter=dc2"])?, &[])?;

    let is_listed = |address: &str| {
        until(address, MOVE_TIMEOUT, || {
            contains(&primary.rutter(&["members", "-wan", "-status=alive"])?, &[address])
        })
    };
    is_listed("10.0.0.2:8302")?;

    moving.change_address(22)?;
    is_listed("10.0.0.22:8302")?;

    ensure!(!primary.log().contains("not allowed to join"), "{}", primary.log());
    Ok(())
}
