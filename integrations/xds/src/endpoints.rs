//! The endpoints of a name: pure. No registration may make them invalid, because a client then keeps the old ones.
//!
//! | a client would reject or ignore | so |
//! |---|---|
//! | a host name, port 0, weight 0 | the instance is left out |
//! | an address and port twice | the first is sent |
//! | the weights of endpoints, in gRPC | there is a locality for each zone and weight, with the sum as its own |
//! | priority 1 without 0 | far instances have 1 only while enough are near |
//! | a sum of weights above 32 bits | all are scaled down |
//! | a response above 4 MiB, in gRPC | the number of endpoints and the length of a zone's name are limited |
//!
//! Source: gRPC's proposal A27.

use crate::messages::{
    self, AdditionalAddress, Address, ClusterLoadAssignment, LbEndpoint, Locality,
    LocalityLbEndpoints, SocketAddress, UInt32Value,
};
use dns::Endpoint;
use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;

/// The most endpoints of a name, and the most bytes of a zone's name. With these, a resource stays below 4 MiB.
const MAX_ENDPOINTS: usize = 20_000;
const MAX_ZONE: usize = 64;

/// Why an instance that DNS serves cannot be sent.
pub fn refusal(endpoint: &Endpoint) -> Option<&'static str> {
    match endpoint {
        _ if endpoint.addresses.is_empty() => Some("it has no IP address"),
        Endpoint { port: ..1 | 65_536.., .. } => Some("it has no port from 1 to 65535"),
        Endpoint { weight: 0, .. } => Some("its weight is 0"),
        _ => None,
    }
}

/// The resource with these instances, none of which has a [`refusal`]. `near` is the preferred zone, with how many
/// instances it needs.
pub fn assignment(
    name: &str,
    all: &[Endpoint],
    near: Option<(&str, u32)>,
) -> ClusterLoadAssignment {
    let mut taken = BTreeSet::new();
    let socket = |it: &Endpoint, nth: usize| {
        Some(SocketAddr::new(it.addresses.get(nth)?.to_canonical(), it.port.try_into().ok()?))
    };
    let mut take = |it: &Endpoint, nth| socket(it, nth).filter(|socket| taken.insert(*socket));
    // A further address must not take the place of another instance's first one.
    let distinct: Vec<_> =
        all.iter().filter_map(|it| Some((it, take(it, 0)?))).take(MAX_ENDPOINTS).collect();
    let is_enough = |(zone, enough): &(&str, u32)| {
        distinct.iter().filter(|(it, _)| it.zone.as_str() == *zone).count()
            >= (*enough).max(1) as usize
    };
    let near = near.filter(is_enough).map(|(zone, _)| zone);
    // Each weight is rounded up, for which half of the range is left.
    let divisor = distinct
        .iter()
        .map(|(it, _)| u64::from(it.weight))
        .sum::<u64>()
        .div_ceil(u64::from(u32::MAX / 2)) as u32;
    let mut localities = BTreeMap::<_, Vec<_>>::new();
    for (endpoint, first) in distinct {
        let priority = u32::from(near.is_some_and(|zone| zone != endpoint.zone.as_str()));
        let weight = u32::from(endpoint.weight).div_ceil(divisor);
        let zone = &endpoint.zone[..endpoint.zone.floor_char_boundary(MAX_ZONE)];
        localities.entry((priority, zone, weight)).or_default().push((first, take(endpoint, 1)));
    }
    let localities = localities.into_iter().map(|((priority, zone, weight), mut sockets)| {
        sockets.sort();
        LocalityLbEndpoints {
            locality: Some(Locality { zone: zone.to_owned(), sub_zone: weight.to_string() }),
            load_balancing_weight: Some(UInt32Value { value: weight * sockets.len() as u32 }),
            lb_endpoints: sockets.into_iter().map(|sockets| endpoint(sockets, weight)).collect(),
            priority,
        }
    });
    ClusterLoadAssignment { cluster_name: name.to_owned(), endpoints: localities.collect() }
}

fn endpoint((first, other): (SocketAddr, Option<SocketAddr>), weight: u32) -> LbEndpoint {
    let additional = other.map(|socket| AdditionalAddress { address: Some(address(socket)) });
    let endpoint = messages::Endpoint {
        address: Some(address(first)),
        additional_addresses: Vec::from_iter(additional),
    };

    LbEndpoint {
        endpoint: Some(endpoint),
        load_balancing_weight: Some(UInt32Value { value: weight }),
    }
}

fn address(socket: SocketAddr) -> Address {
    let socket_address =
        SocketAddress { address: socket.ip().to_string(), port_value: Some(socket.port().into()) };
    Address { socket_address: Some(socket_address) }
}

#[cfg(test)]
mod tests;
