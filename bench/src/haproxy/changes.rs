//! What one change of the catalog costs a load balancer, beside Traefik, which follows the same catalog at the same time.
//!
//! The load balancer is a client agent with its HAProxy. Neither it nor Traefik checks the instances.

use std::process::Command;
use std::thread::sleep;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use serde_json::json;

use super::router::Router;
use super::succeed;
use crate::agents::Pair;
use crate::http::Connection;
use crate::measure::{CpuClock, Spread};
use crate::namespace::Namespace;
use crate::process::{Server, found_in_sbin, private_directory, until};

/// How many services have a route before the first change.
const SIZES: [usize; 2] = [100, 1000];

const ROUNDS: usize = 11;

/// How long a change is given for all that it causes. The sink writes its files later, and Traefik delays its work too.
///
/// The sink also inspects HAProxy at this interval, so each window has one inspection.
const WINDOW: Duration = Duration::from_secs(5);

pub(super) const HAPROXY_PORT: u16 = 80;
pub(super) const TRAEFIK_PORT: u16 = 8000;

/// Prints the medians of both sides for each size.
pub fn run() -> Result<()> {
    for size in SIZES {
        println!("  {size} services; ms of CPU time, less that of an idle window");
        Namespace::new().context("this benchmark needs root")?.within(|| compare(size))?;
    }
    Ok(())
}

fn compare(size: usize) -> Result<()> {
    let site = Site::start(size)?;
    let clocks = [site.router.cpu_clock()?, site.traefik.cpu_clock()?];
    let mut costs = [Vec::new(), Vec::new()];

    for number in size..size + ROUNDS {
        let idle = cost(&clocks, || Ok(()))?;
        let unrouted = cost(&clocks, || site.register(&format!("worker-{number}"), false))?;
        let routed = cost(&clocks, || site.publish(number))?;
        site.ensure_served(number)?;

        for (samples, cost) in costs.iter_mut().zip([routed, unrouted]) {
            samples.push([cost[0] - idle[0], cost[1] - idle[1]]);
        }
    }

    let changes = ["the first route of a service", "an instance of a service without a route"];
    for (change, samples) in changes.iter().zip(costs) {
        let [own, peer] = [0, 1].map(|side| Spread::of(samples.iter().map(|it| it[side])));
        let ratio = own.median / peer.median;
        println!("    {change}: rutter {}, Traefik {}, × {ratio:.3}", own.show(1), peer.show(1));
    }
    Ok(())
}

/// The milliseconds by which each clock advances in the window of a change.
fn cost(clocks: &[CpuClock; 2], change: impl FnOnce() -> Result<()>) -> Result<[f64; 2]> {
    let before = [clocks[0].seconds()?, clocks[1].seconds()?];
    change()?;
    sleep(WINDOW);

    Ok([(clocks[0].seconds()? - before[0]) * 1e3, (clocks[1].seconds()? - before[1]) * 1e3])
}

/// A server, both load balancers, and the nginx that stands for every instance.
struct Site {
    router: Router,
    traefik: Server,
    server: Server,
    origin: Server,
}

impl Site {
    fn start(size: usize) -> Result<Site> {
        succeed(Command::new(found_in_sbin("ip")).args(["link", "set", "lo", "up"]))?;
        let (origin, _) = Server::backends(1)?;

        let directory = tempfile::tempdir()?;
        let sink = Router::sink(directory.path(), "checks = false");
        let Pair { server, agent } = Pair::with_agent_flags(&[&sink])?;
        let router = Router { server: agent, directory };
        let site = Site { router, traefik: traefik(server.http_port)?, server, origin };

        (0..size).try_for_each(|number| site.publish(number))?;
        until("both load balancers", || site.ensure_served(size - 1))?;
        until("HAProxy without old workers", || site.router.ensure_settled())?;

        sleep(WINDOW);
        Ok(site)
    }

    /// Registers a new service, and gives it a route in both load balancers.
    fn publish(&self, number: usize) -> Result<()> {
        let service = format!("site-{number}");
        self.register(&service, true)?;

        self.put(
            "/v1/rutter/routes",
            &json!({ "Route": format!("{service}.test"), "Service": service }),
        )
    }

    fn register(&self, service: &str, is_routed: bool) -> Result<()> {
        let tags = [
            format!("traefik.enable={is_routed}"),
            format!("traefik.http.routers.{service}.rule=Host(`{service}.test`)"),
        ];
        let instance = json!({ "Service": service, "Port": self.origin.http_port, "Tags": tags });

        self.put(
            "/v1/catalog/register",
            &json!({ "Node": "apps", "Address": "127.0.0.1", "Service": instance }),
        )
    }

    fn put(&self, path: &str, body: &serde_json::Value) -> Result<()> {
        Connection::open(self.server.http_port)?.put(path, body.to_string().as_bytes())
    }

    /// A load balancer that had fallen behind would look cheap.
    fn ensure_served(&self, number: usize) -> Result<()> {
        let request = format!("GET / HTTP/1.1\r\nHost: site-{number}.test\r\n\r\n");

        for port in [HAPROXY_PORT, TRAEFIK_PORT] {
            let mut connection = Connection::open(port)?;
            let body =
                connection.send(request.as_bytes()).with_context(|| format!("port {port}"))?;
            ensure!(
                body == self.origin.http_port.to_string().as_bytes(),
                "port {port} has another page"
            );
        }
        Ok(())
    }
}

/// A Traefik that watches the catalog, and so follows a change about as soon as the sink does.
pub(super) fn traefik(server: u16) -> Result<Server> {
    let program = std::env::var_os("TRAEFIK_BIN").context("TRAEFIK_BIN names no binary")?;
    let directory = private_directory()?;

    let mut command = Command::new(program);
    command
        .args(["--global.checkNewVersion=false", "--global.sendAnonymousUsage=false"])
        .arg(format!("--entryPoints.web.address=127.0.0.1:{TRAEFIK_PORT}"))
        .arg("--providers.providersThrottleDuration=100ms")
        .arg("--providers.consulcatalog.watch=true")
        .arg("--providers.consulcatalog.exposedByDefault=false")
        .arg(format!("--providers.consulcatalog.endpoint.address=127.0.0.1:{server}"))
        .current_dir(directory.path());
    Server::run(&mut command, directory, TRAEFIK_PORT, 0)
}
