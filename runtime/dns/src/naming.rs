//! Naming schemes: which rows an instance has, and which rows a name refers to.
//!
//! Each zone has a [`Scheme`]. [`Scheme::rows`] returns the keys and records of a catalog row when it changes.
//! [`Scheme::look_up`] returns the key that a queried name refers to. Everything else is common to all schemes:
//! random selection, size limits, encoding and updating rows, the SOA and NS records of the apex, extended
//! errors.
//!
//! | scheme | names |
//! |---|---|
//! | `consul` | `web.service.consul` and all other names of Consul |
//! | `reverse` | `1.0.0.10.in-addr.arpa`; not a `Scheme`, because it has the addresses of all zones |
//!
//! To add a scheme, implement [`Scheme`] in a file of its own and add it to
//! [`Config::schemes`](crate::Config::schemes). `tests/it/schemes.rs` has two short examples.

pub(crate) mod consul;
pub(crate) mod reverse;
mod rows;
mod rules;

pub use rows::{Entry, Listed, RowInput, Rows, Served, Srv, Subject};
pub use rules::ResponseRules;

use crate::answer::Cut;
use crate::zone::Apex;
use catalog::{IfCached, Interest, Offer, Touched, View, Watch};
use dnswire::Name;
use model::{Folded, Tenant};
use std::any::Any;
use std::fmt;
use std::net::IpAddr;

/// The meaning of the names in some zones, and the rows that answer queries for them.
pub trait Scheme: Any + fmt::Debug + Send + Sync {
    /// The scheme's zones, given a catalog view; before the first one, the view is empty.
    fn zones(&self, view: &View) -> Vec<Apex>;

    /// The rows of the catalog that decide which zones it has; `None`, the default, if the configuration does.
    fn zones_depend_on(&self) -> Option<Interest> {
        None
    }

    /// The rows of the catalog that its records are made from. A client agent fetches them for the first query.
    fn rows_depend_on(&self) -> Interest {
        Interest::Registry(Tenant::DEFAULT)
    }

    /// What a name refers to. Its first `before` labels, at least one, are below the apex. In a zone with
    /// a scope ([`Apex::scoped`]), the last of them is the scope.
    ///
    /// Called for each packet, so it must not allocate, lock or wait. No label contains a dot. If the scheme
    /// has no row for `ns` below the apex, that name has the servers' addresses.
    fn look_up<'n>(&self, name: &'n Name, before: usize, qtype: u16) -> Lookup<'n>;

    /// Adds the rows of an instance, of a node, or of neither.
    ///
    /// The keys must depend on the subject only: after a change they are computed again for the old subject, to
    /// remove its rows. The entries may also depend on the view; see [`Scheme::renewal`].
    fn rows(&self, of: Subject<'_>, rows: &mut Rows<'_>);

    /// Whether it makes the same rows as the scheme of the previous settings, so that a reload can keep them. By default
    /// they are encoded again.
    fn has_same_rows_as(&self, previous: &dyn Scheme) -> bool {
        let _ = previous;
        false
    }

    /// The TTLs of the records under a key.
    fn ttl(&self, view: &View, key: &Folded) -> Ttl;

    /// How many of the rows under a key a response has; all that fit by default.
    fn selection(&self, view: &View, key: &Folded) -> Selection {
        let _ = (view, key);
        Selection::All
    }

    /// The records of an instance, of a node, or of neither, as a listing of the zone has them, also those that
    /// cannot be queried. `None`, the default, if the scheme's zones cannot be listed.
    fn list(&self, of: Subject<'_>, input: &RowInput<'_>) -> Option<Vec<Listed>> {
        let _ = (of, input);
        None
    }

    /// How responses in the scheme's zones differ from those in Consul's; not at all by default.
    fn response_rules(&self) -> ResponseRules {
        ResponseRules::CONSUL
    }

    /// What has to be rebuilt after a change of tables other than nodes, instances and checks; nothing by
    /// default.
    fn renewal(&self, touched: &Touched) -> Renewal {
        let _ = touched;
        Renewal::Nothing
    }

    /// The instances that may be under a key, perhaps only those on one node, if the catalog has an index for
    /// them. Without one, which is the default, all instances are searched when a name is explained, and on
    /// agents that do not hold the whole catalog.
    fn offers<'v>(
        &self,
        view: &'v View,
        key: &Folded,
        on: Option<&str>,
    ) -> Option<IfCached<Vec<Offer<'v>>>> {
        let _ = (view, key, on);
        None
    }

    /// What is touched when the rows under a key change; by default, by any change of an instance or a check.
    fn watches(&self, view: &View, key: &Folded) -> Vec<Watch> {
        let _ = (view, key);
        Interest::Registry(Tenant::DEFAULT).watches()
    }

    /// Whether a client that has a record reaches the instance itself; true by default.
    fn has_addresses_of_instances(&self) -> bool {
        true
    }

    /// Whether the key `a.b` makes `b` an existing name (RFC 8020). True by default, for keys that are names.
    fn keys_are_names(&self) -> bool {
        true
    }
}

