//! A Consul that fails, loses its data or withholds it, and wrong uses of the command.

use anyhow::{Result, ensure};
use blackbox::cluster::eventually;
use blackbox::commands::Cli;
use blackbox::expect::contains;
use blackbox::server::{Launch, Server};
use fakes::Fault;
use fakes::consul::Data;
use serde_json::{Value, json};

use super::{Move, api, prints};

/// The numbers of keys, instances of `web`, queries and config entries in rutter.
fn sizes(both: &Move) -> Result<Vec<usize>> {
    let size = |path| Ok(both.in_rutter().get_json(path)?.as_array().map_or(0, Vec::len));
    ["/v1/kv/?keys", "/v1/health/service/web", "/v1/query", "/v1/config/"]
        .into_iter()
        .map(size)
        .collect()
}

#[test]
fn the_data_stays_while_consul_fails_or_the_token_has_no_permissions() -> Result<()> {
    let both = Move::new()?;
    both.consul.change(|data| data.token = Some("s3cret".into()));
    contains(&both.import("-force", 1)?, &["403", "ACL not found"])?;
    let follower = both.follow(&["-consul-token=s3cret"])?;
    let before = sizes(&both)?;
    ensure!(!before.contains(&0), "{before:?}");

    both.consul.server.fault("/", Fault::Cut { after: 10 });
    both.consul.change(|_| {});
    prints(&follower, &["keys: Consul does not respond", "rutter keeps the data that was read "])?;
    both.consul.change(|data| data.token = Some("another".into()));
    both.consul.server.heal();
    prints(
        &follower,
        &["catalog: Consul GET /v1/catalog/nodes: status 403 (ACL not found: <hidden>)"],
    )?;
    both.consul.change(|data| {
        data.token = None;
        data.is_filtering = true;
    });
    let incomplete =
        ["catalog: incomplete", "keys: incomplete", "queries: incomplete", "config: incomplete"];
    prints(&follower, &incomplete)?;
    ensure!(sizes(&both)? == before);
    contains(
        &both.import("-switch -allow-removals", 2)?,
        &["may not read everything", "Not switched"],
    )?;
    contains(&both.import("-only=keys -allow-removals", 2)?, &["may not read everything"])?;
    ensure!(sizes(&both)? == before && !follower.output().contains("s3cret"));

    both.consul.change(|data| data.is_filtering = false);
    both.in_consul().delete("/v1/kv/a")?;
    both.rutter_has("/v1/kv/a", "", Value::Null)
}

#[test]
fn a_consul_that_restarts_without_its_data_does_not_empty_rutter() -> Result<()> {
    let both = Move::new()?;
    let follower = both.follow(&[])?;
    let before = sizes(&both)?;
    both.consul.change(|data| {
        let mut old =
            std::mem::replace(data, Data { index: 3, services_index: 3, ..Data::default() });
        data.nodes.extend(old.nodes.remove_entry("n1"));
        data.instances.extend(old.instances.remove_entry(&("n1".into(), "consul".into())));
    });
    prints(
        &follower,
        &["its index fell", "catalog: incomplete", "keys: incomplete", "config: incomplete"],
    )?;
    both.in_consul().put_ok("/v1/kv/later", "x")?;
    both.rutter_has("/v1/kv/later", "/0/Value", json!("eA=="))?;
    both.in_consul().delete("/v1/kv/later")?;
    both.rutter_has("/v1/kv/later", "", Value::Null)?;
    drop(follower);

    both.consul.change(|data| {
        data.index = u64::from(u32::MAX);
        data.services_index = u64::from(u32::MAX);
    });
    contains(&both.import("", 2)?, &["Not removed: ", "-allow-removals"])?;
    ensure!(sizes(&both)? == before);
    both.import("-allow-removals", 0)?;
    both.rutter_has("/v1/catalog/services", "", json!({ "consul": [] }))?;
    both.rutter_has("/v1/kv/?keys", "", json!([]))
}

#[test]
fn a_row_that_rutter_refuses_does_not_stop_the_others() -> Result<()> {
    let both = Move::new()?;
    both.consul.change(|data| {
        data.change_keys(&[&json!({ "Key": "web/huge", "Value": "A".repeat(800_000) })]);
        data.register(&json!({ "Node": "e", "Address": "10.0.0.5", "ID": "no-id", "Service": { "ID": "x", "Service": "x" } }));
    });
    contains(
        &both.import("", 2)?,
        &["Refused: status 413", "  key web/huge\n", "Bad node ID", "its node was refused"],
    )?;
    both.rutter_has("/v1/kv/web/b", "/0/Key", json!("web/b"))?;
    both.rutter_has("/v1/catalog/service/db", "/0/Node", json!("b"))?;
    both.rutter_has("/v1/catalog/node/e", "", Value::Null)
}

