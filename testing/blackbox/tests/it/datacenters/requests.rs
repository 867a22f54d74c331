//! Requests for another datacenter, at a server and at a client agent.

use super::{instance, knows, reports, resolves, server_in};
use anyhow::{Result, ensure};
use blackbox::clock::WallClock;
use blackbox::cluster::eventually;
use blackbox::server::{Launch, Server};
use serde_json::json;

pub fn join(from: &Server, to: &Server) -> Result<()> {
    from.cli().output(&["join", "-wan", &to.address_of("wan")?.to_string()]).map(drop)
}

/// `why` has the responses to the names in dc2 of a service and its node.
fn explains_far(at: &Server, key: &str) -> Result<()> {
    for (subject, name) in [
        (key.to_owned(), format!("{key}.service")),
        (format!("@of-{key}"), format!("of-{key}.node")),
    ] {
        let why = at.client().get_json(&format!("/v1/rutter/why/{subject}?dc=dc2"))?;
        let dns = &why["Doors"][0];
        let is_named = |asked: &str| asked.starts_with(&format!("{name}.dc2.consul. "));
        ensure!(dns["Asked"].as_str().is_some_and(is_named) && dns["Code"] == "NOERROR", "{why}");
    }
    Ok(())
}

/// Every kind of request for dc2, whose server is `far`.
fn use_far(at: &Server, far: &Server, key: &str) -> Result<()> {
    let mut http = at.client();
    let mut there = far.client();
    let cli = at.cli();
    cli.output(&["kv", "put", "-datacenter=dc2", key, "far"])?;
    ensure!(there.get(&format!("/v1/kv/{key}?raw"))?.text() == "far");
    ensure!(http.get(&format!("/v1/kv/{key}"))?.status == 404, "it was written here");
    let read = http.get(&format!("/v1/kv/{key}?dc=DC2"))?;
    let path =
        format!("/v1/kv/{key}?dc=dc2&raw&index={}", read.header("x-consul-index").unwrap_or("0"));
    let waiting = std::thread::spawn(move || http.get(&path));
    there.put_ok(&format!("/v1/kv/{key}"), "changed")?;
    ensure!(waiting.join().expect("a request does not panic")?.text() == "changed");

    let mut http = at.client();
    let mut body = instance(key, "10.2.0.7");
    body["Datacenter"] = "dc2".into();
    http.register_in_catalog(&body)?;
    ensure!(
        http.get_json(&format!("/v1/health/service/{key}?dc=dc2"))?[0]["Node"]["Datacenter"]
            == "dc2"
    );
    let dug = at.dig(&format!("{key}.service.dc2.consul SRV"))?;
    ensure!(
        dug.data() == [format!("of-{key}.node.dc2.consul.")]
            && dug.additional[0].ends_with("10.2.0.7"),
        "{dug:?}"
    );
    ensure!(at.dig(&format!("{key}.service.consul"))?.status == "NXDOMAIN");
    let session =
        http.put_ok("/v1/session/create?dc=dc2", r#"{"Node":"f1","TTL":"60s"}"#)?.json()?["ID"]
            .take();
    http.put_ok(&format!("/v1/session/renew/{}?dc=dc2", session.as_str().unwrap_or_default()), "")?;
    http.put_ok(
        "/v1/txn?dc=dc2",
        json!([{ "KV": { "Verb": "lock", "Key": key, "Session": session } }]).to_string(),
    )?;
    ensure!(there.get_json(&format!("/v1/kv/{key}"))?[0]["Session"] == session);

    cli.output(&["event", "-datacenter=dc2", &format!("-name={key}")])?;
    eventually("the event", || {
        ensure!(there.get_json(&format!("/v1/event/list?name={key}"))?[0].is_object());
        Ok(())
    })?;
    ensure!(http.get_json("/v1/event/list")? == json!([]));
    for path in [
        "status/leader",
        "status/peers",
        "operator/autopilot/configuration",
        "catalog/nodes",
        "catalog/services",
    ] {
        ensure!(
            http.get_json(&format!("/v1/{path}?dc=dc2"))?
                == there.get_json(&format!("/v1/{path}"))?,
            "{path}"
        );
    }
    ensure!(cli.output(&["operator", "raft", "list-peers", "-datacenter=dc2"])?.contains("\nf1 "));
    let directory = tempfile::tempdir()?;
    let file = directory.path().join("far.snap").display().to_string();
    cli.output(&["snapshot", "save", "-datacenter=dc2", &file])?;
    // Only its own snapshots are accepted by a cluster that has data.
    far.cli().output(&["snapshot", "restore", &file])?;
    ensure!(cli.output(&["why", "-datacenter=dc2", key])?.contains("10.2.0.7"));
    explains_far(at, key)?;
    ensure!(http.get("/v1/kv/a?dc=dc9")?.expect_status(500)?.text() == "No path to datacenter");
    Ok(())
}

#[test]
#[ignore = "full tier: other programs"]
fn every_kind_of_request_reaches_another_datacenter() -> Result<()> {
    let near = server_in("dc1", "n1").start()?;
    let far = server_in("dc2", "f1").start()?;
    let agent = Launch::client_of(&near, "c1").start()?;
    join(&far, &near)?;
    for (at, key) in [(&near, "by-server"), (&agent, "by-agent")] {
        knows(at, &["dc1", "dc2"])?;
        use_far(at, &far, key)?;
        eventually("coordinates", || at.cli().output(&["rtt", "-wan", "n1.dc1", "f1.dc2"]))?;
    }
    resolves(&far, "c1.node.dc1.consul", "127.0.0.1")?;
    ensure!(
        agent
            .cli()
            .run(&["join", "-wan", &far.address_of("wan")?.to_string()])?
            .err
            .contains("Must be a server")
    );

    far.kill()?;
    let cli = near.cli();
    eventually("its failure", || cli.output(&["members", "-wan", "-status=failed"]))?;
    cli.output(&["force-leave", "-wan", "f1.dc2"])?;
    [&near, &agent].into_iter().try_for_each(|at| knows(at, &["dc1"]))?;
    eventually("its names to end", || {
        agent.dig("by-agent.service.dc2.consul")?.has_status("NXDOMAIN")
    })
}

#[test]
#[ignore = "full tier: other programs"]
fn a_query_fails_over_to_the_first_datacenter_that_has_an_instance() -> Result<()> {
    let [one, two, three] = [
        server_in("dc1", "n1").start()?,
        server_in("dc2", "n1").start()?,
        server_in("dc3", "n1").start()?,
    ];
    join(&two, &one).and(join(&three, &one))?;
    knows(&one, &["dc1", "dc2", "dc3"])?;
    let mut http = one.client();
    for (name, failover) in [
        ("listed", json!({ "Datacenters": ["dc9", "dc2", "dc3"] })),
        ("nearest", json!({ "NearestN": 2 })),
    ] {
        let query =
            json!({ "Name": name, "Service": { "Service": "redis", "Failover": failover } });
        http.send_with("POST", "/v1/query", &[], query.to_string().as_bytes())?
            .expect_status(200)?;
    }
    let mut finds = |datacenter: &str, failovers: u64, address: &str| {
        eventually(datacenter, || {
            let found = http.get_json("/v1/query/listed/execute")?;
            ensure!(
                found["Datacenter"] == datacenter && found["Failovers"] == failovers,
                "{found}"
            );
            ensure!(
                found["Nodes"][0]["Node"]["Address"].as_str().unwrap_or_default() == address,
                "{found}"
            );
            Ok(())
        })
    };
    finds("dc3", 2, "")?;
    let register =
        |at: &Server, address| at.client().register_in_catalog(instance("redis", address));
    register(&three, "10.3.0.1")?;
    finds("dc3", 2, "10.3.0.1")?;
    resolves(&one, "nearest.query.consul", "10.3.0.1")?;
    register(&two, "10.2.0.1")?;
    finds("dc2", 1, "10.2.0.1")?;
    resolves(&one, "listed.query.consul SRV", "of-redis.node.dc2.consul.")?;
    two.kill()?;
    finds("dc3", 2, "10.3.0.1")?;
    register(&one, "10.1.0.1")?;
    finds("dc1", 0, "10.1.0.1")?;
    resolves(&one, "listed.query.consul", "10.1.0.1")
}

#[test]
fn a_second_cluster_of_one_name_and_a_wrong_clock_are_reported() -> Result<()> {
    let clock = WallClock::new()?;
    clock.set(3600)?;
    let ahead = clock
        .env()?
        .into_iter()
        .fold(server_in("dc2", "f1"), |launch, (name, value)| launch.env(name, value));
    let own = server_in("dc1", "n1").start()?;
    let twin = server_in("dc1", "t1").start()?;
    let far = ahead.start()?;
    join(&far, &own).and(join(&twin, &own))?;
    knows(&own, &["dc1", "dc2"])?;
    reports(&own, "n1.dc1 and t1.dc1 are in different clusters that are all named dc1")?;
    own.client().put_ok("/v1/kv/key?dc=dc1", "own")?;
    ensure!(
        twin.client().get("/v1/kv/key")?.status == 404
            && own.client().get_json("/v1/catalog/nodes")?[1].is_null()
    );
    own.client().put_ok("/v1/kv/key?dc=dc2", "an hour ahead")?;
    far.client().put_ok("/v1/kv/other?dc=dc1", "an hour behind")?;
    reports(&own, "clock of the datacenter dc2 differs by 3")
}

#[test]
fn changes_of_intentions_and_config_entries_warn_that_they_stay_in_one_datacenter() -> Result<()> {
    let own = server_in("dc1", "n1").start()?;
    let far = server_in("dc2", "f1").start()?;
    let directory = tempfile::tempdir()?;
    let file = directory.path().join("web.hcl").display().to_string();
    std::fs::write(&file, r#"Kind = "service-defaults" Name = "web""#)?;

    let check = |flags: &[&str], warning: &str| {
        for (command, arguments, printed) in [
            (["intention", "create"], &["web", "db"][..], "Created: web => db (allow)\n"),
            (["intention", "delete"], &["web", "db"], "Intention deleted.\n"),
            (["config", "write"], &[file.as_str()], "Config entry written: service-defaults/web\n"),
            (
                ["config", "delete"],
                &["-filename", &file],
                "Config entry deleted: service-defaults/web\n",
            ),
        ] {
            let ran = own.cli().run(&[&command, flags, arguments].concat())?;
            ensure!(ran.code == 0 && ran.out == printed, "{ran:?}");
            ensure!(
                ran.err.contains(warning) && ran.err.is_empty() == warning.is_empty(),
                "{ran:?}"
            );
        }
        Ok(())
    };

    check(&[], "")?;
    join(&own, &far)?;
    check(&[], "only in the datacenter dc1. Use -datacenter to make it in dc2 too")?;
    check(&["-datacenter=dc2"], "only in the datacenter dc2. Use -datacenter to make it in dc1 too")
}
