//! The registrations on this node: a pure state that results from applying operations.
//!
//! The store keeps the operations. They are applied here both when they are acknowledged and when
//! they are read after a restart, so both states are the same. Definitions of checks are not sent
//! to the catalog, only results (Consul, recorded: `"Definition": {}`).

use crate::checks::{Kind, Spec};
use crate::time::WallTime;
use imbl::{OrdMap, OrdSet};
use model::acl::Secret;
use model::{
    Check, CheckDefinition, CheckId, Folded, Instance, InstanceId, NodeName, Registration, Status,
    Text, empty_tags,
};
use rutter_core::{ExistingChecks, RegisterError};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

pub use address_change::AddressChange;

/// How long after its TTL a report still counts when the agent starts again. A longer time keeps services
/// healthy that ended with their machine; a shorter one turns healthy ones critical after an outage.
const MAX_OUTAGE: Duration = Duration::from_secs(300);

/// How many changes of a failing probe's output reach the catalog immediately.
///
/// The first probe often runs before the program listens, so the real cause, such as a wrong path, comes later. Without
/// a limit, an error page that contains the time would cause a write for each probe, in the middle of an outage.
const MAX_NEW_CAUSES: u8 = 3;

/// A change, as clients request it and the store keeps it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Operation {
    /// Register an instance with its checks.
    Register(Box<Registration>, ExistingChecks),
    /// Deregister an instance and its checks.
    Deregister(InstanceId),
    /// Register a check of the node or of an instance.
    RegisterCheck(Box<Check>, Option<Secret>),
    /// Deregister a check.
    DeregisterCheck(CheckId),
    /// Register an instance with its checks from the agent's files. Checks that clients added to it
    /// are kept.
    Define(Box<Registration>),
    /// Register a check of the node or of an instance from the agent's files.
    DefineCheck(Box<Check>, Option<Secret>),
    /// Store the state of a TTL check, so that a restart within its TTL keeps it.
    TtlState(TtlState),
}

impl Operation {
    /// Whether the agent applies it also if its store cannot be written.
    ///
    /// A withdrawal that a restart undoes is a smaller harm than a dead instance that stays in use. A definition needs no
    /// store, because the next start reads its file again.
    pub fn works_without_store(&self) -> bool {
        match self {
            Operation::Deregister(_)
            | Operation::DeregisterCheck(_)
            | Operation::Define(_)
            | Operation::DefineCheck(..) => true,
            Operation::RegisterCheck(check, _) => {
                catalog::assessment::is_maintenance_for_consul(check)
            }
            Operation::Register(..) | Operation::TtlState(_) => false,
        }
    }
}

/// The last report on a TTL check.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TtlState {
    /// The check.
    pub id: CheckId,
    /// The reported status.
    pub status: Status,
    /// The reported output.
    pub output: Text,
    /// When it expires.
    pub expires: WallTime,
    /// Whether this is a heartbeat whose TTL has passed, so that the status and the output are the agent's own.
    pub has_expired: bool,
}

/// A check in the agent's state.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LocalCheck {
    /// The check as the catalog shows it, without the definition.
    pub check: Check,
    /// How it is run; `None` if it is not.
    pub definition: Option<Arc<CheckDefinition>>,
    /// When the last report on a TTL check expires; `None` before the first one.
    pub expires: Option<WallTime>,
    /// Whether it was restored after a restart and has not run since. The catalog keeps its last
    /// known status until then.
    pub unproven: bool,
    /// How often the probe has failed with another output since it was registered or its status changed, up to
    /// `MAX_NEW_CAUSES`. It is not stored.
    pub new_causes: u8,
    /// Whether it comes from the agent's files, and is removed when they no longer contain it.
    pub defined: bool,
    /// The token with which it was registered or defined.
    pub token: Option<Secret>,
}

impl LocalCheck {
    /// Its properties for scheduling.
    pub fn spec(&self) -> Spec {
        Spec::new(&self.check, self.definition.as_deref())
    }

    /// Whether an operator has ordered maintenance with it. A user's check can have the same ID, but not this type.
    pub fn is_maintenance(&self) -> bool {
        self.definition.is_none() && self.check.kind == "maintenance"
    }

    fn kind(&self) -> Kind {
        self.definition.as_deref().map_or(Kind::Passive, Kind::of)
    }
}

