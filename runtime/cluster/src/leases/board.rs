//! What the leader remembers about leases, and what it decides from that. It reads no clock and does no IO.
//!
//! Nothing here is in the log. A new leader begins with an empty board and gives every holder its full time again, so
//! leases survive a change of the leader, and no lease expires while there is none.
//!
//! While the holder's job fails, the leader lets a node on standby try the job out. A successful *trial* becomes an
//! *offer*, and the holder is then told to hand the lease over to that node. The parent module explains *term* and
//! *tenure*.

use super::{EXPIRY, reports};
use crate::protocol::leases::{Operation, Renewal, Reply, Standby};
use algorithms::sync::lock;
use catalog::ageing::Age;
use catalog::{Lease, TakeLease, Tenure, View};
use model::{Index, NodeName, Owner, Tenant, Timestamp};
use rutter_core::JobStatus;
use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard};
use std::time::Duration;
use tokio::time::Instant;

/// How long a job must fail before it is handed over. Most failures are over with the next attempt.
const FAILING_LIMIT: Duration = Duration::from_secs(3);

/// How long a successful trial counts, and how long a node counts as being on standby after it has said so.
const OFFER_VALIDITY: Duration = Duration::from_secs(5);

/// The shortest time between two trials for one lease. The system that fails must not be read by all nodes at once.
const TRIAL_SPACING: Duration = Duration::from_secs(2);

/// After this time without a renewal, the holder's last report no longer counts as the truth.
const SILENCE: Duration = Duration::from_secs(3);

/// The time on both clocks of the leader.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Moment {
    /// The monotonic clock, with which all durations are measured.
    pub instant: Instant,
    /// The wall clock, which is used only for the stored and displayed time of the last success.
    pub time_of_day: Timestamp,
}

/// The state of each lease that has a tenure.
#[derive(Debug, Default)]
pub(crate) struct Board(Mutex<BTreeMap<Owner, Entry>>);

/// What the leader remembers about one lease.
#[derive(Debug)]
pub(super) struct Entry {
    pub term: Term,
    /// When any holder succeeded last.
    pub last_success: Option<Timestamp>,
    /// The age of the source's rows; `None` until this leader has had a confirmation, or waited long enough for one.
    pub age: Option<Age>,
    /// How the job has failed on any holder, unless it has succeeded since. A crash of the holder repairs nothing.
    pub failure: Option<JobStatus>,
    /// When a holder last confirmed the source's rows, or this server began to lead.
    confirmed: Instant,
    /// When a node last said that it is on standby.
    standby_seen: Option<Instant>,
    /// The earliest time at which another trial may begin.
    next_trial: Instant,
}

/// What the leader remembers about the present holder.
#[derive(Debug)]
pub(super) struct Term {
    index: Index,
    /// When the last renewal arrived, or the leader first saw the term.
    renewed: Instant,
    pub status: JobStatus,
    /// Whether its vacancy is being written. It cannot be renewed then.
    has_expired: bool,
    failing_since: Option<Instant>,
    offer: Option<Offer>,
}

/// A node whose trial has succeeded while the holder failed.
#[derive(Debug)]
struct Offer {
    node: String,
    made: Instant,
}

/// How much of a source is being read.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Reading {
    Nothing,
    /// Some part fails, such as one cluster of ECS. The leader does not know which instances belong to it.
    Part,
    Whole,
}

/// A lease whose holder has stopped renewing it.
#[derive(Debug)]
pub(crate) struct Expired {
    pub owner: Owner,
    /// The write that marks the lease as vacant.
    pub vacancy: TakeLease,
}

