//! Both clients read a response with each member that we use, and again with each of these members missing or `null`.
//!
//! Each member must also change the result. Otherwise both clients would agree about a name that is misspelled here.

use std::fmt::Debug;
use std::sync::{Arc, Mutex};

use anyhow::Result;
use model::Text;
use serde_json::{Value, json};

use super::{Court, Readings, convert, reply};

/// The members by which a response is matched with its request. Without them, only our client fails, as it should.
const IDENTITIES: [&str; 3] = ["taskArn", "serviceName", "containerInstanceArn"];

/// Adds the JSON pointer of each member that contains no further objects.
fn collect_leaves(value: &Value, pointer: &str, leaves: &mut Vec<String>) {
    match value {
        Value::Object(members) => {
            for (name, member) in members {
                collect_leaves(member, &format!("{pointer}/{name}"), leaves);
            }
        }
        Value::Array(items) if items.iter().all(Value::is_object) => {
            for (index, item) in items.iter().enumerate() {
                collect_leaves(item, &format!("{pointer}/{index}"), leaves);
            }
        }
        _ => leaves.push(pointer.to_owned()),
    }
}

async fn compare<T: PartialEq + Debug>(
    complete: Value,
    read: impl AsyncFn(&Court) -> Result<Readings<T>>,
) -> Result<()> {
    let response = Arc::new(Mutex::new(complete.clone()));
    let served = Arc::clone(&response);
    let court = Court::open(move |_| reply(200, &served.lock().unwrap())).await?;
    let whole = read(&court).await?.agreed("complete");

    let mut leaves = Vec::new();
    collect_leaves(&complete, "", &mut leaves);

    for leaf in leaves {
        let (parent, name) = leaf.rsplit_once('/').unwrap();
        if IDENTITIES.contains(&name) {
            continue;
        }

        let mut missing = complete.clone();
        missing.pointer_mut(parent).and_then(Value::as_object_mut).unwrap().remove(name);
        *response.lock().unwrap() = missing;
        let without = read(&court).await?.agreed(&format!("without {leaf}"));
        assert_ne!(without, whole, "{leaf} has no effect");

        // The SDK refuses `null` as a value in a map, so it cannot judge that case.
        if parent.ends_with("/dockerLabels") {
            continue;
        }

        let mut null = complete.clone();
        *null.pointer_mut(&leaf).unwrap() = Value::Null;
        *response.lock().unwrap() = null;
        read(&court).await?.agreed(&format!("with {leaf} as null"));
    }
    Ok(())
}

fn arns() -> [Text; 1] {
    ["a".into()]
}

#[tokio::test]
#[ignore = "full tier: the AWS SDK"]
async fn a_task_is_read_as_the_sdk_reads_it() -> Result<()> {
    let container = json!({
        "name": "app", "healthStatus": "UNHEALTHY",
        "networkInterfaces": [{ "privateIpv4Address": "10.0.0.1", "ipv6Address": "fd00::1" }],
        "networkBindings": [{
            "bindIP": "0.0.0.0", "containerPort": 80, "hostPort": 32768, "protocol": "udp",
            "containerPortRange": "1-2", "hostPortRange": "3-4",
        }],
    });
    let task = json!({
        "taskArn": "task/c/a", "clusterArn": "cluster/c", "containerInstanceArn": "host/h",
        "taskDefinitionArn": "task-definition/web:1", "group": "service:web", "startedBy": "ecs-svc/1",
        "lastStatus": "RUNNING", "desiredStatus": "STOPPED", "stopCode": "UserInitiated",
        "healthStatus": "HEALTHY", "connectivity": "CONNECTED", "availabilityZone": "eu-west-1a", "version": 3,
        "attachments": [{ "type": "eni", "details": [{ "name": "privateIPv4Address", "value": "10.0.0.2" }] }],
        "containers": [container],
        "tags": [{ "key": "discovery.name", "value": "web" }],
    });

    compare(json!({ "tasks": [task] }), async |court| {
        let ours = court.ours.describe_tasks("c", &arns()).await;
        let theirs = court.sdk.describe_tasks().tasks("a").send().await?;

        let theirs = Vec::from_iter(theirs.tasks().iter().map(convert::task));
        Ok(Readings { ours: ours.map(|described| described.found), theirs })
    })
    .await
}

