//! Copying, following and comparing.

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use blackbox::expect::contains;
use blackbox::server::Launch;
use blackbox::wait::until_true;
use fakes::Consul;
use serde_json::{Value, json};

use super::{Move, api, prints};

#[test]
fn a_consul_is_copied_and_a_second_import_writes_nothing() -> Result<()> {
    let both = Move::new()?;
    let binary = [0, 255, 10, 128];
    let large = vec![7; 512 << 10];
    both.in_consul().put_ok("/v1/kv/odd%2F%2F%C3%A4%20%3F?flags=18446744073709551615", binary)?;
    both.in_consul().put_ok("/v1/kv/large", &large)?;
    both.in_consul().put_ok("/v1/kv/leader", "me")?;
    both.consul.change(|data| {
        data.keys.entry("leader".into()).and_modify(|row| row["Session"] = "a-session".into());
        data.entries.insert(
            ("sameness-group".into(), "g".into()),
            json!({ "Kind": "sameness-group", "Name": "g" }),
        );
    });
    let before = both.last_write()?;
    contains(
        &both.import("-dry-run", 0)?,
        &["Would write", "  instance web1 on a\n", "nothing was written"],
    )?;
    ensure!(both.last_write()? == before);

    let left_out = [
        "instance consul on n1",
        "the value is\n  key leader",
        "sameness-group/g",
        "all are the same",
    ];
    contains(&both.import("", 0)?, &left_out)?;
    let mut rutter = both.in_rutter();
    let recorded = fakes::fixtures::json("consul/http/24-health-reads.json");
    let mut expected = recorded["steps"][5]["response"]["body"].clone();
    let mut imported = rutter.get_json("/v1/health/service/web")?;
    [&mut expected, &mut imported].into_iter().for_each(remove_indexes);
    ensure!(imported == expected, "{imported}\n{expected}");
    ensure!(rutter.get("/v1/kv/odd%2F%2F%C3%A4%20%3F?raw")?.body == binary);
    ensure!(rutter.get("/v1/kv/large?raw")?.body == large);
    both.rutter_has("/v1/kv/odd?recurse", "/0/Flags", json!(u64::MAX))?;
    both.rutter_has("/v1/query/00000001-0000-4000-8000-000000000000", "/0/Name", json!("web"))?;
    both.rutter_has("/v1/config/proxy-defaults/global", "/Config/protocol", json!("http"))?;
    both.rutter_has(
        "/v1/catalog/service/consul",
        "/0/ServicePort",
        json!(both.rutter.server.port()),
    )?;
    ensure!(
        !rutter.get("/v1/config/")?.text().contains("rutter-import"),
        "clients do not see the record"
    );

    let before = both.last_write()?;
    both.import("", 0)?;
    ensure!(both.last_write()? == before);
    Ok(())
}

fn remove_indexes(value: &mut Value) {
    match value {
        Value::Array(items) => items.iter_mut().for_each(remove_indexes),
        Value::Object(fields) => {
            fields.retain(|name, _| !name.ends_with("Index"));
            fields.values_mut().for_each(remove_indexes);
        }
        _ => {}
    }
}

#[test]
fn a_consul_that_only_replays_is_copied_and_followed_without_spinning() -> Result<()> {
    let consul = Consul::replaying(&["05-kv-lists", "23-catalog-reads", "24-health-reads"])?;
    let both = Move { consul, rutter: Launch::dev().start()? };
    contains(
        &both.import("", 0)?,
        &["does not have the endpoint", "  /v1/query\n", "all are the same"],
    )?;
    both.rutter_has("/v1/health/service/web?passing", "/0/Service/ID", json!("web2"))?;
    both.rutter_has("/v1/kv/web/c/d", "/0/Value", json!("d2ViL2MvZA=="))?;
    let before = both.last_write()?;
    let began = Instant::now();
    let _follower = both.follow(&[])?;
    // Six requests are those of the import and of the start. The others are a second apart.
    until_true("three polls", Duration::from_secs(90), || {
        both.consul.server.requests("/v1/kv/") >= 9
    })?;
    ensure!(began.elapsed() >= Duration::from_secs(2));
    ensure!(both.last_write()? == before);
    Ok(())
}

#[test]
fn changes_are_followed_and_only_what_was_brought_is_removed() -> Result<()> {
    let both = Move::new()?;
    let mut consul = both.in_consul();
    let mut rutter = both.in_rutter();
    rutter.put_ok("/v1/kv/a", "a")?;
    let follower = both.follow(&[])?;
    consul.register_in_catalog(api("d", 80, "passing"))?;
    both.rutter_has("/v1/health/service/api?passing", "/0/Checks/0/Interval", json!("10s"))?;
    consul.register_in_catalog(api("d", 81, "critical"))?;
    both.rutter_has("/v1/health/service/api", "/0/Service/Port", json!(81))?;
    ensure!(rutter.get_json("/v1/health/service/api?passing")? == json!([]));
    consul.put_ok("/v1/kv/web/a", "new")?;
    both.rutter_has("/v1/kv/web/a", "/0/Value", json!("bmV3"))?;
    consul.delete("/v1/query/00000001-0000-4000-8000-000000000000")?;
    both.rutter_has("/v1/query/web/execute", "", Value::Null)?;
    consul.delete("/v1/config/proxy-defaults/global")?;
    both.rutter_has("/v1/config/proxy-defaults", "", json!([]))?;

    drop(follower);
    let own = json!({ "Node": "d", "SkipNodeUpdate": true, "Service": { "Service": "own" } });
    rutter.register_in_catalog(&own)?;
    rutter.put_ok("/v1/kv/web/b", "changed here")?;
    for key in ["a", "web/a", "web/b"] {
        consul.delete(&format!("/v1/kv/{key}"))?;
    }
    for node in ["c", "d"] {
        consul.deregister_from_catalog(json!({ "Node": node }))?;
    }
    prints(&both.follow(&[])?, &["other rows of rutter depend on it\n    node d"])?;
    for (path, status) in [("a", 200), ("web/a", 404), ("web/b", 200)] {
        rutter.get(&format!("/v1/kv/{path}"))?.expect_status(status)?;
    }
    ensure!(rutter.get_json("/v1/catalog/node/c")?.is_null());
    let left = rutter.get_json("/v1/catalog/node-services/d")?;
    ensure!(left["Services"][0]["ID"] == "own" && left["Services"][1].is_null(), "{left}");
    Ok(())
}

