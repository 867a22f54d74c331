//! Makes checks follow their node to a new address.
//!
//! An instance without an address of its own is served at that of its node, but its checks name a host. They would go on
//! probing the old address, at which nothing responds, or later another machine.

use super::{Local, LocalCheck, Operation, stored_check};
use model::{CheckDefinition, Text};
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
    /// The operations that direct checks from the old address to the new one.
    pub fn operations_after(&self, change: AddressChange) -> Vec<Operation> {
        let following = self.instances().filter(|(_, instance)| instance.address.is_empty());
        let checks = following.flat_map(|(id, _)| self.checks_of(id));

        checks.filter_map(|(_, held)| change.registration_of(held)).collect()
    }
}

impl AddressChange {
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
    use model::{Check, Folded, Instance, Nanos, Registration};
    use rutter_core::ExistingChecks;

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
    fn checks_stay_if_their_instance_has_an_address_or_a_file_defines_them() {
        let mut local = Local::new("n1".into());
        for operation in [
            Operation::Register(registration("following", ""), ExistingChecks::Keep),
            Operation::Register(registration("own-address", "10.0.0.4"), ExistingChecks::Keep),
            Operation::Define(registration("in-a-file", "")),
        ] {
            local.apply(operation).unwrap();
        }

        for operation in local.operations_after(change("10.0.0.4", "10.0.0.25")) {
            local.apply(operation).unwrap();
        }

        for (id, expected) in [
            ("following", "10.0.0.25:80"),
            ("own-address", "10.0.0.4:80"),
            ("in-a-file", "10.0.0.4:80"),
        ] {
            let held = local.check(&Folded::new(id)).unwrap();

            assert_eq!(held.definition.as_ref().unwrap().tcp.as_str(), expected, "{id}");
            assert_eq!(held.check.instance.as_str(), id);
            assert_eq!(held.token, Some(Secret("narrow".into())), "{id}");
        }
    }
}
