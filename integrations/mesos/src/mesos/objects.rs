//! The objects of both APIs as JSON has them: the master's state, and the operator API, in which ids are wrapped and
//! an agent's and a framework's descriptions are objects of their own.
//!
//! Source: Apache Mesos, `src/common/http.cpp`, `src/master/readonly_handler.cpp`, `include/mesos/v1/master/master.proto`.

use super::loose::{Loose, Number, Present, Word, element, key, object, value};
use serde::de::{IgnoredAny, MapAccess, SeqAccess};
use std::borrow::Cow;

object! {
    /// A task.
    Task {
        id: Word<'de> = "id" | "task_id",
        name: Word<'de> = "name",
        framework: Word<'de> = "framework_id",
        agent: Word<'de> = "slave_id" | "agent_id",
        state: Word<'de> = "state",
        resources: Ports = "resources",
        statuses: Vec<Status<'de>> = "statuses",
        labels: Vec<Label<'de>> = "labels",
        discovery: Discovery<'de> = "discovery",
        health_check: Present = "health_check",
        container: Mappings<'de> = "container",
    }
}

object! {
    /// A task that has ended.
    Completed {
        id: Word<'de> = "id" | "task_id",
    }
}

object! {
    /// The definition of a task's container, of its Docker part, or of one of its networks.
    Mappings {
        /// The name of a network, or Docker's mode.
        name: Word<'de> = "name" | "network",
        own: Vec<Mapping<'de>> = "port_mappings",
        docker: Option<Box<Mappings<'de>>> = "docker",
        networks: Vec<Mappings<'de>> = "network_infos",
    }
}

object! {
    /// A port of the agent that leads to one of a container.
    Mapping {
        host: Number = "host_port",
        container: Number = "container_port",
        protocol: Word<'de> = "protocol",
    }
}

object! {
    /// A status update of a task.
    Status {
        task: Word<'de> = "task_id",
        state: Word<'de> = "state",
        reason: Word<'de> = "reason",
        timestamp: Number = "timestamp",
        healthy: Option<bool> = "healthy",
        labels: Vec<Label<'de>> = "labels",
        container: Container<'de> = "container_status",
    }
}

object! {
    /// The state of a task's container.
    Container {
        networks: Vec<Network<'de>> = "network_infos",
    }
}

object! {
    /// A network of a container.
    Network {
        name: Word<'de> = "name",
        /// Before Mesos 0.26.
        address: Word<'de> = "ip_address",
        addresses: Vec<Address<'de>> = "ip_addresses",
    }
}

object! {
    /// An address in a network.
    Address {
        ip: Word<'de> = "ip_address",
    }
}

object! {
    /// A label of a task, a status or a port.
    Label {
        key: Word<'de> = "key",
        value: Word<'de> = "value",
    }
}

object! {
    /// How a task is to be found.
    Discovery {
        name: Word<'de> = "name",
        ports: Vec<Port<'de>> = "ports",
    }
}

object! {
    /// A port that a task announces.
    Port {
        number: Number = "number",
        name: Word<'de> = "name",
        protocol: Word<'de> = "protocol",
        labels: Vec<Label<'de>> = "labels",
    }
}

object! {
    /// An agent.
    Agent {
        id: Word<'de> = "id",
        hostname: Word<'de> = "hostname",
        port: Number = "port",
        pid: Word<'de> = "pid",
        drain: Present = "drain_info",
        /// In the operator API.
        info: Option<Box<Agent<'de>>> = "agent_info",
    }
}

object! {
    /// A framework.
    Framework {
        id: Word<'de> = "id",
        name: Word<'de> = "name",
        hostname: Word<'de> = "hostname",
        pid: Word<'de> = "pid",
        active: Option<bool> = "active",
        /// In the operator API.
        info: Option<Box<Framework<'de>>> = "framework_info",
    }
}

object! {
    /// What is left over of the master's state without its agents and tasks.
    State {
        pid: Word<'de> = "pid",
        leader: Word<'de> = "leader",
        elected_time: Number = "elected_time",
        recovered_agents: Vec<Present> = "recovered_slaves",
        /// `None` if there is no such list.
        agents: Option<Vec<Present>> = "slaves",
        /// `None` if there is no such list.
        frameworks: Option<Vec<Framework<'de>>> = "frameworks",
    }
}

object! {
    /// A record of the operator API.
    Record {
        kind: Word<'de> = "type",
        subscribed: Subscribed = "subscribed",
        task_added: Wrapped<Task<'de>> = "task_added",
        task_updated: Update<'de> = "task_updated",
        agent_added: Wrapped<Agent<'de>> = "agent_added",
        agent_removed: Removed<'de> = "agent_removed",
        framework_added: Wrapped<Framework<'de>> = "framework_added" | "framework_updated",
        framework_removed: Framework<'de> = "framework_removed",
    }
}

