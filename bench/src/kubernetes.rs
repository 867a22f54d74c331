//! `source "kubernetes"` with the real API server: how soon a change is in DNS, and what a large cluster costs.
//!
//! Each Service has one slice. Its Pods have names and Nodes as long as in a real cluster, and are in three zones.

use crate::http::Connection;
use crate::lookup::Resolver;
use crate::measure::{self, Spread, exact_seconds};
use crate::process::Server;
use anyhow::{Result, ensure};
use fakes::kubernetes::{ControlPlane, path_of, service, slice};
use serde_json::Value;
use std::net::Ipv4Addr;
use std::thread::{scope, sleep};
use std::time::{Duration, Instant};

const SERVICES: u32 = 10_000;
const PODS: u32 = 15;
const WRITERS: u32 = 16;
const CHANGES: u32 = 400;
const LIMIT: Duration = Duration::from_secs(120);

/// Runs the benchmark.
pub fn run() -> Result<()> {
    let cluster = ControlPlane::start()?;
    let add = |number| {
        cluster.post(&path_of("services", "default"), &service(&format!("service-{number}")))?;
        cluster.post(&path_of("endpointslices", "default"), &pods(number, true)).map(drop)
    };
    scope(|scope| {
        let writers = (0..WRITERS).map(|first| {
            scope.spawn(move || (first..SERVICES).step_by(WRITERS as usize).try_for_each(add))
        });
        Vec::from_iter(writers)
            .into_iter()
            .try_for_each(|it| it.join().expect("a writer does not panic"))
    })?;
    let block = format!(
        r#"-hcl=source "kubernetes" "prod" {{ kubeconfig = {:?} }}"#,
        cluster.file("kubeconfig")
    );
    let began = Instant::now();
    let mut server = Server::rutter_with(|_| Ok(vec![block.clone()]))?;
    until_read(&server)?;
    println!(
        "  {} endpoints are in the catalog after {:.1} s, of CPU {:.1} s",
        SERVICES * PODS,
        began.elapsed().as_secs_f64(),
        exact_seconds(server.pid())?
    );
    sleep(Duration::from_secs(5));
    println!("  resident: {:.0} MB", measure::resident_bytes(server.pid())? / 1e6);
    changes(&cluster, &server)?;
    println!("  resident after them: {:.0} MB", measure::resident_bytes(server.pid())? / 1e6);

    let index = |server: &Server| {
        anyhow::Ok(get(server, "/v1/rutter/converge")?["Index"].as_u64().unwrap_or_default())
    };
    let before = index(&server)?;
    server = server.again(&[block])?;
    until_read(&server)?;
    sleep(Duration::from_secs(5));
    println!("  entries after a restart, with those of the election: {}", index(&server)? - before);
    println!("  resident then: {:.0} MB", measure::resident_bytes(server.pid())? / 1e6);
    Ok(())
}

/// The slice of a Service, whose first Pod may be ready or not.
fn pods(service: u32, is_first_ready: bool) -> Value {
    let pod = |at: u32| {
        let name = format!("service-{service}-7d9f8b6c5d-x{at:04}");
        (name, Ipv4Addr::from_bits(0x0a00_0001 + service * PODS + at), at > 0 || is_first_ready)
    };
    slice(&format!("service-{service}"), 8080, (0..PODS).map(pod))
}

fn get(server: &Server, path: &str) -> Result<Value> {
    Ok(serde_json::from_slice(&Connection::open(server.http_port)?.get(path)?.1)?)
}

fn until_read(server: &Server) -> Result<()> {
    let began = Instant::now();
    let is_read = |it: Value| it[0]["State"] == "current" && it[0]["InCatalog"] == SERVICES * PODS;
    while !get(server, "/v1/rutter/sources").is_ok_and(is_read) {
        ensure!(began.elapsed() < LIMIT, "the cluster was not read: {}", server.log()?);
        sleep(Duration::from_millis(500));
    }
    Ok(())
}

/// Makes one Pod after the other not ready. The API server sends the event while it responds to the write.
fn changes(cluster: &ControlPlane, server: &Server) -> Result<()> {
    let resolver = Resolver::of(server)?;
    let mut times = Vec::new();
    let mut costs = Vec::new();
    let first = exact_seconds(server.pid())?;
    for number in 0..CHANGES {
        let before = exact_seconds(server.pid())?;
        cluster.put(&path_of("endpointslices", "default"), &pods(number, false))?;
        let began = Instant::now();
        while resolver.addresses(&format!("service-{number}-default"))? == PODS {
            ensure!(began.elapsed() < LIMIT, "a change did not arrive");
            sleep(Duration::from_millis(1));
        }
        times.push(began.elapsed().as_secs_f64() * 1e3);
        sleep(Duration::from_millis(100));
        costs.push((exact_seconds(server.pid())? - before) * 1e3);
    }
    times.sort_by(f64::total_cmp);
    let slow = times[times.len() * 99 / 100];
    let mean = (exact_seconds(server.pid())? - first) * 1e3 / f64::from(CHANGES);
    println!(
        "  ms from the write to DNS: 99th percentile {slow:.1}; {}",
        Spread::of(times).show(1)
    );
    println!(
        "  CPU ms of a change, with the queries: {}; the mean {mean:.2}",
        Spread::of(costs).show(2)
    );
    Ok(())
}
