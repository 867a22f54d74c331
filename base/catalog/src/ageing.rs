//! The check with which the leader takes an instance out of use when its source has not been read for `stale_after`.
//!
//! The check belongs to the leader and not to the source. So it needs no holder of the source's lease, and a holder that
//! starts without reading anything does not undo it.

use crate::{Command, Health, IfCached, NodeKey, View};
use model::{Check, CheckId, Instance, Owner, Status, Tenant, Text};

/// Follows the id of the instance in the id of its check.
const SUFFIX: &str = ":stale";

/// Whether this is such a check.
pub fn is_stale_check(check: &Check) -> bool {
    check.id.as_str().strip_prefix(check.instance.as_str()) == Some(SUFFIX)
}

/// What the leader knows about the age of a source's rows.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Age {
    /// A holder has confirmed them, or they never age.
    Fresh,
    /// No holder has confirmed them for their `stale_after`.
    Stale,
}

/// The commands that make the instances of a stale source critical, and that undo this for one that is fresh.
///
/// A task that Marathon and Mesos both list ages only if both sources are stale, because the worst check of its two
/// rows decides about its health. A new leader does not know the age of a source at first. The rows that depend on such
/// a source stay as they are.
pub fn corrections(
    view: &View,
    source: &Owner,
    age_of: impl Fn(&Owner) -> Option<Age>,
) -> IfCached<Vec<Command>> {
    let tenant = Tenant::DEFAULT;
    let age_of_source = age_of(source);
    let mut commands = Vec::new();

    for row in view.rows_of(tenant, source)?.instances {
        let node = NodeKey::new(tenant, &row.node);
        let has_check = view.check(&node.check(&check_id(row)))?.is_some();
        let age = match view.state().other_row(tenant, row) {
            Some(other) if age_of_source == Some(Age::Stale) => age_of(&other.owner),
            _ => age_of_source,
        };

        if has_check && age == Some(Age::Fresh) {
            commands.push(Command::RemoveCheck(row.node.clone(), check_id(row)));
        } else if !has_check && age == Some(Age::Stale) {
            // A holder that cannot read its source may have made the instance critical itself.
            let key = node.instance(&row.id);
            let own = view.instance_checks(&key).filter(|check| check.owner == *source);

            if Health::worst(own) != Health::Critical {
                commands.push(Command::PutCheck(Box::new(check(row, source))));
            }
        }
    }

    Ok(commands)
}

fn check_id(instance: &Instance) -> CheckId {
    CheckId::new(format!("{}{SUFFIX}", instance.id))
}

fn check(instance: &Instance, source: &Owner) -> Check {
    Check {
        node: instance.node.clone(),
        id: check_id(instance),
        name: Text::new("Source"),
        status: Status::Critical,
        output: format!("no node has read {source} for its stale_after; see `rutter sources`")
            .into(),
        instance: instance.id.clone(),
        ..Check::default()
    }
}