object! {
    /// A change of a task. `state` is newer than the state in `status`, which may be sent again.
    Update {
        framework: Word<'de> = "framework_id",
        status: Status<'de> = "status",
        state: Word<'de> = "state",
    }
}

object! {
    /// The removal of an agent.
    Removed {
        agent: Word<'de> = "agent_id",
    }
}

/// What is left over of the first record without the agents, frameworks and tasks.
#[derive(Debug, Default)]
pub struct Subscribed {
    /// Whether there was such an object with a cluster in it.
    pub is_present: bool,
    /// Whether the master waits for agents that it knew before.
    pub is_recovering: bool,
}

impl<'de> Loose<'de> for Subscribed {
    fn of_map<A: MapAccess<'de>>(mut map: A) -> Result<Subscribed, A::Error> {
        let mut read = Subscribed::default();
        while let Some(Word(key)) = key(&mut map)? {
            read.is_present |= key == "get_state";
            match &*key {
                "recovered_agents" => {
                    read.is_recovering |= !value::<Vec<Present>, A>(&mut map)?.is_empty();
                }
                // The lists are in objects of their own.
                "get_state" | "get_agents" => {
                    read.is_recovering |= value::<Subscribed, A>(&mut map)?.is_recovering;
                }
                _ => drop(map.next_value::<IgnoredAny>()?),
            }
        }
        Ok(read)
    }
}

/// An object that is the only value of another one.
#[derive(Debug, Default)]
pub struct Wrapped<T>(pub Option<T>);

impl<'de, T: Loose<'de>> Loose<'de> for Wrapped<T> {
    fn of_map<A: MapAccess<'de>>(mut map: A) -> Result<Wrapped<T>, A::Error> {
        let mut read = Wrapped(None);
        while key(&mut map)?.is_some() {
            read.0 = Some(value(&mut map)?);
        }
        Ok(read)
    }
}

/// The ports among the resources of a task, as ranges that include both ends.
///
/// The state has `{"ports": "[31000-31001, 32000-32000]"}`, the operator API a list of resources.
#[derive(Debug, Default)]
pub struct Ports(pub Vec<(u16, u16)>);

impl<'de> Loose<'de> for Ports {
    fn of_map<A: MapAccess<'de>>(mut map: A) -> Result<Ports, A::Error> {
        let mut ports = Ports::default();
        while let Some(Word(key)) = key(&mut map)? {
            match &*key {
                "ports" => ports = value::<RangeText, A>(&mut map)?.0,
                _ => drop(map.next_value::<IgnoredAny>()?),
            }
        }
        Ok(ports)
    }

    fn of_seq<A: SeqAccess<'de>>(mut seq: A) -> Result<Ports, A::Error> {
        let mut ports = Ports::default();
        while let Some(resource) = element::<Resource<'de>, A>(&mut seq)? {
            if resource.name.0 == "ports" {
                ports.0.extend(resource.ranges.iter().filter_map(Range::ports));
            }
        }
        Ok(ports)
    }
}

#[derive(Default)]
struct RangeText(Ports);

impl Loose<'_> for RangeText {
    fn of_text(text: Cow<'_, str>) -> RangeText {
        let text = text.trim().trim_start_matches('[').trim_end_matches(']');
        let ranges = text.split(',').filter_map(|range| {
            let (begin, end) = range.split_once('-').unwrap_or((range, range));
            let number = |text: &str| Number::of_text(text.into());
            Range { begin: number(begin), end: number(end) }.ports()
        });
        RangeText(Ports(ranges.collect()))
    }
}

object! {
    /// A resource in the operator API.
    Resource {
        name: Word<'de> = "name",
        ranges: Vec<Range> = "ranges",
    }
}

/// A range of numbers that includes both ends.
#[derive(Debug, Default)]
pub struct Range {
    begin: Number,
    end: Number,
}

impl Range {
    /// The ports in it, as the first and the last one.
    fn ports(&self) -> Option<(u16, u16)> {
        let begin = self.begin.0?.max(1.0);
        let end = self.end.0?.min(f64::from(u16::MAX));
        (begin <= end).then_some((begin as u16, end as u16))
    }
}

impl<'de> Loose<'de> for Range {
    fn of_map<A: MapAccess<'de>>(mut map: A) -> Result<Range, A::Error> {
        let mut range = Range::default();
        while let Some(Word(key)) = key(&mut map)? {
            match &*key {
                "begin" => range.begin = value(&mut map)?,
                "end" => range.end = value(&mut map)?,
                _ => drop(map.next_value::<IgnoredAny>()?),
            }
        }
        Ok(range)
    }
}
