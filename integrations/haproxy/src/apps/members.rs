//! The instances of a service to which a route leads, whichever source has registered them. Their labels do not count.

use super::datacenters::{Place, distant};
use super::endpoints::Host;
use super::own_labels;
use super::task_status::{self, TaskStatus};
use crate::app::{Condition, Endpoint, Task};
use crate::settings::Options;
use catalog::assessment::Reason;
use catalog::steering::MAX_WEIGHT;
use catalog::{IfCached, InstanceKey, NodeKey, ServiceKey, View};
use model::route::PortName;
use model::{Folded, Instance, NamedPort, Row, ServiceName, Tenant, Text};
use rutter_core::Finding;
use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::sync::Arc;

/// The instances of one service that have an address, healthy or not.
pub struct Members {
    /// For each datacenter of the sink, in the order of preference.
    places: Vec<Vec<Member>>,
    /// Whether an operator has set a weight for one of them. Registered weights alone have no effect here.
    is_weighted: bool,
    /// Why others that should get traffic have no address.
    pub unreachable: Vec<Finding>,
}

/// Which instances a route selects, and at which port.
#[derive(Clone, Copy)]
pub struct Selection<'a> {
    pub tag: Option<&'a str>,
    /// `None` for the default port.
    pub port: Option<&'a PortName>,
}

struct Member {
    row: Arc<Row<Instance>>,
    key: InstanceKey,
    host: Text,
    /// The address of its default port.
    address: SocketAddr,
    status: TaskStatus,
}

impl Members {
    pub fn read(places: &[Place], service: &ServiceName, options: &Options) -> IfCached<Members> {
        let mut unreachable = Vec::new();
        let of_place = |place| in_place(place, service, options, &mut unreachable);
        let places: Vec<Vec<Member>> = places.iter().map(of_place).collect::<IfCached<_>>()?;

        let is_weighted = places.iter().flatten().any(|it| it.row.steered.weight.is_some());
        Ok(Members { places, is_weighted, unreachable })
    }

    /// The selected tasks, from the first datacenter in which one of them gets traffic.
    pub fn tasks(&self, selection: Selection<'_>) -> Vec<Task> {
        let mut all: Vec<Vec<Task>> =
            self.places.iter().map(|members| self.tasks_among(members, selection)).collect();
        if all.is_empty() {
            return Vec::new();
        }

        let is_ready = |task: &Task| task.condition == Condition::Ready;
        let nearest = all.iter().position(|tasks| tasks.iter().any(is_ready));
        all.swap_remove(nearest.unwrap_or(0))
    }

    /// The addresses of all selected instances, whatever their health is.
    pub fn addresses(&self, selection: Selection<'_>) -> BTreeSet<SocketAddr> {
        self.places.iter().flatten().filter_map(|member| member.address_in(selection)).collect()
    }

    /// All instances with the addresses of all their ports.
    pub fn all(&self) -> impl Iterator<Item = (&InstanceKey, Vec<SocketAddr>)> {
        self.places.iter().flatten().map(|member| (&member.key, member.addresses()))
    }

    fn tasks_among(&self, members: &[Member], selection: Selection<'_>) -> Vec<Task> {
        let selected = members.iter().filter(|member| member.address_in(selection).is_some());
        let has_ready = selected.clone().any(|it| it.status == TaskStatus::In(Condition::Ready));

        let task = |member: &Member| {
            let condition = match member.status {
                TaskStatus::Out => return None,
                TaskStatus::In(condition) => condition,
                TaskStatus::LastResort if has_ready => Condition::Draining,
                TaskStatus::LastResort => Condition::Ready,
            };
            let weight = member.row.served_weights().passing.clamp(1, MAX_WEIGHT.into());

            Some(Task {
                instance: member.key.clone(),
                since: member.row.created,
                host: member.host.clone(),
                endpoints: vec![Endpoint::at(member.address_in(selection))],
                condition,
                weight: if self.is_weighted { weight.try_into().ok() } else { None },
            })
        };
        selected.filter_map(task).collect()
    }
}

impl Member {
    /// `None` if it lacks the tag or the port.
    fn address_in(&self, Selection { tag, port }: Selection<'_>) -> Option<SocketAddr> {
        if tag.is_some_and(|tag| !self.row.tags.iter().any(|own| Folded::same(own, tag))) {
            return None;
        }
        let Some(name) = port else { return Some(self.address) };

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

        members.push(Member { row: Arc::clone(row), key, host: host.name, address, status });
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