impl Board {
    /// Executes a request. For a renewal, the caller must have confirmed that this server leads.
    pub fn execute(&self, view: &View, operation: Operation, now: Moment) -> Reply {
        let mut entries = self.entries(view, now.instant);

        match operation {
            Operation::Renew(renewal) => {
                let owner = Owner::new(&renewal.owner);
                let lease = view.lease(Tenant::DEFAULT, &owner);

                match (entries.get_mut(&owner), lease) {
                    (Some(entry), Some(lease)) => entry.renew(lease, renewal, now),
                    _ => Reply::default(),
                }
            }
            Operation::StandBy(standby) => match entries.get_mut(&Owner::new(&standby.owner)) {
                Some(entry) => entry.note_standby(standby, now.instant),
                None => Reply::default(),
            },
            Operation::List(()) => {
                let reports = reports::all(view, &entries, now).into_iter().map(Into::into);
                Reply { reports: reports.collect(), ..Reply::default() }
            }
        }
    }

    /// Returns the leases that have expired. They are returned again until the catalog has their vacancy.
    pub fn expire(&self, view: &View, now: Instant) -> Vec<Expired> {
        let mut expired = Vec::new();

        for (owner, entry) in self.entries(view, now).iter_mut() {
            let Some(lease) = view.lease(Tenant::DEFAULT, owner) else { continue };
            let Some(tenure) = lease.tenure.as_deref() else { continue };
            if lease.is_vacant()
                || lease.term != entry.term.index
                || now < entry.term.renewed + EXPIRY
            {
                continue;
            }

            entry.term.has_expired = true;
            let vacancy = TakeLease {
                holder: lease.holder.clone(),
                expected: Some(lease.term),
                tenure: Some(Tenure {
                    is_vacant: true,
                    last_success: entry.last_success,
                    ..*tenure
                }),
            };
            expired.push(Expired { owner: owner.clone(), vacancy });
        }

        expired
    }

    /// Returns the age of each source's rows, as far as this leader knows it.
    pub fn age(&self, view: &View, now: Instant) -> Ages {
        let mut ages = Ages::new();

        for (owner, entry) in self.entries(view, now).iter_mut() {
            let tenure =
                view.lease(Tenant::DEFAULT, owner).and_then(|lease| lease.tenure.as_deref());
            match tenure.and_then(|tenure| tenure.stale_after.positive()) {
                None => entry.age = Some(Age::Fresh),
                Some(limit) if now >= entry.confirmed + limit => entry.age = Some(Age::Stale),
                Some(_) => {}
            }

            if let Some(age) = entry.age {
                ages.insert(owner.clone(), age);
            }
        }

        ages
    }

    /// How much of a source its holder is reading and has written to the catalog.
    ///
    /// A source whose lease has no tenure counts as read, because its holder reports nothing that anyone could wait for.
    pub fn reading(&self, view: &View, source: &Owner, now: Instant) -> Reading {
        let entries = self.entries(view, now);
        let Some(Entry { term, .. }) = entries.get(source) else { return Reading::Whole };

        let is_vacant = view.lease(Tenant::DEFAULT, source).is_some_and(Lease::is_vacant);
        if is_vacant || term.is_silent(now) || !term.status.confirms_rows {
            Reading::Nothing
        } else if term.status.is_failing {
            Reading::Part
        } else {
            Reading::Whole
        }
    }

    /// Forgets everything, when this server begins or ceases to lead.
    pub fn clear(&self) {
        lock(&self.0).clear();
    }

    /// Locks the entries, and first brings them up to date with the leases in `view`.
    fn entries(&self, view: &View, now: Instant) -> MutexGuard<'_, BTreeMap<Owner, Entry>> {
        let mut entries = lock(&self.0);

        for (owner, lease) in view.leases(Tenant::DEFAULT) {
            let Some(tenure) = &lease.tenure else {
                entries.remove(owner);
                continue;
            };

            let entry = entries.entry(owner.clone()).or_insert_with(|| Entry::new(lease.term, now));
            entry.last_success = entry.last_success.max(tenure.last_success);

            // Requests are handled concurrently, so this view may be older than the last one.
            if entry.term.index < lease.term {
                entry.term = Term::new(lease.term, now);
            }
        }

