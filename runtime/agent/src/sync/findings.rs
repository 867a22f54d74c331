//! The findings about registrations that this agent has accepted, but that are not in the catalog. Pure.
//!
//! What a server denies to a client agent is missing here, because that server reports it as `agent-refused`.

use super::tokens::LeftOut;
use crate::local::{Local, Operation};
use catalog::Command;
use catalog::acl::machines::how_to_grant;
use model::Folded;
use reconcile::{Conflict, Contested};
use rutter_core::{Denied, Finding, FindingKind, Reconciled};
use std::fmt::Display;

/// A finding about a registration that its token does not allow. `uses_grants` is whether the grants of this machine
/// reach that token.
pub fn of_left_out(local: &Local, left_out: &LeftOut, uses_grants: bool) -> Option<Finding> {
    let finding = match &left_out.removal {
        Operation::Deregister(id) => of_instance(local, &id.fold(), &left_out.why),
        Operation::DeregisterCheck(id) => of_check(local, &id.fold(), &left_out.why),
        _ => None,
    };

    let remedy = match &left_out.why {
        Denied::Lacks(missing) if uses_grants => {
            let grant = how_to_grant(local.node().as_str(), missing);
            format!("remove its definition, or {grant}")
        }
        _ => "register it with a token that may write it".to_owned(),
    };
    Some(finding?.with_remedy(remedy))
}

/// A finding about a registration whose ID another owner uses on this node.
pub fn of_conflict(local: &Local, conflict: &Conflict) -> Option<Finding> {
    let cause = format!("its ID belongs to {}", conflict.owner);
    let finding = match &conflict.row {
        Contested::Instance(key) => of_instance(local, &key.id, &cause),
        Contested::Check(key) => of_check(local, &key.id, &cause),
    };
    Some(finding?.with_remedy("give it another ID, or remove one of the two registrations"))
}

/// The findings about the registrations that the catalog has rejected.
pub fn of_rejections(local: &Local, proposed: &Reconciled) -> Vec<Finding> {
    let refused = proposed.refused.iter().filter_map(|(it, why)| of_command(local, it, why));
    let too_large = proposed.too_large.iter().filter_map(|(it, why)| of_command(local, it, why));

    refused.chain(too_large).collect()
}

fn of_command(local: &Local, command: &Command, cause: &dyn Display) -> Option<Finding> {
    let finding = match command {
        Command::PutInstance(instance) => of_instance(local, &instance.id.fold(), cause),
        Command::PutCheck(check) => of_check(local, &check.id.fold(), cause),
        _ => None,
    };
    Some(finding?.with_remedy("correct that registration, or deregister it"))
}

fn of_instance(local: &Local, id: &Folded, cause: &dyn Display) -> Option<Finding> {
    let instance = local.instance(id)?;
    let detail = format!("the catalog does not take the instance {}: {cause}", instance.id);

    Some(FindingKind::RegistrationRefused.finding(detail).about_service(instance.service.as_str()))
}

fn of_check(local: &Local, id: &Folded, cause: &dyn Display) -> Option<Finding> {
    let check = &local.check(id)?.check;
    let detail = format!("the catalog does not take the check {}: {cause}", check.id);
    let finding = FindingKind::RegistrationRefused.finding(detail);

    Some(match local.instance(&check.instance.fold()) {
        Some(instance) => finding.about_service(instance.service.as_str()),
        None => finding,
    })
}
