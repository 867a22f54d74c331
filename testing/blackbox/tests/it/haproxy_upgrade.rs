//! A package manager replaces HAProxy under a running sink, and no request fails.
//!
//! `cargo xtask haproxy` names the oldest supported version in `RUTTER_OLDER_HAPROXY`, and puts the newest first in
//! `PATH`. Without that variable, the installed HAProxy is replaced by itself.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use blackbox::edge::{Edge, ROUTER, TOOLS};
use blackbox::nginx::nginx;
use blackbox::own_machine::on_own_machine;
use blackbox::tools::{find, run};
use blackbox::traffic::{FOLLOWED, Traffic};
use blackbox::wait::until;
use blackbox::wrk::Wrk;
use serde_json::json;

/// Where the sink finds HAProxy.
const PROGRAM: &str = "/run/haproxy";

/// A service with one instance.
#[derive(Clone, Copy)]
struct Service {
    name: &'static str,
    port: u16,
}

/// It is served before the upgrade, and gets the load.
const WEB: Service = Service { name: "web", port: 10_000 };

/// It is the first new service after the upgrade, and so causes the reload that runs the new program.
const DB: Service = Service { name: "db", port: 10_001 };

/// It is registered after the crash.
const MAIL: Service = Service { name: "mail", port: 10_002 };

/// The addresses at which nginx stands in for instances. Each response names its address.
fn instances() -> [SocketAddr; 6] {
    [31_000, 31_001, 31_002, 31_003, 31_004, 31_005].map(|port| (ROUTER, port).into())
}

/// Replaces the program as a package manager does: a running process keeps its old file.
fn install(haproxy: &Path) -> Result<()> {
    let draft = format!("{PROGRAM}.dpkg-new");
    std::fs::copy(haproxy, &draft)?;

    Ok(std::fs::rename(draft, PROGRAM)?)
}

/// Registers the instance of a service or moves it, and waits until requests reach it.
fn serve(edge: &Edge, service: Service, instance: SocketAddr) -> Result<()> {
    edge.agent.client().register_service(json!({
        "Name": service.name,
        "Address": instance.ip(),
        "Port": instance.port(),
        "Meta": {
            "HAPROXY_GROUP": "external",
            "HAPROXY_0_PORT": service.port.to_string(),
            "HAPROXY_0_MODE": "http",
        },
    }))?;

    edge.serves(service.port, &instance.to_string())
}

/// Waits until the worker that accepts connections has the version of the installed program.
fn runs_installed_version(edge: &Edge) -> Result<()> {
    let banner = run(&[PROGRAM, "-v"])?;

    until("a worker of the installed version", FOLLOWED, || {
        let info = edge.haproxy.command("show info")?;
        let version = info.lines().find_map(|line| line.strip_prefix("Version: "));
        let version = version.context("the worker states no version")?;

        ensure!(banner.contains(version), "the worker has {version}, but installed is {banner}");
        Ok(())
    })
}

#[test]
#[ignore = "full tier: other programs"]
fn haproxy_is_upgraded_under_load_and_instances_are_still_followed() -> Result<()> {
    on_own_machine(TOOLS, || {
        let newer = find("haproxy").context("HAProxy is not installed")?;
        let older = std::env::var_os("RUTTER_OLDER_HAPROXY").map_or(newer.clone(), PathBuf::from);
        let [web, db, moved_web, last_web, moved_db, mail] = instances();
        let _nginx = nginx(&instances())?;

        install(&older)?;
        let edge = Edge::start(&format!("program = {PROGRAM:?}"), "")?;
        serve(&edge, WEB, web)?;
        runs_installed_version(&edge)?;

        let front = SocketAddr::from((ROUTER, WEB.port));
        let new_connections = Wrk::start(front, 4, &["Connection: close"])?;
        let kept_connection = Traffic::start(front);
        kept_connection.comes_to(&[web.to_string()])?;

        install(&newer)?;
        serve(&edge, DB, db).context("a new service after the upgrade")?;
        runs_installed_version(&edge)?;

        serve(&edge, WEB, moved_web).context("a move after the upgrade")?;
        kept_connection.comes_to(&[moved_web.to_string()])?;
        edge.is_current()?;

        kept_connection.unharmed("the upgrade")?;
        drop(kept_connection);
        new_connections.lost_nothing()?;

        // The new version must also start from nothing but the files that the upgrade has left. The agent ends first,
        // because it would start HAProxy again at once.
        let Edge { agent, launch, haproxy } = edge;
        agent.kill()?;
        haproxy.end()?;
        let edge = Edge { agent: launch.start()?, launch, haproxy };

        edge.serves(WEB.port, &moved_web.to_string()).context("the start after the crash")?;
        edge.serves(DB.port, &db.to_string())?;
        runs_installed_version(&edge)?;

        serve(&edge, WEB, last_web).context("a move after the crash")?;
        serve(&edge, DB, moved_db)?;
        serve(&edge, MAIL, mail).context("a new service after the crash")?;
        edge.is_current()
    })
}
