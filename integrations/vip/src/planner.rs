//! Makes the plan for the datapaths from a view. Pure: the caller has the clock.

mod ports;

use super::plan::{Front, MAX_WEIGHT, Plan, Protocol, Target};
use super::port_routes::RoutedPorts;
use super::service_ports::AppName;
use super::settings::{Options, Prefer};
use crate::endpoints::{Endpoint, Standing};
use crate::table::Table;
use catalog::{NodeKey, View};
use model::vip::{Host, Key};
use model::{NodeName, Tenant, Text};
use ports::PlannedRoute;
use rutter_core::Finding;
use sinks::ports::{Denial, Owners};
use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::sync::Arc;
use std::time::Instant;

const TENANT: Tenant = Tenant::DEFAULT;

/// What a front serves.
#[derive(Debug, Clone)]
pub struct Served {
    /// The virtual IP; `None` for a port of a route or of an app.
    pub key: Option<Key>,
    /// Its endpoints, of both families.
    pub endpoints: Arc<[Endpoint]>,
    /// The endpoints that its route no longer selects. They keep their connections until they end.
    former: Vec<Endpoint>,
    targets: Arc<[Target]>,
}

impl Served {
    /// All endpoints that may have connections through the front.
    pub fn connected(&self) -> impl Iterator<Item = &Endpoint> {
        self.endpoints.iter().chain(&self.former)
    }
}

/// The result for one view.
#[derive(Debug, Clone, Default)]
pub struct Planned {
    pub plan: Plan,
    /// The addresses of virtual IPs, also of held names, at which connections are refused.
    pub addresses: BTreeSet<IpAddr>,
    /// The addresses at which other machines reach this one. An endpoint there may be the mapped port of a container.
    pub own_addresses: BTreeSet<IpAddr>,
    pub served: BTreeMap<Front, Served>,
    /// The routes that are meant for this proxy, also those whose ports stay closed.
    pub routes: BTreeMap<Front, PlannedRoute>,
    /// Removed endpoints whose connections go on, and until when.
    pub leaving: BTreeMap<(Front, SocketAddr), (Endpoint, Instant)>,
    /// The virtual IPs that are not served, with the reason.
    pub refused: Vec<(Key, Finding)>,
    /// The endpoints that do not get a virtual IP or a service port that they ask for, with the reason.
    pub refused_endpoints: Vec<(Endpoint, String)>,
    pub diagnostics: Vec<Finding>,
}

impl Planned {
    /// The TCP endpoints on failed nodes, whose connections would hang if the machine were dead.
    pub fn on_failed_nodes(&self) -> BTreeSet<SocketAddr> {
        let served = self.served.iter().filter(|(front, _)| front.protocol == Protocol::Tcp);
        let endpoints = served.flat_map(|(_, served)| served.connected());

        endpoints.filter(|it| it.has_failed_node).map(|it| it.address).collect()
    }
}

/// Follows views.
pub struct Planner {
    options: Options,
    node: NodeName,
    /// The addresses of this machine.
    own: BTreeSet<IpAddr>,
    /// The addresses on failed nodes that do not answer. They are no targets, so their connections are reset.
    silent: BTreeSet<SocketAddr>,
    /// Whether `own` or `silent` has changed, on which the targets of all fronts depend.
    has_new_addresses: bool,
    zone: Option<Text>,
    table: Table,
    routed: RoutedPorts,
    /// The app that has each service port.
    owners: BTreeMap<u16, AppName>,
    /// Who else owns ports on this machine.
    machine_ports: Owners,
    has_new_machine_ports: bool,
    view: Arc<View>,
    planned: Arc<Planned>,
}

impl Planner {
    pub fn new(options: Options, node: NodeName, own: BTreeSet<IpAddr>) -> Planner {
        let table = Table::new(options.service_ports.is_some());
        let (owners, view, planned) = Default::default();
        Planner {
            options,
            node,
            own,
            silent: BTreeSet::new(),
            has_new_addresses: false,
            zone: None,
            table,
            routed: RoutedPorts::default(),
            owners,
            machine_ports: Owners::default(),
            has_new_machine_ports: false,
            view,
            planned,
        }
    }

    /// Reads the next view whole.
    pub fn forget_view(&mut self) {
        self.table = Table::new(self.options.service_ports.is_some());
        self.routed = RoutedPorts::default();
        self.view = Arc::default();
        self.has_new_addresses = true;
    }

    /// Sets the addresses of this machine, at which no virtual IP may be.
    pub fn set_own(&mut self, own: BTreeSet<IpAddr>) {
        self.has_new_addresses |= own != self.own;
        self.own = own;
    }

    /// Sets the addresses of [`Planned::on_failed_nodes`] that do not answer.
    pub fn set_silent(&mut self, silent: BTreeSet<SocketAddr>) {
        self.has_new_addresses |= silent != self.silent;
        self.silent = silent;
    }

    fn is_dead(&self, endpoint: &Endpoint) -> bool {
        endpoint.has_failed_node && self.silent.contains(&endpoint.address)
    }

