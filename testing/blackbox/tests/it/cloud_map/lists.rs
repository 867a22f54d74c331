//! Pages and filters of lists, and the selection of `DiscoverInstances`.

use anyhow::{Result, ensure};
use blackbox::aws::{CloudMap, text};
use blackbox::expect::has_field;
use serde_json::{Value, json};
use std::collections::BTreeSet;

use super::{both, custom, set_health, start};

/// A member of each item of a list.
fn column(api: &mut CloudMap, operation: &str, input: Value, member: &str) -> Result<Vec<String>> {
    let listed = api.call(operation, input)?;
    let items = listed[&operation["List".len()..]].as_array().into_iter().flatten();
    items.map(|item| text(&item[member])).collect()
}

fn filter(name: &str, condition: &str, values: &[&str]) -> Value {
    json!({ "Filters": [{ "Name": name, "Condition": condition, "Values": values }] })
}

#[test]
fn a_token_stays_valid_while_items_come_and_go() -> Result<()> {
    let (_server, mut api) = start("")?;
    let namespace = api.namespace("Http", "api")?;
    let web = api.service(&namespace, "web", json!({}))?;
    ["e", "d", "c", "b"].into_iter().try_for_each(|id| api.register(&web, id, json!({})))?;
    let first = api.call("ListInstances", json!({ "ServiceId": web, "MaxResults": 2 }))?;
    ensure!(first["Instances"][0]["Id"] == "e" && first["Instances"][1]["Id"] == "d", "{first}");
    for id in ["e", "d"] {
        api.call("DeregisterInstance", json!({ "ServiceId": web, "InstanceId": id }))?;
    }
    api.register(&web, "a", json!({}))?;
    let rest = json!({ "ServiceId": web, "MaxResults": 3, "NextToken": first["NextToken"] });
    ensure!(column(&mut api, "ListInstances", rest.clone(), "Id")? == ["c", "b", "a"]);
    ensure!(api.call("ListInstances", rest)?["NextToken"].is_null(), "the last page has no token");
    api.fails(
        "ListInstances",
        json!({ "ServiceId": web, "NextToken": "x!" }),
        "InvalidInput: NextToken",
    )?;

    let mut paged = Vec::new();
    let mut token = Value::Null;
    for _ in 0..4 {
        let input = json!({ "MaxResults": 2, "NextToken": token });
        paged.extend(column(&mut api, "ListOperations", input.clone(), "Id")?);
        token = api.call("ListOperations", input)?["NextToken"].take();
    }
    ensure!(token.is_null() && paged.len() == 8, "{token} {paged:?}");
    ensure!(paged == column(&mut api, "ListOperations", json!({}), "Id")?);
    let oldest = api.call("GetOperation", json!({ "OperationId": paged[7] }))?;
    has_field(&oldest, "/Operation/Type", "CREATE_NAMESPACE")
}

#[test]
fn filters_select_namespaces_services_and_operations() -> Result<()> {
    let (_server, mut api) = start("")?;
    let http = api.namespace("Http", "shop")?;
    let private = api.namespace("PrivateDns", "shop.local")?;
    api.namespace("PublicDns", "a.example")?;
    let web = api.service(&http, "web", json!({}))?;
    api.service(&private, "db", json!({}))?;
    api.register(&web, "a", json!({}))?;
    let arn = text(&api.call("GetNamespace", json!({ "Id": private }))?["Namespace"]["Arn"])?;
    for (operation, input, expected) in [
        ("ListNamespaces", json!({}), &["shop", "shop.local", "a.example"][..]),
        ("ListNamespaces", filter("TYPE", "BEGINS_WITH", &["DNS"]), &["shop.local", "a.example"]),
        ("ListNamespaces", filter("NAME", "EQ", &["shop"]), &["shop"]),
        ("ListNamespaces", filter("HTTP_NAME", "BEGINS_WITH", &["shop"]), &["shop", "shop.local"]),
        ("ListNamespaces", filter("RESOURCE_OWNER", "EQ", &["OTHER_ACCOUNTS"]), &[]),
        ("ListServices", filter("RESOURCE_OWNER", "EQ", &["SELF"]), &["web", "db"]),
        ("ListServices", filter("NAMESPACE_ID", "EQ", &[&arn]), &["db"]),
    ] {
        let names = column(&mut api, operation, input.clone(), "Name")?;
        ensure!(names == expected, "{operation} {input}: {names:?}");
    }
    for (input, expected) in [
        (filter("NAMESPACE_ID", "EQ", &[&http]), 2),
        (filter("SERVICE_ID", "EQ", &[&web]), 1),
        (filter("STATUS", "IN", &["SUCCEED", "FAIL"]), 4),
        (filter("STATUS", "EQ", &["PENDING"]), 0),
        (filter("TYPE", "EQ", &["CREATE_NAMESPACE"]), 3),
        (filter("UPDATE_DATE", "BETWEEN", &["1", "99999999999"]), 4),
        (filter("UPDATE_DATE", "BETWEEN", &["1", "1522567839414"]), 0),
    ] {
        let found = column(&mut api, "ListOperations", input.clone(), "Id")?;
        ensure!(found.len() == expected, "{input}: {found:?}");
    }
    api.fails("ListNamespaces", filter("NAME", "IN", &["a"]), "must be EQ or BEGINS_WITH")?;
    api.fails("ListServices", filter("NAMESPACE_ID", "EQ", &[]), "needs one value")?;
    api.fails(
        "ListOperations",
        filter("UPDATE_DATE", "BETWEEN", &["2", "1"]),
        "a start and a later end",
    )
    .map(drop)
}

