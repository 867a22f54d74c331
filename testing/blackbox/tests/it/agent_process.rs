//! The agent as a process: notifications to its service manager, limits that its scripts inherit, and a start under
//! another node name.

use anyhow::{Result, ensure};
use blackbox::expect::has_field;
use blackbox::server::{Launch, Server};
use blackbox::wait::{SOON, until};
use nix::sys::signal::Signal;
use serde_json::json;
use std::os::unix::net::UnixDatagram;

fn notification(manager: &UnixDatagram) -> Result<String> {
    let mut message = [0; 256];
    let length = manager.recv(&mut message)?;
    Ok(String::from_utf8_lossy(&message[..length]).into_owned())
}

#[test]
fn the_service_manager_is_notified_of_start_reload_and_stop() -> Result<()> {
    let launch = Launch::dev();
    let path = launch.dir().join("notify");
    let manager = UnixDatagram::bind(&path)?;
    manager.set_read_timeout(Some(SOON))?;
    let server = launch.env("NOTIFY_SOCKET", &path).start()?;
    ensure!(notification(&manager)? == "READY=1");
    server.process.signal(Signal::SIGHUP)?;
    let reloading = notification(&manager)?;
    ensure!(reloading.starts_with("RELOADING=1\nMONOTONIC_USEC="), "{reloading}");
    ensure!(notification(&manager)? == "READY=1");
    server.stop()?;
    ensure!(notification(&manager)? == "STOPPING=1");
    Ok(())
}

/// The agent raises its own limit. A script that closes every possible file descriptor, as Python 2 and many daemons
/// do, would take minutes with that limit.
#[test]
fn a_script_gets_the_original_limit_of_open_files_and_no_notify_socket() -> Result<()> {
    let words = ["sh", "-c", "ulimit -Sn 300; exec \"$@\"", "sh"].map(str::to_owned);
    let launch = Launch::dev().args(&["-enable-script-checks"]).under(&words);
    let server = launch.env("NOTIFY_SOCKET", "@nobody-listens-here").start()?;
    let limits = std::fs::read_to_string(format!("/proc/{}/limits", server.process.pid()))?;
    let own = limits.lines().find(|line| line.starts_with("Max open files")).unwrap_or_default();
    ensure!(!own.contains(" 300 "), "the agent must raise its own limit: {own}");
    let line = "ulimit -Sn; echo ${NOTIFY_SOCKET-none}";
    let check = json!({ "Name": "c", "Args": ["sh", "-c", line], "Interval": "1s" });
    server.client().register_check(&check)?;
    until("the script's output", SOON, || {
        let check = server.client().get_json("/v1/agent/checks")?["c"].take();
        has_field(&check, "/Output", "300\nnone\n")
    })
}

/// Waits until `web` is found on this node and no other node exists.
#[track_caller]
fn wait_alone(server: &Server, node: &str) -> Result<()> {
    until(&format!("web on {node} alone"), SOON, || {
        let nodes = server.client().get_json("/v1/catalog/nodes")?;
        let names: Vec<_> =
            nodes.as_array().into_iter().flatten().map(|row| &row["Node"]).collect();
        ensure!(names == [node], "{nodes}");
        let found = server.client().get_json("/v1/health/service/web?passing")?;
        let on: Vec<_> =
            found.as_array().into_iter().flatten().map(|row| &row["Node"]["Node"]).collect();
        ensure!(on == [node], "{found}");
        Ok(())
    })
}

#[test]
fn a_server_restarted_under_another_name_is_one_node() -> Result<()> {
    let launch = Launch::durable();
    let server = launch.start()?;
    let web = r#"{"Name":"web","Port":1,"Check":{"TTL":"1h","Status":"passing"}}"#;
    server.client().register_service(web)?;
    server.client().put_ok("/v1/agent/check/pass/service:web", "")?;
    wait_alone(&server, "n1")?;
    server.stop()?;
    for name in ["n2", "N2", "n1"] {
        let server = launch.clone().args(&["-node", name]).start()?;
        wait_alone(&server, name)?;
        server.stop()?;
    }
    Ok(())
}
