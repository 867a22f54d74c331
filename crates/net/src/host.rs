//! The name and addresses of this host.

use std::io;
use std::net::{IpAddr, Ipv4Addr};

/// The host's name.
pub fn name() -> io::Result<String> {
    let name = nix::unistd::gethostname()?;
    Ok(name.to_string_lossy().into_owned())
}

/// All addresses of the host's interfaces.
pub fn addresses() -> io::Result<Vec<IpAddr>> {
    let all = nix::ifaddrs::getifaddrs()?.filter_map(|interface| {
        let address = interface.address?;
        let four = address.as_sockaddr_in().map(|four| IpAddr::from(four.ip()));
        four.or_else(|| address.as_sockaddr_in6().map(|six| IpAddr::from(six.ip())))
    });
    Ok(all.collect())
}

/// The first IPv4 address of the interface with this name.
pub fn interface_address(name: &str) -> io::Result<Option<Ipv4Addr>> {
    let mut named = nix::ifaddrs::getifaddrs()?.filter(|is| is.interface_name == name);
    Ok(named.find_map(|interface| interface.address?.as_sockaddr_in().map(|four| four.ip())))
}

/// The address to advertise if none is configured: the only private IPv4 address.
///
/// Several private addresses are an error, because the choice between them would be a guess. Without any, it is
/// the loopback address, so that a single machine works without configuration.
///
/// Source: Consul, "-bind" and "-advertise".
pub fn address() -> io::Result<IpAddr> {
    let private: Vec<Ipv4Addr> = nix::ifaddrs::getifaddrs()?
        .filter_map(|interface| interface.address?.as_sockaddr_in().map(|address| address.ip()))
        .filter(Ipv4Addr::is_private)
        .collect();
    match private[..] {
        [] => Ok(Ipv4Addr::LOCALHOST.into()),
        [only] => Ok(only.into()),
        _ => Err(io::Error::new(
            io::ErrorKind::AddrNotAvailable,
            "Multiple private IPv4 addresses found. Please configure one with 'bind' and/or \
             'advertise'.",
        )),
    }
}
