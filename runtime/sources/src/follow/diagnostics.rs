//! What the loop reports about the rows of a source.

use catalog::Command;
use reconcile::Conflict;
use reconcile::doctor;
use rutter_core::{Diagnostic, Item, Reconciled, Set};

/// The rows that could not be written, with the reason.
pub fn diagnostics(conflicts: &[Conflict], reconciled: &Reconciled) -> Vec<Diagnostic> {
    let conflicts = conflicts.iter().map(|conflict| Diagnostic {
        cause: "row belongs to another owner",
        detail: format!(
            "{} belongs to {}; give one of them another id",
            conflict.row, conflict.owner
        ),
    });
    conflicts.chain(unwritten(reconciled, &subject)).collect()
}

/// The commands that could not be written, each with its `subject` and the reason.
pub fn unwritten(
    reconciled: &Reconciled,
    subject: &impl Fn(&Command) -> String,
) -> impl Iterator<Item = Diagnostic> {
    let refused = reconciled.refused.iter().map(move |(command, refusal)| Diagnostic {
        cause: "catalog refuses a row",
        detail: format!("{}: {refusal}", subject(command)),
    });
    let too_large = reconciled.too_large.iter().map(move |(command, error)| Diagnostic {
        cause: "row is too large",
        detail: format!("{}: {error}", subject(command)),
    });
    let denied = reconciled.denied.iter().map(move |(command, why)| Diagnostic {
        cause: "permission denied",
        detail: format!("{}: {why}; set the source's `token`", subject(command)),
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
pub fn of_rows<'r>(rows: impl Iterator<Item = &'r model::Instance> + Clone) -> Vec<Diagnostic> {
    let merged = doctor::merges(rows.clone()).into_iter().map(|it| Diagnostic {
        cause: "several things have one name",
        detail: format!("service {}: {}; {}", it.service, it.text, it.advice),
    });
    let dead = rows.filter_map(|row| {
        let why = doctor::dead_address(row.address.parse().ok()?)?;
        Some(Diagnostic {
            cause: "address cannot be used",
            detail: format!("instance {} of {}: {why}", row.id, row.service),
        })
    });
    merged.chain(dead).collect()
}

/// Whether two sets may have different diagnostics.
pub fn differ(earlier: &Set, set: &Set) -> bool {
    fn of(item: Option<&Item>) -> impl Iterator<Item = &Diagnostic> {
        item.into_iter().flat_map(Item::all_diagnostics)
    }
    earlier.notes != set.notes || set.changes(earlier).any(|(_, old, new)| of(old).ne(of(new)))
}
