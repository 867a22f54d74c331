//! An operation: the record of a change, which clients poll until it has ended.

use crate::{Text, Timestamp};

/// An operation; its key is its id.
///
/// The change is made when the operation is created, so the operation never changes, and none is lost or left
/// unfinished by a crash. Only the time from which its result is reported may be later.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Operation {
    /// 32 characters that depend on its target, `-`, and [`Operation::created`] in base 36.
    pub id: Text,
    /// What it does.
    pub kind: OperationKind,
    /// The region of its namespace.
    pub region: Text,
    /// The id of the namespace that it changes, or that contains its service.
    pub namespace: Text,
    /// The id of its service; empty if it changes a namespace.
    pub service: Text,
    /// The id of its instance; empty if it changes none.
    pub instance: Text,
    /// When it was submitted.
    pub created: Timestamp,
    /// For how many milliseconds it is reported as in progress.
    pub delay_ms: u64,
    /// The VPC that has a zone of the same name, if the operation failed for that reason.
    pub conflict: Option<Conflict>,
    /// The id of the change in Route 53, if it changed a zone.
    pub change: Option<Text>,
    /// The client's idempotency token; may be empty.
    pub token: Text,
    /// A hash of the request's parameters, to recognise a repetition.
    pub digest: u64,
}

/// Why a private namespace was not created: a VPC has only one zone of each name.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Conflict {
    /// The id of the VPC.
    pub vpc: Text,
    /// The name of the zone, without the last dot.
    pub domain: Text,
}

/// What an operation does.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum OperationKind {
    /// Creates a namespace.
    CreateNamespace,
    /// Changes a namespace.
    UpdateNamespace,
    /// Deletes a namespace.
    DeleteNamespace,
    /// Changes a service.
    UpdateService,
    /// Registers an instance, or replaces its attributes.
    RegisterInstance,
    /// Deregisters an instance.
    DeregisterInstance,
    /// Changes the VPCs of a zone. Only Route 53 shows it, as a change.
    ChangeVpcs,
}

impl Operation {
    /// From when on its result is reported.
    pub fn ends(&self) -> Timestamp {
        Timestamp(self.created.0.saturating_add(self.delay_ms))
    }

    /// Whether it is still reported as in progress.
    pub fn is_running(&self, now: Timestamp) -> bool {
        self.delay_ms > 0 && now < self.ends()
    }
}
