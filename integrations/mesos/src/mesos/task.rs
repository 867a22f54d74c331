//! A task as the master describes it: what is needed of it, in one form for all versions and both APIs.

use super::objects::{self, Label};
use model::{AddressSource, Phase, PortScope, TaskAddress, TaskPort, Text, TextMap};
use std::net::IpAddr;

/// The most host ports of a task. A task may be given a whole range, and each port has DNS records of its own.
const MAX_PORTS: usize = 1_024;

const DOCKER_ADDRESS: &str = "Docker.NetworkSettings.IPAddress";
const MESOS_ADDRESS: &str = "MesosContainerizer.NetworkSettings.IPAddress";
const HEALTH_UPDATED: &str = "REASON_TASK_HEALTH_CHECK_STATUS_UPDATED";
const SCOPE: &str = "network-scope";

/// A task.
#[derive(Debug, Clone, PartialEq, Default)]
pub struct Task {
    /// Its id, unique in its framework.
    pub id: Text,
    /// The name that the framework gave it.
    pub name: Text,
    /// The id of its framework.
    pub framework: Text,
    /// The id of the agent that it runs on.
    pub agent: Text,
    /// Its state.
    pub state: State,
    /// The name for service discovery; empty if there is none.
    pub discovery_name: Text,
    /// The ports that it announces.
    pub ports: Vec<TaskPort>,
    /// What is wrong with the others.
    pub wrong_ports: Vec<Text>,
    /// The ports of the agent that it was given, ascending.
    pub host_ports: Vec<u16>,
    /// Its labels.
    pub labels: TextMap,
    /// Whether it is in a network in which each task has an address.
    pub has_own_address: bool,
    /// Whether the agent checks its health.
    pub has_health_check: bool,
    /// Whether a status has said that it is being killed, and no later status that it runs.
    pub was_told_to_stop: bool,
    /// The newest status that says that it runs.
    pub running: Running,
}

/// What the newest status with `TASK_RUNNING` says.
#[derive(Debug, Clone, PartialEq, Default)]
pub struct Running {
    /// When it was sent, in seconds.
    pub timestamp: f64,
    /// The result of the health check.
    pub healthy: Option<bool>,
    /// The addresses of the task.
    pub addresses: Vec<TaskAddress>,
}

/// The state of a task.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum State {
    /// `TASK_STAGING`, `TASK_STARTING`.
    #[default]
    Staging,
    /// `TASK_RUNNING`.
    Running,
    /// `TASK_KILLING`.
    Killing,
    /// `TASK_UNREACHABLE`, and `TASK_LOST` while the master lists it as unreachable.
    Unreachable,
    /// `TASK_LOST`.
    Lost,
    /// Any other state that a task does not leave.
    Ended,
    /// `TASK_UNKNOWN`, or a state of a later version.
    Unknown,
}

impl State {
    /// The state of this name.
    pub fn parse(name: &str) -> State {
        match name.strip_prefix("TASK_").unwrap_or(name) {
            "" | "STAGING" | "STARTING" => State::Staging,
            "RUNNING" => State::Running,
            "KILLING" => State::Killing,
            "UNREACHABLE" => State::Unreachable,
            "LOST" => State::Lost,
            "FINISHED" | "FAILED" | "KILLED" | "ERROR" | "DROPPED" | "GONE"
            | "GONE_BY_OPERATOR" => State::Ended,
            _ => State::Unknown,
        }
    }

    /// Whether a task in this state is published.
    pub fn is_listed(self) -> bool {
        !matches!(self, State::Lost | State::Ended | State::Unknown)
    }
}

impl Task {
    /// Takes over what is needed of a task.
    pub fn new(task: &objects::Task<'_>) -> Task {
        let text = |word: &super::loose::Word<'_>| Text::new(&word.0);
        let mut wrong_ports = Vec::new();
        let readable =
            |port| self::port(port, &task.container).map_err(|why| wrong_ports.push(why)).ok();
        let ports = task.discovery.ports.iter().filter_map(readable).collect();
        let mut read = Task {
            id: text(&task.id),
            name: text(&task.name),
            framework: text(&task.framework),
            agent: text(&task.agent),
            state: State::parse(&task.state.0),
            discovery_name: text(&task.discovery.name),
            ports,
            wrong_ports,
            host_ports: host_ports(&task.resources.0),
            labels: labels(&task.labels),
            has_health_check: task.health_check.0,
            has_own_address: task
                .container
                .networks
                .iter()
                .chain(task.container.docker.as_deref())
                .any(|it| is_routed(&it.name.0)),
            was_told_to_stop: false,
            running: Running::default(),
        };
        for status in &task.statuses {
            read.note(status);
        }
        read
    }

    /// Notes the next status of the task.
    pub fn note(&mut self, status: &objects::Status<'_>) {
        let state = State::parse(&status.state.0);
        if state == State::Killing {
            self.was_told_to_stop = true;
        }

        // The time is the agent's, whose clock may have been set back. So a health result counts whenever it arrives.
        let timestamp = status.timestamp.0.unwrap_or_default();
        let is_outdated = timestamp < self.running.timestamp && status.reason.0 != HEALTH_UPDATED;
        if state != State::Running || is_outdated {
            return;
        }

        // The containers of a pod have their network only in their status.
        self.has_own_address |= status.container.networks.iter().any(|it| is_routed(&it.name.0));
        self.was_told_to_stop = false;
        self.running = Running { timestamp, healthy: status.healthy, addresses: addresses(status) };
    }

    /// The text that its service is named after.
    pub fn known_as(&self) -> &Text {
        if self.discovery_name.is_empty() { &self.name } else { &self.discovery_name }
    }

