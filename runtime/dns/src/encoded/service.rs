//! The rows under one key of a scheme, in chunks, ordered by node.

use super::chunk::{Chunk, Draft, ROWS, Row};
use crate::naming::{Selection, Ttl};
use crate::pick::RecordChoice;
use catalog::InstanceKey;
use catalog::why::Nearness;
use model::Folded;
use std::cmp::Ordering;
use std::collections::{BTreeMap, BTreeSet};
use std::mem;
use std::num::NonZeroU32;
use std::ops::Deref;
use std::sync::Arc;

/// A service's instances, also withheld ones; may be empty.
#[derive(Debug)]
pub(crate) struct ServiceRow {
    /// The TTL of all records, unless `more` has different ones.
    ttl: u32,
    /// Number of withheld rows.
    pub withheld: u32,
    pub chunks: Chunks,
    /// Running totals of the rows in each chunk, so that selecting a row touches only its own chunk. Empty if
    /// there is only one chunk.
    sums: Box<[Sums]>,
    more: Option<Box<More>>,
}

/// The chunks of a service. Most have one, which a query reaches without a further access to memory.
#[derive(Debug)]
pub(crate) enum Chunks {
    One([Arc<Chunk>; 1]),
    Other(Box<[Arc<Chunk>]>),
}

impl From<Vec<Arc<Chunk>>> for Chunks {
    fn from(chunks: Vec<Arc<Chunk>>) -> Chunks {
        chunks.try_into().map_or_else(|other: Vec<_>| Chunks::Other(other.into()), Chunks::One)
    }
}

impl Deref for Chunks {
    type Target = [Arc<Chunk>];

    fn deref(&self) -> &[Arc<Chunk>] {
        match self {
            Chunks::One(one) => one,
            Chunks::Other(other) => other,
        }
    }
}

/// Data that few services have.
#[derive(Debug)]
struct More {
    /// The instances with a named port, for each name, sorted by name. The empty name is the fallback:
    /// unhealthy instances that are served while no instance is healthy.
    ports: Box<[(Folded, ServiceRow)]>,
    ttl: Ttl,
    selection: Selection,
    is_steered: bool,
}

/// Number of rows with the wanted records, in the order of [`RecordChoice`].
/// For `RecordChoice::Nothing`, it is the number of all served rows.
type Sums = [u32; RecordChoice::ALL.len()];

/// The same rows of one chunk, as a mask.
fn mask(chunk: &Chunk, choice: RecordChoice) -> u64 {
    match choice {
        RecordChoice::Nothing => chunk.served,
        _ => chunk.matching(choice),
    }
}

impl ServiceRow {
    fn new(
        ttl: Ttl,
        selection: Selection,
        chunks: Vec<Arc<Chunk>>,
        ports: Box<[(Folded, ServiceRow)]>,
    ) -> ServiceRow {
        let mut so_far = [0; RecordChoice::ALL.len()];
        let sums = chunks.iter().map(|chunk| {
            for choice in RecordChoice::ALL {
                so_far[choice as usize] += mask(chunk, choice).count_ones();
            }
            so_far
        });
        let sums = if chunks.len() > 1 { sums.collect() } else { Default::default() };
        let withheld = chunks.iter().map(|chunk| chunk.withheld(None).count_ones()).sum();
        let is_plain = ports.is_empty() && ttl == Ttl::from(ttl.v4) && selection == Selection::All;
        let is_steered = chunks.iter().any(|chunk| chunk.is_steered);
        let more =
            (is_steered || !is_plain).then(|| Box::new(More { ports, ttl, selection, is_steered }));
        ServiceRow { ttl: ttl.v4, withheld, chunks: chunks.into(), sums, more }
    }

    /// The TTLs of its records.
    pub fn ttl(&self) -> Ttl {
        self.more.as_ref().map_or_else(|| Ttl::from(self.ttl), |more| more.ttl)
    }

    /// How many of its records a response has.
    pub fn selection(&self) -> Selection {
        self.more.as_ref().map_or(Selection::All, |more| more.selection)
    }

    /// Whether an operator has set the weight of one of its served rows.
    pub fn is_steered(&self) -> bool {
        self.more.as_ref().is_some_and(|more| more.is_steered)
    }