#[test]
fn nodes_may_change_their_id_and_their_name() -> Result<()> {
    let both = Move::new()?;
    let register = |name: &str, id: u8| {
        let id = format!("{id:08}-1111-4111-8111-111111111111");
        let alive =
            json!({ "CheckID": "serfHealth", "Name": "Serf Health Status", "Status": "passing" });
        let body = json!({ "Node": name, "ID": id, "Address": "10.0.0.5", "Checks": [alive] });
        both.in_consul().register_in_catalog(&body)?;
        both.import("-only=catalog", 0)?;
        both.rutter_has(&format!("/v1/catalog/node/{name}"), "/Node/ID", id.into())
    };
    register("e", 1)?;
    register("e", 2)?;
    both.in_consul().deregister_from_catalog(r#"{"Node": "e"}"#)?;
    register("f", 2)
}

#[test]
fn other_namespaces_are_named_as_left_out() -> Result<()> {
    let both = Move::new()?;
    both.consul.change(|data| data.namespaces = vec!["default".into(), "team".into()]);
    contains(&both.import("", 0)?, &["other namespaces and partitions\n  namespace team\n"])
}

#[test]
fn a_missing_file_is_not_taken_for_an_address() -> Result<()> {
    let ran = Cli::new().run(&["import", "consul", "./backup-10:30.snap"])?;
    contains(&ran.err, &["cannot read ./backup-10:30.snap"])
}

#[test]
fn wrong_uses_change_nothing() -> Result<()> {
    let both = Move::new()?;
    let url = both.consul.url();
    let before = both.last_write()?;
    contains(&both.import("-switch -back", 1)?, &["-back and -switch exclude each other"])?;
    contains(&both.import("-back", 1)?, &["never imported. Nothing was changed"])?;
    contains(
        &both.import(&format!("-http-addr={url}"), 1)?,
        &["address of rutter, not of Consul"],
    )?;
    both.consul.server.fault("/", Fault::Status(503));
    contains(&both.import("", 1)?, &["status 503", "Nothing was changed"])?;
    ensure!(both.last_write()? == before);
    both.consul.server.heal();
    both.import("-only=queries", 0)?;
    contains(&both.import("-consul-datacenter=dc2", 1)?, &["an import of datacenter dc1"])
}

#[test]
fn the_record_needs_a_management_token() -> Result<()> {
    let acl = json!({ "acl": { "enabled": true, "default_policy": "allow", "tokens": { "initial_management": "root" } } });
    let both = Move { consul: fakes::Consul::live()?, rutter: Launch::dev().config(&acl).start()? };
    both.in_consul().register_in_catalog(api("d", 80, "passing"))?;
    contains(&both.import("", 1)?, &["acl:write", "management token"])?;
    // The token that this query has captured in Consul does not exist here.
    contains(&both.import("-token=root", 2)?, &["GET /v1/query/x/execute", "1 are different"])?;
    let query = r#"{"Name": "q", "Service": {"Service": "api"}}"#;
    for (method, path) in [
        ("GET", "/v1/rutter/import"),
        ("GET", "/v1/rutter/import/managed"),
        ("PUT", "/v1/rutter/import/record"),
        ("DELETE", "/v1/rutter/import/record"),
        ("POST", "/v1/query?import-id=00000009-0000-4000-8000-000000000000"),
    ] {
        both.in_rutter().send(method, path, query.as_bytes())?.expect_status(403)?;
    }
    both.in_rutter()
        .put("/v1/rutter/import/record?token=root&known=old", "{}")?
        .expect_status(409)?;
    let forget = ["import", "consul", "-forget", "-token=root"];
    both.rutter.cli().prints(&forget, "The import is forgotten; its data stays\n")?;
    both.rutter.cli().prints(&forget, "There is no import\n")
}

#[test]
fn protected_keys_reach_an_open_cluster_only_by_force() -> Result<()> {
    let acl = json!({ "acl": { "enabled": true, "default_policy": "deny", "tokens": { "initial_management": "root" } } });
    let source = Launch::dev().config(&acl).start_until_leader()?;
    eventually("the token", || source.client().put_ok("/v1/kv/pin?token=root", "1234"))?;
    let url = format!("http://{}", source.http);

    let without_acls = Launch::dev().start()?;
    let in_transition = Launch::dev().config(&acl).start_until_leader()?;
    let operator = |target: &Server| target.cli().env("CONSUL_HTTP_TOKEN", "root");
    let rules = r#"-rules=key_prefix "" { policy = "read" }"#;
    let in_target = operator(&in_transition);
    eventually("the token", || in_target.output(&["acl", "policy", "create", "-name=all", rules]))?;
    let anonymous = "-id=00000000-0000-0000-0000-000000000002";
    in_target.run(&["acl", "token", "update", anonymous, "-policy-name=all"])?;

    for target in [&without_acls, &in_transition] {
        let import = |flag| {
            let words = ["import", "consul", "-consul-token=root", "-only=keys", flag, &url];
            operator(target).run(&words)
        };

        for flag in ["-overwrite", "-follow", "-switch"] {
            let ran = import(flag)?;
            ensure!(
                ran.code == 1 && ran.err.contains("accept that with -force"),
                "{flag}: {ran:?}"
            );
        }
        contains(&import("-dry-run")?.err, &["Warning: Consul has ACLs"])?;
        target.client().get("/v1/kv/pin")?.expect_status(404)?;

        for flag in ["-force", "-switch"] {
            let ran = import(flag)?;
            ensure!(ran.code == 0, "{flag}: {ran:?}");
        }
        target.client().get("/v1/kv/pin")?.expect_status(200)?;
    }
    Ok(())
}
