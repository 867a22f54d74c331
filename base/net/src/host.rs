//! The name and addresses of this host.

mod advertised;
mod ranges;
mod routes;

pub use advertised::Node;

use advertised::Interface;
use nix::ifaddrs::InterfaceAddress;
use nix::net::if_::InterfaceFlags;
use std::io;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};

/// The host's name.
pub fn name() -> io::Result<String> {
    let name = nix::unistd::gethostname()?;
    Ok(name.to_string_lossy().into_owned())
}

/// All addresses of the host's interfaces.
pub fn addresses() -> io::Result<Vec<IpAddr>> {
    Ok(nix::ifaddrs::getifaddrs()?.filter_map(ip_of).collect())
}

fn ip_of(interface: InterfaceAddress) -> Option<IpAddr> {
    let address = interface.address?;
    let four = address.as_sockaddr_in().map(|four| IpAddr::from(four.ip()));
    four.or_else(|| address.as_sockaddr_in6().map(|six| IpAddr::from(six.ip())))
}

/// The first IPv4 address of the interface with this name.
pub fn interface_address(name: &str) -> io::Result<Option<Ipv4Addr>> {
    let mut named = nix::ifaddrs::getifaddrs()?.filter(|is| is.interface_name == name);
    Ok(named.find_map(|interface| interface.address?.as_sockaddr_in().map(|four| four.ip())))
}

/// The address that a node advertises if none is configured.
///
/// `peers` lists the nodes that it joins, and is only called if there is a choice to make. In that case this function
/// may block for a few seconds, to find out from which address a peer answers.
pub fn address(node: &Node, peers: &dyn Fn() -> Vec<SocketAddr>) -> io::Result<IpAddr> {
    let chosen = advertised::choose(&interfaces()?, node, peers, &routes::Kernel);

    chosen.map_err(|error| io::Error::new(io::ErrorKind::AddrNotAvailable, error))
}

/// The address for a node that has never run: the source of the route to `servers`, which is empty for a first server.
///
/// On a host without a network it is the loopback address.
pub fn address_for_new_node(servers: &[SocketAddr]) -> io::Result<IpAddr> {
    let chosen = advertised::choose_for_new_node(&interfaces()?, servers, &routes::Kernel);

    chosen.map_err(|error| io::Error::new(io::ErrorKind::AddrNotAvailable, error))
}

/// Whether a node should return to this address after a restart. A host has the other addresses even before its network
/// is up, so they may have been chosen only for lack of a better one.
pub fn is_worth_keeping(ip: IpAddr) -> bool {
    let interfaces = interfaces().unwrap_or_default();

    interfaces.iter().any(|interface| interface.address == ip && interface.leads_to_other_hosts())
}

fn interfaces() -> io::Result<Vec<Interface>> {
    let mut interfaces = Vec::new();

    for listed in nix::ifaddrs::getifaddrs()? {
        let name = listed.interface_name.clone();
        let is_active = listed.flags.contains(InterfaceFlags::IFF_UP)
            && !listed.flags.contains(InterfaceFlags::IFF_LOOPBACK);

        if let Some(address) = ip_of(listed) {
            interfaces.push(Interface { name, address, is_active });
        }
    }

    Ok(interfaces)
}

/// The name of the interface that has this address, without the label of an alias such as `eth0:1`.
pub fn interface_of(ip: IpAddr) -> io::Result<Option<String>> {
    let found = interfaces()?.into_iter().find(|interface| interface.address == ip);

    Ok(found.and_then(|interface| interface.name.split(':').next().map(str::to_owned)))
}

/// A cheap test for polling, which lists no interfaces and sends nothing. If it is true, the address is one of this
/// host. It can be false for a secondary address.
pub fn routes_to_itself(ip: IpAddr) -> bool {
    use routes::Routes;

    /// The port does not matter for the route.
    const DISCARD_PORT: u16 = 9;

    routes::Kernel.source(SocketAddr::new(ip, DISCARD_PORT)) == Some(ip)
}

/// Whether an address is one of this host.
pub fn is_own(ip: IpAddr) -> bool {
    let ip = ip.to_canonical();
    ip.is_loopback() || addresses().is_ok_and(|all| all.contains(&ip))
}
