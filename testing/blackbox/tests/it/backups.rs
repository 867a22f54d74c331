//! Snapshots that are saved and restored, recovery from a lost majority, and servers of different versions.

mod encryption;
mod faults;
mod owner;
mod pipes;
mod recovery_secret;
mod restores;
mod scheduled;
mod servers;
mod typed_upgrade;
mod upgrade;

use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::SeqCst};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use blackbox::cluster::{Cluster, eventually};
use blackbox::http::Http;
use blackbox::server::Server;
use blackbox::wait::let_pass;
use serde_json::json;

/// The archive of a node's cluster.
fn save(at: &Server) -> Result<Vec<u8>> {
    Ok(at.client().get("/v1/snapshot")?.expect_status(200)?.body)
}

/// Writes a key as soon as that is possible.
fn put(at: &Server, key: &str, value: impl AsRef<[u8]>) -> Result<()> {
    eventually("a write", || at.client().put_ok(&format!("/v1/kv/{key}"), &value).map(drop))
}

/// Requires that a default read returns this value; `None` for a key that does not exist.
fn has(at: &Server, key: &str, value: Option<&str>) -> Result<()> {
    let read = at.client().get(&format!("/v1/kv/{key}?raw"))?;
    let expected = value.map_or((404, String::new()), |value| (200, value.to_owned()));
    ensure!((read.status, read.text()) == expected, "{key}: {} {:.200}", read.status, read.text());
    Ok(())
}

/// Registers the instance of `web`, on a node without an agent.
fn register_web(at: &Server, address: &str) -> Result<()> {
    at.client().register_on_node("outside", address, &json!({ "Service": "web" }))
}

/// Writes new keys until `over`, and returns them. No request may fail, and no index may fall.
fn write_until(mut http: Http, written: &AtomicUsize, over: &AtomicBool) -> Result<Vec<String>> {
    static NUMBER: AtomicUsize = AtomicUsize::new(0);
    let mut keys = Vec::new();
    let mut highest = 0;
    // Without a pause, the writers use all processors for as long as a restart or an election takes.
    let pause = testkit::scheduled::size(Duration::from_millis(20), Duration::ZERO);

    while !over.load(SeqCst) {
        let key = format!("load/{}", NUMBER.fetch_add(1, SeqCst));
        let path = format!("/v1/kv/{key}");
        http.put_ok(&path, "1")?;
        // A restore may have removed it already.
        let read = http.get(&path)?;
        ensure!(
            [200, 404].contains(&read.status) && read.index()? > highest,
            "after {highest}: {read:?}"
        );
        highest = read.index()?;
        keys.push(key);
        written.fetch_add(1, SeqCst);
        let_pass(pause);
    }
    Ok(keys)
}

/// Runs an action while a client writes at each of these servers. Returns the keys that were acknowledged.
fn while_writing(
    cluster: &mut Cluster,
    servers: &[usize],
    action: impl FnOnce(&mut Cluster) -> Result<()>,
) -> Result<Vec<String>> {
    let written = &AtomicUsize::new(0);
    let over = &AtomicBool::new(false);
    let progress = || {
        let enough = written.load(SeqCst) + 10;
        eventually("writes", || (written.load(SeqCst) > enough).then_some(()).context("too few"))
    };
    std::thread::scope(|scope| {
        let clients = servers.iter().map(|nth| cluster.nodes[*nth].http());
        let writers: Vec<_> =
            clients.map(|http| scope.spawn(move || write_until(http, written, over))).collect();
        let done = progress().and_then(|()| action(cluster)).and_then(|()| progress());
        over.store(true, SeqCst);
        let keys = writers.into_iter().map(|one| one.join().expect("a writer does not panic"));
        let keys = keys.collect::<Result<Vec<_>>>()?;
        done.map(|()| keys.concat())
    })
}
