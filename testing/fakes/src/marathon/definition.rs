//! The definition of an app: validates what clients post, and completes it as Marathon does.

use std::collections::BTreeSet;

use serde_json::{Map, Value, json};

/// Service ports that Marathon assigns.
const SERVICE_PORTS: std::ops::RangeInclusive<u16> = 10000..=20000;

/// A port that an app declares.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Port {
    /// Its service port.
    pub service: u16,
    /// Its port in the container, if it has one.
    pub container: Option<u16>,
    /// The port that it requires on its host; 0 takes any.
    pub required: u16,
    /// Its name.
    pub name: Option<String>,
    /// `tcp`, `udp` or `udp,tcp`.
    pub protocol: String,
    /// Its labels.
    pub labels: Value,
}

impl Port {
    /// The port as the task itself sees it.
    pub fn inside(&self, host: u16) -> u16 {
        self.container.filter(|port| *port != 0).unwrap_or(host)
    }
}

/// The ports of a complete definition, in their order.
pub fn ports(definition: &Value) -> Vec<Port> {
    let number = |value: &Value| value.as_u64().and_then(|n| u16::try_from(n).ok()).unwrap_or(0);
    let requires = definition["requirePorts"] == true;
    let port = |port: &Value| {
        let is_mapping = port.get("containerPort").is_some();
        let service = number(&port[if is_mapping { "servicePort" } else { "port" }]);
        let required = if is_mapping { number(&port["hostPort"]) } else { service };
        Port {
            service,
            container: is_mapping.then(|| number(&port["containerPort"])),
            required: if is_mapping || requires { required } else { 0 },
            name: port["name"].as_str().map(str::to_owned),
            protocol: port["protocol"].as_str().unwrap_or("tcp").to_owned(),
            labels: port["labels"].clone(),
        }
    };
    let mappings = definition["container"]["portMappings"].as_array();
    let declared = mappings.or_else(|| definition["portDefinitions"].as_array());
    declared.into_iter().flatten().map(port).collect()
}

/// The absolute id of an app.
pub fn id(definition: &Value) -> Result<String, String> {
    let id = definition["id"].as_str().ok_or("an app has an id")?;
    let id = format!("/{}", id.trim_matches('/'));
    let is_edge = |c: Option<&u8>| c.is_some_and(|c| c.is_ascii_lowercase() || c.is_ascii_digit());
    let is_label = |label: &str| {
        let bytes = label.as_bytes();
        let inner = |c: &u8| c.is_ascii_lowercase() || c.is_ascii_digit() || *c == b'-';
        is_edge(bytes.first()) && is_edge(bytes.last()) && bytes.iter().all(inner)
    };
    if id[1..].split('/').all(|segment| segment.split('.').all(is_label)) {
        Ok(id)
    } else {
        Err(format!("{id:?}: an id has lower case letters, digits and hyphens"))
    }
}

/// The definition that Marathon stores. Fields that are not `given` keep the values from `before`. `taken` has the
/// service ports of other apps, and `now` becomes the version.
pub fn complete(
    given: Value,
    before: Option<&Value>,
    taken: &BTreeSet<u16>,
    now: &str,
) -> Result<Value, String> {
    let id = id(&given)?;
    let Value::Object(given) = given else { return Err("an app is an object".to_owned()) };
    let mut app = before.and_then(Value::as_object).cloned().unwrap_or_default();
    app.extend(given);
    app.insert("id".to_owned(), json!(id));
    let has_image = app.get("container").is_some_and(|c| c["docker"]["image"].is_string());
    if !app.contains_key("cmd") && !app.contains_key("args") && !has_image {
        return Err("an app has a 'cmd', 'args' or a container with an image".to_owned());
    }
    modernise(&mut app);
    fill(&mut app);
    check(&app)?;
    assign(&mut app, before, taken)?;
    let scales_only = before.is_some_and(|before| same_but_for_scale(before, &app));
    let changed = match before {
        Some(before) if scales_only => before["versionInfo"]["lastConfigChangeAt"].clone(),
        _ => json!(now),
    };
    app.insert("version".to_owned(), json!(now));
    app.insert(
        "versionInfo".to_owned(),
        json!({ "lastScalingAt": now, "lastConfigChangeAt": changed }),
    );
    Ok(Value::Object(app))
}

fn same_but_for_scale(before: &Value, app: &Map<String, Value>) -> bool {
    let rest = |app: &Map<String, Value>| {
        let mut app = app.clone();
        app.retain(|name, _| !["instances", "version", "versionInfo"].contains(&name.as_str()));
        app
    };
    before.as_object().is_some_and(|before| rest(before) == rest(app))
}

