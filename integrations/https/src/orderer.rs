//! The job that one server runs under a lease: it starts the orders that the plan names, and follows the CA's advice.
//!
//! If its server cannot reach the CA and another server can, the lease moves there.

use crate::ca::{self, Session, Special};
use crate::order::{self, Stop, Surroundings};
use crate::plan::{Assignment, Plan};
use crate::{advice, store};
use algorithms::sync::lock;
use catalog::Watch;
use catalog::sites::Change;
use model::route::Host;
use model::site::FailureKind;
use model::{Tenant, Timestamp};
use rutter_core::{Application, BoxFuture, Consistency, Job, JobStatus, RunsOn, Trial};
use rutter_http::Context;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::sync::watch;
use tokio::task::{AbortHandle, JoinSet};
use tokio::time::{Instant, sleep};
use tracing::{debug, info, warn};

/// The shortest time between two plans. Each reads all routes.
const PACE: Duration = Duration::from_millis(100);

/// The longest time between two plans, in case the clock has jumped.
const LONGEST_REST: Duration = Duration::from_secs(60);

/// The pause after a write has failed.
const WRITE_PAUSE: Duration = Duration::from_secs(1);

/// How long a failure to reach the CA counts against this server. The next try follows within five minutes.
const OUTAGE_MEMORY: Duration = Duration::from_secs(360);

/// The shortest time between two accounts that replace forgotten ones. Let's Encrypt allows ten in three hours.
const REGISTRATION_PAUSE: Duration = Duration::from_secs(1800);

struct Orderer {
    surroundings: Surroundings,
    /// When the last order has failed to reach the CA; `None` if it has reached it.
    unreachable_at: Mutex<Option<Instant>>,
    registered_at: Mutex<Option<Instant>>,
}

/// The orders that run. Dropping this stops them.
#[derive(Default)]
struct Running {
    tasks: JoinSet<Result<(), Stop>>,
    assignments: BTreeMap<Host, Assignment>,
    handles: BTreeMap<Host, AbortHandle>,
}

/// On a server, for ever: competes for the lease while the cluster has an account.
pub(crate) async fn compete_for_ever(context: &Context) {
    let access = context.datacenters.here();
    let changes = access.reader.subscribe(&[Watch::Sites(Tenant::DEFAULT)]);
    let has_account = || access.reader.view().acme_account().is_some();

    loop {
        while !has_account() {
            changes.changed().await;
        }

        // The endpoints start a moment before the sinks.
        let Some(proxies) = context.lifecycle.proxies() else {
            sleep(WRITE_PAUSE).await;
            continue;
        };

        let orderer = Orderer {
            surroundings: Surroundings { access: access.clone(), proxies },
            unreachable_at: Mutex::default(),
            registered_at: Mutex::default(),
        };
        let candidacy = access.leases.compete(Application {
            owner: store::owner(),
            stale_after: None,
            job: Arc::new(orderer),
            runs_on: watch::Sender::new(RunsOn::Undecided),
        });

        while has_account() {
            changes.changed().await;
        }
        candidacy.resign().await;
    }
}

impl Job for Orderer {
    fn work(self: Arc<Self>) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            *lock(&self.unreachable_at) = None;
            let access = &self.surroundings.access;

            // A plan from an older view would only fail its conditions, but could ask the CA first.
            while access.reader.current(Consistency::Default).await.is_err() {
                sleep(WRITE_PAUSE).await;
            }

            tokio::join!(self.order_for_ever(), advice::follow_for_ever(access));
        })
    }

    fn try_out(&self) -> BoxFuture<'_, Trial> {
        Box::pin(async move {
            let account = self.surroundings.access.reader.view().acme_account().cloned();

            match account {
                Some(account) if Session::open(&account).await.is_ok() => Trial::Succeeded,
                // This result makes the trials less frequent, which spares a CA that is down.
                _ => Trial::PartlyFailed,
            }
        })
    }

    fn status(&self) -> JobStatus {
        let is_failing = lock(&self.unreachable_at).is_some_and(|it| it.elapsed() < OUTAGE_MEMORY);
        let since_success = if is_failing { None } else { Some(Duration::ZERO) };

        JobStatus { is_failing, since_success, ..JobStatus::default() }
    }
}

