//! Flap damping: an instance that keeps failing is withheld on every way out, and comes back.
//!
//! No test depends on how long something takes: times are an hour, until a reload shortens them.

use anyhow::{Result, ensure};
use blackbox::aws::{CloudMap, records, with_cloud_map};
use blackbox::binary::workspace;
use blackbox::cluster::{eventually, three_on_loopback_with};
use blackbox::edge::{Edge, TOOLS};
use blackbox::expect::{contains, equals, has_length};
use blackbox::findings::Finding;
use blackbox::own_machine::on_own_machine;
use blackbox::server::{Launch, Server};
use blackbox::tools::{installed, printed, require};
use blackbox::traffic::Backend;
use blackbox::web::Web;
use serde_json::{Value, json};
use std::process::Command;

/// The block, with two failures and so long a `stable_time`.
fn block(stable_time: &str) -> Value {
    json!({ "flap_damping": { "failures": 2, "window": "1h", "stable_time": stable_time } })
}

/// Replaces the configuration file of a server, and reloads it.
fn reload(launch: &Launch, server: &Server, config: &Value) -> Result<()> {
    std::fs::write(launch.dir().join("config.json"), config.to_string())?;
    server.client().put_ok("/v1/agent/reload", "").map(drop)
}

/// Registers the instance `web-N` at 10.0.0.N with an agent, with the passing TTL check `service:web-N`.
fn register_with_ttl(at: &Server, number: u8, more: Value) -> Result<()> {
    let mut body = json!({
        "Name": "web", "ID": format!("web-{number}"), "Address": format!("10.0.0.{number}"), "Port": 80,
        "Check": { "TTL": "1h", "Status": "passing" },
    });
    more.as_object().into_iter().flatten().for_each(|(key, value)| body[key] = value.clone());
    at.client().register_service(&body)?;
    has_check(at, &format!("service:web-{number}"), "Status", "").map(drop)
}

/// Waits until the field of a check whose id begins with `id` begins with a text; returns the check.
fn has_check(at: &Server, id: &str, field: &str, start: &str) -> Result<Value> {
    eventually(&format!("{field} of {id} to be {start:?}"), || {
        let checks = at.client().get_json("/v1/health/state/any")?;
        let starts = |text: &Value, start| text.as_str().is_some_and(|it| it.starts_with(start));
        let mut all = checks.as_array().into_iter().flatten();
        let found = all.find(|check| starts(&check["CheckID"], id) && starts(&check[field], start));
        found.cloned().ok_or_else(|| anyhow::anyhow!("{checks}"))
    })
}

/// Lets a check fail and pass so many times; `set` gets its next status.
fn flap_by(
    at: &Server,
    id: &str,
    times: u8,
    mut set: impl FnMut(&str) -> Result<()>,
) -> Result<()> {
    for status in ["critical", "passing"].repeat(times.into()) {
        set(status)?;
        has_check(at, id, "Status", status)?;
    }
    Ok(())
}

/// The same for the TTL check of `web-N`.
fn flap(at: &Server, number: u8, times: u8) -> Result<()> {
    let id = format!("service:web-{number}");
    flap_by(at, &id, times, |status| report(at, &id, status))
}

fn report(at: &Server, check: &str, status: &str) -> Result<()> {
    let body = json!({ "Status": status }).to_string();
    at.client().put_ok(&format!("/v1/agent/check/update/{check}"), body).map(drop)
}

/// Waits until DNS has these addresses 10.0.0.N for a name.
fn resolves(at: &Server, name: &str, numbers: &[u8]) -> Result<()> {
    let expected: Vec<String> = numbers.iter().map(|number| format!("10.0.0.{number}")).collect();
    eventually(&format!("{name} at {expected:?}"), || {
        let dug = at.dig(&format!("+tcp {name} A"))?;
        ensure!(dug.data() == expected, "{dug:?}");
        Ok(())
    })
}

/// Waits until DNS and HTTP serve these instances of `web`.
fn serves(at: &Server, numbers: &[u8]) -> Result<()> {
    resolves(at, "web.service.consul", numbers)?;
    eventually(&format!("{numbers:?} to pass"), || {
        has_length(&at.client().get_json("/v1/health/service/web?passing")?, numbers.len())
    })
}

fn has_metric(at: &Server, line: &str) -> Result<()> {
    eventually(line, || {
        let text = at.client().get("/metrics")?.text();
        let ours: Vec<_> = text.lines().filter(|it| it.starts_with("rutter_flapping")).collect();
        ensure!(ours.contains(&line), "{ours:?}");
        Ok(())
    })
}

