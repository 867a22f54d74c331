//! Registrations that are small as requests, but whose two lists multiply to gigabytes.

use anyhow::{Result, ensure};
use blackbox::cluster::eventually;
use blackbox::server::{Launch, Server};
use blackbox::tools::require;
use serde_json::{Value, json};

const AGENT: &str = "/v1/agent/service/register";
const CATALOG: &str = "/v1/catalog/register";

/// The secret of a token that may not read the keys below `tree/`.
const NARROW: &str = "11111111-1111-4111-8111-111111111111";

/// So many checks fit beside [`tags`].
const MOST_CHECKS: usize = 83;

fn capped(launch: Launch) -> Launch {
    launch.under(&["prlimit".into(), "--data=1000000000".into(), "--core=0".into()])
}

fn tags() -> Value {
    json!(vec!["t".repeat(976); 400])
}

fn ttl_checks(count: usize) -> Value {
    json!(vec![json!({ "TTL": "1h" }); count])
}

fn catalog_checks(instance: &str, count: usize) -> Value {
    (0..count).map(|n| json!({ "Name": format!("{instance}{n}"), "ServiceID": instance })).collect()
}

fn on_node(service: Value, checks: Value) -> Value {
    json!({ "Node": "far", "Address": "127.0.0.9", "Service": service, "Checks": checks })
}

fn transaction(verb: &str) -> Value {
    let check = json!({ "Node": "far", "CheckID": "tagged0", "Name": "c", "ServiceID": "tagged" });
    let mut operations = vec![json!({ "Check": { "Verb": verb, "Check": check } }); 127];
    operations.push(json!({ "KV": { "Verb": "set", "Key": "written" } }));
    operations.into()
}

/// Registers in the catalog `tagged` with only the long list of tags, and `checked` with only that of checks.
fn register_halves(node: &Server) -> Result<()> {
    let tagged = json!({ "Service": "tagged", "Tags": tags() });
    for (path, body) in [
        (CATALOG, on_node(tagged, catalog_checks("tagged", 1))),
        (CATALOG, on_node(json!({ "Service": "checked" }), catalog_checks("checked", 200))),
    ] {
        node.client().put_ok(path, body.to_string())?;
    }
    Ok(())
}

fn refuses_products(node: &Server) -> Result<()> {
    let long = "N".repeat(60_000);
    let many = ttl_checks(3000);
    let sidecar = json!({ "SidecarService": { "Checks": many } });
    let new = json!({ "Service": "new", "Tags": tags() });
    let retagged = json!({ "Service": "checked", "Tags": tags() });

    for (case, path, body) in [
        ("both lists", AGENT, json!({ "Name": "checked", "Tags": tags(), "Checks": many })),
        ("tags later", AGENT, json!({ "Name": "checked", "Tags": tags() })),
        ("a long name", AGENT, json!({ "Name": long, "Checks": many })),
        (
            "a sidecar",
            AGENT,
            json!({ "Name": "new", "Port": 1, "Tags": tags(), "Connect": sidecar }),
        ),
        ("both lists", CATALOG, on_node(new, catalog_checks("new", 3000))),
        ("checks later", CATALOG, on_node(Value::Null, catalog_checks("tagged", 200))),
        ("tags later", CATALOG, on_node(retagged, Value::Null)),
        (
            "a long node",
            CATALOG,
            json!({ "Node": long, "Address": "a", "Checks": catalog_checks("", 3000) }),
        ),
        ("written checks", "/v1/txn", transaction("set")),
        ("returned checks", "/v1/txn", transaction("get")),
    ] {
        let response = node.client().put(path, body.to_string())?;
        let text = response.text();
        ensure!(
            response.status == 413 && text.contains("33554432"),
            "{case} at {path}: {text:.300}"
        );
    }

    let peak = node.process.memory_kib("VmHWM")? >> 10;
    ensure!(peak < 400, "the refusals took {peak} MiB");
    Ok(())
}

