//! HAProxys that a person or a service manager has started, and that live on.

use super::edge::{App, Edge, connect, echo, get, open, wait};
use nix::sys::signal::Signal;
use std::io::{Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::path::Path;
use std::process::{Command, Stdio};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};

/// The command with which a person starts HAProxy in the directory of the file.
fn haproxy(place: &Path, arguments: &str) -> Command {
    let command = format!("exec haproxy -f haproxy.cfg {arguments}");
    let mut shell = Command::new("sh");
    shell.args(["-c", &command]).current_dir(place).stderr(Stdio::null());
    shell
}

/// The ids of the processes that have the ports.
fn workers(edge: &Edge) -> Vec<i32> {
    edge.process.status().workers.iter().map(|worker| worker.pid).collect()
}

#[tokio::test]
#[ignore = "full tier: other programs"]
async fn haproxy_lives_on_without_us_and_is_found_again() {
    let edge = Edge::serving("/a").await;
    let running = edge.running();
    let before = workers(&edge);
    // It is no child of this process.
    assert!(!super::running::children(std::process::id().cast_signed()).contains(&running.pid));

    let successor = open(edge.place.path(), true).unwrap();
    assert!(successor.outdated().is_none());
    assert!(successor.status().is_started_by_us);
    assert!(successor.adopt(edge.build().into()).await.is_some());
    assert_eq!(successor.write(edge.build().into()).await, Ok(true));
    assert_eq!(workers(&edge), before);
    edge.set(vec![App::new("/b")]);
    let other_structure = edge.build();
    assert_eq!(successor.write(other_structure.into()).await, Ok(false));
    edge.deploy_with(&successor).await.unwrap();
    assert_eq!((get(edge.port("/b")).as_str(), edge.running().pid), ("/b", running.pid));
}

#[tokio::test]
#[ignore = "full tier: other programs"]
async fn connections_live_on_when_a_person_replaces_haproxy_and_when_we_take_it_over() {
    let edge = Edge::with_start(false);
    edge.state.lock().unwrap().head = "  daemon\n".into();
    edge.set(vec![App::echo("/echo")]);
    let deployed = edge.deploy().await.unwrap();
    assert_eq!(deployed.omissions.diagnostics[0].cause, "HAProxy does not run");
    let port = edge.port("/echo");

    // The reload of `haproxy-marathon-bridge`'s users, as cron repeats it.
    let command = "-p haproxy.pid -sf $(cat haproxy.pid)";
    let mut connections = Vec::new();
    for _ in 0..3 {
        assert!(haproxy(edge.place.path(), command).status().unwrap().success());
        connections.push(connect(port).unwrap());
        connections.iter_mut().for_each(echo);
        assert!(!edge.running().is_master);
    }

    let mut apps = edge.state.lock().unwrap().apps.clone();
    apps.push(App::new("/b"));
    edge.set(apps);
    let deployed = edge.deploy().await.unwrap();
    assert_eq!(deployed.omissions.diagnostics, []);
    assert_eq!(get(edge.port("/b")), "/b");
    assert!(edge.process.status().is_started_by_us);
    connections.push(connect(port).unwrap());
    connections.iter_mut().for_each(echo);

    // The command replaces our master too, whose process id is in the same file.
    assert!(haproxy(edge.place.path(), command).status().unwrap().success());
    connections.push(connect(port).unwrap());
    connections.iter_mut().for_each(echo);
    assert!(!edge.running().is_master);
}

#[tokio::test]
#[ignore = "full tier: other programs"]
async fn a_master_without_a_socket_is_reloaded_by_a_signal() {
    let edge = Edge::with_start(false);
    edge.set(vec![App::new("/a")]);
    edge.deploy().await.unwrap();
    assert!(edge.process.outdated().is_none());
    let mut master = haproxy(edge.place.path(), "-W").spawn().unwrap();
    wait("HAProxy answers", || get(edge.port("/a")) == "/a");
    assert!(edge.process.was_missing());
    edge.set(vec![App::new("/b")]);
    edge.deploy().await.unwrap();
    assert!(!edge.process.was_missing());
    wait("HAProxy has the new configuration", || get(edge.port("/b")) == "/b");
    assert_eq!(edge.running().pid, master.id().cast_signed());
    assert!(!edge.process.status().is_started_by_us);
    edge.signal(Signal::SIGTERM);
    master.wait().unwrap();
}

