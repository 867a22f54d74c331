//! `haproxy-marathon-bridge`, as its users run it.

use std::io::{Read, Write};
use std::net::{TcpListener, TcpStream};
use std::process::Command;

use blackbox::edge::{NGINX2, serves};
use blackbox::expect::contains;
use blackbox::own_machine::on_own_machine;
use blackbox::tools::{printed, require, run};
use blackbox::traffic::{Backend, FOLLOWED, Traffic};
use blackbox::wait::{SOON, until};
use fakes::http::{Reply, Server};

use super::*;

const NAME: &str = "haproxy-marathon-bridge";

/// What the bridge prints on its standard output.
fn printed_for(servers: &[String]) -> Result<String> {
    let mut bridge = Command::new(rutter());
    bridge.arg(NAME).args(servers);
    printed(bridge)
}

#[test]
fn both_scripts_turn_the_running_tasks_into_haproxys_file() -> Result<()> {
    let mut listed = web(31000);
    listed["env"] = json!({ "HAPROXY_0_VHOST": "web.example" });
    let site = Site::new(&[listed])?;
    let minimal = ends(&site.program(NAME, &[&site.marathon.http.addr.to_string()])?, 0)?;
    let section = "\nlisten web-10000\n  bind 0.0.0.0:10000\n  mode tcp\n  option tcplog\n  \
                   balance leastconn\n  server web-1 127.0.0.1:31000 check\n";
    ensure!(minimal.starts_with("global\n  daemon\n") && minimal.ends_with(section), "{minimal}");
    let more = ends(&site.program("servicerouter.py", &["-m", &site.marathon.url(), "--dry"])?, 0)?;
    contains(&more, &["  server 127_0_0_1_31000 127.0.0.1:31000\n", "-i web.example\n"])
}

#[test]
#[ignore = "full tier: other programs"]
fn the_printed_file_is_valid_and_haproxy_serves_it() -> Result<()> {
    on_own_machine(&["haproxy"], || {
        let _nginx2 = Backend::start_at("nginx2", "192.168.59.2:31270".parse()?)?;
        let local = SocketAddr::from(([127, 0, 0, 1], 0));
        let answer =
            |body: Vec<u8>| Box::new(move |_: &_| Reply::of(200, "text/plain", body.clone()));
        let garbage = Server::start(local, 1, answer("<html>Welcome</html>".into()))?;
        let marathon = Server::start(local, 1, answer(fixtures::bytes("marathon/tasks.txt")))?;
        // Nothing listens at the first.
        let text = printed_for(&[
            "127.0.0.1:1".to_owned(),
            garbage.addr.to_string(),
            marathon.addr.to_string(),
        ])?;
        ensure!(text.matches("\nlisten ").count() == 11, "{text}");
        std::fs::write("/etc/haproxy/haproxy.cfg", text)?;
        run(&["haproxy", "-c", "-f", "/etc/haproxy/haproxy.cfg"])?;
        run(&["haproxy", "-f", "/etc/haproxy/haproxy.cfg"])?;
        serves(NGINX2, "nginx2")
    })
}

#[test]
#[ignore = "full tier: other programs"]
fn a_reload_of_the_bridges_file_keeps_connections() -> Result<()> {
    on_own_machine(&["haproxy"], || {
        let old = TcpListener::bind("127.0.0.1:0")?;
        let new = Backend::start("new")?;
        let site = Site::new(&[app("/web", 10000, json!({}), &[old.local_addr()?])])?;
        site.with_haproxy()?;
        let refresh = site.program(NAME, &["refresh_system_haproxy", &site.marathon.url()])?;
        ends(&refresh, 0)?;
        let client = until("the port", FOLLOWED, || Ok(TcpStream::connect(NGINX2)?))?;
        (&client).write_all(b"1")?;
        old.set_nonblocking(true)?;
        // The other connections are HAProxy's checks.
        let task = until("the client", FOLLOWED, || {
            let (task, _) = old.accept()?;
            receives(&task, b'1').map(|()| task)
        })?;
        site.list(&[app("/web", 10000, json!({}), &[new.addr])]);
        ends(&refresh, 0)?;
        drop(old);
        serves(NGINX2, "new")?;
        (&task).write_all(b"2")?;
        receives(&client, b'2')
    })
}

/// Requires this byte on a connection.
fn receives(mut connection: &TcpStream, expected: u8) -> Result<()> {
    let mut byte = [0];
    connection.set_read_timeout(Some(SOON))?;
    connection.read_exact(&mut byte)?;
    ensure!(byte == [expected]);
    Ok(())
}

