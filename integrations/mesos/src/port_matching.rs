//! Which port of a task serves a port of another definition of its app.
//!
//! A deployment can add, drop or reorder ports while the old tasks still run. By position alone, a public port could then
//! lead to an admin port.

/// What identifies a port across the definitions of an app.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct PortIdentity<'a> {
    /// Its name; empty if it has none.
    pub name: &'a str,
    /// Its service port; 0 if it has none.
    pub service_port: u16,
}

/// Evidence that two ports have the same purpose.
#[derive(Clone, Copy)]
enum Evidence {
    Name,
    ServicePort,
    Position,
}

/// The position among a task's `own` ports of the port that serves `wanted[index]`; `None` if the task has no such port.
///
/// No port of the task serves two wanted ports.
pub fn matching_port(
    wanted: &[PortIdentity<'_>],
    own: &[PortIdentity<'_>],
    index: usize,
) -> Option<usize> {
    if index >= wanted.len() {
        return None;
    }
    if wanted == own {
        return Some(index);
    }

    let mut matches = vec![None; wanted.len()];
    let mut is_taken = vec![false; own.len()];

    // The name is the strongest evidence, because a service port that Marathon has chosen can move to another port.
    for evidence in [Evidence::Name, Evidence::ServicePort, Evidence::Position] {
        for (position, port) in wanted.iter().enumerate() {
            if matches[position].is_some() {
                continue;
            }

            matches[position] = (0..own.len()).filter(|at| !is_taken[*at]).find(|at| {
                let other = &own[*at];
                match evidence {
                    Evidence::Name => !port.name.is_empty() && port.name == other.name,
                    Evidence::ServicePort => {
                        port.service_port > 0 && port.service_port == other.service_port
                    }
                    // Two ports that differ in both name and service port have different purposes.
                    Evidence::Position => {
                        *at == position && !(port.is_complete() && other.is_complete())
                    }
                }
            });
            if let Some(at) = matches[position] {
                is_taken[at] = true;
            }
        }
    }

    matches[index]
}

impl PortIdentity<'_> {
    fn is_complete(&self) -> bool {
        !self.name.is_empty() && self.service_port > 0
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Parses ports of the form `NAME:SERVICE_PORT`.
    fn ports(text: &str) -> Vec<PortIdentity<'_>> {
        text.split_whitespace()
            .map(|port| port.split_once(':').unwrap())
            .map(|(name, number)| PortIdentity { name, service_port: number.parse().unwrap() })
            .collect()
    }

    #[test]
    fn name_and_service_port_decide_before_the_position() {
        for (change, wanted, own, expected) in [
            ("none", ":0 :0", ":0 :0", &[Some(0), Some(1)][..]),
            ("dropped", ":80", ":81 :80", &[Some(1)]),
            ("dropped, by name", "http:0", "admin:0 http:0", &[Some(1)]),
            ("added", ":81 :80", ":80", &[None, Some(0)]),
            ("added, takes the service port", "admin:80 http:81", "http:80", &[None, Some(0)]),
            ("swapped", ":81 :80", ":80 :81", &[Some(1), Some(0)]),
            ("renamed", "www:80", "admin:81 http:80", &[Some(1)]),
            ("renamed in a pod", "www:0", "http:0", &[Some(0)]),
            ("renumbered", ":90", ":80", &[Some(0)]),
            ("replaced", "grpc:82 http:80", "admin:81 http:80", &[None, Some(1)]),
            ("shared service port", ":53 :53", ":81 :53 :53", &[Some(1), Some(2)]),
            ("first port", "http:80", "", &[None]),
        ] {
            let wanted = ports(wanted);
            let own = ports(own);
            let found = (0..wanted.len()).map(|index| matching_port(&wanted, &own, index));

            assert_eq!(found.collect::<Vec<_>>(), expected, "{change}");
            assert_eq!(matching_port(&wanted, &own, wanted.len()), None, "{change}");
        }
    }
}
