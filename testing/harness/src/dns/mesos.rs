//! The cluster of `testing/fixtures/mesos/state.json` as catalog rows, as far as names need it.

use catalog::Command;
use doubles::rig::plain_instance;
use model::{
    AddressSource, Check, Mesos, MesosAgent, MesosFramework, MesosMaster, MesosTask, Node, Phase,
    PortScope, Status, TaskAddress, TaskPort, Text,
};
use serde_json::Value;
use std::net::IpAddr;
use std::sync::Arc;

/// The directory of the fixture's files.
const DIRECTORY: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../testing/fixtures/mesos");

pub fn read(file: &str) -> Value {
    let text = std::fs::read_to_string(format!("{DIRECTORY}/{file}")).expect("the fixture");
    serde_json::from_str(&text).expect("JSON")
}

/// Everything that runs in the fixture's cluster.
pub fn commands() -> Vec<Command> {
    let state = read("state.json");
    let masters = &read("expected-records.json")["masters_setting"];
    let mut commands = Vec::new();
    let leader = text(&state["leader"]).split_once('@').expect("a pid").1;
    for (position, master) in list(masters).enumerate() {
        let (host, port) = text(master).rsplit_once(':').expect("a port");
        let of = MesosMaster {
            addresses: vec![ip(host)],
            port: port.parse().expect("a port"),
            position: position as u32,
            is_leader: text(master) == leader,
        };
        put(
            &mut commands,
            host,
            &format!("mesos:master-{position}"),
            Mesos::Master(of),
            Phase::Running,
        );
    }
    for agent in list(&state["slaves"]) {
        let (host, port) = address(agent);
        let of = MesosAgent { addresses: vec![ip(&host)], port };
        put(
            &mut commands,
            &host,
            &format!("mesos:{}", text(&agent["id"])),
            Mesos::Agent(of),
            Phase::Running,
        );
    }
    for framework in list(&state["frameworks"]) {
        let (host, port) = address(framework);
        let of = MesosFramework {
            name: text(&framework["name"]).into(),
            addresses: vec![ip(&host)],
            port,
            is_active: framework["active"].as_bool().expect("a boolean"),
        };
        put(
            &mut commands,
            &host,
            &format!("mesos:{}", text(&framework["id"])),
            Mesos::Framework(of),
            Phase::Running,
        );
        for task in list(&framework["tasks"]) {
            let agents = list(&state["slaves"]);
            let agent = agents.into_iter().find(|agent| agent["id"] == task["slave_id"]);
            let host = agent.map(|agent| address(agent).0);
            let of = task_of(framework, task, host.as_deref());
            if let Some(phase) = phase(task) {
                let host = host.as_deref().unwrap_or("unknown");
                put(
                    &mut commands,
                    host,
                    &format!("mesos:{}", of.id),
                    Mesos::Task(Box::new(of)),
                    phase,
                );
            }
        }
    }
    commands
}

/// A task from the words `ID HOST [key=value…] [PHASE]`. By default its framework is `marathon`, its name the id
/// up to the first dot, and its only address that of the host, if this is not a name. `as` is the id of the instance.
pub fn task_line(words: &[&str]) -> Vec<Command> {
    let id = words[0];
    let host = words[1];
    let name = id.split('.').next().unwrap_or(id);
    let mut task = MesosTask {
        id: id.into(),
        name: name.into(),
        framework: "marathon".into(),
        agent: "agent-S1".into(),
        host_addresses: host.parse().into_iter().collect(),
        ..MesosTask::default()
    };
    let mut phase = Phase::Running;
    let mut instance = id;
    for word in &words[2..] {
        match word.split_once('=') {
            Some(("as", id)) => instance = id,
            Some(("name", name)) => task.name = name.into(),
            Some(("discovery", name)) => task.discovery_name = name.into(),
            Some(("framework", name)) => task.framework = name.into(),
            Some(("host_ports", ports)) => task.host_ports = ranges(ports),
            Some(("ip", ip_address)) => {
                let from = AddressSource::NetworkInfo;
                task.addresses.push(TaskAddress { ip: ip(ip_address), from });
            }
            Some(("port", port)) => task.ports.push(port_of(port)),
            Some((key, _)) => panic!("unknown key {key}"),
            None => phase = phase_of(word),
        }
    }
    let mut commands = Vec::new();
    put(&mut commands, host, instance, Mesos::Task(Box::new(task)), phase);
    commands
}

/// A framework from the words `NAME HOST [inactive]`.
pub fn framework_line(words: &[&str]) -> Vec<Command> {
    let is_active = words.get(2).is_none_or(|word| *word != "inactive");
    let framework = MesosFramework {
        name: words[0].into(),
        addresses: vec![ip(words[1])],
        port: 80,
        is_active,
    };
    // The source adds a critical check to one that is not active.
    let phase = if is_active { Phase::Running } else { Phase::Unhealthy };
    let mut commands = Vec::new();
    put(&mut commands, words[1], "framework", Mesos::Framework(framework), phase);
    commands
}

/// A port from `NAME:NUMBER/PROTOCOL@SCOPE`, of which only the number is needed.
fn port_of(text: &str) -> TaskPort {
    let (text, scope) = text.split_once('@').unwrap_or((text, ""));
    let (text, protocol) = text.split_once('/').unwrap_or((text, ""));
    let (name, number) = text.split_once(':').unwrap_or(("", text));
    let name = name.into();
    let protocol = protocol.into();
    let number = number.parse().expect("a port");
    TaskPort { number, name, protocol, scope: scope_of(Some(scope)), ..TaskPort::default() }
}

