//! What a sink reads besides the rows of its datacenter: those of others, certificates, and the addresses of hosts.
//!
//! Each is followed by a task of its own, so that one that hangs holds up no other change. After a failure the last value
//! stays.

mod authority;
mod datacenters;
pub mod hosts;

use crate::Tools;
use crate::permissions::Permissions;
use catalog::{Interest, View};
use gocompat::settings::Settings;
use rutter_core::{Certificates, Datacenters, Finding};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use supervisor::Task;
use tokio::sync::watch;
use tokio_util::task::AbortOnDropHandle;

/// How long one attempt may take.
const LIMIT: Duration = Duration::from_secs(8);

/// The time until one that has failed is repeated.
const RETRY: Duration = Duration::from_secs(2);

/// Something that is read.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum Need {
    /// The names of all datacenters.
    Datacenters,
    /// Rows of the datacenter of this name, in lower case.
    Rows(String),
    /// The roots of the certificate authority.
    Roots,
    /// The certificate of this service.
    Leaf(String),
    /// The addresses of this host.
    Host(String),
}

/// What is read, each with its rows if it has any.
pub type Needs = BTreeMap<Need, BTreeSet<Interest>>;

/// What is known of each.
pub type Found = BTreeMap<Need, Known>;

/// The last result for a [`Need`].
#[derive(Clone, Default)]
pub struct Known {
    /// The rows.
    pub view: Option<Arc<View>>,
    /// Anything else, in the form of the HTTP API.
    pub json: Option<serde_json::Value>,
    /// Why the value is missing or old.
    pub error: Option<Finding>,
}

/// Where one sink reads, and with which permissions.
#[derive(Clone, Default)]
pub struct Outside {
    datacenters: Option<Datacenters>,
    certificates: Option<Arc<dyn Certificates>>,
    permissions: Permissions,
    /// The sink, as the holder of its token.
    label: String,
    /// Whether the sink has had all that it needs once, so that a new host name must not hold it up.
    has_begun: bool,
}

/// The needs of one sink, which are followed until this is dropped.
pub struct Follows {
    outside: Outside,
    tasks: BTreeMap<Need, (BTreeSet<Interest>, AbortOnDropHandle<()>)>,
    found: watch::Sender<Arc<Found>>,
    seen: watch::Receiver<Arc<Found>>,
}

/// Where a task puts its results.
struct Slot {
    need: Need,
    found: watch::Sender<Arc<Found>>,
}

impl Need {
    /// The diagnostic which says that this need is not met, or only by an old value.
    pub fn diagnostic(&self, detail: String) -> Finding {
        let cause = match self {
            Need::Datacenters | Need::Rows(_) => "datacenter cannot be read",
            Need::Roots | Need::Leaf(_) => "certificate cannot be obtained",
            Need::Host(_) => hosts::CAUSE,
        };

        Finding::failure(cause, detail)
    }
}

impl Outside {
    /// For the sink with these settings.
    pub fn new(tools: &Tools, settings: &Settings) -> Outside {
        let Tools { datacenters, certificates, label, .. } = tools.clone();
        Outside {
            datacenters,
            certificates,
            permissions: tools.tokens.of_sink(settings),
            label,
            has_begun: false,
        }
    }

    /// Whether this is the name of the agent's datacenter.
    pub fn is_own(&self, datacenter: &str) -> bool {
        self.datacenters.as_ref().is_some_and(|it| it.own().eq_ignore_ascii_case(datacenter))
    }

    /// Each step publishes a value, and returns when there may be a newer one.
    async fn follow(self, slot: Slot, rows: BTreeSet<Interest>) {
        loop {
            let step = match &slot.need {
                Need::Datacenters => self.names(&slot).await,
                Need::Rows(name) => self.rows(&slot, name, &rows).await,
                Need::Roots => self.roots(&slot).await,
                Need::Leaf(service) => self.leaf(&slot, service).await,
                Need::Host(name) => hosts::follow(&slot, name, self.has_begun).await,
            };
            if let Err(detail) = step {
                slot.fail(detail);
                tokio::time::sleep(RETRY).await;
            }
        }
    }
}

