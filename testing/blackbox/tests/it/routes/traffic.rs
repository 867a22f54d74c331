//! Instances that pass their checks and fail their requests. The judge is a client that counts what it gets.

use super::cluster::{Cluster, TOOLS, WAIT};
use anyhow::{Result, ensure};
use blackbox::cluster::eventually;
use blackbox::expect::contains;
use blackbox::findings::Finding;
use blackbox::http::Http;
use blackbox::own_machine::on_own_machine;
use blackbox::stand_in::{Background, Exchange, Inbox, response};
use blackbox::wait::until;
use serde_json::{Value, json};
use std::io::Write;
use std::net::{Ipv4Addr, SocketAddr, TcpListener, TcpStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

/// A web server that fails the path `/broken`, and all others while it is sick.
pub(super) struct Instance {
    is_sick: Arc<AtomicBool>,
    server: Background,
}

impl Instance {
    pub fn start(address: Ipv4Addr, name: &'static str) -> Result<Instance> {
        let is_sick = Arc::new(AtomicBool::new(false));
        let fails = Arc::clone(&is_sick);
        let answer = move |request: &Exchange| {
            let is_failure = fails.load(Ordering::Relaxed) || request.path.starts_with("/broken");
            response(if is_failure { "500 Error" } else { "200 OK" }, name)
        };

        Ok(Instance { is_sick, server: Background::answering((address, 0).into(), answer)? })
    }

    pub fn set_sick(&self, is_sick: bool) {
        self.is_sick.store(is_sick, Ordering::Relaxed);
    }

    pub fn port(&self) -> u16 {
        self.server.addr.port()
    }
}

impl Cluster {
    /// Starts and registers the instance `web-NAME`, with its name as its tag.
    pub(super) fn instance(&self, name: &'static str) -> Result<Instance> {
        let instance = Instance::start(self.own_address, name)?;
        let place = format!("-address={} -port={}", self.own_address, instance.port());

        self.succeeds(&format!("services register -name=web -id=web-{name} -tag={name} {place}"))?;
        self.comes_to(&format!("services find web -tag={name}"), &["status: 0"])?;
        Ok(instance)
    }

    /// The first entry of the shop's traffic, as the job sees it.
    fn traffic(&self) -> Result<Value> {
        let explanation: Value =
            serde_json::from_str(&self.job.rutter(&["why", "shop.example", "-format=json"])?)?;

        Ok(explanation["Traffic"]["Routes"][0].clone())
    }
}

pub(super) fn visitor(balancer: [u8; 4], host: &str) -> Http {
    Http::new(SocketAddr::from((balancer, 80))).host(host).timeout(Duration::from_secs(20))
}

/// Requests a path so many times, and returns how often that has failed.
pub(super) fn failures(visitor: &mut Http, path: &str, times: usize) -> Result<usize> {
    let statuses = (0..times).map(|_| Ok(visitor.get(path)?.status)).collect::<Result<Vec<_>>>()?;

    Ok(statuses.into_iter().filter(|status| *status != 200).count())
}

#[test]
#[ignore = "full tier: root"]
fn each_request_is_counted_once_over_two_load_balancers_an_alias_and_a_reload() -> Result<()> {
    on_own_machine(TOOLS, || {
        let mut cluster = Cluster::start()?;
        cluster.add_balancer(5)?;
        cluster.add_balancer(6)?;
        let _instances = [cluster.instance("One")?, cluster.instance("two")?];
        cluster.succeeds(&format!("route set shop.example web -alias=www.shop.example {WAIT}"))?;
        cluster.server.rutter(&["route", "set", "vault.example", "vault", WAIT])?;
        cluster.comes_to("why shop.example", &["on lb5 leads to 2", "on lb6 leads to 2"])?;

        let mut visitors =
            [visitor([10, 0, 0, 5], "shop.example"), visitor([10, 0, 0, 6], "www.shop.example")];
        for round in 1..=2 {
            for visitor in &mut visitors {
                ensure!(
                    failures(visitor, "/", 10)? == 0
                        && failures(visitor, "/broken?key=s3cret", 2)? == 2
                );
            }
            eventually("the sums", || {
                let traffic = cluster.traffic()?;
                let counts =
                    json!([traffic["Recent"]["Requests"], traffic["Recent"]["Failures"]["5xx"]]);
                ensure!(counts == json!([24 * round, 4 * round]), "{traffic}");
                Ok(())
            })?;
            cluster.balancers[0].rutter(&["haproxy", "reload"])?;
            visitors[0] = visitor([10, 0, 0, 5], "shop.example");
        }

        cluster.comes_to(
            "why www.shop.example",
            &["48 requests, of which 8 (16.7 %: 8 5xx) failed", "web-One", "status 500"],
        )?;
        cluster.comes_to("route list", &["48 requests, 16.7 % failed"])?;

        let log = cluster.balancers[1].log();
        contains(
            &log,
            &["request failed", "host=www.shop.example", "service=web", "web-two", "path=/broken"],
        )?;
        ensure!(!log.contains("s3cret"));
        only_readers_of_a_service_see_its_traffic(&cluster)
    })
}

fn only_readers_of_a_service_see_its_traffic(cluster: &Cluster) -> Result<()> {
    ensure!(failures(&mut visitor([10, 0, 0, 5], "vault.example"), "/", 3)? == 3);

    let rules = r#"-rules=service "vault" { policy = "read" }"#;
    cluster.server.rutter(&["acl", "policy", "create", "-name=vault", rules])?;
    let token = "0b0c0d0e-0000-4000-8000-000000000116";
    cluster.server.rutter(&[
        "acl",
        "token",
        "create",
        "-policy-name=vault",
        &format!("-secret={token}"),
    ])?;

    let read = |path: &str| {
        cluster.server.host.in_its_network(|| {
            let mut client = Http::new(SocketAddr::from(([127, 0, 0, 1], 8500)));
            Ok(client.get(&format!("/v1/rutter/{path}token={token}"))?.expect_status(200)?.text())
        })
    };
    let series = r#"rutter_route_failures_total{route="vault.example",service="vault",balancer="another node",kind="no-instance"} 3"#;
    eventually("the metrics", || contains(&read("service-metrics?")?, &[series]))?;

    for path in ["service-metrics?", "route-traffic?", "route-traffic?route=shop.example&"] {
        let text = read(path)?;
        ensure!(
            !text.contains("shop") && !text.contains("web") && !text.contains("lb5"),
            "{path}: {text}"
        );
    }
    Ok(())
}

#[test]
#[ignore = "full tier: root"]
fn a_failing_instance_is_ejected_and_reported_until_it_is_repaired() -> Result<()> {
    on_own_machine(TOOLS, || {
        let mut cluster = Cluster::start()?;
        cluster.add_balancer(5)?;
        let receiver = Inbox::start((cluster.own_address, 0).into())?;
        let block = format!(
            r#"sink "webhook" "ops" {{ url = "http://{}/" delay = "0s" }}"#,
            receiver.addr()
        );
        std::fs::create_dir_all(cluster.server.dir().join("config"))?;
        std::fs::write(cluster.server.dir().join("config/webhook.hcl"), block)?;
        cluster.server.rutter(&["reload"])?;

        let [_sound, sick] = [cluster.instance("one")?, cluster.instance("two")?];
        cluster.succeeds(&format!("route set shop.example web {WAIT}"))?;
        cluster.succeeds(&format!("route set raw.example web -eject=false {WAIT}"))?;
        cluster.comes_to("why shop.example", &["leads to 2"])?;
        let (mut shop, mut raw) =
            (visitor([10, 0, 0, 5], "shop.example"), visitor([10, 0, 0, 5], "raw.example"));

        sick.set_sick(true);
        eventually("the ejection", || {
            ensure!(failures(&mut raw, "/", 10)? == 5);
            ensure!(failures(&mut shop, "/", 20)? == 0);
            contains(&cluster.outcome("why shop.example")?, &["ejected: fails"])
        })?;
        ensure!(failures(&mut raw, "/", 10)? == 5, "the flag keeps the instance in use");
        cluster.comes_to("services find web -tag=two", &["status: 0"])?;
        cluster.comes_to(
            "status",
            &["status: 2", "web-two on ci is ejected from the route shop.example"],
        )?;

        let alert: Value =
            serde_json::from_slice(&receiver.receive(Duration::from_secs(90))?.body)?;
        contains(&alert.to_string(), &["degraded", "web-two on ci"])?;

        let operator = cluster.server.cli();
        until("enough failures", Duration::from_secs(120), || {
            failures(&mut raw, "/", 20)?;
            cluster
                .outcome("status")
                .and_then(|it| contains(&it, &["route raw.example has failed"]))
        })?;
        let failing =
            Finding::wait_for(&operator, "route-failing", &["raw.example", "mostly at web-two"])?;
        failing.ends_by("rutter why raw.example", || {
            cluster.succeeds("route set raw.example web -tag=one")
        })?;

        let ejected = Finding::wait_for(&operator, "instance-ejected", &["web-two", "status 500"])?;
        ejected.ends_by("repair", || {
            sick.set_sick(false);
            until("its return", Duration::from_secs(120), || {
                failures(&mut shop, "/", 20)?;
                ensure!(!cluster.outcome("why shop.example")?.contains("ejected"));
                Ok(())
            })
        })
    })
}

#[test]
#[ignore = "full tier: root"]
fn truncated_responses_count_and_a_site_that_hangs_is_reported() -> Result<()> {
    on_own_machine(TOOLS, || {
        let mut cluster = Cluster::start()?;
        cluster.add_balancer(5)?;
        cluster.add_balancer(6)?;

        let place = SocketAddr::from((cluster.own_address, 0));
        let truncating = Background::answering(place, |_| {
            b"HTTP/1.1 200 OK\r\nContent-Length: 999\r\n\r\nabc".to_vec()
        })?;
        let silent = TcpListener::bind(place)?;
        for (tag, port) in
            [("cut", truncating.addr.port()), ("silent", silent.local_addr()?.port())]
        {
            let address = cluster.own_address;
            cluster.succeeds(&format!(
                "services register -name=web -id={tag} -tag={tag} -address={address} -port={port}"
            ))?;
            cluster.comes_to(&format!("services find web -tag={tag}"), &["status: 0"])?;
            cluster.succeeds(&format!("route set {tag}.example web -tag={tag} {WAIT}"))?;
        }

        let mut waiting = Vec::new();
        for _ in 0..10 {
            let mut connection = TcpStream::connect("10.0.0.5:80")?;
            connection.write_all(b"GET / HTTP/1.1\r\nHost: silent.example\r\n\r\n")?;
            waiting.push(connection);

            ensure!(
                !visitor([10, 0, 0, 5], "cut.example").get("/").is_ok_and(|it| it.status == 200)
            );
        }

        cluster.comes_to("why cut.example", &["10 broken"])?;
        cluster.comes_to("why silent.example", &["10 unanswered"])?;
        let finding =
            Finding::wait_for(&cluster.server.cli(), "route-failing", &["silent.example hangs"])?;
        finding.ends_by("rutter why silent.example", || {
            cluster.succeeds("route remove silent.example")
        })
    })
}
