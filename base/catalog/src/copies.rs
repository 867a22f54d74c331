//! Limits what checks copy from their instance, before anything makes those copies.
//!
//! Each check repeats the name of its node, and the id, service name and tags of its instance. Rows share that memory,
//! but every snapshot, message and response spells it out. A small request with two long lists could thus need gigabytes.
//!
//! The limit applies before a write is proposed. `apply` does not know it, so older logs keep their meaning.

use crate::{AnyRow, Command, InstanceKey, NodeKey, Operation, RowName, Selection, View};
use model::{Check, Instance, Registration, Tenant, Text};
use std::collections::BTreeMap;

/// The most bytes that the checks of one instance, or those of one write, may copy.
pub const MAX_COPIED: usize = 32 << 20;

/// A copy up to this size is not counted. It is about as large as the check itself, so it multiplies nothing.
const FREE_COPY: usize = 512;

/// The memory that a tag needs while it is encoded or decoded, in addition to its text.
pub const TAG_OVERHEAD: usize = 24;

/// Checks would copy more than [`MAX_COPIED`] bytes. Nothing changed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error(
    "registration is too large: each check repeats the tags and names of its service and node, which takes at least \
     {size} bytes, and the limit is {MAX_COPIED}. Nothing changed; use fewer checks, fewer tags or shorter names"
)]
pub struct TooManyCopies {
    /// The bytes that were counted until the limit was exceeded.
    pub size: usize,
}

/// The bytes that count for each check of this instance. The result is 0 for an instance of ordinary size.
pub fn per_check(instance: &Instance) -> usize {
    let names = [instance.node.as_str(), instance.id.as_str(), instance.service.as_str()];
    counted_size(names, &instance.tags)
}

/// The bytes that count for what a check contains already.
fn copied_by(check: &Check) -> usize {
    let names = [check.node.as_str(), check.instance.as_str(), check.service.as_str()];
    counted_size(names, &check.service_tags)
}

fn counted_size(names: [&str; 3], tags: &[Text]) -> usize {
    let names: usize = names.iter().map(|name| name.len()).sum();
    let tags: usize = tags.iter().map(|tag| TAG_OVERHEAD + tag.len()).sum();

    let size = names + tags;
    if size > FREE_COPY { size } else { 0 }
}

/// Refuses an instance that is too large for this number of checks.
pub fn admit_instance(instance: &Instance, checks: usize) -> Result<(), TooManyCopies> {
    admit_growth(0, per_check(instance).saturating_mul(checks))
}

/// Refuses a registration whose instance is too large for its own checks.
pub fn admit_registration(registration: &Registration) -> Result<(), TooManyCopies> {
    admit_instance(&registration.instance, registration.checks.len())
}

/// Refuses to let copies grow beyond the limit. What an older version has accepted may stay as it is, or shrink.
pub fn admit_growth(before: usize, after: usize) -> Result<(), TooManyCopies> {
    if after > MAX_COPIED && after > before {
        return Err(TooManyCopies { size: after });
    }
    Ok(())
}

/// Refuses commands whose checks copy too much, by themselves or together with the checks in the view.
///
/// Instances for which `is_visible` is false count as absent, so that a refusal reveals nothing about them. So do those
/// that a client agent does not hold, which is why its server checks the write again.
pub fn admit_write(
    view: &View,
    tenant: Tenant,
    commands: &[Command],
    is_visible: &dyn Fn(&Instance) -> bool,
) -> Result<(), TooManyCopies> {
    if is_ordinary_registration(commands) {
        return Ok(());
    }

    // What the commands themselves repeat is counted first, because each lookup has to fold those names.
    let own_copies = commands.iter().map(|command| match command {
        Command::PutCheck(check) => copied_by(check),
        _ => 0,
    });
    admit_growth(0, own_copies.sum())?;

    let mut tally = Tally::new(view, tenant, is_visible);
    for command in commands {
        tally.add_command(command)?;
    }
    tally.admit_instances()
}