    /// Sets who owns the ports of this machine.
    pub fn set_machine_ports(&mut self, owners: Owners) {
        self.has_new_machine_ports |= owners != self.machine_ports;
        self.machine_ports = owners;
    }

    /// The plan for a view; the same allocation as before if nothing has changed.
    pub fn follow(&mut self, view: &Arc<View>, now: Instant) -> Arc<Planned> {
        let mut has_changed = self.table.follow(view, TENANT).unwrap_or_default();
        has_changed |=
            !view.has_vips_of(&self.view) || view.tables().nodes != self.view.tables().nodes;
        if self.options.service_ports.is_some() {
            has_changed |= self.routed.follow(view);
            has_changed |= !view.has_apps_of(&self.view);
        }
        has_changed |= self.planned.leaving.values().any(|(_, until)| *until <= now);
        has_changed |= std::mem::take(&mut self.has_new_machine_ports);
        let has_new_addresses = std::mem::take(&mut self.has_new_addresses);
        self.view = Arc::clone(view);
        if has_changed || has_new_addresses || self.has_outdated_former() {
            let own = view.node_row(&NodeKey::new(TENANT, &self.node)).ok().flatten();
            let configured = Some(&self.options.availability_zone).filter(|zone| !zone.is_empty());
            let zone = own.and_then(|node| node.availability_zone());
            let zone = zone.cloned().or(configured.map(Text::new));
            let is_same_zone = std::mem::replace(&mut self.zone, zone) == self.zone;
            let own_addresses = self.own.iter().filter(|ip| !ip.is_loopback()).copied().collect();
            let mut planned = Planned { own_addresses, ..Planned::default() };
            self.add_vips(&mut planned, is_same_zone && !has_new_addresses);
            self.add_ports(&mut planned);
            planned.plan =
                planned.served.iter().map(|(at, it)| (*at, Arc::clone(&it.targets))).collect();
            self.add_leaving(&mut planned, now);
            let findings = self.table.findings();
            planned.diagnostics.extend(findings.cloned());
            self.planned = Arc::new(planned);
        }
        Arc::clone(&self.planned)
    }

    /// Names come before explicit addresses, so a name keeps an address and port that both have.
    fn add_vips(&self, planned: &mut Planned, is_same_place: bool) {
        let view = &self.view;
        let ranges = &self.options.ranges;
        for range in ranges.iter().filter(|range| range.first().is_ipv4()) {
            let assigned = view.vip_names(TENANT, *range).map(|(_, row)| row.address);
            planned.addresses.extend(assigned.filter(|ip| !self.own.contains(ip)));
        }
        let of_machines = std::cell::LazyCell::new(|| self.addresses_of_machines());
        for (key, endpoints) in self.table.vips() {
            let mut refuse = |cause, why: String| {
                let mut finding = Finding::bad_input(cause, format!("{key}: {why}"));
                if let Some(first) = endpoints.first() {
                    finding = finding.about_service(first.instance.service.as_str());
                }

                let with_reason = endpoints.iter().map(|it| (it.clone(), finding.detail.clone()));
                planned.refused_endpoints.extend(with_reason);
                planned.refused.push((key.clone(), finding));
            };
            let addresses: Vec<IpAddr> = match &key.host {
                Host::Name(name) => {
                    ranges.iter().filter_map(|it| view.vip_address(TENANT, *it, name)).collect()
                }
                Host::Address(ip) => vec![*ip],
            };
            let lacks_address =
                matches!(key.host, Host::Name(_)) && !addresses.iter().any(IpAddr::is_ipv4);
            if lacks_address && view.vip_ranges(TENANT).any(|(it, _)| ranges.contains(&it)) {
                refuse(
                    "range is full",
                    "it has no address; enlarge range, or lower address_hold".to_owned(),
                );
            }
            for ip in addresses {
                let front =
                    Front { address: SocketAddr::new(ip, key.port), protocol: key.protocol };
                let is_explicit = matches!(key.host, Host::Address(_));
                if ip.is_ipv6() && !is_explicit && !endpoints.iter().any(|it| it.address.is_ipv6())
                {
                    continue;
                } else if is_explicit
                    && !self.options.explicit_ranges.iter().any(|it| it.contains(ip))
                {
                    refuse("address is not allowed", "it is outside of explicit_ranges; put a name in the label, or add its network there".to_owned());
                } else if is_explicit && !ip.is_loopback() && of_machines.contains(&ip) {
                    refuse(
                        "address is not allowed",
                        "it is that of a node; change the label".to_owned(),
                    );
                } else if !ip.is_loopback() && self.own.contains(&ip) {
                    refuse("address is not allowed", format!("{ip} is this node's; change range"));
                } else if let Some(denial) = self.denial_of_vip(front, endpoints) {
                    let Finding { cause, detail, .. } = denial.finding(key.port);
                    refuse(cause, detail);
                } else if let Entry::Vacant(free) = planned.served.entry(front) {
                    let known = self.planned.served.get(&front);
                    let known =
                        known.filter(|it| is_same_place && Arc::ptr_eq(&it.endpoints, endpoints));
                    free.insert(
                        known.cloned().unwrap_or_else(|| self.serve(front, Some(key), endpoints)),
                    );
                    planned.addresses.insert(ip);
                } else {
                    refuse(
                        "address is taken",
                        "a name has this address and port; change the label".to_owned(),
                    );
                }
            }
        }
    }

