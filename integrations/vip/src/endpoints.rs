//! The endpoints that the instances of a service bring to virtual IPs and to service ports.

use catalog::assessment::{Reason, Treatment, policy};
use catalog::{Offer, View};
use model::vip::{Declaration, Host, Key, MAPPED_FROM, Port};
use model::{AddressSource, Instance, NamedPort, Node, Phase, PortPlace, Row, Tenant, Text};
use rutter_core::Finding;
use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

/// Where a virtual IP leads.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Endpoint {
    /// The address and port.
    pub address: SocketAddr,
    /// Whether it gets new connections.
    pub standing: Standing,
    /// Its share of new connections, while it gets any; at least 1.
    pub weight: u32,
    /// Whether the agent of its node has failed, so that the whole machine may be dead.
    pub has_failed_node: bool,
    /// The instance.
    pub instance: Arc<Row<Instance>>,
    /// Its node.
    pub node: Arc<Row<Node>>,
}

/// Whether an endpoint gets new connections. All keep those that they have.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Standing {
    /// It does.
    Ready,
    /// It does only while no endpoint is ready.
    LastResort,
    /// No: a check is critical.
    Unhealthy,
    /// No: an operator has drained it or put it in maintenance.
    Drained,
    /// No: its task is being killed.
    Killing,
}

/// What the instances of one service declare.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Service {
    /// The endpoints of each virtual IP; none if no instance runs.
    pub vips: BTreeMap<Key, Vec<Endpoint>>,
    /// The endpoints of each service port of Marathon's apps.
    pub service_ports: BTreeMap<u16, Vec<Endpoint>>,
    /// What is wrong with its labels.
    pub findings: Vec<Finding>,
}

impl Endpoint {
    /// Where the route of `port` reaches an instance; `None` if the instance does not run, or has no address.
    pub fn behind_port(view: &View, offer: &Offer, port: u16) -> Option<Endpoint> {
        let instance = offer.instance;

        // Marathon says which of a task's ports belongs to a service port.
        let mut of_task = instance.task().into_iter().flat_map(|task| &task.ports);
        let own = match of_task.find(|it| it.service_port == port && it.protocol.as_str() != "udp")
        {
            Some(announced) => Port::Announced(announced),
            None => Port::Number(u16::try_from(instance.port).ok().filter(|number| *number > 0)?),
        };

        Endpoint::at_port(view, offer, own)
    }

    /// Like [`Endpoint::behind_port`], for a route that selects one of the instance's named ports.
    pub fn at_named_port(view: &View, offer: &Offer, port: &NamedPort) -> Option<Endpoint> {
        let number = u16::try_from(port.number).ok()?;

        // A task's port may be at the task's own address.
        let mut of_task = offer.instance.task().into_iter().flat_map(|task| &task.ports);
        let own = match of_task.find(|it| it.number == number) {
            Some(announced) => Port::Announced(announced),
            None => Port::Number(number),
        };

        Endpoint::at_port(view, offer, own)
    }

    fn at_port(view: &View, offer: &Offer, port: Port) -> Option<Endpoint> {
        let address = *addresses(offer.node, offer.instance, port).first()?;
        Some(Endpoint::new(offer, address, judge(view, Tenant::DEFAULT, offer.instance)?))
    }

    fn new(offer: &Offer, address: SocketAddr, judged: Judged) -> Endpoint {
        let Judged { standing, weight, has_failed_node } = judged;
        let instance = Arc::clone(offer.instance);
        let node = Arc::clone(offer.node);

        Endpoint { address, standing, weight, has_failed_node, instance, node }
    }

    /// What the endpoint is part of: its app, or else its service.
    pub fn app(&self) -> &Text {
        self.instance.app().map_or(self.instance.service.text(), |app| &app.id)
    }

    /// Its weight among these endpoints; 0 if it gets no new connections.
    pub fn weight_among(&self, has_ready: bool) -> u32 {
        match self.standing {
            Standing::Ready => self.weight,
            Standing::LastResort if !has_ready => self.weight,
            _ => 0,
        }
    }
}

