//! Changes of registrations: they are stored, then applied to the state, then sent to the catalog.

use super::{Compaction, EventLoop, PendingResults, Reply, Storing, answer};
use crate::checks::{Input, Kind};
use crate::counters::count;
use crate::discoverable::undiscoverable_names;
use crate::handle::{Definitions, FatalError, Scripts};
use crate::local::{Operation, Touched};
use crate::probe;
use crate::store::{self, Done, Loss};
use model::{Author, Folded};
use rutter_core::RegisterError;
use std::sync::atomic::Ordering;
use tokio::sync::oneshot;
use tracing::warn;

impl EventLoop {
    /// Checks a change and passes it to the store.
    pub(super) fn change(
        &mut self,
        operation: Operation,
        author: Option<Author>,
        reply: Option<Reply>,
    ) {
        if let Some(why) = &self.broken {
            return answer(reply, Err(RegisterError::Store(why.clone())));
        }

        let permitted = self.check_scripts(&operation).and_then(|()| self.local.admits(&operation));
        if let Err(refusal) = permitted {
            return answer(reply, Err(refusal));
        }

        let pending = self.storing.iter().map(|storing| &storing.operation);
        if let Err(refusal) = self.local.admit_copies(pending, &operation) {
            return answer(reply, Err(refusal.into()));
        }

        // The size is not checked when the store is read, so that registrations that were accepted
        // under a higher limit are kept.
        match self.encode_within_limit(&operation) {
            Ok(payload) => self.append(operation, payload, author, reply),
            Err(refusal) => answer(reply, Err(refusal)),
        }
    }

    /// Passes a change to the store, and keeps it until the store confirms its ticket.
    fn append(
        &mut self,
        operation: Operation,
        payload: Vec<u8>,
        author: Option<Author>,
        reply: Option<Reply>,
    ) {
        self.rewrite_if_unwritable();

        self.last_ticket += 1;
        self.store.append(payload, self.last_ticket);
        self.storing.push_back(Storing { ticket: self.last_ticket, operation, author, reply });
    }

    /// Passes all changes to the store that are needed to match the definitions in the agent's
    /// files, or none of them if one is rejected. Returns their pending results.
    pub(super) fn apply_files(
        &mut self,
        files: &Definitions,
    ) -> Result<PendingResults, RegisterError> {
        if let Some(why) = &self.broken {
            return Err(RegisterError::Store(why.clone()));
        }

        // The changes are first tried on a copy, so that nothing is stored if one of them is rejected.
        let operations =
            self.local.operations_for(&files.services, &files.checks, &files.check_tokens);
        let mut after = self.local.clone();
        let mut payloads = Vec::with_capacity(operations.len());
        for operation in &operations {
            self.check_scripts(operation)?;
            operation.admit_own_copies()?;
            payloads.push(self.encode_within_limit(operation)?);
            after.apply(operation.clone())?;
        }
        self.local.admit_copies_in(&after)?;

        // Removing a service also removes its checks. Reject the files if they still define such a check.
        if let Some(lost) =
            files.checks.iter().find(|check| after.check(&check.id.fold()).is_none())
        {
            return Err(RegisterError::UnknownInstance(lost.instance.to_string()));
        }

        let mut answers = Vec::with_capacity(operations.len());
        for (operation, payload) in operations.into_iter().zip(payloads) {
            let (reply, answer) = oneshot::channel();
            // Unlike `change`, this does not check against the current state, because a check may
            // belong to a service that is defined just before it.
            self.append(operation, payload, None, Some(reply));
            answers.push(answer);
        }
        Ok(answers)
    }

    /// Encodes an operation for the store, unless it is too large.
    fn encode_within_limit(&self, operation: &Operation) -> Result<Vec<u8>, RegisterError> {
        self.check_size(operation.least_stored_size())?;

        let payload = store::encode(operation);
        self.check_size(payload.len())?;
        Ok(payload)
    }

    fn check_size(&self, size: usize) -> Result<(), RegisterError> {
        let limit = self.config.registration_max_size;
        if size > limit { Err(RegisterError::TooLarge { size, limit }) } else { Ok(()) }
    }

    /// Rejects an operation with a script check unless the configuration allows it.
    ///
    /// This is not checked when the store is read: a check that was accepted while scripts were enabled is kept, and
    /// its output says why it does not run.
    fn check_scripts(&self, operation: &Operation) -> Result<(), RegisterError> {
        let by_files = self.config.scripts != Scripts::Off;
        let by_api = self.config.scripts == Scripts::On;
        let (checks, permitted) = match operation {
            Operation::Register(registration, _) => (registration.checks.as_slice(), by_api),
            Operation::RegisterCheck(check, _) => (std::slice::from_ref(&**check), by_api),
            Operation::Define(registration) => (registration.checks.as_slice(), by_files),
            Operation::DefineCheck(check, _) => (std::slice::from_ref(&**check), by_files),
            _ => return Ok(()),
        };

        let mut definitions = checks.iter().filter_map(|check| check.definition.as_deref());
        if !permitted && definitions.any(probe::is_script) {
            return Err(RegisterError::ScriptsDisabled);
        }
        Ok(())
    }

