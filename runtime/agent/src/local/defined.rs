//! Computes the changes that are needed to match the definitions in the agent's files.
//!
//! Registrations by clients are not changed, unless a file defines the same ID. Then the file wins,
//! as when Consul loads its configuration.

use super::{Local, LocalCheck, Operation};
use model::acl::Secret;
use model::{Check, Folded, Instance, Registration};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

impl Local {
    /// Whether any instance or check comes from the files.
    pub fn has_definitions(&self) -> bool {
        !self.defined.is_empty() || self.checks.values().any(|held| held.defined)
    }

    /// The operations that change the state to match these definitions; empty if it already does.
    ///
    /// Definitions come before removals, so that a check that moves to another instance is not
    /// removed with the old one.
    pub fn operations_for(
        &self,
        services: &[Registration],
        checks: &[Check],
        tokens: &BTreeMap<Folded, Secret>,
    ) -> Vec<Operation> {
        let mut operations = Vec::new();
        let mut instances = BTreeSet::new();
        let mut desired = BTreeSet::new();
        // The same file may be read twice.
        let services: BTreeMap<Folded, &Registration> =
            services.iter().map(|service| (service.instance.id.fold(), service)).collect();
        let checks: BTreeMap<Folded, &Check> =
            checks.iter().map(|check| (check.id.fold(), check)).collect();
        for registration in services.values().copied() {
            instances.insert(registration.instance.id.fold());
            desired.extend(registration.checks.iter().map(|check| check.id.fold()));
            if !self.defines(registration) {
                operations.push(Operation::Define(Box::new(registration.clone())));
            }
        }
        for check in checks.values().copied() {
            desired.insert(check.id.fold());
            let on = check.instance.fold();
            let defined = services.get(&on).map(|service| &service.instance);
            let instance = defined.or(self.instances.get(&on).map(Arc::as_ref));
            let token = tokens.get(&check.id.fold());
            if !self.defines_check(check, instance, token) {
                operations.push(Operation::DefineCheck(Box::new(check.clone()), token.cloned()));
            }
        }
        operations.extend(self.gone(&instances, &desired));
        operations
    }