        entries
    }
}

/// Whether the rows of each source are fresh or stale. A source is missing while the leader cannot tell yet.
pub(crate) type Ages = BTreeMap<Owner, Age>;

impl Term {
    fn new(index: Index, now: Instant) -> Term {
        Term {
            index,
            renewed: now,
            status: JobStatus::default(),
            has_expired: false,
            failing_since: None,
            offer: None,
        }
    }

    fn has_succeeded(&self) -> bool {
        self.failing_since.is_none() && self.status.since_success.is_some()
    }

    /// Whether the holder's last report is too old to count as the truth.
    pub fn is_silent(&self, now: Instant) -> bool {
        now > self.renewed + SILENCE
    }
}

impl Entry {
    fn new(term: Index, now: Instant) -> Entry {
        Entry {
            term: Term::new(term, now),
            last_success: None,
            age: None,
            failure: None,
            confirmed: now,
            standby_seen: None,
            next_trial: now,
        }
    }

    /// Records a renewal and the job's status. If the sender no longer holds the lease, the default reply tells it so.
    fn renew(&mut self, lease: &Lease, renewal: Renewal, now: Moment) -> Reply {
        let term = &mut self.term;
        let is_holder =
            term.index == Index(renewal.term) && lease.names(&NodeName::new(renewal.node));
        if !is_holder || lease.is_vacant() || term.has_expired {
            return Reply::default();
        }

        term.renewed = term.renewed.max(now.instant);
        term.status = renewal.status.into();

        if let Some(age) = term.status.since_success {
            let age = u64::try_from(age.as_millis()).unwrap_or(u64::MAX);
            self.last_success = Some(Timestamp(now.time_of_day.0.saturating_sub(age)));
        }
        if term.status.confirms_rows {
            self.confirmed = now.instant;
            self.age = Some(Age::Fresh);
        }

        if term.status.is_failing {
            term.failing_since.get_or_insert(now.instant);
            self.failure = Some(term.status.clone());
        } else {
            term.failing_since = None;
            term.offer = None;
        }
        if term.has_succeeded() {
            self.failure = None;
        }

        let is_recent = |time: Instant| now.instant < time + OFFER_VALIDITY;
        let keeps_failing =
            term.failing_since.is_some_and(|since| now.instant >= since + FAILING_LIMIT);
        let offer = term.offer.as_ref().filter(|offer| keeps_failing && is_recent(offer.made));
        let successor = offer.map(|offer| offer.node.clone());

        Reply {
            is_renewed: true,
            successor,
            has_standby: self.has_standby(now.instant),
            last_success_ms: self.last_success.map(|time| time.0),
            ..Reply::default()
        }
    }

    /// Records that a node is on standby and whether its trial has succeeded, and decides whether it may start a trial.
    fn note_standby(&mut self, standby: Standby, now: Instant) -> Reply {
        self.standby_seen = Some(now);

        let term = &mut self.term;
        let is_failing = term.failing_since.is_some();
        if is_failing && standby.is_ready {
            term.offer = Some(Offer { node: standby.node, made: now });
        }

        let has_offer = term.offer.as_ref().is_some_and(|offer| now < offer.made + OFFER_VALIDITY);
        let may_try = is_failing && !has_offer && standby.offers_trial && now >= self.next_trial;
        if may_try {
            self.next_trial = now + TRIAL_SPACING;
        }

        let has_succeeded = term.has_succeeded();
        if !has_succeeded && self.failure.is_none() {
            self.failure = standby.failure.map(Into::into);
        }
        Reply {
            may_try,
            has_succeeded,
            failure: self.failure.clone().map(Into::into),
            ..Reply::default()
        }
    }

    /// Whether a node would take the lease.
    pub fn has_standby(&self, now: Instant) -> bool {
        self.standby_seen.is_some_and(|seen| now < seen + OFFER_VALIDITY)
    }
}
