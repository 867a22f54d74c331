//! What the loop reports about the rows of a source.

use catalog::Command;
use catalog::acl::machines::how_to_grant;
use reconcile::Conflict;
use reconcile::doctor;
use rutter_core::{Denied, Finding, Item, Reconciled, Set};

/// The rows that could not be written, with the reason. `grantee` is the machine with whose grants the source writes.
pub fn diagnostics(
    conflicts: &[Conflict],
    reconciled: &Reconciled,
    grantee: Option<&str>,
) -> Vec<Finding> {
    let conflicts = conflicts.iter().map(|conflict| {
        Finding::bad_input(
            "row belongs to another owner",
            format!("{} belongs to {}; give one of them another id", conflict.row, conflict.owner),
        )
    });
    conflicts.chain(unwritten(reconciled, &subject, grantee)).collect()
}

/// The commands that could not be written, each with its `subject` and the reason.
pub fn unwritten(
    reconciled: &Reconciled,
    subject: &impl Fn(&Command) -> String,
    grantee: Option<&str>,
) -> impl Iterator<Item = Finding> {
    let refused = reconciled.refused.iter().map(move |(command, refusal)| {
        Finding::bad_input("catalog refuses a row", format!("{}: {refusal}", subject(command)))
    });
    let too_large = reconciled.too_large.iter().map(move |(command, error)| {
        Finding::bad_input("row is too large", format!("{}: {error}", subject(command)))
    });
    let denied = reconciled.denied.iter().map(move |(command, why)| {
        let advice = match (grantee, why) {
            (Some(machine), Denied::Lacks(missing)) => how_to_grant(machine, missing),
            _ => "set the source's `token`".to_owned(),
        };

        Finding::failure("permission denied", format!("{}: {why}; {advice}", subject(command)))
    });
    refused.chain(too_large).chain(denied)
}

/// What a command is about.
pub fn subject(command: &Command) -> String {
    match command {
        Command::PutInstance(instance) => format!("instance {} on {}", instance.id, instance.node),
        Command::PutCheck(check) => format!("check {} on {}", check.id, check.node),
        Command::PutNode(node) => format!("node {}", node.name),
        Command::RemoveInstance(node, id)
        | Command::HoldInstance(node, id)
        | Command::EndTask(node, id) => {
            format!("instance {id} on {node}")
        }
        Command::PutApp(defined) => format!("app {}", defined.app.id.escape_debug()),
        Command::RemoveApp(id) => format!("app {}", id.escape_debug()),
        other => format!("{other:?}"),
    }
}

/// The names that several things have got, and the addresses at which nothing can listen.
pub fn of_rows<'r>(rows: impl Iterator<Item = &'r model::Instance> + Clone) -> Vec<Finding> {
    let merged = doctor::merges(rows.clone()).into_iter().map(|it| {
        Finding::bad_input(
            "several things have one name",
            format!("service {}: {}; {}", it.subject.service, it.detail, it.remedy()),
        )
    });
    let dead = rows.filter_map(|row| {
        let why = doctor::dead_address(row.address.parse().ok()?)?;
        Some(Finding::bad_input(
            "address cannot be used",
            format!("instance {} of {}: {why}", row.id, row.service),
        ))
    });
    merged.chain(dead).collect()
}

/// Whether two sets may have different diagnostics.
pub fn differ(earlier: &Set, set: &Set) -> bool {
    fn of(item: Option<&Item>) -> impl Iterator<Item = &Finding> {
        item.into_iter().flat_map(Item::all_diagnostics)
    }
    earlier.notes != set.notes || set.changes(earlier).any(|(_, old, new)| of(old).ne(of(new)))
}