    /// Why a virtual IP must not have its port. Only at `localhost` can it get connections that are meant for others.
    fn denial_of_vip(&self, front: Front, endpoints: &[Endpoint]) -> Option<Denial> {
        let ip = front.address.ip();
        if front.protocol != Protocol::Tcp
            || (ip != Ipv4Addr::LOCALHOST && ip != Ipv6Addr::LOCALHOST)
        {
            return None;
        }

        let service = endpoints.first().map_or("", |it| it.instance.service.as_str());
        let denial = self.machine_ports.denial(front.address, service);
        denial.filter(|denial| !matches!(denial, Denial::OutOfRange(_)))
    }

    fn addresses_of_machines(&self) -> BTreeSet<IpAddr> {
        let nodes = self.view.nodes(TENANT).map(|nodes| nodes.value).unwrap_or_default();
        let of_nodes = nodes.into_iter().filter_map(|node| node.address.parse().ok());
        of_nodes.chain(self.own.iter().copied()).collect()
    }

    fn serve(&self, front: Front, key: Option<&Key>, endpoints: &Arc<[Endpoint]>) -> Served {
        let fits =
            |it: &&Endpoint| key.is_none() || it.address.is_ipv4() == front.address.is_ipv4();
        // An endpoint at the front itself would get its own connections, without end.
        let is_front = |it: &Endpoint| {
            let is_here = it.address.ip().is_loopback() || self.own.contains(&it.address.ip());
            it.address == front.address
                || front.address.ip().is_unspecified()
                    && is_here
                    && it.address.port() == front.address.port()
        };
        let usable =
            || endpoints.iter().filter(fits).filter(|it| !is_front(it) && !self.is_dead(it));
        let has_ready = usable().any(|it| it.standing == Standing::Ready);
        let highest = usable().map(|it| it.weight).fold(u32::from(MAX_WEIGHT), u32::max);
        let target = |it: &Endpoint| Target {
            address: it.address,
            weight: (it.weight_among(has_ready) * u32::from(MAX_WEIGHT)).div_ceil(highest) as u16,
            is_near: self.is_near(it),
        };
        Served {
            key: key.cloned(),
            endpoints: Arc::clone(endpoints),
            former: Vec::new(),
            targets: usable().map(target).collect(),
        }
    }

    fn is_near(&self, endpoint: &Endpoint) -> bool {
        match self.options.prefer {
            Prefer::None => false,
            Prefer::Node => {
                let is_own = |ip: IpAddr| !ip.is_loopback() && self.own.contains(&ip);
                endpoint.node.name.fold() == self.node.fold()
                    || endpoint.node.address.parse().is_ok_and(is_own)
            }
            Prefer::AvailabilityZone => {
                let zone = endpoint.instance.availability_zone(&endpoint.node);
                zone.is_some() && zone == self.zone.as_ref()
            }
        }
    }

    /// Keeps the TCP endpoints that were removed after an orderly end, without weight.
    fn add_leaving(&self, planned: &mut Planned, now: Instant) {
        let mut leaving = self.planned.leaving.clone();
        for (front, old) in
            self.planned.served.iter().filter(|(it, _)| it.protocol == Protocol::Tcp)
        {
            if planned.plan.get(front).is_some_and(|new| Arc::ptr_eq(new, &old.targets)) {
                continue;
            }
            let is_target = |it: &&Endpoint| old.targets.iter().any(|to| to.address == it.address);
            let is_orderly =
                |it: &&Endpoint| !matches!(it.standing, Standing::Ready | Standing::Unhealthy);
            for one in old.connected().filter(is_orderly).filter(is_target) {
                leaving
                    .insert((*front, one.address), (one.clone(), now + self.options.drain_timeout));
            }
        }
        leaving.retain(|(front, address), (_, until)| {
            let targets = planned.plan.get(front).map_or(&[][..], |targets| targets);
            // A leaving endpoint keeps the service port open, which a local instance may need now.
            let is_displaced = self.options.service_ports == Some(front.address.ip())
                && self.machine_ports.occupant(front.address).is_some();
            let is_ended = *until <= now
                || is_displaced
                || planned.closes_connections(front)
                || self.silent.contains(address);
            let stays = !is_ended && targets.iter().all(|it| it.address != *address);
            if stays {
                let own = Target::weightless(*address);
                planned.plan.insert(*front, targets.iter().copied().chain([own]).collect());
                planned.addresses.extend(self.planned.addresses.get(&front.address.ip()));
            }
            stays
        });
        planned.leaving = leaving;
    }
}

#[cfg(test)]
mod tests;
