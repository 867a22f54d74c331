//! Says what a change has done in the words of the command that makes it. Pure.
//!
//! A drain is stored as a check, and a switch as a changed field, but nobody searches for those.

use super::access;
use crate::response::shortened;
use api::{Action, HistoryRow};
use catalog::assessment::CheckRole;
use catalog::timeline::Version;
use model::acl::Object;
use model::route::Route;
use model::{Check, Row};

/// The most bytes of a description in a clause.
const MAX_TITLE: usize = 200;

/// A clause about the change of `row` from one version to another.
pub fn clause(
    row: &HistoryRow,
    action: &Action,
    before: Option<&Version>,
    after: Option<&Version>,
) -> String {
    let special = match (before, after) {
        (None, Some(Version::Check(check))) => of_withdrawal(check, true),
        (Some(Version::Check(check)), None) => of_withdrawal(check, false),
        (Some(Version::Check(old)), Some(Version::Check(new))) if old.status != new.status => {
            Some(format!("the check {} became {}", new.id, new.status))
        }
        (None, Some(Version::Route(new))) => {
            Some(format!("the route {} was created, to {}", new.name, target(new)))
        }
        (Some(Version::Route(old)), Some(Version::Route(new))) => of_route(old, new),
        (_, Some(Version::Access(object))) | (Some(Version::Access(object)), None) => {
            Some(format!("the {} {} was {action}", row.kind, title(object)))
        }
        _ => None,
    };

    special.unwrap_or_else(|| format!("the {} {} was {action}", row.kind, row.name))
}

/// The beginning or the end of what a check of rutter's own stands for.
fn of_withdrawal(check: &Row<Check>, begins: bool) -> Option<String> {
    let Check { instance, node, .. } = &check.claim;

    Some(match (CheckRole::of(check), begins) {
        (CheckRole::Drain, true) => format!("{instance} was drained"),
        (CheckRole::Drain, false) => format!("the drain of {instance} has ended"),
        (CheckRole::Maintenance, true) => format!("{instance} was put into maintenance"),
        (CheckRole::Maintenance, false) => format!("the maintenance of {instance} has ended"),
        (CheckRole::NodeMaintenance, true) => format!("the node {node} was put into maintenance"),
        (CheckRole::NodeMaintenance, false) => {
            format!("the maintenance of the node {node} has ended")
        }
        (CheckRole::Flapping, true) => format!("{instance} is withheld because it flaps"),
        (CheckRole::Flapping, false) => format!("{instance} has stopped flapping"),
        _ => return None,
    })
}

fn of_route(old: &Route, new: &Route) -> Option<String> {
    let deed = if target(old) != target(new) {
        format!("switched from {} to {}", target(old), target(new))
    } else if old.options.site.is_paused != new.options.site.is_paused {
        (if new.options.site.is_paused { "paused" } else { "resumed" }).to_owned()
    } else {
        return None;
    };

    Some(format!("the route {} was {deed}", new.name))
}

fn target(route: &Route) -> String {
    match &route.tag {
        Some(tag) => format!("{} with the tag {tag}", route.service),
        None => route.service.to_string(),
    }
}

/// People know a token by its description.
fn title(object: &Object) -> String {
    match object.token() {
        Some(token) if !token.description.is_empty() => {
            format!("\"{}\"", shortened(&token.description, MAX_TITLE))
        }
        _ => access::name(object),
    }
}
