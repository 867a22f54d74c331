//! What the source keeps of Services, EndpointSlices and Nodes.

use super::endpoints::Endpoints;
use crate::Readiness;
use model::Text;
use std::collections::BTreeMap;
use std::fmt;
use std::net::IpAddr;

/// The name of an object in a namespace.
#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Key {
    pub namespace: Text,
    pub name: Text,
}

/// The fields of a Service that its instances depend on.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Service {
    pub kind: Kind,
    pub external_ips: Vec<Text>,
    pub ports: Vec<Port>,
    /// Whether its first family is IPv6.
    pub prefers_v6: bool,
    /// The annotations of consul-k8s, without their common prefix.
    pub annotations: Vec<(Text, Text)>,
    /// Whether a sink has written it, ours or that of consul-k8s.
    pub is_exported: bool,
    /// When it was created, in seconds of Unix time.
    pub created: i64,
}

/// The type of a Service.
#[derive(Debug, Clone, Default, PartialEq)]
pub enum Kind {
    #[default]
    ClusterIp,
    NodePort,
    /// Contains the addresses or host names of the load balancer.
    LoadBalancer(Vec<Text>),
    ExternalName(Text),
}

/// A port of a Service or of a slice.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Port {
    /// May be empty if the object has only one port.
    pub name: Text,
    pub number: u16,
    /// The port that is opened on every Node, or 0 if there is none.
    pub node_port: u16,
    /// The protocol in lower case, such as `tcp`.
    pub protocol: Text,
}

/// An EndpointSlice.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Slice {
    /// The name of its Service.
    pub service: Text,
    /// Higher for a slice that was written later.
    pub version: u64,
    pub ports: Vec<Port>,
    pub endpoints: Endpoints,
    /// Whether it has endpoints without an IP address, which are left out.
    pub has_names: bool,
}

/// An endpoint of a slice, before it is stored in [`Endpoints`].
#[derive(Debug, Clone, PartialEq)]
pub struct Endpoint {
    pub address: IpAddr,
    pub readiness: Readiness,
    pub target: Target,
    /// A hash of the target's uid, which tells a Pod from a replacement with the same name.
    pub uid: u32,
    pub node: Text,
    pub zone: Text,
    /// The name that a StatefulSet gives its Pod in DNS. It is boxed, because few endpoints have one.
    pub hostname: Option<Box<Text>>,
}

/// The object behind an endpoint, usually a Pod. Both fields are empty if there is none.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Target {
    pub kind: Text,
    pub name: Text,
}

/// The addresses of a Node.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Node {
    pub external: Vec<IpAddr>,
    pub internal: Vec<IpAddr>,
}

/// The Services and slices of one namespace, or of all namespaces.
#[derive(Debug, Default)]
pub struct Objects {
    pub services: BTreeMap<Key, Service>,
    pub slices: BTreeMap<Key, Slice>,
}

impl Key {
    /// The key of the object called `name` in the same namespace.
    pub fn beside(&self, name: &Text) -> Key {
        Key { namespace: self.namespace.clone(), name: name.clone() }
    }

    /// The Service in the id of an instance, which is `SOURCE:NAMESPACE:SERVICE:ENDPOINT`.
    pub fn in_id(id: &str) -> Option<Key> {
        let mut parts = id.split(':').skip(1);
        Some(Key { namespace: parts.next()?.into(), name: parts.next()?.into() })
    }
}

impl fmt::Display for Key {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.namespace, self.name)
    }
}

impl Service {
    /// The value of an annotation of consul-k8s.
    pub fn annotation(&self, name: &str) -> Option<&str> {
        self.annotations
            .iter()
            .find(|(key, _)| key.as_str() == name)
            .map(|(_, value)| value.as_str())
    }
}
