//! Decides whether a proxy may open a port for a service. Pure.
//!
//! A port belongs to the first of these that wants it:
//!
//! 1. a listener of this agent,
//! 2. an instance on this machine,
//! 3. the service to which its route leads, with or without instances,
//! 4. an app or service that names it in its definition or in a label. Among these, a proxy keeps the present holder.

use super::PortRoutes;
use super::local::{LocalPorts, PROXY_KEY, RETENTION};
use catalog::View;
use model::{Folded, Tenant, Text};
use rutter_core::Finding;
use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::ops::RangeInclusive;

/// The owners of a machine's ports at one moment. The default denies nothing.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Owners {
    /// What listens at each port, in order of precedence.
    occupants: BTreeMap<u16, Vec<Occupant>>,
    reservations: BTreeMap<u16, Reservation>,
    allowed: Option<RangeInclusive<u16>>,
    /// The service of each Marathon app, by the app's id.
    services_of_apps: BTreeMap<Text, Folded>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
struct Occupant {
    ip: IpAddr,
    denial: Denial,
}

#[derive(Debug, Clone, PartialEq, Eq)]
struct Reservation {
    service: Folded,
    denial: Denial,
}

/// Why a proxy must not open a port. The name of a service is `None` if the proxy's token may not read it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Denial {
    /// This agent listens there.
    Listener,
    /// An instance of this service is registered there.
    Instance(Option<Folded>),
    /// An instance of this service was registered there a moment ago.
    StoppedInstance(Option<Folded>),
    /// This other service has reserved the port.
    Reserved(Option<Folded>),
    /// The operator allows only these ports.
    OutOfRange(RangeInclusive<u16>),
}

impl Owners {
    pub(super) fn of(
        view: &View,
        routes: &PortRoutes,
        listeners: &[SocketAddr],
        local: &LocalPorts,
        allowed: Option<RangeInclusive<u16>>,
        may_read: impl Fn(&str) -> bool,
    ) -> Owners {
        let mut owners = Owners { allowed, ..Owners::default() };
        let shown = |service: &Folded| may_read(service.as_str()).then(|| service.clone());

        for address in listeners {
            owners.occupy(*address, Denial::Listener);
        }
        for port in local.all() {
            let name = shown(&port.service);
            let denial = if local.is_retained(port) {
                Denial::StoppedInstance(name)
            } else {
                Denial::Instance(name)
            };
            owners.occupy(port.address, denial);
        }

        for (port, stored) in routes.by_port() {
            let service = stored.route.service.fold();
            let name = if stored.route.is_hidden() { None } else { shown(&service) };

            owners
                .reservations
                .insert(*port, Reservation { service, denial: Denial::Reserved(name) });
        }

        let apps = view.apps(Tenant::DEFAULT).into_iter().flatten();
        owners.services_of_apps =
            apps.map(|row| (row.app.id.clone(), row.service.fold())).collect();

        owners
    }

    fn occupy(&mut self, address: SocketAddr, denial: Denial) {
        self.occupants
            .entry(address.port())
            .or_default()
            .push(Occupant { ip: address.ip(), denial });
    }

    /// Why a proxy must not listen at an address for `app`, which is a service's name or the id of a Marathon app.
    pub fn denial(&self, address: SocketAddr, app: &str) -> Option<Denial> {
        if let Some(denial) = self.occupant(address) {
            return Some(denial);
        }

        // A reservation covers all addresses, because clients may use any of them.
        if let Some(reservation) = self.reservations.get(&address.port())
            && !Folded::same(reservation.service.as_str(), self.service_of(app))
        {
            return Some(reservation.denial.clone());
        }

        self.outside_range(address.port())
    }

    /// Why a proxy must not listen at an address for the route of that port.
    ///
    /// Reservations do not count. They can come from a newer view than the proxy's route, and would then close the port
    /// in the middle of a switch between two services.
    pub fn denial_of_route(&self, address: SocketAddr) -> Option<Denial> {
        self.occupant(address).or_else(|| self.outside_range(address.port()))
    }

    fn outside_range(&self, port: u16) -> Option<Denial> {
        self.allowed.clone().filter(|range| !range.contains(&port)).map(Denial::OutOfRange)
    }

    /// The listener or local instance whose connections a socket at this address would get.
    pub fn occupant(&self, address: SocketAddr) -> Option<Denial> {
        let ip = address.ip();
        let mut occupants = self.occupants.get(&address.port())?.iter();
        let found = occupants
            .find(|other| other.ip == ip || other.ip.is_unspecified() || ip.is_unspecified())?;

        Some(found.denial.clone())
    }

    /// The service of a Marathon app. Any other name is returned as it is.
    pub fn service_of<'a>(&'a self, app: &'a str) -> &'a str {
        self.services_of_apps.get(app).map_or(app, Folded::as_str)
    }
}

impl Denial {
    /// The finding for the service that does not get the port.
    pub fn finding(&self, port: u16) -> Finding {
        Finding::bad_input("port is not opened", self.sentence(port, describe))
    }

    /// The reason for readers who may not know which service has the port.
    pub fn reason_without_names(&self, port: u16) -> String {
        self.sentence(port, |_| "a service".to_owned())
    }

    fn sentence(&self, port: u16, describe: fn(Option<&Folded>) -> String) -> String {
        let reason = match self {
            Denial::Listener => "belongs to this agent; choose another port".to_owned(),
            Denial::Instance(service) => format!(
                "belongs to an instance of {} on this machine; change one of the two ports, or if that instance stands \
                 for this proxy, give it the metadata {PROXY_KEY}=true",
                describe(service.as_ref())
            ),
            Denial::StoppedInstance(service) => format!(
                "belongs to a stopped instance of {} on this machine; it is opened if that instance stays away for {} s",
                describe(service.as_ref()),
                RETENTION.as_secs()
            ),
            Denial::Reserved(service) => {
                format!("is reserved for {}; choose another port", describe(service.as_ref()))
            }
            Denial::OutOfRange(range) => format!(
                "is not allowed by this agent's block service_ports; choose a port from {} to {}",
                range.start(),
                range.end()
            ),
        };

        format!("port {port} {reason}")
    }
}

fn describe(service: Option<&Folded>) -> String {
    match service {
        Some(name) => format!("the service {}", name.as_str().escape_debug()),
        None => "a service that the sink's token may not read".to_owned(),
    }
}