impl Orderer {
    async fn order_for_ever(&self) {
        let access = &self.surroundings.access;
        let changes = access.reader.subscribe(&[Watch::Sites(Tenant::DEFAULT)]);
        let mut running = Running::default();

        loop {
            let now = access.reader.now();
            let plan = Plan::new(&access.reader.view(), &running.assignments, now);

            for host in &plan.stops {
                running.stop(host);
            }
            for assignment in plan.starts {
                debug!(host = %assignment.host, assignment.is_renewal, "order runs");
                running.start(self.surroundings.clone(), assignment);
            }
            if !plan.cleanups.is_empty()
                && let Err(error) = store::write(access, plan.cleanups).await
            {
                debug!(%error, "old orders and certificates stay for now");
            }

            tokio::select! {
                Some(result) = running.next() => self.note(result).await,
                () = changes.changed() => {}
                () = sleep(rest(plan.next, now)) => {}
            }
            sleep(PACE).await;
        }
    }

    async fn note(&self, result: Result<(), Stop>) {
        match result {
            Ok(()) => *lock(&self.unreachable_at) = None,
            Err(Stop::Refused(refusal)) => {
                // A CA that asks for a pause is reachable, and must not be tried by the other servers meanwhile.
                let is_unreachable =
                    refusal.kind == FailureKind::CaUnavailable && refusal.retry_after.is_none();
                *lock(&self.unreachable_at) = is_unreachable.then(Instant::now);

                if refusal.special == Some(Special::NoAccount) {
                    self.replace_account().await;
                }
            }
            // Whatever has refused the write may do so again.
            Err(Stop::Unstored(_) | Stop::Superseded) => sleep(WRITE_PAUSE).await,
        }
    }

    /// Registers again at a CA that has lost its data. The operator has agreed to its terms before.
    async fn replace_account(&self) {
        let access = &self.surroundings.access;
        let Some(forgotten) = access.reader.view().acme_account().cloned() else { return };
        if lock(&self.registered_at).is_some_and(|it| it.elapsed() < REGISTRATION_PAUSE) {
            return;
        }
        *lock(&self.registered_at) = Some(Instant::now());

        let account = match ca::register(forgotten.claim.clone()).await {
            Ok(account) => account,
            Err(refusal) => {
                return warn!(reason = %refusal, "the CA has forgotten the account, and refuses a new one");
            }
        };

        // An operator may have set another account meanwhile.
        if access.reader.view().acme_account() == Some(&forgotten) {
            match store::write(access, [Change::SetAccount(Some(account))]).await {
                Ok(_) => info!("the CA had forgotten the account, so a new one replaces it"),
                Err(error) => warn!(%error, "the new account at the CA cannot be stored"),
            }
        }
    }
}

impl Running {
    fn start(&mut self, surroundings: Surroundings, assignment: Assignment) {
        let handle = self.tasks.spawn(order::run(surroundings, assignment.clone()));

        self.handles.insert(assignment.host.clone(), handle);
        self.assignments.insert(assignment.host.clone(), assignment);
    }

    fn stop(&mut self, host: &Host) {
        self.assignments.remove(host);

        if let Some(handle) = self.handles.remove(host) {
            handle.abort();
        }
    }

    /// Waits for the end of an order; `None` if none runs.
    async fn next(&mut self) -> Option<Result<(), Stop>> {
        let (id, result) = loop {
            match self.tasks.join_next_with_id().await? {
                Ok(ended) => break ended,
                Err(error) if error.is_cancelled() => {}
                Err(panic) => break (panic.id(), Err(Stop::Superseded)),
            }
        };

        let ended = self.handles.iter().find(|(_, handle)| handle.id() == id);
        if let Some(host) = ended.map(|(host, _)| host.clone()) {
            self.stop(&host);
        }
        Some(result)
    }
}

fn rest(next: Option<Timestamp>, now: Timestamp) -> Duration {
    let until_next = next.map(|next| Duration::from_millis(next.0.saturating_sub(now.0)));

    until_next.unwrap_or(LONGEST_REST).min(LONGEST_REST)
}
