//! Decides which registrations of a server's agent are guests: those that mean the same at every server.

use crate::local::Local;
use crate::probe;
use catalog::Guest;
use catalog::acl::Directory;
use model::{Check, CheckDefinition, Folded, Instance, NodeName, Registration, Text, empty_tags};
use std::net::IpAddr;

/// The names and addresses of a server's own machine.
pub(super) struct Machine {
    names: Vec<String>,
    addresses: Vec<IpAddr>,
}

impl Machine {
    pub fn this(node: &NodeName) -> Machine {
        let names =
            vec!["localhost".to_owned(), node.to_string(), net::host::name().unwrap_or_default()];

        Machine { names, addresses: net::host::addresses().unwrap_or_default() }
    }

    /// Whether an address or host name means this machine. An empty one does.
    pub fn is(&self, host: &str) -> bool {
        match host.trim_matches(['[', ']']).parse::<IpAddr>() {
            Ok(ip) => ip.is_loopback() || ip.is_unspecified() || self.addresses.contains(&ip),
            Err(_) => {
                host.is_empty()
                    || self
                        .names
                        .iter()
                        .any(|name| Folded::same(first_label(name), first_label(host)))
            }
        }
    }

    /// Whether an instance runs on this machine. A proxy or gateway always runs beside its agent.
    fn runs(&self, instance: &Instance) -> bool {
        !instance.kind.is_empty() || self.is(&instance.address)
    }

    /// Whether a check needs this machine, for a program, another of its checks, or a connection to it.
    fn is_needed_by(&self, check: &CheckDefinition) -> bool {
        let is_alias = !check.alias_node.is_empty() || !check.alias_service.is_empty();
        let url = url::Url::parse(&check.http).ok();
        let targets = [&check.tcp, &check.udp, &check.grpc, &check.h2ping];

        let hosts = targets.into_iter().filter_map(|target| Some(target.rsplit_once(':')?.0));
        let mut hosts = hosts.chain(url.as_ref().and_then(|url| url.host_str()));

        is_alias || probe::is_script(check) || hosts.any(|host| self.is(host))
    }
}

fn first_label(name: &str) -> &str {
    name.split('.').next().unwrap_or_default()
}

/// Whether a new registration needs nothing of this machine.
pub(super) fn is_portable(registration: &Registration, machine: &Machine) -> bool {
    let mut definitions =
        registration.checks.iter().filter_map(|check| check.definition.as_deref());

    !machine.runs(&registration.instance)
        && !definitions.any(|definition| machine.is_needed_by(definition))
}

/// The registration with this id as the other servers get it, or `None` if it belongs to this machine.
pub(super) fn guest(local: &Local, id: &Folded, machine: &Machine) -> Option<Guest> {
    let instance = local.instance(id)?;
    let (is_from_a_file, _) = local.origin(id);
    if is_from_a_file || machine.runs(instance) {
        return None;
    }

    let mut checks = Vec::new();
    for (_, held) in local.checks_of(id) {
        let definition = held.definition.as_deref();
        if held.defined || definition.is_some_and(|definition| machine.is_needed_by(definition)) {
            return None;
        }

        // An output may change with each run, which must not cost an entry. The next host takes the tags from the instance.
        checks.push(Check {
            definition: definition.cloned().map(Box::new),
            output: Text::EMPTY,
            service_tags: empty_tags(),
            ..held.check.clone()
        });
    }

    Some(Guest { instance: Instance::clone(instance), checks, ..Guest::default() })
}

/// Whether two registrations at different servers are those of one running program.
pub(super) fn is_same(one: &Instance, other: &Instance) -> bool {
    one.id == other.id && one.service == other.service && one.address == other.address
}

/// Whether a guest may outlive its host. Without a check, nothing would notice that it was a container on that machine.
///
/// What a person has registered needs none, because external databases are registered that way.
pub(super) fn outlives_host(guest: &Guest, access: Directory<'_>) -> bool {
    guest.checks.iter().any(|check| check.definition.is_some())
        || guest.instance.author.is_some_and(|author| access.is_of_person(author))
}

/// Whether a check gets its status from heartbeats.
pub(super) fn has_ttl(check: &Check) -> bool {
    check.definition.as_ref().is_some_and(|definition| definition.ttl.0 > 0)
}

/// The checks of a guest, with the heartbeats that its host may have missed.
pub(super) fn newest_checks(guest: &Guest) -> Vec<Check> {
    let mut checks = guest.checks.clone();

    for report in guest.reports.iter().filter(|report| report.index > guest.since) {
        if let Some(check) = checks.iter_mut().find(|check| check.id == report.check) {
            check.status = report.status.clone();
            check.output = report.output.clone();
        }
    }

    checks
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::local::Operation;
    use model::Nanos;
    use rutter_core::ExistingChecks;

    #[test]
    fn only_what_needs_nothing_of_the_machine_is_a_guest() {
        let machine = Machine {
            names: vec!["localhost".into(), "s1".into()],
            addresses: vec![[10, 0, 0, 1].into()],
        };
        let cases = [
            ("10.0.0.7", "http://10.0.0.7/", true),
            ("app.example.com", "http://app.example.com:8080/", true),
            ("", "http://10.0.0.7/", false),
            ("10.0.0.1", "http://10.0.0.7/", false),
            ("S1.example.com", "http://10.0.0.7/", false),
            ("10.0.0.7", "http://localhost/", false),
            ("10.0.0.7", "http://[::1]:80/", false),
        ];

        for (address, url, is_guest) in cases {
            let definition = CheckDefinition {
                http: url.into(),
                interval: Nanos::seconds(1),
                ..CheckDefinition::default()
            };
            let registration = Registration {
                instance: Instance {
                    id: "a".into(),
                    address: address.into(),
                    ..Instance::default()
                },
                checks: vec![Check {
                    id: "up".into(),
                    definition: Some(Box::new(definition)),
                    ..Check::default()
                }],
                token: None,
            };
            let mut local = Local::new("s1".into());
            local.apply(Operation::Register(Box::new(registration), ExistingChecks::Keep)).unwrap();

            assert_eq!(
                guest(&local, &Folded::new("a"), &machine).is_some(),
                is_guest,
                "{address} {url}"
            );
        }
    }
}
