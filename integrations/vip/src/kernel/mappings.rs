//! Finds out where the mapped ports of this machine lead, such as the host ports of containers.
//!
//! The kernel translates a flow only once. So a virtual IP that leads to such a port would reach no program, and must lead
//! directly to the container. Other programs' rules cannot be read reliably, so a probe asks the kernel: it begins a flow,
//! and looks up in conntrack where that has gone.

use super::conntrack::{self, Flow};
use crate::plan::{Front, Plan, Protocol, Target};
use algorithms::Backoff;
use sinks::netlink;
use socket2::{Domain, SockFilter, Socket, Type};
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, UdpSocket};
use std::time::{Duration, Instant};
use tracing::debug;

/// The pauses between the probes of a port that refuses, because its container is still starting.
const RETRIES: Backoff = Backoff::new(Duration::from_millis(250), Duration::from_secs(30));

/// How often a mapping is confirmed. A container that restarts may get another address for the same port.
const CONFIRMATION: Duration = Duration::from_secs(5);

/// The most ports that are probed at once. Each needs two open files, and the others follow at once.
const MAX_PROBES: usize = 128;

/// The BPF instruction `ret #0`, which drops every packet.
const DROP_ALL: SockFilter = SockFilter::new(0x06, 0, 0, 0);

/// What is known about the endpoints at this machine's own addresses.
#[derive(Debug, Default)]
pub struct Mappings {
    ports: BTreeMap<Front, LocalPort>,
}

#[derive(Debug)]
struct LocalPort {
    /// Where the port leads, if it is mapped.
    mapped_to: Option<SocketAddr>,
    /// Whether it gets new connections.
    is_used: bool,
    /// When it is probed next; `None` until it is used anew.
    due: Option<Instant>,
    retries: Backoff,
}

/// The result of a probe.
#[derive(Debug, PartialEq, Eq)]
enum Verdict {
    /// A program of this machine accepts the port's flows.
    Direct,
    MappedTo(SocketAddr),
    /// Nothing has answered.
    Unknown,
}

impl Mappings {
    /// Follows the endpoints of a plan that are at one of the `own` addresses, and probes those that are due.
    pub fn follow(
        &mut self,
        socket: &mut netlink::Socket,
        plan: &Plan,
        own: &BTreeSet<IpAddr>,
        now: Instant,
    ) {
        self.update_ports(plan, own, now);

        let due = self.ports.iter().filter(|(_, port)| port.due.is_some_and(|due| due <= now));
        let due = Vec::from_iter(due.map(|(front, _)| *front).take(MAX_PROBES));
        if due.is_empty() {
            return;
        }

        for (front, verdict) in due.iter().zip(probe_all(socket, &due)) {
            if let Some(port) = self.ports.get_mut(front) {
                debug!(port = %front, ?verdict, "a local endpoint was probed");
                port.note(&verdict, now);
            }
        }
    }

    fn update_ports(&mut self, plan: &Plan, own: &BTreeSet<IpAddr>, now: Instant) {
        let mut is_used = BTreeMap::new();
        for (front, targets) in plan {
            for target in targets.iter().filter(|it| own.contains(&it.address.ip())) {
                let port = Front { address: target.address, protocol: front.protocol };
                *is_used.entry(port).or_insert(false) |= target.weight > 0;
            }
        }

        self.ports.retain(|front, _| is_used.contains_key(front));
        for (front, is_used) in is_used {
            let new = LocalPort { mapped_to: None, is_used, due: Some(now), retries: RETRIES };
            let port = self.ports.entry(front).or_insert(new);

            // An endpoint that recovers may be another container by now.
            if is_used && !port.is_used {
                port.due = Some(now);
                port.retries.reset();
            }
            port.is_used = is_used;
        }
    }

    /// When [`Mappings::follow`] must be called again, even if the plan stays the same.
    pub fn next_due(&self) -> Option<Instant> {
        self.ports.values().filter_map(|port| port.due).min()
    }

    /// Where the kernel must lead the flows for an endpoint.
    pub fn destination(&self, endpoint: SocketAddr, protocol: Protocol) -> SocketAddr {
        let port = self.ports.get(&Front { address: endpoint, protocol });

        port.and_then(|port| port.mapped_to).unwrap_or(endpoint)
    }

    /// The plan with the destination of each mapped port in its place.
    pub fn translate(&self, plan: &Plan) -> Plan {
        let mut translated = plan.clone();
        if self.ports.values().all(|port| port.mapped_to.is_none()) {
            return translated;
        }

        for (front, targets) in &mut translated {
            let destination = |target: &Target| self.destination(target.address, front.protocol);
            if targets.iter().all(|target| destination(target) == target.address) {
                continue;
            }

            // A container may also be registered at its own address, and a list has each address once.
            let mut seen = BTreeSet::new();
            let moved = targets.iter().map(|it| Target { address: destination(it), ..*it });
            *targets = moved.filter(|target| seen.insert(target.address)).collect();
        }
        translated
    }
}

impl LocalPort {
    fn note(&mut self, verdict: &Verdict, now: Instant) {
        let wait = match verdict {
            Verdict::Direct => {
                self.mapped_to = None;
                None
            }
            Verdict::MappedTo(address) => {
                self.mapped_to = Some(*address);
                self.retries.reset();
                Some(CONFIRMATION)
            }
            // The last destination stays, so that its open connections are not ended.
            Verdict::Unknown => Some(self.retries.next_wait()),
        };

        self.due = wait.filter(|_| self.is_used).map(|wait| now + wait);
    }
}

