//! Makes virtual addresses local, with routes such as `local 11.0.0.1 dev lo table local`. Source: rtnetlink(7).
//!
//! Unlike an address of an interface, a route is not listed by programs that look for the addresses of the node.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::IpAddr;

use nix::errno::Errno;
use nix::sys::socket::SockProtocol;

use sinks::netlink::{self, CREATE, DUMP, EXCLUSIVE, IPV4, IPV6, REPLACE, Request, Socket};

/// Marks our routes. It is unassigned in `linux/rtnetlink.h`.
const OUR_PROTOCOL: u8 = 114;
/// With a metric of their own, our routes coexist with other routes to the same address.
const OUR_METRIC: u32 = 114;

const NEW_ROUTE: u16 = 24;
const DELETE_ROUTE: u16 = 25;
const GET_ROUTE: u16 = 26;

const DESTINATION: u16 = 1;
const INTERFACE: u16 = 4;
const METRIC: u16 = 6;
const PREFERRED_SOURCE: u16 = 7;

const LOCAL_TABLE: u8 = 255;
const HOST_SCOPE: u8 = 254;
const LOCAL_TYPE: u8 = 2;
const LOOPBACK_INDEX: u32 = 1;

/// The routes of the virtual addresses in one network namespace.
#[derive(Debug)]
pub struct Routes {
    socket: Socket,
    source: Option<IpAddr>,
    /// Our routes, each with whether it needs no update. `None` until they have been read.
    known: Option<BTreeMap<IpAddr, bool>>,
}

impl Routes {
    /// Changes nothing. Local clients of addresses of its family connect from `source`, if the node has that address.
    pub fn open(source: Option<IpAddr>) -> io::Result<Self> {
        // The kernel routes no packet from a loopback address to an endpoint on another interface.
        let source = source.filter(|source| !source.is_loopback() && !source.is_unspecified());
        Ok(Self { socket: Socket::open(SockProtocol::NetlinkRoute)?, source, known: None })
    }

    /// Adds and removes routes, also those of an earlier run. Returns the failures, which the next call retries.
    pub fn sync(&mut self, desired: &BTreeSet<IpAddr>) -> Vec<(IpAddr, io::Error)> {
        let mut known = match self.known.take().map_or_else(|| self.read(), Ok) {
            Ok(known) => known,
            Err(error) => {
                let copy = || io::Error::new(error.kind(), error.to_string());
                return desired.iter().map(|address| (*address, copy())).collect();
            }
        };
        let mut failures = Vec::new();
        known.retain(|&address, _| {
            desired.contains(&address)
                || self.delete(address).map_err(|error| failures.push((address, error))).is_err()
        });
        for &address in desired {
            let flags = match known.get(&address) {
                Some(true) => continue,
                Some(false) => CREATE | REPLACE,
                None => CREATE | EXCLUSIVE,
            };
            match self.add(address, flags) {
                Ok(()) => _ = known.insert(address, true),
                Err(error) => failures.push((address, error)),
            }
        }
        self.known = Some(known);
        failures
    }

    /// Makes the next [`Routes::sync`] read the routes of the kernel again.
    pub fn forget(&mut self) {
        self.known = None;
    }

    fn read(&mut self) -> io::Result<BTreeMap<IpAddr, bool>> {
        let mut request = Request::default();
        request.message(GET_ROUTE, DUMP, &[0; 12], |_| {});
        let routes = self.socket.dump(&request, our_route)?.into_iter();
        Ok(routes.map(|(address, source)| (address, source == self.source_for(address))).collect())
    }

    fn source_for(&self, address: IpAddr) -> Option<IpAddr> {
        self.source.filter(|source| source.is_ipv4() == address.is_ipv4())
    }

    fn add(&mut self, address: IpAddr, flags: u16) -> io::Result<()> {
        let source = self.source_for(address);
        match self.socket.execute(&route(NEW_ROUTE, flags, address, source)) {
            // No interface has the source, as is the case with an advertised address behind NAT.
            Err(error) if source.is_some() && error.kind() == io::ErrorKind::InvalidInput => {
                self.socket.execute(&route(NEW_ROUTE, flags, address, None))
            }
            result => result,
        }
    }

    fn delete(&mut self, address: IpAddr) -> io::Result<()> {
        match self.socket.execute(&route(DELETE_ROUTE, 0, address, None)) {
            Err(error) if error.raw_os_error() == Some(Errno::ESRCH as i32) => Ok(()),
            result => result,
        }
    }
}

/// The `struct rtmsg` of our route to this address.
fn header(address: IpAddr) -> [u8; 12] {
    let (family, prefix) = if address.is_ipv4() { (IPV4, 32) } else { (IPV6, 128) };
    [family, prefix, 0, 0, LOCAL_TABLE, OUR_PROTOCOL, HOST_SCOPE, LOCAL_TYPE, 0, 0, 0, 0]
}

fn route(kind: u16, flags: u16, address: IpAddr, source: Option<IpAddr>) -> Request {
    let mut request = Request::default();
    request.message(kind, flags, &header(address), |route| {
        route.bytes(DESTINATION, &netlink::octets(address));
        route.bytes(INTERFACE, &LOOPBACK_INDEX.to_ne_bytes());
        route.bytes(METRIC, &OUR_METRIC.to_ne_bytes());
        if let Some(source) = source {
            route.bytes(PREFERRED_SOURCE, &netlink::octets(source));
        }
    });
    request
}

/// The destination and the preferred source of a route, if it is ours.
fn our_route(payload: &[u8]) -> Option<(IpAddr, Option<IpAddr>)> {
    let (found, attributes) = payload.split_first_chunk::<12>()?;
    let address = |kind| netlink::attribute(attributes, kind).and_then(netlink::address);
    let destination = address(DESTINATION)?;
    // The comparison ends before the scope, which IPv6 does not store.
    let is_ours = found[..6] == header(destination)[..6]
        && netlink::attribute(attributes, METRIC)? == OUR_METRIC.to_ne_bytes();
    is_ours.then(|| (destination, address(PREFERRED_SOURCE)))
}
