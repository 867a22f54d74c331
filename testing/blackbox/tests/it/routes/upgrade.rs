//! Service ports, labelled hosts and routes answer at a load balancer throughout an upgrade from version 0.3.
//!
//! `cargo xtask soak upgrade` names that release in `RUTTER_OLDER_BIN`. Without it, this program stands in for it.

use super::api::play;
use anyhow::{Result, ensure};
use blackbox::binary::{self, rutter};
use blackbox::cluster::{CLIENT, Cluster, Node, TOOLS, eventually};
use blackbox::http::Http;
use blackbox::own_machine::on_own_machine;
use blackbox::traffic::{Backend, Traffic};
use std::path::Path;

/// The host of the load balancer.
const EDGE: usize = 3;

#[test]
#[ignore = "full tier: other programs"]
fn three_servers_and_a_load_balancer_keep_serving_their_names() -> Result<()> {
    on_own_machine(&[TOOLS, &["haproxy"]].concat(), || {
        let older = binary::older().unwrap_or_else(|| rutter().into());

        Cluster::with_hosts(4, |cluster| {
            let edge = &mut cluster.nodes[EDGE];
            edge.use_client_agent();
            edge.flags.push(r#"-hcl=sink "haproxy" "edge" { groups = ["external"] }"#.to_owned());
            for (nth, node) in cluster.nodes.iter_mut().enumerate() {
                // A stand-in for 0.3 must not write a newer format.
                let is_stand_in = nth != EDGE && binary::older().is_none();
                let settings = if is_stand_in { "max_format = 21" } else { "" };

                node.flags.push("-hcl=leave_on_terminate = false".to_owned());
                node.start_by(&node.launch()?.program(&older).hcl(settings))?;
            }
            cluster.settled()?;

            let program = Backend::start_at("web", (CLIENT, 0).into())?;
            let loads = publish(cluster, &program)?;
            let is_served = |after: &str| {
                loads.iter().try_for_each(|it| it.round(5).and_then(|_| it.unharmed(after)))
            };

            for settings in ["max_format = 21", ""] {
                for nth in 0..EDGE {
                    restart(cluster, nth, rutter(), settings)?;
                    is_served("the upgrade of a server")?;
                }
            }

            // The load balancer of 0.3 follows a further port, which is therefore still where that release looks for it.
            play(&cluster.nodes[0].cli(), "route set :9001 late -wait -force | 0 | :9001")?;
            if binary::older().is_some() {
                has_routes(&cluster.nodes[0], 1)?;
                refuses_what_it_cannot_enforce(cluster)?;
            }

            restart(cluster, EDGE, rutter(), "")?;
            eventually("the service ports among the routes", || has_routes(&cluster.nodes[0], 3))?;
            play(&cluster.nodes[0].cli(), "route set :9000 db -wait | 0 | :9000")?;
            is_served("the upgrade of the load balancer")
        })
    })
}

/// Publishes a program by a label, by a route and at a service port, and sends requests to each.
fn publish(cluster: &Cluster, program: &Backend) -> Result<[Traffic; 3]> {
    let at = format!("-address={CLIENT} -port={}", program.addr.port());
    let group = "-meta=HAPROXY_GROUP=external";
    let script = format!(
        "services register -name=shop {at} {group} -meta=HAPROXY_0_VHOST=shop.example | 0 | Registered
         services register -name=db {at} {group} | 0 | Registered
         services register -name=late {at} | 0 | Registered
         services register -name=web {at} | 0 | Registered
         route set :9000 db -wait | 0 | :9000
         route set web.example web -wait | 0 | web.example"
    );
    eventually("the names", || play(&cluster.nodes[0].cli(), &script))?;

    let edge = cluster.nodes[EDGE].address;
    Ok([(80, "shop.example"), (80, "web.example"), (9000, "db")]
        .map(|(port, host)| Traffic::to_host((edge, port).into(), host)))
}

/// A load balancer of 0.3 knows neither a protection nor a pause.
fn refuses_what_it_cannot_enforce(cluster: &Cluster) -> Result<()> {
    let cli = cluster.nodes[0].cli();
    let answers = |status| {
        let mut client = Http::new((cluster.nodes[EDGE].address, 80).into()).host("www.a.example");
        client.get("/api").and_then(|response| response.expect_status(status)).map(drop)
    };

    // The leader takes a moment to learn that all servers read the new format.
    eventually("an alias", || {
        play(&cli, "route set a.example web -alias=www.a.example | 0 | leads to")
    })?;
    play(
        &cli,
        "route set a.example/api late -wait                 | 0 | leads to
         route set a.example web -allow-from=10.0.0.1 -force | 1 | runs rutter 0.3",
    )?;
    answers(200)?;

    play(&cli, "route pause a.example | 0 | is paused")?;
    eventually("the refusal", || answers(503))?;
    play(&cli, "route remove a.example/api | 0 | Removed\n route remove a.example | 0 | Removed")
}

fn restart(cluster: &mut Cluster, nth: usize, program: &Path, settings: &str) -> Result<()> {
    let node = &mut cluster.nodes[nth];
    node.take().stop()?;
    node.start_by(&node.launch()?.program(program).hcl(settings))?;

    cluster.settled().map(drop)
}

/// Requires that the table of routes has so many rows.
fn has_routes(server: &Node, rows: usize) -> Result<()> {
    let metrics = server.http().get("/metrics")?.text();
    let line =
        metrics.lines().find(|line| line.starts_with(r#"rutter_catalog_rows{table="routes"}"#));

    ensure!(line.is_some_and(|line| line.ends_with(&format!(" {rows}"))), "{line:?}");
    Ok(())
}
