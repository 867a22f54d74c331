//! The virtual IPs and the directory zones of the recorded cluster. No datapath runs, so nothing connects to it.

use blackbox::json::{items, text};

use super::*;
use blackbox::wait::until_true;
use fakes::{Marathon, Mesos, fixtures};
use serde_json::Value;
use std::collections::BTreeSet;

fn has_vips(server: &Server, golden: &Value) -> Result<()> {
    let row = |vip: &Value, protocol: &Value, addresses: &Value, endpoints: BTreeSet<String>| {
        format!("{vip} {protocol} {addresses} {endpoints:?}")
    };
    let mut expected = BTreeSet::new();
    for vip in items(&golden["vips"]) {
        let endpoint = |it: &Value| {
            let address =
                SocketAddr::new(text(&it["ip"]).parse()?, it["port"].to_string().parse()?);
            Ok(format!("{address} {}", it["weight"]))
        };
        let endpoints = items(&vip["backends"]).map(endpoint).collect::<Result<_>>()?;
        expected.insert(row(&vip["vip"], &vip["protocol"], &vip["addresses"], endpoints));
    }
    let listed = server.client().get_json("/v1/rutter/vips")?;
    let found = items(&listed["VIPs"]).map(|vip| {
        let endpoints =
            items(&vip["Endpoints"]).map(|it| format!("{} {}", text(&it["Address"]), it["Weight"]));
        row(&vip["VIP"], &vip["Protocol"], &vip["Addresses"], endpoints.collect())
    });
    let found: BTreeSet<String> = found.collect();
    ensure!(found == expected, "{found:#?} instead of {expected:#?}");
    Ok(())
}

/// Compares the records of all names that either state of the cluster has.
fn has_records(server: &Server, golden: &Value, state: &str) -> Result<()> {
    let records =
        |state: &str| ["l4lb_records", "directory_records"].map(|zone| &golden[state][zone]);
    let both = ["snapshot", "after_stream"].into_iter().flat_map(records).flat_map(items);
    let names: BTreeSet<&str> = both.map(|it| text(&it["name"])).collect();
    let queries = names.iter().flat_map(|name| [*name, "A", *name, "AAAA"]);
    let at = format!("@{}", server.dns.ip());
    let port = server.dns.port().to_string();
    let mut words = vec!["dig", &at, "-p", &port, "+noall", "+answer"];
    words.extend(queries.collect::<Vec<&str>>());
    let answers = blackbox::tools::run(&words)?;
    let found = answers.lines().map(|line| line.split_whitespace().collect::<Vec<_>>().join(" "));
    let line = |it: &Value| {
        format!("{} 5 IN {} {}", text(&it["name"]), text(&it["type"]), text(&it["rdata"]))
    };
    let found: BTreeSet<String> = found.collect();
    let expected: BTreeSet<String> = records(state).into_iter().flat_map(items).map(line).collect();
    ensure!(found == expected, "{state}: {:#?}", found.symmetric_difference(&expected));
    Ok(())
}

#[test]
#[ignore = "full tier: other programs"]
fn the_golden_vips_and_records_match_before_and_after_the_recorded_events() -> Result<()> {
    on_own_machine(TOOLS, || {
        let golden = fixtures::json("mesos/expected-vips.json");
        let mesos = Mesos::recorded(1)?;
        let source = format!(
            "source \"mesos\" \"main\" {{ masters = [{:?}] resync = \"1h\" }}",
            mesos.url()
        );
        let launch = with_sink(Launch::dev(), r#"datapath = "none" cluster_id = "c1""#);
        let server = launch.hcl(&source).start()?;
        until("the first record", SOON, || has_vips(&server, &golden["snapshot"]))?;
        until("its names", SOON, || has_records(&server, &golden, "snapshot"))?;
        for (name, expected) in [
            ("Redis.Marathon.DCLB.thisdcos.global", "11.202.66.36"),
            ("redis.marathon.l4lb.c1.dcos.directory", "11.202.66.36"),
            ("redis.marathon.agentip.dcos.thisdcos.global", "192.168.59.3"),
            ("redis-tutorial.marathon.mesos.thisdcos.directory", "10.0.1.95"),
            ("thisnode.thisdcos.directory", "127.0.0.1"),
            ("ready.spartan", "127.0.0.1"),
        ] {
            let dug = server.dig(name)?;
            ensure!(dug.data() == [expected], "{name}: {dug:?}");
        }
        let backend = json!([{ "ip": "192.168.59.3", "port": 31379 }]);
        let redis = json!({ "vip": "redis.marathon.l4lb.thisdcos.directory:6379", "protocol": "tcp", "backend": backend });
        ensure!(items(&server.client().get_json("/v1/vips")?).any(|vip| *vip == redis));

        // Events without a subscriber are lost.
        until_true("the event stream", SOON, || mesos.events().subscribers() > 0)?;
        mesos.play(1..19);
        until("the last record", SOON, || has_vips(&server, &golden["after_stream"]))?;
        until("its names", SOON, || has_records(&server, &golden, "after_stream"))
    })
}

#[test]
#[ignore = "full tier: other programs"]
fn a_task_that_marathon_and_mesos_list_is_one_endpoint() -> Result<()> {
    on_own_machine(TOOLS, || {
        let marathon = Marathon::recorded(1)?;
        let mesos = Mesos::recorded(2)?;
        let sources = format!(
            "source \"marathon\" \"main\" {{ urls = [{:?}] }} source \"mesos\" \"main\" {{ masters = [{:?}] }}",
            marathon.url(),
            mesos.url()
        );
        let server = on_path("none").hcl(&sources).start()?;
        until("the endpoint of Marathon", SOON, || {
            server.client().get_json("/v1/rutter/vips/broker.devkafka-prod.eu-1")?;
            let redis = server.client().get_json("/v1/rutter/vips/redis.marathon:6379")?;
            let all: Vec<&Value> = items(&redis[0]["Endpoints"]).collect();
            ensure!(all.len() == 1 && text(&all[0]["ID"]).starts_with("marathon:"), "{redis}");
            ensure!(all[0]["Address"] == "192.168.59.3:31379" && all[0]["Weight"] == 1, "{redis}");
            Ok(())
        })
    })
}