#[tokio::test]
#[ignore = "full tier: the AWS SDK"]
async fn a_task_definition_is_read_as_the_sdk_reads_it() -> Result<()> {
    let containers = json!([
        {
            "name": "app", "healthCheck": { "command": ["NONE"] },
            "dockerLabels": { "discovery.name": "web", "HAPROXY_GROUP": "external" },
            "portMappings": [{ "name": "http", "containerPort": 80 }, { "containerPortRange": "8000-8010", "protocol": "udp" }],
        },
        { "name": "sidecar", "essential": false },
    ]);

    for mode in ["awsvpc", "host", "none"] {
        let definition =
            json!({ "family": "web", "networkMode": mode, "containerDefinitions": containers });

        compare(json!({ "taskDefinition": definition }), async |court| {
            let ours = court.ours.describe_definition("a").await;
            let theirs = court.sdk.describe_task_definition().task_definition("a").send().await?;

            Ok(Readings { ours, theirs: convert::definition(theirs.task_definition().unwrap()) })
        })
        .await?;
    }
    Ok(())
}

#[tokio::test]
#[ignore = "full tier: the AWS SDK"]
async fn a_service_is_read_as_the_sdk_reads_it() -> Result<()> {
    let registries = json!([{ "registryArn": "srv-1", "port": 81, "containerName": "app", "containerPort": 80 }]);
    let balancers = json!([{
        "targetGroupArn": "blue", "containerName": "app", "containerPort": 80,
        "advancedConfiguration": { "alternateTargetGroupArn": "green" },
    }]);
    let connect = json!({
        "enabled": true, "namespace": "shop",
        "services": [{ "portName": "http", "discoveryName": "web", "clientAliases": [{ "dnsName": "web.shop" }] }],
    });
    let service = json!({
        "serviceName": "a", "status": "DRAINING", "serviceRegistries": registries, "loadBalancers": balancers,
        "deployments": [{ "id": "ecs-svc/1", "serviceConnectConfiguration": connect }],
        "taskSets": [{ "id": "ecs-svc/2", "externalId": "d-1", "serviceRegistries": registries, "loadBalancers": balancers }],
    });

    compare(json!({ "services": [service] }), async |court| {
        let ours =
            court.ours.describe_services("c", &arns()).await.map(|described| described.found);
        let theirs = court.sdk.describe_services().services("a").send().await?;

        Ok(Readings { ours, theirs: theirs.services().iter().map(convert::service).collect() })
    })
    .await
}

#[tokio::test]
#[ignore = "full tier: the AWS SDK"]
async fn a_container_instance_is_read_as_the_sdk_reads_it() -> Result<()> {
    let host = json!({
        "containerInstanceArn": "container-instance/c/a", "ec2InstanceId": "i-1", "status": "DRAINING",
        "attributes": [{ "name": "ip", "value": "10.0.0.1" }],
    });

    compare(json!({ "containerInstances": [host] }), async |court| {
        let ours =
            court.ours.describe_hosts("c", &arns(), "ip").await.map(|described| described.found);
        let request = court.sdk.describe_container_instances().container_instances("a");
        let theirs = request.send().await?;

        let hosts = theirs.container_instances().iter();
        Ok(Readings { ours, theirs: hosts.map(|host| convert::host(host, "ip")).collect() })
    })
    .await
}

#[tokio::test]
#[ignore = "full tier: the AWS SDK"]
async fn the_default_namespace_is_read_as_the_sdk_reads_it() -> Result<()> {
    let cluster = json!({ "serviceConnectDefaults": { "namespace": "shop" } });

    compare(json!({ "clusters": [cluster] }), async |court| {
        let ours = court.ours.default_namespace("c").await;
        let theirs = court.sdk.describe_clusters().clusters("c").send().await?;

        let defaults = theirs.clusters()[0].service_connect_defaults();
        let namespace = defaults.and_then(|defaults| defaults.namespace());
        Ok(Readings { ours, theirs: namespace.unwrap_or_default().into() })
    })
    .await
}