fn scope_of(text: Option<&str>) -> PortScope {
    match text {
        Some("host") => PortScope::Host,
        Some("container") => PortScope::Container,
        _ => PortScope::Unknown,
    }
}

fn phase_of(word: &str) -> Phase {
    let phases = [
        ("staging", Phase::Staging),
        ("running", Phase::Running),
        ("unhealthy", Phase::Unhealthy),
        ("unreachable", Phase::Unreachable),
        ("draining", Phase::Draining),
        ("killing", Phase::Killing),
    ];
    phases.into_iter().find(|(name, _)| *name == word).expect("a phase").1
}

/// The commands for an instance on a node named by its host.
pub fn put(commands: &mut Vec<Command>, host: &str, id: &str, of: Mesos, phase: Phase) {
    commands.push(Command::PutNode(Node {
        name: host.into(),
        address: host.into(),
        ..Node::default()
    }));
    let mut instance = plain_instance(host, id, "task");
    instance.phase = phase;
    instance.mesos = Some(Arc::new(of));
    commands.push(Command::PutInstance(Box::new(instance)));
    commands.push(Command::PutCheck(Box::new(Check {
        node: host.into(),
        id: format!("{id}:health").as_str().into(),
        status: match phase {
            Phase::Running => Status::Passing,
            Phase::Draining => Status::Warning,
            _ => Status::Critical,
        },
        instance: id.into(),
        ..Check::default()
    })));
}

fn task_of(framework: &Value, task: &Value, host: Option<&str>) -> MesosTask {
    let discovery = &task["discovery"];
    MesosTask {
        id: text(&task["id"]).into(),
        name: text(&task["name"]).into(),
        discovery_name: text(&discovery["name"]).into(),
        framework: text(&framework["name"]).into(),
        agent: text(&task["slave_id"]).into(),
        host_addresses: host.into_iter().map(ip).collect(),
        addresses: addresses(task),
        host_ports: ranges(text(&task["resources"]["ports"])),
        ports: list(&discovery["ports"]["ports"]).map(port).collect(),
        app: None,
    }
}

fn port(port: &Value) -> TaskPort {
    let labels = list(&port["labels"]["labels"]);
    let labels =
        labels.map(|label| (Text::new(text(&label["key"])), Text::new(text(&label["value"]))));
    let labels: model::TextMap = labels.collect();
    TaskPort {
        number: port["number"].as_u64().expect("a number") as u16,
        name: text(&port["name"]).into(),
        protocol: text(&port["protocol"]).into(),
        scope: scope_of(labels.get("network-scope").map(Text::as_str)),
        service_port: 0,
        labels,
    }
}

/// The addresses in the newest status of the task in which it runs.
fn addresses(task: &Value) -> Vec<TaskAddress> {
    let Some(status) = running(task) else { return Vec::new() };
    let of_networks = list(&status["container_status"]["network_infos"])
        .flat_map(|network| list(&network["ip_addresses"]))
        .map(|address| (text(&address["ip_address"]), AddressSource::NetworkInfo));
    let of_labels = list(&status["labels"]).filter_map(|label| {
        let from = match text(&label["key"]) {
            "Docker.NetworkSettings.IPAddress" => AddressSource::DockerLabel,
            "MesosContainerizer.NetworkSettings.IPAddress" => AddressSource::MesosLabel,
            _ => return None,
        };
        Some((text(&label["value"]), from))
    });
    of_networks
        .chain(of_labels)
        .map(|(address, from)| TaskAddress { ip: ip(address), from })
        .collect()
}

fn running(task: &Value) -> Option<&Value> {
    let runs = list(&task["statuses"]).filter(|status| status["state"] == "TASK_RUNNING");
    runs.max_by(|one, other| {
        let time = |status: &Value| status["timestamp"].as_f64().expect("a time");
        time(one).total_cmp(&time(other))
    })
}

fn phase(task: &Value) -> Option<Phase> {
    let is_unhealthy = running(task).is_some_and(|status| status["healthy"] == false);
    match text(&task["state"]) {
        "TASK_RUNNING" if is_unhealthy => Some(Phase::Unhealthy),
        "TASK_RUNNING" => Some(Phase::Running),
        "TASK_STAGING" => Some(Phase::Staging),
        "TASK_KILLING" => Some(Phase::Killing),
        _ => None,
    }
}

/// The host and port of a pid, or the host name and 0.
fn address(of: &Value) -> (String, u16) {
    match text(&of["pid"]).split_once('@').and_then(|(_, address)| address.rsplit_once(':')) {
        Some((host, port)) => (host.to_owned(), port.parse().expect("a port")),
        None => (text(&of["hostname"]).to_owned(), 0),
    }
}

/// The ports in a text such as `[31000-31001, 32000-32000]`.
fn ranges(text: &str) -> Vec<u16> {
    let ranges =
        text.trim_matches(['[', ']']).split(", ").filter_map(|range| range.split_once('-'));
    let port = |text: &str| text.parse::<u16>().expect("a port");
    ranges.flat_map(|(first, last)| port(first)..=port(last)).collect()
}

fn ip(text: &str) -> IpAddr {
    text.parse().expect("an address")
}

fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

fn list(value: &Value) -> impl Iterator<Item = &Value> {
    value.as_array().into_iter().flatten()
}
