//! Selects instances of a service at random, without allocation and without reading all of them.
//!
//! A service knows how many rows have the wanted records, and which chunk has the nth. Only for a tag or a
//! preferred availability zone, every chunk is searched.
//!
//! Selecting k of n rows is the first k steps of a Fisher-Yates shuffle. The permuted array is the identity
//! before and after each response: the swaps are undone, so the cost depends on the number of records and not
//! on the service.
//!
//! Near rows come first because they have the first numbers, and the first steps swap only among these.

use crate::answer::Detour;
use crate::encoded::{CONSUL, Chunk, Row, ServiceRow};
use dnswire::rtype;
use std::hash::{BuildHasher, Hasher, RandomState};

/// Scratch memory that a thread reuses for all responses.
#[derive(Debug)]
pub(crate) struct Scratch {
    random: u64,
    /// The identity permutation, at least as long as the largest selection so far.
    order: Vec<u32>,
    /// The index that each step swapped with, to undo it.
    swaps: Vec<u32>,
    /// What is selected, if the service's own totals apply; otherwise `sums` and `masks` are used.
    untagged: Option<RecordChoice>,
    /// Running totals of the selected rows in each chunk.
    sums: Vec<u32>,
    /// The selected rows in each chunk; if near rows come first, those and then the far ones of each chunk.
    masks: Vec<u64>,
    /// How many of the rows in `masks` come first.
    near: u32,
    /// What `masks` select, if near rows come first and no tag restricts them.
    untagged_near: Option<RecordChoice>,
    total: u32,
    /// How many selected rows only repeated a record.
    repeats: u32,
    seen: Seen,
    /// The SRV records in the response.
    pub accepted: Vec<Accepted>,
    /// Host names in the response that recursors have to resolve, in wire form.
    pub unresolved: Vec<Box<[u8]>>,
    /// The rows of host names in the response that are not encoded yet.
    pub not_held: Vec<Detour<'static>>,
}

/// An SRV record in the response, whose glue is written later.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Accepted {
    pub at: RowPosition,
    /// Offset of the target in the message.
    pub target_at: usize,
    /// Length of the message up to this record, without compression and with the glue.
    pub plain: usize,
    pub before: dnswire::Mark,
    /// Whether its glue fits.
    pub glue: bool,
    /// Whether an earlier record has the same glue.
    pub is_repeated: bool,
}

/// After so many repeated records, only different ones are selected. Until then, a record that more instances
/// share is more likely to be first.
const REPEATS: u32 = 64;

/// The position of a row in its service.
#[derive(Debug, Clone, Copy)]
pub(crate) struct RowPosition {
    chunk: u32,
    row: u32,
}

impl RowPosition {
    pub fn find(self, service: &ServiceRow) -> (&Chunk, &Row) {
        let chunk = &service.chunks[self.chunk as usize];
        (chunk, &chunk.rows()[self.row as usize])
    }
}

/// Which records of a service answer a query.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum RecordChoice {
    V4,
    V6,
    /// Any address.
    Ip,
    Srv,
    Host,
    Nothing,
}

impl RecordChoice {
    /// All values, in order.
    pub const ALL: [RecordChoice; 6] = [
        RecordChoice::V4,
        RecordChoice::V6,
        RecordChoice::Ip,
        RecordChoice::Srv,
        RecordChoice::Host,
        RecordChoice::Nothing,
    ];

    /// The records that a query of this type wants from a service of a scheme.
    pub fn of(qtype: u16, scheme: usize) -> RecordChoice {
        match qtype {
            rtype::A => RecordChoice::V4,
            rtype::AAAA => RecordChoice::V6,
            rtype::ANY => RecordChoice::Ip,
            // Consul returns addresses for TXT queries.
            rtype::TXT if scheme == CONSUL => RecordChoice::Ip,
            rtype::SRV => RecordChoice::Srv,
            rtype::CNAME => RecordChoice::Host,
            _ => RecordChoice::Nothing,
        }
    }

    /// Whether a CNAME may be returned if there are no such records.
    pub fn may_be_alias(self) -> bool {
        matches!(self, RecordChoice::V4 | RecordChoice::V6 | RecordChoice::Ip | RecordChoice::Host)
    }
}

