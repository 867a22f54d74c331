//! Whether a thousand certificates delay writes, or the changes of instances at HAProxy.
//!
//! Two load balancers have the same routes, but one has a certificate for each and the other only one. They take turns.

use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use serde_json::json;
use testkit::wait::until_every;

use super::{HOST, HTTP_PORT, succeed};
use crate::haproxy::router::Router;
use crate::http::Connection;
use crate::load;
use crate::measure::Spread;
use crate::namespace::Namespace;
use crate::process::{Server, found_in_sbin};

const CERTIFICATES: u64 = 1_000;
const TURNS: usize = 40;
const WRITES_OF_TURN: u32 = 20;

/// The sink collects changes that follow each other closely, which is not what this measures.
const PAUSE: Duration = Duration::from_millis(200);

const TIMEOUT: Duration = Duration::from_secs(120);

/// A server with its HAProxy, in front of two nginx.
struct Site {
    router: Router,
    _origins: Server,
    ports: Vec<u16>,
    network: Namespace,
    /// The milliseconds of each turn.
    writes: Vec<f64>,
    changes: Vec<f64>,
}

/// Prints the times with many certificates and with one.
pub fn run() -> Result<()> {
    let mut sites = [Site::start(CERTIFICATES)?, Site::start(1)?];

    for turn in 1..=TURNS {
        for site in &mut sites {
            std::thread::sleep(PAUSE);
            site.measure(turn)?;
        }
    }

    let [many, one] = &sites;
    report("ms for a write", &many.writes, &one.writes);
    report("ms until HAProxy uses a moved instance", &many.changes, &one.changes);
    Ok(())
}

fn report(operation: &str, many: &[f64], one: &[f64]) {
    let ratios = many.iter().zip(one).map(|(many, one)| many / one);

    println!("  {operation}");
    println!("    {CERTIFICATES} certificates   {}", Spread::of(many.iter().copied()).show(2));
    println!("    1 certificate       {}", Spread::of(one.iter().copied()).show(2));
    println!("    ratio               {}", Spread::of(ratios).show(2));
}

impl Site {
    fn start(certificates: u64) -> Result<Site> {
        let network = Namespace::new().context("this benchmark needs root")?;

        let (origins, ports) = network.within(|| {
            succeed(Command::new(found_in_sbin("ip")).args(["link", "set", "lo", "up"]))?;
            Server::backends(2)
        })?;
        let router = network.within(|| {
            let router = Router::at_default_ports("maxconn = 2000")?;
            fill(&router, certificates, ports[0])?;
            Ok(router)
        })?;

        Ok(Site {
            router,
            _origins: origins,
            ports,
            network,
            writes: Vec::new(),
            changes: Vec::new(),
        })
    }

    fn measure(&mut self, turn: usize) -> Result<()> {
        let port = self.ports[turn % 2];
        let mut catalog = self.network.within(|| Connection::open(self.router.server.http_port))?;
        let mut client = self.network.within(|| Connection::open(HTTP_PORT))?;

        let began = Instant::now();
        for write in 0..WRITES_OF_TURN {
            catalog.put("/v1/kv/key", format!("{turn}.{write}").as_bytes())?;
        }
        self.writes.push(milliseconds(began.elapsed() / WRITES_OF_TURN));

        let began = Instant::now();
        catalog.put("/v1/catalog/register", registration(port).as_bytes())?;
        while client.read("/")?.1 != port.to_string().as_bytes() {
            ensure!(began.elapsed() < TIMEOUT, "requests do not arrive at port {port}");
        }
        self.changes.push(milliseconds(began.elapsed()));
        Ok(())
    }
}

/// Sets all routes, and waits until HAProxy presents the certificates of the first ones.
fn fill(router: &Router, certificates: u64, origin_port: u16) -> Result<()> {
    let port = router.server.http_port;
    let mut catalog = Connection::open(port)?;
    let route = |host: &str| json!({ "Route": host, "Service": "web" }).to_string();

    catalog.put("/v1/catalog/register", registration(origin_port).as_bytes())?;
    catalog.put("/v1/rutter/routes", route(HOST).as_bytes())?;
    load::fill_at(port, "/v1/rutter/routes", CERTIFICATES, |number| route(&host(number)))?;
    load::fill_at(port, "/v1/rutter/route-certificates", certificates, upload)?;

    for number in 0..certificates {
        until_every("a certificate at HAProxy", TIMEOUT, PAUSE, || {
            let (_, states) =
                catalog.get(&format!("/v1/rutter/route-states?route={}", host(number)))?;
            let states = String::from_utf8(states)?;
            ensure!(states.contains("with a certificate"), "{states}");
            Ok(())
        })?;
    }
    router.settle()
}

fn host(number: u64) -> String {
    format!("site{number}.example")
}

fn upload(number: u64) -> String {
    let made = rcgen::generate_simple_self_signed([host(number)]).expect("the name is valid");

    json!({ "PEM": made.cert.pem() + &made.signing_key.serialize_pem() }).to_string()
}

fn registration(port: u16) -> String {
    json!({ "Node": "n", "Address": "127.0.0.1", "Service": { "Service": "web", "Port": port } })
        .to_string()
}

fn milliseconds(time: Duration) -> f64 {
    time.as_secs_f64() * 1e3
}
