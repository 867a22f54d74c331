//! The recorded cluster, read from Mesos and from Marathon: its names, and how events change them.
//!
//! Nothing connects to the recorded addresses.

mod faults;

use std::collections::BTreeMap;
use std::process::Command;

use anyhow::{Context, Result, ensure};
use blackbox::expect::contains;
use blackbox::server::{Launch, Server};
use blackbox::tasks::{by_http, by_srv};
use blackbox::tools::{printed, require};
use blackbox::wait::{SOON, until, until_true};
use fakes::{Marathon, Mesos, fixtures};
use serde_json::{Value, json};

/// Both sources of the recorded cluster, and an agent that has them.
struct Recorded {
    server: Server,
    marathon: Marathon,
    _mesos: Mesos,
}

/// The configuration of the agent. Only events make the sources read again.
fn blocks(marathon: Option<&Marathon>, masters: &[&Mesos]) -> String {
    let mut blocks = "mesos_dns { domain = \"mesos\" http_port = 0 }\n".to_owned();
    if let Some(marathon) = marathon {
        let url = marathon.url();
        blocks += &format!("source \"marathon\" \"main\" {{ urls = [{url:?}] resync = \"1h\" }}\n");
    }
    if !masters.is_empty() {
        let urls: Vec<String> = masters.iter().map(|master| master.url()).collect();
        blocks += &format!("source \"mesos\" \"main\" {{ masters = {urls:?} resync = \"1h\" }}\n");
    }
    blocks
}

impl Recorded {
    fn start(seed: u64) -> Result<Recorded> {
        Recorded::edited(seed, |_, _| {})
    }

    /// The same with another cluster than the recorded one.
    fn edited(seed: u64, edit: impl FnOnce(&Marathon, &Mesos)) -> Result<Recorded> {
        let marathon = Marathon::recorded(seed)?;
        let mesos = Mesos::recorded(seed + 1)?;
        edit(&marathon, &mesos);
        let blocks = blocks(Some(&marathon), &[&mesos]);
        let server = Launch::dev().hcl(&blocks).start()?;
        let recorded = Recorded { server, marathon, _mesos: mesos };
        recorded.becomes("redis", &["192.168.59.3:31379"])?;
        recorded.becomes("broker-0", &["192.168.59.2:9092"])?;
        // Mesos lists these tasks too.
        until("the tasks of Marathon", SOON, || {
            let report = recorded.report("marathon")?;
            ensure!(report["InCatalog"].as_u64().is_some_and(|rows| rows > 0), "{report}");
            Ok(())
        })?;
        Ok(recorded)
    }

    /// Waits until a service has exactly these passing endpoints.
    fn becomes(&self, service: &str, expected: &[&str]) -> Result<()> {
        becomes(&self.server, service, expected)
    }

    /// What the agent reports of a source.
    fn report(&self, kind: &str) -> Result<Value> {
        report(&self.server, kind)
    }
}

fn becomes(server: &Server, service: &str, expected: &[&str]) -> Result<()> {
    until(&format!("{service} at {expected:?}"), SOON, || {
        let found: Vec<String> =
            by_http(server, service)?.iter().map(|at| at.to_string()).collect();
        ensure!(found == expected, "{found:?}");
        Ok(())
    })
}

fn report(server: &Server, kind: &str) -> Result<Value> {
    let all = server.client().get_json("/v1/rutter/sources")?;
    let mut all = all.as_array().into_iter().flatten();
    all.find(|one| one["Kind"] == kind).cloned().with_context(|| format!("no source {kind}"))
}

/// Waits until a source reports a diagnostic with all these words.
fn wait_for_diagnostic(server: &Server, kind: &str, words: &[&str]) -> Result<Value> {
    until(&format!("a diagnostic of {words:?}"), SOON, || {
        let report = report(server, kind)?;
        let diagnostics = report["Complaints"].as_array().into_iter().flatten();
        let mut texts = diagnostics.map(|one| one.to_string());
        ensure!(texts.any(|text| words.iter().all(|word| text.contains(word))), "{report}");
        Ok(report.clone())
    })
}

/// The whole output of `dig`.
fn dig(server: &Server, words: &str) -> Result<String> {
    let ip = format!("@{}", server.dns.ip());
    let port = server.dns.port().to_string();
    let mut command = Command::new("dig");
    command.args([&ip, "-p", &port, "+tries=1", "+time=5"]).args(words.split(' '));
    printed(command)
}