#[test]
fn a_comparison_names_each_different_answer() -> Result<()> {
    let both = Move::new()?;
    both.import("", 0)?;
    let mut rutter = both.in_rutter();
    let check =
        json!({ "CheckID": "wa", "Name": "web", "ServiceID": "web2", "Status": "critical" });
    rutter.register_in_catalog(json!({ "Node": "a", "SkipNodeUpdate": true, "Check": check }))?;
    rutter.put_ok("/v1/kv/a", "s3cret")?;
    rutter.put_ok("/v1/kv/own", "")?;
    rutter.delete("/v1/config/proxy-defaults/global")?;
    let before = both.last_write()?;
    let expected = [
        "Different: GET /v1/health/state/any\n  check wa on a: Status is \"passing\" in Consul, \"critical\" in rutter\n",
        "Different: GET /v1/health/service/web?passing\n",
        "Different: GET /v1/health/service/web?tag=prod\n",
        "Different: GET /v1/query/x/execute\n",
        "  instance web2 on a: present in Consul, missing in rutter\n",
        "  key a: Value is one value in Consul, another in rutter\n",
        "  config entry proxy-defaults/global: present in Consul, missing in rutter\n",
        "Only in rutter\n  key own\n",
    ];
    contains(&both.import("-compare", 2)?, &expected)?;
    let report = both.report("-compare -only=keys", 2)?;
    ensure!(report["Clean"] == false && report["Differences"][0]["Row"] == "key a", "{report}");
    ensure!(both.last_write()? == before);
    contains(&both.import("", 2)?, &["-overwrite replaces it\n  check wa on a\n  key a\n"])?;
    both.import("-overwrite", 0)?;
    Ok(())
}

#[test]
fn names_are_compared_in_dns() -> Result<()> {
    let source = Launch::dev().args(&["-node", "old"]).start()?;
    let target = Launch::dev().start()?;
    source.client().register_in_catalog(api("d", 80, "passing"))?;
    let url = source.http.to_string();
    let theirs = source.dns.to_string();
    let ours = target.dns.to_string();
    let words = [
        "import",
        "consul",
        "-only=catalog",
        "-consul-dns-addr",
        &theirs,
        "-dns-addr",
        &ours,
        &url,
    ];
    contains(&target.cli().output(&words)?, &["Compared 11 answers: all are the same"])?;
    target.client().register_in_catalog(api("d", 81, "passing"))?;
    let record = "DNS api.service.consul SRV\n  SRV 1 1 80 d.node.dc1.consul.: present in Consul, missing in rutter";
    contains(&target.cli().run(&words)?.out, &[record])
}

#[test]
fn many_rows_go_in_batches_and_a_selection_is_respected() -> Result<()> {
    let both = Move::new()?;
    both.consul.change(|data| {
        let keys = Vec::from_iter((0..2000).map(|nth| json!({ "Key": format!("many/{nth}"), "Value": "eA==" })));
        data.change_keys(&Vec::from_iter(&keys));
        for name in (0..40).map(|nth| format!("s{nth}")) {
            data.register(&json!({ "Node": "a", "SkipNodeUpdate": true, "Service": { "ID": name, "Service": name } }));
        }
    });
    let before = both.last_write()?.as_u64().unwrap_or(0);
    let report = both.report("-only=keys -prefix=many/ -prefix=many/1", 0)?;
    ensure!(
        report["Rows"] == json!({ "keys": { "Written": 2000, "Removed": 0, "Unchanged": 0 } }),
        "{report}"
    );
    ensure!(both.last_write()?.as_u64() < Some(before + 50));
    both.import("-prefix=web/", 0)?;
    both.in_rutter().get("/v1/kv/a")?.expect_status(404)?;
    both.in_rutter().get("/v1/kv/many/7")?.expect_status(200)?;

    let _follower = both.follow(&["-prefix=web/"])?;
    let requests = both.consul.server.requests("/v1/health/service/s7");
    let check = json!({ "Node": "a", "SkipNodeUpdate": true, "Checks": [{ "CheckID": "na", "Status": "warning" }] });
    both.in_consul().register_in_catalog(&check)?;
    both.rutter_has("/v1/health/node/a", "/0/Status", json!("warning"))?;
    ensure!(
        both.consul.server.requests("/v1/health/service/s7") == requests,
        "a check's change reads no service"
    );
    let moved = json!({ "Node": "a", "SkipNodeUpdate": true, "Service": { "ID": "s7", "Service": "s7", "Port": 7 } });
    both.in_consul().register_in_catalog(&moved)?;
    both.rutter_has("/v1/catalog/service/s7", "/0/ServicePort", json!(7))
}
