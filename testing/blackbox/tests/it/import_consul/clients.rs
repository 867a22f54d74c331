//! A real client, whose address leads first to Consul, then to rutter, then to Consul again.

use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::path::Path;
use std::sync::{Arc, Mutex};

use anyhow::{Result, ensure};
use blackbox::binary::workspace;
use blackbox::server::Launch;
use blackbox::tools::{installed, require};

use super::{Move, api, prints};

/// A load balancer: new connections go to the present backend, and open ones stay where they are.
fn balancer(backend: Arc<Mutex<SocketAddr>>) -> Result<SocketAddr> {
    let listener = TcpListener::bind("127.0.0.1:0")?;
    let address = listener.local_addr()?;
    std::thread::spawn(move || -> std::io::Result<()> {
        loop {
            let client = listener.accept()?.0;
            let server = TcpStream::connect(*backend.lock().expect("no holder panics"))?;
            for (mut from, mut to) in [(client.try_clone()?, server.try_clone()?), (server, client)]
            {
                std::thread::spawn(move || {
                    let _ended = std::io::copy(&mut from, &mut to);
                    to.shutdown(Shutdown::Both)
                });
            }
        }
    });
    Ok(address)
}

#[test]
#[ignore = "full tier: other programs"]
fn py_consul_watches_through_the_switch_and_back() -> Result<()> {
    require(&["python3"]);
    let packages = installed("python");
    let both = Move::new()?;
    let change = |mut http: blackbox::http::Http, step: u16| {
        http.put_ok("/v1/kv/step", step.to_string())?;
        http.register_in_catalog(api("d", step, "passing"))
    };
    change(both.in_consul(), 1)?;
    let _follower = both.follow(&[])?;
    let backend = Arc::new(Mutex::new(both.consul.server.addr));
    let port = balancer(Arc::clone(&backend))?.port().to_string();
    let script = workspace().join("testing/clients/python/watch.py").display().to_string();
    let python = Launch::bare(&["-B", &script, "127.0.0.1", &port]).program(Path::new("python3"));
    let client = python.env("PYTHONPATH", packages).spawn()?;
    prints(&client, &["key 1\n", "ports [1]\n"])?;

    // This ends the waiting requests. The next ones go to rutter, with Consul's index and a wait time of ten minutes.
    both.import("-switch", 0)?;
    *backend.lock().expect("no holder panics") = both.rutter.http;
    both.consul.change(|_| {});
    change(both.in_rutter(), 2)?;
    prints(&client, &["key 2\n", "ports [2]\n"])?;

    let _returning = both.follow(&["-back"])?;
    *backend.lock().expect("no holder panics") = both.consul.server.addr;
    change(both.in_rutter(), 3)?;
    prints(&client, &["key 3\n", "ports [3]\n"])?;
    let values = || Vec::from_iter(client.output().lines().map(str::to_owned));
    ensure!(
        values().iter().all(|line| line.starts_with("key ") || line.starts_with("ports [")),
        "{:?}",
        values()
    );
    ensure!(!client.output().contains("None") && !client.output().contains("[]"), "{:?}", values());
    super::has(both.in_consul(), "/v1/kv/step", "/0/Value", &"Mw==".into())?;
    super::has(both.in_consul(), "/v1/health/service/api", "/0/Service/Port", &3.into())?;
    // A client that still waits at rutter continues at Consul after this.
    both.in_rutter().put_ok("/v1/kv/step?flags=1", "3")?;
    super::has(both.in_consul(), "/v1/kv/step", "/0/Flags", &1.into())?;
    both.in_consul().put_ok("/v1/kv/step", "4")?;
    prints(&client, &["key 4\n"])
}