/// The number of selected rows.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Selected {
    /// Served rows that have the tag.
    pub served: u32,
    /// Those of them that have the wanted records.
    pub matching: u32,
    /// Those of the served rows whose address is a host name.
    pub hosts: u32,
}

impl Scratch {
    pub fn new() -> Scratch {
        let seed = RandomState::new().build_hasher().finish();
        Scratch {
            random: seed | 1,
            order: (0..8192).collect(),
            swaps: Vec::with_capacity(8192),
            untagged: None,
            sums: Vec::with_capacity(1024),
            masks: Vec::with_capacity(1024),
            near: 0,
            untagged_near: None,
            total: 0,
            repeats: 0,
            seen: Seen::new(),
            accepted: Vec::with_capacity(1024),
            unresolved: Vec::new(),
            not_held: Vec::new(),
        }
    }

    /// The state of the random numbers. Setting it repeats them.
    pub fn random(&mut self) -> &mut u64 {
        &mut self.random
    }

    /// Calls `work`, in which [`Scratch::pick`] returns rows in their own order if `is_sorted`.
    pub fn keeping_order<T>(&mut self, is_sorted: bool, work: impl FnOnce(&mut Scratch) -> T) -> T {
        if !is_sorted {
            return work(self);
        }
        // From the state 0 all numbers are 0, so no step of the shuffle swaps. The hot path needs no branch.
        let random = std::mem::take(&mut self.random);
        let result = work(self);
        self.random = random;
        result
    }

    /// A random number below `bound` (xorshift64*, scaled; the bias is below 2^-32).
    pub fn below(&mut self, bound: u32) -> u32 {
        self.random ^= self.random >> 12;
        self.random ^= self.random << 25;
        self.random ^= self.random >> 27;
        let high = self.random.wrapping_mul(0x2545_F491_4F6C_DD1D) >> 32;
        ((high * u64::from(bound)) >> 32) as u32
    }

    /// Selects the served rows with `tag` that have the wanted records; [`Scratch::pick`] returns them.
    pub fn select(
        &mut self,
        service: &ServiceRow,
        tag: Option<u64>,
        choice: RecordChoice,
    ) -> Selected {
        self.undo();
        self.seen.clear();
        self.repeats = 0;
        let selected = match tag {
            None => Selected {
                served: service.served(),
                matching: service.matching(choice),
                hosts: service.matching(RecordChoice::Host),
            },
            Some(tag) => self.select_tagged(service, tag, choice),
        };
        self.untagged = tag.is_none().then_some(choice);
        self.total = selected.matching;
        let known = self.order.len() as u32;
        self.order.extend(known..self.total.max(known));
        selected
    }

    fn select_tagged(&mut self, service: &ServiceRow, tag: u64, choice: RecordChoice) -> Selected {
        self.clear_masks();
        let mut selected = Selected::default();
        for chunk in service.chunks.iter() {
            let served = chunk.served_with(Some(tag));
            let matching = served & chunk.matching(choice);
            selected.served += served.count_ones();
            selected.hosts += (served & chunk.host).count_ones();
            selected.matching += matching.count_ones();
            self.sums.push(selected.matching);
            self.masks.push(matching);
        }
        selected
    }

    /// Reorders what [`Scratch::select`] has just selected with the same arguments: the near rows come first, and
    /// the far ones only if `with_far`.
    pub fn put_near_first(
        &mut self,
        service: &ServiceRow,
        tag: Option<u64>,
        choice: RecordChoice,
        with_far: bool,
    ) {
        self.clear_masks();
        self.untagged = None;
        self.untagged_near = tag.is_none().then_some(choice);
        let matching = |chunk: &Chunk| chunk.served_with(tag) & chunk.matching(choice);
        self.masks.extend(service.chunks.iter().map(|chunk| matching(chunk) & chunk.near));
        if with_far {
            self.masks.extend(service.chunks.iter().map(|chunk| matching(chunk) & !chunk.near));
        }
        self.sum_near_first(service);
    }

