//! An ordinary day: instances change all the time, and the real Prometheus and Traefik follow the catalog at a server.

use std::process::Command;
use std::thread::sleep;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use serde_json::json;

use super::rows::Instance;
use super::{Both, Cluster};
use crate::fleet::servers::{get, get_text, secret};
use crate::http::Connection;
use crate::process::{Server, free_port, private_directory};

/// The time between two changes.
const PERIOD: Duration = Duration::from_millis(40);

/// One of Prometheus' default intervals and two of Traefik's, so that each round has the same work.
const ROUND: Duration = Duration::from_secs(30);

const CHANGES_PER_ROUND: u32 = (ROUND.as_millis() / PERIOD.as_millis()) as u32;

/// In this round the clients read the whole catalog, which is no part of an ordinary day and may delay the changes.
const WARM_UP_ROUND: u32 = 0;

/// The rounds that count. Together they include one of the garbage collections that Go forces every two minutes.
const ROUNDS: u32 = 4;

/// If a change is later than this, the load is not the one that the result claims.
const MAX_DELAY: Duration = Duration::from_secs(5);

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

/// The programs that follow the catalog of one cluster.
struct Clients {
    prometheus: Server,
    traefik: Server,
}

impl Clients {
    /// A read costs more at a follower than at the leader, so the election must not decide where the clients read.
    fn start(cluster: &Cluster) -> Result<Clients> {
        Ok(Clients {
            prometheus: prometheus(cluster.follower)?,
            traefik: traefik(cluster.follower)?,
        })
    }

    /// Checks that both know the catalog. A client that had failed would make its system look cheap.
    fn check(&self, instances: u64) -> Result<()> {
        let Clients { prometheus, traefik } = self;

        let (_, overview) =
            get(traefik.http_port, "/api/overview").with_context(|| traefik.log())?;
        let routed = overview["http"]["services"]["total"].as_u64().unwrap_or_default();
        ensure!(
            routed >= instances / 1000,
            "Traefik has only {routed} services: {}",
            traefik.log()
        );

        ensure!(
            discovered(prometheus)? >= instances,
            "Prometheus lacks targets: {}",
            prometheus.log()
        );
        Ok(())
    }
}

/// Changes one instance after the other for one round, at a steady rate from `start` on.
fn change(cluster: &Cluster, round: u32, start: Instant) -> Result<()> {
    let mut connection = Connection::open(cluster.leader)?;

    for turn in 0..CHANGES_PER_ROUND {
        let due = start + PERIOD * turn;
        sleep(due.saturating_duration_since(Instant::now()));
        if due.elapsed() > MAX_DELAY {
            ensure!(
                round == WARM_UP_ROUND,
                "the changes are more than {MAX_DELAY:?} late, because the disk or the processors are too busy; \
                 stop other programs, or raise RUTTER_DAY_DIVISOR"
            );
            continue;
        }

        // The stride spreads the changes over all services.
        let number = u64::from(round * CHANGES_PER_ROUND + turn);
        let instance = Instance::ordinary(number * 7 % cluster.size.instances, cluster.size);
        connection
            .put("/v1/txn", json!([instance.with_port(9000 + number)]).to_string().as_bytes())?;
    }
    Ok(())
}

/// Runs one round in both clusters. Their changes alternate, so that neither has to wait for the other's.
fn change_both(clusters: &Both<Cluster>, round: u32) -> Result<()> {
    let start = Instant::now();

    std::thread::scope(|scope| {
        let consul = scope.spawn(|| change(&clusters.consul, round, start + PERIOD / 2));
        change(&clusters.rutter, round, start).context("write to rutter")?;
        consul.join().expect("a writer panicked").context("write to Consul")
    })
}

/// The CPU seconds that the servers of both clusters had used at one moment.
struct Reading {
    at: Instant,
    seconds: Both<f64>,
}

impl Reading {
    fn take(clusters: &Both<Cluster>) -> Result<Reading> {
        let seconds = clusters.try_map(|cluster| cluster.servers.cpu_seconds())?;
        Ok(Reading { at: Instant::now(), seconds })
    }

    /// The servers' share of one processor since an earlier reading, in percent.
    fn percent_since(&self, earlier: &Reading) -> Both<f64> {
        let scale = 100.0 / (self.at - earlier.at).as_secs_f64();
        Both {
            rutter: scale * (self.seconds.rutter - earlier.seconds.rutter),
            consul: scale * (self.seconds.consul - earlier.seconds.consul),
        }
    }
}

/// Runs the day in both clusters at once, and prints what their servers cost.
pub fn compare(clusters: &Both<Cluster>) -> Result<()> {
    let clients = clusters.try_map(Clients::start)?;
    change_both(clusters, WARM_UP_ROUND)?;

    let first = Reading::take(clusters)?;
    for round in 1..=ROUNDS {
        let before = Reading::take(clusters)?;
        change_both(clusters, round)?;
        Reading::take(clusters)?
            .percent_since(&before)
            .print(&format!("round {round} of {ROUNDS}"));
    }
    let last = Reading::take(clusters)?;

    clients.try_map(|clients| clients.check(clusters.rutter.size.instances))?;
    last.percent_since(&first).print("servers on an ordinary day, % of a processor");
    Ok(())
}

/// The number of targets that Prometheus has found.
fn discovered(prometheus: &Server) -> Result<u64> {
    let metrics = get_text(prometheus.http_port, "/metrics");
    let (_, metrics) = metrics.with_context(|| prometheus.log())?;
    let lines = metrics.lines().filter(|line| line.starts_with("prometheus_sd_discovered_targets"));
    Ok(lines.filter_map(|line| line.rsplit(' ').next()?.parse::<u64>().ok()).sum())
}