/// Refuses a transaction whose checks copy too much. The rows that it returns count as copies too.
pub fn admit_transaction(
    view: &View,
    tenant: Tenant,
    operations: &[Operation],
) -> Result<(), TooManyCopies> {
    let mut tally = Tally::new(view, tenant, &|_| true);
    tally.add_operations(operations)?;
    tally.admit_instances()
}

/// Whether commands register one instance of ordinary size with its own checks, which needs no lookup.
fn is_ordinary_registration(commands: &[Command]) -> bool {
    let [Command::PutNode(_) | Command::EnsureNode(_), Command::PutInstance(instance), rest @ ..] =
        commands
    else {
        return false;
    };

    per_check(instance) == 0
        && rest.iter().all(|command| match command {
            Command::PutCheck(check) => {
                check.instance == instance.id && check.node == instance.node
            }
            _ => false,
        })
}

/// Adds up the copies of one write.
struct Tally<'v> {
    view: &'v View,
    tenant: Tenant,
    is_visible: &'v dyn Fn(&Instance) -> bool,
    /// The instances that the write concerns. The empty id stands for the node itself.
    instances: BTreeMap<InstanceKey, Growth>,
    /// The bytes of all copies so far.
    total: usize,
    /// The size of the largest row so far, which a later operation may return.
    largest: usize,
}

/// How a write changes an instance. Sizes are those of [`per_check`].
struct Growth {
    /// `None` if the instance does not exist yet.
    size_before: Option<usize>,
    size_after: usize,
    added_checks: usize,
}

impl<'v> Tally<'v> {
    fn new(view: &'v View, tenant: Tenant, is_visible: &'v dyn Fn(&Instance) -> bool) -> Self {
        Tally { view, tenant, is_visible, instances: BTreeMap::new(), total: 0, largest: 0 }
    }

    fn add_command(&mut self, command: &Command) -> Result<(), TooManyCopies> {
        match command {
            Command::PutInstance(instance) => {
                let key = NodeKey::new(self.tenant, &instance.node).instance(&instance.id);
                let size = per_check(instance);
                self.growth_of(key).size_after = size;
                self.largest = self.largest.max(size);
                Ok(())
            }
            Command::PutCheck(check) => self.add_check(check),
            Command::Transact(operations) => self.add_operations(operations),
            _ => Ok(()),
        }
    }

    fn add_check(&mut self, check: &Check) -> Result<(), TooManyCopies> {
        let node = NodeKey::new(self.tenant, &check.node);
        let key = node.instance(&check.instance);
        let existing = self.view.state().check(&node.check(&check.id));
        let is_added = existing.is_none_or(|row| row.instance.fold() != key.id);

        let growth = self.growth_of(key);
        if is_added && !is_withdrawal(check) {
            growth.added_checks += 1;
        }

        // A check without an instance still repeats the name of its node.
        let size = growth.size_after.max(copied_by(check));
        self.largest = self.largest.max(size);
        self.add_copy(size)
    }

    fn add_operations(&mut self, operations: &[Operation]) -> Result<(), TooManyCopies> {
        for operation in operations {
            match (&operation.does, &operation.shows) {
                (Some(command), _) => self.add_command(command)?,
                (None, Some(Selection::Row(name))) => self.add_copy(self.returned_size(name))?,
                (None, _) => {}
            }
        }
        Ok(())
    }

    /// The most bytes that count for a row that a transaction returns.
    fn returned_size(&self, name: &RowName) -> usize {
        if !matches!(name, RowName::Instance(..) | RowName::Check(..)) {
            return 0;
        }

        let stored = match self.view.state().row_named(self.tenant, name) {
            Some(AnyRow::Instance(row)) => per_check(&row),
            Some(AnyRow::Check(row)) => copied_by(&row),
            _ => 0,
        };
        stored.max(self.largest)
    }

    /// Fails as soon as the limit is exceeded, which also bounds the time that counting takes.
    fn add_copy(&mut self, size: usize) -> Result<(), TooManyCopies> {
        self.total += size;
        admit_growth(0, self.total)
    }