#[test]
#[ignore = "full tier: other programs"]
fn answers_match_those_of_dcos_in_flags_counts_ttl_and_size() -> Result<()> {
    require(&["dig"]);
    // The resolver of DC/OS offers recursion, and so does an agent that has a recursor.
    let foreign = Launch::dev().args(&["-domain", "example"]).start()?;
    let marathon = Marathon::recorded(1)?;
    let mesos = Mesos::recorded(2)?;
    let blocks =
        blocks(Some(&marathon), &[&mesos]) + &format!("recursors = [\"{}\"]\n", foreign.dns);
    let server = Launch::dev().hcl(&blocks).start()?;
    becomes(&server, "redis-tutorial", &["10.0.1.95:24936"])?;
    until("the names of both sources", SOON, || {
        contains(&dig(&server, "redis-tutorial.marathon.mesos")?, &["status: NOERROR"])
    })?;
    for (question, counts, records, size) in [
        (
            "redis-tutorial.marathon.mesos",
            "QUERY: 1, ANSWER: 1, AUTHORITY: 0, ADDITIONAL: 0",
            &["redis-tutorial.marathon.mesos. 60 IN A 10.0.1.95"][..],
            63,
        ),
        (
            "srv _redis-tutorial._tcp.marathon.mesos",
            "QUERY: 1, ANSWER: 1, AUTHORITY: 0, ADDITIONAL: 1",
            &[
                "_redis-tutorial._tcp.marathon.mesos. 60 IN SRV 0 1 24936 redis-tutorial-xyipd-s1.marathon.mesos.",
                "redis-tutorial-xyipd-s1.marathon.mesos. 60 IN A 10.0.1.95",
            ],
            127,
        ),
    ] {
        let text = dig(&server, &format!("+noedns {question}"))?;
        ensure!(text.contains(&format!(";; flags: qr aa rd ra; {counts}\n")), "{text}");
        ensure!(text.contains("status: NOERROR"), "{text}");
        ensure!(text.contains(&format!("MSG SIZE  rcvd: {size}\n")), "{text}");
        let shown = text.lines().filter(|line| !line.starts_with(';') && !line.is_empty());
        let shown: Vec<String> =
            shown.map(|line| line.split_whitespace().collect::<Vec<_>>().join(" ")).collect();
        ensure!(shown == records, "{text}");
    }
    Ok(())
}

/// The records that the recorded cluster has with our defaults, without those of its masters, which are this test's.
fn recorded_names() -> Vec<(String, String, Vec<String>)> {
    let golden = fixtures::json("mesos/expected-records-ours.json");
    let mut names = BTreeMap::<(String, String), Vec<String>>::new();
    for record in golden["settings"]["default"]["records"].as_array().into_iter().flatten() {
        let text = |field: &str| record[field].as_str().unwrap_or_default().to_owned();
        names.entry((text("name"), text("type"))).or_default().push(text("rdata"));
    }
    let of_masters = ["leader.", "master", "_leader.", "ns1."];
    let names = names
        .into_iter()
        .filter(|((name, _), _)| !of_masters.iter().any(|begin| name.starts_with(begin)));
    names
        .map(|((name, kind), mut data)| {
            data.sort();
            (name, kind, data)
        })
        .collect()
}

#[test]
#[ignore = "full tier: other programs"]
fn every_task_has_the_names_that_its_framework_and_agent_give() -> Result<()> {
    require(&["dig"]);
    let recorded = Recorded::start(3)?;
    for (name, kind, expected) in recorded_names() {
        until(&format!("{kind} of {name}"), SOON, || {
            let dug = recorded.server.dig(&format!("{name} {kind}"))?;
            let data = dug.answer.iter().filter_map(|record| record.splitn(5, ' ').nth(4));
            let mut data: Vec<&str> = data.collect();
            data.sort_unstable();
            ensure!(data == expected, "{data:?} instead of {expected:?}");
            Ok(())
        })?;
    }
    Ok(())
}

