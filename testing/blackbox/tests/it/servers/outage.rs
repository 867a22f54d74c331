//! All servers are away for longer than any TTL. Clients could renew nothing meanwhile, so nothing may expire.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use blackbox::cluster::{Cluster, Node, eventually, on_three_servers};
use blackbox::http::Http;
use blackbox::wait::let_pass;
use nix::sys::signal::Signal;
use serde_json::{Value, json};
use testkit::scheduled;

/// The number of checks, and of sessions.
fn count() -> usize {
    scheduled::size(300, 10_000)
}

/// The number of clients. Each uses one server, and has one service with its share of the checks.
const CLIENTS: usize = 100;

const OUTAGE: Duration = Duration::from_secs(60);

/// Both expire within the outage: a session after twice its TTL.
const CHECK_TTL: &str = "58s";
const SESSION_TTL: &str = "29s";

/// Runs all clients at once, and returns their results in order.
fn clients<T: Send>(
    cluster: &Cluster,
    work: impl Fn(usize, Http) -> Result<T> + Sync,
) -> Result<Vec<T>> {
    std::thread::scope(|scope| {
        let client = |number: usize| {
            let http = cluster.nodes[number % 3].http();
            let work = &work;
            scope.spawn(move || work(number, http))
        };
        let all: Vec<_> = (0..CLIENTS).map(client).collect();
        all.into_iter().map(|one| one.join().expect("a client does not panic")).collect()
    })
}

/// Creates the checks and sessions of a client. Returns the paths that renew them.
fn create(client: usize, mut http: Http) -> Result<Vec<String>> {
    let ids = || (0..count() / CLIENTS).map(|nth| format!("{client}-{nth}"));
    let check =
        |id| json!({ "CheckID": id, "Name": "beat", "TTL": CHECK_TTL, "Status": "passing" });
    let checks: Vec<Value> = ids().map(check).collect();
    let service = json!({ "Name": format!("service-{client}"), "Checks": checks });
    http.register_service(&service)?;
    let mut paths = Vec::new();
    for id in ids() {
        // On a busy machine this burst can cause an election. A session that is then created twice only expires unused.
        let body = json!({ "TTL": SESSION_TTL }).to_string();
        let made = eventually("a session", || http.put_ok("/v1/session/create", &body))?;
        paths.push(format!("/v1/session/renew/{}", made.json()?["ID"].as_str().context("no ID")?));
        paths.push(format!("/v1/agent/check/pass/{id}"));
    }
    Ok(paths)
}

/// The index of all checks, which a short change of a status would raise too.
fn index_of_checks(node: &Node) -> Result<u64> {
    let checks = node.http().get("/v1/health/state/passing")?.expect_status(200)?;
    let passing = checks.json()?.as_array().map(Vec::len);
    ensure!(passing == Some(count() + 3), "{passing:?} checks are passing");
    checks.index()
}

/// As when virtual machines are suspended.
fn pause(cluster: &mut Cluster) -> Result<()> {
    let signal =
        |signal| cluster.nodes.iter().try_for_each(|node| node.server().process.signal(signal));
    signal(Signal::SIGSTOP)?;
    let_pass(OUTAGE);
    signal(Signal::SIGCONT)
}

fn shut_down(cluster: &mut Cluster) -> Result<()> {
    cluster.nodes.iter_mut().try_for_each(|node| node.take().stop())?;
    let_pass(OUTAGE);
    cluster.start_all().map(drop)
}

/// Requires that all sessions can be renewed, and that no check has changed since this index.
fn is_unchanged(cluster: &Cluster, paths: &[Vec<String>], before: u64) -> Result<()> {
    cluster.leader_of(&[0, 1, 2])?;
    // Clients that got errors for a minute do not come back at once.
    let_pass(Duration::from_secs(3));
    renew(cluster, paths)?;
    ensure!(index_of_checks(&cluster.nodes[0])? == before, "a check was critical for a while");
    Ok(())
}

/// Fails if a session has ended.
fn renew(cluster: &Cluster, paths: &[Vec<String>]) -> Result<()> {
    let of_client = |client: usize, mut http: Http| {
        paths[client].iter().try_for_each(|path| {
            // On a busy machine the leader may lose its majority for a moment. An ended session is a 404.
            let response = eventually(path, || {
                let response = http.put(path, "")?;
                ensure!(!response.text().contains("No cluster leader"), "there is no leader");
                Ok(response)
            })?;
            response.expect_status(200).map(drop).with_context(|| path.clone())
        })
    };
    clients(cluster, of_client).map(drop)
}

#[test]
#[ignore = "full tier: other programs"]
fn nothing_expires_because_all_servers_were_paused_or_shut_down() -> Result<()> {
    on_three_servers(|cluster| {
        let paths = clients(cluster, create)?;
        renew(cluster, &paths)?;
        let before = eventually("all checks", || index_of_checks(&cluster.nodes[0]))?;
        pause(cluster)?;
        is_unchanged(cluster, &paths, before).context("after the pause")?;
        shut_down(cluster)?;
        is_unchanged(cluster, &paths, before).context("after the shutdown")
    })
}