    fn growth_of(&mut self, key: InstanceKey) -> &mut Growth {
        self.instances.entry(key).or_insert_with_key(|key| {
            let stored = self.view.state().instance(key).filter(|row| (self.is_visible)(row));
            let size_before = stored.map(|row| per_check(row));
            Growth { size_before, size_after: size_before.unwrap_or(0), added_checks: 0 }
        })
    }

    /// Checks each existing instance with the checks that it has already.
    fn admit_instances(&self) -> Result<(), TooManyCopies> {
        for (key, growth) in &self.instances {
            let Some(size_before) = growth.size_before else { continue };
            let grows = growth.added_checks > 0 || growth.size_after > size_before;
            if !grows || growth.size_after == 0 {
                continue;
            }

            let checks = self.view.instance_checks(key).count();
            let after = growth.size_after.saturating_mul(checks + growth.added_checks);
            admit_growth(size_before.saturating_mul(checks), after)?;
        }
        Ok(())
    }
}

/// Whether this is the check that drains its instance or puts it into maintenance. An operator must be able to do that
/// at the limit too.
pub fn is_withdrawal(check: &Check) -> bool {
    crate::assessment::role::has_withdrawal_id(check)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tables::rig::{Rig, put_check, put_node};
    use std::ops::Range;

    /// The instance `web`, of which each check copies exactly this many MiB, or nothing that counts.
    fn web(mib: usize) -> Vec<Command> {
        let tag = "x".repeat((mib << 20).saturating_sub(TAG_OVERHEAD + "n1webweb".len()));
        vec![Command::PutInstance(Box::new(Instance {
            node: "n1".into(),
            id: "web".into(),
            service: "web".into(),
            tags: [tag.into()].into(),
            ..Instance::default()
        }))]
    }

    fn check(id: &str) -> Vec<Command> {
        vec![put_check("n1", id, "web", "critical")]
    }

    fn checks(numbers: Range<usize>) -> Vec<Command> {
        numbers.flat_map(|number| check(&format!("c{number}"))).collect()
    }

    fn both(mib: usize, count: usize) -> Vec<Command> {
        [web(mib), checks(0..count)].concat()
    }

    fn reads(count: usize) -> Vec<Command> {
        let shows = Some(Selection::Row(RowName::Check("n1".into(), "c0".into())));
        vec![Command::Transact(vec![Operation { shows, ..Operation::default() }; count])]
    }

    fn on_node(commands: Vec<Command>) -> Vec<Command> {
        [vec![put_node("n1", 0, "10.0.0.1")], commands].concat()
    }

    #[test]
    fn copies_may_not_grow_beyond_the_limit() {
        for (case, stored, written, is_admitted) in [
            ("at the limit", vec![], both(1, 32), true),
            ("beyond it", vec![], both(1, 33), false),
            ("the last check", both(1, 31), checks(0..32), true),
            ("one check more", both(1, 32), checks(32..33), false),
            ("tags after the checks", both(0, 33), web(1), false),
            ("fewer tags and more checks", both(1, 32), both(0, 99), true),
            ("a new status beyond the limit", both(1, 40), checks(0..1), true),
            ("shrinking beyond the limit", both(2, 40), web(1), true),
            ("a drain", both(1, 32), check("_drain:web"), true),
            ("maintenance", both(1, 32), check("_service_maintenance:web"), true),
            ("an id like that of a drain", both(1, 32), check("_drain:2"), false),
            ("returned rows", both(1, 1), reads(32), true),
            ("too many returned rows", both(1, 1), reads(33), false),
            ("returned rows that are new", vec![], [both(1, 1), reads(32)].concat(), false),
        ] {
            let mut rig = Rig::new();
            rig.run(on_node(stored));

            let verdict = admit_write(&rig.view, Tenant::DEFAULT, &on_node(written), &|_| true);
            assert_eq!(verdict.is_ok(), is_admitted, "{case}");
        }
    }

    #[test]
    fn a_hidden_instance_causes_no_refusal() {
        let mut rig = Rig::new();
        rig.run(on_node(both(1, 32)));

        assert_eq!(admit_write(&rig.view, Tenant::DEFAULT, &checks(0..99), &|_| false), Ok(()));
    }
}
