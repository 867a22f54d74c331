//! Warnings about registrations that the agent accepts, as Consul's does, but that will get no traffic or replace another.

use crate::dns::is_plain_name;
use crate::output::{escaped, items, text};
use api::{DrainRule, DrainedInstance, Serving};
use client::{Client, Query, path};
use serde_json::{Map, Value};
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

/// How long a warning may delay its command.
const REQUEST_LIMIT: Duration = Duration::from_secs(2);

/// The warnings about all addresses and ports of a service definition.
pub fn of_definition(service: &Map<String, Value>) -> Vec<String> {
    let service = Value::Object(service.clone());
    let tagged = field(&service, "taggedaddresses").as_object().into_iter().flat_map(Map::values);
    let mut warnings = Vec::new();

    for endpoint in [&service].into_iter().chain(tagged).chain(items(field(&service, "ports"))) {
        warnings.extend(of_address(text(field(endpoint, "address"))));

        if let Some(port) = field(endpoint, "port").as_i64()
            && u16::try_from(port).is_err()
        {
            warnings.push(format!("no client can use the port {port}: ports go from 1 to 65535"));
        }
    }

    warnings
}

/// The warnings about flags that have no effect, because a file gives its service another value.
pub fn of_ignored_flags(service: &Map<String, Value>, flags: &Map<String, Value>) -> Vec<String> {
    let mut warnings = Vec::new();

    for (key, given) in flags {
        // Lists and maps are merged.
        let is_single = !given.is_array() && !given.is_object();

        if is_single
            && let Some(kept) = service.get(key)
            && kept != given
        {
            warnings
                .push(format!("the file's {key} {kept} applies, and not {given} from the flag"));
        }
    }

    warnings
}

/// Files may spell a key in any case, and with underscores.
pub fn field<'v>(object: &'v Value, name: &str) -> &'v Value {
    let mut members = object.as_object().into_iter().flatten();
    let found = members.find(|(key, _)| key.replace('_', "").eq_ignore_ascii_case(name));

    found.map_or(&Value::Null, |(_, value)| value)
}

/// The warning about an instance's address, if no client can connect to it. An empty address stands for the node's.
pub fn of_address(address: &str) -> Option<String> {
    let cause = match address.parse::<IpAddr>() {
        Ok(ip) if ip.is_unspecified() => "it is only for listening; give an address of the machine",
        Ok(ip) if ip.is_multicast() || ip == IpAddr::from([255; 4]) => "it names no single machine",
        Ok(_) => return None,
        Err(_) if address.is_empty() || is_host_name(address) => return None,
        Err(_) if address.contains("://") => "it is a URL; give only its host",
        Err(_) if has_port(address) => "it contains a port; give that with -port",
        Err(_) => "it is neither an IP address nor a host name",
    };

    Some(format!("no client can use the address {address:?}: {cause}"))
}

fn has_port(address: &str) -> bool {
    address.parse::<SocketAddr>().is_ok()
        || address.split_once(':').is_some_and(|(_, port)| port.parse::<u32>().is_ok())
}

fn is_host_name(address: &str) -> bool {
    let name = address.strip_suffix('.').unwrap_or(address);
    let last_label = name.rsplit('.').next().unwrap_or_default();
    let is_mistyped_ip = last_label.bytes().all(|byte| byte.is_ascii_digit());

    name.len() <= 253 && is_plain_name(name) && !is_mistyped_ip
}

/// The warning about a definition that is about to replace another instance with its id. There is none if the agent cannot tell.
pub async fn of_replacement(client: &Client, id: &str, service: &Value) -> Option<String> {
    let query = Query::new().with_timeout(REQUEST_LIMIT);
    let known = client.get_json(&path("/v1/agent/service/", id), &query).await.ok()?;

    replacement(&known, service)
}

/// Registering the same endpoint again is how an instance is updated, and so gets no warning.
fn replacement(known: &Value, service: &Value) -> Option<String> {
    let name = known["Service"].as_str()?;
    let address = text(&known["Address"]);
    let port = known["Port"].as_i64().unwrap_or_default();

    // The agent derives the port of an instance with named ports.
    let has_named_ports = !items(field(service, "ports")).is_empty();
    let is_same = model::Folded::same(name, text(field(service, "name")))
        && address == text(field(service, "address"))
        && (has_named_ports || port == field(service, "port").as_i64().unwrap_or_default());
    if is_same {
        return None;
    }

    let endpoint = match address {
        "" => format!("port {port}"),
        host => super::host_and_port(host, port),
    };
    Some(format!(
        "this replaced the instance {} of {} at {}; to keep both, give each its own -id",
        escaped(text(&known["ID"])),
        escaped(name),
        escaped(&endpoint)
    ))
}

