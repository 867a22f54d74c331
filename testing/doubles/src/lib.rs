//! An in-memory catalog and agent, for tests of the faces.
//!
//! [`FakeCatalog`] applies proposals with `catalog::apply` and publishes the new view before it
//! responds, as a server does. It can also start without any rows, as an agent does, so that a test
//! shows whether a face requests the rows that it needs.

pub mod rig;
pub mod rows;

use algorithms::sync::lock;
use catalog::{
    Acl, Command, Entry, Holdings, Interest, Interests, Outcome, Touched, View, Watch, apply,
};
use model::{
    Author, Check, CheckId, Folded, Index, Instance, InstanceId, Node, NodeName, Owner,
    Registration, Row, Session, SessionId, Status, Tenant, Timestamp,
};
use rutter_core::{
    BoxFuture, CatalogAccess, CatalogReader, Committed, Consistency, Consumers, Credential,
    Datacenters, ExistingChecks, KeyVersions, Leadership, Lifecycle, LogPosition, NoLeases,
    Projection, Proposal, ReadError, RegisterError, Registrar, ReloadError, Sessions,
    SetTokenError, Subscription, Waiters, WriteError, Writer,
};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::{Duration, SystemTime, UNIX_EPOCH};
use tokio::sync::watch;
use tokio::time::Instant;

/// An entry as the HTTP API writes it, with a constant time.
pub fn entry(commands: Vec<Command>) -> Entry {
    Entry::new(Timestamp(1_000), commands)
}

/// The keys that a write of this KV key touches.
pub fn touched_by_put(key: &str) -> Touched {
    let entry = entry(vec![rig::put_key(key, "v")]);
    apply(&View::new(Acl::Off), [(Index(1), entry)]).touched
}

/// An in-memory catalog, which implements [`CatalogReader`], [`Writer`] and [`Sessions`].
pub struct FakeCatalog {
    inner: Mutex<Inner>,
    waiters: Waiters,
    marks: KeyVersions,
    consumers: Consumers,
    projections: Vec<Arc<dyn Projection>>,
}

struct Inner {
    view: Arc<View>,
    held: Option<Interests>,
    leadership: Leadership,
    failing: Option<WriteError>,
    held_on_demand: usize,
}

fn now() -> Timestamp {
    let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    Timestamp(since.as_millis().try_into().unwrap_or(u64::MAX))
}

impl FakeCatalog {
    /// An empty catalog that holds all rows, with these ACL rules.
    pub fn new(acl: Acl) -> Arc<FakeCatalog> {
        FakeCatalog::with(View::new(acl), Vec::new())
    }

    /// A catalog that starts with this view and publishes each new one to these projections.
    pub fn with(view: View, projections: Vec<Arc<dyn Projection>>) -> Arc<FakeCatalog> {
        let view = Arc::new(view);
        for projection in &projections {
            projection.publish(&view, &Touched::everything());
        }
        let leadership = Leadership {
            leader: Some("127.0.0.1:8300".to_owned()),
            is_leader: true,
            last_contact: Duration::ZERO,
        };
        let inner = Inner { view, held: None, leadership, failing: None, held_on_demand: 0 };
        let waiters = Waiters::default();
        let marks = KeyVersions::default();
        let consumers = Consumers::default();
        consumers.projections().applied(inner.view.index(), Instant::now(), true);
        Arc::new(FakeCatalog { inner: Mutex::new(inner), waiters, marks, consumers, projections })
    }

    /// From now on, holds only rows that were requested with [`CatalogReader::hold`], as an agent does.
    pub fn hold_nothing(&self) {
        lock(&self.inner).held = Some(Interests::default());
    }

    /// The interests that were requested since [`FakeCatalog::hold_nothing`].
    pub fn held(&self) -> Vec<Interest> {
        lock(&self.inner).held.iter().flat_map(Interests::iter).cloned().collect()
    }