    /// Processes a message of the store.
    pub(super) fn stored(&mut self, done: Done) {
        match done {
            Done::Compacted => self.compaction = Compaction::No,
            Done::Appended { up_to, result } => self.appended(up_to, &result),
            Done::Unwritable(why) => self.store_is_unwritable(why),
            Done::Writable => self.store_is_writable(),
            Done::NoRoom(why) => self.room_changed(why),
            Done::Broken(why) => self.store_broke(why),
        }
        self.metrics.store_syncs.store(self.store.syncs(), Ordering::Relaxed);
    }

    /// Called when the store's thread has ended. Its pending operations may or may not be on disk.
    pub(super) fn store_ended(&mut self) {
        self.store_is_gone = true;
        let why = "its thread ended".to_owned();
        self.appended(u64::MAX, &Err(Loss::Unknown(why.clone())));
        self.store_broke(why);
    }

    /// Completes the pending changes with tickets up to `up_to`, in the order in which they were stored.
    fn appended(&mut self, up_to: u64, result: &Result<(), Loss>) {
        while let Some(storing) = self.storing.pop_front_if(|storing| storing.ticket <= up_to) {
            self.apply(storing, result);
        }
    }

    /// Without a store, no change can be acknowledged, so the process must exit.
    fn store_broke(&mut self, why: String) {
        if self.broken.is_none() {
            self.outputs.fatal.send_replace(Some(FatalError::Store(why.clone())));
            self.broken = Some(why);
        }
    }

    /// Applies a change on which the store has reported, or tells its caller why it failed.
    fn apply(&mut self, storing: Storing, stored: &Result<(), Loss>) {
        let Storing { operation, author, reply, .. } = storing;
        match stored {
            Ok(()) => {}
            // Some changes must take effect even while the disk cannot be written.
            Err(Loss::NotWritten(_))
                if self.broken.is_none() && operation.works_without_store() => {}
            Err(Loss::NotWritten(why)) => {
                return answer(reply, Err(RegisterError::Store(why.clone())));
            }
            Err(Loss::Unknown(why)) => {
                return answer(reply, Err(RegisterError::Unknown(why.clone())));
            }
        }

        if let Operation::Deregister(id) = &operation {
            self.departures.keep(&id.fold(), &self.local, &self.access.reader.view());
        }

        self.warn_undiscoverable(&operation);
        // An earlier change may have made this one invalid after it was checked.
        let touched = match self.local.apply(operation) {
            Ok(touched) => touched,
            Err(refusal) => return answer(reply, Err(refusal)),
        };
        count(&self.metrics.changes);
        self.publish.send_replace(self.local.clone());

        let is_in_maintenance = self.local.is_in_maintenance();
        if *self.outputs.maintenance.borrow() != is_in_maintenance {
            self.outputs.maintenance.send_replace(is_in_maintenance);
        }

        for id in &touched.checks {
            self.watch(id);
            self.schedule_alias(id);
        }
        let now = self.now();
        for id in touched.instances.iter().chain(&touched.watched) {
            self.aliases.instance_changed(id, now);
        }

        self.update_catalog(&touched, author.as_ref(), reply);
    }

    /// Logs a warning if a client registers a new instance with names that DNS cannot serve. For
    /// the agent's files, the warning is logged when they are read.
    fn warn_undiscoverable(&self, operation: &Operation) {
        let Operation::Register(registration, _) = operation else { return };
        let instance = &registration.instance;
        if self.local.instance(&instance.id.fold()).is_none() {
            let warning = undiscoverable_names(instance).join(" ");
            if !warning.is_empty() {
                warn!(instance = %instance.id, warning, "registration");
            }
        }
    }

    /// Schedules an update of the catalog, and responds to the caller after it.
    pub(super) fn update_catalog(
        &mut self,
        touched: &Touched,
        author: Option<&Author>,
        reply: Option<Reply>,
    ) {
        let now = self.now();
        let change = self.syncer.changed(touched, author, now);
        self.answer_when_visible(change, reply);
    }

    /// Schedules a check that was added or changed, or removes it from the schedule.
    pub(super) fn watch(&mut self, id: &Folded) {
        let now = self.now();
        let Some(held) = self.local.check(id) else {
            self.checks.step(Input::Forget(id.clone()), now);
            return;
        };

        let spec = held.spec();
        let first_delay = match spec.kind {
            Kind::Alias | Kind::Passive => Default::default(),
            // A random delay keeps checks that are registered together from running together.
            Kind::Probe(interval) => self.jitter.below(interval),
            // The TTL begins with a registration, and again with a restart of the agent, which accepted
            // no reports while it was down.
            Kind::Ttl(ttl) => ttl,
        };

        let status = held.check.status.clone();
        self.checks.step(Input::Watch { id: id.clone(), spec, status, first: first_delay }, now);
    }
}
