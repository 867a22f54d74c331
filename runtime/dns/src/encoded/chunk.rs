//! Up to 64 instances of a service, encoded together.
//!
//! Withheld instances have rows, too, which contain the reason in place of SRV data: so the reason for an empty
//! response (RFC 8914) is found as fast as the records of any other.

use super::NodeFacts;
use super::encoder::TENANT;
use crate::pick::RecordChoice;
use catalog::why::Cause;
use catalog::{Health, InstanceKey};
use model::{Folded, Instance};
use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::sync::Arc;

/// The most rows of a chunk: the bits of a mask.
pub(crate) const ROWS: usize = 64;

/// One instance.
#[derive(Debug, Clone)]
pub(crate) struct Row {
    pub node: Arc<NodeFacts>,
    pub v4: Option<Ipv4Addr>,
    pub v6: Option<Ipv6Addr>,
    /// The family that is returned for queries that accept any.
    pub any: Option<Family>,
    pub target: Target,
    pub kinds: RecordKinds,
    /// Whether it is in the preferred availability zone.
    pub is_near: bool,
    /// Its share of the responses with an address, if an operator has set a weight in its service.
    pub weight: u16,
    /// Whether an operator has set that weight.
    pub is_steered: bool,
    /// The same for instances with the same SRV record: same node, address and port.
    pub identity: u64,
    /// The instance's folded id, which orders the rows of a node.
    pub id: Folded,
    srv: (u16, u16),
}

/// An address family.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Family {
    V4,
    V6,
}

/// Which records a row has.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum RecordKinds {
    /// Addresses, and an SRV record if it has a target.
    All,
    /// Addresses or a CNAME.
    Addresses,
    /// An SRV record, with the address as glue.
    Srv,
}

/// The target of a row's SRV record.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Target {
    /// None, because there is no address: the row has no SRV record.
    Nothing,
    /// `NAME.node.DC`, without the domain.
    Node,
    /// `HEX.addr.DC`, without the domain.
    Address,
    /// Labels from another scheme, without the apex.
    Labels,
    /// A complete host name; see [`Chunk::host_name`].
    Host,
    /// No target, but a complete host name whose addresses stand for the row's; see [`Chunk::alias`].
    Alias,
}

impl Row {
    /// The address for queries that accept any family.
    pub fn any(&self) -> Option<IpAddr> {
        match self.any? {
            Family::V4 => self.v4.map(IpAddr::V4),
            Family::V6 => self.v6.map(IpAddr::V6),
        }
    }

    /// The address for a query that wants one family, or any.
    #[inline]
    pub fn address(&self, choice: RecordChoice) -> Option<IpAddr> {
        match choice {
            RecordChoice::V4 => self.v4.map(IpAddr::V4),
            RecordChoice::V6 => self.v6.map(IpAddr::V6),
            _ => self.any(),
        }
    }

    /// The key of its instance; `None` for a node and for rows from other tables.
    pub fn instance(&self) -> Option<InstanceKey> {
        let node = self.node.key.clone();
        let id = self.id.clone();
        (!id.is_empty()).then_some(InstanceKey { tenant: TENANT, node, id })
    }

    /// The address of the other family, which is returned with an SRV record beside [`Row::any`] if the target is
    /// a name of another scheme than Consul's.
    pub fn other(&self) -> Option<IpAddr> {
        match (self.target, self.any) {
            (Target::Labels, Some(Family::V4)) => self.v6.map(IpAddr::V6),
            (Target::Labels, Some(Family::V6)) => self.v4.map(IpAddr::V4),
            _ => None,
        }
    }

    /// Whether the row has the wanted records, or a CNAME that can replace them. Ignores whether it is served.
    fn makes(&self, choice: RecordChoice) -> bool {
        let is_host = self.target == Target::Host;
        match choice {
            RecordChoice::Srv => {
                self.kinds != RecordKinds::Addresses && self.target != Target::Nothing
            }
            _ if self.kinds == RecordKinds::Srv => false,
            RecordChoice::V4 => self.v4.is_some() || is_host,
            RecordChoice::V6 => self.v6.is_some() || is_host,
            RecordChoice::Ip => self.any.is_some() || is_host,
            RecordChoice::Host => is_host,
            RecordChoice::Nothing => false,
        }
    }
}

