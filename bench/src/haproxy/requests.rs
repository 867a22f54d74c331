//! What a request on a kept connection costs HAProxy with the sink's configuration, and with a minimal hand-written one.
//!
//! Each HAProxy has a network namespace and an nginx of its own, so that it listens at the default addresses and ports.
//! Only HAProxy's CPU time counts, so a debug build of rutter gives the same figures as an optimised one.

use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use testkit::wait::until_every;

use super::router::Router;
use super::succeed;
use crate::contest::{Contest, Side};
use crate::entrants;
use crate::http::{self, Connection, Pusher};
use crate::load::Pool;
use crate::measure::CpuClock;
use crate::namespace::Namespace;
use crate::process::{self, Server, found_in_sbin, private_directory};

/// The most that the defaults of a new load balancer may cost, as a multiple of the hand-written configuration.
const LIMIT: f64 = 1.25;

const CONNECTIONS: usize = 32;

const SERVICE_PORT: u16 = 10_000;
const HTTP_PORT: u16 = 80;

/// The host name that [`http::get`] sends.
const HOST: &str = "bench";

/// How long HAProxy may take to serve both ports, and to end its workers from before the last reload.
const TIMEOUT: Duration = Duration::from_secs(30);

/// The pause between two probes of a HAProxy that is not ready.
const PROBE_PAUSE: Duration = Duration::from_millis(20);

/// Compares the sink's defaults with the hand-written configuration, at a service port and at the route of a host.
pub fn run() -> Result<()> {
    let sinks = entrants::rutters(Balancer::of_sink)?;
    let by_hand = Balancer::by_hand()?;

    println!("  the CPU time is HAProxy's");
    for (operation, port) in
        [("a request to a service port", SERVICE_PORT), ("a request to a host name", HTTP_PORT)]
    {
        Contest::new(operation)
            .with_rutters(&sinks, |balancer| balancer.side(port))?
            .with_peer("hand-written", by_hand.side(port)?)?
            .run()?;
    }

    println!("  limit of rutter to hand-written: CPU × {LIMIT}");
    Ok(())
}

/// A HAProxy in front of nginx.
struct Balancer {
    configured_by: Author,
    network: Namespace,
    origin: Server,
}

/// Who has written HAProxy's configuration.
enum Author {
    Sink(Router),
    Hand(Server),
}

impl Balancer {
    /// A HAProxy that a sink with its defaults controls.
    fn of_sink() -> Result<Balancer> {
        Balancer::start(|origin_port| {
            let router = Router::start()?;

            let service_port = format!("-service-port={SERVICE_PORT}");
            register(&router, origin_port, &["-name=by-port", &service_port, "-protocol=http"])?;

            register(&router, origin_port, &["-name=by-host"])?;
            let agent = format!("-http-addr=127.0.0.1:{}", router.server.http_port);
            succeed(process::program()?.args(["route", "set", &agent, HOST, "by-host"]))?;

            Ok(Author::Sink(router))
        })
    }

    fn by_hand() -> Result<Balancer> {
        Balancer::start(|origin_port| {
            let text = include_str!("../../peers/haproxy-http.cfg")
                .replace("{service_port}", &SERVICE_PORT.to_string())
                .replace("{http_port}", &HTTP_PORT.to_string())
                .replace("{host}", HOST)
                .replace("{origin_port}", &origin_port.to_string());

            let directory = private_directory()?;
            let file = directory.path().join("haproxy.cfg");
            std::fs::write(&file, text).context("write haproxy.cfg")?;

            // The sink prefers the HAProxy in `PATH` too, and both sides must run the same version.
            let path = format!("{}:/usr/sbin", std::env::var("PATH")?);
            let mut haproxy = Command::new("haproxy");
            haproxy.env("PATH", path).args(["-db", "-f"]).arg(file);

            Server::run(&mut haproxy, directory, 0, 0).map(Author::Hand)
        })
    }

    /// Starts nginx in a new namespace, and then HAProxy by `start_haproxy`, which gets the port of nginx.
    fn start(start_haproxy: impl FnOnce(u16) -> Result<Author>) -> Result<Balancer> {
        let network = Namespace::new().context("this benchmark needs root")?;

        let (origin, configured_by) = network.within(|| {
            succeed(Command::new(found_in_sbin("ip")).args(["link", "set", "lo", "up"]))?;

            let (origin, _) = Server::backends(1)?;
            let configured_by = start_haproxy(origin.http_port)?;
            Ok((origin, configured_by))
        })?;

        let balancer = Balancer { configured_by, network, origin };
        balancer.wait_until_ready()?;
        Ok(balancer)
    }

    fn wait_until_ready(&self) -> Result<()> {
        until_every("a ready HAProxy", TIMEOUT, PROBE_PAUSE, || {
            self.network.within(|| self.ensure_ready())
        })
    }

    fn ensure_ready(&self) -> Result<()> {
        for port in [SERVICE_PORT, HTTP_PORT] {
            let (status, body) = Connection::open(port)?.get("/")?;
            let is_from_origin = body == self.origin.http_port.to_string().as_bytes();
            ensure!(is_from_origin, "port {port} responds with the status {status}");
        }

        if let Author::Sink(router) = &self.configured_by {
            router.ensure_settled()?;
        }
        Ok(())
    }

    /// Opens the connections to one of HAProxy's ports.
    fn side(&self, port: u16) -> Result<Side<'static>> {
        let clock = match &self.configured_by {
            Author::Sink(router) => CpuClock::with_workers(&[router.haproxy_pid()?])?,
            Author::Hand(haproxy) => haproxy.cpu_clock()?,
        };

        let clients = (0..CONNECTIONS).map(|_| Pusher::new(|_, out| http::get(out, "/")));
        let pool = self.network.within(|| Pool::open(&[port], clients))?;

        Ok(pool.into_side(clock))
    }
}

/// Registers nginx as the instance of a service, with the command that a user would run.
fn register(router: &Router, origin_port: u16, flags: &[&str]) -> Result<()> {
    let mut command = process::program()?;
    command.args(["services", "register", "-address=127.0.0.1"]);
    command.arg(format!("-http-addr=127.0.0.1:{}", router.server.http_port));
    command.arg(format!("-port={origin_port}"));

    succeed(command.args(flags))
}