/// The first packet of a flow. The socket stays open until the flow has been looked up.
struct Probe {
    _socket: Socket,
    client_port: u16,
    destination: Front,
}

impl Probe {
    fn send(destination: Front) -> io::Result<Probe> {
        let kind = if destination.protocol == Protocol::Tcp { Type::STREAM } else { Type::DGRAM };
        let socket = Socket::new(Domain::for_address(destination.address), kind, None)?;
        socket.set_nonblocking(true)?;

        // The handshake is never completed, so the program sees no connection.
        socket.attach_filter(&[DROP_ALL])?;
        match socket.connect(&destination.address.into()) {
            Err(error) if error.raw_os_error() != Some(nix::libc::EINPROGRESS) => {
                return Err(error);
            }
            _ => {}
        }
        if destination.protocol == Protocol::Udp {
            socket.send(&[])?;
        }

        let client_port = socket.local_addr()?.as_socket().map_or(0, |address| address.port());
        Ok(Probe { _socket: socket, client_port, destination })
    }

    /// The kernel forgets a TCP flow that was refused.
    fn find<'f>(&self, flows: &'f [Flow]) -> Option<&'f Flow> {
        flows
            .iter()
            .find(|flow| flow.front == self.destination && flow.client_port == self.client_port)
    }
}

/// The probes of one port.
enum Probes {
    /// A program has bound the UDP port, and must not get a stray datagram.
    Unneeded,
    Failed,
    Sent {
        at_address: Probe,
        at_loopback: Option<Probe>,
    },
}

impl Probes {
    fn send(port: Front) -> Probes {
        if port.protocol == Protocol::Udp && UdpSocket::bind(port.address).is_err() {
            return Probes::Unneeded;
        }
        let Ok(at_address) = Probe::send(port) else { return Probes::Failed };

        let loopback: IpAddr = if port.address.is_ipv4() {
            Ipv4Addr::LOCALHOST.into()
        } else {
            Ipv6Addr::LOCALHOST.into()
        };
        let address = SocketAddr::new(loopback, port.address.port());
        let at_loopback = match port.protocol {
            Protocol::Tcp => Probe::send(Front { address, ..port }).ok(),
            Protocol::Udp => None,
        };
        Probes::Sent { at_address, at_loopback }
    }

    fn verdict(&self, flows: &[Flow]) -> Verdict {
        match self {
            Probes::Unneeded => Verdict::Direct,
            Probes::Failed => Verdict::Unknown,
            Probes::Sent { at_address, at_loopback } => {
                judge(at_address.find(flows), at_loopback.as_ref().and_then(|it| it.find(flows)))
            }
        }
    }
}

fn probe_all(socket: &mut netlink::Socket, ports: &[Front]) -> Vec<Verdict> {
    let probes = Vec::from_iter(ports.iter().copied().map(Probes::send));

    let numbers = BTreeSet::from_iter(ports.iter().map(|port| port.address.port()));
    let flows = conntrack::list(socket, |flow| numbers.contains(&flow.front.address.port()));
    let flows = flows.inspect_err(|error| debug!(%error, "the flows of probes cannot be read"));
    let flows = flows.unwrap_or_default();

    probes.iter().map(|probes| probes.verdict(&flows)).collect()
}

/// Judges a port by the flows of its probes, at the endpoint's address and at loopback.
fn judge(at_address: Option<&Flow>, at_loopback: Option<&Flow>) -> Verdict {
    let Some(flow) = at_address else { return Verdict::Unknown };

    let is_accepted_here = |flow: &Flow| {
        flow.front.protocol == Protocol::Tcp
            && flow.target == flow.front.address
            && !flow.is_unanswered
    };
    // Docker's userland proxy serves the port too, and leaves loopback untranslated. Unlike a direct flow, it also reaches
    // the container from other networks of Docker.
    if is_accepted_here(flow) || at_loopback.is_some_and(is_accepted_here) {
        return Verdict::Direct;
    }

    if flow.target == flow.front.address {
        Verdict::Unknown
    } else {
        Verdict::MappedTo(flow.target)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOST: &str = "10.0.0.2:31000";
    const LOOPBACK: &str = "127.0.0.1:31000";
    const CONTAINER: &str = "172.17.0.2:80";

    fn answered(destination: &str, target: &str) -> Flow {
        Flow {
            front: Front { address: destination.parse().unwrap(), protocol: Protocol::Tcp },
            client_port: 40_000,
            target: target.parse().unwrap(),
            is_open: true,
            is_unanswered: false,
        }
    }

    #[test]
    fn a_port_is_mapped_unless_a_program_of_this_machine_serves_it() {
        let mapped = || Verdict::MappedTo(CONTAINER.parse().unwrap());
        let to_container = answered(HOST, CONTAINER);
        let dropped = Flow { is_unanswered: true, ..answered(HOST, HOST) };

        let cases = [
            ("an ordinary program", Some(answered(HOST, HOST)), None, Verdict::Direct),
            ("the port mapper of Mesos", Some(to_container), None, mapped()),
            ("Podman", Some(to_container), Some(answered(LOOPBACK, CONTAINER)), mapped()),
            (
                "Docker's proxy",
                Some(to_container),
                Some(answered(LOOPBACK, LOOPBACK)),
                Verdict::Direct,
            ),
            ("a refusal", None, None, Verdict::Unknown),
            ("a firewall", Some(dropped), None, Verdict::Unknown),
        ];

        for (case, at_address, at_loopback, expected) in cases {
            assert_eq!(judge(at_address.as_ref(), at_loopback.as_ref()), expected, "{case}");
        }
    }
}
