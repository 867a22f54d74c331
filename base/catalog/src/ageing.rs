//! The check with which the leader takes an instance out of use when its source has not been read for `stale_after`.
//!
//! The check belongs to the leader and not to the source. So it needs no holder of the source's lease, and a holder that
//! starts without reading anything does not undo it.

use crate::{Command, Health, Held, NodeKey, View};
use model::{Check, CheckId, Instance, Owner, Status, Tenant, Text};

/// Follows the id of the instance in the id of its check.
const SUFFIX: &str = ":stale";

/// Whether this is such a check.
pub fn is_stale_check(check: &Check) -> bool {
    check.id.as_str().strip_prefix(check.instance.as_str()) == Some(SUFFIX)
}

/// The commands that make the instances of a stale source critical, and that undo this for one that is not stale.
///
/// A task that Marathon and Mesos both list ages only if both sources are stale, because the worst check of its two
/// rows decides about its health.
pub fn corrections(
    view: &View,
    source: &Owner,
    is_stale: impl Fn(&Owner) -> bool,
) -> Held<Vec<Command>> {
    let tenant = Tenant::DEFAULT;
    let is_source_stale = is_stale(source);
    let mut commands = Vec::new();

    for row in view.rows_of(tenant, source)?.instances {
        let node = NodeKey::new(tenant, &row.node);
        let has_check = view.check(&node.check(&check_id(row)))?.is_some();
        let has_aged = is_source_stale
            && view.state().other_row(tenant, row).is_none_or(|other| is_stale(&other.owner));

        if has_check && !has_aged {
            commands.push(Command::RemoveCheck(row.node.clone(), check_id(row)));
        } else if has_aged && !has_check {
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
