//! The names and ports at which clients expect a task, according to the manual and the definition that started the task.

use fakes::marathon::recorded::{APPS, PODS, Recording, TrueTask, items};
use serde_json::Value;
use std::collections::BTreeMap;
use std::net::SocketAddr;

/// A way on which clients reach tasks.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum Route {
    /// The SRV records of a name.
    Dns(String),
    /// A port of the sink's HAProxy.
    Haproxy(u16),
    /// A port of the HAProxy of `marathon-lb`.
    MarathonLb(u16),
    /// A virtual IP, by the letters and digits of its label.
    Vip(String),
    /// A service port of the sink for virtual IPs.
    ServicePort(u16),
}

/// Where each route leads.
pub type Answers = BTreeMap<Route, Vec<SocketAddr>>;

impl Route {
    /// The virtual IP with this label, or with this name and port.
    pub fn vip(name: &str) -> Route {
        let name = name.replace(".marathon.l4lb.thisdcos.directory", "");
        Route::Vip(name.chars().filter(char::is_ascii_alphanumeric).collect())
    }
}

/// What follows from the definition of a task.
#[derive(Debug, Default)]
pub struct Purpose {
    /// Its app or pod.
    pub app: String,
    /// The address to which each of its routes must lead.
    pub routes: BTreeMap<Route, SocketAddr>,
    /// The longest interval of its checks, in seconds.
    pub check_interval: f64,
}

impl Purpose {
    /// Finds the definition of a task by the version with which Marathon first listed it.
    pub fn of(task: &TrueTask, recording: &Recording) -> Purpose {
        for list in recording.bodies(APPS) {
            for app in items(&list.what["apps"]) {
                if let Some(listed) = items(&app["tasks"]).iter().find(|it| it["id"] == *task.id) {
                    let path = format!("{APPS}{}", text(&app["id"]));
                    let definition = recording.version(&path, text(&listed["version"]), list.at);
                    return Purpose::in_app(task, &definition.unwrap());
                }
            }
        }

        // A pod's instance is first listed while its version is the pod's.
        for pod in recording.bodies(PODS).flat_map(|list| items(list.what)) {
            let mut containers =
                items(&pod["instances"]).iter().flat_map(|it| items(&it["containers"]));
            if let Some(container) = containers.find(|it| it["containerId"] == *task.id) {
                return Purpose::in_pod(task, &pod["spec"], text(&container["name"]));
            }
        }
        panic!("Marathon never listed {}", task.id);
    }

    fn in_app(task: &TrueTask, app: &Value) -> Purpose {
        let checks = items(&app["healthChecks"]).iter().chain(items(&app["readinessChecks"]));
        let mut purpose = Purpose::new(app, checks);

        let mut addresses = task.at.iter().copied();
        let ports =
            items(&app["portDefinitions"]).iter().chain(items(&app["container"]["portMappings"]));
        for (index, port) in ports.enumerate() {
            let address = addresses.next().unwrap();
            // A mapped port in a container network has two addresses, of which Marathon-LB uses the second.
            let has_two = app["networks"][0]["mode"] == "container" && !port["hostPort"].is_null();
            let inside = if has_two { addresses.next().unwrap() } else { address };

            let service_port =
                port["servicePort"].as_u64().or(port["port"].as_u64()).unwrap() as u16;
            let public = labelled_port(app, index).unwrap_or(service_port);
            purpose.add_port(index, port, address);
            purpose.routes.insert(Route::ServicePort(service_port), address);
            purpose.routes.insert(Route::Haproxy(public), address);
            purpose.routes.insert(Route::MarathonLb(public), inside);
        }
        purpose
    }

    fn in_pod(task: &TrueTask, pod: &Value, name: &str) -> Purpose {
        let containers = items(&pod["containers"]);
        let position = containers.iter().position(|container| container["name"] == name).unwrap();
        let first = containers[..position].iter().flat_map(|it| items(&it["endpoints"])).count();
        let container = &containers[position];
        let mut purpose = Purpose::new(pod, [&container["healthCheck"]].into_iter());

        for (index, (port, address)) in
            (first..).zip(items(&container["endpoints"]).iter().zip(&task.at))
        {
            purpose.add_port(index, port, *address);
            if let Some(public) = labelled_port(pod, index) {
                purpose.routes.insert(Route::Haproxy(public), *address);
            }
        }
        purpose
    }

    fn new<'a>(definition: &Value, checks: impl Iterator<Item = &'a Value>) -> Purpose {
        let intervals = checks.filter_map(|check| check["intervalSeconds"].as_f64());
        Purpose {
            app: text(&definition["id"]).to_owned(),
            routes: BTreeMap::new(),
            check_interval: intervals.fold(0.0, f64::max),
        }
    }

    fn add_port(&mut self, index: usize, port: &Value, address: SocketAddr) {
        let segments: Vec<&str> = self.app[1..].rsplit('/').collect();
        let service = segments.join("-").replace('.', "-");

        if index == 0 {
            self.routes.insert(Route::Dns(format!("{service}.service.consul.")), address);
        }
        if let Some(name) = port["name"].as_str() {
            self.routes
                .insert(Route::Dns(format!("_{name}._{service}._tcp.marathon.mesos.")), address);
        }
        for (label, value) in port["labels"].as_object().into_iter().flatten() {
            if label.starts_with("VIP_") {
                self.routes.insert(Route::vip(text(value)), address);
            }
        }
    }
}

fn labelled_port(definition: &Value, index: usize) -> Option<u16> {
    definition["labels"][format!("HAPROXY_{index}_PORT")].as_str()?.parse().ok()
}

fn text(value: &Value) -> &str {
    value.as_str().unwrap()
}
