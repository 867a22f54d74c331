//! Switches of a route at two load balancers. The judges are clients that count their failed requests at each.

use super::cluster::{Cluster, TOOLS, WAIT};
use anyhow::{Result, ensure};
use blackbox::expect::contains;
use blackbox::findings::Finding;
use blackbox::own_machine::on_own_machine;
use blackbox::traffic::Traffic;
use std::net::SocketAddr;

/// The last numbers of the load balancers' addresses.
const BALANCERS: [u8; 2] = [5, 6];

impl Cluster {
    /// Routes the shop to blue, and waits until the job has heard of both load balancers.
    fn publish_with_two_balancers(&mut self) -> Result<()> {
        for number in BALANCERS {
            self.add_balancer(number)?;
        }

        self.succeeds(&format!("route set shop.example web -tag=blue {WAIT}"))?;
        self.comes_to(
            "why shop.example/cart",
            &["status: 0", "on lb5 leads to 1 instance", "on lb6 leads to 1 instance"],
        )
    }
}

fn client_of(balancer: u8) -> Traffic {
    Traffic::to_host(SocketAddr::from(([10, 0, 0, balancer], 80)), "shop.example")
}

/// Requires that the next requests all reach this version, and that none has ever failed.
fn reaches_only(client: &Traffic, tag: &str) -> Result<()> {
    // The request that is running now may have begun before the switch.
    client.round(1)?;

    let served = client.round(3)?;
    ensure!(served.keys().all(|name| name == tag), "after the switch to {tag}: {served:?}");
    Ok(())
}

#[test]
#[ignore = "full tier: root"]
fn many_switches_fail_no_request_and_each_is_in_effect_when_its_wait_ends() -> Result<()> {
    on_own_machine(TOOLS, || {
        let mut cluster = Cluster::start()?;
        let _versions = [cluster.deploy("blue")?, cluster.deploy("green")?];
        cluster.publish_with_two_balancers()?;
        let clients = BALANCERS.map(client_of);

        for tag in ["green", "blue"].into_iter().cycle().take(testkit::scheduled::size(10, 50)) {
            cluster.succeeds(&format!("route set shop.example web -tag={tag} {WAIT}"))?;

            for client in &clients {
                reaches_only(client, tag)?;
            }
        }

        // The HAProxy of a dead agent still serves blue, so the job must not go on to stop that version.
        cluster.balancers[1].kill();
        let refused = cluster.outcome("route set shop.example web -tag=green -wait=1s")?;
        contains(&refused, &["status: 2", "not in effect everywhere", "the agent on lb6"])?;

        clients[0].comes_to(&["green"])?;
        reaches_only(&clients[1], "blue")
    })
}

#[test]
#[ignore = "full tier: root"]
fn why_and_the_findings_say_where_a_request_ends() -> Result<()> {
    on_own_machine(TOOLS, || {
        let mut cluster = Cluster::start()?;
        let operator = cluster.server.cli();
        cluster.succeeds("route set shop.example/api web -tag=blue")?;

        for (request, expected) in [
            ("shop.example/api/cart", "no load balancer serves it"),
            ("https://Shop.Example./api?page=2", "takes the route shop.example/api to web"),
            ("shop.example/apiary", "no route of its host matches its path"),
            ("http://other.example", "takes no route"),
            ("shop.example:8080/api/a%40b;c", "takes the route shop.example/api to web"),
            (":5432", "takes no route"),
        ] {
            cluster.comes_to(&format!("why {request}"), &["status: 2", expected])?;
        }

        let unserved = Finding::wait_for(&operator, "route-unserved", &["shop.example/api"])?;
        let down = Finding::wait_for(&operator, "route-down", &["shop.example/api", "blue"])?;

        unserved.ends_by("rutter invite -load-balancer", || cluster.add_balancer(5))?;
        cluster.comes_to("why shop.example/api", &["status: 2", "on lb5 answers 503"])?;

        let _blue = down.ends_by("start an instance", || cluster.deploy("blue"))?;
        cluster
            .comes_to("why shop.example/api", &["status: 0", "leads to 1 instance", "web-blue"])?;

        let typo = cluster.outcome("route set shop.example/api web -group=externl")?;
        contains(&typo, &["status: 1", "no load balancer of the group externl"])?;
        cluster.succeeds(&format!("route set shop.example/api web -group=external {WAIT}"))?;

        cluster.succeeds(&format!("route remove shop.example/api {WAIT}"))?;
        contains(&cluster.outcome("why http://shop.example/api")?, &["takes no route"])
    })
}