#[tokio::test]
#[ignore = "full tier: other programs"]
async fn of_several_haproxys_the_newest_is_used_and_the_others_are_reported() {
    let edge = Edge::serving("/a").await;
    let old = edge.running().pid;
    let mut newer = haproxy(edge.place.path(), "-W -S $PWD/newer.sock").spawn().unwrap();
    wait("the newer HAProxy runs", || edge.running().pid == newer.id().cast_signed());
    wait("the newer HAProxy has a worker", || !workers(&edge).is_empty());
    let deployed = edge.deploy().await.unwrap();
    assert_eq!(deployed.omissions.diagnostics[0].cause, "several HAProxys have the same file");
    assert!(deployed.omissions.diagnostics[0].detail.ends_with(&format!("end the others: {old}")));
    edge.signal(Signal::SIGTERM);
    newer.wait().unwrap();
}

#[test]
#[ignore = "full tier: other programs"]
fn a_haproxy_in_the_sandbox_of_a_service_is_found_but_not_one_in_a_container() {
    let edge = Edge::new();
    let port = App::new("/a").port;
    let text = format!(
        "defaults\n  mode http\n  timeout client 1m\nfrontend a\n  bind 127.0.0.1:{port}\n  http-request return status 200\n"
    );
    std::fs::write(edge.config(), &text).unwrap();
    let place = edge.place.path().display().to_string();
    let run = format!("exec haproxy -f {place}/haproxy.cfg");
    // A container has another file with the same path.
    let other =
        format!("mount -t tmpfs tmpfs {place} && echo \"$0\" > {place}/haproxy.cfg && {run}");
    for (script, is_ours) in [(run, true), (other, false)] {
        let mut haproxy = Command::new("unshare")
            .args(["--user", "--map-root-user", "--mount", "sh", "-c", &script, &text])
            .stderr(Stdio::null())
            .spawn()
            .unwrap();
        wait("HAProxy answers", || get(port).is_empty());
        let found = super::running::find(&edge.config()).map(|running| running.pid);
        haproxy.kill().unwrap();
        haproxy.wait().unwrap();
        assert_eq!(found, is_ours.then_some(haproxy.id().cast_signed()), "{script}");
    }
}

#[tokio::test]
#[ignore = "full tier: other programs"]
async fn no_request_fails_while_haproxy_is_reloaded() {
    const CLIENTS: usize = 4;
    const RELOADS: usize = 10;
    let edge = Edge::new();
    let stable = App::new("/a");
    let port = stable.port;
    edge.set(vec![stable.clone()]);
    edge.deploy().await.unwrap();
    let is_over = Arc::new(AtomicBool::new(false));
    let clients = (0..CLIENTS).map(|_| {
        let is_over = Arc::clone(&is_over);
        std::thread::spawn(move || {
            let mut responses = 0;
            while !is_over.load(SeqCst) {
                assert_eq!(get(port), "/a", "after {responses} responses");
                responses += 1;
            }
            responses
        })
    });
    let clients: Vec<_> = clients.collect();
    // A reload with a port that is in use would stop all ports for two seconds.
    let in_use = App::new("/in-use");
    let other = TcpListener::bind(("127.0.0.1", in_use.port)).unwrap();
    for number in 0..RELOADS {
        edge.set(vec![stable.clone(), in_use.clone(), App::new(&format!("/{number}"))]);
        assert_eq!(edge.deploy().await.unwrap().omissions.diagnostics.len(), 1);
    }
    is_over.store(true, SeqCst);
    let responses: usize = clients.into_iter().map(|client| client.join().unwrap()).sum();
    assert!(responses > CLIENTS * RELOADS, "{responses} responses");
    drop(other);
}

/// An HTTP server that ends when the flag is set.
fn server(is_over: &Arc<AtomicBool>) -> SocketAddr {
    let listener = TcpListener::bind(("127.0.0.1", testkit::reserve_port())).unwrap();
    let address = listener.local_addr().unwrap();
    let is_over = Arc::clone(is_over);
    std::thread::spawn(move || {
        for mut connection in listener.incoming().flatten() {
            if is_over.load(SeqCst) {
                return;
            }
            let _ = connection.read(&mut [0; 1024]);
            let _ = connection.write_all(b"HTTP/1.0 200 OK\r\n\r\nserved");
        }
    });
    address
}

#[tokio::test]
#[ignore = "full tier: other programs"]
async fn haproxy_notices_a_dead_server_without_us() {
    let edge = Edge::new();
    let is_over = Arc::new(AtomicBool::new(false));
    let lives = server(&Arc::default());
    let dies = server(&is_over);
    let check = "check inter 100ms fall 2";
    let line = format!("server a {lives} {check}\n  server b {dies} {check}");
    edge.set(vec![App { line, ..App::new("/a") }]);
    edge.deploy().await.unwrap();
    assert_eq!([get(edge.port("/a")), get(edge.port("/a"))], ["served", "served"]);
    is_over.store(true, SeqCst);
    wait("the server has ended", || TcpStream::connect(dies).is_err());
    wait("only the other server is used", || (0..20).all(|_| get(edge.port("/a")) == "served"));
}
