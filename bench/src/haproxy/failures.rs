//! What an instance and a release cost that fail all their requests, beside Traefik with its passive check.
//!
//! Each load balancer gets 100 requests a second, for a service with two instances. Neither checks the instances.

use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::sleep;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use serde_json::json;
use testkit::stand_in::{ANY_PORT, Background, response};

use super::changes::{HAPROXY_PORT, TRAEFIK_PORT, traefik};
use super::router::Router;
use super::succeed;
use crate::agents::Pair;
use crate::http::Connection;
use crate::measure::Spread;
use crate::namespace::Namespace;
use crate::process::{self, Server, found_in_sbin, until};

/// The host name that [`Connection::get`] sends.
const HOST: &str = "bench";

const PAUSE: Duration = Duration::from_millis(10);

/// Shorter than the time after which either side tries an instance again.
const FIRST_SECONDS: u32 = 8;
const LATER_SECONDS: u32 = 300;

const ROUNDS: usize = 5;

/// Prints the failed requests of both sides, and the time that rutter takes to go back.
pub fn run() -> Result<()> {
    Namespace::new().context("this benchmark needs root")?.within(|| {
        let site = Site::start()?;

        let mut first = Vec::new();
        for round in 0..ROUNDS {
            let sick = site.add_instance(&format!("web-{round}"), "blue")?;
            until("both instances", || site.ensure_served_by(&sick))?;
            site.failures(3)?;

            sick.is_sick.store(true, Ordering::Relaxed);
            first.push(site.failures(FIRST_SECONDS)?);
            if round == ROUNDS - 1 {
                let [own, peer] = site.failures(LATER_SECONDS)?.map(|failed| failed / f64::from(LATER_SECONDS));
                println!("  failed requests in the five minutes after that: rutter {own:.2} %, Traefik {peer:.2} %");
            }
            site.put("/v1/catalog/deregister", &json!({ "Node": "apps", "ServiceID": sick.id }))?;
        }

        let [own, peer] = [0, 1].map(|side| Spread::of(first.iter().map(|it| it[side])).show(0));
        println!("  failed requests until the ejection: rutter {own}, Traefik {peer}");

        let broken = site.add_instance("web-green", "green")?;
        broken.is_sick.store(true, Ordering::Relaxed);
        let seconds = (0..ROUNDS).map(|_| site.seconds_until_back()).collect::<Result<Vec<_>>>()?;
        println!("  seconds from a watched switch to a broken version until it is undone: {}", Spread::of(seconds).show(2));
        Ok(())
    })
}

struct Site {
    _router: Router,
    _traefik: Server,
    server: Server,
    sound: Option<Instance>,
}

/// A web server that responds with its id.
struct Instance {
    id: String,
    is_sick: Arc<AtomicBool>,
    _server: Background,
}

impl Site {
    fn start() -> Result<Site> {
        succeed(Command::new(found_in_sbin("ip")).args(["link", "set", "lo", "up"]))?;

        let directory = tempfile::tempdir()?;
        let Pair { server, agent } =
            Pair::with_agent_flags(&[&Router::sink(directory.path(), "checks = false")])?;
        let router = Router { server: agent, directory };
        let mut site =
            Site { _router: router, _traefik: traefik(server.http_port)?, server, sound: None };

        site.sound = Some(site.add_instance("web-sound", "blue")?);
        site.put("/v1/rutter/routes", &json!({ "Route": HOST, "Service": "web", "Tag": "blue" }))?;
        Ok(site)
    }

    fn add_instance(&self, id: &str, version: &str) -> Result<Instance> {
        let is_sick = Arc::new(AtomicBool::new(false));
        let fails = Arc::clone(&is_sick);
        let page = id.to_owned();
        let answer = move |_: &_| {
            response(if fails.load(Ordering::Relaxed) { "500 Error" } else { "200 OK" }, &page)
        };
        let server = Background::answering(ANY_PORT, answer)?;

        // These are Traefik's defaults for that check, which is off unless a service asks for it.
        let tags = [
            version.to_owned(),
            // Traefik's watch notices a further instance only if it brings a new tag.
            id.to_owned(),
            "traefik.enable=true".to_owned(),
            format!("traefik.http.routers.web.rule=Host(`{HOST}`)"),
            "traefik.http.services.web.loadbalancer.passivehealthcheck.failurewindow=10s"
                .to_owned(),
            "traefik.http.services.web.loadbalancer.passivehealthcheck.maxfailedattempts=1"
                .to_owned(),
        ];
        let instance =
            json!({ "ID": id, "Service": "web", "Port": server.addr.port(), "Tags": tags });
        self.put(
            "/v1/catalog/register",
            &json!({ "Node": "apps", "Address": "127.0.0.1", "Service": instance }),
        )?;

        Ok(Instance { id: id.to_owned(), is_sick, _server: server })
    }

    fn put(&self, path: &str, body: &serde_json::Value) -> Result<()> {
        Connection::open(self.server.http_port)?.put(path, body.to_string().as_bytes())
    }

    fn ensure_served_by(&self, instance: &Instance) -> Result<()> {
        for port in [HAPROXY_PORT, TRAEFIK_PORT] {
            let mut connection = Connection::open(port)?;
            let pages = [connection.get("/")?.1, connection.get("/")?.1];
            ensure!(
                pages.contains(&instance.id.clone().into_bytes()),
                "port {port} has other pages"
            );
        }
        Ok(())
    }

    /// The failed requests of each side within some seconds.
    fn failures(&self, seconds: u32) -> Result<[f64; 2]> {
        let mut connections = [Connection::open(HAPROXY_PORT)?, Connection::open(TRAEFIK_PORT)?];
        let mut failed = [0.0; 2];
        let began = Instant::now();

        for number in 1..=100 * seconds {
            for (connection, failed) in connections.iter_mut().zip(&mut failed) {
                if connection.get("/")?.0 != 200 {
                    *failed += 1.0;
                }
            }
            sleep((PAUSE * number).saturating_sub(began.elapsed()));
        }
        Ok(failed)
    }

    /// The time from the start of the command until the last failed request.
    fn seconds_until_back(&self) -> Result<f64> {
        self.failures(2)?;
        let agent = format!("-http-addr=127.0.0.1:{}", self.server.http_port);
        let mut command = process::program()?;
        command.args(["route", "set", &agent, HOST, "web", "-tag=green", "-watch=1m", "-wait"]);

        let mut connection = Connection::open(HAPROXY_PORT)?;
        let began = Instant::now();
        let mut last_failure = Duration::ZERO;

        let switch = std::thread::spawn(move || command.output());
        while !switch.is_finished() {
            if connection.get("/")?.0 != 200 {
                last_failure = began.elapsed();
            }
            sleep(PAUSE);
        }

        let output = switch.join().expect("it does not panic")?;
        ensure!(output.status.code() == Some(2), "{output:?}");
        Ok(last_failure.as_secs_f64())
    }
}
