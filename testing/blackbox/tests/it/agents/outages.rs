//! Agents while their servers fail, restart or are cut off.

use anyhow::{Context, Result, ensure};
use blackbox::cluster::{eventually, on_hosts, three_on_loopback_with};
use blackbox::expect::{lacks, resolves};
use blackbox::server::{Launch, Server};
use blackbox::tools::{require, run};
use blackbox::wait::{SOON, until_true};
use nix::sys::signal::Signal;
use serde_json::json;

use super::{QUICK_GOSSIP, client, has_liveness, is_on, server, started};

/// All that `dig` prints for a service.
fn dig(at: &Server, service: &str) -> Result<String> {
    let port = at.dns.port().to_string();
    let name = format!("{service}.service.consul");
    run(&["dig", &format!("@{}", at.dns.ip()), "-p", &port, "+tries=1", "+time=5", &name])
}

/// Waits until an agent serves `web` and the key `motto` with their age.
fn serves_the_last_known(agent: &Server) -> Result<()> {
    eventually("an age in DNS", || {
        let text = dig(agent, "web")?;
        ensure!(
            text.contains("10.0.0.1")
                && text.contains("EDE: 3 (Stale Answer): (last known state, "),
            "{text}"
        );
        Ok(())
    })?;
    for path in
        ["/v1/health/service/web?stale", "/v1/health/service/web?cached", "/v1/kv/motto?stale"]
    {
        let read = agent.client().get(path)?.expect_status(200)?;
        let age: u64 =
            read.header("x-rutter-age").with_context(|| format!("{path} has no age"))?.parse()?;
        ensure!(age >= 1 && read.json()?[0].is_object(), "{path}: {age} s, {}", read.text());
        ensure!(read.header("x-consul-knownleader") == Some("false"));
    }
    Ok(())
}

#[test]
#[ignore = "full tier: other programs"]
fn without_servers_an_agent_serves_what_it_served_and_loses_no_registration() -> Result<()> {
    require(&["dig"]);
    let (again, server) = server()?;
    server.client().register_instance("web", "10.0.0.1")?;
    server.client().register_instance("db", "10.0.0.2")?;
    server.client().put_ok("/v1/kv/motto", "onward")?;
    let launch = client("c1", &server).hcl("leave_on_terminate = false");
    let agent = started(&launch)?;
    resolves(&agent, "web", &["10.0.0.1"])?;
    ensure!(agent.client().get("/v1/kv/motto?stale")?.header("x-rutter-age").is_none());
    server.kill()?;
    serves_the_last_known(&agent)?;
    agent.client().register_instance("late", "10.0.0.3")?;
    // What needs a leader fails, and what was never requested is not taken for absent.
    ensure!(agent.client().get("/v1/kv/motto")?.expect_status(500)?.text() == "No cluster leader");
    ensure!(
        agent.client().put("/v1/kv/motto", "back")?.expect_status(500)?.text().contains("leader")
    );
    let unknown = agent.client().get("/v1/health/service/db?stale")?.expect_status(500)?.text();
    ensure!(unknown.contains("does not hold service \"db\""), "{unknown}");
    ensure!(agent.dig("db.service.consul")?.status == "SERVFAIL");
    agent.process.wait_for_output(&["no server responds"])?;

    agent.stop()?;
    let agent = launch.listen()?;
    serves_the_last_known(&agent)?;

    let server = again.start()?;
    is_on(&server, "late", &["c1"])?;
    server.client().register_instance("web", "10.0.0.4")?;
    resolves(&agent, "web", &["10.0.0.1", "10.0.0.4"])?;
    eventually("no age", || lacks(&dig(&agent, "web")?, "EDE"))?;
    ensure!(agent.client().get("/v1/kv/motto?raw")?.text() == "onward");
    Ok(())
}

#[test]
#[ignore = "full tier: slow"]
fn max_stale_holds_before_an_agent_has_noticed_that_its_server_is_gone() -> Result<()> {
    let (_launch, server) = server()?;
    server.client().register_instance("web", "10.0.0.1")?;
    let agent = started(&client("c1", &server))?;
    is_on(&agent, "web", &["s1"])?;

    let strict = "/v1/health/service/web?max_stale=1us";
    let confirmed = agent.client().get(strict)?.expect_status(200)?;
    ensure!(confirmed.json()?[0].is_object());

    server.process.signal(Signal::SIGSTOP)?;
    until_true("a stopped server", SOON, || server.process.is_stopped())?;

    agent.client().get(strict)?.expect_status(500)?;
    agent.client().get("/v1/health/service/web?max_stale=1h")?.expect_status(200)?;
    Ok(())
}