fn has_only_the_halves(server: &Server) -> Result<()> {
    let mut http = server.client();
    let services = http.get_json("/v1/catalog/services")?;
    ensure!(
        services == json!({ "checked": [], "consul": [], "tagged": [tags()[0]] }),
        "{services}"
    );

    let checks = http.get_json("/v1/health/checks/checked")?;
    ensure!(checks.as_array().map(Vec::len) == Some(200 + 2 * (MOST_CHECKS + 1)));
    Ok(())
}

#[test]
#[ignore = "full tier: other programs"]
fn a_product_of_two_lists_is_refused_before_it_is_built() -> Result<()> {
    require(&["prlimit"]);
    let launch = capped(Launch::durable());
    let server = launch.start()?;
    let agent = capped(Launch::client_of(&server, "a1")).start()?;

    register_halves(&server)?;
    let checked = json!({ "Name": "checked", "Checks": ttl_checks(MOST_CHECKS + 1) });
    for node in [&server, &agent] {
        node.client().put_ok(AGENT, checked.to_string())?;
        refuses_products(node)?;
    }
    eventually("the earlier registrations", || has_only_the_halves(&server))?;

    server.kill()?;
    let server = launch.start()?;
    eventually("the same after a restart", || has_only_the_halves(&server))
}

#[test]
fn an_instance_at_the_limit_gets_no_further_check_but_maintenance() -> Result<()> {
    let server = Launch::dev().start()?;
    let mut http = server.client();
    http.put_ok(AGENT, json!({ "Name": "web", "Checks": ttl_checks(MOST_CHECKS) }).to_string())?;
    http.put_ok(AGENT, json!({ "Name": "web", "Tags": tags() }).to_string())?;

    let check = json!({ "Name": "one more", "ServiceID": "web", "TTL": "1h" });
    http.put("/v1/agent/check/register", check.to_string())?.expect_status(413)?;

    http.put_ok("/v1/agent/service/maintenance/web?enable=true", "")?;
    Ok(())
}

#[test]
fn a_file_with_such_a_product_is_refused() -> Result<()> {
    let lone = |n| json!({ "id": format!("c{n}"), "service_id": "web", "ttl": "1h" });
    let lone_checks: Value = (0..=MOST_CHECKS).map(lone).collect();

    for definitions in [
        json!({ "service": { "name": "web", "tags": tags(), "checks": ttl_checks(MOST_CHECKS + 1) } }),
        json!({ "service": { "name": "web", "tags": tags() }, "checks": lone_checks }),
    ] {
        let (status, output) = Launch::dev().config(&definitions).run()?;
        ensure!(!status.success() && output.contains("use fewer checks"), "{output:.2000}");
    }
    Ok(())
}

#[test]
#[ignore = "full tier: other programs"]
fn transactions_that_return_whole_trees_end_neither_a_server_nor_its_restart() -> Result<()> {
    require(&["prlimit"]);
    let launch = capped(Launch::durable()).hcl(&format!(
        r#"acl {{ enabled = true initial_token "narrow" {{ secret = "{NARROW}" rules = "key_prefix \"tree/\" {{ policy = \"deny\" }}" }} }}"#
    ));
    let server = launch.start()?;
    eventually("the token", || {
        server.client().get_json(&format!("/v1/acl/token/self?token={NARROW}"))
    })?;
    server.client().put_ok("/v1/kv/tree/large", "x".repeat(500_000))?;

    // Each result has 60 MB. The token may not read it, which spares the test the time for rendering it.
    let mut operations = vec![json!({ "KV": { "Verb": "get-tree", "Key": "tree/" } }); 120];
    operations.push(json!({ "KV": { "Verb": "set", "Key": "mine" } }));
    let body = Value::from(operations).to_string();
    let send = || {
        server.client().send_with("PUT", "/v1/txn", &[("X-Consul-Token", NARROW)], body.as_bytes())
    };

    std::thread::scope(|scope| {
        for request in Vec::from_iter((0..24).map(|_| scope.spawn(send))) {
            let response = request.join().expect("a client does not panic")?;
            ensure!([200, 429, 503].contains(&response.status), "{}", response.text());
        }
        Ok(())
    })?;

    // A restart applies all of these in one batch.
    for _ in 0..18 {
        send()?.expect_status(200)?;
    }
    server.kill()?;
    launch.start()?.client().get("/v1/kv/mine")?.expect_status(200).map(drop)
}