    /// The rows that answer a query: these, or the fallback. See [`Selection`].
    pub fn answering(&self, choice: RecordChoice) -> &ServiceRow {
        let Some(fallback) = self.fallback() else { return self };
        let lacks = self.selection() != Selection::All && !self.has(choice) && fallback.has(choice);
        if self.served() == 0 || lacks { fallback } else { self }
    }

    /// Whether a served row has the wanted records, or a CNAME that can replace them.
    fn has(&self, choice: RecordChoice) -> bool {
        self.matching(choice) > 0 || choice.may_be_alias() && self.matching(RecordChoice::Host) > 0
    }

    fn ports(&self) -> &[(Folded, ServiceRow)] {
        self.more.as_ref().map_or(&[], |more| &more.ports)
    }

    /// The instances that have this port, with its number in their SRV records. `name` is folded.
    pub fn port(&self, name: &[u8]) -> Option<&ServiceRow> {
        let ports = self.ports();
        let at = ports.binary_search_by(|(port, _)| port.as_str().as_bytes().cmp(name)).ok()?;
        Some(&ports[at].1)
    }

    /// The instances to serve while none is healthy.
    pub fn fallback(&self) -> Option<&ServiceRow> {
        self.port(b"")
    }

    /// Whether responses contain an instance.
    pub fn serves(&self, instance: &InstanceKey) -> bool {
        let rows = match self.fallback() {
            Some(fallback) if self.served() == 0 => fallback,
            _ => self,
        };
        rows.chunks.iter().any(|chunk| {
            let served = chunk.served_with(None);
            let mut served =
                chunk.rows().iter().enumerate().filter(|(at, _)| served >> at & 1 == 1);
            served.any(|(_, row)| row.instance().as_ref() == Some(instance))
        })
    }

    /// Number of rows with the wanted records.
    pub fn matching(&self, choice: RecordChoice) -> u32 {
        if choice == RecordChoice::Nothing { 0 } else { self.count(choice) }
    }

    /// Number of served rows.
    pub fn served(&self) -> u32 {
        self.count(RecordChoice::Nothing)
    }

    /// Whether the served instances, with a tag or all, have different host names as addresses.
    pub fn has_several_hosts(&self, tag: Option<u64>) -> bool {
        let mut hosts = self.chunks.iter().flat_map(|chunk| chunk.hosts(tag));
        let first = hosts.next();
        hosts.any(|host| first.is_some_and(|first| !first.eq_ignore_ascii_case(host)))
    }

    /// Counts the near and the far rows that have the wanted records, with a tag or all.
    pub fn nearness(&self, tag: Option<u64>, choice: RecordChoice, enough: NonZeroU32) -> Nearness {
        let mut nearness = Nearness { near: 0, far: 0, enough: enough.get() };
        for chunk in self.chunks.iter() {
            let matching = chunk.served_with(tag) & chunk.matching(choice);
            nearness.near += (matching & chunk.near).count_ones();
            nearness.far += (matching & !chunk.near).count_ones();
        }
        nearness
    }

    fn count(&self, choice: RecordChoice) -> u32 {
        match (self.sums.last(), self.chunks.first()) {
            (Some(sums), _) => sums[choice as usize],
            (None, Some(chunk)) => mask(chunk, choice).count_ones(),
            (None, None) => 0,
        }
    }

    /// The chunk with the `nth` row that has the wanted records, and the row's index among those of the chunk.
    ///
    /// # Panics
    /// If there are fewer rows.
    pub fn nth(&self, choice: RecordChoice, nth: u32) -> (usize, u32) {
        let chunk = self.sums.partition_point(|sums| sums[choice as usize] <= nth);
        let before = if chunk == 0 { 0 } else { self.sums[chunk - 1][choice as usize] };
        (chunk, nth - before)
    }
}

/// A chunk with fewer rows is merged with a neighbour.
const FEW: usize = 16;

/// Identifies rows by their node and, for a single instance, its id.
type RowKey<'p> = (&'p Folded, Option<&'p Folded>);

/// Compares a row with a key. Rows are ordered by node and id, so that the first withheld one is the same in
/// every process.
fn beside(row: &Row, (node, id): RowKey<'_>) -> Ordering {
    row.node.key.cmp(node).then(id.map_or(Ordering::Equal, |id| row.id.cmp(id)))
}

