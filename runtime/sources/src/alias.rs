//! Alias checks within a source: an instance that follows another on its node, as a sidecar follows its service.
//!
//! The agent runs alias checks only for its own services, so these get their status here. Pure.

use model::{Check, CheckDefinition, Folded, Status, Text};
use reconcile::DesiredNode;
use std::collections::BTreeMap;

/// The instance that a check follows, if it is an alias of one on the same node and nothing else.
fn target(check: &Check) -> Option<Folded> {
    let definition = check.definition.as_deref().filter(|it| !it.alias_service.is_empty())?;
    let alias = CheckDefinition {
        alias_service: definition.alias_service.clone(),
        ..CheckDefinition::default()
    };
    (*definition == alias).then(|| Folded::new(definition.alias_service.as_str()))
}

/// Whether a check gets its status from [`resolve`].
pub fn is_resolved(node: &DesiredNode, check: &Check) -> bool {
    target(check).is_some_and(|id| node.instances.iter().any(|instance| instance.id.fold() == id))
}

/// Gives aliases the worst status of the checks that they follow.
pub fn resolve(node: &mut DesiredNode) {
    if node.checks.iter().all(|check| target(check).is_none()) {
        return;
    }
    let mut worst: BTreeMap<Folded, Status> = BTreeMap::new();
    for check in node.checks.iter().filter(|check| target(check).is_none()) {
        let status = worst.entry(check.instance.fold()).or_insert(Status::Passing);
        match (&*status, &check.status) {
            (_, Status::Critical) => *status = Status::Critical,
            (Status::Passing, Status::Warning) => *status = Status::Warning,
            _ => {}
        }
    }
    let aliases: Vec<bool> = node.checks.iter().map(|check| is_resolved(node, check)).collect();
    for (check, _) in node.checks.iter_mut().zip(aliases).filter(|(_, is_alias)| *is_alias) {
        let followed = target(check).and_then(|id| worst.get(&id).cloned());
        check.status = followed.unwrap_or(Status::Passing);
        check.output = Text::EMPTY;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use model::Instance;

    #[test]
    fn an_alias_has_the_worst_status_of_what_it_follows() {
        let instance = |id: &str| Instance { id: id.into(), ..Instance::default() };
        let check = |id: &str, of: &str, status: Status, alias: &str| Check {
            id: id.into(),
            instance: of.into(),
            status,
            definition: Some(Box::new(CheckDefinition {
                alias_service: alias.into(),
                ..CheckDefinition::default()
            })),
            ..Check::default()
        };
        for (one, other, expected) in [
            (Status::Passing, Status::Passing, Status::Passing),
            (Status::Warning, Status::Passing, Status::Warning),
            (Status::Warning, Status::Critical, Status::Critical),
        ] {
            let mut node = DesiredNode {
                instances: vec![instance("web"), instance("proxy")],
                checks: vec![
                    check("alias", "proxy", Status::Critical, "WEB"),
                    check("lost", "proxy", Status::Critical, "gone"),
                    check("1", "web", one, ""),
                    check("2", "web", other, ""),
                ],
                ..DesiredNode::default()
            };
            resolve(&mut node);
            assert_eq!(
                (&node.checks[0].status, &node.checks[1].status),
                (&expected, &Status::Critical)
            );
        }
    }
}
