//! Checks that the agent's zones resolve on this machine, and that other names still do.
//!
//! Addresses come from `getaddrinfo`. Not every zone has a name with an address, so zones are checked by their SOA record.

use super::machine;
use super::setup::{Forwarding, LISTENER, Setup, is_plain_name};
use anyhow::{Context, Result, bail, ensure};
use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, ToSocketAddrs, UdpSocket};
use std::thread;
use std::time::{Duration, Instant};

const QUERY_TIMEOUT: Duration = Duration::from_secs(2);

/// How long a resolver may take to apply a change.
const SETTLING_TIME: Duration = Duration::from_secs(4);
const RETRY_INTERVAL: Duration = Duration::from_millis(250);

/// A name that resolves wherever there is a way out.
const PUBLIC_NAME: &str = "example.com";

/// The labels below the domain that stand for 10.0.0.1. The agent answers them without a token or a leader, and rebind
/// protection would drop the private address.
const PROBE: &str = "0a000001.addr";

#[derive(Clone, Copy)]
enum RecordType {
    A = 1,
    Soa = 6,
}

#[derive(Clone, Copy, PartialEq)]
enum Reply {
    Records,
    /// The name or the record does not exist.
    Denial,
    /// An error, or no response.
    Failure,
}

/// What worked before the change. What did not work then, as on a machine without a way out, need not work afterwards.
pub struct OtherNames {
    resolving: Vec<String>,
    has_upstream: bool,
    zones: Vec<String>,
}

impl OtherNames {
    /// Looks up the `required` names, which must resolve, and names that are likely to matter.
    pub fn observe(forwarding: &Forwarding, required: &[String]) -> Result<OtherNames> {
        for name in required {
            ensure!(
                resolves(name),
                "-check: {name:?} does not resolve even now. Nothing was changed."
            );
        }

        let mut candidates = BTreeSet::from([PUBLIC_NAME.to_owned()]);
        candidates.extend(net::host::name());
        candidates.extend(machine::search_domains());
        // A zone of the agent may hide a zone of the same name elsewhere.
        for zone in forwarding.zones.iter().filter(|zone| zone.contains('.')) {
            candidates.extend([zone.clone(), format!("www.{zone}")]);
        }
        candidates.retain(|name| is_plain_name(name));

        // Without a way out each query times out, and `getaddrinfo` would retry for much longer.
        let replies: Vec<Reply> = thread::scope(|scope| {
            let threads: Vec<_> =
                candidates.iter().map(|name| scope.spawn(move || ask_resolver(name))).collect();
            threads.into_iter().map(|thread| thread.join().unwrap_or(Reply::Failure)).collect()
        });

        let mut resolving = required.to_vec();
        let mut has_upstream = false;
        for (name, reply) in candidates.into_iter().zip(replies) {
            if name == PUBLIC_NAME {
                has_upstream = reply != Reply::Failure;
            }
            if reply == Reply::Records && resolves(&name) {
                resolving.push(name);
            }
        }
        Ok(OtherNames { resolving, has_upstream, zones: forwarding.zones.clone() })
    }

    pub fn still_resolve(&self) -> Result<()> {
        const ADVICE: &str = "check that the resolver's configuration names its upstream servers";

        if let Some(name) = self.resolving.iter().find(|name| !resolves(name)) {
            let dotted = format!(".{}", name.trim_end_matches('.').to_lowercase());
            match self.zones.iter().find(|zone| dotted.ends_with(&format!(".{zone}"))) {
                Some(zone) => bail!(
                    "{name} stopped resolving, because the agent's zone {zone} hides it; rename the zone, or \
                     leave it out with -skip-zone={zone}"
                ),
                None => bail!("{name} stopped resolving; {ADVICE}"),
            }
        }

        if self.has_upstream && ask_resolver(PUBLIC_NAME) == Reply::Failure {
            bail!("the resolver stopped answering for other names; {ADVICE}");
        }
        Ok(())
    }
}

pub fn agent_responds(Forwarding { agent, domain, .. }: &Forwarding) -> Result<()> {
    eventually(|| {
        ensure!(
            query(*agent, &format!("{PROBE}.{domain}"), RecordType::A) == Reply::Records,
            "the agent does not answer DNS queries at {agent}; if it runs in a container, publish that port. \
             Nothing was changed."
        );
        Ok(())
    })
}