#[test]
#[ignore = "full tier: other programs"]
fn a_flapping_instance_is_withheld_explained_and_released() -> Result<()> {
    let launch = Launch::durable().config(&block("1h"));
    let server = launch.start()?;
    (1..=2).try_for_each(|number| register_with_ttl(&server, number, Value::Null))?;
    let query = r#"{"Name":"q","Service":{"Service":"web"}}"#;
    server.client().send("POST", "/v1/query", query.as_bytes())?.expect_status(200)?;
    flap(&server, 1, 3)?;
    has_check(&server, "_flapping:web-1", "Output", "3 failures since ")?;
    serves(&server, &[2])?;
    resolves(&server, "q.query.consul", &[2])?;
    server.process.wait_for_output(&["instance flaps, withheld", "web-1"])?;
    has_metric(&server, "rutter_flapping_withheld 1")?;
    has_metric(&server, "rutter_flapping_suppressions_total 1")?;

    // Neither a restart, with the anti-entropy that follows it, nor a registration releases it.
    report(&server, "service:web-2", "passing")?;
    server.stop()?;
    let server = launch.start()?;
    register_with_ttl(&server, 1, Value::Null)?;
    has_metric(&server, "rutter_flapping_withheld 1")?;
    serves(&server, &[2])?;
    let cli = server.cli();
    eventually("an explanation", || {
        let why = cli.output(&["why", "web"])?;
        let texts = ["it flapped 3 times, withheld until 2", "`rutter flapping -release web-1@n1`"];
        ensure!(texts.iter().all(|text| why.contains(text)), "{why}");
        Ok(())
    })?;
    ensure!(cli.output(&["flapping"])?.contains("web-1"));

    // The last instance that is up is served.
    report(&server, "service:web-2", "critical")?;
    serves(&server, &[1])?;
    has_metric(&server, "rutter_flapping_spared 1")?;
    report(&server, "service:web-2", "passing")?;
    serves(&server, &[2])?;

    let released = "web-1 on n1 is released\nweb-2 on n1 was not withheld by flap damping\n";
    Finding::wait_for(&cli, "flapping", &["withholds 1"])?
        .ends_by("rutter flapping", || cli.prints(&["flapping", "-release", "web@n1"], released))?;
    serves(&server, &[1, 2])?;
    has_metric(&server, "rutter_flapping_withheld 0")?;
    cli.prints(&["flapping"], "No instance is withheld because it flaps\n")?;
    cli.fails(&["flapping", "-release", "web"], 1, "\"web\" has no node; use SERVICE@NODE\n")?;

    flap(&server, 1, 2)?;
    has_check(&server, "_flapping:web-1", "Output", "2 failures since ")?;
    reload(&launch, &server, &block("2s"))?;
    serves(&server, &[1, 2])?;
    server.process.wait_for_output(&["flapping instance released", "stable, or"])?;
    server.stop()
}

#[test]
#[ignore = "full tier: other programs"]
fn without_the_block_only_metadata_switches_it_on() -> Result<()> {
    let server = Launch::dev().start()?;
    register_with_ttl(&server, 1, Value::Null)?;
    register_with_ttl(&server, 2, Value::Null)?;
    register_with_ttl(&server, 3, json!({ "Meta": { "rutter_flap_damping": "on" } }))?;
    flap(&server, 1, 5)?;
    flap(&server, 3, 3)?;
    // The leader reads the entries in order, so it has seen those of the first instance.
    serves(&server, &[1, 2])?;
    has_metric(&server, "rutter_flapping_suppressions_total 1")?;
    register_with_ttl(&server, 3, json!({ "Meta": { "rutter_flap_damping": "off" } }))?;
    serves(&server, &[1, 2, 3])?;
    server.stop()
}

