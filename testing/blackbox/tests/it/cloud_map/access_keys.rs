//! The keys of `rutter access-key`, on a cluster from `rutter init`.

use std::collections::BTreeMap;
use std::process::Command;

use anyhow::{Context, Result, ensure};
use blackbox::aws::{Clients, CloudMap, records, text};
use blackbox::commands::Cli;
use blackbox::expect::contains;
use blackbox::invited::Founder;
use blackbox::tools::printed;
use serde_json::{Value, json};

/// The variables of a key, by their names.
pub type Variables = BTreeMap<String, String>;

const DENIED: &str = "AccessDeniedException";

pub fn secured_server() -> Result<Founder> {
    Founder::init(&["-hcl=cloud_map { port = -1 }"])
}

pub fn create_key(operator: &Cli, arguments: &[&str]) -> Result<Variables> {
    let created = operator.run(&[&["access-key", "create", "-format=env"], arguments].concat())?;
    ensure!(created.code == 0 && !created.err.contains("Warning"), "{}", created.err);

    let pairs = created.out.lines().filter_map(|line| line.split_once('='));
    Ok(pairs.map(|(name, value)| (name.to_owned(), value.to_owned())).collect())
}

/// A client with the permissions of a key. It sends them as a token, which saves the start of a client that signs.
fn client_with(founder: &Founder, key: &Variables) -> CloudMap {
    CloudMap::with_token(founder.server.http, &key["AWS_SECRET_ACCESS_KEY"])
}

fn names(list: &Value) -> Vec<&str> {
    list.as_array().into_iter().flatten().filter_map(|it| it["Name"].as_str()).collect()
}

#[test]
fn a_key_does_everything_in_its_namespaces_and_nothing_elsewhere() -> Result<()> {
    let founder = secured_server()?;
    let address = json!({ "AWS_INSTANCE_IPV4": "10.0.0.1" });

    let mut operator = CloudMap::with_token(founder.server.http, &founder.token);
    let other = operator.namespace("PrivateDns", "other")?;
    let foreign = operator.service(&other, "web", records(&["A"]))?;
    operator.register(&foreign, "foreign", address.clone())?;

    let mut key = client_with(&founder, &create_key(&founder.operator, &["Shop."])?);
    let shop = key.namespace("PrivateDns", "shop")?;
    let own = key.service(&shop, "web", records(&["A"]))?;
    key.register(&own, "own", address.clone())?;
    ensure!(key.discover("shop", "web", json!({}))? == ["own"]);

    // The usual name would have added the key's instance to the other namespace's service.
    for (name, expected) in [("web", "foreign"), ("web--shop", "own")] {
        let rows = founder.client().get_json(&format!("/v1/catalog/service/{name}"))?;
        ensure!(rows[0]["ServiceID"] == expected && rows[1].is_null(), "{rows}");
    }

    ensure!(names(&key.call("ListNamespaces", json!({}))?["Namespaces"]) == ["shop"]);
    ensure!(names(&key.call("ListServices", json!({}))?["Services"]) == ["web"]);
    let operations = key.call("ListOperations", json!({}))?;
    ensure!(operations["Operations"].as_array().map(Vec::len) == Some(2), "{operations}");

    let instance = json!({ "ServiceId": foreign, "InstanceId": "foreign", "Attributes": address });
    for (operation, input, code) in [
        ("CreateHttpNamespace", json!({ "Name": "shop.other" }), DENIED),
        ("DiscoverInstances", json!({ "NamespaceName": "other", "ServiceName": "web" }), DENIED),
        ("GetNamespace", json!({ "Id": other }), "NamespaceNotFound"),
        ("DeleteNamespace", json!({ "Id": other }), "NamespaceNotFound"),
        ("CreateService", json!({ "NamespaceId": other, "Name": "db" }), "NamespaceNotFound"),
        ("ListInstances", json!({ "ServiceId": foreign }), "ServiceNotFound"),
        ("RegisterInstance", instance.clone(), "ServiceNotFound"),
        ("DeregisterInstance", instance, "ServiceNotFound"),
    ] {
        key.fails(operation, input, code)?;
    }

    key.operation("DeregisterInstance", json!({ "ServiceId": own, "InstanceId": "own" }))?;
    key.call("DeleteService", json!({ "Id": own }))?;
    key.operation("DeleteNamespace", json!({ "Id": shop }))?;

    let mut reader =
        client_with(&founder, &create_key(&founder.operator, &["-read-only", "other"])?);
    ensure!(reader.discover("other", "web", json!({}))? == ["foreign"]);
    let refusal = reader.fails("DeleteService", json!({ "Id": foreign }), DENIED)?;
    contains(&refusal.to_string(), &["rutter access-key create other"])
}

