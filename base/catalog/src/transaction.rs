//! Transactions: operations that are applied in order, each to the result of those before it. If one of
//! them fails, none is applied, and every failure is reported.
//!
//! An operation has three optional parts: a condition, a command, and the rows to return afterwards. A
//! condition or a selection alone is an operation too, so reads need no separate type:
//! [`View::evaluate`](crate::View::evaluate) evaluates the same operations without a log entry.
//!
//! Source: Consul, "Transaction HTTP API"; story 13.

mod weight;

use crate::entry::{Command, KvCondition, Reply};
use crate::keys::{KvRowKey, NodeKey};
use crate::state::{State, TableIndexes, Tx};
use crate::tables::kv::no_value;
use crate::{Interest, Rejection};
use model::{
    Check, CheckId, Index, Instance, InstanceId, KvEntry, KvKey, Node, NodeId, NodeName, Row,
    SessionId, Tenant,
};
use std::sync::Arc;
pub use weight::MAX_SHOWN;
use weight::OVERHEAD_BYTES_V1;

/// An operation of a transaction. All parts are optional.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Operation {
    /// The condition; the operation fails if it does not hold.
    pub expects: Option<Expectation>,
    /// The command. The operation fails if the command's own condition does not hold. It cannot be a
    /// transaction.
    pub does: Option<Box<Command>>,
    /// The rows to return after the command.
    pub shows: Option<Selection>,
}

/// Identifies a row.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum RowName {
    /// A node.
    Node(NodeName),
    /// The node with this id.
    NodeId(NodeId),
    /// An instance on a node.
    Instance(NodeName, InstanceId),
    /// A check on a node.
    Check(NodeName, CheckId),
    /// A key of the KV store.
    Kv(KvKey),
}

/// A condition on a given row.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Expectation {
    /// The row.
    pub row: RowName,
    /// The condition.
    pub is: Condition,
}

/// A condition on a row.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Condition {
    /// It exists.
    Present,
    /// It does not exist.
    Absent,
    /// It was last changed at this index; 0 means that it does not exist.
    Unchanged(Index),
    /// It exists and was last changed at this index.
    ChangedAt(Index),
    /// It is a key that is locked by this session; `None` means an existing key that is not locked.
    HeldBy(Option<SessionId>),
}

/// The rows that an operation returns.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Selection {
    /// A row, if it exists.
    Row(RowName),
    /// A row, if it exists; a key without its value.
    Head(RowName),
    /// All keys with this prefix, in byte order.
    KvTree(KvKey),
}

/// A row that an operation returned.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Shown {
    /// The number of the operation in the transaction, from 0.
    pub operation: u32,
    /// The row as it was after the operation.
    pub row: AnyRow,
}

/// A row of any table that operations can access.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum AnyRow {
    /// A node.
    Node(Arc<Row<Node>>),
    /// An instance.
    Instance(Arc<Row<Instance>>),
    /// A check.
    Check(Arc<Row<Check>>),
    /// A key and its value.
    Kv(KvKey, Arc<Row<KvEntry>>),
}

/// An operation that failed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct OperationFailure {
    /// The number of the operation in the transaction, from 0.
    pub operation: u32,
    /// Why it failed.
    pub cause: Cause,
}

/// Why an operation failed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Cause {
    /// The row does not exist.
    Absent,
    /// The row exists.
    Present,
    /// The row was last changed at this index.
    Changed(Index),
    /// The key is locked by this session, or not locked.
    HeldBy(Option<SessionId>),
    /// The condition of the command did not hold.
    ConditionFailed,
    /// The key could not be locked during its lock-delay.
    LockDelayed,
    /// With its rows the transaction would return more than [`MAX_SHOWN`] bytes.
    TooMuch,
    /// The command was refused.
    Refused(Box<Rejection>),
}

impl AnyRow {
    /// The index of the row's last change.
    pub fn modified(&self) -> Index {
        match self {
            AnyRow::Node(row) => row.modified,
            AnyRow::Instance(row) => row.modified,
            AnyRow::Check(row) => row.modified,
            AnyRow::Kv(_, row) => row.modified,
        }
    }