/// New rows in place of those of a node, or of one of its instances.
#[derive(Debug)]
pub(crate) struct Replacement {
    pub node: Folded,
    /// The instance; `None` for all rows of the node.
    pub id: Option<Folded>,
    /// The rows, ordered by id.
    pub rows: Vec<Draft>,
}

impl Replacement {
    fn place(&self) -> RowKey<'_> {
        (&self.node, self.id.as_ref())
    }
}

/// From this number on, replacements are merged with all rows at once, instead of one after another.
const MANY: usize = 4;

/// A mutable copy of a service's rows.
#[derive(Debug, Default)]
pub(crate) struct ServiceDraft {
    chunks: Vec<Arc<Chunk>>,
    /// The same for each named port, without ports that no instance has any more.
    ports: BTreeMap<Folded, ServiceDraft>,
}

impl ServiceDraft {
    /// Copies an existing row; `None` is an empty service.
    pub fn of(row: Option<&ServiceRow>) -> ServiceDraft {
        let Some(row) = row else { return ServiceDraft::default() };
        let ports =
            row.ports().iter().map(|(name, row)| (name.clone(), ServiceDraft::of(Some(row))));
        ServiceDraft { chunks: row.chunks.to_vec(), ports: ports.collect() }
    }

    /// Builds a service from rows, which must be ordered by node and id.
    pub fn from_rows(mut drafts: Vec<Draft>) -> ServiceDraft {
        let ports = by_port(&mut drafts).into_iter();
        let ports = ports.map(|(name, drafts)| (name, ServiceDraft::from_rows(drafts))).collect();
        ServiceDraft { chunks: cut(drafts), ports }
    }

    /// Replaces the rows of several nodes and instances. No instance may be on one of the nodes.
    pub fn replace_all(&mut self, all: Vec<Replacement>) {
        if all.len() >= MANY.max(self.chunks.len()) {
            return self.merge(all);
        }
        for Replacement { node, id, rows } in all {
            match id {
                Some(id) => self.replace_rows(&node, &id, rows),
                None => self.replace_node(&node, rows),
            }
        }
    }

    /// Builds all chunks again.
    fn merge(&mut self, mut all: Vec<Replacement>) {
        self.merge_ports(&mut all);
        all.sort_by(|one, other| one.place().cmp(&other.place()));
        let is_replaced = |draft: &Draft| {
            let compare = |new: &Replacement| beside(&draft.row, new.place()).reverse();
            all.binary_search_by(compare).is_ok()
        };
        let old = self.chunks.iter().flat_map(|chunk| chunk.drafts());
        let mut drafts: Vec<Draft> = old.filter(|draft| !is_replaced(draft)).collect();
        drafts.extend(all.into_iter().flat_map(|new| new.rows));
        let place = |draft: &Draft| (draft.row.node.key.clone(), draft.row.id.clone());
        drafts.sort_by_cached_key(place);
        self.chunks = cut(drafts);
    }

    /// Merges the replacements into the service of each port: with its new rows, or without any.
    fn merge_ports(&mut self, all: &mut [Replacement]) {
        let mut new: Vec<_> = all.iter_mut().map(|new| by_port(&mut new.rows)).collect();
        let names: BTreeSet<Folded> =
            self.ports.keys().chain(new.iter().flat_map(BTreeMap::keys)).cloned().collect();
        for name in names {
            let of_port = all.iter().zip(&mut new).map(|(place, ports)| Replacement {
                node: place.node.clone(),
                id: place.id.clone(),
                rows: ports.remove(&name).unwrap_or_default(),
            });
            let of_port = of_port.collect();
            self.ports.entry(name).or_default().replace_all(of_port);
        }
        self.ports.retain(|_, port| !port.is_empty());
    }

    /// Replaces all rows of `node` with these, which must be ordered by id.
    fn replace_node(&mut self, node: &Folded, mut new: Vec<Draft>) {
        self.replace_ports(&mut new, |port, new| port.replace_node(node, new));
        self.replace((node, None), new);
    }

    /// Replaces the rows of one instance of `node`; in most cases one row with another.
    fn replace_rows(&mut self, node: &Folded, id: &Folded, mut new: Vec<Draft>) {
        self.replace_ports(&mut new, |port, new| port.replace_rows(node, id, new));
        let place = (node, Some(id));
        match (self.find(place), new.len()) {
            (Some((chunk, at)), 1) => {
                let new = new.remove(0);
                self.chunks[chunk] = Arc::new(self.chunks[chunk].with_row(at, new));
            }
            _ => self.replace(place, new),
        }
    }

