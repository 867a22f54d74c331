//! The nodes, services and orchestrators that every day has.

use std::fmt;
use std::net::Ipv4Addr;

use serde::{Deserialize, Serialize};

/// A machine that runs rutter.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Node {
    S1,
    S2,
    S3,
    A1,
    A2,
    /// A client agent that runs HAProxy, the virtual IPs and a template, and no application.
    Edge,
    /// The server of the second datacenter, on the days that have one.
    T1,
    /// The client agent of the second datacenter.
    B1,
}

impl Node {
    /// The nodes of dc1, which the following lists divide.
    pub const ALL: [Node; 6] = [Node::S1, Node::S2, Node::S3, Node::A1, Node::A2, Node::Edge];
    pub const SERVERS: [Node; 3] = [Node::S1, Node::S2, Node::S3];
    pub const AGENTS: [Node; 3] = [Node::A1, Node::A2, Node::Edge];

    /// The machines that run applications. Each of them is also an agent of Mesos.
    pub const WORKERS: [Node; 2] = [Node::A1, Node::A2];

    /// The nodes of dc2.
    pub const SECONDARY: [Node; 2] = [Node::T1, Node::B1];

    pub fn name(self) -> &'static str {
        match self {
            Node::S1 => "s1",
            Node::S2 => "s2",
            Node::S3 => "s3",
            Node::A1 => "a1",
            Node::A2 => "a2",
            Node::Edge => "edge",
            Node::T1 => "t1",
            Node::B1 => "b1",
        }
    }

    pub fn address(self) -> Ipv4Addr {
        Ipv4Addr::new(10, 0, 77, self as u8 + 1)
    }

    pub fn datacenter(self) -> Datacenter {
        if Node::SECONDARY.contains(&self) { Datacenter::Secondary } else { Datacenter::Primary }
    }

    /// Whether it is a server of dc1.
    pub fn is_server(self) -> bool {
        Node::SERVERS.contains(&self)
    }
}

impl fmt::Display for Node {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(self.name())
    }
}

/// One of the two datacenters.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Datacenter {
    Primary,
    Secondary,
}

impl Datacenter {
    pub const BOTH: [Datacenter; 2] = [Datacenter::Primary, Datacenter::Secondary];

    pub fn name(self) -> &'static str {
        match self {
            Datacenter::Primary => "dc1",
            Datacenter::Secondary => "dc2",
        }
    }

    pub fn other(self) -> Datacenter {
        match self {
            Datacenter::Primary => Datacenter::Secondary,
            Datacenter::Secondary => Datacenter::Primary,
        }
    }
}

/// A service whose answers are judged.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Service {
    /// Defined in the configuration files of the workers.
    Billing,
    /// Registers itself through the API of the agent on its machine.
    Search,
    /// An app of Marathon with two tasks.
    Shop,
    /// An app of Marathon with one task, and with a host name in HAProxy.
    Wiki,
    /// A service of ECS.
    Cart,
    /// A Service of Kubernetes, on the days that have Kubernetes.
    Feed,
}

impl Service {
    /// The services that agents register. The sink for Kubernetes exports these.
    pub const OF_AGENTS: [Service; 2] = [Service::Billing, Service::Search];

    pub const OF_MARATHON: [Service; 2] = [Service::Shop, Service::Wiki];

    pub fn name(self) -> &'static str {
        match self {
            Service::Billing => "billing",
            Service::Search => "search",
            Service::Shop => "shop",
            Service::Wiki => "wiki",
            Service::Cart => "cart",
            Service::Feed => "feed",
        }
    }

    /// The orchestrators that know its instances. Any one of them is enough to learn that an instance has ended.
    pub fn orchestrators(self) -> &'static [Orchestrator] {
        match self {
            Service::Billing | Service::Search => &[],
            Service::Shop | Service::Wiki => &[Orchestrator::Marathon, Orchestrator::Mesos],
            Service::Cart => &[Orchestrator::Ecs],
            Service::Feed => &[Orchestrator::Kubernetes],
        }
    }

    /// The port that HAProxy opens for it.
    pub fn frontend_port(self) -> u16 {
        10_000 + self as u16
    }
}

impl fmt::Display for Service {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(self.name())
    }
}

/// A service that only a mishap of the load balancer publishes, and that clients reach only through HAProxy.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Website {
    /// It works before a template goes bad.
    Blog,
    /// It is published while a template is bad.
    Kiosk,
    /// Some of its instances have wrong labels.
    Portal,
}

impl Website {
    pub fn name(self) -> &'static str {
        match self {
            Website::Blog => "blog",
            Website::Kiosk => "kiosk",
            Website::Portal => "portal",
        }
    }

    /// The port that HAProxy opens for it.
    pub fn port(self) -> u16 {
        10_200 + self as u16
    }
}

impl fmt::Display for Website {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(self.name())
    }
}

/// A template of the HAProxy sink that an operator edits.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Template {
    /// It is rendered for each service, so a mistake in it looks like a mistake of each service.
    BackendHead,
    /// It is rendered once, and belongs to no service.
    HttpFrontendHead,
}

impl Template {
    pub const ALL: [Template; 2] = [Template::BackendHead, Template::HttpFrontendHead];

    pub fn file_name(self) -> &'static str {
        match self {
            Template::BackendHead => "HAPROXY_BACKEND_HEAD",
            Template::HttpFrontendHead => "HAPROXY_HTTP_FRONTEND_HEAD",
        }
    }
}

/// A system that the servers read with a source.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Orchestrator {
    Marathon,
    Mesos,
    Ecs,
    Kubernetes,
}

impl Orchestrator {
    pub const ALL: [Orchestrator; 4] =
        [Orchestrator::Marathon, Orchestrator::Mesos, Orchestrator::Ecs, Orchestrator::Kubernetes];

    /// The kind of its source in the configuration.
    pub fn name(self) -> &'static str {
        match self {
            Orchestrator::Marathon => "marathon",
            Orchestrator::Mesos => "mesos",
            Orchestrator::Ecs => "ecs",
            Orchestrator::Kubernetes => "kubernetes",
        }
    }

    pub fn port(self) -> u16 {
        match self {
            Orchestrator::Marathon => 8080,
            Orchestrator::Mesos => 5050,
            Orchestrator::Ecs => 4566,
            Orchestrator::Kubernetes => 6443,
        }
    }
}

/// How the cluster got TLS, a gossip key and ACLs.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Protection {
    None,
    /// As in `tls.md`: servers have certificates in files, and agents get theirs from the servers.
    AutoEncrypt,
    /// By `rutter operator secure`, after the servers had started.
    OperatorSecure,
    /// By `rutter init` and invitations, as in the production guide.
    Init,
}