impl Service {
    /// Reads the instances of a service; with `service_ports` also the tasks of apps that declare no virtual IP.
    pub(super) fn of(
        view: &View,
        tenant: Tenant,
        offers: &[Offer],
        service_ports: bool,
    ) -> Service {
        let mut service = Service::default();
        for offer in offers {
            let declared = offer.instance.vips();
            let task = offer.instance.task().filter(|task| service_ports && task.app.is_some());
            if declared.is_empty() && task.is_none() {
                continue;
            }
            let judged = judge(view, tenant, offer.instance);
            let endpoint = |address| Some(Endpoint::new(offer, address, judged?));
            declared.into_iter().for_each(|one| service.declare(offer, one, endpoint));
            for port in task.iter().flat_map(|task| &task.ports) {
                if port.service_port > 0 && port.protocol.as_str() != "udp" {
                    let first = addresses(offer.node, offer.instance, Port::Announced(port))
                        .into_iter()
                        .next();
                    let endpoints = service.service_ports.entry(port.service_port).or_default();
                    endpoints.extend(first.and_then(endpoint));
                }
            }
        }
        service.findings.sort();
        service.findings.dedup();
        service
    }

    fn declare(
        &mut self,
        offer: &Offer,
        Declaration { label, value, read }: Declaration,
        endpoint: impl Fn(SocketAddr) -> Option<Endpoint>,
    ) {
        let mut diagnose = |cause, why: &dyn std::fmt::Display| {
            let service = offer.instance.service.text().clone();
            let detail = format!("service {service:?}: {label} = {value:?}: {why}");
            self.findings.push(Finding::bad_input(cause, detail).about_service(&service));
        };
        let (key, port) = match read {
            Ok(read) => read,
            Err(why) => return diagnose("label is ignored", &why),
        };
        let mut addresses = addresses(offer.node, offer.instance, port);
        if let Host::Address(own) = key.host {
            addresses.retain(|address| address.is_ipv4() == own.is_ipv4());
        }
        if addresses.is_empty() && offer.instance.phase == Phase::Running {
            let why = format!("the instance on {} has no IP address for it", offer.node.name);
            diagnose("instance has no address", &why);
        }
        self.vips.entry(key).or_default().extend(addresses.into_iter().filter_map(endpoint));
    }
}

/// What all endpoints of an instance have in common.
#[derive(Clone, Copy)]
struct Judged {
    standing: Standing,
    weight: u32,
    has_failed_node: bool,
}

/// Whether an instance gets connections, and its weight; `None` if it does not run, or cannot be reached.
fn judge(view: &View, tenant: Tenant, instance: &Instance) -> Option<Judged> {
    let assessment = view.assess(tenant, instance);
    let standing = match policy::VIRTUAL_IP.treat(assessment) {
        Treatment::Serve => Standing::Ready,
        Treatment::LastResort => Standing::LastResort,
        Treatment::Drain if assessment.has(Reason::Killing) => Standing::Killing,
        Treatment::Drain if assessment.is_withdrawn() => Standing::Drained,
        Treatment::Drain => Standing::Unhealthy,
        Treatment::Omit => return None,
    };

    let weights = instance.served_weights();
    let weight = if assessment.has_warning() { weights.warning } else { weights.passing };

    // A weight of 0 for warnings means that it gets no connections then.
    let standing = if weight <= 0 { standing.max(Standing::Unhealthy) } else { standing };
    Some(Judged {
        standing,
        weight: weight.clamp(1, u16::MAX.into()) as u32,
        has_failed_node: assessment.has(Reason::AgentDown),
    })
}

/// Where a port of an instance is reached.
pub fn addresses(node: &Node, instance: &Instance, port: Port) -> Vec<SocketAddr> {
    let at = |ip: Option<IpAddr>, port| {
        Vec::from_iter(ip.map(|ip| SocketAddr::new(ip.to_canonical(), port)))
    };
    let of_node = node.address.parse().ok();
    let (task, port) = match (instance.task(), port) {
        (Some(task), Port::Announced(port)) => (task, port),
        (Some(task), Port::Number(number)) => {
            return at(task.host_addresses.first().copied().or(of_node), number);
        }
        (None, Port::Number(number)) if instance.address.is_empty() => return at(of_node, number),
        (None, Port::Number(number)) => return at(instance.address.parse().ok(), number),
        (None, Port::Announced(_)) => return Vec::new(),
    };
    let agent = task.host_addresses.first().copied().or(of_node);
    let mapped = port.labels.get(MAPPED_FROM).and_then(|number| number.parse().ok());
    match (mapped, task.place(port)) {
        (Some(number), _) => at(agent, number),
        _ if port.number == 0 => Vec::new(),
        (_, PortPlace::Agent) => at(agent, port.number),
        (_, PortPlace::Unknown) => Vec::new(),
        (_, PortPlace::Task(first)) => {
            let own = task.addresses.iter().filter(|it| it.from == AddressSource::NetworkInfo);
            let others = own.map(|it| it.ip).filter(|ip| *ip != first);
            [first].into_iter().chain(others).map(|ip| SocketAddr::new(ip, port.number)).collect()
        }
    }
}
