//! The sources of this process: started, replaced and ended after the configuration.

use crate::factory::{Configured, Scope, Tools};
use crate::first_reads::first_reads;
use crate::follow::Progress;
use crate::place::ThisNode;
use crate::runner::Runner;
use crate::tokens::{TOKEN, TokenLimit};
use algorithms::sync::lock;
use catalog::{Holdings, Interest, Token, View};
use model::{Index, NodeName, Owner, Tenant};
use rutter_core::{
    Application, BoxFuture, Candidacy, CatalogAccess, Credential, EventError, Inbox, Leases,
    NoLeases, Prober, Published, RunsOn, Set, SourceReport, Sources, sink_of,
};
use std::sync::{Arc, Mutex};
use supervisor::Task;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio_util::task::AbortOnDropHandle;

/// All sources that run. Dropped, they end, and what they brought stays in the catalog.
pub struct Running {
    access: CatalogAccess,
    prober: Arc<dyn Prober>,
    this: Arc<ThisNode>,
    tools: Tools,
    followed: Mutex<Vec<Followed>>,
}

/// One source, or what is left of one that is no longer configured.
struct Followed {
    owner: Owner,
    /// `None` while its instances are being withdrawn.
    configured: Option<Configured>,
    published: watch::Receiver<Published>,
    progress: watch::Receiver<Progress>,
    runs_on: watch::Receiver<RunsOn>,
    /// Runs the source while it belongs on this node; `None` while its instances are being withdrawn.
    candidacy: Option<Candidacy>,
    _withdrawal: Option<AbortOnDropHandle<()>>,
}

impl Running {
    /// Nothing runs yet.
    pub fn new(
        access: CatalogAccess,
        prober: Arc<dyn Prober>,
        this: ThisNode,
        tools: Tools,
    ) -> Running {
        Running { access, prober, this: Arc::new(this), tools, followed: Mutex::default() }
    }

    /// Runs these sources from now on: what is new starts, what is as it was goes on, and what is gone ends and
    /// its instances are withdrawn. Must be called in a runtime.
    pub fn follow(&self, desired: &[Configured]) {
        let mut followed = lock(&self.followed);
        let (mut kept, ended): (Vec<Followed>, Vec<Followed>) = std::mem::take(&mut *followed)
            .into_iter()
            .partition(|one| one.configured.as_ref().is_none_or(|is| desired.contains(is)));

        // A source must have stopped before a new block takes its lease again.
        let ended: Vec<(Owner, Token)> =
            ended.into_iter().map(|one| (one.owner, token_of(one.configured.as_ref()))).collect();

        for configured in desired {
            if !kept.iter().any(|one| one.configured.as_ref() == Some(configured)) {
                let owner = owner(configured, &self.this.name);
                // One that is configured again withdraws nothing any more.
                kept.retain(|one| one.owner != owner);
                kept.push(self.start(owner, Some(configured.clone()), token_of(Some(configured))));
            }
        }

        for (owner, token) in ended {
            if !kept.iter().any(|other| other.owner == owner) {
                kept.push(self.start(owner, None, token));
            }
        }
        *followed = kept;
    }

    /// Withdraws what sources of this node left in the catalog that are no longer configured: they were taken
    /// out while the process was down. A source of the whole cluster is one of them if this node has its lease,
    /// or if this node is a server and the lease was freed.
    pub fn withdraw_leftovers(&self) {
        let view = self.access.reader.view();
        let own = Some(self.this.name.fold());
        let is_own = |owner: &&Owner| {
            let lease = view.lease(Tenant::DEFAULT, owner);
            let holder = lease.and_then(|lease| lease.holder.as_ref());
            let node = owner.as_source().and_then(|source| source.node);
            node.or(holder.map(NodeName::fold)) == own
        };
        let mut followed = lock(&self.followed);
        let leases = view.leases(Tenant::DEFAULT).map(|(owner, _)| owner);
        let leases = leases.filter(|owner| owner.is_source() && sink_of(owner).is_none());
        let owners = view.sources(Tenant::DEFAULT).chain(followed_owners(&view)).chain(leases);

        let freed =
            view.sources(Tenant::DEFAULT).filter(|owner| freed_term(&view, owner).is_some());

        for owner in owners.filter(is_own).chain(freed) {
            if !followed.iter().any(|one| one.owner == *owner) {
                followed.push(self.start(owner.clone(), None, Token::default()));
            }
        }
    }

