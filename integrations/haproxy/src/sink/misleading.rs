//! Leaves out the instances whose addresses mean something else on this load balancer. Pure.
//!
//! One team's mistake would otherwise publish HAProxy's statistics or the agent's API, or send a request round in circles
//! until no connection is left for the other sites.

use crate::render::sites::SharedPort;
use crate::routes::Stored;
use catalog::{InstanceKey, View};
use marathon_lb::app::Definition;
use marathon_lb::apps::{Apps, MAX_UNREACHABLE};
use marathon_lb::{EdgeDiagnostic, Options, has_group, labels};
use rutter_core::Finding;
use rutter_core::LoadBalancer;
use sinks::ports::Reach;
use std::net::{Ipv4Addr, SocketAddr};

/// Judges addresses for one load balancer.
pub struct Addresses<'a> {
    reach: &'a Reach,
    /// The rows of the own datacenter.
    view: &'a View,
    /// The sockets of HAProxy that all services share.
    shared: Vec<SocketAddr>,
}

impl<'a> Addresses<'a> {
    pub fn new(reach: &'a Reach, view: &'a View, options: &Options) -> Addresses<'a> {
        let own = [&options.admin_bind, &options.appid_bind].map(|bind| sockets(bind)).concat();

        Addresses { reach, view, shared: [own, for_hosts(options)].concat() }
    }

    /// Takes such addresses from the tasks of labels.
    pub fn remove_from_apps(&self, Apps { apps, diagnostics }: &mut Apps) {
        let mut found = Vec::new();

        for app in apps {
            for task in &mut app.tasks {
                for (index, endpoint) in task.endpoints.iter_mut().enumerate() {
                    let would_return =
                        |other: &LoadBalancer| has_host_at(&app.definition, index, other);
                    let Some(finding) = endpoint
                        .address
                        .and_then(|it| self.judge(it, &task.instance, would_return))
                    else {
                        continue;
                    };

                    endpoint.address = None;
                    found.push(finding);
                }
            }
        }
        report(found, diagnostics);
    }

    /// Takes such servers from the backends of routes.
    pub fn remove_from_lanes(&self, stored: &mut Stored) {
        let mut found = Vec::new();

        for lane in &mut stored.backends {
            // A name has one route, so another load balancer leads it here again, or nowhere.
            let keeps_name = lane.keeps_name;

            let has_lost_servers = lane.remove_servers(|server| {
                let finding = self.judge(server.address, &server.instance, |_| keeps_name);
                let is_misleading = finding.is_some();

                found.extend(finding);
                is_misleading
            });

            if has_lost_servers {
                let reason = "the address of an instance means something else on the load balancer; `rutter status` has the remedy";
                stored.withheld.insert(lane.service.clone(), reason);
            }
        }
        report(found, &mut stored.diagnostics);
    }

    /// `would_return` says whether a request would go round in a circle at another load balancer.
    fn judge(
        &self,
        address: SocketAddr,
        instance: &InstanceKey,
        would_return: impl Fn(&LoadBalancer) -> bool,
    ) -> Option<Finding> {
        let meaning = if self.reach.is_foreign_loopback(address, instance, self.view) {
            "is on the loopback interface of another machine"
        } else if self.shared.iter().any(|socket| self.reach.arrives_at(address, *socket)) {
            "is a port of the load balancer itself"
        } else if self.reach.is_agent(address) {
            "is a port of the load balancer's agent"
        } else if self.reach.load_balancer_at(address).is_some_and(would_return) {
            "is a port of another load balancer that serves the same name"
        } else {
            return None;
        };

        let id = instance.id.as_str().escape_debug();
        let node = instance.node.as_str().escape_debug();
        let detail = format!(
            "instance {id} on {node}: its address, {address}, {meaning}; register it with the address and port at which \
             load balancers reach the program"
        );

        let finding = Finding::bad_input("instance cannot be reached", detail);
        Some(match self.view.instance(instance) {
            Ok(Some(row)) => finding.about_service(row.service.as_str()),
            _ => finding,
        })
    }
}

/// Whether a port of an app has a host at a load balancer.
fn has_host_at(definition: &Definition, index: usize, other: &LoadBalancer) -> bool {
    let labels = labels::read(&definition.labels, definition.service_ports.len());
    let Some(port) = labels.ports.get(&index) else { return false };
    let groups = port.groups.as_ref().unwrap_or(&labels.groups);

    !port.route.hosts.is_empty() && groups.iter().any(|group| has_group(&other.groups, group))
}

/// The sockets of the ports for HTTP and HTTPS.
pub fn for_hosts(options: &Options) -> Vec<SocketAddr> {
    if !options.bind_http_https {
        return Vec::new();
    }

    [SharedPort::http(options), SharedPort::https(options)].map(|it| sockets(&it.address)).concat()
}

fn sockets(bind: &str) -> Vec<SocketAddr> {
    let sockets = bind.split(',').filter_map(|address| {
        let (host, port) = address.trim().rsplit_once(':')?;
        // A name can stand for any address.
        let ip = sinks::outside::hosts::address(host).unwrap_or(Ipv4Addr::UNSPECIFIED.into());
        Some(SocketAddr::new(ip, port.parse().ok()?))
    });
    sockets.collect()
}

/// An instance can be in several backends.
fn report(mut found: Vec<Finding>, diagnostics: &mut Vec<EdgeDiagnostic>) {
    found.sort();
    found.dedup();

    diagnostics.extend(found.into_iter().take(MAX_UNREACHABLE).map(EdgeDiagnostic::from));
}
