//! Why a query takes the slow path.

use crate::encoded::Part;
use crate::pick::Scratch;
use dnswire::Unusual;
use model::Folded;
use std::borrow::Cow;
use std::net::IpAddr;

/// Why a query cannot be answered from this encoded view.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Detour<'n> {
    /// The rows under a key of a scheme are not encoded yet.
    Service(usize, Cow<'n, [u8]>),
    /// The node is not encoded yet.
    Node(Cow<'n, [u8]>),
    /// The names of the address are not encoded yet.
    Address(IpAddr),
    /// The prepared query with this name or id has to be executed.
    Query(Cow<'n, [u8]>),
    /// The name is in another datacenter: the index in `Options::others`.
    Datacenter(usize),
    /// The name may be in another datacenter, but this node has not learned yet which ones exist.
    DatacenterList,
    /// The name is for the recursors.
    Foreign,
    /// `Scratch::unresolved` has host names that the response contains and that recursors have to resolve.
    Hosts,
}

impl Detour<'_> {
    /// All parts that the response lacks: this one, and those of the other host names in it. Empty for another detour.
    pub fn parts(&self, scratch: &mut Scratch) -> Vec<Part> {
        let Some(own) = self.part() else { return Vec::new() };
        let others = scratch.not_held.drain(..).filter_map(|detour| detour.part());
        std::iter::once(own).chain(others).collect()
    }

    fn part(&self) -> Option<Part> {
        match self {
            Detour::Service(scheme, key) => Some(Part::of_key(*scheme, key)),
            Detour::Node(node) => Some(Part::Node(Folded::new(&String::from_utf8_lossy(node)))),
            Detour::Address(ip) => Some(Part::Address(*ip)),
            Detour::Query(_)
            | Detour::Datacenter(_)
            | Detour::DatacenterList
            | Detour::Foreign
            | Detour::Hosts => None,
        }
    }

    /// Why the packet takes the slow path.
    pub fn reason(&self) -> DetourReason {
        match self {
            Detour::Service(..) | Detour::Node(_) | Detour::Address(_) => DetourReason::NotCached,
            Detour::Query(_) => DetourReason::Query,
            Detour::Datacenter(_) | Detour::DatacenterList => DetourReason::Datacenter,
            Detour::Foreign => DetourReason::Foreign,
            Detour::Hosts => DetourReason::HostName,
        }
    }

    pub fn into_owned(self) -> Detour<'static> {
        match self {
            Detour::Service(scheme, key) => Detour::Service(scheme, key.into_owned().into()),
            Detour::Node(node) => Detour::Node(node.into_owned().into()),
            Detour::Address(ip) => Detour::Address(ip),
            Detour::Query(query) => Detour::Query(query.into_owned().into()),
            Detour::Datacenter(other) => Detour::Datacenter(other),
            Detour::DatacenterList => Detour::DatacenterList,
            Detour::Foreign => Detour::Foreign,
            Detour::Hosts => Detour::Hosts,
        }
    }
}

/// Why a packet takes the slow path.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum DetourReason {
    /// The question's name is compressed.
    Compressed,
    /// There are other records than an OPT, or trailing bytes.
    Extras,
    /// The name is not ASCII: folding its case allocates memory.
    NotAscii,
    /// The rows are not encoded yet, or a client agent does not hold them.
    NotCached,
    /// The name is in another datacenter.
    Datacenter,
    /// The name is for the recursors.
    Foreign,
    /// The address of an instance or node is a host name that recursors have to resolve.
    HostName,
    /// The name is that of a prepared query.
    Query,
}

impl DetourReason {
    /// All values, in order.
    pub const ALL: [DetourReason; 8] = [
        DetourReason::Compressed,
        DetourReason::Extras,
        DetourReason::NotAscii,
        DetourReason::NotCached,
        DetourReason::Datacenter,
        DetourReason::Foreign,
        DetourReason::HostName,
        DetourReason::Query,
    ];

    /// The value of the metric's `reason` label.
    pub fn name(self) -> &'static str {
        match self {
            DetourReason::Compressed => "compressed",
            DetourReason::Extras => "extras",
            DetourReason::NotAscii => "not_ascii",
            DetourReason::NotCached => "not_held",
            DetourReason::Datacenter => "datacenter",
            DetourReason::Foreign => "foreign",
            DetourReason::HostName => "host_name",
            DetourReason::Query => "query",
        }
    }
}

impl From<Unusual> for DetourReason {
    fn from(unusual: Unusual) -> DetourReason {
        match unusual {
            Unusual::Compressed => DetourReason::Compressed,
            Unusual::Extras => DetourReason::Extras,
        }
    }
}
