//! Named ports, for instances that have several.

use crate::{Folded, Instance, Text};

/// The maximum number of named ports of an instance.
pub const NAMED_PORTS_MAX: usize = 1_024;

/// A named port of an instance.
///
/// Source: Consul 1.22, "Service definition reference", `ports`.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct NamedPort {
    /// The name, unique in its instance and case-sensitive.
    pub name: Text,
    /// The port's number as given.
    pub number: i64,
    /// Whether this is the port for clients that do not request one by name.
    pub is_default: bool,
    /// `tcp`, `udp` or another text that the source gives; empty if it gives none, as always in Consul.
    pub protocol: Text,
}

/// Why a list of named ports was rejected; nothing was changed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum PortsError {
    /// A port has no name.
    #[error("a port has no name")]
    Nameless,
    /// A port has no number.
    #[error("port {0:?} has no number above 0")]
    Numberless(Text),
    /// Two ports have the same name.
    #[error("port name {0:?} is given twice")]
    Repeated(Text),
    /// No port is the default.
    #[error("no port is marked as the default")]
    NoDefault,
    /// Several ports are the default.
    #[error("more than one port is marked as the default")]
    SeveralDefaults,
    /// There are more than [`NAMED_PORTS_MAX`].
    #[error("there are more than {NAMED_PORTS_MAX} ports")]
    TooMany,
}

impl Instance {
    /// The port with this name, without regard to case, as in DNS.
    pub fn named_port(&self, name: &str) -> Option<&NamedPort> {
        self.ports.iter().find(|port| Folded::same(&port.name, name))
    }

    /// Sets the named ports, and sets `port` to the number of the default one. An empty list
    /// removes the named ports and leaves `port` as it is.
    pub fn name_ports(&mut self, ports: Vec<NamedPort>) -> Result<(), PortsError> {
        if ports.is_empty() {
            // Assigning an empty list always would allocate details for an instance that has none.
            if !self.ports.is_empty() {
                self.ports = Vec::new();
            }
            return Ok(());
        }
        let port = NamedPort::default_number(&ports)?;
        self.port = port;
        self.ports = ports;
        Ok(())
    }
}

impl NamedPort {
    /// Checks the named ports of an instance and returns the number of the default one.
    pub fn default_number(ports: &[NamedPort]) -> Result<i64, PortsError> {
        if ports.len() > NAMED_PORTS_MAX {
            return Err(PortsError::TooMany);
        }
        let mut names: Vec<&Text> = ports.iter().map(|port| &port.name).collect();
        names.sort_unstable();
        if let Some(pair) = names.windows(2).find(|pair| pair[0] == pair[1]) {
            return Err(match pair[0].trim().is_empty() {
                true => PortsError::Nameless,
                false => PortsError::Repeated(pair[0].clone()),
            });
        }
        let mut default = None;
        for port in ports {
            if port.name.trim().is_empty() {
                return Err(PortsError::Nameless);
            }
            if port.number <= 0 {
                return Err(PortsError::Numberless(port.name.clone()));
            }
            if port.is_default && default.replace(port.number).is_some() {
                return Err(PortsError::SeveralDefaults);
            }
        }
        default.ok_or(PortsError::NoDefault)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ports(given: &[(&str, i64, bool)]) -> Vec<NamedPort> {
        let port = |(name, number, is_default): &(&str, i64, bool)| NamedPort {
            name: Text::new(name),
            number: *number,
            is_default: *is_default,
            protocol: Text::default(),
        };
        given.iter().map(port).collect()
    }

    #[track_caller]
    fn check(given: &[(&str, i64, bool)], expected: Result<i64, PortsError>) {
        let mut instance = Instance { port: 7, ..Instance::default() };
        let result = instance.name_ports(ports(given));
        match &expected {
            Ok(port) => assert_eq!((instance.port, instance.ports.len()), (*port, given.len())),
            Err(_) => assert_eq!(instance, Instance { port: 7, ..Instance::default() }),
        }
        assert_eq!(result.map(|()| instance.port), expected, "{given:?}");
    }

    #[test]
    fn the_default_one_of_several_ports_is_the_port_of_the_instance() {
        let web = Text::new("web");
        check(&[("web", 80, true)], Ok(80));
        check(&[("web", 80, false), ("Web", 81, true)], Ok(81));
        check(&[("web", 80, true), ("metrics", 80, false)], Ok(80));
        check(&[], Ok(7));
        check(&[("", 80, true)], Err(PortsError::Nameless));
        check(&[(" ", 80, true), (" ", 81, false)], Err(PortsError::Nameless));
        check(&[("web", 0, true)], Err(PortsError::Numberless(web.clone())));
        check(&[("web", -1, true)], Err(PortsError::Numberless(web.clone())));
        check(&[("web", 80, true), ("web", 81, false)], Err(PortsError::Repeated(web)));
        check(&[("web", 80, false)], Err(PortsError::NoDefault));
        check(&[("web", 80, true), ("b", 81, true)], Err(PortsError::SeveralDefaults));
    }

    #[test]
    fn the_number_of_ports_has_a_limit() {
        let names: Vec<String> = (0..=NAMED_PORTS_MAX).map(|n| n.to_string()).collect();
        let given: Vec<_> = names.iter().map(|name| (name.as_str(), 1, name == "0")).collect();
        check(&given[..NAMED_PORTS_MAX], Ok(1));
        check(&given, Err(PortsError::TooMany));
    }

    #[test]
    fn named_ports_can_be_removed() {
        let mut instance = Instance::default();
        instance.name_ports(ports(&[("web", 80, true)])).expect("valid ports");
        instance.name_ports(Vec::new()).expect("an empty list is valid");
        assert_eq!((instance.port, instance.ports.len()), (80, 0));
    }
}