    /// Narrows a selection of addresses to one row if an operator has set weights, and returns whether it has left any out.
    ///
    /// An address has no field for a weight, and resolvers change the order of records. So only a single record can
    /// steer a client.
    #[inline]
    pub fn obey_weights(&mut self, service: &ServiceRow) -> bool {
        service.is_steered() && self.total > 1 && self.keep_one_by_weight(service)
    }

    #[cold]
    fn keep_one_by_weight(&mut self, service: &ServiceRow) -> bool {
        let has_near = self.untagged.is_none() && self.near > 0;
        let candidates = if has_near { self.near } else { self.total };

        // Each row replaces the chosen one with its share of the weights so far, which needs no list of the rows.
        let mut chosen = None;
        let mut sum = 0_u32;
        for _ in 0..candidates {
            let Some(position) = self.pick(service) else { break };
            let weight = u32::from(position.find(service).1.weight);
            sum = sum.saturating_add(weight);

            // If all numbers are 0 (`keeping_order`), the first row stays.
            if chosen.is_none() || weight > 0 && self.below(sum) >= sum - weight {
                chosen = Some(position);
            }
        }
        let Some(RowPosition { chunk, row }) = chosen else { return false };

        self.clear_masks();
        self.untagged = None;
        self.masks.resize(service.chunks.len(), 0);
        self.masks[chunk as usize] = 1 << row;
        self.sum_near_first(service);
        true
    }

    /// Counts the rows in `masks`, which begin with the near ones of each chunk.
    fn sum_near_first(&mut self, service: &ServiceRow) {
        self.undo();
        self.sums.clear();
        for mask in &self.masks {
            self.total += mask.count_ones();
            self.sums.push(self.total);
        }
        self.near = self.sums[..service.chunks.len()].last().copied().unwrap_or(0);
    }

    fn clear_masks(&mut self) {
        self.sums.clear();
        self.masks.clear();
        self.near = 0;
        self.untagged_near = None;
    }

    /// The next row of the selection in random order, each once. `service` must be the selected one.
    pub fn pick(&mut self, service: &ServiceRow) -> Option<RowPosition> {
        let step = self.swaps.len() as u32;
        if step == self.total {
            return None;
        }
        let (chunk, row) = match self.untagged {
            Some(choice) => {
                let (chunk, nth) = service.nth(choice, self.shuffle(step, self.total));
                (chunk, nth_bit(service.chunks[chunk].matching(choice), nth))
            }
            None => {
                let nth = self.shuffle(step, if step < self.near { self.near } else { self.total });
                let at = self.sums.partition_point(|sum| *sum <= nth);
                let before = if at == 0 { 0 } else { self.sums[at - 1] };
                let chunk = at.checked_sub(service.chunks.len()).unwrap_or(at);
                (chunk, nth_bit(self.masks[at], nth - before))
            }
        };
        Some(RowPosition { chunk: chunk as u32, row })
    }

    /// One step of the shuffle: the number of a random row among those from `step` to before `end`. Inlined, because
    /// it runs for each record.
    #[inline(always)]
    fn shuffle(&mut self, step: u32, end: u32) -> u32 {
        let other = step + self.below(end - step);
        self.order.swap(step as usize, other as usize);
        self.swaps.push(other);
        self.order[step as usize]
    }

    /// Whether the response has no record with this `key` yet; remembers the key.
    ///
    /// If many rows have the same record (5,000 instances with their node's address), further rows are only
    /// selected from the first with each record in each chunk.
    pub fn is_new(&mut self, service: &ServiceRow, key: u128) -> bool {
        if self.seen.insert(key) {
            return true;
        }
        self.repeats += 1;
        if self.repeats == REPEATS {
            match (self.untagged.take(), self.untagged_near) {
                (Some(choice), _) => self.select_different(service, choice),
                (None, Some(choice)) => self.keep_different(service, choice),
                (None, None) => {}
            }
        }
        false
    }

    /// Remembers a key that is not a record's; returns whether it was new.
    pub fn notes(&mut self, key: u128) -> bool {
        self.seen.insert(key)
    }