/// Converts the fields from before Marathon 1.5 to the present ones, because Marathon only returns these.
fn modernise(app: &mut Map<String, Value>) {
    let container = app.get_mut("container").and_then(Value::as_object_mut);
    let docker = container.and_then(|c| c.get_mut("docker")?.as_object_mut());
    let (network, mappings) = docker
        .map_or((None, None), |docker| (docker.remove("network"), docker.remove("portMappings")));
    if let (Some(mappings), Some(container)) = (mappings, app.get_mut("container")) {
        container["portMappings"] = mappings;
    }
    let mode = match network.as_ref().and_then(Value::as_str) {
        Some("BRIDGE") => Some("container/bridge"),
        Some("USER") => Some("container"),
        Some(_) => Some("host"),
        None => None,
    };
    if let Some(mode) = mode {
        app.insert("networks".to_owned(), json!([{ "mode": mode }]));
    }
    if let Some(Value::Array(ports)) = app.remove("ports") {
        let ports = ports.iter().map(|port| json!({ "port": port }));
        app.insert("portDefinitions".to_owned(), ports.collect());
    }
}

/// Adds defaults for missing values.
fn defaults(of: &mut Value, defaults: Value) {
    let (Some(of), Value::Object(defaults)) = (of.as_object_mut(), defaults) else { return };
    for (name, value) in defaults {
        let given = of.entry(name).or_insert(Value::Null);
        if given.is_null() {
            *given = value;
        }
    }
}

fn list<'v>(of: &'v mut Value, name: &str) -> impl Iterator<Item = &'v mut Value> + use<'v> {
    of.get_mut(name).and_then(Value::as_array_mut).into_iter().flatten()
}

fn fill(app: &mut Map<String, Value>) {
    let mut whole = Value::Object(std::mem::take(app));
    defaults(
        &mut whole,
        json!({
            "acceptedResourceRoles": ["*"], "backoffFactor": 1.15, "backoffSeconds": 1, "cpus": 1,
            "disk": 0, "executor": "", "instances": 1, "labels": {}, "maxLaunchDelaySeconds": 300,
            "mem": 128, "gpus": 0, "networks": [{ "mode": "host" }], "requirePorts": false,
            "upgradeStrategy": { "maximumOverCapacity": 1, "minimumHealthCapacity": 1 },
            "killSelection": "YOUNGEST_FIRST",
            "unreachableStrategy": { "inactiveAfterSeconds": 0, "expungeAfterSeconds": 0 },
        }),
    );
    for check in list(&mut whole, "healthChecks") {
        defaults(
            check,
            json!({
                "gracePeriodSeconds": 300, "intervalSeconds": 60, "maxConsecutiveFailures": 3,
                "ignoreHttp1xx": false, "path": "/", "portIndex": 0, "protocol": "HTTP",
                "ipProtocol": "IPv4", "timeoutSeconds": 20, "delaySeconds": 15,
            }),
        );
    }
    if whole["networks"][0]["mode"] == "host" {
        let port = json!([{ "port": 0, "name": "default" }]);
        defaults(&mut whole, json!({ "portDefinitions": port }));
    }
    let is_mapped = whole["networks"][0]["mode"] != "host";
    if let Some(container) = whole.get_mut("container") {
        defaults(container, json!({ "type": "DOCKER", "volumes": [] }));
        if is_mapped {
            defaults(container, json!({ "portMappings": [] }));
        }
        for port in list(container, "portMappings") {
            let mapping = json!({
                "containerPort": 0, "hostPort": 0, "labels": {}, "protocol": "tcp", "servicePort": 0,
            });
            defaults(port, mapping);
        }
    }
    for port in list(&mut whole, "portDefinitions") {
        defaults(port, json!({ "port": 0, "protocol": "tcp" }));
    }
    if let Value::Object(filled) = whole {
        *app = filled;
    }
}

/// Rejects definitions that the fake cannot run.
fn check(app: &Map<String, Value>) -> Result<(), String> {
    if app["networks"][0]["mode"] == "container" {
        return Err("this Marathon has no container networks, only host and bridge".to_owned());
    }
    let checks = app.get("healthChecks").and_then(Value::as_array).into_iter().flatten();
    let known = ["HTTP", "TCP", "MESOS_HTTP", "MESOS_TCP"];
    for protocol in checks.map(|check| check["protocol"].as_str().unwrap_or_default()) {
        if !known.contains(&protocol) {
            return Err(format!("this Marathon runs no health checks of protocol {protocol:?}"));
        }
    }
    Ok(())
}