    /// Ends all sources and hands their leases over. What they have brought stays in the catalog.
    pub async fn stop(&self) {
        let followed = std::mem::take(&mut *lock(&self.followed));
        let candidacies = followed.into_iter().filter_map(|one| one.candidacy);

        candidacies.map(Candidacy::resign).collect::<JoinSet<()>>().join_all().await;
    }

    fn start(&self, owner: Owner, configured: Option<Configured>, token: Token) -> Followed {
        let access = self.access.acting_as(Credential::configured(&token));
        // A source whose block was removed only withdraws its rows, and does not depend on its token for long.
        let in_use =
            configured.as_ref().map(|_| rutter_core::TokenInUse::new(token, owner.as_str()));
        access.reader.configure_tokens(owner.as_str(), Vec::from_iter(in_use));

        let prober = Arc::clone(&self.prober);
        let runner = Runner::new(access.clone(), prober, Arc::clone(&self.this), owner.clone());
        let (sender, runs_on) = watch::channel(RunsOn::Undecided);
        let mut followed = Followed {
            owner: owner.clone(),
            configured: configured.clone(),
            published: runner.published(),
            progress: runner.progress(),
            runs_on,
            candidacy: None,
            _withdrawal: None,
        };

        let Some(Configured { factory, settings, name }) = configured else {
            let task = Task::reported("source-withdrawal").may_finish();
            let withdrawal = match freed_term(&access.reader.view(), &owner) {
                Some(term) => task.spawn(runner.resume_withdrawal(term)),
                None => task.spawn(runner.withdraw()),
            };
            followed._withdrawal = Some(AbortOnDropHandle::new(withdrawal));
            return followed;
        };

        let runner = runner.limited_by(TokenLimit::of(&settings));
        let stale_after = factory.stale_after.map(|key| settings.duration(&key));
        let tools = Tools { name, ..self.tools.clone() };
        let application = Application {
            owner,
            stale_after: stale_after.filter(|limit| !limit.is_zero()),
            job: runner.job(move || (factory.open)(&settings, tools.clone())),
            runs_on: sender,
        };
        followed.candidacy = Some(match factory.scope {
            Scope::Cluster => access.leases.compete(application),
            Scope::Node => NoLeases.compete(application),
        });

        followed
    }
}

/// The rows that a client agent with this source always holds. They include those of a source of its node: the agent saves
/// what it holds, and so knows after a restart which sources it had.
pub fn pinned(configured: &Configured, node: &NodeName) -> impl Iterator<Item = Interest> + use<> {
    let own = (configured.factory.scope == Scope::Node).then(|| owner(configured, node));
    let own = own.map(|owner| Interest::Owner(Tenant::DEFAULT, owner));
    configured.factory.holds.iter().cloned().chain(own)
}

/// The sources whose rows a client agent follows. After a restart its rows may be older than their writes.
fn followed_owners(view: &View) -> impl Iterator<Item = &Owner> {
    let held = match view.holdings() {
        Holdings::Only(held) => Some(held.iter()),
        Holdings::Everything => None,
    };
    held.into_iter().flatten().filter_map(|interest| match interest {
        Interest::Owner(_, owner) => Some(owner),
        _ => None,
    })
}

/// On a server, the term of a source's lease if its last holder has removed the block.
fn freed_term(view: &View, owner: &Owner) -> Option<Index> {
    let lease = view.lease(Tenant::DEFAULT, owner)?;
    let is_server = matches!(view.holdings(), Holdings::Everything);

    (is_server && lease.holder.is_none()).then_some(lease.term)
}

