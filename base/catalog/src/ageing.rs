//! The check with which the leader takes an instance out of use when its source has not been read for `stale_after`.
//!
//! The check belongs to the leader and not to the source. So it needs no holder of the source's lease, and a holder that
//! starts without reading anything does not undo it.

use crate::assessment::role::{CheckRole, id_for_leader};
use crate::{Command, Health, IfCached, NodeKey, View};
use model::{Check, CheckId, Instance, Owner, Status, Tenant, Text};

/// Follows the id of the instance in the id of its check.
pub(crate) const SUFFIX: &str = ":stale";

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
        let key = NodeKey::new(tenant, &row.node).instance(&row.id);
        let existing =
            view.instance_checks(&key).find(|check| CheckRole::of(check) == CheckRole::SourceStale);
        let age = match view.state().other_row(tenant, row) {
            Some(other) if age_of_source == Some(Age::Stale) => age_of(&other.owner),
            _ => age_of_source,
        };

        if let Some(check) = existing
            && age == Some(Age::Fresh)
        {
            commands.push(Command::RemoveCheck(row.node.clone(), check.id.clone()));
        } else if existing.is_none() && age == Some(Age::Stale) {
            // A holder that cannot read its source may have made the instance critical itself.
            let own = view.instance_checks(&key).filter(|check| check.owner == *source);

            if Health::worst(own) != Health::Critical {
                let id = id_for_leader(view, row, SUFFIX)?;
                commands.push(Command::PutCheck(Box::new(check(id, row, source))));
            }
        }
    }

    Ok(commands)
}

fn check(id: CheckId, instance: &Instance, source: &Owner) -> Check {
    Check {
        node: instance.node.clone(),
        id,
        name: Text::new("Source"),
        status: Status::Critical,
        output: format!("no node has read {source} for its stale_after; see `rutter sources`")
            .into(),
        instance: instance.id.clone(),
        ..Check::default()
    }
}