#[test]
fn an_agent_follows_a_cluster_that_was_created_again() -> Result<()> {
    let (again, server) = server()?;
    server.client().register_instance("old", "10.0.0.1")?;
    let agent = started(&client("c1", &server))?;
    agent.client().register_instance("web", "10.0.0.2")?;
    is_on(&agent, "old", &["s1"])?;
    server.kill()?;
    std::fs::remove_dir_all(again.dir().join("data"))?;
    let server = again.start()?;
    is_on(&server, "web", &["c1"])?;
    is_on(&agent, "old", &[])
}

/// The server that an agent follows, by its log.
fn followed(agent: &Server, servers: &[Server]) -> Result<usize> {
    let output = agent.process.output();
    let line =
        output.lines().rfind(|line| line.contains("following a server")).context("no server")?;
    servers
        .iter()
        .position(|one| line.contains(&one.server.to_string()))
        .context("an unknown server")
}

#[test]
fn checks_sessions_locks_and_blocking_queries_go_on_when_a_server_falls_silent() -> Result<()> {
    let timing = |launch: Launch| launch.hcl("performance { raft_multiplier = 1 }");
    let servers = three_on_loopback_with(timing)?;
    eventually("three votes", || {
        let listed = servers[0].client().get_json("/v1/operator/raft/configuration")?;
        ensure!((0..3).all(|nth| listed["Servers"][nth]["Voter"] == true), "{listed}");
        Ok(())
    })?;
    let agent =
        started(&Launch::client().args(&["-join", &servers[0].gossip.to_string(), "-node", "c1"]))?;
    let mut http = agent.client();
    let check = json!({ "ID": "alive", "Name": "alive", "TTL": "5m", "Status": "passing" });
    http.register_check(&check)?;
    let session = json!({ "TTL": "60s", "Checks": ["alive"], "LockDelay": "1ms" }).to_string();
    let session =
        eventually("a session", || http.put_ok("/v1/session/create", &session))?.json()?;
    let id = session["ID"].as_str().context("no ID")?;
    ensure!(http.put_ok(&format!("/v1/kv/lock?acquire={id}"), "mine")?.text() == "true");
    let index = http.get("/v1/kv/lock")?.index()?;

    std::thread::scope(|scope| {
        let path = format!("/v1/kv/lock?stale&index={index}&wait=100s");
        let mut waiter = agent.client().timeout(std::time::Duration::from_secs(120));
        let waiting = scope.spawn(move || waiter.get_json(&path));
        // It accepts connections and never answers.
        let silent = followed(&agent, &servers)?;
        servers[silent].process.signal(Signal::SIGSTOP)?;
        let renewed =
            eventually("a renewal", || http.put_ok(&format!("/v1/session/renew/{id}"), ""))?;
        ensure!(renewed.json()?[0]["ID"] == id && followed(&agent, &servers)? != silent);
        ensure!(eventually("the lock", || http.get_json("/v1/kv/lock"))?[0]["Session"] == id);
        ensure!(!waiting.is_finished(), "the blocking query has ended");
        http.put_ok("/v1/agent/check/fail/alive", "")?;
        let released = waiting.join().expect("it does not panic")?;
        ensure!(released[0]["Key"] == "lock" && released[0]["Session"].is_null(), "{released}");
        Ok(())
    })
}

#[test]
#[ignore = "full tier: other programs"]
fn an_agent_that_was_cut_off_is_critical_and_returns_with_what_has_changed() -> Result<()> {
    on_hosts(2, |cluster| {
        cluster.nodes[0].start_with(&["-bootstrap", "-hcl", QUICK_GOSSIP])?;
        cluster.nodes[1].start_with(&[
            "-server=false",
            "-retry-join=10.0.77.1",
            "-hcl",
            QUICK_GOSSIP,
        ])?;
        let server = cluster.nodes[0].server();
        let agent = cluster.nodes[1].server();
        has_liveness(agent, "n2", Some("passing"))?;
        agent.client().register_instance("near", "10.0.0.1")?;
        server.client().register_instance("web", "10.0.0.2")?;
        resolves(agent, "web", &["10.0.0.2"])?;
        resolves(server, "near", &["10.0.0.1"])?;
        cluster.cut(0, 1).and(cluster.cut(1, 0))?;
        resolves(server, "near", &[])?;
        server.client().register_instance("web", "10.0.0.3")?;
        agent.client().register_instance("near", "10.0.0.4")?;
        ensure!(agent.dig("web.service.consul")?.data() == ["10.0.0.2"]);
        cluster.heal()?;
        resolves(agent, "web", &["10.0.0.2", "10.0.0.3"])?;
        resolves(server, "near", &["10.0.0.1", "10.0.0.4"])
    })
}
