//! What a request costs HAProxy with thousands of routes and with one, and how soon a switch takes effect.

use std::io::Write;
use std::time::{Duration, Instant};

use anyhow::{Result, bail, ensure};
use testkit::rng::Rng;

use super::{Author, Balancer, CONNECTIONS, HOST, HTTP_PORT, SERVICE_PORT, register};
use crate::contest::{Contest, Side};
use crate::entrants;
use crate::haproxy::router::Router;
use crate::http::{Connection, Pusher};
use crate::load::{self, Pool};
use crate::measure::{CpuClock, Spread};
use crate::process::Server;

const ROUTES: u64 = 5_000;

/// The most that a request may cost with [`ROUTES`] routes, as a multiple of its cost with one.
const COST_LIMIT: f64 = 1.1;

const SWITCHES: usize = 10;
const SWITCH_LIMIT_MS: f64 = 1_000.0;

/// How long clients may see the old version.
const TIMEOUT: Duration = Duration::from_secs(30);

/// How many routes there are, and to how many services they lead.
#[derive(Clone, Copy)]
struct Shape {
    routes: u64,
    services: u64,
}

const ONE_ROUTE: Shape = Shape { routes: 1, services: 1 };
const ONE_SERVICE: Shape = Shape { routes: ROUTES, services: 1 };
const MANY_SERVICES: Shape = Shape { routes: ROUTES, services: ROUTES };

/// Measures switches among few and among many routes.
pub fn switches() -> Result<()> {
    for shape in [ONE_ROUTE, ONE_SERVICE, MANY_SERVICES] {
        measure_switches(shape)?;
    }
    Ok(())
}

/// Compares the cost of a request among many routes with its cost among one.
pub fn requests() -> Result<()> {
    let many = entrants::rutters(|| balancer(ONE_SERVICE))?;
    let one = balancer(ONE_ROUTE)?;

    println!("  the CPU time is HAProxy's; \"rutter\" has {ROUTES} routes to one service");
    for (operation, hosts) in
        [("a request for one host", 1), ("a request for a random host", ROUTES)]
    {
        Contest::new(operation)
            .with_rutters(&many, |balancer| side(balancer, hosts))?
            .with_peer("one route", side(&one, 1)?)?
            .run()?;
    }

    println!("  limit of {ROUTES} routes to one route: CPU × {COST_LIMIT}");
    Ok(())
}

fn balancer(shape: Shape) -> Result<Balancer> {
    Balancer::start(|origin_port| {
        let router = Router::at_default_ports("maxconn = 2000")?;

        // A balancer counts as ready when this port responds too.
        let service_port = format!("-service-port={SERVICE_PORT}");
        register(&router, origin_port, &["-name=by-port", &service_port, "-protocol=http"])?;

        fill(&router, shape, origin_port)?;
        Ok(Author::Sink(router))
    })
}

/// Opens connections whose requests are spread over so many hosts. With many, the map does not stay in the CPU's cache.
fn side(balancer: &Balancer, hosts: u64) -> Result<Side<'static>> {
    let Author::Sink(router) = &balancer.configured_by else { bail!("only a sink has routes") };
    let clock = CpuClock::with_workers(&[router.haproxy_pid()?])?;

    let client = |seed: usize| {
        let mut random = Rng::split_mix(seed as u64);
        Pusher::new(move |_, out: &mut Vec<u8>| {
            let host = host(random.below(hosts));
            write!(out, "GET / HTTP/1.1\r\nHost: {host}\r\n\r\n").expect("a Vec accepts all bytes");
        })
    };
    let pool =
        balancer.network.within(|| Pool::open(&[HTTP_PORT], (0..CONNECTIONS).map(client)))?;

    Ok(pool.into_side(clock))
}

/// Measures the time from the request for a switch to the first response of the new version. Each version has a new tag,
/// so no backend has its instance beforehand.
fn measure_switches(shape: Shape) -> Result<()> {
    let (_origins, ports) = Server::backends(2)?;
    let router = Router::start("maxconn = 2000")?;
    fill(&router, shape, ports[0])?;

    let mut catalog = Connection::open(router.server.http_port)?;
    for version in 1..=SWITCHES {
        let instance = registration(0, &format!("v{version}"), ports[version % 2]);
        catalog.put("/v1/catalog/register", instance.as_bytes())?;
    }
    router.settle()?;

    let reloads = router.reloads()?;
    let mut client = Connection::to((&router.address, 1))?;
    let mut took = Vec::new();

    for version in 1..=SWITCHES {
        let port = ports[version % 2].to_string();
        let began = Instant::now();
        catalog.put("/v1/rutter/routes", route(0, 0, &format!("v{version}")).as_bytes())?;

        loop {
            let (status, body) = client.read("/")?;
            ensure!(status == 200, "a request has failed with the status {status}");
            ensure!(began.elapsed() < TIMEOUT, "requests do not arrive at port {port}");
            if body == port.as_bytes() {
                break;
            }
        }
        took.push(began.elapsed().as_secs_f64() * 1e3);
    }

    let slowest = took.iter().copied().fold(0.0, f64::max);
    println!("  {SWITCHES} switches; routes: {}, services: {}", shape.routes, shape.services);
    println!("    ms until the new version responds   {}", Spread::of(took).show(1));
    println!(
        "    slowest to the limit of {SWITCH_LIMIT_MS} ms: × {:.2}",
        slowest / SWITCH_LIMIT_MS
    );

    ensure!(router.reloads()? == reloads, "HAProxy was reloaded");
    Ok(())
}

/// Gives each service an instance with the tag `v0`, and sets the routes.
fn fill(router: &Router, shape: Shape, origin_port: u16) -> Result<()> {
    let port = router.server.http_port;

    load::fill(port, shape.services, |service| registration(service, "v0", origin_port))?;
    load::fill_at(port, "/v1/rutter/routes", shape.routes, |number| {
        route(number, number % shape.services, "v0")
    })
}

/// The first host is the one that a [`Connection`] sends. All have the same length, and so do all requests.
fn host(number: u64) -> String {
    if number == 0 { HOST.to_owned() } else { format!("b{number:04}") }
}

fn route(number: u64, service: u64, tag: &str) -> String {
    format!(r#"{{"Route":"{}","Service":"web-{service}","Tag":"{tag}"}}"#, host(number))
}

fn registration(service: u64, tag: &str, port: u16) -> String {
    format!(
        r#"{{"Node":"n","Address":"127.0.0.1","Service":{{"ID":"web-{service}-{tag}","Service":"web-{service}","Port":{port},"Tags":["{tag}"]}}}}"#
    )
}