    /// Applies `put` to the service of each port: with its new rows, or without any.
    fn replace_ports(&mut self, new: &mut [Draft], put: impl Fn(&mut ServiceDraft, Vec<Draft>)) {
        let mut rows = by_port(new);
        for name in self.ports.keys() {
            rows.entry(name.clone()).or_default();
        }
        for (name, rows) in rows {
            put(self.ports.entry(name).or_default(), rows);
        }
        self.ports.retain(|_, port| !port.is_empty());
    }

    /// The chunk and index of the row with this key, if there is exactly one.
    fn find(&self, place: RowKey<'_>) -> Option<(usize, usize)> {
        let (low, high) = self.chunks_at(place);
        if high != low + 1 {
            return None;
        }
        let rows = self.chunks[low].rows();
        let at = rows.partition_point(|row| beside(row, place).is_lt());
        let is_there = |row: &Row| beside(row, place).is_eq();
        let is_only = rows.get(at).is_some_and(is_there) && !rows.get(at + 1).is_some_and(is_there);
        is_only.then_some((low, at))
    }

    fn replace(&mut self, place: RowKey<'_>, new: Vec<Draft>) {
        let (mut low, mut high) = self.chunks_at(place);
        if low == high {
            if new.is_empty() {
                return;
            }
            // The rows are new here: they join the chunk before their position, or the first one.
            low = low.saturating_sub(1);
            high = (low + 1).min(self.chunks.len());
        }
        let old = self.chunks[low..high].iter().flat_map(|chunk| chunk.drafts());
        let old = old.filter(|draft| beside(&draft.row, place).is_ne());
        let mut drafts: Vec<Draft> = old.collect();
        let at = drafts.partition_point(|draft| beside(&draft.row, place).is_lt());
        drafts.splice(at..at, new);
        if drafts.len() < FEW && high < self.chunks.len() {
            drafts.extend(self.chunks[high].drafts());
            high += 1;
        } else if drafts.len() < FEW && low > 0 {
            low -= 1;
            drafts.splice(..0, self.chunks[low].drafts());
        }
        self.chunks.splice(low..high, cut(drafts));
    }

    /// The range of chunks with rows of this key; empty, at the position for new rows, if there are none.
    fn chunks_at(&self, place: RowKey<'_>) -> (usize, usize) {
        let ends_before =
            |chunk: &Arc<Chunk>| chunk.rows().last().is_some_and(|row| beside(row, place).is_lt());
        let begins_until =
            |chunk: &Arc<Chunk>| chunk.rows().first().is_some_and(|row| beside(row, place).is_le());
        let low = self.chunks.partition_point(ends_before);
        (low, self.chunks.partition_point(begins_until).max(low))
    }

    /// Whether it has no rows.
    pub fn is_empty(&self) -> bool {
        self.chunks.is_empty()
    }

    pub fn finish(self, ttl: Ttl, selection: Selection) -> ServiceRow {
        let ports = self.ports.into_iter().map(|(name, port)| (name, port.finish(ttl, selection)));
        ServiceRow::new(ttl, selection, self.chunks, ports.collect())
    }
}

/// Takes the rows of named ports out of the drafts, and groups them by port.
fn by_port(drafts: &mut [Draft]) -> BTreeMap<Folded, Vec<Draft>> {
    let mut ports: BTreeMap<Folded, Vec<Draft>> = BTreeMap::new();
    for (name, draft) in drafts.iter_mut().flat_map(|draft| mem::take(&mut draft.ports)) {
        ports.entry(name).or_default().push(draft);
    }
    ports
}

/// Splits rows into chunks of similar size, with room to grow.
fn cut(drafts: Vec<Draft>) -> Vec<Arc<Chunk>> {
    let count = match drafts.len() {
        0 => return Vec::new(),
        1..=ROWS => 1,
        many => many.div_ceil(ROWS * 3 / 4),
    };
    let each = drafts.len() / count;
    let mut more = drafts.len() % count;
    let mut drafts = drafts.into_iter();
    let mut chunks = Vec::with_capacity(count);
    for _ in 0..count {
        let size = each + usize::from(more > 0);
        more = more.saturating_sub(1);
        chunks.push(Arc::new(Chunk::new(drafts.by_ref().take(size).collect())));
    }
    chunks
}