    /// How many times [`CatalogReader::hold`] was called.
    pub fn held_on_demand(&self) -> usize {
        lock(&self.inner).held_on_demand
    }

    /// Changes the leader. Without one, writes and reads other than stale ones fail.
    pub fn set_leadership(&self, leadership: Leadership) {
        lock(&self.inner).leadership = leadership;
    }

    /// From now on, writes fail with this error and are not applied; `None` lets them succeed again.
    pub fn fail_writes(&self, error: Option<WriteError>) {
        lock(&self.inner).failing = error;
    }

    /// The waiters, to count the waiting and the woken ones.
    pub fn waiters(&self) -> &Waiters {
        &self.waiters
    }

    /// Access to this catalog.
    pub fn access(self: &Arc<FakeCatalog>) -> CatalogAccess {
        CatalogAccess {
            reader: Arc::clone(self) as Arc<dyn CatalogReader>,
            writer: Arc::clone(self) as Arc<dyn Writer>,
            sessions: Arc::clone(self) as Arc<dyn Sessions>,
            leases: Arc::new(NoLeases),
        }
    }

    /// A node that reaches only this catalog, which is datacenter `dc1`.
    pub fn datacenters(self: &Arc<FakeCatalog>) -> Datacenters {
        Datacenters::only("dc1", self.access())
    }

    /// Applies commands immediately, as a write by the HTTP API.
    pub fn write(&self, commands: Vec<Command>) -> Committed {
        self.write_as(Owner::http(), commands)
    }

    /// Adds a token with this secret, and a policy of the same name with these rules. Returns the id of both.
    pub fn add_token(&self, secret: &str, rules: &str) -> SessionId {
        use catalog::acl::Change::Create;
        use model::acl::{Links, Object, Policy, Secret, Token};
        let id = SessionId::from_u128(catalog::acl::digest(secret).0[0]);
        let policy = Policy { id, name: secret.into(), rules: rules.into(), ..Policy::default() };
        let links = Links { policies: vec![id], ..Links::default() };
        let token = Object::Token(Token { accessor: id, links, ..Token::default() });
        let changes =
            [Create(Object::Policy(policy), None), Create(token, Some(Secret(secret.into())))];
        self.write(changes.map(|change| Command::Acl(Box::new(change))).into());
        id
    }

    /// Applies commands immediately, to rows of this owner.
    pub fn write_as(&self, owner: Owner, commands: Vec<Command>) -> Committed {
        self.apply(Proposal::explicit(Author::default(), owner, commands))
    }

    fn apply(&self, proposal: Proposal) -> Committed {
        let mut inner = lock(&self.inner);
        let index = Index(inner.view.index().0 + 1);
        let entry = Entry {
            time: now(),
            author: proposal.author,
            owner: proposal.owner,
            claim: proposal.claim,
            tenant: proposal.tenant,
            request: proposal.request,
            first_tried: None,
            fence: proposal.fence,
            commands: proposal.commands,
        };
        let applied = apply(&inner.view, [(index, entry)]);
        let old = inner.view.index();
        let began = Instant::now();
        let touched = &applied.touched;
        self.consumers.publish(touched, old, index, || {
            self.marks.publish(touched, || inner.view = Arc::new(applied.view));
        });
        for projection in &self.projections {
            projection.publish(&inner.view, touched);
        }
        self.consumers.projections().applied(index, began, true);
        drop(inner);
        self.waiters.wake(&applied.touched);
        let outcome = applied.outcomes.into_iter().next().unwrap_or(Outcome::Done(Vec::new()));
        Committed { index, outcome }
    }
}

impl Inner {
    fn visible_view(&self) -> Arc<View> {
        match &self.held {
            None => Arc::clone(&self.view),
            Some(held) => Arc::new(self.view.restricted(Holdings::Only(held.clone()))),
        }
    }
}

impl CatalogReader for FakeCatalog {
    fn view(&self) -> Arc<View> {
        lock(&self.inner).visible_view()
    }