#[test]
#[ignore = "full tier: other programs"]
fn maintenance_and_registrations_are_no_flaps_and_damping_harms_no_lock_or_alias() -> Result<()> {
    let server = Launch::dev().config(&block("1h")).start()?;
    let cli = server.cli();
    let mut http = server.client();
    (1..=4).try_for_each(|number| register_with_ttl(&server, number, Value::Null))?;
    for _ in 0..3 {
        // Without a status, a new check is critical.
        register_with_ttl(&server, 2, json!({ "Check": { "TTL": "1h" } }))?;
        report(&server, "service:web-2", "passing")?;
        cli.output(&["drain", "web-2@n1"])?;
        flap(&server, 2, 1)?;
        cli.output(&["drain", "web-2@n1", "-undo"])?;
        for (enable, served) in [(true, &[][..]), (false, &[1, 2, 3, 4])] {
            http.put_ok(&format!("/v1/agent/maintenance?enable={enable}"), "")?;
            serves(&server, served)?;
        }
    }
    let session = http.put_ok("/v1/session/create", "")?.json()?["ID"].take();
    flap(&server, 1, 2)?;
    serves(&server, &[2, 3, 4])?;
    has_metric(&server, "rutter_flapping_suppressions_total 1")?;
    ensure!(http.get_json("/v1/session/list")?[0]["ID"] == session);
    let session = r#"{"ServiceChecks":[{"ID":"service:web-1"}]}"#;
    http.put_ok("/v1/session/create", session)?;
    let alias = r#"{"Name":"proxy","Check":{"AliasNode":"n1","AliasService":"web-1"}}"#;
    http.register_service(alias)?;
    has_check(&server, "service:proxy", "Status", "passing")?;
    server.stop()
}

#[test]
#[ignore = "full tier: other programs"]
fn instances_of_the_catalog_and_of_a_source_are_damped() -> Result<()> {
    let launch = Launch::dev().config(&block("1h"));
    let web = Web::start()?;
    let directory = launch.dir().join("services.d");
    std::fs::create_dir_all(&directory)?;
    let check =
        json!({ "id": "listed", "http": format!("http://{}/", web.addr), "interval": "1s" });
    let listed = json!({ "service": { "name": "web", "address": "10.0.0.4", "check": check } });
    std::fs::write(directory.join("web.json"), listed.to_string())?;
    let source = format!("source \"file\" \"static\" {{ path = {directory:?} interval = \"1s\" }}");
    let server = launch.hcl(&source).start()?;
    (1..=2).try_for_each(|number| register_with_ttl(&server, number, Value::Null))?;
    let written = |status: &str| {
        let check = json!({ "CheckID": "written", "ServiceID": "web", "Status": status });
        let body = json!({
            "Node": "n3", "Address": "10.0.0.3", "Service": { "Service": "web" }, "Check": check,
        });
        server.client().register_in_catalog(&body)
    };
    written("passing")?;
    serves(&server, &[1, 2, 3, 4])?;
    flap_by(&server, "written", 2, written)?;
    flap_by(&server, "listed", 2, |status| {
        web.answer(if status == "passing" { 200 } else { 500 });
        Ok(())
    })?;
    serves(&server, &[1, 2])?;
    std::fs::write(directory.join("db.txt"), "db 10.0.0.4:5432")?;
    resolves(&server, "db.service.consul", &[4])?;
    has_metric(&server, "rutter_flapping_withheld 2")?;
    // The source has compared all its rows, and removed none of the leader's.
    has_metric(&server, "rutter_flapping_suppressions_total 2")?;

    // The request of the explanation releases an instance.
    let why = server.client().get_json("/v1/rutter/why/web@n3")?;
    let cause = &why["Instances"][0]["Verdicts"][0]["Causes"][0];
    ensure!(cause["Name"] == "flapping", "{why}");
    let request = &cause["Requests"][0];
    let path = request["Path"].as_str().unwrap_or_default();
    server.client().put_ok(path, request["Body"].to_string())?;
    serves(&server, &[1, 2, 3])?;
    server.stop()
}

#[test]
#[ignore = "full tier: other programs"]
fn an_instance_of_cloud_map_is_withheld_from_its_api_and_its_names() -> Result<()> {
    let server = with_cloud_map(Launch::dev().config(&block("1h")), "").start()?;
    let mut api = CloudMap::of(&server)?;
    let namespace = api.namespace("PublicDns", "shop.example")?;
    let mut more = records(&["A"]);
    more["HealthCheckCustomConfig"] = json!({});
    let service = api.service(&namespace, "web", more)?;
    for (id, address) in [("a", "10.0.0.1"), ("b", "10.0.0.2")] {
        api.register(&service, id, json!({ "AWS_INSTANCE_IPV4": address }))?;
    }
    resolves(&server, "web.shop.example", &[1, 2])?;
    flap_by(&server, "cloud-map:a", 2, |status| {
        let status = if status == "passing" { "HEALTHY" } else { "UNHEALTHY" };
        let input = json!({ "ServiceId": service, "InstanceId": "a", "Status": status });
        api.call("UpdateInstanceCustomHealthStatus", input).map(drop)
    })?;
    resolves(&server, "web.shop.example", &[2])?;
    ensure!(api.discover("shop.example", "web", json!({}))? == ["b"]);
    server.stop()
}