/// The rows that an operation changed, by case-folded ID.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Touched {
    /// Instances that were changed or removed.
    pub instances: Vec<Folded>,
    /// Checks that were changed or removed.
    pub checks: Vec<Folded>,
    /// Instances to which a check was added or from which one was removed; the empty ID for the
    /// node.
    pub watched: Vec<Folded>,
}

/// All registrations on this node. Clones are cheap.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Local {
    node: NodeName,
    instances: OrdMap<Folded, Arc<Instance>>,
    checks: OrdMap<Folded, Arc<LocalCheck>>,
    /// A pair of instance and check for every check; the empty instance for those of the node.
    attached: OrdSet<(Folded, Folded)>,
    /// The instances that come from the agent's files, and are removed when those no longer contain
    /// them.
    defined: OrdSet<Folded>,
    /// The tokens with which instances were registered or defined.
    tokens: OrdMap<Folded, Secret>,
}

impl Local {
    /// Without registrations.
    pub fn new(node: NodeName) -> Local {
        Local { node, ..Local::default() }
    }

    /// The node.
    pub fn node(&self) -> &NodeName {
        &self.node
    }

    /// The instances by case-folded ID.
    pub fn instances(&self) -> impl Iterator<Item = (&Folded, &Arc<Instance>)> {
        self.instances.iter()
    }

    /// The checks by case-folded ID.
    pub fn checks(&self) -> impl Iterator<Item = (&Folded, &Arc<LocalCheck>)> {
        self.checks.iter()
    }

    /// An instance by its case-folded ID.
    pub fn instance(&self, id: &Folded) -> Option<&Arc<Instance>> {
        self.instances.get(id)
    }

    /// Whether an instance comes from the agent's files, and its token.
    pub fn origin(&self, id: &Folded) -> (bool, Option<&Secret>) {
        (self.defined.contains(id), self.tokens.get(id))
    }

    /// A check by its case-folded ID.
    pub fn check(&self, id: &Folded) -> Option<&Arc<LocalCheck>> {
        self.checks.get(id)
    }

    /// Whether an operator has put the whole node into maintenance.
    pub fn is_in_maintenance(&self) -> bool {
        let id = catalog::assessment::maintenance_check_id(None).fold();

        self.check(&id).is_some_and(|check| check.is_maintenance())
    }

    /// Whether an operation would be accepted; changes nothing.
    pub fn admits(&self, operation: &Operation) -> Result<(), RegisterError> {
        match operation {
            Operation::Register(registration, _) | Operation::Define(registration) => {
                registration.checks.iter().try_for_each(require_supported)
            }
            Operation::Deregister(id) => self.need_instance(id),
            Operation::RegisterCheck(check, _) | Operation::DefineCheck(check, _) => {
                require_supported(check)?;
                if check.instance.is_empty() {
                    return Ok(());
                }
                self.need_instance(&check.instance)
            }
            Operation::DeregisterCheck(id) => self.need_check(id),
            Operation::TtlState(state) => {
                self.need_check(&state.id)?;
                let held = &self.checks[&state.id.fold()];
                match held.kind() {
                    Kind::Ttl(_) => Ok(()),
                    _ => Err(RegisterError::NotTtl(state.id.as_str().to_owned())),
                }
            }
        }
    }

    /// Applies an operation. If it is rejected, nothing changes.
    pub fn apply(&mut self, operation: Operation) -> Result<Touched, RegisterError> {
        self.admits(&operation)?;
        let mut touched = Touched::default();
        match operation {
            Operation::Register(registration, existing) => {
                self.register(*registration, existing, false, &mut touched);
            }
            Operation::Define(registration) => {
                self.register(*registration, ExistingChecks::Keep, true, &mut touched);
            }
            Operation::Deregister(id) => self.deregister(&id.fold(), &mut touched),
            Operation::RegisterCheck(check, token) => {
                self.put_check(*check, false, token, &mut touched)
            }
            Operation::DefineCheck(check, token) => {
                self.put_check(*check, true, token, &mut touched)
            }
            Operation::DeregisterCheck(id) => {
                self.remove_check(id.fold(), &mut touched);
            }
            Operation::TtlState(state) => {
                let id = state.id.fold();
                self.observe(&id, state.status, state.output, Some(state.expires));
                if let Some(held) = self.checks.get_mut(&id) {
                    Arc::make_mut(held).check.set_expired(state.has_expired);
                }

                touched.watched.extend(self.checks.get(&id).map(|held| held.check.instance.fold()));
                touched.checks.push(id);
            }
        }
        Ok(touched)
    }

