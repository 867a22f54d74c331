//! Finds the load balancers that a wait must not overlook, and those that it need not wait for.
//!
//! Gossip is not enough: an agent that starts has announced nothing yet, and members forget one that is down. Its HAProxy
//! serves all the while. So the machines' records count too, and HAProxy's own ports tell whether it still runs.

use super::{host, load_balancers};
use crate::protocol::proxies::records::{Record, Records, TOPIC};
use crate::tags;
use catalog::{NodeKey, View};
use futures_util::future::join_all;
use gossip::{Gossip, Member, Status};
use model::acl::Kind;
use model::{Folded, Tenant};
use prost::Message;
use rutter_core::{ProxyHost, ProxyReach, RouteSupport};
use std::io::ErrorKind;
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;
use tokio::net::TcpStream;
use tokio::time::timeout;
use tracing::debug;

/// How long a server or a port may take. Linux repeats a lost SYN after one second.
const RESPONSE_LIMIT: Duration = Duration::from_millis(1500);

/// The most servers that are asked for the records, one after the other.
const MAX_SERVERS: usize = 2;

/// The port that is tried at a machine whose ports are not known.
const HTTP_PORT: u16 = 80;

/// How it is found out whether the HAProxy of a machine without an agent still runs.
#[derive(Debug, PartialEq, Eq)]
enum Probe {
    /// It runs if one of its ports accepts a connection. If a firewall hides them all, it may run as long as the machine
    /// responds at its gossip port.
    Ports { ports: Vec<SocketAddr>, gossip: SocketAddr },
    /// Its ports are not known, so it may run as long as the machine responds in any way.
    Machine(IpAddr),
    /// The machine has no address, or another member has taken it over.
    Nothing,
}

/// The load balancers in the records of a server's view.
pub(super) fn records_in(view: &View) -> Records {
    let admissions =
        view.acl(Tenant::DEFAULT).all(Kind::Admission).filter_map(|row| row.admission());

    let load_balancers = admissions.filter(|it| it.grant.is_load_balancer).map(|admission| {
        let key = NodeKey::new(Tenant::DEFAULT, &admission.name.as_str().into());
        let node = view.node_row(&key).ok().flatten();

        Record {
            node: admission.name.to_string(),
            address: node.map(|node| node.address.to_string()).unwrap_or_default(),
            is_removed: admission.end.is_some(),
        }
    });
    Records { load_balancers: load_balancers.collect() }
}

/// The records as a server has them. Without a response there are none, and what gossip knows must do.
pub(super) async fn fetch(gossip: &Gossip, members: &[Member]) -> Records {
    let servers = tags::servers(members).filter(|(member, _)| member.status == Status::Alive);
    let names = Vec::from_iter(servers.take(MAX_SERVERS).map(|(member, _)| &member.name));

    for server in names {
        let response = timeout(RESPONSE_LIMIT, gossip.request(server, TOPIC.to_vec())).await;
        if let Ok(Ok(bytes)) = response
            && let Ok(records) = Records::decode(&bytes[..])
        {
            return records;
        }
        debug!(server, "a server has not listed the load balancers");
    }
    Records::default()
}

/// The hosts other than this node.
pub(super) async fn others(own: &str, members: &[Member], records: &Records) -> Vec<ProxyHost> {
    let candidates = candidates(members, records).into_iter();
    let others = candidates.filter(|(host, _)| !Folded::same(&host.node, own));

    join_all(others.map(|(host, probe)| confirmed(host, probe))).await
}

async fn confirmed(host: ProxyHost, probe: Option<Probe>) -> ProxyHost {
    match probe {
        Some(probe) if !probe.may_run().await => {
            debug!(
                node = host.node,
                ?probe,
                "the HAProxy of an agent that is down does not answer"
            );
            ProxyHost { reach: ProxyReach::Gone, ..host }
        }
        _ => host,
    }
}

/// All hosts. A load balancer whose agent is down comes with the probe for its HAProxy.
fn candidates(members: &[Member], records: &Records) -> Vec<(ProxyHost, Option<Probe>)> {
    let record_of =
        |name: &str| records.load_balancers.iter().find(|it| Folded::same(&it.node, name));
    let mut found = Vec::new();

    for member in members {
        let record = record_of(&member.name);
        let is_alive = member.status == Status::Alive;
        if !is_alive && record.is_some_and(|record| record.is_removed) {
            continue;
        }

        let unannounced = || record.map(|_| recorded_host(&member.name, super::reach(member)));
        let Some(host) = host(member).or_else(unannounced) else { continue };

        let probe =
            (!is_alive && host.is_load_balancer()).then(|| Probe::of_member(member, members));
        found.push((host, probe));
    }

    for record in records.load_balancers.iter().filter(|record| !record.is_removed) {
        if !members.iter().any(|member| Folded::same(&member.name, &record.node)) {
            let probe = Probe::of_machine(record.address.parse().ok(), members);
            found.push((recorded_host(&record.node, ProxyReach::Failed), Some(probe)));
        }
    }
    found
}

