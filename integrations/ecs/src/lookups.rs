//! What tasks refer to, and is read only when a task needs it: definitions, hosts, and so on.
//!
//! A result is kept while a task needs it. If it cannot be read again, the old one stays valid.

use super::documents::{Addresses, Definition, Host, Target};
use model::Text;
use rutter_core::{Finding, NamedService};
use std::collections::{BTreeSet, HashMap, HashSet};
use std::mem::discriminant;
use std::net::IpAddr;
use std::time::Duration;

/// How long the addresses of machines and the objects of Cloud Map are used before they are read again.
const FRESH: Duration = Duration::from_secs(600);

/// How often a lookup that failed is repeated before the next poll, a second apart.
const QUICK_ATTEMPTS: u32 = 3;

/// Something that can be read. Those that belong to a cluster have its name first.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Lookup {
    /// A task that only an event has reported, by its ARN.
    Task(Text, Text),
    /// An ECS service that was not listed, by its name.
    Service(Text, Text),
    /// A container instance, by its ARN.
    Host(Text, Text),
    /// The default namespace of Service Connect in a cluster.
    DefaultNamespace(Text),
    /// An EC2 instance, by its id, with its availability zone.
    Machine { zone: Text, id: Text },
    /// A task definition, by its ARN.
    Definition(Text),
    /// A service in AWS's Cloud Map, by its ARN.
    Registry(Text),
    /// A namespace there, by its ARN.
    Namespace(Text),
    /// The unhealthy targets of a target group, by its ARN.
    Targets(Text),
    /// The addresses of a load balancer, by its host name.
    Alias(Text),
}

/// The result of a lookup.
#[derive(Debug, Clone, PartialEq)]
pub enum Found {
    /// There is no such object, or the result is kept in its cluster.
    Nothing,
    Host(Host),
    Machine(Addresses),
    Definition(Definition),
    Registry(NamedService),
    /// The name or ARN of a namespace.
    Namespace(Text),
    Targets(BTreeSet<Target>),
    Alias(BTreeSet<IpAddr>),
}

/// Why there is no result.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Unknown {
    /// It was not requested yet.
    Pending,
    /// Each attempt has failed.
    Failed,
}

/// The results of all lookups. Times are those of a monotonic clock.
#[derive(Debug, Default)]
pub struct Lookups(HashMap<Lookup, Entry>);

#[derive(Debug, Default)]
struct Entry {
    /// When the last attempt began.
    at: Duration,
    found: Option<Found>,
    failure: Option<Finding>,
    /// The attempts that failed in a row.
    failures: u32,
}

impl Lookup {
    /// The name of the cluster that it belongs to.
    pub fn cluster(&self) -> Option<&Text> {
        use Lookup::{DefaultNamespace, Host, Service, Task};
        match self {
            Task(name, _) | Service(name, _) | Host(name, _) | DefaultNamespace(name) => Some(name),
            _ => None,
        }
    }

    /// Whether one call can perform both lookups.
    pub fn shares_call_with(&self, other: &Lookup) -> bool {
        match (self, other) {
            // EC2 fails the whole call if one of the instances is in a disrupted zone.
            (Lookup::Machine { zone, .. }, Lookup::Machine { zone: other_zone, .. }) => {
                zone == other_zone
            }
            _ => discriminant(self) == discriminant(other) && self.cluster() == other.cluster(),
        }
    }

    /// The name, id or ARN of what is read.
    pub fn key(&self) -> &Text {
        match self {
            Lookup::Task(_, key)
            | Lookup::Service(_, key)
            | Lookup::Host(_, key)
            | Lookup::DefaultNamespace(key)
            | Lookup::Machine { id: key, .. }
            | Lookup::Definition(key)
            | Lookup::Registry(key)
            | Lookup::Namespace(key)
            | Lookup::Targets(key)
            | Lookup::Alias(key) => key,
        }
    }
}

impl Lookups {
    /// The last result.
    pub fn get(&self, lookup: &Lookup) -> Result<&Found, Unknown> {
        self.0.get(lookup).ok_or(Unknown::Pending)?.found.as_ref().ok_or(Unknown::Failed)
    }

    /// Whether something must be read now, if the last poll began at `poll`.
    pub fn is_due(&self, lookup: &Lookup, poll: Duration, now: Duration) -> bool {
        let Some(Entry { at, found, failures, .. }) = self.0.get(lookup) else { return true };
        match lookup {
            _ if *failures > 0 => {
                *at < poll || *failures <= QUICK_ATTEMPTS && *at + Duration::from_secs(1) <= now
            }
            // EC2's reads may lag behind those of ECS.
            Lookup::Machine { .. } if *found == Some(Found::Nothing) => *at < poll,
            // No event of a task says that its host is being drained.
            Lookup::Host(..) | Lookup::Targets(_) | Lookup::Alias(_) => *at < poll,
            Lookup::Definition(_) | Lookup::Task(..) | Lookup::Service(..) => false,
            _ => *at + FRESH < poll,
        }
    }

    /// Records an attempt that began at this time. Returns whether an earlier attempt had another result.
    pub fn record(&mut self, lookup: Lookup, result: Result<Found, Finding>, at: Duration) -> bool {
        let is_other = self.0.get(&lookup).is_some_and(|known| {
            result.as_ref().is_ok_and(|found| known.found.as_ref() != Some(found))
        });
        let entry = self.0.entry(lookup).or_default();
        entry.at = at;
        match result {
            Ok(found) => {
                entry.found = Some(found);
                entry.failure = None;
                entry.failures = 0;
            }
            Err(failure) => {
                entry.failure = Some(failure);
                entry.failures = entry.failures.saturating_add(1);
            }
        }
        is_other
    }

    /// Forgets all others.
    pub fn keep(&mut self, is_needed: impl Fn(&Lookup) -> bool) {
        self.0.retain(|lookup, _| is_needed(lookup));
    }

    /// Why the last attempts failed.
    pub fn failures(&self) -> impl Iterator<Item = &Finding> {
        self.0.values().filter_map(|entry| entry.failure.as_ref())
    }
}

/// Reads results for the listing, and records what it needs.
#[derive(Debug)]
pub struct Finder<'l> {
    lookups: &'l Lookups,
    /// All that were requested.
    pub needed: HashSet<Lookup>,
    /// Those of them that the task waits for.
    pub missing: Vec<Lookup>,
}

impl<'l> Finder<'l> {
    /// Nothing was requested yet.
    pub fn new(lookups: &'l Lookups) -> Finder<'l> {
        Finder { lookups, needed: HashSet::new(), missing: Vec::new() }
    }

    /// A result without which a task cannot be listed.
    pub fn required(&mut self, lookup: Lookup) -> Result<&'l Found, Unknown> {
        let found = self.lookups.get(&lookup);
        if found == Err(Unknown::Pending) {
            self.missing.push(lookup.clone());
        }
        self.needed.insert(lookup);
        found
    }

    /// An optional result that says nothing about a task if it is from before this time.
    pub fn newer(&mut self, lookup: Lookup, since: Duration) -> Result<&'l Found, Unknown> {
        if self.lookups.0.get(&lookup).is_some_and(|it| it.at < since && it.failures == 0) {
            self.missing.push(lookup.clone());
            return self.required(lookup).and(Err(Unknown::Pending));
        }
        self.optional(lookup)
    }

    /// A result that a task only waits for until the first attempt has failed.
    pub fn optional(&mut self, lookup: Lookup) -> Result<&'l Found, Unknown> {
        match self.required(lookup) {
            Err(Unknown::Failed) => Ok(&Found::Nothing),
            other => other,
        }
    }
}