#[test]
#[ignore = "full tier: other programs"]
fn between_two_runs_of_the_bridge_haproxy_leaves_out_a_dead_task() -> Result<()> {
    on_own_machine(&["haproxy", "curl"], || {
        let mut tasks = [Backend::start("one")?, Backend::start("two")?];
        let site = Site::new(&[app("/web", 10000, json!({}), &[tasks[0].addr, tasks[1].addr])])?;
        // Without a service manager, the bridge reloads only a HAProxy that runs.
        std::fs::remove_file(site.path("etc/init.d/haproxy"))?;
        let refresh = site.program(NAME, &["refresh_system_haproxy", &site.marathon.url()])?;
        contains(&ends(&refresh, 0)?, &["no HAProxy to reload"])?;
        run(&["haproxy", "-f", &site.file().to_string_lossy()])?;
        serves(NGINX2, "one")?;
        tasks[0].die();
        until("a server that is down", FOLLOWED, || {
            let page = "http://127.0.0.1:9090/haproxy?stats;csv";
            contains(&run(&["curl", "-s", "-u", "admin:admin", page])?, &[",DOWN,"])
        })?;
        let traffic = Traffic::start(NGINX2);
        traffic.comes_to(&tasks[1..])?;
        traffic.unharmed("the checks have failed")?;
        drop(traffic);
        let three = Backend::start("three")?;
        site.list(&[app("/web", 10000, json!({}), &[three.addr])]);
        ends(&refresh, 0)?;
        serves(NGINX2, "three")
    })
}

#[test]
#[ignore = "full tier: other programs"]
fn the_installed_cron_job_reloads_only_after_a_change() -> Result<()> {
    on_own_machine(&["haproxy"], || {
        let one = Backend::start("one")?;
        let two = Backend::start("two")?;
        let site = Site::new(&[app("/web", 10000, json!({}), &[one.addr])])?;
        site.with_haproxy()?;
        let marathon = site.marathon.http.addr.to_string();
        ends(&site.program(NAME, &["install_haproxy_system", "127.0.0.1:1", &marathon])?, 0)?;
        let servers = std::fs::read_to_string(site.path(&format!("etc/{NAME}/marathons")))?;
        ensure!(servers == format!("127.0.0.1:1\n{marathon}\n"), "{servers}");
        let job = std::fs::read_to_string(site.path(&format!("etc/cron.d/{NAME}")))?;
        let line = job.strip_prefix("* * * * * root ").context("every minute, as root")?;
        let installed = site.path(&format!("usr/local/bin/{NAME}"));
        ensure!(line.starts_with(&format!("{} logged refresh_", installed.display())), "{line}");
        let cron =
            Launch::bare(&["-c", line]).program("/bin/sh".as_ref()).env("PATH", "/usr/bin:/bin");
        std::fs::create_dir(site.path("dev"))?;
        let log = std::os::unix::net::UnixDatagram::bind(site.path("dev/log"))?;
        log.set_read_timeout(Some(SOON))?;
        ends(&cron, 0)?;
        let mut logged = [0; 200];
        let length = log.recv(&mut logged)?;
        contains(&String::from_utf8_lossy(&logged[..length]), &[NAME, "Found changes."])?;
        serves(NGINX2, "one")?;
        ends(&cron, 0)?;
        ensure!(site.reloads() == 1);
        site.list(&[app("/web", 10000, json!({}), &[two.addr])]);
        ends(&cron, 0)?;
        ensure!(site.reloads() == 2);
        serves(NGINX2, "two")
    })
}

#[test]
#[ignore = "full tier: other programs"]
fn only_root_can_install_the_bridge() -> Result<()> {
    let mut install = Launch::bare(&[NAME, "install_haproxy_system"]);
    if nix::unistd::geteuid().is_root() {
        require(&["setpriv"]);
        // It may only read what root can, because the program may be in root's directory.
        let words = "setpriv --reuid=65534 --regid=65534 --clear-groups \
                     --inh-caps=+dac_read_search --ambient-caps=+dac_read_search";
        let words: Vec<String> = words.split_whitespace().map(str::to_owned).collect();
        if !Command::new(&words[0]).args(&words[1..]).arg("true").output()?.status.success() {
            blackbox::tools::skip("no other user");
        }
        install = install.under(&words);
    }
    contains(&ends(&install, 1)?, &["only root can install", "nothing has changed"])
}
