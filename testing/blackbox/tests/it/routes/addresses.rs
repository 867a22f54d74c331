//! An instance whose address means something else on the load balancer gets no requests, and its team learns why.

use super::api::play;
use anyhow::Result;
use blackbox::cluster::{Cluster, TOOLS, eventually};
use blackbox::expect::contains;
use blackbox::http::Http;
use blackbox::own_machine::on_own_machine;
use blackbox::server::Launch;
use blackbox::traffic::Backend;
use std::net::SocketAddr;

#[test]
#[ignore = "full tier: other programs"]
fn a_route_leads_neither_to_the_load_balancer_nor_to_its_agent() -> Result<()> {
    on_own_machine(&["haproxy"], || {
        let server =
            Launch::dev().hcl(r#"sink "haproxy" "edge" { groups = ["external"] }"#).start()?;
        let cli = server.cli();
        let program = Backend::start("blog")?;
        let status_at = |port: u16, status| {
            play(
                &cli,
                &format!(
                    "services register -name=blog -address=127.0.0.1 -port={port} | 0 | Registered"
                ),
            )?;

            let edge = SocketAddr::from(([127, 0, 0, 1], 80));
            eventually("the response", || {
                Http::new(edge).host("blog.example").get("/")?.expect_status(status)
            })
        };
        play(&cli, "route set blog.example blog | 0 | leads to")?;

        for (port, meaning) in [
            (9090, "is a port of the load balancer itself"),
            (80, "is a port of the load balancer itself"),
            (server.http.port(), "is a port of the load balancer's agent"),
        ] {
            status_at(program.addr.port(), 200)?;
            status_at(port, 503)?;

            let reports = format!(
                "why blog.example | 2 | means something else\n status | 2 | 127.0.0.1:{port}, {meaning}"
            );
            eventually("the reports", || play(&cli, &reports))?;
        }
        Ok(())
    })
}

#[test]
#[ignore = "full tier: other programs"]
fn a_name_does_not_go_round_between_two_load_balancers() -> Result<()> {
    on_own_machine(&[TOOLS, &["haproxy"]].concat(), || {
        Cluster::with_hosts(3, |cluster| {
            for node in &mut cluster.nodes[..2] {
                // The hosts share `/run`, and the maps there have the name of their sink.
                let name = &node.name;
                node.flags.push(format!(
                    r#"-hcl=sink "haproxy" "{name}" {{ groups = ["external"] config = "/run/{name}.cfg" }}"#
                ));
            }
            cluster.start_all()?;

            // Each load balancer would leave out only its own address, and pass the request to the other.
            let cli = cluster.nodes[2].cli();
            let labels = "-meta=HAPROXY_GROUP=external -meta=HAPROXY_0_VHOST=label.example";
            for (id, node) in cluster.nodes[..2].iter().enumerate() {
                let at = format!("-address={} -port=80", node.address);
                let script = format!(
                    "services register -name=blog -id=blog{id} {at} | 0 | Registered
                     services register -name=shop -id=shop{id} {at} {labels} | 0 | Registered"
                );
                play(&cli, &script)?;
            }
            play(&cli, "route set route.example blog | 0 | leads to")?;

            let meaning = "is a port of another load balancer that serves the same name";
            for service in ["blog", "shop"] {
                eventually("the report", || {
                    contains(&cli.run(&["why", service])?.out, &[meaning])
                })?;
            }

            let edge = SocketAddr::from((cluster.nodes[0].address, 80));
            for host in ["route.example", "label.example"] {
                eventually("the refusal", || {
                    Http::new(edge).host(host).get("/")?.expect_status(503)
                })?;
            }
            Ok(())
        })
    })
}
