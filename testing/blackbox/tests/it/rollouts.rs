//! Rollouts behind proxies on another host. The judges are clients that count their failed requests.

use anyhow::{Result, ensure};
use blackbox::cluster::eventually;
use blackbox::expect::contains;
use blackbox::setup::{Machine, Site};
use blackbox::tools::{require, run};
use std::collections::BTreeSet;
use std::io::{BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::process::{Child, Stdio};
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

const SERVICE_PORT: &str = "10.0.0.3:10000";
const CLIENTS: usize = 6;

/// Both programs respond with their version after 50 ms. Node.js dies at once at SIGTERM.
const FILES: [(&str, &str); 3] = [
    (
        "app.py",
        r#"import os, time
def app(environment, respond):
    time.sleep(0.05)
    body = os.environ["VERSION"].encode()
    respond("200 OK", [("Content-Length", str(len(body)))])
    return [body]
"#,
    ),
    ("package.json", r#"{"scripts": {"start": "node server.js"}}"#),
    (
        "server.js",
        r#"require("http")
  .createServer((_, response) => setTimeout(() => response.end(process.env.VERSION), 50))
  .listen(process.env.PORT);"#,
    ),
];

/// What the machine `lb` runs.
#[derive(Clone, Copy)]
enum Proxy {
    Haproxy,
    VirtualIps,
}

/// A secured cluster. The machine `app` has only the token of the service `web`.
struct Cluster {
    app: Machine,
    balancer: Machine,
    _server: Machine,
    _site: Site,
}

impl Cluster {
    fn start(proxy: Proxy) -> Result<Cluster> {
        let site = Site::new()?;
        let server = site.first_server()?;

        let mut app = site.machine("app", 2)?;
        app.join(&server.rutter(&["invite", "-service=web"])?, &[])?;

        let mut balancer = site.machine("lb", 3)?;
        match proxy {
            Proxy::Haproxy => {
                let internal = r#"-hcl=sink "haproxy" "edge" { service_port_address = "0.0.0.0" }"#;
                balancer.join(&server.rutter(&["invite", "-load-balancer"])?, &[internal])?;
            }
            Proxy::VirtualIps => {
                let token = "0b0c0d0e-0000-4000-8000-000000000004";
                server.rutter(&[
                    "acl",
                    "token",
                    "create",
                    "-policy-name=global-management",
                    "-secret",
                    token,
                ])?;

                let keys = format!(
                    r#"range = "127.1.0.0/16" service_ports = true service_port_address = "0.0.0.0" token = "{token}""#
                );
                let sink = format!(r#"-hcl=sink "vip" "tcp" {{ {keys} }}"#);
                balancer.join(&server.rutter(&["invite"])?, &[&sink])?;
            }
        }

        Ok(Cluster { app, balancer, _server: server, _site: site })
    }

    /// Starts a version, and waits until it is served.
    fn deploy(&self, version: usize, program: &[&str]) -> Result<Wrapper> {
        let id = format!("-id=web-v{version}");
        // Without a minimal delay, only the wait for the other host protects the requests.
        let flags = "run -name=web -port=0 -service-port=10000 -protocol=http -check-http=/ -drain-delay=0s";

        let mut command = self.app.command(&Vec::from_iter(flags.split(' ')));
        command.args([&id, "-drain-timeout=30s", "--"]).args(program).stdout(Stdio::null());
        command.env("VERSION", version.to_string());
        command.env("NPM_CONFIG_UPDATE_NOTIFIER", "false").env("NPM_CONFIG_OFFLINE", "true");
        let wrapper = Wrapper(command.spawn()?);

        self.app.rutter(&["services", "find", "web", &id, "-wait=60s"])?;
        Ok(wrapper)
    }
}

/// `rutter run`, which is stopped gracefully when this is dropped.
struct Wrapper(Child);

impl Drop for Wrapper {
    fn drop(&mut self) {
        let _ = run(&["kill", &self.0.id().to_string()]);
        let _ = self.0.wait();
    }
}

/// What the clients share.
#[derive(Default)]
struct Load {
    is_over: AtomicBool,
    versions: Mutex<BTreeSet<String>>,
}

impl Load {
    /// Sends requests on a single connection without any retry, and returns their number.
    fn send(&self) -> Result<usize> {
        let mut connection = BufReader::new(TcpStream::connect(SERVICE_PORT)?);
        connection.get_ref().set_read_timeout(Some(Duration::from_secs(30)))?;
        let mut count = 0;

        while !self.is_over.load(Ordering::Relaxed) {
            let version = request(&mut connection)?;
            self.versions.lock().unwrap().insert(version);
            count += 1;
        }

        Ok(count)
    }

    fn reaches(&self, version: usize) -> Result<()> {
        eventually("a response of the new version", || {
            ensure!(self.versions.lock().unwrap().contains(&version.to_string()));
            Ok(())
        })
    }
}

fn request(connection: &mut BufReader<TcpStream>) -> Result<String> {
    connection.get_mut().write_all(b"POST / HTTP/1.1\r\nHost: web\r\nContent-Length: 0\r\n\r\n")?;

    let mut head = String::new();
    while !head.ends_with("\r\n\r\n") {
        ensure!(connection.read_line(&mut head)? > 0, "the connection was closed");
    }
    ensure!(head.starts_with("HTTP/1.1 200"), "{head}");

    let head = head.to_lowercase();
    let length = head.lines().find_map(|line| line.strip_prefix("content-length: "));
    let mut body = vec![0; length.unwrap_or_default().parse()?];
    connection.read_exact(&mut body)?;

    Ok(String::from_utf8(body)?)
}

fn check_rollouts(program: &[&str]) -> Result<()> {
    require(&["haproxy", program[0]]);
    let cluster = Cluster::start(Proxy::Haproxy)?;
    for (name, content) in FILES {
        std::fs::write(cluster.app.home().join(name), content)?;
    }

    let mut running = cluster.deploy(0, program)?;
    let load = Load::default();
    let host = &cluster.app.host;

    std::thread::scope(|scope| {
        let clients = [(); CLIENTS].map(|()| scope.spawn(|| host.in_its_network(|| load.send())));

        let rolled_out = (1..=testkit::scheduled::size(1, 10)).try_for_each(|version| {
            let next = cluster.deploy(version, program)?;
            drop(std::mem::replace(&mut running, next));
            load.reaches(version)
        });

        load.is_over.store(true, Ordering::Relaxed);
        for client in clients {
            eprintln!("a client has sent {} requests", client.join().unwrap()?);
        }
        rolled_out
    })
}

#[test]
#[ignore = "full tier: other programs"]
fn rollouts_of_gunicorn_fail_no_request_on_kept_connections() -> Result<()> {
    check_rollouts(&["gunicorn", "--threads=8", "--log-level=warning", "app:app"])
}

#[test]
#[ignore = "full tier: other programs"]
fn rollouts_of_npm_start_fail_no_request_on_kept_connections() -> Result<()> {
    check_rollouts(&["npm", "start"])
}

#[test]
#[ignore = "full tier: root"]
fn a_drain_waits_for_the_proxy_of_another_host_unless_that_host_is_dead() -> Result<()> {
    let mut cluster = Cluster::start(Proxy::VirtualIps)?;
    let host = &cluster.app.host;
    let listener = host.in_its_network(|| Ok(TcpListener::bind("10.0.0.2:8080")?))?;

    eventually("a registration that a proxy serves", || {
        let printed =
            cluster.app.outcome("services register -name=web -port=8080 -service-port=10000")?;
        ensure!(printed.contains("status: 0") && !printed.contains("no proxy"), "{printed}");
        Ok(())
    })?;
    contains(&cluster.app.outcome("services find web -served -wait=30s")?, &["10.0.0.2:8080"])?;

    let client = host.in_its_network(|| Ok(TcpStream::connect(SERVICE_PORT)?))?;
    let accepted = listener.accept()?;
    eventually("the open connection", || {
        let printed = cluster.app.outcome("drain web@app -force -wait -timeout=500ms")?;
        contains(&printed, &["status: 2", "vip/tcp on lb has 1 connection"])
    })?;

    drop((client, accepted));
    let printed = cluster.app.outcome("drain web@app -wait -timeout=40s")?;
    ensure!(printed.contains("Nothing uses them") && !printed.contains("Warning"), "{printed}");

    cluster.balancer.kill();
    let printed = cluster.app.outcome("drain web@app -wait -timeout=50s")?;
    contains(&printed, &["status: 0", "Warning: the agent on lb is down"])
}