/// The drain of a tag that covers an instance. Undoing only the instance's own drain would last until its next start.
async fn drained_tag(client: &Client, service: &str, id: &str, node: &str) -> Option<DrainRule> {
    let query = Query::new().with_timeout(REQUEST_LIMIT);
    let rules = client
        .get_typed::<Vec<DrainRule>>(&path("/v1/rutter/drains/", service), &query)
        .await
        .ok()?
        .body;
    let instance = client.get_json(&path("/v1/agent/service/", id), &query).await.ok()?;
    let tags = instance["Tags"].as_array()?;

    rules.into_iter().find(|rule| {
        let covers_node = rule.node.is_empty() || model::Folded::same(&rule.node, node);

        covers_node && !rule.tag.is_empty() && tags.iter().any(|tag| *tag == rule.tag)
    })
}

/// The warnings about an instance that was just registered with the agent. There are none if the agent cannot tell.
pub async fn after_registration(
    client: &Client,
    service: &str,
    id: &str,
    service_port: Option<u16>,
) -> Vec<String> {
    let query = Query::new().with("id", id).with_flag("brief", true).with_timeout(REQUEST_LIMIT);
    let found = client.get_typed::<Serving>(&path("/v1/rutter/served/", service), &query).await;
    let Ok(found) = found else { return Vec::new() };
    let mut warnings = Vec::new();

    let DrainedInstance { node, reason, is_draining, .. } = &found.body.instance;
    if *is_draining {
        let selection = match drained_tag(client, service, id, node).await {
            Some(rule) if rule.node.is_empty() => format!("{service} -tag={}", rule.tag),
            Some(rule) => format!("{service}@{node} -tag={}", rule.tag),
            None => format!("{id}@{node}"),
        };

        warnings.push(format!(
            "an earlier drain withholds {id} ({}); to serve it, run `rutter drain -undo {}`",
            escaped(reason),
            escaped(&selection)
        ));
    }

    if let Some(port) = service_port
        && found.body.lacks_port_proxy
    {
        warnings.push(format!(
            "no proxy serves the service port {port} yet; add a sink \"haproxy\", or a sink \"vip\" with service_ports"
        ));
    }

    warnings
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn only_another_endpoint_counts_as_a_replacement() {
        let known = json!({"ID": "db", "Service": "db", "Address": "10.0.0.7", "Port": 5432});

        for (service, replaces) in [
            (json!({"name": "db", "address": "10.0.0.7", "port": 5432, "tags": ["new"]}), false),
            (json!({"name": "db", "address": "10.0.0.8", "port": 5432}), true),
            (json!({"name": "db", "address": "10.0.0.7", "port": 5433}), true),
            (json!({"name": "cache", "address": "10.0.0.7", "port": 5432}), true),
        ] {
            assert_eq!(replacement(&known, &service).is_some(), replaces, "{service}");
        }
    }

    #[test]
    fn only_what_no_client_can_use_gets_a_warning() {
        for (definition, expected) in [
            (json!({"address": "", "port": 0}), None),
            (json!({"address": "127.0.0.1", "port": 65535}), None),
            (json!({"address": "fd00::5"}), None),
            (json!({"address": "db_1.example.com."}), None),
            (json!({"port": 65536}), Some("port 65536")),
            (json!({"Port": -1}), Some("port -1")),
            (json!({"ports": [{"name": "a", "port": 80800}]}), Some("port 80800")),
            (json!({"address": "10.0.0.5:80"}), Some("-port")),
            (json!({"address": "db:80"}), Some("-port")),
            (json!({"address": "[::1]:80"}), Some("-port")),
            (json!({"address": "http://10.0.0.5"}), Some("URL")),
            (json!({"address": "10.0.0.256"}), Some("neither")),
            (json!({"address": "10.0.0.5/24"}), Some("neither")),
            (json!({"address": "10.0.0.5 "}), Some("neither")),
            (json!({"address": "[::1]"}), Some("neither")),
            (json!({"address": "224.0.0.1"}), Some("single")),
            (json!({"tagged_addresses": {"wan": {"address": "0.0.0.0"}}}), Some("listening")),
        ] {
            let warnings = of_definition(definition.as_object().unwrap()).concat();

            assert_eq!(warnings.is_empty(), expected.is_none(), "{definition}: {warnings}");
            assert!(warnings.contains(expected.unwrap_or_default()), "{definition}: {warnings}");
        }
    }
}
