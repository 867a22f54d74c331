//! Applies the limit of [`catalog::copies`] to the registrations on this node.
//!
//! Tags and checks may arrive in separate requests, so the limit is about the state after a change. It does not apply
//! when the store is read: what was accepted once is kept.

use super::{Local, Operation};
use catalog::copies::{self, TooManyCopies};
use model::{Folded, InstanceId, Registration};

impl Operation {
    fn registration(&self) -> Option<&Registration> {
        match self {
            Operation::Register(registration, _) | Operation::Define(registration) => {
                Some(registration)
            }
            _ => None,
        }
    }

    /// The instance whose copies the operation may enlarge.
    fn enlarged_instance(&self) -> Option<&InstanceId> {
        match self {
            Operation::RegisterCheck(check, _) | Operation::DefineCheck(check, _) => {
                (!copies::is_withdrawal(check)).then_some(&check.instance)
            }
            _ => Some(&self.registration()?.instance.id),
        }
    }

    /// A lower bound of the operation's size in the store, from the texts that each check repeats.
    pub(crate) fn least_stored_size(&self) -> usize {
        let Some(registration) = self.registration() else { return 0 };

        let mut size = 0;
        for check in &registration.checks {
            size += check.id.as_str().len() + check.name.len();
            size += check.instance.as_str().len() + check.service.as_str().len();
            size += check.service_tags.iter().map(|tag| tag.len()).sum::<usize>();
        }
        size
    }

    /// Refuses an operation that is too large by itself. Call this before it is encoded or applied.
    pub(crate) fn admit_own_copies(&self) -> Result<(), TooManyCopies> {
        self.registration().map_or(Ok(()), copies::admit_registration)
    }
}

impl Local {
    /// Refuses an operation after which the checks of its instance would copy too much.
    ///
    /// `pending` are the operations that were accepted and wait for the store. Without them, concurrent requests could
    /// exceed the limit together.
    pub(crate) fn admit_copies<'p>(
        &self,
        pending: impl Iterator<Item = &'p Operation>,
        operation: &Operation,
    ) -> Result<(), TooManyCopies> {
        // An instance of ordinary size may have any number of checks.
        if operation.registration().is_some_and(|new| copies::per_check(&new.instance) == 0) {
            return Ok(());
        }
        let Some(id) = operation.enlarged_instance().map(InstanceId::fold) else { return Ok(()) };
        operation.admit_own_copies()?;

        let earlier: Vec<&Operation> = pending
            .filter(|earlier| earlier.enlarged_instance().is_some_and(|other| other.fold() == id))
            .collect();
        let registrations = earlier.iter().copied().chain([operation]);
        let newest = registrations.rev().find_map(Operation::registration);
        let instance = newest.map(|new| &new.instance).or(self.instance(&id).map(AsRef::as_ref));
        if instance.is_none_or(|instance| copies::per_check(instance) == 0) {
            return Ok(());
        }

        let mut after = self.clone();
        for operation in earlier.into_iter().chain([operation]) {
            let _a_rejected_one_changes_nothing = after.apply(operation.clone());
        }
        copies::admit_growth(self.copied_bytes(&id), after.copied_bytes(&id))
    }

    /// Refuses a later state in which the checks of any instance have grown to copy too much.
    pub(crate) fn admit_copies_in(&self, after: &Local) -> Result<(), TooManyCopies> {
        for (id, _) in after.instances() {
            copies::admit_growth(self.copied_bytes(id), after.copied_bytes(id))?;
        }
        Ok(())
    }

    fn copied_bytes(&self, id: &Folded) -> usize {
        match self.instance(id).map(|instance| copies::per_check(instance)) {
            None | Some(0) => 0,
            Some(size) => size.saturating_mul(self.checks_of(id).count()),
        }
    }
}