    fn marks(&self) -> Option<&KeyVersions> {
        lock(&self.inner).held.is_none().then_some(&self.marks)
    }

    fn leased(&self) -> Option<Arc<View>> {
        let inner = lock(&self.inner);
        inner.leadership.leader.is_some().then(|| inner.visible_view())
    }

    fn current(&self, _: Consistency) -> BoxFuture<'_, Result<Arc<View>, ReadError>> {
        Box::pin(async move {
            let inner = lock(&self.inner);
            match inner.leadership.leader {
                Some(_) => Ok(inner.visible_view()),
                None => Err(ReadError::NoLeader),
            }
        })
    }

    fn subscribe(&self, watches: &[Watch]) -> Subscription {
        self.waiters.subscribe(watches)
    }

    fn consumers(&self) -> &Consumers {
        &self.consumers
    }

    fn hold(&self, interest: Interest, _: Duration) -> BoxFuture<'_, Result<Arc<View>, ReadError>> {
        Box::pin(async move {
            let mut inner = lock(&self.inner);
            inner.held_on_demand += 1;
            if let Some(held) = &mut inner.held {
                held.insert(interest);
            }
            Ok(inner.visible_view())
        })
    }

    fn leadership(&self) -> Leadership {
        lock(&self.inner).leadership.clone()
    }

    fn log_position(&self) -> LogPosition {
        let index = lock(&self.inner).view.index().0;
        LogPosition {
            term: 1,
            last_index: index,
            last_term: 1,
            commit_index: index,
            applied_index: index,
            ..LogPosition::default()
        }
    }
}

impl Writer for FakeCatalog {
    fn propose(&self, proposal: Proposal) -> BoxFuture<'_, Result<Committed, WriteError>> {
        Box::pin(async move {
            let inner = lock(&self.inner);
            if let Some(error) = inner.failing.clone() {
                return Err(error);
            }
            if inner.leadership.leader.is_none() {
                return Err(WriteError::NoLeader);
            }
            drop(inner);
            Ok(self.apply(proposal))
        })
    }
}

impl Sessions for FakeCatalog {
    fn renew(
        &self,
        _: Credential,
        id: SessionId,
    ) -> BoxFuture<'_, Result<Option<Arc<Row<Session>>>, WriteError>> {
        Box::pin(async move {
            let view = Arc::clone(&lock(&self.inner).view);
            Ok(view.session(Tenant::DEFAULT, id).ok().and_then(|found| found.value.cloned()))
        })
    }
}

/// An in-memory agent, which writes registrations directly to a [`FakeCatalog`].
pub struct FakeAgent {
    node: NodeName,
    catalog: Arc<FakeCatalog>,
    rows: Mutex<Rows>,
    changed: watch::Sender<()>,
    gate: Mutex<()>,
    at_gate: AtomicUsize,
}

/// Blocks all callers of [`Registrar::instances`] until it is dropped.
pub struct Shut<'a> {
    _gate: MutexGuard<'a, ()>,
}

#[derive(Default)]
struct Rows {
    instances: BTreeMap<Folded, Instance>,
    checks: BTreeMap<Folded, Check>,
}

impl FakeAgent {
    /// An agent for this node; registers the node in the catalog.
    pub fn new(node: &str, catalog: Arc<FakeCatalog>) -> Arc<FakeAgent> {
        let node = NodeName::from(node);
        catalog.write(vec![Command::PutNode(Node {
            name: node.clone(),
            address: "127.0.0.1".into(),
            ..Node::default()
        })]);
        let changed = watch::Sender::new(());
        let rows = Mutex::default();
        let gate = Mutex::default();
        Arc::new(FakeAgent { node, catalog, rows, changed, gate, at_gate: AtomicUsize::new(0) })
    }

    /// How many callers wait for a change.
    pub fn watchers(&self) -> usize {
        self.changed.receiver_count()
    }