/// Assigns the service ports that the definition leaves open: those that the app had before, then the lowest free ones.
fn assign(
    app: &mut Map<String, Value>,
    before: Option<&Value>,
    taken: &BTreeSet<u16>,
) -> Result<(), String> {
    let mut had: Vec<u16> =
        before.map(ports).into_iter().flatten().map(|port| port.service).collect();
    let mut taken = taken.clone();
    let is_mapped = app.get("container").is_some_and(|c| c["portMappings"].is_array());
    let (declared, name) = match is_mapped {
        true => (app.get_mut("container").and_then(|c| c.get_mut("portMappings")), "servicePort"),
        false => (app.get_mut("portDefinitions"), "port"),
    };
    let declared = declared.and_then(Value::as_array_mut);
    let mut open = Vec::new();
    for port in declared.into_iter().flatten() {
        match port[name].as_u64().map(u16::try_from) {
            Some(Ok(0)) => open.push(port),
            Some(Ok(number)) => {
                taken.insert(number);
                had.retain(|had| *had != number);
            }
            _ => return Err(format!("{} is no port", port[name])),
        }
    }
    for port in open {
        let free = || SERVICE_PORTS.clone().find(|port| !taken.contains(port));
        let number = if had.is_empty() { free() } else { Some(had.remove(0)) };
        let number = number.ok_or("the range of service ports is exhausted")?;
        taken.insert(number);
        port[name] = json!(number);
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: &str = "2019-06-25T17:42:06.123Z";

    /// The definition of the fixtures' nginx1, with fields from before Marathon 1.5.
    fn nginx1() -> Value {
        json!({
            "id": "nginx1", "instances": 1, "cpus": 0.2, "mem": 20,
            "container": { "type": "DOCKER", "docker": {
                "image": "nginx:1.10", "network": "BRIDGE",
                "portMappings": [{ "containerPort": 80, "hostPort": 0 }],
            } },
            "healthChecks": [{ "path": "/" }],
        })
    }

    fn services(given: Value, before: Option<&Value>, taken: &[u16]) -> Vec<u16> {
        let taken = taken.iter().copied().collect();
        let complete = complete(given, before, &taken, NOW).unwrap();
        ports(&complete).into_iter().map(|port| port.service).collect()
    }

    #[test]
    fn a_definition_with_old_fields_is_completed_as_marathon_does() {
        let mut recorded = crate::fixtures::json("marathon/apps.json");
        let apps = recorded["apps"].as_array_mut().unwrap();
        let mut expected = apps.iter().find(|app| app["id"] == "/nginx1").unwrap().clone();
        let shown = expected.as_object_mut().unwrap();
        shown.retain(|name, _| !name.starts_with("tasks") && name != "deployments");
        let docker = shown["container"]["docker"].as_object_mut().unwrap();
        docker.retain(|name, _| name == "image");
        expected["version"] = json!(NOW);
        expected["versionInfo"] = json!({ "lastScalingAt": NOW, "lastConfigChangeAt": NOW });
        assert_eq!(complete(nginx1(), None, &[10000].into(), NOW), Ok(expected));
    }

    #[test]
    fn service_ports_are_given_assigned_and_kept() {
        let app = |ports: Value| json!({ "id": "/a", "cmd": "true", "ports": ports });
        assert_eq!(services(app(json!([7, 0, 0])), None, &[10000]), [7, 10001, 10002]);
        let before = complete(app(json!([0, 0])), None, &[10000].into(), NOW).unwrap();
        assert_eq!(services(app(json!([0, 0, 0])), Some(&before), &[]), [10001, 10002, 10000]);
        assert_eq!(services(app(json!([])), None, &[]), [0_u16; 0]);
        assert_eq!(services(json!({ "id": "/a", "cmd": "true" }), None, &[]), [10000]);
        let full = SERVICE_PORTS.collect();
        assert!(complete(app(json!([0])), None, &full, NOW).is_err(), "no port is free");
        assert!(complete(app(json!([70000])), None, &full, NOW).is_err(), "no port at all");
    }

    #[test]
    fn scaling_is_no_change_of_the_configuration() {
        let before = complete(nginx1(), None, &BTreeSet::new(), NOW).unwrap();
        let later = "2019-06-25T18:00:00.000Z";
        let scale = json!({ "id": "/nginx1", "instances": 3 });
        let scaled = complete(scale, Some(&before), &BTreeSet::new(), later).unwrap();
        assert_eq!((&scaled["version"], &scaled["instances"]), (&json!(later), &json!(3)));
        assert_eq!(scaled["versionInfo"]["lastConfigChangeAt"], NOW);
        let change = json!({ "id": "/nginx1", "mem": 30 });
        let changed = complete(change, Some(&before), &BTreeSet::new(), later).unwrap();
        assert_eq!(changed["versionInfo"]["lastConfigChangeAt"], later);
    }

    #[test]
    fn what_cannot_be_an_app_is_refused() {
        for wrong in [
            json!([]),
            json!({ "cmd": "true" }),
            json!({ "id": "Upper", "cmd": "true" }),
            json!({ "id": "/a//b", "cmd": "true" }),
            json!({ "id": "/a" }),
            json!({ "id": "/a", "cmd": "true", "networks": [{ "mode": "container" }] }),
            json!({ "id": "/a", "cmd": "true", "healthChecks": [{ "protocol": "COMMAND" }] }),
        ] {
            let refused = complete(wrong.clone(), None, &BTreeSet::new(), NOW);
            assert!(refused.is_err(), "{wrong}");
        }
    }
}