/// A row before it is put into a chunk.
#[derive(Debug, Clone)]
pub(crate) struct Draft {
    pub row: Row,
    /// SRV data: priority, weight, port and the target's labels (with the root label for a host name).
    pub srv: Vec<u8>,
    /// Hashes of the lower-cased tags.
    pub tags: Vec<u64>,
    /// Whether the row is served; if not, `srv` contains the reason.
    pub is_served: bool,
    /// The reason for which its scheme withholds it, whatever its health.
    pub missing: Option<Box<Cause>>,
    /// A row for each named port of the instance, by the port's name. These rows go into chunks of their own.
    pub ports: BTreeMap<Folded, Draft>,
}

impl Draft {
    /// Makes a draft. [`Chunk::new`] fills in `row.srv`.
    pub fn new(
        node: &Arc<NodeFacts>,
        addresses: &super::Addresses,
        target: Target,
        srv: Vec<u8>,
    ) -> Draft {
        let any = addresses.any.map(|ip| if ip.is_ipv4() { Family::V4 } else { Family::V6 });
        let row = Row {
            node: Arc::clone(node),
            v4: addresses.v4,
            v6: addresses.v6,
            any,
            target,
            kinds: RecordKinds::All,
            is_near: false,
            weight: 1,
            is_steered: false,
            identity: 0,
            id: Folded::default(),
            srv: (0, 0),
        };
        let tags = Vec::new();
        let ports = BTreeMap::new();
        Draft { row, srv, tags, is_served: true, missing: None, ports }
    }

    /// Takes the weight of its instance. An operator's weight also replaces the one that the scheme gives SRV records.
    pub fn weigh(&mut self, instance: &Instance, health: Health) {
        let weights = instance.served_weights();
        let weight = if health == Health::Warning { weights.warning } else { weights.passing };
        self.row.weight = weight.clamp(0, u16::MAX.into()) as u16;
        self.row.is_steered = instance.steered.weight.is_some();

        if let (true, Some(field)) = (self.row.is_steered, self.srv.get_mut(2..4)) {
            field.copy_from_slice(&self.row.weight.to_be_bytes());
        }
    }

    /// Omits the target from the SRV data if it is the node, whose facts have these labels for all its rows.
    fn without_node_labels(mut self) -> Draft {
        let is_node = self.is_served && self.row.target == Target::Node;
        if is_node && self.srv.get(6..) == Some(&self.row.node.target) {
            self.srv.truncate(6);
        }
        self
    }

    /// Removes and returns the fallback: the row to serve while no instance is healthy.
    pub fn take_fallback(&mut self) -> Option<Draft> {
        self.ports.remove(&Folded::default())
    }

    /// Marks the row as withheld and stores the reason in place of its SRV data.
    pub fn withhold(&mut self, reason: &[u8]) {
        self.srv = reason.to_vec();
        self.row.identity = 0;
        self.is_served = false;
        self.ports.values_mut().for_each(|port| port.withhold(reason));
    }
}

/// Some rows of a service, with a mask for each property that queries select by.
#[derive(Debug)]
pub(crate) struct Chunk {
    rows: Box<[Row]>,
    bytes: Box<[u8]>,
    /// Hash of each tag and the rows that have it, sorted by hash.
    tags: Box<[(u64, u64)]>,
    /// Rows in the preferred availability zone; also withheld ones.
    pub near: u64,
    /// Rows that are served. The masks below contain only these.
    pub served: u64,
    pub v4: u64,
    pub v6: u64,
    /// Rows with an address of any family.
    pub ip: u64,
    /// Rows whose address is a host name.
    pub host: u64,
    /// Rows that make an SRV record.
    pub srv: u64,
    /// Whether an operator has set the weight of one of its served rows.
    pub is_steered: bool,
    /// Whether all host names in the rows are the same.
    has_one_host: bool,
    /// Withheld rows by the records that they would have; `None` if no row is withheld.
    withheld: Option<Box<[u64; RecordChoice::ALL.len()]>>,
    /// The first row of each different record, for each of [`REPEATABLE`]; `None` if no records repeat.
    different: Option<Box<[u64; REPEATABLE.len()]>>,
}