fn token_of(configured: Option<&Configured>) -> Token {
    Token::new(configured.map_or("", |it| it.settings.text(&TOKEN)))
}

/// Who owns the rows of a source that runs on a node.
fn owner(configured: &Configured, node: &NodeName) -> Owner {
    let Configured { factory, name, .. } = configured;
    match factory.scope {
        Scope::Cluster => Owner::source(factory.kind, name),
        Scope::Node => Owner::source_on(factory.kind, name, &node.fold()),
    }
}

impl Sources for Running {
    fn reports(&self) -> Vec<SourceReport> {
        let view = self.access.reader.view();
        let followed = lock(&self.followed);
        let mut reports: Vec<SourceReport> =
            followed.iter().filter_map(|one| one.report(&view)).collect();
        reports.sort_by(|one, other| (one.kind, &one.name).cmp(&(other.kind, &other.name)));
        reports
    }

    fn first_reads(&self) -> BoxFuture<'static, ()> {
        let view = self.access.reader.view();
        let is_known = |one: &&Followed| {
            view.owned(Tenant::DEFAULT, &one.owner).is_ok_and(|owned| owned.instances > 0)
        };
        let followed = lock(&self.followed);
        let configured = followed.iter().filter(|one| one.configured.is_some());
        let (known, unknown): (Vec<_>, Vec<_>) = configured.partition(is_known);
        let passes = unknown.into_iter().map(|one| {
            let progress = one.progress.clone();
            let runs_on = one.runs_on.clone();
            Runner::first_read(self.access.clone(), one.owner.clone(), progress, runs_on)
        });
        Box::pin(first_reads(passes.collect(), !known.is_empty()))
    }

    fn inbox(&self, kind: &str, name: &str) -> Result<Arc<dyn Inbox>, EventError> {
        let is_it = |is: &Configured| is.factory.kind == kind && is.name == name;
        let followed = lock(&self.followed);
        let one = followed.iter().find(|one| one.configured.as_ref().is_some_and(is_it));
        let one = one.ok_or(EventError::NoSource)?;
        if let RunsOn::Other(node) = &*one.runs_on.borrow() {
            return Err(EventError::RunsOn(node.to_string()));
        }
        one.published.borrow().inbox.clone().ok_or(EventError::NotRunning)
    }
}

impl Followed {
    fn report(&self, view: &View) -> Option<SourceReport> {
        let configured = self.configured.as_ref()?;
        let published = self.published.borrow().clone();
        let progress = self.progress.borrow().clone();
        let set = published.set.as_deref();
        let wrong = set.map(Set::diagnostics).unwrap_or_default();
        let obstacle = self.runs_on.borrow().obstacle().cloned();
        let failure = published.failure_or_delay();
        let diagnostics =
            obstacle.iter().chain(&failure).chain(&wrong).chain(&progress.diagnostics);
        let owned = view.owned(Tenant::DEFAULT, &self.owner);
        Some(SourceReport {
            kind: configured.factory.kind,
            name: configured.name.clone(),
            owner: self.owner.to_string(),
            runs_on: match &*self.runs_on.borrow() {
                RunsOn::Other(node) => Some(node.to_string()),
                RunsOn::Undecided | RunsOn::ThisNode | RunsOn::Barred(_) => None,
            },
            age: published.read_at.map(|at| at.elapsed()),
            is_failing: published.failure.is_some() || obstacle.is_some(),
            is_stale: published.is_overdue(published.read_at),
            parts: published.parts(),
            faults: set.map(Set::faults).unwrap_or_default(),
            listed: set.map_or(0, |set| set.listed()),
            in_catalog: owned.map_or(0, |owned| owned.instances),
            held: progress.held,
            diagnostics: diagnostics.cloned().collect(),
        })
    }
}
