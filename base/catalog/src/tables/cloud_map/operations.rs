//! Records operations, recognises repeated requests by their tokens, and drops old operations.

use super::{Operations, Submission};
use crate::cloud_map::{
    CloudMapError, OPERATION_WINDOW, OPERATIONS_KEPT, TOKEN_WINDOW, change_id, operation_id,
    operation_prefix,
};
use crate::state::Tx;
use model::cloud_map::{Namespace, Operation, OperationKind};
use model::{Index, Row, Text, Timestamp};
use std::sync::Arc;

/// The maximum number of old operations that one new operation drops.
const DROPPED_AT_ONCE: usize = 16;

/// How many of the newest operations are searched for those that are still running.
const RECENT: usize = 1_000;

/// An operation that is not recorded yet.
pub(super) struct Draft {
    pub operation: Operation,
    /// The beginning of the ids of all operations on its target.
    prefix: String,
}

impl Tx<'_> {
    /// An operation on a namespace itself.
    pub(super) fn namespace_draft(
        &self,
        kind: OperationKind,
        namespace: &Namespace,
        by: &Submission,
    ) -> Draft {
        self.draft(kind, namespace, "", "", by)
    }

    /// An operation in a namespace. The ids `service` and `instance` are empty where they do not apply.
    pub(super) fn draft(
        &self,
        kind: OperationKind,
        namespace: &Namespace,
        service: &str,
        instance: &str,
        by: &Submission,
    ) -> Draft {
        // A namespace is identified by its name, so that one is not created while another of its name is deleted.
        let target = match (kind, service) {
            (OperationKind::ChangeVpcs, _) => format!("zone/{}", namespace.id),
            (_, "") => format!("namespace/{}", namespace.domain()),
            _ => format!("service/{service}/{instance}"),
        };
        let operation = Operation {
            id: Text::EMPTY,
            kind,
            region: namespace.region.clone(),
            namespace: namespace.id.clone(),
            service: service.into(),
            instance: instance.into(),
            created: self.time,
            delay_ms: by.delay_ms,
            conflict: None,
            change: None,
            token: by.token.clone(),
            digest: by.digest,
        };
        Draft { operation, prefix: operation_prefix(&namespace.region, &target) }
    }

    /// Decides whether an operation may begin. Returns the id of an earlier one if the request repeats that.
    pub(super) fn admit(&self, draft: &Draft) -> Result<Option<Text>, CloudMapError> {
        if let Some(earlier) = self.with_same_token(&draft.operation) {
            return match earlier.digest == draft.operation.digest {
                true => Ok(Some(earlier.id.clone())),
                false if earlier.is_running(self.time) => Err(in_progress(earlier)),
                false => Err(CloudMapError::TokenUsed(earlier.kind, earlier.id.clone())),
            };
        }
        match self.last_on_target(draft).filter(|last| last.is_running(self.time)) {
            Some(running) => Err(in_progress(running)),
            None => Ok(None),
        }
    }

    /// Records an operation, and returns its id.
    pub(super) fn record(&mut self, draft: Draft, changes_zone: bool) -> Text {
        // The time is part of the id, which must be unique.
        let after_last = self.last_on_target(&draft).map(|last| last.claim.created.0 + 1);
        let created = self.time.max(Timestamp(after_last.unwrap_or(0)));
        let id = operation_id(&draft.prefix, created);
        let change = changes_zone.then(|| change_id(self.index));
        let operation = Operation { id: id.clone(), created, change, ..draft.operation };
        self.write::<Operations>(&self.key(&id), Some(Arc::new(self.row(operation, None))));
        self.drop_old_operations();
        id
    }

    /// The operations that are still running.
    pub(super) fn running_operations(&self) -> impl Iterator<Item = &Arc<Row<Operation>>> {
        let recent = self.directory().operations(Index(u64::MAX)).take(RECENT);
        recent.filter(|row| row.is_running(self.time))
    }

    /// A recent operation of the same kind with the same token. The scope of a token is the service, or for
    /// namespaces the region.
    fn with_same_token(&self, new: &Operation) -> Option<&Operation> {
        let tokens =
            self.state.cloud_map.tokens.range((self.tenant, new.token.clone(), Text::EMPTY)..);
        tokens
            .take_while(|(tenant, token, _)| *tenant == self.tenant && *token == new.token)
            .filter_map(|(.., id)| self.directory().operation(id))
            .map(|row| &row.claim)
            .filter(|old| self.time.0 < old.created.0.saturating_add(TOKEN_WINDOW))
            .find(|old| {
                (old.kind, &old.region, &old.service) == (new.kind, &new.region, &new.service)
            })
    }

    fn last_on_target(&self, draft: &Draft) -> Option<&Row<Operation>> {
        // `~` sorts after all digits.
        let end = (self.tenant, Text::from(format!("{}~", draft.prefix)));
        let ((tenant, id), row) = self.state.cloud_map.operations.get_prev(&end)?;
        (*tenant == self.tenant && id.starts_with(&draft.prefix)).then_some(&**row)
    }

    fn drop_old_operations(&mut self) {
        for _ in 0..DROPPED_AT_ONCE {
            let tables = &self.state.cloud_map;
            let Some((_, tenant, id)) = tables.operation_order.get_min() else { return };
            let key = (*tenant, id.clone());
            let created = tables.operations[&key].claim.created;
            let is_recent = self.time.0 < created.0.saturating_add(OPERATION_WINDOW);
            if is_recent && tables.operations.len() <= OPERATIONS_KEPT {
                return;
            }
            self.write::<Operations>(&key, None);
        }
    }
}

fn in_progress(operation: &Operation) -> CloudMapError {
    CloudMapError::InProgress(operation.kind, operation.id.clone())
}
