//! The operations of ECS, with the limits and errors of the real ones.

use std::collections::BTreeMap;

use serde_json::{Value, json};

use super::{Account, Refusal, arn};

/// The response to a call.
pub(super) fn answer(account: &Account, operation: &str, input: &Value) -> Result<Value, Refusal> {
    let has_cluster =
        !matches!(operation, "ListClusters" | "DescribeClusters" | "DescribeTaskDefinition");
    let is_here = |it: &Value| name(&it["clusterArn"]) == name(&input["cluster"]);
    if has_cluster && name(&input["cluster"]) != "prod" && !account.services.values().any(is_here) {
        return Err(("ClusterNotFoundException", "Cluster not found.".to_owned()));
    }
    match operation {
        "ListClusters" => {
            page(account, input, "clusterArns", 100, [("prod", &json!(arn("cluster/prod")))])
        }
        "ListServices" => {
            let active = account
                .services
                .iter()
                .filter(|(_, service)| service["status"] == "ACTIVE" && is_here(service));
            page(
                account,
                input,
                "serviceArns",
                10,
                active.map(|(name, is)| (name.as_str(), &is["serviceArn"])),
            )
        }
        "ListTasks" => {
            let desired = input["desiredStatus"].as_str().unwrap_or("RUNNING");
            let tasks = account
                .tasks
                .range(input["nextToken"].as_str().unwrap_or_default().to_owned()..)
                .filter(|(_, task)| task["desiredStatus"] == desired && is_here(task));
            let tasks = tasks.filter(|(id, _)| !account.unlisted.contains(*id));
            page(
                account,
                input,
                "taskArns",
                100,
                tasks.map(|(id, is)| (id.as_str(), &is["taskArn"])),
            )
        }
        "DescribeClusters" => {
            let defaults =
                json!({ "namespace": "arn:aws:servicediscovery:us-east-1:1:namespace/ns-default" });
            Ok(
                json!({ "clusters": [{ "clusterName": "prod", "serviceConnectDefaults": defaults }], "failures": [] }),
            )
        }
        "DescribeServices" => describe(&account.services, input, "services", 10),
        "DescribeContainerInstances" => describe(&account.hosts, input, "containerInstances", 100),
        "DescribeTasks" => {
            let mut found = describe(&account.tasks, input, "tasks", 100)?;
            if input["include"] != json!(["TAGS"]) {
                found["tasks"]
                    .as_array_mut()
                    .into_iter()
                    .flatten()
                    .for_each(|task| task["tags"] = json!([]));
            }
            Ok(found)
        }
        "DescribeTaskDefinition" => match account.definitions.get(name(&input["taskDefinition"])) {
            Some(definition) => Ok(json!({ "taskDefinition": definition })),
            None => Err(("ClientException", "Unable to describe task definition.".to_owned())),
        },
        _ => Err(("UnknownOperationException", operation.to_owned())),
    }
}

/// The last segment of an ARN.
pub(super) fn name(arn: &Value) -> &str {
    arn.as_str().and_then(|arn| arn.rsplit('/').next()).unwrap_or_default()
}

/// A page of sorted items. The token is the last key, so that it survives changes of the list.
fn page<'a>(
    account: &Account,
    input: &Value,
    member: &str,
    default: usize,
    items: impl IntoIterator<Item = (&'a str, &'a Value)>,
) -> Result<Value, Refusal> {
    let size = input["maxResults"].as_u64().map_or(default, |size| size as usize);
    if !(1..=100).contains(&size) {
        return Err((
            "InvalidParameterException",
            "maxResults must be between 1 and 100.".to_owned(),
        ));
    }
    let after = input["nextToken"].as_str().unwrap_or_default();
    let mut rest = items.into_iter().skip_while(|(key, _)| *key <= after);
    let (keys, arns): (Vec<_>, Vec<_>) =
        rest.by_ref().take(size.min(account.page.unwrap_or(size))).unzip();
    let mut page = json!({ member: arns });
    if rest.next().is_some() {
        page["nextToken"] = json!(keys.last());
    }
    Ok(page)
}

fn describe(
    documents: &BTreeMap<String, Value>,
    input: &Value,
    member: &str,
    most: usize,
) -> Result<Value, Refusal> {
    let requested = input[member].as_array().map(Vec::as_slice).unwrap_or_default();
    if !(1..=most).contains(&requested.len()) {
        return Err((
            "InvalidParameterException",
            format!("{member} must have 1 to {most} items."),
        ));
    }
    let found = requested.iter().filter_map(|arn| documents.get(name(arn)).cloned());
    let missing = requested.iter().filter(|arn| !documents.contains_key(name(arn)));
    let failures: Vec<_> = missing.map(|arn| json!({ "arn": arn, "reason": "MISSING" })).collect();
    let mut response = json!({ "failures": failures });
    response[member] = found.collect();
    Ok(response)
}