#[test]
#[ignore = "full tier: other programs"]
fn haproxy_and_templates_leave_it_out() -> Result<()> {
    on_own_machine(TOOLS, || {
        let directory = tempfile::tempdir()?;
        let [source, rendered] = ["web.ctmpl", "web.txt"].map(|name| directory.path().join(name));
        std::fs::write(&source, r#"{{ range service "web" }}{{ .ID }} {{ end }}"#)?;
        let sink = format!(
            "sink \"template\" \"web\" {{ source = {source:?} destination = {rendered:?} }}"
        );
        let edge = Edge::start("", &format!("flap_damping {{ failures = 2 }}\n{sink}"))?;
        let backends = [Backend::start("one")?, Backend::start("two")?];
        for (number, Backend { addr, .. }) in (1..).zip(&backends) {
            let tags = ["HAPROXY_GROUP=external", "HAPROXY_0_PORT=10000"];
            let more = json!({ "Tags": tags, "Address": addr.ip(), "Port": addr.port() });
            register_with_ttl(&edge.agent, number, more)?;
        }
        let uses = |used: &[Backend], text: &str| {
            let mut addresses: Vec<_> = used.iter().map(|one| one.addr.to_string()).collect();
            addresses.sort();
            eventually(text, || {
                let used =
                    (edge.haproxy.servers("web_10000")?, std::fs::read_to_string(&rendered)?);
                ensure!(used.0 == addresses && used.1 == text, "{used:?}");
                Ok(())
            })
        };
        uses(&backends, "web-1 web-2 ")?;
        flap(&edge.agent, 1, 2)?;
        has_check(&edge.agent, "_flapping:web-1", "Status", "critical")?;
        edge.is_current()?;
        uses(&backends[1..], "web-2 ")?;
        edge.agent.cli().output(&["flapping", "-release", "web-1@n1"])?;
        uses(&backends, "web-1 web-2 ")
    })
}

#[test]
#[ignore = "full tier: other programs"]
fn py_consul_sees_two_of_ten_failures() -> Result<()> {
    require(&["python3"]);
    let packages = installed("python");
    let server = Launch::dev().config(&block("1h")).start()?;
    let mut python = Command::new("python3");
    python.arg("-B").arg(workspace().join("testing/clients/python/flapping.py"));
    python.arg(server.http.ip().to_string()).arg(server.http.port().to_string());
    python.env("PYTHONPATH", packages).env_remove("CONSUL_HTTP_TOKEN");
    equals(printed(python)?, "a b\nb\na b\nb\nflapped\n")?;
    server.stop()
}

#[test]
#[ignore = "full tier: other programs"]
fn all_nodes_agree_and_a_new_leader_continues() -> Result<()> {
    let [leader, second, third] = three_on_loopback_with(|launch| launch.config(&block("1h")))?;
    let join = ["-node", "c1", "-retry-join", &second.gossip.to_string()];
    let agent = Launch::client().args(&join).listen()?;
    (1..=4).try_for_each(|number| register_with_ttl(&agent, number, Value::Null))?;
    flap(&agent, 1, 2)?;
    flap(&agent, 2, 1)?;
    has_check(&agent, "_flapping:web-1", "Status", "critical")?;
    [&leader, &second, &third, &agent].iter().try_for_each(|node| serves(node, &[2, 3, 4]))?;
    leader.kill()?;
    // One failure under each leader.
    flap(&agent, 2, 1)?;
    flap(&agent, 1, 1)?;
    has_check(&agent, "_flapping:web-1", "Output", "3 failures since ")?;
    let rest = [&second, &third, &agent];
    rest.iter().try_for_each(|node| serves(node, &[3, 4]))?;
    let cli = agent.cli();
    contains(&cli.output(&["why", "web"])?, &["it flapped 3 times", "it flapped 2 times"])?;
    cli.prints(&["flapping", "-release", "web-1@c1"], "web-1 on c1 is released\n")?;
    rest.iter().try_for_each(|node| serves(node, &[1, 3, 4]))
}
