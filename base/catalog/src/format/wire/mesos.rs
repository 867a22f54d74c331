//! The messages of `model::Mesos`, since format 4. An address has 4 or 16 bytes.

use super::Texts;
use prost::{Message, Oneof};

#[derive(Clone, PartialEq, Message)]
pub(in crate::format) struct Mesos {
    #[prost(oneof = "Role", tags = "1, 2, 3, 4")]
    pub role: Option<Role>,
}

#[derive(Clone, PartialEq, Oneof)]
pub(in crate::format) enum Role {
    #[prost(message, tag = "1")]
    Task(Task),
    #[prost(message, tag = "2")]
    Framework(Framework),
    #[prost(message, tag = "3")]
    Agent(Agent),
    #[prost(message, tag = "4")]
    Master(Master),
}

#[derive(Clone, PartialEq, Message)]
pub(in crate::format) struct Task {
    #[prost(string, tag = "1")]
    pub id: String,
    #[prost(string, tag = "2")]
    pub name: String,
    #[prost(string, tag = "3")]
    pub discovery_name: String,
    #[prost(string, tag = "4")]
    pub framework: String,
    #[prost(string, tag = "5")]
    pub agent: String,
    #[prost(bytes = "vec", repeated, tag = "6")]
    pub host_addresses: Vec<Vec<u8>>,
    #[prost(message, repeated, tag = "7")]
    pub addresses: Vec<TaskAddress>,
    #[prost(uint32, repeated, tag = "8")]
    pub host_ports: Vec<u32>,
    #[prost(message, repeated, tag = "9")]
    pub ports: Vec<TaskPort>,
    /// Since format 5.
    #[prost(message, optional, boxed, tag = "10")]
    pub app: Option<Box<App>>,
}

#[derive(Clone, PartialEq, Message)]
pub(in crate::format) struct App {
    #[prost(string, tag = "1")]
    pub id: String,
    #[prost(string, tag = "2")]
    pub version: String,
    #[prost(uint32, tag = "3")]
    pub instances: u32,
    #[prost(uint32, repeated, tag = "4")]
    pub service_ports: Vec<u32>,
    #[prost(message, repeated, tag = "5")]
    pub checks: Vec<AppCheck>,
    #[prost(string, tag = "6")]
    pub scaled: String,
}

/// Since format 16.
#[derive(Clone, PartialEq, Message)]
pub(in crate::format) struct DefinedApp {
    #[prost(message, required, tag = "1")]
    pub app: App,
    #[prost(string, tag = "2")]
    pub service: String,
    #[prost(message, required, tag = "3")]
    pub labels: Texts,
    #[prost(bool, tag = "4")]
    pub is_suspended: bool,
}

#[derive(Clone, PartialEq, Message)]
pub(in crate::format) struct AppCheck {
    #[prost(string, tag = "1")]
    pub protocol: String,
    #[prost(string, tag = "2")]
    pub path: String,
    #[prost(uint32, optional, tag = "3")]
    pub port_index: Option<u32>,
    #[prost(uint32, optional, tag = "4")]
    pub port: Option<u32>,
    #[prost(uint32, tag = "5")]
    pub interval_s: u32,
    #[prost(uint32, tag = "6")]
    pub timeout_s: u32,
    #[prost(uint32, tag = "7")]
    pub grace_period_s: u32,
    #[prost(uint32, tag = "8")]
    pub max_failures: u32,
}

#[derive(Clone, PartialEq, Message)]
pub(in crate::format) struct TaskAddress {
    #[prost(bytes = "vec", tag = "1")]
    pub ip: Vec<u8>,
    /// 0 network info, 1 Docker's label, 2 the Mesos containerizer's label.
    #[prost(uint32, tag = "2")]
    pub from: u32,
}

#[derive(Clone, PartialEq, Message)]
pub(in crate::format) struct TaskPort {
    #[prost(uint32, tag = "1")]
    pub number: u32,
    #[prost(string, tag = "2")]
    pub name: String,
    #[prost(string, tag = "3")]
    pub protocol: String,
    /// 0 unknown, 1 host, 2 container.
    #[prost(uint32, tag = "4")]
    pub scope: u32,
    #[prost(uint32, tag = "5")]
    pub service_port: u32,
    #[prost(message, optional, tag = "6")]
    pub labels: Option<Texts>,
}

#[derive(Clone, PartialEq, Message)]
pub(in crate::format) struct Framework {
    #[prost(string, tag = "1")]
    pub name: String,
    #[prost(bytes = "vec", repeated, tag = "2")]
    pub addresses: Vec<Vec<u8>>,
    #[prost(uint32, tag = "3")]
    pub port: u32,
    #[prost(bool, tag = "4")]
    pub is_active: bool,
}

#[derive(Clone, PartialEq, Message)]
pub(in crate::format) struct Agent {
    #[prost(bytes = "vec", repeated, tag = "1")]
    pub addresses: Vec<Vec<u8>>,
    #[prost(uint32, tag = "2")]
    pub port: u32,
}

#[derive(Clone, PartialEq, Message)]
pub(in crate::format) struct Master {
    #[prost(bytes = "vec", repeated, tag = "1")]
    pub addresses: Vec<Vec<u8>>,
    #[prost(uint32, tag = "2")]
    pub port: u32,
    #[prost(uint32, tag = "3")]
    pub position: u32,
    #[prost(bool, tag = "4")]
    pub is_leader: bool,
}