#[test]
fn refusals_and_warnings_name_what_is_missing() -> Result<()> {
    let founder = secured_server()?;
    let refusal = CloudMap::new(founder.server.http).fails("ListNamespaces", json!({}), DENIED)?;
    contains(&refusal.to_string(), &["rutter access-key create", "cloud_map.acl_tokens"])?;

    for name in ["a,b", "*", "arn:aws:servicediscovery", "two words"] {
        let refused = founder.operator.run(&["access-key", "create", name])?;
        ensure!(refused.code != 0 && refused.out.is_empty(), "{name}");
    }
    founder.operator.prints(&["access-key", "list"], "There are no access keys\n")?;

    let without_block = Founder::init(&[])?;
    let created = without_block.operator.run(&["access-key", "create", "shop"])?;
    contains(&created.err, &["does not serve Cloud Map yet", "cloud_map {}"])
}

#[test]
#[ignore = "full tier: other programs"]
fn the_aws_command_signs_with_a_key_until_that_is_deleted() -> Result<()> {
    let founder = secured_server()?;
    let clients = Clients::of(founder.server.http);
    let agent = founder.invite(&[])?.start()?;

    let mut api = CloudMap::with_token(founder.server.http, &founder.token);
    api.namespace("PrivateDns", "other")?;

    let operator = founder.operator.clone().env("CONSUL_HTTP_ADDR", &agent.http.to_string());
    let key = create_key(&operator, &["-region=eu-west-1", "shop"])?;
    let aws = |key: &Variables, words: &str| -> Command {
        let mut command = clients.command(words);
        command.env_remove("AWS_ENDPOINT_URL").envs(key);
        command
    };

    printed(aws(&key, "servicediscovery create-private-dns-namespace --name shop --vpc v"))?;
    let zones: Value = printed(aws(&key, "route53 list-hosted-zones"))?.parse()?;
    ensure!(names(&zones["HostedZones"]) == ["shop."], "{zones}");

    // A further key must see the namespace, so it gets its region.
    let mut further = create_key(&operator, &["shop"])?;
    ensure!(further["AWS_REGION"] == "eu-west-1", "{}", further["AWS_REGION"]);

    further.insert("AWS_SECRET_ACCESS_KEY".to_owned(), key["AWS_SECRET_ACCESS_KEY"].clone());
    let error = printed(aws(&further, "servicediscovery list-namespaces")).err();
    contains(&error.context("a wrong secret works")?.to_string(), &["does not match"])?;

    for _ in 0..2 {
        operator.output(&["access-key", "delete", &key["AWS_ACCESS_KEY_ID"]])?;
    }
    let left: Value = operator.output(&["access-key", "list", "-format=json"])?.parse()?;
    ensure!(text(&left[0]["ID"])? == further["AWS_ACCESS_KEY_ID"] && left[1].is_null(), "{left}");
    ensure!(names(&left[0]["Namespaces"]) == ["shop"], "{left}");

    let error = printed(aws(&key, "servicediscovery list-namespaces")).err();
    contains(&error.context("a deleted key works")?.to_string(), &["was deleted"])
}
