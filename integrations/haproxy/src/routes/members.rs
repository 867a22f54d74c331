//! The instances of a service to which a route leads, whichever source has registered them. Their labels do not count.

use super::destination::Selector;
use crate::sink::datacenters::{Place, distant};
use catalog::assessment::Reason;
use catalog::steering::MAX_WEIGHT;
use catalog::{IfCached, InstanceKey, NodeKey, ServiceKey, View};
use marathon_lb::Options;
use marathon_lb::app::Condition;
use marathon_lb::apps::task_status::{self, TaskStatus};
use marathon_lb::apps::{Host, own_labels};
use marathon_lb::route::Server;
use marathon_lb::routes::server_name;
use model::{Folded, Instance, NamedPort, Row, ServiceName, Tenant, Text};
use rutter_core::Finding;
use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::sync::Arc;

/// The instances of one service that have an address, healthy or not.
#[derive(Debug, PartialEq, Eq, Default)]
pub struct Members {
    /// For each datacenter of the sink, in the order of preference.
    places: Vec<Vec<Member>>,
    /// Whether an operator has set a weight for one of them. Registered weights alone have no effect here.
    is_weighted: bool,
    /// Why others that should get traffic have no address.
    pub unreachable: Vec<Finding>,
}

#[derive(Debug, PartialEq, Eq)]
struct Member {
    row: Arc<Row<Instance>>,
    key: InstanceKey,
    host: Text,
    /// The address of its default port.
    address: SocketAddr,
    status: TaskStatus,
    /// Whether a check fails, or the agent of its node is down.
    has_failed: bool,
}

impl Members {
    pub fn read(places: &[Place], service: &ServiceName, options: &Options) -> IfCached<Members> {
        let mut unreachable = Vec::new();
        let of_place = |place| in_place(place, service, options, &mut unreachable);
        let places: Vec<Vec<Member>> = places.iter().map(of_place).collect::<IfCached<_>>()?;

        let is_weighted = places.iter().flatten().any(|it| it.row.steered.weight.is_some());
        Ok(Members { places, is_weighted, unreachable })
    }

    /// The selected instances, from the first datacenter in which one of them is healthy, or else is a last resort.
    pub fn servers(&self, selector: &Selector) -> Vec<Server> {
        let first_with = |status| {
            let has = |it: &Member| it.status == status && it.address_in(selector).is_some();
            self.places.iter().find(|members| members.iter().any(has))
        };

        let chosen = first_with(TaskStatus::In(Condition::Ready))
            .or_else(|| first_with(TaskStatus::LastResort))
            .or(self.places.first());
        chosen.map(|members| self.servers_among(members, selector)).unwrap_or_default()
    }

    /// The addresses of the selected instances, which keep their connections on a route that closes all others.
    ///
    /// A primary that has failed cannot give up its tag, and must lose its clients to its successor all the same.
    pub fn that_may_stay(&self, selector: &Selector) -> BTreeSet<SocketAddr> {
        let members = self.places.iter().flatten();
        let selected =
            Vec::from_iter(members.filter_map(|it| Some((it.address_in(selector)?, it))));
        let has_successor = selector.tag.is_some()
            && selected.iter().any(|(_, it)| it.status == TaskStatus::In(Condition::Ready));

        let staying = selected.into_iter().filter(|(_, it)| !(it.has_failed && has_successor));
        staying.map(|(address, _)| address).collect()
    }

    /// The addresses of all ports of an instance, if it is one of them.
    pub fn addresses_of(&self, instance: &InstanceKey) -> Option<Vec<SocketAddr>> {
        self.places.iter().flatten().find(|member| member.key == *instance).map(Member::addresses)
    }

    fn servers_among(&self, members: &[Member], selector: &Selector) -> Vec<Server> {
        let listed = members.iter().filter(|member| member.status != TaskStatus::Out);
        let mut selected =
            Vec::from_iter(listed.filter_map(|it| Some((it.address_in(selector)?, it))));
        let has_ready =
            selected.iter().any(|(_, it)| it.status == TaskStatus::In(Condition::Ready));

        // The successor of a lost instance can have its address. HAProxy refuses two servers of one name.
        selected.sort_by_key(|(address, it)| (*address, Reverse(it.row.created), &it.key));
        selected.dedup_by_key(|(address, _)| *address);

        let servers = selected.into_iter().map(|(address, member)| {
            let weight = member.row.served_weights().passing.clamp(1, MAX_WEIGHT.into());
            Server {
                name: server_name(&member.host, address),
                address,
                check_port: None,
                host: member.host.clone(),
                instance: member.key.clone(),
                condition: match member.status {
                    TaskStatus::In(condition) => condition,
                    _ if has_ready => Condition::Draining,
                    _ => Condition::Ready,
                },
                weight: if self.is_weighted { weight.try_into().ok() } else { None },
            }
        });
        servers.collect()
    }
}

impl Member {
    /// `None` if it lacks the tag or the port.
    fn address_in(&self, Selector { tag, target_port, .. }: &Selector) -> Option<SocketAddr> {
        if tag.as_ref().is_some_and(|tag| !self.row.tags.iter().any(|own| Folded::same(own, tag))) {
            return None;
        }
        let Some(name) = target_port else { return Some(self.address) };

        self.address_of(self.row.named_port(name.as_str())?)
    }

    fn addresses(&self) -> Vec<SocketAddr> {
        let named = self.row.ports.iter().filter_map(|port| self.address_of(port));

        [self.address].into_iter().chain(named).collect()
    }

    /// All named ports of an instance are at one IP address.
    fn address_of(&self, port: &NamedPort) -> Option<SocketAddr> {
        Some(SocketAddr::new(self.address.ip(), port.number.try_into().ok()?))
    }
}

fn in_place(
    place: &Place,
    service: &ServiceName,
    options: &Options,
    unreachable: &mut Vec<Finding>,
) -> IfCached<Vec<Member>> {
    let (datacenter, view) = place;
    let tenant = Tenant::DEFAULT;
    let mut members = Vec::new();

    for offer in view.service(&ServiceKey::new(tenant, service))? {
        let row = offer.instance;
        let assessment = view.assess(tenant, row);
        if assessment.has(Reason::UnconfirmedByMarathon) {
            continue;
        }

        let status = task_status::of(assessment, options);
        let host = Host::of(offer.node);
        let Some(address) = host.default_address(row) else {
            if status != TaskStatus::Out {
                unreachable.extend(host.why_unreachable(row));
            }
            continue;
        };

        let mut key = NodeKey::new(tenant, &offer.node.name).instance(&row.id);
        if let Some(datacenter) = datacenter {
            key.node = distant(&key.node, datacenter);
        }

        let has_failed = status == TaskStatus::Out
            || (status == TaskStatus::LastResort && assessment.has(Reason::AgentDown));
        let row = Arc::clone(row);
        members.push(Member { row, key, host: host.name, address, status, has_failed });
    }
    Ok(members)
}

/// Whether the plan of the labels would miss a service port. A Marathon app has only the ports of its own definition.
pub fn lacks_service_port(view: &View, service: &ServiceName, port: u16) -> IfCached<bool> {
    let offers = view.service(&ServiceKey::new(Tenant::DEFAULT, service))?;
    let number = port.to_string();

    let asks_for_port = |row: &Instance| {
        row.app().is_none_or(|app| app.service_ports.contains(&port))
            || own_labels(row).any(|(name, value)| name.ends_with("_PORT") && value == number)
    };
    Ok(!offers.is_empty() && !offers.iter().any(|offer| asks_for_port(offer.instance)))
}