#[test]
fn instances_are_discovered_by_attributes_and_health_in_random_order() -> Result<()> {
    let (_server, mut api) = start("")?;
    let namespace = api.namespace("PrivateDns", "Shop.local")?;
    let web = api.service(&namespace, "web", custom())?;
    for (id, stage, zone) in
        [("a", "prod", "1"), ("b", "prod", "2"), ("c", "prod", "3"), ("d", "test", "1")]
    {
        api.register(&web, id, json!({ "stage": stage, "zone": zone }))?;
    }
    ensure!(api.discover("shop.local", "WEB", json!({}))? == ["a", "b", "c", "d"]);
    ["c", "d"].into_iter().try_for_each(|id| set_health(&mut api, &web, id, "UNHEALTHY"))?;
    let health = |status| json!({ "HealthStatus": status });
    let stage = |is| json!({ "QueryParameters": { "stage": is } });
    let zone = |is| json!({ "OptionalParameters": { "zone": is } });
    for (input, expected) in [
        (json!({}), &["a", "b"][..]),
        (health("ALL"), &["a", "b", "c", "d"]),
        (health("UNHEALTHY"), &["c", "d"]),
        (health("HEALTHY_OR_ELSE_ALL"), &["a", "b"]),
        (stage("test"), &[]),
        (both(stage("test"), health("HEALTHY_OR_ELSE_ALL")), &["d"]),
        (zone("2"), &["b"]),
        (zone("3"), &["a", "b"]),
        (both(stage("prod"), both(zone("1"), health("ALL"))), &["a"]),
    ] {
        let found = api.discover("Shop.local", "web", input.clone())?;
        ensure!(found == expected, "{input}: {found:?}");
    }
    let one = both(health("ALL"), json!({ "MaxResults": 1 }));
    let drawn = (0..200).map(|_| api.discover("Shop.local", "web", one.clone()));
    ensure!(drawn.collect::<Result<BTreeSet<_>>>()?.len() == 4, "each instance is drawn");
    let names = json!({ "NamespaceName": "Shop.local", "ServiceName": "web" });
    ensure!(
        api.call("DiscoverInstancesRevision", names.clone())? == json!({ "InstancesRevision": 4 })
    );
    api.fails(
        "DiscoverInstances",
        both(names.clone(), json!({ "ServiceName": "db" })),
        "ServiceNotFound",
    )?;
    api.fails(
        "DiscoverInstances",
        both(names, json!({ "OwnerAccount": "000000000000" })),
        "NamespaceNotFound",
    )
    .map(drop)
}

#[test]
fn discovery_beyond_its_rate_is_rejected() -> Result<()> {
    let (_server, mut api) = start("discover_rate = 1")?;
    let namespace = api.namespace("Http", "api")?;
    api.service(&namespace, "web", json!({}))?;
    api.discover("api", "web", json!({}))?;
    let rejected = (0..1_000).find_map(|_| api.discover("api", "web", json!({})).err());
    ensure!(format!("{rejected:?}").contains("RequestLimitExceeded"), "{rejected:?}");
    Ok(())
}