    /// Stores a new result of a check and returns what changed. Unknown checks are ignored.
    ///
    /// `expires` comes with each report on a TTL check. A result of such a check without it is the expiry.
    pub fn observe(
        &mut self,
        id: &Folded,
        status: Status,
        output: Text,
        expires: Option<WallTime>,
    ) -> Observed {
        let Some(held) = self.checks.get(id) else { return Observed::Nothing };
        // The status in the catalog may differ from that of an unproven check.
        // A check begins as critical, so its first failure changes only the output.
        let is_first_cause =
            status != Status::Passing && held.check.output.is_empty() && !output.is_empty();
        let is_failing_probe = status != Status::Passing && matches!(held.kind(), Kind::Probe(_));

        let before = &held.check;
        let mut held = LocalCheck::clone(held);
        held.check.status = status;
        held.check.output = output;
        held.check.set_expired(expires.is_none());

        let changes = if held.check.status != before.status || held.unproven {
            held.new_causes = 0;
            Observed::Status
        } else if held.check.fact != before.fact {
            Observed::Cause
        } else if held.check.output == before.output {
            Observed::Nothing
        } else if is_first_cause {
            Observed::Cause
        } else if is_failing_probe && held.new_causes < MAX_NEW_CAUSES {
            held.new_causes += 1;
            Observed::Cause
        } else {
            Observed::Output
        };

        held.expires = expires.or(held.expires);
        held.unproven = false;
        self.checks.insert(id.clone(), Arc::new(held));
        changes
    }

    /// Gives an unproven check the status and output that it had before the restart. It stays unproven.
    pub fn assume(&mut self, id: &Folded, last: &Check) {
        let Some(held) = self.checks.get_mut(id) else { return };

        Arc::make_mut(held).check.take_result_of(last);
    }

    /// Lets each report last as if it had been repeated at `last`. Must precede [`Local::restored`].
    pub fn repeat_reports(&mut self, last: WallTime) {
        for (id, held) in self.checks.clone() {
            if let Kind::Ttl(ttl) = held.kind()
                && held.expires.is_some_and(|expires| expires < last + ttl)
            {
                let repeated = LocalCheck { expires: Some(last + ttl), ..LocalCheck::clone(&held) };
                self.checks.insert(id, Arc::new(repeated));
            }
        }
    }

    /// Must be called after the store was read. Checks without a valid result become critical until
    /// they have one.
    ///
    /// A TTL check keeps its last report, also if that has expired since: while the agent was down, it
    /// accepted none. Only after [`MAX_OUTAGE`] it becomes critical. So does one that only has an
    /// initial status (recorded Consul behaviour), unless the status comes from a file, which still has
    /// it. For a probe or an alias, the catalog keeps the last known status until the first result.
    ///
    /// Returns what the store must record, so that later heartbeats of other checks do not revive the dropped reports.
    pub fn restored(&mut self, now: WallTime) -> Vec<TtlState> {
        let stale: Vec<(Folded, Arc<LocalCheck>)> = self
            .checks
            .iter()
            .filter(|(_, held)| match held.kind() {
                Kind::Ttl(_) => match held.expires {
                    Some(expires) => now.until(expires + MAX_OUTAGE).is_none(),
                    None => !held.defined,
                },
                Kind::Probe(_) | Kind::Alias => true,
                Kind::Passive => false,
            })
            .map(|(id, held)| (id.clone(), Arc::clone(held)))
            .collect();

        let mut dropped = Vec::new();
        for (id, held) in stale {
            let mut held = Arc::unwrap_or_clone(held);
            if held.check.status != Status::Critical
                && let Some(report) = held.ttl_state()
            {
                dropped.push(TtlState {
                    status: Status::Critical,
                    output: Text::default(),
                    ..report
                });
            }

            held.unproven = matches!(held.kind(), Kind::Probe(_) | Kind::Alias);
            held.expires = None;
            held.check.status = Status::Critical;
            held.check.output = Text::default();
            held.check.set_expired(false);
            self.checks.insert(id, Arc::new(held));
        }
        dropped
    }

