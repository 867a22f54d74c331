//! What tasks refer to, and is read only when a task needs it: definitions, hosts, and so on.
//!
//! A result is kept while a task needs it. If it cannot be read again, the old one stays valid.

use super::documents::{Addresses, Definition, Host, Target};
use model::Text;
use seams::{Complaint, NamedService};
use std::collections::{BTreeSet, HashMap, HashSet};
use std::net::IpAddr;
use std::time::Duration;

/// How long hosts and the objects of Cloud Map are used before they are read again.
const FRESH: Duration = Duration::from_secs(600);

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
    /// An EC2 instance, by its id.
    Machine(Text),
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
    failure: Option<Complaint>,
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

    /// The name, id or ARN of what is read.
    pub fn key(&self) -> &Text {
        match self {
            Lookup::Task(_, key)
            | Lookup::Service(_, key)
            | Lookup::Host(_, key)
            | Lookup::DefaultNamespace(key)
            | Lookup::Machine(key)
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

    /// Whether something must be read, if the last poll began at this time. A failed lookup is repeated once a poll.
    pub fn is_due(&self, lookup: &Lookup, poll: Duration) -> bool {
        let Some(Entry { at, found, failure }) = self.0.get(lookup) else { return true };
        match lookup {
            _ if failure.is_some() => *at < poll,
            // EC2's reads may lag behind those of ECS.
            Lookup::Machine(_) if *found == Some(Found::Nothing) => *at < poll,
            Lookup::Targets(_) | Lookup::Alias(_) => *at < poll,
            Lookup::Definition(_) | Lookup::Task(..) | Lookup::Service(..) => false,
            _ => *at + FRESH < poll,
        }
    }

    /// Records an attempt that began at this time.
    pub fn record(&mut self, lookup: Lookup, result: Result<Found, Complaint>, at: Duration) {
        let entry = self.0.entry(lookup).or_default();
        entry.at = at;
        match result {
            Ok(found) => (entry.found, entry.failure) = (Some(found), None),
            Err(failure) => entry.failure = Some(failure),
        }
    }

    /// Forgets all others.
    pub fn keep(&mut self, needed: &HashSet<Lookup>) {
        self.0.retain(|lookup, _| needed.contains(lookup));
    }

    /// Why the last attempts failed.
    pub fn failures(&self) -> impl Iterator<Item = &Complaint> {
        self.0.values().filter_map(|entry| entry.failure.as_ref())
    }
}

/// Reads results for the listing, and records what it needs.
#[derive(Debug)]
pub struct Finder<'l> {
    lookups: &'l Lookups,
    /// All that were requested.
    pub needed: HashSet<Lookup>,
}

impl<'l> Finder<'l> {
    /// Nothing was requested yet.
    pub fn new(lookups: &'l Lookups) -> Finder<'l> {
        Finder { lookups, needed: HashSet::new() }
    }

    /// A result without which a task cannot be listed.
    pub fn required(&mut self, lookup: Lookup) -> Result<&'l Found, Unknown> {
        let found = self.lookups.get(&lookup);
        self.needed.insert(lookup);
        found
    }

    /// A result that a task only waits for until the first attempt has failed.
    pub fn optional(&mut self, lookup: Lookup) -> Result<&'l Found, Unknown> {
        match self.required(lookup) {
            Err(Unknown::Failed) => Ok(&Found::Nothing),
            other => other,
        }
    }
}