    /// Removes the value of a key.
    fn head(self) -> AnyRow {
        match self {
            AnyRow::Kv(key, row) if !row.value.is_empty() => {
                let entry = KvEntry { value: no_value(), ..row.claim.clone() };
                AnyRow::Kv(key, Arc::new(Row { claim: entry, owner: row.owner.clone(), ..*row }))
            }
            row => row,
        }
    }
}

impl RowName {
    /// The rows that a view must hold to read this one.
    pub(crate) fn interest(&self, tenant: Tenant) -> Interest {
        match self {
            RowName::Node(node) | RowName::Instance(node, _) | RowName::Check(node, _) => {
                Interest::Node(NodeKey::new(tenant, node))
            }
            RowName::NodeId(_) => Interest::Nodes(tenant),
            RowName::Kv(key) => Interest::Key(KvRowKey { tenant, key: key.clone() }),
        }
    }
}

impl Operation {
    /// The rows that a view must hold to evaluate the operation.
    pub(crate) fn interests(&self, tenant: Tenant) -> impl Iterator<Item = Interest> {
        let expected = self.expects.as_ref().map(|expected| expected.row.interest(tenant));
        let shown = self.shows.as_ref().map(|selection| match selection {
            Selection::Row(name) | Selection::Head(name) => name.interest(tenant),
            Selection::KvTree(prefix) => Interest::Kv(KvRowKey { tenant, key: prefix.clone() }),
        });
        expected.into_iter().chain(shown)
    }
}

impl State {
    /// The row with this name.
    pub(crate) fn row_named(&self, tenant: Tenant, name: &RowName) -> Option<AnyRow> {
        match name {
            RowName::Node(name) => {
                self.nodes.get(&NodeKey::new(tenant, name)).cloned().map(AnyRow::Node)
            }
            RowName::NodeId(id) => {
                let key = self.node_ids.get(&(tenant, *id))?;
                self.nodes.get(key).cloned().map(AnyRow::Node)
            }
            RowName::Instance(node, id) => {
                let key = NodeKey::new(tenant, node).instance(id);
                self.instance(&key).cloned().map(AnyRow::Instance)
            }
            RowName::Check(node, id) => {
                let key = NodeKey::new(tenant, node).check(id);
                self.check(&key).cloned().map(AnyRow::Check)
            }
            RowName::Kv(key) => {
                let row = self.kv.get(&KvRowKey { tenant, key: key.clone() }).cloned();
                row.map(|row| AnyRow::Kv(key.clone(), row))
            }
        }
    }

    fn expect(&self, tenant: Tenant, expected: &Expectation) -> Result<(), Cause> {
        let row = self.row_named(tenant, &expected.row);
        match (expected.is, row) {
            (Condition::Present, Some(_))
            | (Condition::Absent | Condition::Unchanged(Index(0)), None) => Ok(()),
            (_, None) => Err(Cause::Absent),
            (Condition::Absent, Some(_)) => Err(Cause::Present),
            (Condition::Unchanged(index) | Condition::ChangedAt(index), Some(row)) => {
                match row.modified() {
                    now if now == index => Ok(()),
                    now => Err(Cause::Changed(now)),
                }
            }
            (Condition::HeldBy(session), Some(AnyRow::Kv(_, row))) if row.session == session => {
                Ok(())
            }
            (Condition::HeldBy(_), Some(AnyRow::Kv(_, row))) => Err(Cause::HeldBy(row.session)),
            // Only keys can be locked.
            (Condition::HeldBy(_), Some(_)) => Err(Cause::HeldBy(None)),
        }
    }

    /// The selected rows. Their size is subtracted from `left`, the number of bytes that the
    /// transaction may still return.
    fn selected(
        &self,
        tenant: Tenant,
        selection: &Selection,
        left: &mut u64,
    ) -> Result<Vec<AnyRow>, Cause> {
        let mut take = |row: AnyRow| match left.checked_sub(OVERHEAD_BYTES_V1 + row.weight_v1()) {
            Some(rest) => {
                *left = rest;
                Ok(row)
            }
            None => Err(Cause::TooMuch),
        };
        match selection {
            Selection::Row(name) => self.row_named(tenant, name).into_iter().map(take).collect(),
            Selection::Head(name) => {
                self.row_named(tenant, name).map(AnyRow::head).into_iter().map(take).collect()
            }
            Selection::KvTree(prefix) => {
                let first = KvRowKey { tenant, key: prefix.clone() };
                self.kv
                    .range(first..)
                    .take_while(|(key, _)| {
                        key.tenant == tenant && key.key.starts_with(prefix.as_bytes())
                    })
                    .map(|(key, row)| take(AnyRow::Kv(key.key.clone(), Arc::clone(row))))
                    .collect()
            }
        }
    }