    /// Removes what is no longer defined.
    fn gone<'l>(
        &'l self,
        instances: &'l BTreeSet<Folded>,
        checks: &'l BTreeSet<Folded>,
    ) -> impl Iterator<Item = Operation> + 'l {
        let leaves = |id: &Folded| self.defined.contains(id) && !instances.contains(id);
        let gone = self.instances.iter().filter(move |(id, _)| leaves(id));
        let gone = gone.map(|(_, instance)| Operation::Deregister(instance.id.clone()));
        let lost = self.checks.iter().filter(move |(id, held)| {
            // Checks of a removed instance are removed with it.
            held.defined && !checks.contains(*id) && !leaves(&held.check.instance.fold())
        });
        let lost = lost.map(|(_, held)| Operation::DeregisterCheck(held.check.id.clone()));
        lost.chain(gone)
    }

    fn defines(&self, registration: &Registration) -> bool {
        let id = registration.instance.id.fold();
        let instance = Instance { node: self.node.clone(), ..registration.instance.clone() };
        let same = self.instances.get(&id).is_some_and(|held| **held == instance);
        let attached = |check: &Check| Check { instance: instance.id.clone(), ..check.clone() };
        let token = registration.token.as_ref();
        same && self.origin(&id) == (true, token)
            && registration
                .checks
                .iter()
                .all(|check| self.defines_check(&attached(check), Some(&instance), token))
    }

    /// Whether a check is already defined like this; ignores its results.
    fn defines_check(
        &self,
        check: &Check,
        instance: Option<&Instance>,
        token: Option<&Secret>,
    ) -> bool {
        let Some(held) = self.checks.get(&check.id.fold()) else { return false };
        let desired = self.new_check(check.clone(), instance, true);
        let known = Check {
            status: held.check.status.clone(),
            output: held.check.output.clone(),
            ..desired.check
        };
        let LocalCheck { expires, unproven, new_causes, .. } = **held;
        let token = token.cloned();

        **held == LocalCheck { check: known, expires, unproven, new_causes, token, ..desired }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use model::{CheckDefinition, CheckDetails, Nanos, Status};
    use rutter_core::ExistingChecks;

    fn service(id: &str, port: i64, checks: &[&str]) -> Registration {
        let instance = Instance { id: id.into(), service: id.into(), port, ..Instance::default() };
        Registration {
            instance,
            checks: checks.iter().map(|id| check(id, "")).collect(),
            token: None,
        }
    }

    fn check(id: &str, instance: &str) -> Check {
        let ttl = CheckDefinition { ttl: Nanos::seconds(60), ..CheckDefinition::default() };
        let definition = Some(Box::new(ttl));
        let instance = instance.into();
        Check {
            id: id.into(),
            instance,
            definition,
            details: CheckDetails { kind: "ttl".into(), ..CheckDetails::default() }.into(),
            ..Check::default()
        }
    }

    /// Applies the needed operations and returns them as text; checks that afterwards none are
    /// needed.
    fn follow(local: &mut Local, services: &[Registration], checks: &[Check]) -> Vec<String> {
        let operations = local.operations_for(services, checks, &BTreeMap::new());
        let changes = operations.iter().map(|operation| match operation {
            Operation::Define(service) => format!("define {}", service.instance.id),
            Operation::DefineCheck(check, _) => format!("define check {}", check.id),
            Operation::Deregister(id) => format!("deregister {id}"),
            Operation::DeregisterCheck(id) => format!("deregister check {id}"),
            other => format!("{other:?}"),
        });
        let changes = changes.collect();
        for operation in operations {
            local.apply(operation).expect("computed operations are valid");
        }
        assert_eq!(
            local.operations_for(services, checks, &BTreeMap::new()),
            [],
            "no further changes are needed"
        );
        let mut again = Local::new(local.node().clone());
        for operation in local.operations() {
            again.apply(operation).expect("accepted operations are accepted again");
        }
        assert_eq!(again, *local, "a compacted store has the same state");
        changes
    }

    #[test]
    fn of_duplicate_definitions_the_last_one_counts() {
        let mut local = Local::new("n1".into());
        let twice = [service("web", 1, &["w"]), service("web", 2, &["w"])];
        assert_eq!(follow(&mut local, &twice, &[]), ["define web"]);
        let checks = [check("a", ""), check("a", "web")];
        assert_eq!(follow(&mut local, &twice, &checks), ["define check a"]);
    }

    #[test]
    fn only_differences_are_applied() {
        let mut local = Local::new("n1".into());
        let both = [service("web", 1, &["w"]), service("db", 2, &[])];
        assert_eq!(follow(&mut local, &both, &[]), ["define db", "define web"]);
        let moved = [service("web", 9, &["w"]), service("db", 2, &[])];
        let on_db = [check("d", "db")];
        assert_eq!(follow(&mut local, &moved, &on_db), ["define web", "define check d"]);
        assert_eq!(follow(&mut local, &moved[1..], &on_db), ["deregister web"]);
        assert_eq!(follow(&mut local, &moved[1..], &[]), ["deregister check d"]);
        assert_eq!(
            follow(&mut local, &[], &[check("node", "")]),
            ["define check node", "deregister db"]
        );
        assert_eq!(follow(&mut local, &[], &[]), ["deregister check node"]);
        assert_eq!(local, Local::new("n1".into()));
    }

    #[test]
    fn a_check_that_moves_to_another_instance_keeps_its_status() {
        let mut local = Local::new("n1".into());
        follow(&mut local, &[service("web", 1, &["w"])], &[]);
        local.observe(&Folded::new("w"), Status::Passing, "fine".into(), None);
        let changes = follow(&mut local, &[service("web2", 1, &["w"])], &[]);
        assert_eq!(changes, ["define web2", "deregister web"]);
        let held = local.check(&Folded::new("w")).expect("it moved");
        assert_eq!((held.check.instance.as_str(), &held.check.status), ("web2", &Status::Passing));
    }

    #[test]
    fn registrations_by_clients_are_kept_unless_a_file_defines_the_same_id() {
        let mut local = Local::new("n1".into());
        let keep = ExistingChecks::Keep;
        for id in ["mine", "both"] {
            local.apply(Operation::Register(Box::new(service(id, 1, &[])), keep)).unwrap();
        }
        let files = [service("both", 2, &["f"])];
        assert_eq!(follow(&mut local, &files, &[]), ["define both"]);
        local.apply(Operation::RegisterCheck(Box::new(check("put", "both")), None)).unwrap();
        assert_eq!(follow(&mut local, &files, &[]), Vec::<String>::new());
        // A client replaced the definition; it is restored when the files are read again.
        local.apply(Operation::Register(Box::new(service("both", 3, &[])), keep)).unwrap();
        assert_eq!(follow(&mut local, &files, &[]), ["define both"]);
        assert!(local.check(&Folded::new("put")).is_some());
        local.apply(Operation::Deregister("both".into())).unwrap();
        assert_eq!(follow(&mut local, &files, &[]), ["define both"]);
        assert_eq!(follow(&mut local, &[], &[]), ["deregister both"]);
        let left: Vec<String> = local.instances().map(|(_, is)| is.id.to_string()).collect();
        assert_eq!(left, ["mine"]);
    }
}
