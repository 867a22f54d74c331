//! Port 9090, which operators and tools know from Marathon-LB.

use anyhow::{Result, ensure};
use blackbox::edge::{CONFIG, Edge, NODES, ROUTER, Site, TOOLS, end};
use blackbox::own_machine::on_own_machine;
use blackbox::tools::printed;
use blackbox::traffic::FOLLOWED;
use blackbox::wait::until;
use std::process::Command;

/// The body and status that a client at this address gets.
fn get(from: &str, path: &str) -> Result<(String, u16)> {
    let mut curl = Command::new("curl");
    curl.args([
        "--silent",
        "--max-time",
        "20",
        "--write-out",
        "\n%{http_code}",
        "--interface",
        from,
    ]);
    let router = if from.starts_with("127.") { "127.0.0.1".to_owned() } else { ROUTER.to_string() };
    let output = printed({
        curl.arg(format!("http://{router}:9090{path}"));
        curl
    })?;
    let (body, status) = output.rsplit_once('\n').unwrap_or_default();
    Ok((body.to_owned(), status.parse()?))
}

/// Paths that HAProxy serves itself, with a part of the response.
const OWN: &[(&str, &str)] = &[
    ("/haproxy?stats", "Statistics Report"),
    ("/haproxy?stats;csv", "nginx2_10000,BACKEND"),
    ("/metrics", "haproxy_process_uptime_seconds"),
    ("/_haproxy_health_check", "200 OK"),
];

/// Paths that the agent serves through HAProxy.
const AGENTS: &[(&str, &str)] = &[
    ("/_haproxy_getconfig", "frontend nginx2_10000"),
    ("/_haproxy_getvhostmap", ""),
    ("/_haproxy_getappmap", ""),
    ("/_haproxy_getpids", ""),
    ("/_haproxy_getrender", "frontend nginx2_10000"),
    ("/_haproxy_getcomplaints", ""),
    ("/_mlb_signal/hup", ""),
    ("/_mlb_signal/usr1", ""),
];

#[test]
#[ignore = "full tier: other programs"]
fn port_9090_serves_the_paths_of_marathon_lb() -> Result<()> {
    on_own_machine(&[TOOLS, &["curl"]].concat(), || {
        let site = Site::start(r#"admin_bind = "*:9090""#)?;
        site.nginx2()?;
        site.edge.is_current()?;
        let far = NODES[0].to_string();
        let check = |from: &str, path: &str, status: u16, part: &str| {
            let got = get(from, path)?;
            ensure!(got.1 == status && got.0.contains(part), "{from} {path}: {got:?}");
            Ok(())
        };
        for (path, part) in OWN {
            check("127.0.0.1", path, 200, part)?;
            check(&far, path, 200, part)?;
        }
        let reloads = site.edge.haproxy.reloads()?;
        for (path, part) in AGENTS {
            check("127.0.0.1", path, 200, part)?;
            check(&far, path, 403, "")?;
        }
        check("127.0.0.1", "/another", 404, "")?;
        // The reload after the signal may replace the file between both reads.
        until("the file's text", FOLLOWED, || {
            let config = get("127.0.0.1", "/_haproxy_getconfig")?.0;
            ensure!(config == std::fs::read_to_string(CONFIG)?, "{config}");
            Ok(())
        })?;
        let pids = get("127.0.0.1", "/_haproxy_getpids")?.0;
        let master = site.edge.haproxy.pid()?.to_string();
        ensure!(pids.split_whitespace().any(|pid| pid == master), "{pids:?} without {master}");
        until("a reload after the signal", FOLLOWED, || {
            let now = site.edge.haproxy.reloads()?;
            ensure!(now > reloads, "{now}");
            Ok(())
        })?;

        let Edge { agent, haproxy, .. } = site.edge;
        agent.kill()?;
        for (path, part) in OWN {
            check(&far, path, 200, part)?;
        }
        for (path, _) in AGENTS {
            check("127.0.0.1", path, 503, "")?;
        }
        end(haproxy.pid()?)
    })
}