/// The kinds of records that several rows may share.
const REPEATABLE: [RecordChoice; 4] =
    [RecordChoice::V4, RecordChoice::V6, RecordChoice::Ip, RecordChoice::Srv];

impl Chunk {
    /// Makes a chunk of at most [`ROWS`] drafts.
    pub fn new(drafts: Vec<Draft>) -> Chunk {
        assert!((1..=ROWS).contains(&drafts.len()));
        let mut chunk = Chunk {
            rows: Box::default(),
            bytes: Box::default(),
            tags: Box::default(),
            near: 0,
            served: 0,
            v4: 0,
            v6: 0,
            ip: 0,
            host: 0,
            srv: 0,
            is_steered: false,
            has_one_host: false,
            withheld: None,
            different: None,
        };
        let mut bytes = Vec::with_capacity(6 * drafts.len());
        let mut tags: Vec<(u64, u64)> = Vec::new();
        let mut rows = Vec::with_capacity(drafts.len());
        for (at, draft) in drafts.into_iter().enumerate() {
            let Draft { mut row, srv, tags: hashes, is_served, .. } = draft.without_node_labels();
            let bit = 1 << at;
            chunk.put(&row, bit, is_served);
            // 64 rows of at most 6 + 255 bytes: far below 65,536.
            row.srv = (bytes.len() as u16, srv.len() as u16);
            bytes.extend_from_slice(&srv);
            rows.push(row);
            tags.extend(hashes.into_iter().map(|hash| (hash, bit)));
        }
        chunk.rows = rows.into();
        chunk.bytes = bytes.into();
        chunk.settle(tags);
        chunk
    }

    /// A copy of the chunk with the row at index `at` replaced.
    ///
    /// Most changes of a service affect one row, so this does not rebuild the others.
    pub fn with_row(&self, at: usize, draft: Draft) -> Chunk {
        let Draft { mut row, srv, tags: hashes, is_served, .. } = draft.without_node_labels();
        let bit = 1 << at;
        let (start, length) = self.rows[at].srv;
        let (before, rest) = self.bytes.split_at(usize::from(start));
        let bytes = [before, &srv, &rest[usize::from(length)..]].concat();
        row.srv = (start, srv.len() as u16);
        let mut rows = self.rows.clone();
        for later in &mut rows[at + 1..] {
            later.srv.0 = later.srv.0 - length + row.srv.1;
        }
        let bytes = bytes.into();
        let withheld = self.withheld.clone();
        let mut chunk =
            Chunk { rows, bytes, withheld, tags: Box::default(), different: None, ..*self };
        chunk.clear(bit);
        chunk.put(&row, bit, is_served);
        if chunk.withheld(None) == 0 {
            chunk.withheld = None;
        }
        chunk.rows[at] = row;
        let kept = self.tags.iter().map(|(hash, mask)| (*hash, mask & !bit));
        let kept = kept.filter(|(_, mask)| *mask != 0);
        chunk.settle(kept.chain(hashes.into_iter().map(|hash| (hash, bit))).collect());
        chunk
    }

    /// Computes what depends on all rows: the tags, whose masks are merged if `tags` has several for one, and
    /// the repeated records.
    fn settle(&mut self, mut tags: Vec<(u64, u64)>) {
        tags.sort_unstable();
        tags.dedup_by(|next, kept| {
            let same = next.0 == kept.0;
            if same {
                kept.1 |= next.1;
            }
            same
        });
        self.tags = tags.into();
        self.is_steered =
            self.rows.iter().zip(0..).any(|(row, at)| row.is_steered && self.served >> at & 1 == 1);
        // `hosts` would return only the first one otherwise.
        self.has_one_host = false;
        self.has_one_host = {
            let mut hosts = self.hosts(None);
            let first = hosts.next();
            hosts.all(|host| first.is_some_and(|first| first.eq_ignore_ascii_case(host)))
        };
        let different = REPEATABLE.map(|choice| self.first_of_each(choice));
        let matching = REPEATABLE.map(|choice| self.matching(choice));
        self.different = (different != matching).then(|| Box::new(different));
    }