    /// Blocks all callers of [`Registrar::instances`], as a slow agent would, until the result is
    /// dropped.
    pub fn shut(&self) -> Shut<'_> {
        Shut { _gate: lock(&self.gate) }
    }

    /// How many callers are in [`Registrar::instances`].
    pub fn listing(&self) -> usize {
        self.at_gate.load(Ordering::SeqCst)
    }

    fn commit(&self, commands: Vec<Command>) {
        self.catalog.write(commands);
        self.changed.send_replace(());
    }

    fn put_check(&self, rows: &mut Rows, mut check: Check) -> Command {
        check.node = self.node.clone();
        if let Some(instance) = rows.instances.get(&check.instance.fold()) {
            check.service = instance.service.clone();
            check.service_tags = Arc::clone(&instance.tags);
        }
        if let Some(old) = rows.checks.get(&check.id.fold()) {
            check.status = old.status.clone();
            check.output = old.output.clone();
        }
        rows.checks.insert(check.id.fold(), check.clone());
        check.definition = None;
        Command::PutCheck(Box::new(check))
    }

    fn add(&self, registration: Registration, existing: ExistingChecks) {
        let mut rows = lock(&self.rows);
        let mut instance = registration.instance;
        instance.node = self.node.clone();
        let id = instance.id.clone();
        rows.instances.insert(id.fold(), instance.clone());
        let mut commands = vec![Command::PutInstance(Box::new(instance))];
        let named: BTreeSet<Folded> =
            registration.checks.iter().map(|check| check.id.fold()).collect();
        for check in registration.checks {
            let command = self.put_check(&mut rows, check);
            commands.push(command);
        }
        if existing == ExistingChecks::Replace {
            let gone: Vec<CheckId> = rows
                .checks
                .values()
                .filter(|check| check.instance == id && !named.contains(&check.id.fold()))
                .map(|check| check.id.clone())
                .collect();
            for check in gone {
                rows.checks.remove(&check.fold());
                commands.push(Command::RemoveCheck(self.node.clone(), check));
            }
        }
        self.commit(commands);
    }

    fn remove(&self, id: &InstanceId) -> Result<(), RegisterError> {
        let mut rows = lock(&self.rows);
        if rows.instances.remove(&id.fold()).is_none() {
            return Err(RegisterError::UnknownInstance(id.as_str().to_owned()));
        }
        rows.checks.retain(|_, check| check.instance.fold() != id.fold());
        self.commit(vec![Command::RemoveInstance(self.node.clone(), id.clone())]);
        Ok(())
    }

    fn report(&self, id: &CheckId, status: Status, output: String) -> Result<(), RegisterError> {
        let mut rows = lock(&self.rows);
        let Some(check) = rows.checks.get_mut(&id.fold()) else {
            return Err(RegisterError::UnknownCheck(id.as_str().to_owned()));
        };
        if check.kind != "ttl" {
            return Err(RegisterError::NotTtl(id.as_str().to_owned()));
        }
        check.status = status;
        check.output = output.into();
        let row = Check { definition: None, ..check.clone() };
        self.commit(vec![Command::PutCheck(Box::new(row))]);
        Ok(())
    }
}