/// Fetches all these rows at once, so that few requests are needed.
pub async fn hold_all(
    reader: &Arc<dyn rutter_core::CatalogReader>,
    rows: impl Iterator<Item = Interest>,
) -> Result<Arc<View>, rutter_core::ReadError> {
    let mut all = tokio::task::JoinSet::new();
    for interest in rows {
        let reader = Arc::clone(reader);
        all.spawn(async move { reader.hold(interest, LIMIT).await.map(drop) });
    }
    all.join_all().await.into_iter().collect::<Result<(), _>>()?;
    Ok(reader.view())
}

/// The result of an attempt, unless it takes too long.
async fn limited<T, E: ToString>(attempt: impl Future<Output = Result<T, E>>) -> Result<T, String> {
    let done = tokio::time::timeout(LIMIT, attempt)
        .await
        .map_err(|_| format!("no response within {LIMIT:?}"))?;
    done.map_err(|error| error.to_string())
}

impl Slot {
    fn set(&self, json: serde_json::Value) {
        self.change(|known| {
            known.json = Some(json);
            known.error = None;
        });
    }

    /// Records why there is no new value. The last value stays.
    fn fail(&self, detail: String) {
        self.change(|known| known.error = Some(self.need.diagnostic(detail)));
    }

    fn change(&self, change: impl FnOnce(&mut Known)) {
        self.found.send_if_modified(|found| {
            let known = Arc::make_mut(found).entry(self.need.clone()).or_default();
            let old = known.clone();
            change(known);

            let rows = |known: &Known| known.view.as_ref().map(Arc::as_ptr);
            rows(&old) != rows(known) || old.json != known.json || old.error != known.error
        });
    }
}

impl Follows {
    /// Follows nothing yet.
    pub fn new(outside: Outside) -> Follows {
        let (found, seen) = watch::channel(Arc::default());
        Follows { outside, tasks: BTreeMap::new(), found, seen }
    }

    fn add(&mut self, needs: &Needs) {
        for (need, rows) in needs {
            if self.tasks.get(need).is_none_or(|(old, _)| old != rows) {
                let slot = Slot { need: need.clone(), found: self.found.clone() };
                let follow = self.outside.clone().follow(slot, rows.clone());
                let task =
                    AbortOnDropHandle::new(Task::reported("sink-input").may_finish().spawn(follow));

                self.tasks.insert(need.clone(), (rows.clone(), task));
            }
        }
    }

    /// Follows these too, and waits until each has a value or an error.
    pub async fn fetch(&mut self, needs: &Needs) -> Arc<Found> {
        self.add(needs);
        let holds = |known: &Known, rows: &Interest| {
            known.error.is_some()
                || known.view.as_ref().is_some_and(|it| it.require(rows.clone()).is_ok())
        };
        let has_all = |found: &Arc<Found>| {
            needs.iter().all(|(need, rows)| {
                found.get(need).is_some_and(|known| rows.iter().all(|it| holds(known, it)))
            })
        };
        drop(self.seen.wait_for(has_all).await);
        self.found()
    }

    /// What is known now.
    pub fn found(&mut self) -> Arc<Found> {
        Arc::clone(&self.seen.borrow_and_update())
    }

    /// Follows these, and forgets all others.
    pub fn only(&mut self, needs: &Needs) {
        self.add(needs);
        self.outside.has_begun = true;
        self.tasks.retain(|need, _| needs.contains_key(need));
        self.found.send_if_modified(|found| {
            Arc::make_mut(found).retain(|need, _| needs.contains_key(need));
            false
        });
    }

    /// Has everything read again when it is next needed, because the permissions have changed.
    pub fn restart(&mut self) {
        self.tasks.clear();
    }

    /// Why values are missing or old.
    pub fn diagnostics(&self) -> Vec<Finding> {
        self.found.borrow().values().filter_map(|known| known.error.clone()).collect()
    }

    /// Resolves when something has changed since it was returned. Can be dropped at any time.
    pub async fn changed(&mut self) {
        self.seen.changed().await.expect("the sender is beside it");
    }
}