    /// The fewest operations that result in this state, for a compacted store.
    pub fn operations(&self) -> Vec<Operation> {
        let mut operations = Vec::with_capacity(self.instances.len());
        for (id, instance) in &self.instances {
            let (defined, token) = self.origin(id);
            let (own, others): (Vec<_>, Vec<_>) = self
                .checks_of(id)
                .partition(|(_, held)| (held.defined, held.token.as_ref()) == (defined, token));
            let checks = own.into_iter().map(|(_, held)| stored_check(held)).collect();
            let instance = Instance::clone(instance);
            let registration = Box::new(Registration { instance, checks, token: token.cloned() });
            operations.push(match defined {
                true => Operation::Define(registration),
                false => Operation::Register(registration, ExistingChecks::Keep),
            });
            operations.extend(others.into_iter().map(|(_, held)| registration_of(held)));
        }
        let node = Folded::default();
        operations.extend(self.checks_of(&node).map(|(_, held)| registration_of(held)));
        operations.extend(
            self.checks.values().filter_map(|held| held.ttl_state()).map(Operation::TtlState),
        );
        operations
    }

    fn register(
        &mut self,
        registration: Registration,
        existing: ExistingChecks,
        defined: bool,
        touched: &mut Touched,
    ) {
        let mut instance = registration.instance;
        instance.node = self.node.clone();
        let id = instance.id.fold();
        let listed: BTreeSet<Folded> =
            registration.checks.iter().map(|check| check.id.fold()).collect();
        let earlier: Vec<(Folded, Arc<LocalCheck>)> = self
            .checks_of(&id)
            .filter(|(check, _)| !listed.contains(*check))
            .map(|(check, held)| (check.clone(), Arc::clone(held)))
            .collect();
        for (check, held) in earlier {
            if existing == ExistingChecks::Replace {
                self.remove_check(check, touched);
            } else {
                let mut held = Arc::unwrap_or_clone(held);
                set_service(&mut held.check, Some(&instance));
                self.checks.insert(check.clone(), Arc::new(held));
                touched.checks.push(check);
            }
        }
        let instance_id = instance.id.clone();
        self.instances.insert(id.clone(), Arc::new(instance));
        match defined {
            true => drop(self.defined.insert(id.clone())),
            false => drop(self.defined.remove(&id)),
        }
        match &registration.token {
            Some(token) => drop(self.tokens.insert(id.clone(), token.clone())),
            None => drop(self.tokens.remove(&id)),
        }
        touched.instances.push(id);
        for mut check in registration.checks {
            check.instance = instance_id.clone();
            self.put_check(check, defined, registration.token.clone(), touched);
        }
    }

    fn deregister(&mut self, id: &Folded, touched: &mut Touched) {
        let checks: Vec<Folded> = self.checks_of(id).map(|(check, _)| check.clone()).collect();
        for check in checks {
            self.remove_check(check, touched);
        }
        self.instances.remove(id);
        self.tokens.remove(id);
        self.defined.remove(id);
        touched.instances.push(id.clone());
    }

    /// An existing check keeps its status and output. With a new definition, its TTL restarts.
    ///
    /// Maintenance wins over a user's check with the same ID, whichever comes first.
    fn put_check(
        &mut self,
        check: Check,
        defined: bool,
        token: Option<Secret>,
        touched: &mut Touched,
    ) {
        let id = check.id.fold();
        let instance = self.instances.get(&check.instance.fold());
        let mut held =
            LocalCheck { token, ..self.new_check(check, instance.map(Arc::as_ref), defined) };
        if let Some(earlier) = self.checks.get(&id) {
            if earlier.is_maintenance() && !held.is_maintenance() {
                held = LocalCheck::clone(earlier);

                // The same registration may have changed the name or the tags of the instance.
                let instance = self.instances.get(&held.check.instance.fold());
                set_service(&mut held.check, instance.map(Arc::as_ref));
            } else if !held.is_maintenance() {
                held.check.take_result_of(&earlier.check);
            }

            let proves = matches!(held.kind(), Kind::Probe(_) | Kind::Alias);
            held.unproven = earlier.unproven && proves;
            held.expires = if matches!(held.kind(), Kind::Ttl(_)) { earlier.expires } else { None };
            let instance = earlier.check.instance.fold();
            self.attached.remove(&(instance.clone(), id.clone()));
            touched.watched.push(instance);
        }
        let instance = held.check.instance.fold();
        touched.watched.push(instance.clone());
        self.attached.insert((instance, id.clone()));
        self.checks.insert(id.clone(), Arc::new(held));
        touched.checks.push(id);
    }

    /// A new check of an instance, or of the node, without a result.
    fn new_check(
        &self,
        mut check: Check,
        instance: Option<&Instance>,
        defined: bool,
    ) -> LocalCheck {
        check.node = self.node.clone();
        let definition = check.definition.take().map(|definition| Arc::new(*definition));
        set_service(&mut check, instance);

        LocalCheck {
            check,
            definition,
            expires: None,
            unproven: false,
            new_causes: 0,
            defined,
            token: None,
        }
    }