    /// Sets the row's bit in the masks of the records that it has.
    fn put(&mut self, row: &Row, bit: u64, is_served: bool) {
        self.near |= if row.is_near { bit } else { 0 };
        if is_served {
            self.served |= bit;
            self.note(row, bit);
        } else {
            let withheld = self.withheld.get_or_insert_default();
            let makes = RecordChoice::ALL.into_iter().filter(|choice| row.makes(*choice));
            makes.for_each(|choice| withheld[choice as usize] |= bit);
        }
    }

    /// Clears a row's bit in all masks but those of tags.
    fn clear(&mut self, bit: u64) {
        let Chunk { near, served, v4, v6, ip, host, srv, withheld, .. } = self;
        let withheld = withheld.iter_mut().flat_map(|masks| masks.iter_mut());
        let masks = [near, served, v4, v6, ip, host, srv];
        masks.into_iter().chain(withheld).for_each(|mask| *mask &= !bit);
    }

    fn note(&mut self, row: &Row, bit: u64) {
        let set = |mask: &mut u64, has: bool| *mask |= if has { bit } else { 0 };
        set(&mut self.srv, row.makes(RecordChoice::Srv));
        if row.kinds == RecordKinds::Srv {
            return;
        }
        set(&mut self.v4, row.v4.is_some());
        set(&mut self.v6, row.v6.is_some());
        set(&mut self.ip, row.any.is_some());
        set(&mut self.host, row.target == Target::Host);
    }

    /// The wanted rows without those that repeat an earlier row's record. Near and far rows are compared apart.
    fn first_of_each(&self, choice: RecordChoice) -> u64 {
        let matching = self.matching(choice);
        let same = |one: &Row, other: &Row| match choice {
            RecordChoice::V4 => one.v4 == other.v4,
            RecordChoice::V6 => one.v6 == other.v6,
            RecordChoice::Ip => one.any() == other.any(),
            _ => one.identity == other.identity,
        };
        let mut first = matching;
        for (at, row) in self.rows.iter().enumerate().filter(|(at, _)| matching >> at & 1 == 1) {
            let before = self.rows[..at].iter().enumerate();
            let mut before = before.filter(|(at, _)| first >> at & 1 == 1);
            if before.any(|(_, other)| same(row, other) && row.is_near == other.is_near) {
                first &= !(1 << at);
            }
        }
        first
    }

    /// The rows that have the wanted records, one for each different record in this chunk.
    pub fn different(&self, choice: RecordChoice) -> u64 {
        let at = REPEATABLE.iter().position(|kind| *kind == choice);
        match (&self.different, at) {
            (Some(different), Some(at)) => different[at],
            _ => self.matching(choice),
        }
    }

    /// The rows, ordered by node.
    pub fn rows(&self) -> &[Row] {
        &self.rows
    }

