//! Makes instances and checks follow their node to a new address.
//!
//! An instance without an address of its own is served at that of its node, but its checks name a host. They would go on
//! probing the old address, at which nothing responds, or later another machine.

use super::{Local, LocalCheck, Operation, stored_check};
use model::{CheckDefinition, Instance, Registration, Text};
use rutter_core::ExistingChecks;
use std::net::IpAddr;

/// A change of the address that this node advertises.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct AddressChange {
    /// The address of the last run, which the machine no longer has.
    pub from: IpAddr,
    /// The present address.
    pub to: IpAddr,
}

impl Local {
    /// The operations that direct instances and checks from the old address to the new one.
    pub fn operations_after(&self, change: AddressChange) -> Vec<Operation> {
        let mut operations = Vec::new();

        for (id, instance) in self.instances() {
            let (is_defined, token) = self.origin(id);
            let moves = !is_defined && instance.address.parse() == Ok(change.from);
            if !moves && !instance.address.is_empty() {
                continue;
            }

            // The checks come first, so that a start after an interruption still finds the old address here.
            operations
                .extend(self.checks_of(id).filter_map(|(_, held)| change.registration_of(held)));

            if moves {
                let instance = change.moved(instance);
                let registration =
                    Registration { instance, checks: Vec::new(), token: token.cloned() };
                operations.push(Operation::Register(Box::new(registration), ExistingChecks::Keep));
            }
        }
        operations
    }
}

impl AddressChange {
    /// An instance with the new address, also in the tagged addresses that repeat the old one.
    fn moved(self, instance: &Instance) -> Instance {
        let address = Text::from(self.to.to_string());
        let mut moved = Instance { address: address.clone(), ..instance.clone() };

        for (_, tagged) in moved.tagged_addresses.iter_mut().flatten() {
            if tagged.address == instance.address {
                tagged.address = address.clone();
            }
        }
        moved
    }

    /// Registers a check again with the new address; `None` if it stays as it is.
    fn registration_of(self, held: &LocalCheck) -> Option<Operation> {
        // Its file decides what it probes, and would undo the change at the next reload.
        if held.defined {
            return None;
        }

        let mut check = stored_check(held);
        let CheckDefinition { http, tcp, udp, grpc, h2ping, .. } =
            check.definition.as_deref_mut()?;

        let mut has_changed = false;
        for target in [http, tcp, udp, grpc, h2ping] {
            if let Some(changed) = self.applied_to(target) {
                *target = changed;
                has_changed = true;
            }
        }

        has_changed.then(|| Operation::RegisterCheck(Box::new(check), held.token.clone()))
    }

    /// A URL or `host:port` with the new address; `None` if its host is not the old address.
    fn applied_to(self, target: &str) -> Option<Text> {
        let host_start = target.find("://").map_or(0, |scheme_end| scheme_end + "://".len());
        let (scheme, from_host) = target.split_at(host_start);

        let rest = from_host.strip_prefix(&as_host(self.from))?;
        let is_whole_host = rest.is_empty() || rest.starts_with([':', '/', '?']);

        is_whole_host.then(|| format!("{scheme}{}{rest}", as_host(self.to)).into())
    }
}

fn as_host(address: IpAddr) -> String {
    match address {
        IpAddr::V4(address) => address.to_string(),
        IpAddr::V6(address) => format!("[{address}]"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use model::acl::Secret;
    use model::{Check, Folded, Nanos};

    fn change(from: &str, to: &str) -> AddressChange {
        AddressChange { from: from.parse().unwrap(), to: to.parse().unwrap() }
    }

    /// An instance with a TCP check of the same ID, which probes the old address.
    fn registration(id: &str, address: &str) -> Box<Registration> {
        let definition = CheckDefinition {
            tcp: "10.0.0.4:80".into(),
            interval: Nanos::seconds(10),
            ..CheckDefinition::default()
        };
        let check =
            Check { id: id.into(), definition: Some(Box::new(definition)), ..Check::default() };
        let instance = Instance { id: id.into(), address: address.into(), ..Instance::default() };

        let token = Some(Secret("narrow".into()));
        Box::new(Registration { instance, checks: vec![check], token })
    }

    #[test]
    fn only_the_host_of_a_target_changes() {
        let change = change("10.0.0.4", "10.0.0.25");

        for (target, expected) in [
            ("10.0.0.4:80", Some("10.0.0.25:80")),
            ("10.0.0.4:80/shop.Cart", Some("10.0.0.25:80/shop.Cart")),
            ("http://10.0.0.4", Some("http://10.0.0.25")),
            ("https://10.0.0.4:8/?of=10.0.0.4", Some("https://10.0.0.25:8/?of=10.0.0.4")),
            ("10.0.0.40:80", None),
            ("110.0.0.4:80", None),
            ("http://10.0.0.4.example/", None),
            ("http://localhost/10.0.0.4", None),
            ("", None),
        ] {
            assert_eq!(change.applied_to(target).as_deref(), expected, "{target}");
        }
    }

    #[test]
    fn an_ipv6_address_stands_in_brackets() {
        let changed = change("fd00::4", "10.0.0.25").applied_to("http://[fd00::4]:80/");
        assert_eq!(changed.as_deref(), Some("http://10.0.0.25:80/"));

        let changed = change("10.0.0.4", "fd00::25").applied_to("10.0.0.4:80");
        assert_eq!(changed.as_deref(), Some("[fd00::25]:80"));
    }

    #[test]
    fn an_instance_moves_unless_it_runs_elsewhere_or_a_file_defines_it() {
        let mut local = Local::new("n1".into());
        for operation in [
            Operation::Register(registration("following", ""), ExistingChecks::Keep),
            Operation::Register(registration("own-address", "10.0.0.4"), ExistingChecks::Keep),
            Operation::Register(registration("elsewhere", "10.0.0.7"), ExistingChecks::Keep),
            Operation::Define(registration("in-a-file", "")),
        ] {
            local.apply(operation).unwrap();
        }

        for operation in local.operations_after(change("10.0.0.4", "10.0.0.25")) {
            local.apply(operation).unwrap();
        }

        for (id, address, expected) in [
            ("following", "", "10.0.0.25:80"),
            ("own-address", "10.0.0.25", "10.0.0.25:80"),
            ("elsewhere", "10.0.0.7", "10.0.0.4:80"),
            ("in-a-file", "", "10.0.0.4:80"),
        ] {
            assert_eq!(local.instance(&Folded::new(id)).unwrap().address.as_str(), address, "{id}");
            let held = local.check(&Folded::new(id)).unwrap();

            assert_eq!(held.definition.as_ref().unwrap().tcp.as_str(), expected, "{id}");
            assert_eq!(held.check.instance.as_str(), id);
            assert_eq!(held.token, Some(Secret("narrow".into())), "{id}");
        }
    }
}