impl Registrar for FakeAgent {
    fn register(
        &self,
        registration: Registration,
        existing: ExistingChecks,
        _: Author,
    ) -> BoxFuture<'_, Result<(), RegisterError>> {
        self.add(registration, existing);
        Box::pin(async { Ok(()) })
    }

    fn deregister(&self, id: InstanceId, _: Author) -> BoxFuture<'_, Result<(), RegisterError>> {
        let done = self.remove(&id);
        Box::pin(async { done })
    }

    fn register_check(
        &self,
        check: Check,
        _: Option<model::acl::Secret>,
        _: Author,
    ) -> BoxFuture<'_, Result<(), RegisterError>> {
        let mut rows = lock(&self.rows);
        let known =
            check.instance.is_empty() || rows.instances.contains_key(&check.instance.fold());
        let done = match known {
            false => Err(RegisterError::UnknownInstance(check.instance.as_str().to_owned())),
            true => {
                let command = self.put_check(&mut rows, check);
                self.commit(vec![command]);
                Ok(())
            }
        };
        Box::pin(async { done })
    }

    fn deregister_check(&self, id: CheckId, _: Author) -> BoxFuture<'_, Result<(), RegisterError>> {
        let known = lock(&self.rows).checks.remove(&id.fold()).is_some();
        if known {
            self.commit(vec![Command::RemoveCheck(self.node.clone(), id.clone())]);
        }
        let done = match known {
            true => Ok(()),
            false => Err(RegisterError::UnknownCheck(id.as_str().to_owned())),
        };
        Box::pin(async { done })
    }

    fn observe(
        &self,
        id: CheckId,
        status: Status,
        output: String,
    ) -> BoxFuture<'_, Result<(), RegisterError>> {
        let done = self.report(&id, status, output);
        Box::pin(async { done })
    }

    fn instances(&self) -> Vec<Instance> {
        self.at_gate.fetch_add(1, Ordering::SeqCst);
        drop(lock(&self.gate));
        self.at_gate.fetch_sub(1, Ordering::SeqCst);
        lock(&self.rows).instances.values().cloned().collect()
    }

    fn instances_of(&self, service: &str) -> Vec<Instance> {
        let rows = lock(&self.rows);
        rows.instances.values().filter(|is| is.service.as_str() == service).cloned().collect()
    }

    fn checks(&self) -> Vec<Check> {
        lock(&self.rows).checks.values().cloned().collect()
    }

    fn instance(&self, id: &InstanceId) -> Option<Instance> {
        lock(&self.rows).instances.get(&id.fold()).cloned()
    }

    fn check(&self, id: &CheckId) -> Option<Check> {
        lock(&self.rows).checks.get(&id.fold()).cloned()
    }

    fn checks_of(&self, instance: &InstanceId) -> Vec<Check> {
        let rows = lock(&self.rows);
        let of = rows.checks.values().filter(|check| check.instance.fold() == instance.fold());
        of.cloned().collect()
    }

    fn changed(&self) -> BoxFuture<'static, ()> {
        let mut changed = self.changed.subscribe();
        Box::pin(async move {
            if changed.changed().await.is_err() {
                std::future::pending::<()>().await;
            }
        })
    }
}

/// A process that only counts the requests to it.
#[derive(Default)]
pub struct FakeProcess {
    asked: Mutex<Asked>,
}

/// The requests that a [`FakeProcess`] received.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Asked {
    /// Number of requests to leave the cluster.
    pub leaves: usize,
    /// Number of requests to reload the configuration.
    pub reloads: usize,
    /// The error that reloads fail with; `None` if they succeed.
    pub refusal: Option<String>,
}

impl FakeProcess {
    /// The requests so far.
    pub fn asked(&self) -> Asked {
        lock(&self.asked).clone()
    }

    /// From now on, reloads fail with this error.
    pub fn refuse(&self, why: &str) {
        lock(&self.asked).refusal = Some(why.to_owned());
    }
}

impl Lifecycle for FakeProcess {
    fn set_token(
        &self,
        _: rutter_core::TokenUse,
        _: model::acl::Secret,
    ) -> BoxFuture<'_, Result<(), SetTokenError>> {
        Box::pin(async { Err(SetTokenError("this process has no tokens".to_owned())) })
    }

    fn leave(&self) {
        lock(&self.asked).leaves += 1;
    }

    fn reload(&self) -> BoxFuture<'_, Result<rutter_core::Reloaded, ReloadError>> {
        let mut asked = lock(&self.asked);
        asked.reloads += 1;
        let done =
            asked.refusal.clone().map_or(Ok(Default::default()), |why| Err(ReloadError(why)));
        Box::pin(async { done })
    }
}
