//! Which services tasks belong to, and the part of load balancers.

use blackbox::aws::{CloudMap, records, with_cloud_map};
use fakes::ecs::CallFault;

use super::*;

fn set_service_registry(ecs: &Ecs, id: &str) {
    let arn = format!("arn:aws:servicediscovery:us-east-1:123456789012:service/{id}");
    ecs.account().services.entry("web".into()).or_default()["serviceRegistries"] =
        json!([{ "registryArn": arn }]);
}

fn balance(ecs: &Ecs) {
    let group =
        "arn:aws:elasticloadbalancing:us-east-1:123456789012:targetgroup/web/73e2d6bc24d8a067";
    let balancer =
        json!([{ "targetGroupArn": group, "containerName": "app", "containerPort": 80 }]);
    ecs.account().services.entry("web".into()).or_default()["loadBalancers"] = balancer;
}

#[test]
#[ignore = "full tier: the AWS SDK"]
fn instances_move_when_the_registry_of_their_service_changes() -> Result<()> {
    // So many that the loss guard would hold them if they counted as lost.
    let ecs = web(12)?;
    let records =
        json!({ "DnsRecords": [{ "Type": "A", "TTL": 77 }], "RoutingPolicy": "MULTIVALUE" });
    let twin = json!({ "Name": "twin", "NamespaceId": "ns-real", "DnsConfig": records });
    ecs.account().cloud_map.insert("srv-real".into(), twin);
    ecs.account()
        .cloud_map
        .insert("ns-real".into(), json!({ "Name": "aws.test", "Type": "DNS_PRIVATE" }));
    set_service_registry(&ecs, "srv-table");
    let keys = r#"map = ["registry"] read_cloud_map = true registries { "srv-table" = ["shop.test/old"] }"#;
    let server = start(&ecs, keys)?;
    let are_all_in = |name: &str, ttl: &str| {
        wait(name, || {
            let dug = server.dig(name)?;
            let report = report(&server)?;
            ensure!(dug.answer.len() == 8 && dug.answer[0].contains(ttl), "{dug:?} {report}");
            ensure!(report["Held"] == 0, "{report}");
            Ok(())
        })
    };
    are_all_in("old.shop.test", " 10 IN A ")?;
    let old = server.client().get_json("/v1/catalog/service/old")?[0]["Node"].take();
    let is_moved_from = |name: &str| {
        wait(name, || {
            ensure!(!server.process.output().contains("mass loss"), "instances were held");
            ensure!(answers(&server, name)?.is_empty(), "it has instances");
            Ok(())
        })
    };

    set_service_registry(&ecs, "srv-real");
    are_all_in("twin.aws.test", " 77 IN A ")?;
    is_moved_from("old.shop.test")?;

    set_service_registry(&ecs, old.as_str().unwrap_or_default());
    are_all_in("old.shop.test", " 10 IN A ")?;
    is_moved_from("twin.aws.test")?;

    set_service_registry(&ecs, "srv-nowhere");
    wait_for_diagnostic(&server, &["registry is unknown", "srv-nowhere"])?;
    is_moved_from("old.shop.test")
}

#[test]
#[ignore = "full tier: the AWS SDK"]
fn a_task_that_its_load_balancer_does_not_use_is_not_served() -> Result<()> {
    let ecs = web(3)?;
    balance(&ecs);
    let target = |address: &str, port, state| (address.to_owned(), port, state);
    ecs.account().targets = vec![
        target("10.0.0.1", 80, "healthy"),
        target("10.0.0.2", 80, "unhealthy"),
        target("10.0.0.3", 81, "unhealthy"),
    ];
    let server = start(&ecs, "target_health = true")?;
    web_has(&server, &[1, 3])?;

    ecs.account().faults.insert("DescribeTargetHealth", CallFault::Truncated);
    wait_for_diagnostic(&server, &["response of AWS is incomplete", "DescribeTargetHealth"])?;
    ensure!(
        answers(&server, "web.prod.local A")? == ["10.0.0.1", "10.0.0.3"],
        "the last result stays"
    );

    ecs.account().faults.clear();
    ecs.account().targets =
        vec![target("10.0.0.1", 80, "draining"), target("10.0.0.2", 80, "healthy")];
    web_has(&server, &[2, 3])
}