#[test]
#[ignore = "full tier: other programs"]
fn recorded_events_lead_to_the_recorded_names_wherever_they_are_cut() -> Result<()> {
    require(&["dig"]);
    let golden = fixtures::json("mesos/expected-vips.json");
    let mut names = BTreeMap::<String, Vec<&str>>::new();
    let records = golden["after_stream"]["directory_records"].as_array().into_iter().flatten();
    for record in records.filter(|record| record["type"] == "A") {
        let name = record["name"].as_str();
        let address = record["rdata"].as_str();
        // In this zone, a task has the address at which its ports are reached, as in ours.
        let task = name.and_then(|name| name.strip_suffix("autoip.dcos.thisdcos.directory."));
        if let (Some(task), Some(address)) = (task, address) {
            names.entry(format!("{task}mesos")).or_default().push(address);
        }
    }
    ensure!(names.len() > 3, "{names:?}");
    for seed in 20..23 {
        let mesos = Mesos::recorded(seed)?;
        let server = Launch::dev().hcl(&blocks(None, &[&mesos])).start()?;
        becomes(&server, "broker-0", &["192.168.59.2:9092"])?;

        // The first read can end before the subscription, and events without a subscriber are lost.
        until_true("the event stream", SOON, || mesos.events().subscribers() > 0)?;
        mesos.play(1..19);
        // Its framework is removed last.
        becomes(&server, "broker-0", &[])?;
        for (name, expected) in &mut names {
            expected.sort_unstable();
            // The end of a service's last task waits a moment for its successor.
            until("the recorded name", SOON, || {
                let dug = server.dig(name)?;
                ensure!(
                    dug.data() == *expected,
                    "seed {seed}: {name} is {dug:?}, not {expected:?}"
                );
                Ok(())
            })?;
        }
        let gone = server.dig("redis-tutorial.marathon.mesos")?;
        ensure!(gone.status == "NXDOMAIN", "seed {seed}: {gone:?}");
    }
    Ok(())
}

#[test]
#[ignore = "full tier: other programs"]
fn foreign_names_go_to_the_resolver_of_their_zone_or_else_to_the_recursors() -> Result<()> {
    require(&["dig"]);
    let [one, other] =
        ["one.example", "example"].map(|domain| Launch::dev().args(&["-domain", domain]).start());
    let one = one?;
    let other = other?;
    let mesos = Mesos::recorded(3)?;
    let blocks = blocks(None, &[&mesos]);
    let blocks = blocks.replace(
        "http_port = 0",
        &format!("http_port = 0 zone_resolvers = {{ \"one.example\" = [\"{}\"] }}", one.dns),
    ) + &format!("recursors = [\"{}\"]\n", other.dns);
    let server = Launch::dev().hcl(&blocks).start()?;
    becomes(&server, "redis-tutorial", &["10.0.1.95:24936"])?;
    for domain in ["one.example", "example"] {
        let dug = server.dig(&format!("consul.service.{domain}"))?;
        ensure!(dug.status == "NOERROR" && dug.data() == ["127.0.0.1"], "{domain}: {dug:?}");
    }
    ensure!(server.dig("redis-tutorial.marathon.mesos")?.data() == ["10.0.1.95"], "its own zone");
    Ok(())
}

#[test]
#[ignore = "full tier: other programs"]
fn tasks_of_each_framework_have_an_address_and_a_port() -> Result<()> {
    require(&["dig"]);
    let recorded = Recorded::start(5)?;
    let server = &recorded.server;
    let kafka = "devkafka-prod.eu-1.mesos";
    // The zone follows the catalog.
    until("the names of both frameworks", SOON, || {
        ensure!(server.dig(&format!("broker-0.{kafka}"))?.data() == ["10.10.0.21"], "broker-0");
        let dug = server.dig(&format!("_broker-0._tcp.{kafka} SRV"))?;
        let found: Vec<String> = by_srv(&dug)?.iter().map(|at| at.to_string()).collect();
        ensure!(found == ["192.168.59.2:9092", "192.168.59.2:9093"], "{dug:?}");
        let dug = server.dig("_redis._tcp.marathon.mesos SRV")?;
        let found: Vec<String> = by_srv(&dug)?.iter().map(|at| at.to_string()).collect();
        ensure!(found == ["192.168.59.3:31379"], "{dug:?}");
        Ok(())
    })
}

#[test]
fn a_task_that_both_list_is_one_instance_and_others_come_from_mesos_alone() -> Result<()> {
    let recorded = Recorded::start(8)?;
    let ids = |service: &str| -> Result<Vec<String>> {
        let rows = recorded.server.client().get_json(&format!("/v1/health/service/{service}"))?;
        let id = |row: &Value| row["Service"]["ID"].as_str().unwrap_or_default().to_owned();
        Ok(rows.as_array().into_iter().flatten().map(id).collect())
    };
    let broker = ids("broker-0")?;
    ensure!(broker == ["mesos:broker-0__3c1f7e0a-6b7c-4a3e-9a53-0d6cf0c2b1aa"], "{broker:?}");
    until("redis has one instance", SOON, || {
        let redis = ids("redis")?;
        let expected = "marathon:redis.instance-31234567-9770-11e9-a1b2-70b3d5800001._app.1";
        ensure!(redis == [expected], "{redis:?}");
        Ok(())
    })
}

