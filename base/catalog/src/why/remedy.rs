//! What has to be done for a withheld instance to be served again.
//!
//! That depends on the owner of the row (invariant 1). No agent runs the checks of rows that were registered
//! directly in the catalog, and no agent can end their maintenance.

use super::Family;
use crate::assessment::CheckRole;
use crate::ending::Ending;
use model::{Check, Owner, Row, Text, cloud_map};
use std::sync::Arc;

/// What has to be done for an instance to be served again. Each API has its own texts and requests
/// for it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Remedy {
    /// This Marathon source must list the task.
    Confirm(Owner),
    /// Register the check again as passing, because no agent runs it.
    Register(Arc<Row<Check>>),
    /// Remove the maintenance check from the catalog, because no agent manages it.
    Deregister(Arc<Row<Check>>),
    /// End the maintenance with the agent on the check's node.
    Resume(Arc<Row<Check>>),
    /// End the draining with this check.
    EndDrain(Arc<Row<Check>>),
    /// Wait until the instance is stable, or remove this check, which withholds it because it flaps.
    Release(Arc<Row<Check>>),
    /// Report a passing status to the agent on the check's node.
    Report(Arc<Row<Check>>),
    /// The checks to which this alias check refers must pass.
    Follow {
        /// Their node.
        node: Text,
        /// Their instance; empty for the node itself.
        instance: Text,
    },
    /// The check must pass when its owner runs it.
    Run(Arc<Row<Check>>),
    /// Start the program again, because it has ended.
    Restart,
    /// The source must report the instance as running.
    Source,
    /// Register the instance with the tag, or request another one.
    Tag {
        /// The requested tag, which the instance does not have.
        asked: Text,
        /// Its most similar tag, if any is similar.
        meant: Option<Text>,
    },
    /// Register the instance with a port of this name.
    Port(Text),
    /// Change the prepared query, or the registration so that the query selects it.
    Query,
    /// Register the instance with an address of this family, or query another record type.
    Address(Family),
    /// Give this host name an address, wherever the source looks it up.
    Resolve(Text),
    /// Register the instance with an IP address; those of others take precedence over host names.
    HostName,
    /// None: it is served when the preferred availability zone has too few instances.
    Far,
}

impl Remedy {
    /// The remedy for a failing check.
    pub(super) fn of_check(check: &Arc<Row<Check>>) -> Remedy {
        if Ending::of(check).is_some() {
            return Remedy::Restart;
        }
        if CheckRole::of(check) == CheckRole::UnconfirmedByMarathon {
            return Remedy::Confirm(check.owner.clone());
        }
        if check.kind == cloud_map::CHECK_KIND {
            return Remedy::Run(Arc::clone(check));
        }
        if !check.owner.reconciles() {
            return Remedy::Register(Arc::clone(check));
        }
        let definition = check.definition.as_deref();
        let alias = definition.map(|it| (&it.alias_node, &it.alias_service));
        if let Some((on, instance)) = alias.filter(|(on, of)| !on.is_empty() || !of.is_empty()) {
            let node = if on.is_empty() { check.node.as_str() } else { on.as_str() };
            return Remedy::Follow { node: node.into(), instance: Text::new(instance.as_str()) };
        }
        match &*check.kind {
            "ttl" => Remedy::Report(Arc::clone(check)),
            _ => Remedy::Run(Arc::clone(check)),
        }
    }

    /// The remedy for maintenance.
    pub(super) fn of_maintenance(check: &Arc<Row<Check>>) -> Remedy {
        match check.owner.reconciles() {
            true => Remedy::Resume(Arc::clone(check)),
            false => Remedy::Deregister(Arc::clone(check)),
        }
    }
}