/// A warning if DNS finds not even the servers, which usually means that it has no token.
pub fn token_warning(Forwarding { agent, domain, .. }: &Forwarding) -> Option<String> {
    let name = format!("consul.service.{domain}");

    (query(*agent, &name, RecordType::A) != Reply::Records).then(|| {
        format!("the agent has no address for {name}, so it may lack a DNS token; see `rutter why {name}`")
    })
}

pub fn setup_works(setup: &Setup) -> Result<()> {
    zones_resolve(&setup.forwarding)?;

    if setup.containers.is_some() {
        let name = format!("{PROBE}.{}", setup.forwarding.domain);
        ensure!(
            query((LISTENER, 53).into(), &name, RecordType::A) == Reply::Records,
            "{} does not answer containers at {LISTENER}; see its log, or pass -skip-docker",
            setup.resolver.service()
        );
    }
    Ok(())
}

pub fn zones_resolve(Forwarding { agent, domain, zones }: &Forwarding) -> Result<()> {
    let server = SocketAddr::new(machine::name_server(), 53);
    let name = format!("{PROBE}.{domain}");
    ensure!(
        ask_resolver(&name) == Reply::Records,
        "the resolver at {server} does not find {name}, which the agent serves; see its log and configuration"
    );
    ensure!(
        resolves(&name),
        "getaddrinfo does not find {name}, although the resolver does; check `hosts` in /etc/nsswitch.conf"
    );

    for zone in zones {
        ensure!(
            query(server, zone, RecordType::Soa) == Reply::Records
                || query(*agent, zone, RecordType::Soa) != Reply::Records,
            "the resolver at {server} does not forward {zone}; remove its own rule for that zone, or pass \
             -skip-zone={zone}"
        );
    }
    Ok(())
}

/// Retries a check until the resolver has had time to settle.
pub fn eventually(check: impl Fn() -> Result<()>) -> Result<()> {
    let deadline = Instant::now() + SETTLING_TIME;

    loop {
        let result = check();
        if result.is_ok() || Instant::now() > deadline {
            return result;
        }
        thread::sleep(RETRY_INTERVAL);
    }
}

/// Calls `getaddrinfo`, through `getent` if possible: a static build of rutter ignores `/etc/nsswitch.conf`.
fn resolves(name: &str) -> bool {
    if machine::find("getent").is_none() {
        return (name, 0).to_socket_addrs().is_ok();
    }
    !name.starts_with('-') && machine::run("getent", &["ahosts", name]).is_ok()
}

fn ask_resolver(name: &str) -> Reply {
    query(SocketAddr::new(machine::name_server(), 53), name, RecordType::A)
}

fn query(server: SocketAddr, name: &str, record_type: RecordType) -> Reply {
    exchange(server, name, record_type).unwrap_or(Reply::Failure)
}

fn exchange(server: SocketAddr, name: &str, record_type: RecordType) -> Result<Reply> {
    /// An id, the flag "recursion desired", and one question.
    const HEADER: [u8; 12] = [0, 1, 1, 0, 0, 1, 0, 0, 0, 0, 0, 0];
    const CLASS_IN: u8 = 1;
    const NOERROR: u8 = 0;
    const NXDOMAIN: u8 = 3;

    let mut packet = HEADER.to_vec();
    for label in name.split('.') {
        packet.push(u8::try_from(label.len()).context("a label is too long")?);
        packet.extend(label.bytes());
    }
    packet.extend([0, 0, record_type as u8, 0, CLASS_IN]);

    let any: IpAddr =
        if server.is_ipv4() { Ipv4Addr::UNSPECIFIED.into() } else { Ipv6Addr::UNSPECIFIED.into() };
    let socket = UdpSocket::bind((any, 0))?;
    socket.set_read_timeout(Some(QUERY_TIMEOUT))?;
    socket.connect(server)?;
    socket.send(&packet)?;

    let mut header = [0; HEADER.len()];
    ensure!(socket.recv(&mut header)? == HEADER.len(), "the response is too short");
    let response_code = header[3] & 0xf;
    let answer_count = u16::from_be_bytes([header[6], header[7]]);

    Ok(match response_code {
        NOERROR if answer_count > 0 => Reply::Records,
        NOERROR | NXDOMAIN => Reply::Denial,
        _ => Reply::Failure,
    })
}
