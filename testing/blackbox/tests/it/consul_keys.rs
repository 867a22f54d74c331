//! Keys of Consul's configuration that a cluster relies on when it switches.

use anyhow::{Result, ensure};
use blackbox::cluster::eventually;
use blackbox::commands::Cli;
use blackbox::expect::contains;
use blackbox::server::{Launch, Server};
use blackbox::tools::require;
use serde_json::{Value, json};
use std::os::unix::fs::PermissionsExt;

fn shows(server: &Server, path: &str, pointer: &str, expected: Value) -> Result<()> {
    eventually(path, || {
        let found = server.client().get_json(path)?;
        ensure!(*found.pointer(pointer).unwrap_or(&Value::Null) == expected, "{found}");
        Ok(())
    })
}

fn client_of(server: &Server) -> Launch {
    Launch::client().args(&["-node=c", "-join", &server.gossip.to_string()])
}

#[test]
fn a_reload_changes_the_metadata_of_a_leader_and_of_a_client() -> Result<()> {
    let directory = tempfile::tempdir()?;
    let file = directory.path().join("a.hcl");
    let flag = format!("-config-dir={}", directory.path().display());
    std::fs::write(&file, r#"node_meta { rack = "1" }"#)?;
    let server = Launch::durable().args(&["-node=s", &flag]).start()?;
    let client = client_of(&server).args(&[flag]).start()?;
    std::fs::write(&file, r#"node_meta { rack = "2" }"#)?;
    for (agent, path) in [(&server, "/v1/catalog/node/s"), (&client, "/v1/catalog/node/c")] {
        shows(&server, path, "/Node/Meta/rack", json!("1"))?;
        agent.client().put_ok("/v1/agent/reload", "")?;
        shows(&server, path, "/Node/Meta/rack", json!("2"))?;
        shows(agent, "/v1/agent/self", "/Meta/rack", json!("2"))?;
    }
    Ok(())
}

#[test]
fn request_limits_reject_clients_but_not_agents_and_operators() -> Result<()> {
    let directory = tempfile::tempdir()?;
    let server =
        Launch::durable().args(&[format!("-config-dir={}", directory.path().display())]).start()?;
    let client = client_of(&server).start()?;
    for (mode, expected) in
        [("permissive", [200, 200, 200, 200]), ("enforcing", [503, 429, 503, 200])]
    {
        let limits = json!({ "limits": { "request_limits": { "mode": mode, "read_rate": 0, "write_rate": 0 } } });
        std::fs::write(directory.path().join("a.json"), limits.to_string())?;
        let mut http = server.client();
        http.put_ok("/v1/agent/reload", "")?;
        let statuses = [
            http.put("/v1/kv/a", "")?,
            http.get("/v1/kv/a")?,
            client.client().put("/v1/kv/a", "")?,
            http.get("/v1/status/leader")?,
        ]
        .map(|it| it.status);
        ensure!(statuses == expected, "{mode}: {statuses:?}");
    }
    client.client().register_service(r#"{"Name": "web"}"#)?;
    shows(&client, "/v1/catalog/service/web", "/0/Node", json!("c"))?;
    ensure!(server.metric("rutter_request_limit_exceeded_total")? >= 6);
    Ok(())
}

#[test]
fn a_failed_client_is_forgotten_after_the_time_that_it_advertises() -> Result<()> {
    let quick = ["-hcl", r#"gossip_lan { probe_interval = "300ms" probe_timeout = "150ms" }"#];
    let server = Launch::durable().args(&quick).start()?;
    let client =
        client_of(&server).config(&json!({ "advertise_reconnect_timeout": "1s" })).start()?;
    shows(&server, "/v1/catalog/node/c", "/Node/Node", json!("c"))?;
    client.kill()?;
    shows(&server, "/v1/catalog/node/c", "", Value::Null)
}

#[test]
fn http_is_served_on_a_unix_socket_also_after_a_kill() -> Result<()> {
    let directory = tempfile::tempdir()?;
    let path = directory.path().join("http");
    let address = format!("unix://{}", path.display());
    let launch = Launch::dev()
        .config(&json!({ "addresses": { "http": address }, "unix_sockets": { "mode": "0660" } }));
    for _ in 0..2 {
        let _agent = launch.spawn()?;
        eventually("a write", || {
            Cli::new().env("CONSUL_HTTP_ADDR", &address).output(&["kv", "put", "a", "b"])
        })?;
        ensure!(path.metadata()?.permissions().mode() & 0o777 == 0o660);
        contains(&launch.run()?.1, &["another process listens there"])?;
    }
    Ok(())
}

#[test]
#[ignore = "full tier: other programs"]
fn another_datacenter_has_its_addresses_for_the_wan() -> Result<()> {
    let far = Launch::dev().args(&["-datacenter=dc2"]).start()?;
    let row = json!({
        "Node": "h", "Address": "10.0.0.1", "TaggedAddresses": { "lan_ipv4": "10.0.0.1", "wan": "192.0.2.1" },
        "Service": { "Service": "db", "Port": 1, "TaggedAddresses": { "wan": { "Port": 2 } } },
    });
    let member = far.client().get_json("/v1/agent/members?wan=1")?;
    let join = format!("{}:{}", far.gossip.ip(), member[0]["Port"]);
    let near = Launch::dev()
        .config(&json!({ "translate_wan_addrs": true, "retry_join_wan": [join] }))
        .start()?;
    for (server, datacenter, address, port) in
        [(&far, "dc2", "192.0.2.1", 2), (&near, "dc1", "10.0.0.1", 1)]
    {
        server.client().register_in_catalog(&row)?;
        let path = format!("/v1/health/service/db?dc={datacenter}");
        shows(&near, &path, "/0/Node/Address", json!(address))?;
        shows(&near, &path, "/0/Service/Port", json!(port))?;
        ensure!(near.dig(&format!("db.service.{datacenter}.consul"))?.data() == [address]);
    }
    near.client().deregister_from_catalog(r#"{"Node": "h"}"#)?;
    let query =
        r#"{"Name": "q", "Service": {"Service": "db", "Failover": {"Datacenters": ["dc2"]}}}"#;
    near.client().send("POST", "/v1/query", query.as_bytes())?.expect_status(200)?;
    shows(&near, "/v1/query/q/execute", "/Nodes/0/Node/Address", json!("192.0.2.1"))?;
    ensure!(near.dig("q.query.consul")?.data() == ["192.0.2.1"]);
    Ok(())
}

#[test]
fn checks_use_the_certificates_of_the_agent_only_if_asked() -> Result<()> {
    let directory = tempfile::tempdir()?;
    for words in [&["tls", "ca", "create"][..], &["tls", "cert", "create", "-server"]] {
        ensure!(Cli::new().command(words).current_dir(&directory).output()?.status.success());
    }
    let [ca, cert, key] =
        ["consul-agent-ca.pem", "dc1-server-consul-0.pem", "dc1-server-consul-0-key.pem"]
            .map(|it| directory.path().join(it));
    for (is_enabled, output) in [(true, "200 OK"), (false, "certificate")] {
        let port = testkit::reserve_port();
        let server = Launch::dev().config(&json!({
            "ca_file": ca, "cert_file": cert, "key_file": key, "verify_incoming_https": true,
            "addresses": { "https": "127.0.0.1" }, "ports": { "https": port }, "enable_agent_tls_for_checks": is_enabled,
            "check": { "name": "own", "http": format!("https://127.0.0.1:{port}/v1/status/leader"), "interval": "1s" },
        })).start()?;
        eventually("a result", || {
            contains(&server.client().get("/v1/agent/checks")?.text(), &[output])
        })?;
    }
    Ok(())
}

#[test]
#[ignore = "full tier: namespaces"]
fn syslog_gets_the_log_once_its_daemon_listens() -> Result<()> {
    require(&["unshare"]);
    let directory = tempfile::tempdir()?;
    let script = format!(r#"mount --bind {} /dev && exec "$@""#, directory.path().display());
    let own_devices =
        ["unshare", "--map-root-user", "--mount", "sh", "-c", &script, "sh"].map(str::to_owned);
    let server = Launch::dev()
        .args(&["-syslog"])
        .config(&json!({ "syslog_facility": "DAEMON" }))
        .under(&own_devices)
        .start()?;
    server.process.wait_for_output(&["syslog gets no lines"])?;
    let daemon = std::os::unix::net::UnixDatagram::bind(directory.path().join("log"))?;
    daemon.set_nonblocking(true)?;
    server.client().put_ok("/v1/agent/reload", "")?;
    eventually("a line", || {
        let mut line = [0; 1024];
        daemon.recv(&mut line)?;
        contains(&String::from_utf8_lossy(&line), &["<29>", "rutter[", "configuration reloaded"])
    })
}

#[test]
fn a_program_is_asked_again_until_it_names_a_server() -> Result<()> {
    let server = Launch::durable().start()?;
    let list = tempfile::NamedTempFile::new()?;
    let client = Launch::client()
        .args(&["-node=c", &format!("-retry-join=exec=cat {}", list.path().display())])
        .spawn()?;
    client.wait_for_output(&["exec=cat: found no node"])?;
    std::fs::write(&list, server.gossip.to_string())?;
    shows(&server, "/v1/catalog/node/c", "/Node/Node", json!("c"))
}

#[test]
#[ignore = "full tier: waits for a time limit"]
fn a_program_that_hangs_is_killed_with_its_children() -> Result<()> {
    let ids = tempfile::NamedTempFile::new()?;
    let entry = format!(r#"exec=sh -c "sleep 60 & echo $! >> {}; wait""#, ids.path().display());
    let client = Launch::client().args(&["-retry-join", &entry]).spawn()?;
    eventually("the limit", || {
        contains(&client.output(), &["exec=sh: no result within"])?;
        ensure!(
            std::fs::read_to_string(&ids)?
                .lines()
                .next()
                .is_some_and(|id| !blackbox::server::is_running(id))
        );
        Ok(())
    })
}

#[test]
fn validate_reports_consequences_and_an_agent_that_cannot_join() -> Result<()> {
    let file = tempfile::NamedTempFile::with_suffix(".hcl")?;
    let off = r#"enable_debug = false disable_remote_exec = true peering { enabled = false } node_name = """#;
    for (text, code, expected) in [
        (off, 0, ""),
        ("read_replica = true", 0, "this server votes"),
        ("translate_wan_addrs = 7", 1, "must be true or false"),
        (r#"retry_join = ["provider=gce", "10.0.0.1"]"#, 0, "use exec=COMMAND"),
        (r#"retry_join = ["provider=gce"]"#, 1, "cannot join a cluster"),
    ] {
        std::fs::write(&file, format!(r#"data_dir = "d" bind_addr = "127.0.0.1" {text}"#))?;
        let ran = Cli::new().run(&["validate", &file.path().to_string_lossy()])?;
        ensure!(
            ran.code == code
                && ran.err.contains(expected)
                && (text != off || !ran.err.contains("no effect")),
            "{text}: {}",
            ran.err
        );
    }
    Ok(())
}