    fn select_different(&mut self, service: &ServiceRow, choice: RecordChoice) {
        self.undo();
        self.clear_masks();
        for chunk in service.chunks.iter() {
            let different = chunk.different(choice);
            self.total += different.count_ones();
            self.sums.push(self.total);
            self.masks.push(different);
        }
    }

    /// The same if near rows come first.
    #[cold]
    fn keep_different(&mut self, service: &ServiceRow, choice: RecordChoice) {
        for (mask, chunk) in self.masks.iter_mut().zip(service.chunks.iter().cycle()) {
            *mask &= chunk.different(choice);
        }
        self.sum_near_first(service);
    }

    fn undo(&mut self) {
        while let Some(other) = self.swaps.pop() {
            self.order.swap(self.swaps.len(), other as usize);
        }
        self.total = 0;
    }
}

/// The position of the `nth` set bit.
fn nth_bit(mut mask: u64, nth: u32) -> u32 {
    let trailing = mask.trailing_ones();
    if nth < trailing {
        return nth;
    }
    for _ in 0..nth {
        mask &= mask - 1;
    }
    mask.trailing_zeros()
}

/// The records that a response has already. Cleared by incrementing the round, not by writing to the memory.
#[derive(Debug)]
pub(crate) struct Seen {
    /// The first keys. Most responses have no more, and the table is too large to stay in the processor's cache.
    first: [u128; FIRST],
    keys: Box<[u128]>,
    rounds: Box<[u32]>,
    round: u32,
    entries: usize,
}

/// More than twice the most records of a response.
const SEEN: usize = 16384;

/// The number of keys that are searched in order.
const FIRST: usize = 8;

impl Seen {
    fn new() -> Seen {
        let keys = vec![0; SEEN].into();
        let rounds = vec![0; SEEN].into();
        Seen { first: [0; FIRST], keys, rounds, round: 1, entries: 0 }
    }

    pub fn clear(&mut self) {
        self.entries = 0;
        self.round = self.round.wrapping_add(1);
        if self.round == 0 {
            self.rounds.fill(0);
            self.round = 1;
        }
    }

    /// Adds `key` and returns whether it was new. Returns false for all keys once half of the memory is used.
    pub fn insert(&mut self, key: u128) -> bool {
        if self.first[..self.entries.min(FIRST)].contains(&key) {
            return false;
        }
        if self.entries < FIRST {
            self.first[self.entries] = key;
            self.entries += 1;
            return true;
        }
        let folded = (key ^ key >> 64) as u64;
        let mut at = (folded.wrapping_mul(0x9E37_79B9_7F4A_7C15) >> 50) as usize;
        while self.rounds[at] == self.round {
            if self.keys[at] == key {
                return false;
            }
            at = (at + 1) % SEEN;
        }
        if self.entries == SEEN / 2 {
            return false;
        }
        self.entries += 1;
        self.keys[at] = key;
        self.rounds[at] = self.round;
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_nth_set_bit_is_found() {
        for (mask, nth, expected) in [
            (1, 0, 0),
            (u64::MAX, 63, 63),
            (0b1010_0111, 2, 2),
            (0b1010_0111, 4, 7),
            (1 << 63, 0, 63),
        ] {
            assert_eq!(nth_bit(mask, nth), expected, "{mask:b} {nth}");
        }
    }

    #[test]
    fn what_was_seen_is_not_new_until_it_is_forgotten() {
        let mut seen = Seen::new();
        for _ in 0..3 {
            seen.clear();
            for key in 0..4096u128 {
                assert!(seen.insert(key << 7), "{key}");
            }
            assert!(!seen.insert(5 << 7));
            assert!(seen.insert(1));
        }
        seen.round = u32::MAX;
        seen.clear();
        assert!(seen.insert(1));
    }

    #[test]
    fn numbers_are_spread() {
        let mut scratch = Scratch::new();
        let mut counts = [0; 10];
        for _ in 0..10_000 {
            counts[scratch.below(10) as usize] += 1;
        }
        assert!(counts.iter().all(|count| (800..1200).contains(count)), "{counts:?}");
    }
}
