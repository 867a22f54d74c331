//! The ports of a program. Several ports become the named ports of its instance, with the variables that Marathon sets.

use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::io::{self, ErrorKind};
use std::net::{Ipv4Addr, TcpListener};
use std::os::linux::net::SocketAddrExt;
use std::os::unix::net::{SocketAddr, UnixDatagram};

/// A name is a label in `NAME.port.SERVICE.service.consul`.
const MAX_NAME: usize = 63;

/// How many ports the kernel may suggest until one suits.
const MAX_PICKS: usize = 100;

/// A value of `-port`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Port {
    name: Option<String>,
    /// 0 until a free port is picked.
    number: u16,
}

/// The ports of the program, beginning with the default port. Either all have names, or there is at most one.
#[derive(Default)]
pub struct Ports {
    all: Vec<Port>,
    /// See [`claim`].
    claims: Vec<UnixDatagram>,
}

/// Why the program cannot get its ports.
#[derive(Debug, thiserror::Error)]
pub enum PortError {
    #[error("it must be a number up to 65535, a name, or NAME=NUMBER")]
    Malformed,
    #[error("a name begins with a letter, and has at most {MAX_NAME} letters, digits and hyphens")]
    InvalidName,
    #[error("with several ports each needs a name, as in -port=http=8080 -port=metrics")]
    Unnamed,
    #[error("-port={0} is given twice")]
    Repeated(String),
    #[error("No port is free: {0}")]
    NoneFree(#[from] io::Error),
}

impl Port {
    /// Reads `NUMBER`, `NAME` or `NAME=NUMBER`.
    pub fn parse(text: &str) -> Result<Port, PortError> {
        let (name, number) = match text.split_once('=') {
            Some((name, number)) => (Some(name), number),
            None if text.starts_with(char::is_alphabetic) => (Some(text), "0"),
            None => (None, text),
        };
        if name.is_some_and(|name| !is_valid_name(name)) {
            return Err(PortError::InvalidName);
        }

        let number = number.parse().map_err(|_| PortError::Malformed)?;
        Ok(Port { name: name.map(str::to_owned), number })
    }
}

impl Ports {
    /// Checks the flags, and picks the free ports. A proxy will need `service_port`, even if it is free now.
    pub fn assign(flags: &[Port], service_port: Option<u16>) -> Result<Ports, PortError> {
        let all = selected(flags)?;
        let taken = Vec::from_iter(all.iter().map(|port| port.number).chain(service_port));

        let mut ports = Ports::default();
        for port in all {
            let number = if port.number == 0 { ports.pick(&taken)? } else { port.number };
            ports.all.push(Port { number, ..port.clone() });
        }
        Ok(ports)
    }

    /// The numbers, beginning with that of the default port.
    pub fn numbers(&self) -> impl Iterator<Item = u16> {
        self.all.iter().map(|port| port.number)
    }

    /// The variables of the program: `PORT`, `PORT0`, `PORT1` and so on, and `PORT_NAME`.
    pub fn variables(&self) -> BTreeMap<String, u16> {
        let mut variables = BTreeMap::new();

        for (position, Port { name, number }) in self.all.iter().enumerate() {
            if position == 0 {
                variables.insert("PORT".to_owned(), *number);
            }
            variables.insert(format!("PORT{position}"), *number);
            if let Some(name) = name {
                variables
                    .insert(format!("PORT_{}", name.to_uppercase().replace('-', "_")), *number);
            }
        }
        variables
    }

    /// The named ports, as the agent's API takes them.
    pub fn definitions(&self) -> Vec<Value> {
        let mut definitions = Vec::new();

        for (position, Port { name, number }) in self.all.iter().enumerate() {
            if let Some(name) = name {
                definitions.push(json!({ "Name": name, "Port": number, "Default": position == 0 }));
            }
        }
        definitions
    }

    fn pick(&mut self, taken: &[u16]) -> io::Result<u16> {
        // While the listeners are open, the kernel suggests another port each time.
        let mut listeners = Vec::new();

        while listeners.len() < MAX_PICKS {
            let listener = TcpListener::bind((Ipv4Addr::UNSPECIFIED, 0))?;
            let number = listener.local_addr()?.port();
            listeners.push(listener);
            if taken.contains(&number) || self.numbers().any(|own| own == number) {
                continue;
            }

            match claim(number) {
                Ok(claim) => self.claims.push(claim),
                Err(error) if error.kind() == ErrorKind::AddrInUse => continue,
                // A sandbox may forbid such sockets, which is no reason to refuse the start.
                Err(_) => {}
            }
            return Ok(number);
        }
        Err(ErrorKind::AddrInUse.into())
    }
}

/// Keeps other wrappers from picking a port, which the kernel takes for free until the program listens.
///
/// An abstract socket belongs to the same network namespace as the port, and vanishes with its process.
fn claim(port: u16) -> io::Result<UnixDatagram> {
    UnixDatagram::bind_addr(&SocketAddr::from_abstract_name(format!("rutter-run-port-{port}"))?)
}

/// The flags that count.
fn selected(flags: &[Port]) -> Result<&[Port], PortError> {
    // Without names, the last of a repeated flag wins, as with all other flags.
    if flags.iter().all(|port| port.name.is_none()) {
        return Ok(&flags[flags.len().saturating_sub(1)..]);
    }

    let mut names: Vec<&str> = Vec::new();
    for port in flags {
        let name = port.name.as_deref().ok_or(PortError::Unnamed)?;

        // Neither DNS nor the variables tell cases apart.
        if names.iter().any(|known| known.eq_ignore_ascii_case(name)) {
            return Err(PortError::Repeated(name.to_owned()));
        }
        names.push(name);
    }
    Ok(flags)
}

fn is_valid_name(name: &str) -> bool {
    name.len() <= MAX_NAME
        && name.starts_with(|first: char| first.is_ascii_alphabetic())
        && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'-')
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeSet;

    fn assign(flags: &str) -> Result<Ports, PortError> {
        let flags: Result<Vec<_>, _> = flags.split_whitespace().map(Port::parse).collect();

        Ports::assign(&flags?, None)
    }

    #[test]
    fn the_flags_give_variables_or_an_error() {
        for (flags, expected) in [
            ("", "{}"),
            ("80", r#"{"PORT": 80, "PORT0": 80}"#),
            ("80 81", r#"{"PORT": 81, "PORT0": 81}"#),
            (
                "http=80 Admin-ui=81",
                r#"{"PORT": 80, "PORT0": 80, "PORT1": 81, "PORT_ADMIN_UI": 81, "PORT_HTTP": 80}"#,
            ),
            ("80 metrics", "with several ports each needs a name"),
            ("http HTTP=80", "-port=HTTP is given twice"),
            ("http=65536", "it must be a number"),
            ("80a", "it must be a number"),
            ("http:80", "a name begins with a letter"),
            ("80=http", "a name begins with a letter"),
            ("=80", "a name begins with a letter"),
        ] {
            let result = match assign(flags) {
                Ok(ports) => format!("{:?}", ports.variables()),
                Err(error) => error.to_string(),
            };

            assert!(result.starts_with(expected), "{flags}: {result}");
        }
    }

    /// The kernel alone would repeat about twenty of so many ports.
    #[test]
    fn wrappers_whose_programs_do_not_listen_yet_pick_different_ports() {
        let wrappers = Vec::from_iter((0..250).map(|_| assign("http metrics=0").unwrap()));

        assert_eq!(BTreeSet::from_iter(wrappers.iter().flat_map(Ports::numbers)).len(), 500);
    }
}