    fn remove_check(&mut self, id: Folded, touched: &mut Touched) {
        if let Some(held) = self.checks.remove(&id) {
            let instance = held.check.instance.fold();
            self.attached.remove(&(instance.clone(), id.clone()));
            touched.watched.push(instance);
        }
        touched.checks.push(id);
    }

    /// Replaces the tags of an instance with those in the catalog, which others may change. Does
    /// nothing if the instance was registered again, so that it is no longer `before`.
    pub fn take_tags(&mut self, id: &Folded, before: &Arc<Instance>, tags: Arc<[Text]>) {
        let Some(instance) = self.instances.get(id).filter(|now| Arc::ptr_eq(now, before)) else {
            return;
        };
        let instance = Arc::new(Instance { tags, ..Instance::clone(instance) });
        let checks: Vec<(Folded, Arc<LocalCheck>)> =
            self.checks_of(id).map(|(check, held)| (check.clone(), Arc::clone(held))).collect();
        for (check, held) in checks {
            let mut held = Arc::unwrap_or_clone(held);
            set_service(&mut held.check, Some(&instance));
            self.checks.insert(check, Arc::new(held));
        }
        self.instances.insert(id.clone(), instance);
    }

    /// The checks of an instance, by ID; those of the node for the empty ID.
    pub fn checks_of<'l>(
        &'l self,
        instance: &'l Folded,
    ) -> impl Iterator<Item = (&'l Folded, &'l Arc<LocalCheck>)> {
        self.attached
            .range((instance.clone(), Folded::default())..)
            .take_while(move |(of, _)| of == instance)
            .filter_map(|(_, check)| self.checks.get_key_value(check))
    }

    fn need_instance(&self, id: &InstanceId) -> Result<(), RegisterError> {
        if self.instances.contains_key(&id.fold()) {
            return Ok(());
        }
        Err(RegisterError::UnknownInstance(id.as_str().to_owned()))
    }

    fn need_check(&self, id: &CheckId) -> Result<(), RegisterError> {
        if self.checks.contains_key(&id.fold()) {
            return Ok(());
        }
        Err(RegisterError::UnknownCheck(id.as_str().to_owned()))
    }
}

impl LocalCheck {
    /// The state of a TTL check for the store; `None` without a report.
    pub fn ttl_state(&self) -> Option<TtlState> {
        Some(TtlState {
            id: self.check.id.clone(),
            status: self.check.status.clone(),
            output: self.check.output.clone(),
            expires: self.expires?,
            has_expired: self.check.is_expired_heartbeat(),
        })
    }
}

/// What a new result changed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Observed {
    /// The status: the catalog is updated immediately.
    Status,
    /// One of the first outputs of a failure, which tell an operator what to repair: the catalog is updated immediately.
    Cause,
    /// Only the output: the catalog is updated later.
    Output,
    /// Nothing.
    Nothing,
}

/// A check with its definition, for the store. The last report on it is a separate operation.
fn stored_check(held: &LocalCheck) -> Check {
    let definition = held.definition.as_deref().cloned().map(Box::new);

    // The tags are taken from the instance when the store is read.
    let mut check = Check { definition, service_tags: empty_tags(), ..held.check.clone() };
    if held.expires.is_some() {
        check.output = Text::default();
        check.set_expired(false);
    }
    check
}

/// The operation that registers a single check.
fn registration_of(held: &LocalCheck) -> Operation {
    let check = Box::new(stored_check(held));
    let operation = if held.defined { Operation::DefineCheck } else { Operation::RegisterCheck };
    operation(check, held.token.clone())
}

fn set_service(check: &mut Check, instance: Option<&Instance>) {
    check.service = instance.map(|instance| instance.service.clone()).unwrap_or_default();
    check.service_tags = instance.map_or_else(empty_tags, |instance| Arc::clone(&instance.tags));
}

fn require_supported(check: &Check) -> Result<(), RegisterError> {
    let Some(definition) = check.definition.as_deref() else { return Ok(()) };
    crate::probe::unsupported(definition)
        .map_or(Ok(()), |kind| Err(RegisterError::UnsupportedCheck(kind)))
}

mod address_change;
mod defined;
mod limits;

#[cfg(test)]
mod tests;