    /// The SRV data of a served row of this chunk: priority, weight and port, and the target.
    pub fn srv_data<'c>(&'c self, row: &'c Row) -> (&'c [u8], &'c [u8]) {
        match self.stored(row).split_at(6) {
            (numbers, []) if row.target == Target::Node => (numbers, &row.node.target),
            whole => whole,
        }
    }

    /// The bytes of a row of this chunk.
    fn stored(&self, row: &Row) -> &[u8] {
        &self.bytes[usize::from(row.srv.0)..][..usize::from(row.srv.1)]
    }

    /// The complete host name in wire form that a served row of this chunk has as its address.
    pub fn host_name(&self, row: &Row) -> Option<&[u8]> {
        (row.target == Target::Host).then(|| &self.stored(row)[6..])
    }

    /// The complete host name in wire form whose addresses are returned for a served row of this chunk.
    pub fn alias(&self, row: &Row) -> Option<&[u8]> {
        (row.target == Target::Alias).then(|| &self.stored(row)[6..])
    }

    /// The host names of the served rows, with a tag or all; a single one if they are all the same.
    pub fn hosts(&self, tag: Option<u64>) -> impl Iterator<Item = &[u8]> {
        let mut mask = self.served_with(tag) & self.host;
        std::iter::from_fn(move || {
            let row = self.rows.get(mask.trailing_zeros() as usize)?;
            mask = if self.has_one_host { 0 } else { mask & (mask - 1) };
            self.host_name(row)
        })
    }

    /// The rows that are served, with a tag or all.
    pub fn served_with(&self, tag: Option<u64>) -> u64 {
        self.served & tag.map_or(u64::MAX, |tag| self.tagged(tag))
    }

    /// The rows that are withheld, with a tag or all.
    pub fn withheld(&self, tag: Option<u64>) -> u64 {
        let all = u64::MAX >> (ROWS - self.rows.len());
        all & !self.served & tag.map_or(u64::MAX, |tag| self.tagged(tag))
    }

    /// The withheld rows that would have the wanted records, or a CNAME in their place.
    pub fn withheld_making(&self, choice: RecordChoice, tag: Option<u64>) -> u64 {
        let making = self.withheld.as_ref().map_or(0, |withheld| withheld[choice as usize]);
        making & tag.map_or(u64::MAX, |tag| self.tagged(tag))
    }

    /// Why a row of this chunk is withheld.
    pub fn reason(&self, row: &Row) -> &[u8] {
        self.stored(row)
    }

    /// The rows that are served and have the wanted records.
    pub fn matching(&self, choice: RecordChoice) -> u64 {
        match choice {
            RecordChoice::V4 => self.v4,
            RecordChoice::V6 => self.v6,
            RecordChoice::Ip => self.ip,
            RecordChoice::Srv => self.srv,
            RecordChoice::Host => self.host,
            RecordChoice::Nothing => 0,
        }
    }

    /// The rows that have a tag, by its hash; also withheld ones.
    fn tagged(&self, tag: u64) -> u64 {
        match self.tags.binary_search_by_key(&tag, |(hash, _)| *hash) {
            Ok(at) => self.tags[at].1,
            Err(_) => 0,
        }
    }

    /// The rows as drafts, to build another chunk from.
    pub fn drafts(&self) -> impl Iterator<Item = Draft> {
        self.rows.iter().enumerate().map(|(at, row)| {
            let tags = self.tags.iter().filter(|(_, mask)| mask >> at & 1 == 1);
            Draft {
                row: row.clone(),
                srv: self.stored(row).to_vec(),
                tags: tags.map(|(hash, _)| *hash).collect(),
                is_served: self.served >> at & 1 == 1,
                missing: None,
                ports: BTreeMap::new(),
            }
        })
    }
}

#[cfg(test)]
mod tests {
    use super::super::Addresses;
    use super::*;
    use catalog::NodeKey;
    use model::{Node, Tenant};

    fn node(name: &str) -> Arc<NodeFacts> {
        let node = Node { name: name.into(), address: "10.0.0.1".into(), ..Node::default() };
        Arc::new(NodeFacts::new(&NodeKey::new(Tenant::DEFAULT, &node.name), &node, "dc1", 8, false))
    }

    /// A row of one of several kinds.
    fn draft(node: &Arc<NodeFacts>, at: usize, kind: u64) -> Draft {
        let (address, target, length) = match kind {
            0 | 1 => ("10.0.0.9", Target::Address, 20),
            2 => ("::7", Target::Node, 12),
            _ => ("x.test", Target::Host, 14),
        };
        let srv = vec![kind as u8; length];
        let mut draft = Draft::new(node, &Addresses::new(address, None, None), target, srv);
        draft.is_served = kind > 0;
        draft.tags = (0..kind).collect();
        draft.row.identity = kind;
        draft.row.is_near = kind.is_multiple_of(2);
        draft.row.id = Folded::new(&format!("i{at}"));
        draft
    }

    #[test]
    fn a_chunk_with_one_row_changed_is_that_of_all_rows() {
        let node = node("n1");
        for count in [1, 2, 9, ROWS] {
            let kinds: Vec<u64> = (0..count as u64).map(|row| row * 7 % 4).collect();
            let all = |kinds: &[u64]| {
                let drafts = kinds.iter().enumerate().map(|(at, kind)| draft(&node, at, *kind));
                Chunk::new(drafts.collect())
            };
            let before = all(&kinds);
            for at in [0, count / 2, count - 1] {
                for kind in 0..5 {
                    let mut kinds = kinds.clone();
                    kinds[at] = kind;
                    let after = before.with_row(at, draft(&node, at, kind));
                    assert_eq!(
                        format!("{after:?}"),
                        format!("{:?}", all(&kinds)),
                        "{at} of {count}"
                    );
                }
            }
        }
    }
}
