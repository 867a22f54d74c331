//! The instances whose agents are down. They stay as a last resort for as long as this load balancer reaches them. Pure.

use super::build::Inputs;
use super::datacenters::{Place, distant};
use crate::runtime::Running;
use catalog::assessment::{CheckRole, Reason};
use catalog::{IfCached, InstanceKey, NodeKey};
use model::Tenant;
use sinks::probes::Reachability;
use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

/// What is on the nodes that have failed.
#[derive(Debug, Default)]
pub struct FailedNodes {
    instances: HashSet<InstanceKey>,
    /// The addresses of the nodes and of their instances.
    ips: HashSet<IpAddr>,
    /// Those of the instances that HAProxy would use.
    used: BTreeSet<SocketAddr>,
}

impl FailedNodes {
    pub fn read(places: &[Place]) -> IfCached<FailedNodes> {
        let tenant = Tenant::DEFAULT;
        let mut failed = FailedNodes::default();

        for (datacenter, view) in places {
            let checks = view.failing_checks(tenant)?;
            for check in checks.filter(|check| CheckRole::of(check) == CheckRole::AgentDown) {
                let node = NodeKey::new(tenant, &check.node);
                let address =
                    view.node_row(&node)?.and_then(|row| row.address.parse::<IpAddr>().ok());
                failed.ips.extend(address);

                // An instance without an agent does not depend on its node.
                let rows = view.instances_on(&node)?.into_iter();
                for row in rows.filter(|row| view.assess(tenant, row).has(Reason::AgentDown)) {
                    let mut key = node.instance(&row.id);
                    if let Some(datacenter) = datacenter {
                        key.node = distant(&key.node, datacenter);
                    }
                    failed.instances.insert(key);
                    failed.ips.extend(row.address.parse::<IpAddr>().ok());
                }
            }
        }
        Ok(failed)
    }

    /// Takes the addresses that do not accept connections from the instances of failed nodes.
    pub fn remove_unreachable(
        &mut self,
        inputs: &mut Inputs,
        results: &BTreeMap<SocketAddr, Reachability>,
    ) {
        if self.instances.is_empty() {
            return;
        }

        for app in &mut Arc::make_mut(&mut inputs.apps).apps {
            for task in &mut app.tasks {
                for endpoint in &mut task.endpoints {
                    if endpoint.address.is_some_and(|it| !self.keeps(&task.instance, it, results)) {
                        endpoint.address = None;
                    }
                }
            }
        }
        for lane in &mut Arc::make_mut(&mut inputs.stored).backends {
            lane.remove_servers(|server| !self.keeps(&server.instance, server.address, results));
        }
    }

    fn keeps(
        &mut self,
        instance: &InstanceKey,
        address: SocketAddr,
        results: &BTreeMap<SocketAddr, Reachability>,
    ) -> bool {
        if !self.instances.contains(instance) {
            return true;
        }

        self.used.insert(address);
        results.get(&address).is_none_or(|result| *result == Reachability::Accepts)
    }

    /// The addresses to try. A server that is out of use for another reason can have connections too.
    pub fn addresses(&self, running: Option<&Running>) -> BTreeSet<SocketAddr> {
        if self.ips.is_empty() {
            return self.used.clone();
        }

        let servers = running.into_iter().flat_map(|it| it.backends.values()).flatten();
        let loaded = servers.filter_map(|(_, server)| server.address);

        loaded.filter(|it| self.ips.contains(&it.ip())).chain(self.used.iter().copied()).collect()
    }
}