impl dyn Scheme {
    /// The scheme as its own type, if that is `S`.
    pub fn downcast<S: Scheme>(&self) -> Option<&S> {
        (self as &dyn Any).downcast_ref()
    }
}

/// What a name refers to. Names are lower-cased; several labels are separated by dots.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Lookup<'n> {
    /// The rows under a key, with a tag or all.
    Rows {
        /// The key.
        key: &'n [u8],
        /// The tag; empty for all rows. `PORT.port` selects the instances with this port, if there are any.
        tag: &'n [u8],
        /// The datacenter, if the name has one.
        datacenter: Option<&'n [u8]>,
    },
    /// The same for a form of names that has SRV records only, queried for another type: the name exists if the
    /// rows do, but has no such records.
    ForSrvOnly {
        /// The key.
        key: &'n [u8],
        /// The tag; empty for all rows.
        tag: &'n [u8],
        /// The datacenter, if the name has one.
        datacenter: Option<&'n [u8]>,
    },
    /// A node.
    Node {
        /// Its name.
        node: &'n [u8],
        /// The datacenter, if the name has one.
        datacenter: Option<&'n [u8]>,
    },
    /// A prepared query.
    Query {
        /// Its name or id.
        query: &'n [u8],
        /// The datacenter, if the name has one.
        datacenter: Option<&'n [u8]>,
    },
    /// The address whose hex digits are the first label, as in `7f000001.addr.consul`.
    Address(IpAddr),
    /// An existing name without records.
    NoRecords,
    /// A name without records that has names with records below it: `service`, `addr.dc1`.
    EmptyNonTerminal {
        /// The datacenter, if the name has one.
        datacenter: Option<&'n [u8]>,
    },
    /// The name server in the zone's SOA record.
    NameServer,
    /// A name that is a datacenter's, if there is such a datacenter.
    Datacenter(&'n [u8]),
    /// A name that cannot be looked up, which is answered with SERVFAIL.
    Invalid,
    /// No such name.
    NoSuchName,
}

impl<'n> Lookup<'n> {
    /// All rows under a key.
    pub fn rows(key: &'n [u8]) -> Lookup<'n> {
        Lookup::Rows { key, tag: &[], datacenter: None }
    }
}

/// What a scheme has to rebuild.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Renewal {
    /// Nothing.
    Nothing,
    /// Its zones.
    Zones,
    /// Its zones and all its rows, which the next query encodes again.
    Rows,
}

/// How many of the records under a key a response has. They are selected at random.
///
/// With a routing policy, which is any value but `All`, each record type has its own health: if no healthy
/// instance has a record of the queried type, unhealthy ones are returned ([`Served::HealthyFirst`]).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Selection {
    /// All that fit.
    All,
    /// At most this many.
    Multivalue(u32),
    /// One.
    Weighted,
}

impl Selection {
    /// The limit that a response with `count` records has reached, if any.
    pub(crate) fn reached(self, count: usize) -> Option<Cut> {
        match self {
            Selection::Multivalue(most) if count >= most as usize => Some(Cut::Multivalue),
            Selection::Weighted if count >= 1 => Some(Cut::Weighted),
            _ => None,
        }
    }
}

/// The TTLs of a service's records, in seconds.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Ttl {
    /// Of A records.
    pub v4: u32,
    /// Of AAAA records.
    pub v6: u32,
    /// Of SRV records and their glue.
    pub srv: u32,
    /// Of CNAME records.
    pub alias: u32,
}

impl Ttl {
    /// The TTL of an address record.
    pub(crate) fn of(self, address: IpAddr) -> u32 {
        if address.is_ipv4() { self.v4 } else { self.v6 }
    }
}

impl From<u32> for Ttl {
    /// The same TTL for all types.
    fn from(seconds: u32) -> Ttl {
        Ttl { v4: seconds, v6: seconds, srv: seconds, alias: seconds }
    }
}
