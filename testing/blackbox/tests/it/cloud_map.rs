//! The API of AWS Cloud Map. `docs/protocols/cloud-map.md` lists these tests.

pub mod access_keys;
mod clients;
mod findings;
mod health;
mod lists;
mod rules;
mod serving;

use anyhow::Result;
use blackbox::aws::{CloudMap, with_cloud_map};
use blackbox::server::{Launch, Server};
use serde_json::{Value, json};

/// A server in memory whose block `cloud_map` has these keys, and a client of it.
fn start(keys: &str) -> Result<(Server, CloudMap)> {
    let server = with_cloud_map(Launch::dev(), keys).start()?;
    let api = CloudMap::of(&server)?;
    Ok((server, api))
}

/// The members of both objects.
fn both(mut one: Value, other: Value) -> Value {
    for (name, value) in other.as_object().into_iter().flatten() {
        one[name] = value.clone();
    }
    one
}

fn custom() -> Value {
    json!({ "HealthCheckCustomConfig": { "FailureThreshold": 1 } })
}

/// The attributes of an instance at this address.
fn at(ip: &str, port: u16) -> Value {
    json!({ "AWS_INSTANCE_IPV4": ip, "AWS_INSTANCE_PORT": port.to_string() })
}

fn set_health(api: &mut CloudMap, service: &str, instance: &str, status: &str) -> Result<()> {
    let input = json!({ "ServiceId": service, "InstanceId": instance, "Status": status });
    api.call("UpdateInstanceCustomHealthStatus", input).map(drop)
}

/// The status of each instance of a service.
fn statuses(api: &mut CloudMap, service: &str) -> Result<Value> {
    Ok(api.call("GetInstancesHealthStatus", json!({ "ServiceId": service }))?["Status"].take())
}
