//! `marathon-lb --sse` while Marathon restarts an app, judged by a client that counts failed requests.

use std::io::{BufReader, Write};
use std::net::TcpStream;

use blackbox::edge::{NGINX2, serves};
use blackbox::http::read_response;
use blackbox::own_machine::on_own_machine;
use blackbox::traffic::{Backend, FOLLOWED, Traffic};
use blackbox::wait::until_true;

use super::*;

/// Requests `/` on a connection that stays open, and returns the name of the task that has responded.
fn ask(mut connection: &TcpStream) -> Result<String> {
    connection.set_read_timeout(Some(FOLLOWED))?;
    connection.write_all(b"GET / HTTP/1.1\r\nHost: web\r\n\r\n")?;

    Ok(read_response(&mut BufReader::new(connection))?.expect_status(200)?.text())
}

/// Replaces the only task of an app. HAProxy gets its first complete configuration after `first_reloads`.
fn check_restart(mode: &str, first_reloads: usize, labels: Value) -> Result<()> {
    let mut old = Backend::start("old")?;
    let new = Backend::start("new")?;
    let site = Site::new(&[app("/web", 10000, labels.clone(), &[old.addr])])?;
    site.on_reload(&format!(
        "cd {}; {} -D -f haproxy.cfg -p pid $([ -S haproxy.cfg.sock ] && echo -x haproxy.cfg.sock) -sf $(cat pid)",
        site.path("etc/haproxy").display(),
        find("haproxy").context("HAProxy")?.display()
    ))?;

    // The idle connection must outlast a slow reload.
    let frontend = "\nfrontend {backend}\n  bind *:{servicePort}\n  mode {mode}\n  timeout http-keep-alive 5m\n";
    let lb =
        site.marathon_lb(&[mode, "--dont-bind"]).env("HAPROXY_FRONTEND_HEAD", frontend).spawn()?;
    let reloads = || lb.output().matches("HAProxy reloaded").count();
    until_true("the first reloads", FOLLOWED, || reloads() == first_reloads)?;
    until_true("the event stream", FOLLOWED, || site.marathon.events().subscribers() > 0)?;
    until_true("one listening worker", FOLLOWED, has_one_listener)?;
    serves(NGINX2, "old")?;

    let idle = TcpStream::connect(NGINX2)?;
    ensure!(ask(&idle)? == "old");
    let traffic = Traffic::start(NGINX2);
    traffic.comes_to(&["old"])?;

    // As in the recording `tutorials`, the old task is gone before any reload could finish.
    site.list(&[app("/web", 10000, labels, &[new.addr])]);
    traffic.loses(&mut old);
    site.marathon.send(json!({ "eventType": "health_status_changed_event" }));

    traffic.comes_to(&["new"])?;
    until_true("the reload", FOLLOWED, || reloads() > first_reloads)?;
    ensure!(ask(&idle)? == "new");
    traffic.unharmed("the restart")
}

/// Whether only one socket listens at the service port. A replaced HAProxy keeps its own for a moment.
fn has_one_listener() -> bool {
    let sockets = std::fs::read_to_string("/proc/net/tcp").unwrap_or_default();

    sockets.matches(&format!(":{:04X} 00000000:0000", NGINX2.port())).count() == 1
}

#[test]
#[ignore = "full tier: other programs"]
fn no_request_is_lost_in_a_restart_with_a_reload_command() -> Result<()> {
    on_own_machine(&["haproxy"], || check_restart("--sse", 2, json!({ "HAPROXY_0_MODE": "http" })))
}

#[test]
#[ignore = "full tier: other programs"]
fn no_request_is_lost_in_a_restart_of_a_sticky_app_in_the_image() -> Result<()> {
    on_own_machine(&["haproxy"], || {
        check_restart("sse", 1, json!({ "HAPROXY_0_MODE": "http", "HAPROXY_0_STICKY": "true" }))
    })
}
