//! HAProxy with our example configuration follows a service by its SRV records, and no request fails meanwhile.
//!
//! The backends and the client are threads of this test; HAProxy and rutter are processes. They listen on a loopback
//! address that only this test uses, so that rutter's ports stay free while it restarts.

use std::net::{Ipv4Addr, SocketAddr, TcpListener};
use std::sync::mpsc;
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use blackbox::addresses::own_loopback;
use blackbox::binary::workspace;
use blackbox::http::Http;
use blackbox::packet;
use blackbox::server::{Launch, Server};
use blackbox::tools::{find, require};
use blackbox::traffic::{Backend, FOLLOWED, ROUND, Traffic};
use blackbox::wait::{SOON, until};
use serde_json::json;

/// Registers a backend, possibly again with another weight. Its reported status survives a restart, an initial one would
/// not.
fn register_backend(backend: &Backend, server: &Server, weight: u16) -> Result<()> {
    let body = json!({
        "Name": "web", "ID": backend.name, "Port": backend.addr.port(),
        "Weights": { "Passing": weight, "Warning": 1 },
        "Check": { "TTL": "10m" },
    });
    server.client().register_service(&body)?;
    report(backend, server, "pass")
}

fn report(backend: &Backend, server: &Server, what: &str) -> Result<()> {
    let path = format!("/v1/agent/check/{what}/service:{}", backend.name);
    server.client().put_ok(&path, "").map(drop)
}

fn free_port(ip: Ipv4Addr) -> Result<SocketAddr> {
    Ok(TcpListener::bind((ip, 0))?.local_addr()?)
}

/// A query for the SRV records of `web` that accepts 4096 bytes (EDNS).
fn question_for_large_answers(id: u16) -> Vec<u8> {
    let mut question = packet::question(id, "web.service.consul", 33);
    question[11] = 1; // one additional record
    question.extend([0, 0, 41, 0x10, 0, 0, 0, 0, 0, 0, 0]);
    question
}

/// Restarts the server at the same address, and requires that no response has fewer instances while it reads its log.
fn restarted(launch: &Launch, http: SocketAddr, dns: SocketAddr, instances: u16) -> Result<Server> {
    let http_port = http.port().to_string();
    let dns_port = dns.port().to_string();
    let launch = launch.clone().args(&["-http-port", &http_port, "-dns-port", &dns_port]);
    let (stop, stopped) = mpsc::channel::<()>();
    let watch = std::thread::spawn(move || -> Result<usize> {
        let socket = packet::udp(dns, SOON)?;
        let mut answers = 0;
        for id in 0.. {
            let last = stopped.recv_timeout(Duration::from_millis(5));
            // Not listening yet: a resolver keeps its last response.
            if let Ok(Some(answer)) = packet::query(&socket, &question_for_large_answers(id)) {
                match (packet::rcode(&answer), packet::answers(&answer)) {
                    (0, count) if count == instances => answers += 1,
                    (2, _) => {} // SERVFAIL: not ready
                    (rcode, count) => bail!("response code {rcode} with {count} answers"),
                }
            }
            if last != Err(mpsc::RecvTimeoutError::Timeout) {
                break;
            }
        }
        Ok(answers)
    });
    let server = launch.start();
    drop(stop);
    let answers = watch.join().expect("the watch does not panic")?;
    ensure!(answers > 0, "it was not queried after its start");
    server
}

#[test]
#[ignore = "full tier: other programs"]
fn haproxy_follows_srv_records_and_loses_no_request() -> Result<()> {
    require(&["haproxy"]);
    let ip = own_loopback();
    let launch = Launch::durable().args(&["-client", &ip.to_string()]);
    let server = launch.start()?;
    let mut web =
        (1..=5).map(|n| Backend::start(&format!("web-{n}"))).collect::<Result<Vec<_>>>()?;
    web[..2].iter().try_for_each(|backend| register_backend(backend, &server, 1))?;

    let proxy = free_port(ip)?;
    let status = free_port(ip)?;
    let config = workspace().join("examples/haproxy/haproxy.cfg");
    let _haproxy = Launch::bare(&["-db", "-f", &config.to_string_lossy()])
        .program(&find("haproxy").context("it was there")?)
        .env("RUTTER_DNS", server.dns.to_string())
        .env("WEB", proxy.to_string())
        .env("STATUS", status.to_string())
        .spawn()?;
    until("HAProxy to have a server", FOLLOWED, || {
        Http::new(proxy).get("/")?.expect_status(200).map(drop)
    })?;
    let traffic = Traffic::start(proxy);
    traffic.comes_to(&[&web[0], &web[1]])?;

    web[2..].iter().try_for_each(|backend| register_backend(backend, &server, 1))?;
    traffic.comes_to(&web.iter().collect::<Vec<_>>())?;
    traffic.unharmed("scaling to five")?;

    report(&web[4], &server, "fail")?;
    let healthy: Vec<&Backend> = web[..4].iter().collect();
    traffic.comes_to(&healthy)?;
    traffic.unharmed("one became critical")?;

    let http = server.http;
    let dns = server.dns;
    server.stop()?;
    traffic.round(10 * ROUND)?;
    let server = restarted(&launch, http, dns, 4)?;
    traffic.comes_to(&healthy)?;
    traffic.unharmed("a restart of rutter")?;
    report(&web[4], &server, "pass")?;
    traffic.comes_to(&web.iter().collect::<Vec<_>>())?;

    // 51 of 55 shares: HAProxy's weight is the SRV record's divided by 256, plus one.
    register_backend(&web[0], &server, 50 * 256)?;
    until("most of the traffic at one backend", FOLLOWED, || {
        let served = traffic.round(ROUND)?;
        let most = served.get("web-1").copied().unwrap_or_default();
        ensure!(most >= ROUND / 2, "{served:?}");
        Ok(())
    })?;
    register_backend(&web[0], &server, 1)?;
    traffic.comes_to(&web.iter().collect::<Vec<_>>())?;
    traffic.unharmed("weights")?;

    traffic.loses(&mut web[1]);
    traffic.comes_to(&[&web[0], &web[2], &web[3], &web[4]])?;
    traffic.unharmed("a crash")?;

    web[1..].iter().try_for_each(|backend| server.client().deregister_service(&backend.name))?;
    traffic.comes_to(&[&web[0]])?;
    web[1..].iter_mut().for_each(Backend::die);
    traffic.round(ROUND)?;
    traffic.unharmed("scaling to one")
}
