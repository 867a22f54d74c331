//! Builds the endpoints of a name, without I/O. The result must be valid whatever was registered, because a client
//! rejects an invalid resource and keeps its old endpoints.
//!
//! | a client would reject or ignore | so |
//! |---|---|
//! | a host name, port 0, weight 0 | the instance is left out |
//! | an address and port twice | the first is sent |
//! | the weights of endpoints, in gRPC | there is a locality for each zone and weight, weighted by the sum of its endpoints |
//! | priority 1 without 0 | other zones get priority 1 only while the preferred zone has enough instances |
//! | a sum of weights above 32 bits | all are scaled down |
//! | a response above 4 MiB, in gRPC | the number of endpoints and the length of a zone's name are limited |
//!
//! Source: gRPC's proposal A27.

use crate::messages::{
    self, AdditionalAddress, Address, ClusterLoadAssignment, LbEndpoint, Locality,
    LocalityLbEndpoints, SocketAddress,
};
use dns::Endpoint;
use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;

/// The most endpoints of a name, and the most bytes of a zone's name. With these, a resource stays below 4 MiB.
const MAX_ENDPOINTS: usize = 20_000;
const MAX_ZONE: usize = 64;

/// The endpoints with the same key form one locality.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct LocalityKey<'e> {
    priority: u32,
    zone: &'e str,
    /// The weight of each endpoint.
    weight: u32,
}

/// The addresses under which one instance is sent.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Sockets {
    first: SocketAddr,
    additional: Option<SocketAddr>,
}

/// Why an instance that DNS serves cannot be sent.
pub fn refusal(endpoint: &Endpoint) -> Option<&'static str> {
    match endpoint {
        _ if endpoint.addresses.is_empty() => Some("it has no IP address"),
        Endpoint { port: ..1 | 65_536.., .. } => Some("it has no port from 1 to 65535"),
        Endpoint { weight: 0, .. } => Some("its weight is 0"),
        _ => None,
    }
}

/// Builds the resource for these instances, none of which may have a [`refusal`].
///
/// `near` is the preferred zone, and the number of instances that it must contain in order to be preferred.
pub fn assignment(
    name: &str,
    all: &[Endpoint],
    near: Option<(&str, u32)>,
) -> ClusterLoadAssignment {
    // Each socket address may appear only once, so `claim_socket` returns `None` if it is taken already.
    let mut claimed = BTreeSet::new();
    let mut claim_socket = |endpoint: &Endpoint, position: usize| {
        let ip = endpoint.addresses.get(position)?.to_canonical();
        let socket = SocketAddr::new(ip, endpoint.port.try_into().ok()?);
        claimed.insert(socket).then_some(socket)
    };

    // All first addresses are claimed before any additional one, which could otherwise displace an instance.
    let distinct: Vec<_> =
        all.iter().filter_map(|it| Some((it, claim_socket(it, 0)?))).take(MAX_ENDPOINTS).collect();

    let preferred_zone = near.and_then(|(zone, min_instances)| {
        let in_zone = distinct.iter().filter(|(it, _)| it.zone.as_str() == zone).count();
        (in_zone >= min_instances.max(1) as usize).then_some(zone)
    });

    // The sum is scaled to half of the range, which leaves room for rounding each weight up.
    let total_weight: u64 = distinct.iter().map(|(it, _)| u64::from(it.weight)).sum();
    let divisor = total_weight.div_ceil(u64::from(u32::MAX / 2)) as u32;

    let mut localities = BTreeMap::<_, Vec<_>>::new();
    for (endpoint, first) in distinct {
        let is_far = preferred_zone.is_some_and(|zone| zone != endpoint.zone.as_str());
        let key = LocalityKey {
            priority: u32::from(is_far),
            zone: &endpoint.zone[..endpoint.zone.floor_char_boundary(MAX_ZONE)],
            weight: u32::from(endpoint.weight).div_ceil(divisor),
        };
        let additional = claim_socket(endpoint, 1);
        localities.entry(key).or_default().push(Sockets { first, additional });
    }

    let localities = localities.into_iter().map(|(key, members)| locality(key, members));
    ClusterLoadAssignment { cluster_name: name.to_owned(), endpoints: localities.collect() }
}

fn locality(key: LocalityKey<'_>, mut members: Vec<Sockets>) -> LocalityLbEndpoints {
    let LocalityKey { priority, zone, weight } = key;

    // The same endpoints must give the same bytes, or they would be sent again.
    members.sort();

    LocalityLbEndpoints {
        // Localities must be distinct, so the sub-zone tells apart the weights within one zone.
        locality: Some(Locality { zone: zone.to_owned(), sub_zone: weight.to_string() }),
        load_balancing_weight: Some(weight * members.len() as u32),
        lb_endpoints: members.into_iter().map(|sockets| endpoint(sockets, weight)).collect(),
        priority,
    }
}

fn endpoint(sockets: Sockets, weight: u32) -> LbEndpoint {
    let additional =
        sockets.additional.map(|socket| AdditionalAddress { address: Some(address(socket)) });
    let endpoint = messages::Endpoint {
        address: Some(address(sockets.first)),
        additional_addresses: Vec::from_iter(additional),
    };

    LbEndpoint { endpoint: Some(endpoint), load_balancing_weight: Some(weight) }
}

fn address(socket: SocketAddr) -> Address {
    let socket_address =
        SocketAddress { address: socket.ip().to_string(), port_value: Some(socket.port().into()) };
    Address { socket_address: Some(socket_address) }
}

#[cfg(test)]
mod tests;
