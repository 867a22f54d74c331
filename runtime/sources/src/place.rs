//! Finds the node of an instance, given only the host that its source names.
//!
//! | host | node |
//! |---|---|
//! | empty, `localhost`, or an address of this machine | the node of this process |
//! | the address or the name of a node that an agent serves | that node |
//! | any other | one of its own: `ip-10-0-0-5`, `ip-fd00--5`, `db1-example-com` |

use catalog::{IfCached, View};
use model::{Index, NodeName, Owner, Tenant, Text};
use rutter_core::AgentTokens;
use std::collections::BTreeMap;
use std::net::IpAddr;

/// The node of this process and how it can be reached.
#[derive(Debug, Clone, Default)]
pub struct ThisNode {
    /// Its name.
    pub name: NodeName,
    /// The addresses of the machine.
    pub addresses: Vec<IpAddr>,
    /// The agent's tokens, with which a source writes unless its block names one.
    pub tokens: AgentTokens,
}

/// The nodes that agents serve, by what a source may call their hosts.
#[derive(Debug)]
pub struct Places {
    this: ThisNode,
    served: BTreeMap<String, NodeName>,
    /// The last change of a node in the view that they were taken from.
    index: Index,
}

/// The node and address of an instance.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Place {
    /// The node.
    pub node: NodeName,
    /// The instance's own address; empty where the node's is meant.
    pub address: Text,
    /// Whether the node stands for the host alone, and gets its address.
    pub is_made: bool,
}

impl Places {
    /// Those that a view shows.
    pub fn new(this: &ThisNode, view: &View) -> IfCached<Places> {
        let mut served = BTreeMap::new();
        for node in view.nodes(Tenant::DEFAULT)?.value {
            if node.owner == Owner::leader() {
                served.insert(node.name.fold().to_string(), node.name.clone());
                served.insert(canonical(&node.address), node.name.clone());
            }
        }
        Ok(Places { this: this.clone(), served, index: last_change_of_nodes(view) })
    }

    /// Those that suffice for instances without a host. A client agent need not hold the other nodes for them.
    pub fn local(this: &ThisNode) -> Places {
        Places { this: this.clone(), served: BTreeMap::new(), index: Index::default() }
    }

    /// Whether no node of this view has changed since they were taken.
    pub fn is_of(&self, view: &View) -> bool {
        self.index == last_change_of_nodes(view)
    }

    /// Whether both have the same nodes.
    pub fn serves_as(&self, other: &Places) -> bool {
        self.served == other.served
    }

    /// The place of an instance on this host.
    pub fn of(&self, host: &str) -> Place {
        let known = canonical(host);
        let ip = known.parse::<IpAddr>().ok();
        let is_ours = match ip {
            Some(ip) => ip.is_loopback() || self.this.addresses.contains(&ip),
            None => {
                known.is_empty() || known == LOCALHOST || known == self.this.name.fold().as_str()
            }
        };
        let address = match ip {
            Some(_) => known.as_str(),
            None if known == LOCALHOST => "127.0.0.1",
            None => "",
        };
        if is_ours {
            return Place { node: self.this.name.clone(), address: address.into(), is_made: false };
        }
        match self.served.get(&known) {
            Some(node) => Place { node: node.clone(), address: address.into(), is_made: false },
            None => Place { node: own_node(&known), address: Text::new(&known), is_made: true },
        }
    }
}

fn last_change_of_nodes(view: &View) -> Index {
    let tables = view.tables();
    tables.nodes.max(tables.node_removed)
}

const LOCALHOST: &str = "localhost";

/// A host as it is compared: an address in its canonical form, a name in small letters without its last dot.
fn canonical(host: &str) -> String {
    match host.parse::<IpAddr>() {
        Ok(ip) => ip.to_canonical().to_string(),
        Err(_) => host.trim_end_matches('.').to_lowercase(),
    }
}

/// The name of the node that stands for a host without an agent. It has no dots, so that DNS finds it.
fn own_node(host: &str) -> NodeName {
    let name = host.replace(['.', ':'], "-");
    let is_address = host.parse::<IpAddr>().is_ok();
    let name = if is_address { format!("ip-{name}") } else { name };
    NodeName::from(name.as_str())
}

#[cfg(test)]
mod tests {
    use super::*;
    use catalog::Command;
    use doubles::FakeCatalog;
    use model::Node;

    #[test]
    fn a_host_belongs_to_the_node_whose_agent_serves_it() {
        let catalog = FakeCatalog::new(catalog::Acl::Off);
        let node = |name: &str, address: &str| {
            let node = Node { name: name.into(), address: address.into(), ..Node::default() };
            Command::PutNode(node)
        };
        catalog.write_as(Owner::leader(), vec![node("Db", "10.0.0.5"), node("six", "fd00:0::6")]);
        catalog.write(vec![node("by-hand", "10.0.0.7")]);
        let view = catalog.access().reader.view();
        let this = ThisNode {
            name: "n1".into(),
            addresses: vec!["10.0.0.1".parse().expect("an address")],
            ..ThisNode::default()
        };
        let places = Places::new(&this, &view).expect("all is held");
        for (host, node, address, is_made) in [
            ("", "n1", "", false),
            ("localhost", "n1", "127.0.0.1", false),
            ("127.0.0.7", "n1", "127.0.0.7", false),
            ("10.0.0.1", "n1", "10.0.0.1", false),
            ("N1", "n1", "", false),
            ("10.0.0.5", "Db", "10.0.0.5", false),
            ("DB", "Db", "", false),
            ("fd00:0::6", "six", "fd00::6", false),
            ("10.0.0.7", "ip-10-0-0-7", "10.0.0.7", true),
            ("fd00::7", "ip-fd00--7", "fd00::7", true),
            ("Web1.example.com.", "web1-example-com", "web1.example.com", true),
        ] {
            let expected = Place { node: node.into(), address: address.into(), is_made };
            assert_eq!(places.of(host), expected, "{host}");
        }
    }
}
