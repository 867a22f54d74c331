//! A program with several named ports, of which a route and Prometheus each select one.

use anyhow::{Context, Result, ensure};
use blackbox::cluster::eventually;
use blackbox::commands::dev_agent;
use blackbox::expect::{contains, equals};
use blackbox::http::Http;
use blackbox::own_machine::on_own_machine;
use blackbox::server::Process;
use blackbox::setup::{Machine, Site};
use std::fs;
use std::net::TcpStream;

/// Serves the directory `http` at the first port, and the directory `metrics` at the second.
const PROGRAM: &str = r#"serve() { python3 -m http.server -d "$1" --bind "$HOST" "$2" 2> /dev/null; }
                         serve metrics "$PORT_METRICS" & serve http "$PORT0""#;

#[test]
fn the_program_and_the_catalog_have_the_same_named_ports() -> Result<()> {
    let (server, cli) = dev_agent()?;
    let script = format!("echo at $PORT $PORT0 $PORT_HTTP $PORT1 $PORT_METRICS; {}", super::IDLE);
    let process = super::wrapper(&server, &["-port=http", "-port=metrics", "-no-check"], &script);
    let process = process.spawn()?;
    cli.output(&["services", "find", "web", "-wait=30s"])?;

    let found = server.client().get_json("/v1/catalog/service/web")?;
    let [http, metrics] = [0, 1].map(|position| &found[0]["ServicePorts"][position]);
    ensure!(http["Name"] == "http" && http["Port"] == found[0]["ServicePort"], "{found}");
    ensure!(metrics["Name"] == "metrics" && metrics["Port"] != http["Port"], "{found}");

    let expected = format!("{0} {0} {0} {1} {1}", http["Port"], metrics["Port"]);
    assert_eq!(super::printed(&process, "at ")?, expected);

    let used = format!("-port=metrics={}", server.http.port());
    contains(&cli.run(&["run", "-name=web", "-port=http", &used, "true"])?.err, &["is in use"])
}

fn start_program(host: &Machine) -> Result<Process> {
    for name in ["http", "metrics"] {
        fs::create_dir(host.home().join(name))?;
        fs::write(host.home().join(name).join("index.html"), name)?;
    }
    fs::write(host.home().join("metrics/metrics"), "orders_total 7\n")?;

    let words = ["run", "-name=web", "-port=http", "-port=metrics", "--", "sh", "-c", PROGRAM];
    Process::capture(&mut host.command(&words))
}

/// Starts Prometheus with the configuration of the guide.
fn start_prometheus(host: &Machine) -> Result<Process> {
    let guide = blackbox::binary::workspace().join("docs/manual/applications.md");
    let guide = fs::read_to_string(guide)?;
    let block = guide.split("```yaml\n").nth(1).and_then(|rest| rest.split("```").next());
    let block = block.context("the guide has no block for Prometheus")?;

    let home = host.home().display();
    fs::write(
        format!("{home}/prometheus.yml"),
        format!("global: {{scrape_interval: 1s}}\n{block}"),
    )?;
    host.host.resolv_conf("nameserver 127.0.0.1\n")?;

    let config = format!("--config.file={home}/prometheus.yml");
    let data = format!("--storage.tsdb.path={home}/data");
    Process::capture(&mut host.host.command(&["prometheus", &config, &data]))
}

#[test]
#[ignore = "full tier: other programs"]
fn a_route_and_prometheus_each_select_a_port() -> Result<()> {
    on_own_machine(&["haproxy", "prometheus", "python3", "curl", "nsenter"], || {
        let site = Site::new()?;
        site.connect_this_process(9)?;
        let server = site.first_server()?;
        let mut host = site.machine("a1", 2)?;
        host.join(&server.rutter(&["invite", "-service=web", "-proxy"])?, &["-dns-port=53"])?;
        let mut edge = site.machine("edge", 5)?;
        edge.join(&server.rutter(&["invite", "-load-balancer"])?, &[])?;

        let _program = start_program(&host)?;
        host.rutter(&["services", "find", "web", "-wait=2m"])?;
        let _prometheus = start_prometheus(&host)?;

        for route in [
            "shop.example web",
            "stats.example web -port=metrics",
            ":7000 web -port=metrics -group=external",
        ] {
            host.rutter(
                &[&["route", "set", "-wait=2m"], &Vec::from_iter(route.split(' '))[..]].concat(),
            )?;
        }
        for (name, port, expected) in [
            ("shop.example", 80, "http"),
            ("stats.example", 80, "metrics"),
            ("any", 7000, "metrics"),
        ] {
            eventually(name, || {
                let page = Http::new(([10, 0, 0, 5], port).into()).host(name).get("/")?.text();
                equals(&page, expected)
            })?;
        }
        ensure!(host.host.curl(&["http://127.0.0.1:7000/"])?.trim() == "metrics");

        eventually("a sample", || {
            let mut api = Http::new(([10, 0, 0, 2], 9090).into());
            contains(&api.get("/api/v1/query?query=orders_total")?.text(), &["\"7\""])
        })?;

        // A connection to the second port holds up a drain too.
        let _connection = TcpStream::connect(("10.0.0.5", 7000))?;
        eventually("the wait for the connection", || {
            let ran = host.cli().run(&["drain", "web@a1", "-force", "-wait", "-timeout=1s"])?;
            contains(&ran.err, &["on edge has 1 connection"])
        })
    })
}
