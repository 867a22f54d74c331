//! An ordinary day: instances change all the time, and the real Prometheus and Traefik follow the catalog at a server.

use std::process::Command;
use std::thread::sleep;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use serde_json::json;

use super::Cluster;
use super::rows::Instance;
use crate::fleet::servers::{get, get_text, secret};
use crate::http::Connection;
use crate::process::{Server, free_port, private_directory};

/// The time between two changes.
const PERIOD: Duration = Duration::from_millis(40);

/// The clients read the whole catalog when they start, which is no part of an ordinary day.
const WARM_UP: Duration = Duration::from_secs(30);

/// Two of Prometheus' default intervals, and four of Traefik's.
const LENGTH: Duration = Duration::from_secs(60);

fn prometheus(server: u16) -> Result<Server> {
    let directory = private_directory()?;
    let port = free_port()?;

    // Without the datacenter, it would ask the server for it, which a reading token does not allow.
    let discovery =
        json!({ "server": format!("127.0.0.1:{server}"), "token": secret(0), "datacenter": "dc1" });
    // All targets are dropped, because only the discovery is measured.
    let drop_all = json!({ "action": "drop", "source_labels": ["__address__"], "regex": ".*" });
    let job = json!({ "job_name": "all", "consul_sd_configs": [discovery], "relabel_configs": [drop_all] });
    std::fs::write(
        directory.path().join("prometheus.yml"),
        json!({ "scrape_configs": [job] }).to_string(),
    )?;

    let mut command =
        Command::new(std::env::var_os("PROMETHEUS_BIN").context("PROMETHEUS_BIN names no binary")?);
    command
        .args(["--config.file=prometheus.yml", "--storage.tsdb.path=data"])
        .arg(format!("--web.listen-address=127.0.0.1:{port}"))
        .current_dir(directory.path());
    Server::run(&mut command, directory, port, 0)
}

fn traefik(server: u16) -> Result<Server> {
    let directory = private_directory()?;
    let port = free_port()?;

    let mut command =
        Command::new(std::env::var_os("TRAEFIK_BIN").context("TRAEFIK_BIN names no binary")?);
    command
        .args([
            "--global.checkNewVersion=false",
            "--global.sendAnonymousUsage=false",
            "--api.insecure=true",
        ])
        .arg(format!("--entryPoints.traefik.address=127.0.0.1:{port}"))
        .arg(format!("--entryPoints.web.address=127.0.0.1:{}", free_port()?))
        .arg("--providers.consulcatalog.exposedByDefault=false")
        .arg(format!("--providers.consulcatalog.endpoint.address=127.0.0.1:{server}"))
        .arg(format!("--providers.consulcatalog.endpoint.token={}", secret(1)))
        .current_dir(directory.path());
    Server::run(&mut command, directory, port, 0)
}

/// Changes one instance after the other for some time, at a steady rate.
fn change_for(length: Duration, cluster: &Cluster, next: &mut u64) -> Result<()> {
    let mut connection = Connection::open(cluster.leader)?;
    let began = Instant::now();

    for turn in 0..(length.as_millis() / PERIOD.as_millis()) as u32 {
        sleep((PERIOD * turn).saturating_sub(began.elapsed()));

        // The stride spreads the changes over all services.
        *next += 1;
        let instance = Instance::ordinary(*next * 7 % cluster.size.instances, cluster.size);
        connection
            .put("/v1/txn", json!([instance.with_port(9000 + *next)]).to_string().as_bytes())?;
    }
    Ok(())
}

/// The servers' share of one processor, in percent.
pub fn measure(cluster: &Cluster) -> Result<f64> {
    let server = cluster.servers.ports()[0];
    let prometheus = prometheus(server)?;
    let traefik = traefik(server)?;

    let mut next = 0;
    change_for(WARM_UP, cluster, &mut next)?;

    let before = cluster.servers.cpu_seconds()?;
    change_for(LENGTH, cluster, &mut next)?;
    let seconds = cluster.servers.cpu_seconds()? - before;

    // A client that had failed would make its system look cheap.
    let (_, overview) = get(traefik.http_port, "/api/overview")
        .with_context(|| traefik.log().unwrap_or_default())?;
    let routed = overview["http"]["services"]["total"].as_u64().unwrap_or_default();
    ensure!(
        routed >= cluster.size.instances / 1000,
        "Traefik has only {routed} services: {}",
        traefik.log()?
    );
    ensure!(
        discovered(&prometheus)? >= cluster.size.instances,
        "Prometheus lacks targets: {}",
        prometheus.log()?
    );

    Ok(100.0 * seconds / LENGTH.as_secs_f64())
}

/// The number of targets that Prometheus has found.
fn discovered(prometheus: &Server) -> Result<u64> {
    let metrics = get_text(prometheus.http_port, "/metrics");
    let (_, metrics) = metrics.with_context(|| prometheus.log().unwrap_or_default())?;
    let lines = metrics.lines().filter(|line| line.starts_with("prometheus_sd_discovered_targets"));
    Ok(lines.filter_map(|line| line.rsplit(' ').next()?.parse::<u64>().ok()).sum())
}
