//! Estimates the memory of the rows of an interest, without collecting them.

use super::Visibility;
use super::readable::Readable;
use crate::state::State;
use crate::tables::Before;
use crate::{Interest, Interests, NodeKey, View};
use model::{Instance, Row, Tenant};
use std::sync::Arc;

/// The size of a row without what its table counts.
const ROW_BYTES: u64 = 128;

type Rows<'s> = Box<dyn Iterator<Item = Before> + 's>;

impl Before {
    /// Its estimated memory; 0 without a row.
    pub(crate) fn size(&self) -> u64 {
        match self {
            Before::Kv(key, Some(row)) => {
                ROW_BYTES + (key.key.as_bytes().len() + row.value.len()) as u64
            }
            _ if self.exists() => ROW_BYTES + self.weight(),
            _ => 0,
        }
    }
}

impl View {
    /// The estimated memory of the rows of an interest, as far as an agent may receive them. Counting ends above `limit`.
    ///
    /// It is 0 for the interests whose rows are few or bounded anyway, such as one key or the history.
    pub fn size_of(&self, interest: &Interest, to: Option<&Visibility>, limit: u64) -> u64 {
        let state = self.state();
        let interests = &Interests::from_iter([interest.clone()]);
        let is_sent = |row: &Before| to.is_none_or(|to| Readable { to, state, interests }.row(row));
        let mut size = 0;
        for row in main_rows(state, interest).filter(is_sent) {
            size += row.size();
            if size > limit {
                break;
            }
        }
        size
    }
}

fn main_rows<'s>(state: &'s State, interest: &'s Interest) -> Rows<'s> {
    match interest {
        Interest::Node(key) => with_checks(state, key.tenant, state.instances_of(key)),
        Interest::Service(key) => with_checks(state, key.tenant, state.instances_of_service(key)),
        Interest::Owner(tenant, owner) if owner.is_source() => {
            let instances = state.by_source.nodes(*tenant, owner).flat_map(|(node, _)| {
                let node = NodeKey { tenant: *tenant, node: node.clone() };
                Vec::from_iter(state.instances_of(&node).filter(|row| row.owner == *owner))
            });
            with_checks(state, *tenant, instances)
        }
        Interest::Owner(tenant, owner) => with_checks(
            state,
            *tenant,
            state.instances.of(*tenant).filter(|row| row.owner == *owner),
        ),
        Interest::Kv(prefix) => {
            let rows = state.kv.range(prefix.clone()..).take_while(|(key, _)| key.is_below(prefix));
            Box::new(rows.map(|(key, row)| Before::Kv(key.clone(), Some(Arc::clone(row)))))
        }
        _ => Box::new(interest.tables().flat_map(|table| (table.rows)(state))),
    }
}

fn with_checks<'s>(
    state: &'s State,
    tenant: Tenant,
    instances: impl Iterator<Item = &'s Arc<Row<Instance>>> + 's,
) -> Rows<'s> {
    Box::new(instances.flat_map(move |row| {
        let node = NodeKey::new(tenant, &row.node);
        let instance = Before::Instance(node.instance(&row.id), Some(Arc::clone(row)));
        let checks = state.checks_of_instance(tenant, row.node.as_str(), row.id.as_str());
        checks
            .map(move |it| Before::Check(node.check(&it.id), Some(Arc::clone(it))))
            .chain([instance])
    }))
}