fn recorded_host(node: &str, reach: ProxyReach) -> ProxyHost {
    ProxyHost {
        node: node.to_owned(),
        reach,
        serves_service_ports: true,
        route_support: RouteSupport::HostsAndPorts,
    }
}

impl Probe {
    fn of_member(member: &Member, members: &[Member]) -> Probe {
        let mut ports = load_balancers::ports(member);
        if ports.is_empty() {
            return Probe::of_machine(Some(member.address.ip()), members);
        }

        // The successor of a machine in an autoscaling group can have its address, and answers for itself.
        ports.retain(|port| {
            !alive(members).any(|other| load_balancers::ports(other).contains(port))
        });
        if ports.is_empty() {
            Probe::Nothing
        } else {
            Probe::Ports { ports, gossip: member.address }
        }
    }

    fn of_machine(address: Option<IpAddr>, members: &[Member]) -> Probe {
        let is_its_own = |ip: &IpAddr| !alive(members).any(|other| other.address.ip() == *ip);

        address.filter(is_its_own).map_or(Probe::Nothing, Probe::Machine)
    }

    async fn may_run(&self) -> bool {
        match self {
            Probe::Ports { ports, gossip } => {
                let (ports, gossip) =
                    tokio::join!(join_all(ports.iter().copied().map(knock)), knock(*gossip));
                let is_hidden =
                    ports.iter().all(|it| *it == Response::None) && gossip != Response::None;

                is_hidden || ports.contains(&Response::Accepted)
            }
            Probe::Machine(ip) => knock(SocketAddr::new(*ip, HTTP_PORT)).await != Response::None,
            Probe::Nothing => false,
        }
    }
}

fn alive(members: &[Member]) -> impl Iterator<Item = &Member> {
    members.iter().filter(|member| member.status == Status::Alive)
}

/// What a port does with a connection.
#[derive(PartialEq, Eq)]
enum Response {
    Accepted,
    Refused,
    None,
}

async fn knock(address: SocketAddr) -> Response {
    match timeout(RESPONSE_LIMIT, TcpStream::connect(address)).await {
        Ok(Ok(_)) => Response::Accepted,
        Ok(Err(error)) if error.kind() == ErrorKind::ConnectionRefused => Response::Refused,
        _ => Response::None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use gossip::Tags;

    fn member(name: &str, host: u8, status: Status, is_announced: bool) -> Member {
        let mut tags = Tags::new();
        if is_announced {
            tags = super::super::tags(&recorded_host(name, ProxyReach::Alive));
            tags.insert(load_balancers::TAG.to_owned(), "0.0.0.0:8080;external".to_owned());
        }

        Member {
            name: name.to_owned(),
            id: 1,
            address: ([10, 0, 0, host], 8301).into(),
            tags,
            status,
        }
    }

    #[test]
    fn a_load_balancer_counts_until_its_machine_is_removed() {
        use ProxyReach::{Alive, Failed, Left};
        let lb = |status, is_announced| member("lb", 5, status, is_announced);
        let successor = member("next", 5, Status::Alive, true);
        let ports = || {
            let ports = vec![([10, 0, 0, 5], 8080).into()];
            Some(Probe::Ports { ports, gossip: ([10, 0, 0, 5], 8301).into() })
        };
        let machine = || Some(Probe::Machine([10, 0, 0, 5].into()));

        for (case, members, is_removed, expected) in [
            ("running", vec![lb(Status::Alive, true)], Some(false), Some((Alive, None))),
            ("starting", vec![lb(Status::Alive, false)], Some(false), Some((Alive, None))),
            ("no proxy", vec![lb(Status::Alive, false)], None, None),
            ("stopped", vec![lb(Status::Left, true)], Some(false), Some((Left, ports()))),
            ("without a record", vec![lb(Status::Failed, true)], None, Some((Failed, ports()))),
            (
                "failed at its start",
                vec![lb(Status::Failed, false)],
                Some(false),
                Some((Failed, machine())),
            ),
            ("forgotten by gossip", vec![], Some(false), Some((Failed, machine()))),
            ("removed", vec![lb(Status::Left, true)], Some(true), None),
            ("removed and forgotten", vec![], Some(true), None),
            (
                "replaced",
                vec![successor.clone()],
                Some(false),
                Some((Failed, Some(Probe::Nothing))),
            ),
            (
                "replaced a moment ago",
                vec![lb(Status::Failed, true), successor],
                Some(false),
                Some((Failed, Some(Probe::Nothing))),
            ),
        ] {
            let record = is_removed.map(|is_removed| Record {
                node: "lb".to_owned(),
                address: "10.0.0.5".to_owned(),
                is_removed,
            });

            let found = candidates(&members, &Records { load_balancers: Vec::from_iter(record) });

            let own = found.into_iter().find(|(host, _)| host.node == "lb");
            assert_eq!(own.map(|(host, probe)| (host.reach, probe)), expected, "{case}");
        }
    }
}