    /// Whether its health is checked, by the agent or by its executor.
    pub fn is_checked(&self) -> bool {
        self.has_health_check || self.running.healthy.is_some()
    }

    /// Whether it has yet to start, or to get its first result.
    pub fn is_waiting(&self) -> bool {
        self.state == State::Staging
            || self.state == State::Running
                && self.has_health_check
                && self.running.healthy.is_none()
    }

    /// The phase, on an agent that is being drained or not.
    pub fn phase(&self, is_draining: bool) -> Phase {
        match self.state {
            State::Running if self.is_checked() && self.running.healthy != Some(true) => {
                Phase::Unhealthy
            }
            State::Running if is_draining => Phase::Draining,
            State::Running => Phase::Running,
            State::Killing => Phase::Killing,
            // A proxy keeps using an unreachable task, which must not bring back one that was shutting down.
            State::Unreachable if self.was_told_to_stop => Phase::Killing,
            State::Unreachable => Phase::Unreachable,
            _ => Phase::Staging,
        }
    }
}

/// Whether other hosts reach the addresses in a network. `mesos-bridge` is the name of Marathon's bridge.
fn is_routed(network: &str) -> bool {
    !["", "host", "none", "bridge", "mesos-bridge"]
        .iter()
        .any(|it| it.eq_ignore_ascii_case(network))
}

/// A port that a task announces, or why it is none.
fn port(port: &objects::Port<'_>, container: &objects::Mappings<'_>) -> Result<TaskPort, Text> {
    let number = port.number.port().ok_or_else(|| match port.number.0 {
        Some(number) => Text::from(format!("port {:?}: {number} is no port", port.name.0)),
        None => Text::from(format!("port {:?} has no number", port.name.0)),
    })?;
    let mut labels = labels(&port.labels);
    let scope = match labels.get(SCOPE).map(Text::as_str) {
        Some("host") => PortScope::Host,
        Some("container") => PortScope::Container,
        _ => PortScope::Unknown,
    };
    let has_vip = labels.iter().any(|(key, _)| model::vip::is_port_label(key));
    if has_vip
        && scope != PortScope::Host
        && let Some(from) = mapped_from(port, container)
    {
        labels.insert(model::vip::MAPPED_FROM.into(), from.to_string().into());
    }
    Ok(TaskPort {
        number,
        name: Text::new(&port.name.0),
        protocol: Text::new(&port.protocol.0),
        scope,
        service_port: 0,
        labels,
    })
}

/// The port of the agent that leads to this port of the container.
fn mapped_from(port: &objects::Port<'_>, container: &objects::Mappings<'_>) -> Option<u16> {
    let all = container.docker.as_deref().into_iter().chain(&container.networks);
    let mut mappings = all.flat_map(|part| &part.own);
    let is_it = |one: &&objects::Mapping<'_>| {
        let protocol = if one.protocol.0.is_empty() { "tcp" } else { &one.protocol.0 };
        one.container.port() == port.number.port() && protocol == port.protocol.0
    };
    mappings.find(is_it)?.host.port().filter(|number| *number > 0)
}

fn host_ports(ranges: &[(u16, u16)]) -> Vec<u16> {
    let mut ports: Vec<u16> =
        ranges.iter().flat_map(|(first, last)| *first..=*last).take(MAX_PORTS).collect();
    ports.sort_unstable();
    ports.dedup();
    ports
}

fn labels(labels: &[Label<'_>]) -> TextMap {
    if labels.is_empty() {
        return TextMap::new();
    }
    let pair = |label: &Label<'_>| (Text::new(&label.key.0), Text::new(&label.value.0));
    labels.iter().map(pair).collect()
}

fn addresses(status: &objects::Status<'_>) -> Vec<TaskAddress> {
    let mut found = Vec::new();
    let mut add = |address: &str, from| {
        if let Ok(ip) = address.trim().parse::<IpAddr>() {
            let address = TaskAddress { ip, from };
            if !found.contains(&address) {
                found.push(address);
            }
        }
    };
    for network in &status.container.networks {
        network.addresses.iter().for_each(|address| add(&address.ip.0, AddressSource::NetworkInfo));
        if network.addresses.is_empty() {
            add(&network.address.0, AddressSource::NetworkInfo);
        }
    }
    for label in &status.labels {
        match &*label.key.0 {
            DOCKER_ADDRESS => add(&label.value.0, AddressSource::DockerLabel),
            MESOS_ADDRESS => add(&label.value.0, AddressSource::MesosLabel),
            _ => {}
        }
    }
    found
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_port_with_a_vip_records_the_port_of_the_agent_that_is_mapped_to_it() {
        let check = |container: &str, protocol: &str, expected: Option<&str>| {
            let port = format!(
                r#"{{"number": 80, "protocol": "{protocol}", "labels": [{{"key": "VIP_0", "value": "a:1"}}]}}"#
            );
            let text =
                format!(r#"{{"container": {container}, "discovery": {{"ports": [{port}]}}}}"#);
            let task = Task::new(&super::super::loose::parse(&text).expect("JSON"));
            assert_eq!(
                task.ports[0].labels.get(model::vip::MAPPED_FROM).map(Text::as_str),
                expected
            );
        };
        let mappings = r#"{"port_mappings": [{"host_port": 31000, "container_port": 80}]}"#;
        check(&format!(r#"{{"docker": {mappings}}}"#), "tcp", Some("31000"));
        check(&format!(r#"{{"network_infos": [{mappings}]}}"#), "tcp", Some("31000"));
        check(&format!(r#"{{"docker": {mappings}}}"#), "udp", None);
        check("{}", "tcp", None);
    }
}
