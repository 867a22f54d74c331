//! An agent dies, or a whole machine vanishes. The judges are open connections, and the exit status of each wait.

use super::cluster::{Cluster, WAIT, power_off};
use anyhow::{Result, ensure};
use blackbox::expect::contains;
use blackbox::own_machine::on_own_machine;
use blackbox::setup::Machine;
use blackbox::traffic::Traffic;
use std::io::{ErrorKind, Read};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::time::Duration;

const TOOLS: &[&str] = &["haproxy", "ip", "nft", "nsenter", "unshare"];

/// Far less than the timeouts of the proxies and of TCP.
const CLOSED_WITHIN: Duration = Duration::from_secs(90);

/// The machine loses power: nothing reaches it, and it closes no connection.
fn vanish(machine: &mut Machine) -> Result<()> {
    machine.host.nft(
        "add table inet off; add chain inet off in { type filter hook input priority 0; policy drop; }; \
         add chain inet off out { type filter hook output priority 0; policy drop; }",
    )?;

    machine.kill();
    Ok(())
}

/// Whether the other side closes a connection within this time.
fn closes(connection: &mut TcpStream, limit: Duration) -> Result<bool> {
    connection.set_read_timeout(Some(limit))?;

    let result = connection.read(&mut [0]);
    Ok(!result.is_err_and(|error| error.kind() == ErrorKind::WouldBlock))
}

#[test]
#[ignore = "full tier: root"]
fn connections_outlive_an_agent_and_end_with_its_machine() -> Result<()> {
    on_own_machine(TOOLS, || {
        let mut cluster = Cluster::start()?;
        cluster.add_balancer(5)?;
        let mut proxy = cluster.site.machine("app", 3)?;
        proxy.join(&cluster.server.rutter(&["invite", "-service=app"])?, &["-proxy"])?;

        let mut database = cluster.site.machine("db", 4)?;
        database.join(&cluster.server.rutter(&["invite", "-service=db"])?, &[])?;
        let _program = database.host.in_its_network(|| Ok(TcpListener::bind("10.0.0.4:7000")?))?;
        database.rutter(&["services", "register", "-name=db", "-port=7000"])?;
        database.rutter(&["services", "find", "db", WAIT])?;
        database.rutter(&["route", "set", ":5432", "db", WAIT])?;

        let connect =
            |at: &Machine| at.host.in_its_network(|| Ok(TcpStream::connect("127.0.0.1:5432")?));
        let mut connections = vec![connect(&cluster.balancers[0])?, connect(&proxy)?];

        // The first host leaves that connection in an old worker.
        database.rutter(&["route", "set", "db.example", "db", WAIT])?;

        database.kill();
        cluster.comes_to("services find db", &["status: 2"])?;
        connections.push(connect(&cluster.balancers[0])?);
        cluster.comes_to("route list db.example", &["0/1"])?;
        for connection in &mut connections {
            ensure!(!closes(connection, Duration::from_millis(100))?, "only the agent has died");
        }

        vanish(&mut database)?;
        for (number, connection) in connections.iter_mut().enumerate() {
            ensure!(closes(connection, CLOSED_WITHIN)?, "connection {number} hangs");
        }
        Ok(())
    })
}

#[test]
#[ignore = "full tier: root"]
fn all_waits_fail_while_a_load_balancer_is_left_behind() -> Result<()> {
    on_own_machine(TOOLS, || {
        let mut cluster = Cluster::start()?;
        let _versions = [cluster.deploy("blue")?, cluster.deploy("green")?, cluster.deploy("red")?];
        cluster.add_balancer(5)?;
        cluster.add_balancer(6)?;
        cluster.succeeds(&format!("route set shop.example web -tag=blue {WAIT}"))?;
        let waits = [
            "route set shop.example web -tag=green",
            "services find web -id=web-green",
            "drain web-red@ci",
        ];

        cluster.balancers[1].kill();
        cluster.comes_to("why shop.example", &["the agent on lb6 is down"])?;
        for wait in waits {
            let outcome = cluster.outcome(&format!("{wait} -wait=1s"))?;
            contains(&outcome, &["status: 2", "lb6", "may still serve the old state"])?;
        }
        let left_behind = Traffic::to_host(SocketAddr::from(([10, 0, 0, 6], 80)), "shop.example");
        left_behind.comes_to(&["blue"])?;
        drop(left_behind);

        // A firewall may admit only the clients.
        cluster.balancers[1].host.nft(
            "add table inet wall; add chain inet wall in { type filter hook input priority 0; }; \
             add rule inet wall in tcp dport { 80, 443 } drop",
        )?;
        contains(&cluster.outcome(&format!("{} -wait=1s", waits[0]))?, &["status: 2", "lb6"])?;

        vanish(&mut cluster.balancers[1])?;
        power_off(&mut cluster.balancers[1]);
        for wait in waits {
            contains(&cluster.outcome(&format!("{wait} {WAIT}"))?, &["status: 0", "lb6"])?;
        }

        cluster.server.rutter(&["nodes", "remove", "lb6"])?;
        for wait in waits {
            let outcome = cluster.outcome(&format!("{wait} {WAIT}"))?;
            ensure!(outcome.contains("status: 0") && !outcome.contains("lb6"), "{outcome}");
        }
        Ok(())
    })
}