#[test]
#[ignore = "full tier: the AWS SDK"]
fn the_load_balancer_is_served_instead_of_the_tasks_behind_it() -> Result<()> {
    let ecs = web(2)?;
    balance(&ecs);
    ecs.account().service("plain", "awsvpc");
    ecs.account().task("plain", "p1", "10.0.1.1");
    let server = start(&ecs, r#"via_load_balancer = ["alias:localhost:443"]"#)?;
    resolves(&server, "web.prod.local A", &["127.0.0.1"])?;
    ensure!(
        answers(&server, "web.prod.local SRV")?
            .contains(&"1 1 443 lb-127-0-0-1.web.prod.local.".to_owned())
    );
    resolves(&server, "plain.prod.local A", &["10.0.1.1"])?;
    ecs.account().tasks.retain(|id, _| id == "p1");
    resolves(&server, "web.prod.local A", &[])
}

#[test]
#[ignore = "full tier: the AWS SDK"]
fn tags_families_and_service_connect_name_services() -> Result<()> {
    let ecs = web(3)?;
    {
        let mut account = ecs.account();
        let tag =
            |key: &str, value: &str| json!({ "key": format!("discovery.{key}"), "value": value });
        account.tasks.entry("t2".into()).or_default()["tags"] =
            json!([tag("service", "canary"), tag("namespace", "tags.test")]);
        account.change("t3", "group", "family:Nightly");
        let connect = json!({ "enabled": true, "services": [{ "portName": "http", "discoveryName": "front" }] });
        account.services.entry("web".into()).or_default()["deployments"][0]["serviceConnectConfiguration"] =
            connect;
        account.cloud_map.insert("ns-default".into(), json!({ "Name": "mesh", "Type": "HTTP" }));
    }
    let keys =
        r#"map = ["label", "service", "family"] service_connect = true read_cloud_map = true"#;
    let server = start(&ecs, keys)?;
    web_has(&server, &[1])?;
    resolves(&server, "canary.tags.test A", &["10.0.0.2"])?;
    resolves(&server, "nightly.prod.local A", &["10.0.0.3"])?;
    resolves(&server, "front.mesh SRV", &["1 1 80 t1.front.mesh.", "1 1 80 t2.front.mesh."])
}

#[test]
#[ignore = "full tier: the AWS SDK"]
fn a_namesake_from_another_cluster_gets_a_name_with_its_namespace() -> Result<()> {
    let ecs = web(1)?;
    let server = start(&ecs, r#"clusters = ["dev", "prod"]"#)?;
    resolves(&server, "web.service.consul A", &["10.0.0.1"])?;

    let mut account = ecs.account();
    let cluster = json!(fakes::ecs::arn("cluster/dev"));
    let mut namesake = account.services["web"].clone();
    namesake["clusterArn"] = cluster.clone();
    account.services.insert("web in dev".to_owned(), namesake);
    account.task("web", "d1", "10.0.1.1")["clusterArn"] = cluster;
    drop(account);

    resolves(&server, "web.dev.local A", &["10.0.1.1"])?;
    resolves(&server, "web--dev-local.service.consul A", &["10.0.1.1"])?;
    resolves(&server, "web.service.consul A", &["10.0.0.1"])
}

#[test]
#[ignore = "full tier: the AWS SDK"]
fn a_service_is_pruned_with_its_ecs_service_unless_a_client_has_created_it() -> Result<()> {
    let ecs = web(0)?;
    let launch = with_cloud_map(Launch::dev(), r#"consul_name = "{service}-{namespace}""#);
    let server =
        with_source(launch, &ecs.url(), &format!("{QUICK} prune_services = true")).start()?;
    let mut cloud_map = CloudMap::of(&server)?;
    let namespace = cloud_map.namespace("PublicDns", "prod.local")?;
    cloud_map.service(&namespace, "web", records(&["A"]))?;
    for name in ["web", "idle", "deleted"] {
        ecs.account().service(name, "awsvpc");
        ecs.account().task(name, &format!("{name}1"), "10.0.0.1");
    }
    reports(&server, "InCatalog", 3)?;
    ensure!(server.dig("web.prod.local A")?.answer == ["web.prod.local. 60 IN A 10.0.0.1"]);
    ensure!(server.client().get_json("/v1/catalog/service/idle-prod-local")?[0].is_object());

    ecs.account().tasks.clear();
    ecs.account().services.retain(|name, _| name == "idle");
    wait("the pruning", || {
        let services = cloud_map.call("ListServices", json!({}))?["Services"].take();
        let mut names: Vec<_> =
            services.as_array().into_iter().flatten().map(|one| one["Name"].as_str()).collect();
        names.sort();
        ensure!(names == [Some("idle"), Some("web")], "{names:?}");
        Ok(())
    })
}
