//! The block `mesos_dns`: the names of a recorded cluster over HTTP, and a converted configuration of Mesos-DNS.

use std::collections::BTreeSet;
use std::net::SocketAddr;

use anyhow::{Result, ensure};
use blackbox::commands::Cli;
use blackbox::expect::equals;
use blackbox::server::Launch;
use blackbox::tools::{curl, require};
use blackbox::wait::{SOON, until};
use fakes::{Mesos, fixtures};
use serde_json::{Value, json};

/// A configuration with a source for this master, and the HTTP API on a free port.
fn config(master: &Mesos, mut block: Value) -> Value {
    block["http_port"] = json!(0);
    json!({ "source": { "mesos": { "main": { "masters": [master.url()] } } }, "mesos_dns": block })
}

fn get(server: SocketAddr, path: &str) -> Result<Value> {
    let (body, status) = curl(server, path, &[])?;
    ensure!(status == 200, "{path}: {status} {body}");
    Ok(serde_json::from_str(&body)?)
}

/// The records of `axfr` as `NAME DATA`, without those of the masters, which are this test's own.
fn listed(zone: &Value) -> BTreeSet<String> {
    let lists = zone["Records"].as_object().into_iter().flatten();
    let names = lists.flat_map(|(_, names)| names.as_object().into_iter().flatten());
    let records = names.flat_map(|(name, data)| {
        data.as_array().into_iter().flatten().map(move |data| (name, data.as_str().unwrap_or("")))
    });
    records
        .filter(|(name, _)| !of_masters(name))
        .map(|(name, data)| format!("{name} {data}"))
        .collect()
}

fn of_masters(name: &str) -> bool {
    ["leader.mesos.", "master", "_leader.", "ns1."].iter().any(|begin| name.starts_with(begin))
}

/// The same of the records that Mesos-DNS makes.
fn expected() -> BTreeSet<String> {
    let golden = fixtures::json("mesos/expected-records.json");
    let records = golden["settings"]["default"]["records"].as_array().into_iter().flatten();
    let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
    let records = records.map(|record| (text(&record["name"]), text(&record["rdata"])));
    let records = records.filter(|(name, _)| !of_masters(name)).map(|(name, data)| {
        match data.split(' ').collect::<Vec<_>>()[..] {
            [_, _, port, target] => format!("{name} {target}:{port}"),
            _ => format!("{name} {data}"),
        }
    });
    records.collect()
}

#[test]
#[ignore = "full tier: other programs"]
fn mesos_dns_clients_find_all_records_of_a_cluster() -> Result<()> {
    require(&["curl", "dig"]);
    let master = Mesos::recorded(3)?;
    let server = Launch::dev().config(&config(&master, json!({ "compat": "all" }))).start()?;
    let api = server.address_of("mesos_dns")?;
    let expected = expected();
    until("all records are there", SOON, || {
        let listed = listed(&get(api, "/v1/axfr")?);
        let wrong: Vec<_> = listed.symmetric_difference(&expected).collect();
        ensure!(wrong.is_empty(), "{wrong:#?}");
        Ok(())
    })?;
    let name = "redis-tutorial.marathon.mesos";
    let host = json!([{ "host": format!("{name}."), "ip": "10.0.1.95" }]);
    ensure!(get(api, &format!("/v1/hosts/{name}"))? == host);
    equals(server.dig(&format!("{name} A"))?.answer, [format!("{name}. 60 IN A 10.0.1.95")])?;
    let tasks = get(api, "/v1/enumerate")?;
    let marathon = tasks["frameworks"].as_array().into_iter().flatten();
    let marathon = marathon.filter(|framework| framework["name"] == "marathon");
    let tasks = marathon.flat_map(|framework| framework["tasks"].as_array().into_iter().flatten());
    let names: BTreeSet<&str> = tasks.filter_map(|task| task["name"].as_str()).collect();
    ensure!(names.contains("redis-tutorial") && names.contains("api.product"), "{names:?}");
    server.stop()
}

#[test]
#[ignore = "full tier: other programs"]
fn a_reload_applies_settings_of_mesos_dns_or_says_that_they_need_a_restart() -> Result<()> {
    require(&["curl"]);
    let master = Mesos::recorded(4)?;
    let launch = Launch::dev().config(&config(&master, json!({})));
    let server = launch.start()?;
    let api = server.address_of("mesos_dns")?;
    ensure!(get(api, "/v1/axfr")?["TTL"] == 60);
    let change = json!({ "ttl": 5, "domain": "other", "enumeration_on": false });
    std::fs::write(launch.dir().join("config.json"), config(&master, change).to_string())?;
    ensure!(curl(server.http, "/v1/agent/reload", &["-X", "PUT"])?.1 == 200);
    let settings = get(api, "/v1/config")?;
    ensure!((&settings["TTL"], &settings["Domain"]) == (&json!(5), &json!("mesos")), "{settings}");
    ensure!(curl(api, "/v1/axfr", &[])?.1 == 404, "enumeration is off");
    let output = server.process.wait_for_output(&["mesos_dns.domain", "needs a restart"])?;
    ensure!(!output.contains("mesos_dns.ttl"), "{output}");
    server.stop()
}

#[test]
fn a_converted_configuration_of_mesos_dns_is_valid() -> Result<()> {
    let directory = tempfile::tempdir()?;
    let file = |name: &str| directory.path().join(name).display().to_string();
    let original =
        json!({ "zk": "zk://127.0.0.1:2181/mesos", "resolvers": ["127.0.0.1"], "ttl": "30" });
    std::fs::write(file("config.json"), original.to_string())?;
    std::fs::write(file("agent.hcl"), "data_dir = \"data\" insecure = true")?;
    let cli = Cli::new();
    let converted = cli.output(&["import", "mesos-dns-config", &file("config.json")])?;
    std::fs::write(file("mesos.hcl"), converted)?;
    let files = [file("agent.hcl"), file("mesos.hcl")];
    cli.prints(&["validate", &files[0], &files[1]], "Configuration is valid!\n")?;
    let wrong = "1:1: expected a value (strings need double quotes), found `data_dir`";
    let wrong = format!("{}:{wrong}\n", files[0]);
    cli.fails(&["import", "mesos-dns-config", &files[0]], 1, &wrong)
}