#[test]
fn service_ports_that_two_apps_claim_are_reported_with_the_later_one() -> Result<()> {
    let recorded = Recorded::edited(50, |marathon, _| {
        marathon.edit(|apps| {
            let redis = apps.iter_mut().find(|app| app["id"] == "/redis").expect("it is recorded");
            // The port of nginx2, which is older.
            redis["container"]["portMappings"][0]["servicePort"] = json!(10000);
            redis["tasks"][0]["servicePorts"] = json!([10000]);
        });
    })?;
    wait_for_diagnostic(&recorded.server, "marathon", &["/redis", "10000"])?;
    recorded.becomes("nginx2", &["192.168.59.2:31270"])
}

#[test]
#[ignore = "full tier: other programs"]
fn frameworks_of_one_name_share_it_and_the_active_one_has_the_address() -> Result<()> {
    require(&["dig"]);
    let recorded = Recorded::edited(70, |_, mesos| {
        mesos.edit(|state| {
            let mut old = state["frameworks"][0].clone();
            let task = old["tasks"].as_array().and_then(|tasks| tasks.first()).cloned();
            let mut task = task.expect("the framework has tasks");
            let id = json!("d34d0b5b-c3b1-4020-9bb2-bb8582252bf3-0005");
            task["id"] = json!("old.1");
            task["name"] = json!("old");
            task["framework_id"] = id.clone();
            task["discovery"]["name"] = json!("old");
            old["id"] = id;
            old["active"] = json!(false);
            old["tasks"] = json!([task]);
            old["pid"] = json!("scheduler-0@192.168.59.99:1");
            old["hostname"] = json!("192.168.59.99");
            old["unreachable_tasks"] = json!([]);
            old["completed_tasks"] = json!([]);
            state["frameworks"].as_array_mut().expect("a list").push(old);
        });
    })?;
    until("both frameworks' names", SOON, || {
        recorded.server.dig("old.marathon.mesos")?.has_data(&["192.168.59.3"])?;
        recorded.server.dig("marathon.mesos")?.has_data(&["192.168.59.1"])
    })
}

#[test]
fn events_are_hints_and_the_list_of_apps_is_the_truth() -> Result<()> {
    for seed in 30..33 {
        let marathon = Marathon::recorded(seed)?;
        let launch = Launch::dev().hcl(&blocks(Some(&marathon), &[]));
        let server = launch.start()?;
        let nginx1 = ["192.168.59.2:31575"];
        becomes(&server, "nginx1", &nginx1)?;
        // These events are older than the list, so they must not change what it contains.
        marathon.play(0..42);
        marathon.edit(|apps| apps.retain(|app| app["id"] != "/suspended"));
        let redis = |port: u16| {
            marathon.edit(|apps| {
                let redis = apps.iter_mut().find(|app| app["id"] == "/redis").expect("recorded");
                redis["tasks"][0]["ports"] = json!([port]);
            });
            marathon.send(json!({ "eventType": "scheduler_reregistered_event", "master": "" }));
            becomes(&server, "redis", &[&format!("192.168.59.3:{port}")])
        };
        redis(31381)?;
        becomes(&server, "nginx1", &nginx1)?;
        becomes(&server, "nginx2", &["192.168.59.2:31270"])?;
        becomes(&server, "redis-tutorial", &["10.0.1.95:24936"])?;
    }
    Ok(())
}

#[test]
#[ignore = "full tier: other programs"]
fn names_contain_the_configured_framework_name_of_marathon() -> Result<()> {
    let marathon = Marathon::recorded(37)?;
    marathon.rename("dev/Marathon_2");
    let server = Launch::dev().hcl(&blocks(Some(&marathon), &[])).start()?;
    becomes(&server, "redis", &["192.168.59.3:31379"])?;
    until("its name", SOON, || {
        server.dig("redis-tutorial.devmarathon-2.mesos")?.has_data(&["10.0.1.95"])
    })
}

#[test]
fn after_an_update_of_an_unknown_task_the_state_is_read() -> Result<()> {
    let mesos = Mesos::recorded(38)?;
    let server = Launch::dev().hcl(&blocks(None, &[&mesos])).start()?;
    becomes(&server, "redis", &["192.168.59.3:31379"])?;
    let mut task = Value::Null;
    mesos.edit(|state| {
        let tasks = state["frameworks"][0]["tasks"].as_array_mut().expect("a list");
        task = tasks.iter().find(|task| task["name"] == "nginx2").expect("recorded").clone();
        task["id"] = json!("unheard-of.1");
        task["name"] = json!("unheard-of");
        task["discovery"]["name"] = json!("unheard-of");
        tasks.push(task.clone());
    });
    mesos.send(&fakes::mesos::operator::updated(&task));
    becomes(&server, "unheard-of", &["192.168.59.2:31270"])
}
