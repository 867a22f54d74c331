//! `source "kubernetes"` with the real API server: how soon a change is in DNS, and what a large cluster costs.
//!
//! Each Service has one slice. Its Pods have names and Nodes as long as in a real cluster, and are in three zones.

use crate::http::Connection;
use crate::lookup::Resolver;
use crate::measure::{self, Spread, exact_seconds};
use crate::process::Server;
use anyhow::{Context, Result, ensure};
use fakes::kubernetes::{ControlPlane, path_of, service, slice};
use serde_json::Value;
use std::net::Ipv4Addr;
use std::thread::{scope, sleep};
use std::time::{Duration, Instant};
use testkit::wait::poll;

const SERVICES: u32 = 10_000;
const PODS: u32 = 15;
const WRITERS: u32 = 16;
const CHANGES: u32 = 400;
const LIMIT: Duration = Duration::from_secs(120);

/// The time after a change in which the server's work still counts for it.
const AFTERMATH: Duration = Duration::from_millis(50);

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
    let is_read = |it: Value| it[0]["State"] == "current" && it[0]["InCatalog"] == SERVICES * PODS;

    let read = poll("the read of the cluster", LIMIT, Duration::from_millis(500), || {
        Ok(get(server, "/v1/rutter/sources").is_ok_and(is_read))
    });
    read.with_context(|| server.log())
}

/// What one change has taken.
struct Change {
    /// From the API server's response to DNS.
    delay_ms: f64,
    /// All CPU time of the server during the change.
    cpu_ms: f64,
    /// The same for an equally long period, with as many DNS queries but without a change.
    control_ms: f64,
}

/// Makes one Pod after the other not ready.
fn changes(cluster: &ControlPlane, server: &Server) -> Result<()> {
    let all = (0..CHANGES).map(|number| change(cluster, server, number));
    let mut all = all.collect::<Result<Vec<_>>>()?;

    all.sort_by(|one, other| one.delay_ms.total_cmp(&other.delay_ms));
    let slow = all[all.len() * 99 / 100].delay_ms;
    println!("  ms from the write to DNS, 99th percentile: {slow:.1}");

    let print = |what: &str, figure: fn(&Change) -> f64| {
        let mean = all.iter().map(figure).sum::<f64>() / f64::from(CHANGES);
        let spread = Spread::of(all.iter().map(figure));
        println!("  CPU ms {what}: {}; the mean {mean:.2}", spread.show(2));
    };
    print("of a change with its queries and idle time", |it| it.cpu_ms);
    print("of the change alone", |it| it.cpu_ms - it.control_ms);
    Ok(())
}

fn change(cluster: &ControlPlane, server: &Server, number: u32) -> Result<Change> {
    let resolver = Resolver::of(server)?;
    let served = || {
        sleep(Duration::from_millis(1));
        resolver.addresses(&format!("service-{number}-default"))
    };

    // The first query makes DNS build the service's rows, which the change must then update.
    ensure!(served()? == PODS, "a Pod is missing before its change");
    sleep(AFTERMATH);

    let before = exact_seconds(server.pid())?;
    let began = Instant::now();
    cluster.put(&path_of("endpointslices", "default"), &pods(number, false))?;

    // The API server sends the event while it responds to the write.
    let written = Instant::now();
    let mut queries = 1;
    while served()? == PODS {
        ensure!(written.elapsed() < LIMIT, "a change did not arrive");
        queries += 1;
    }
    let delay = written.elapsed();
    sleep(AFTERMATH);
    let between = exact_seconds(server.pid())?;

    let control_ends = Instant::now() + began.elapsed();
    for _ in 0..queries {
        served()?;
    }
    sleep(control_ends.saturating_duration_since(Instant::now()));
    let after = exact_seconds(server.pid())?;

    Ok(Change {
        delay_ms: delay.as_secs_f64() * 1e3,
        cpu_ms: (between - before) * 1e3,
        control_ms: (after - between) * 1e3,
    })
}
