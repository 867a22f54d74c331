//! `rutter invite -proxy`, and virtual IPs on a joined machine.

use std::fs;

use anyhow::{Result, ensure};
use blackbox::cluster::eventually;
use blackbox::expect::contains;
use blackbox::setup::{Machine, Site};

use super::{join_again, refused, shows, starts};

/// Offers the server's own HTTP API as the service `api`.
pub(super) fn offer_api(server: &mut Machine) -> Result<()> {
    server.init(&["-hcl", r#"addresses { http = "0.0.0.0" }"#])?;

    let ways = ["-port=8500", "-service-port=10000", "-meta=VIP_0=/api:8080"];
    server.rutter(&[&["services", "register", "-name=api"], &ways[..]].concat()).map(drop)
}

pub(super) fn ask(machine: &Machine, address: &str) -> Result<()> {
    let url = format!("http://{address}/v1/status/leader");
    let leader = machine.host.run(&["curl", "-fsS", "-m", "2", "--noproxy", "*", &url])?;

    contains(&leader, &["10.0.0.1"])
}

/// Waits until the service responds at its virtual IP, and returns that address.
pub(super) fn ask_by_name(machine: &Machine) -> Result<String> {
    eventually("the virtual IP", || {
        let name = "api.consul.l4lb.thisdcos.directory";
        let address = machine.host.run(&["dig", "+short", "@127.0.0.1", "-p", "8600", name])?;

        ask(machine, &format!("{}:8080", address.trim()))?;
        Ok(address)
    })
}

#[test]
#[ignore = "full tier: namespaces"]
fn an_invited_proxy_serves_service_ports_on_loopback_and_named_virtual_ips() -> Result<()> {
    let site = Site::new()?;
    let mut server = site.machine("s1", 1)?;
    let mut agent = site.machine("a1", 2)?;
    offer_api(&mut server)?;
    refused(server.rutter(&["invite", "-proxy", "-user"]), "-user")?;

    let invitation = server.rutter(&["invite", "-proxy"])?;
    agent.join(&invitation, &[])?;
    eventually("the service port", || ask(&agent, "127.0.0.1:10000"))?;
    ensure!(ask_by_name(&agent)?.starts_with("11."));
    ensure!(ask(&server, "10.0.0.2:10000").is_err(), "other machines reach the service port");
    eventually("a content status", || server.rutter(&["status"]))?;

    // A boot script does not bring back what the user has removed.
    let file = agent.dir().join("config/proxy.hcl");
    let text = fs::read_to_string(&file)?;
    fs::remove_file(&file)?;
    join_again(&agent, &invitation)?;
    ensure!(!file.exists());

    agent.rutter(&["join", "-dir=node", "-proxy"])?;
    ensure!(fs::read_to_string(&file)? == text);

    agent.rutter(&["reset", "-dir=node", "-force"])?;
    let tables = agent.host.run(&["nft", "list", "tables"])?;
    ensure!(!file.exists() && !tables.contains("rutter"), "{tables}");
    Ok(())
}

#[test]
#[ignore = "full tier: namespaces"]
fn a_proxy_serves_a_port_with_a_group_but_does_not_replace_its_load_balancer() -> Result<()> {
    let site = Site::new()?;
    let mut server = site.machine("s1", 1)?;
    let mut agent = site.machine("a1", 2)?;
    offer_api(&mut server)?;
    agent.join(&server.rutter(&["invite", "-proxy"])?, &[])?;

    let wait = server.rutter(&["route", "set", ":7000", "api", "-group=inner", "-wait=3s"]);
    let lack = "no load balancer of the group inner serves";
    contains(&format!("{:?}", wait.err()), &[lack])?;

    eventually("the port", || ask(&agent, "127.0.0.1:7000"))?;
    ensure!(ask(&server, "10.0.0.2:7000").is_err(), "other machines reach the port");

    let remedy = "invite -load-balancer -group=inner";
    shows(&server, &["why", ":7000"], &[lack, remedy, "vip/proxy on a1 leads to 1 instance"])?;
    ensure!(server.rutter(&["why", ":7000"]).is_err());
    shows(&server, &["status"], &[lack, remedy])?;

    server.rutter(&["route", "set", ":7000", "api", "-group=*", "-wait=1m"]).map(drop)
}

#[test]
#[ignore = "full tier: namespaces"]
fn a_reset_ends_the_generated_sinks_also_after_their_files_were_deleted() -> Result<()> {
    blackbox::tools::require(&["haproxy", "nft", "curl"]);
    let site = Site::new()?;
    let mut server = site.machine("s1", 1)?;
    let mut agent = site.machine("a1", 2)?;
    offer_api(&mut server)?;
    agent.join(&server.rutter(&["invite", "-proxy", "-load-balancer"])?, &[])?;

    let haproxy = || agent.host.curl(&["http://127.0.0.1:9090/_haproxy_health_check"]);
    eventually("HAProxy", haproxy)?;
    ask_by_name(&agent)?;

    for name in ["load-balancer.hcl", "proxy.hcl"] {
        fs::remove_file(agent.dir().join("config").join(name))?;
    }
    agent.rutter(&["reload"])?;
    agent.rutter(&["reset", "-dir=node", "-force"])?;

    let tables = agent.host.run(&["nft", "list", "tables"])?;
    let routes = agent.host.run(&["ip", "route", "show", "table", "local", "proto", "114"])?;
    ensure!(tables.is_empty() && routes.is_empty(), "{tables}\n{routes}");
    ensure!(haproxy().is_err(), "HAProxy still runs");
    Ok(())
}

#[test]
#[ignore = "full tier: namespaces"]
fn a_running_machine_gains_a_proxy_that_keeps_the_operators_hold_time() -> Result<()> {
    let site = Site::new()?;
    let mut server = site.machine("s1", 1)?;
    let mut agent = site.machine("a1", 2)?;
    fs::create_dir_all(server.dir().join("config"))?;
    fs::write(server.dir().join("config/vip.hcl"), r#"sink "vip" "l4lb" { address_hold = "1h" }"#)?;
    offer_api(&mut server)?;
    let address = ask_by_name(&server)?;

    agent.join(&server.rutter(&["invite"])?, &[])?;
    join_again(&agent, &server.rutter(&["invite", "-proxy"])?)?;

    eventually("the service port", || ask(&agent, "127.0.0.1:10000"))?;
    ensure!(ask_by_name(&agent)? == address && starts(&agent) == 1, "{}", agent.log());
    eventually("a sink without findings", || agent.rutter(&["sinks"]))?;

    // Any other range is an operator's decision.
    fs::write(
        agent.dir().join("config/proxy.hcl"),
        r#"sink "vip" "proxy" { range = "12.0.0.0/8" }"#,
    )?;
    agent.rutter(&["reload"])?;
    eventually("the refusal", || {
        let said = String::from_utf8(agent.command(&["sinks"]).output()?.stdout)?;
        ensure!(!said.contains("nodes grant"), "{said}");
        contains(&said, &["operator:write", "give a server a sink with the same `range`"])
    })
}