    /// Evaluates operations without applying their commands.
    pub(crate) fn evaluate(
        &self,
        tenant: Tenant,
        operations: &[Operation],
    ) -> Result<Vec<Shown>, Vec<OperationFailure>> {
        let mut report = Report::default();
        for operation in operations {
            let expects = operation.expects.as_ref();
            let held = expects.map_or(Ok(()), |expected| self.expect(tenant, expected));
            let outcome = held.and_then(|()| match &operation.shows {
                Some(selection) => self.selected(tenant, selection, &mut report.left),
                None => Ok(Vec::new()),
            });
            report.add(outcome);
        }
        report.finish()
    }
}

/// The rows that the operations returned, and the failures.
struct Report {
    operations: u32,
    /// How many bytes of rows may still be returned.
    left: u64,
    shown: Vec<Shown>,
    failures: Vec<OperationFailure>,
}

impl Default for Report {
    fn default() -> Report {
        Report { operations: 0, left: MAX_SHOWN, shown: Vec::new(), failures: Vec::new() }
    }
}

impl Report {
    fn add(&mut self, outcome: Result<Vec<AnyRow>, Cause>) {
        let operation = self.operations;
        self.operations += 1;
        match outcome {
            Ok(rows) => self.shown.extend(rows.into_iter().map(|row| Shown { operation, row })),
            Err(cause) => self.failures.push(OperationFailure { operation, cause }),
        }
    }

    fn finish(self) -> Result<Vec<Shown>, Vec<OperationFailure>> {
        if self.failures.is_empty() { Ok(self.shown) } else { Err(self.failures) }
    }
}

impl Tx<'_> {
    /// Applies operations in order. If any fails, the transaction is refused with all failures.
    ///
    /// A failed operation is rolled back at once, so that it does not affect those after it.
    pub fn transact(&mut self, operations: Vec<Operation>) -> Result<Reply, Rejection> {
        let mut report = Report::default();
        for operation in operations {
            let changes = self.before.len();
            let tables = self.state.tables;
            let outcome = self.operate(operation, &mut report.left);
            if outcome.is_err() {
                self.roll_back(changes, tables);
            }
            report.add(outcome);
        }
        report.finish().map(Reply::Shown).map_err(Rejection::Failed)
    }

    fn operate(&mut self, operation: Operation, left: &mut u64) -> Result<Vec<AnyRow>, Cause> {
        if let Some(expected) = &operation.expects {
            self.state.expect(self.tenant, expected)?;
        }
        if let Some(command) = operation.does {
            self.do_within(*command)?;
        }
        match &operation.shows {
            Some(selection) => self.state.selected(self.tenant, selection, left),
            None => Ok(Vec::new()),
        }
    }

    fn do_within(&mut self, command: Command) -> Result<(), Cause> {
        let locks = match &command {
            Command::KvPut(write) => {
                matches!(write.condition, KvCondition::Acquire(_)).then(|| write.key.clone())
            }
            _ => None,
        };
        match self.execute(command) {
            Ok(Reply::ConditionFailed) if locks.is_some_and(|key| self.is_delayed(key)) => {
                Err(Cause::LockDelayed)
            }
            Ok(Reply::ConditionFailed) => Err(Cause::ConditionFailed),
            Ok(Reply::Done | Reply::Shown(_) | Reply::Id(_)) => Ok(()),
            Err(refusal) => Err(Cause::Refused(Box::new(refusal))),
        }
    }

    fn is_delayed(&self, key: KvKey) -> bool {
        let key = KvRowKey { tenant: self.tenant, key };
        self.state.lock_delays.get(&key).is_some_and(|until| self.time < *until)
    }

    /// Undoes all changes except the first `kept` ones.
    pub(crate) fn roll_back(&mut self, kept: usize, tables: TableIndexes) {
        for row in self.before.drain(kept..).rev() {
            self.state.restore(row);
        }
        self.state.tables = tables;
    }
}

#[cfg(test)]
mod tests;
