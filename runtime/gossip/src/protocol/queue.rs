//! Changes that are still to be repeated to other members, in the free room of datagrams.

use std::cmp::Reverse;
use std::collections::BTreeMap;

/// What a broadcast is about; a newer one replaces the older one.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Topic {
    Profile(u128),
    Departure(u128),
    Downtime(u128),
    /// The suspected member, and the one that suspects it.
    Suspicion(u128, u128),
}

/// How many broadcasts wait at most (Serf's `MaxQueueDepth`). Beyond it, the one that was sent most often is dropped;
/// exchanges of the state make up for it.
const QUEUED_MAX: usize = 4096;

/// How many broadcasts are considered for a datagram; its format has one byte for the number of records.
const CONSIDERED_MAX: usize = 200;

/// How many broadcasts that do not fit are passed over in search of a shorter one.
const SKIPPED_MAX: usize = 16;

/// How often a broadcast was sent, and its number: of those sent least often, the newest is first.
type Rank = (u32, Reverse<u64>);

/// At most one broadcast for each topic.
#[derive(Debug, Default)]
pub(super) struct Queue {
    broadcasts: BTreeMap<Rank, (Topic, Vec<u8>)>,
    ranks: BTreeMap<Topic, Rank>,
    count: u64,
}

impl Queue {
    pub(super) fn push(&mut self, topic: Topic, bytes: Vec<u8>) {
        self.remove(topic);
        if self.broadcasts.len() == QUEUED_MAX
            && let Some((_, (last, _))) = self.broadcasts.pop_last()
        {
            self.ranks.remove(&last);
        }
        self.count += 1;
        self.insert((0, Reverse(self.count)), topic, bytes);
    }

    fn remove(&mut self, topic: Topic) {
        if let Some(rank) = self.ranks.remove(&topic) {
            self.broadcasts.remove(&rank);
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.broadcasts.is_empty()
    }

    /// Takes what fits into `room` bytes, each broadcast after its length, those first that were sent least often. What
    /// was sent `limit` times is removed.
    pub(super) fn take(&mut self, mut room: usize, limit: u32) -> Vec<Vec<u8>> {
        let mut chosen = Vec::new();
        let mut skipped = 0;
        for (rank, (_, bytes)) in self.broadcasts.iter().take(CONSIDERED_MAX) {
            match room.checked_sub(bytes.len() + 2) {
                Some(left) => {
                    room = left;
                    chosen.push(*rank);
                }
                None if skipped == SKIPPED_MAX => break,
                None => skipped += 1,
            }
        }
        let send = |(sent, number): Rank| {
            let (topic, bytes) = self.broadcasts.remove(&(sent, number))?;
            match sent + 1 < limit {
                true => self.insert((sent + 1, number), topic, bytes.clone()),
                false => drop(self.ranks.remove(&topic)),
            }
            Some(bytes)
        };
        chosen.into_iter().filter_map(send).collect()
    }

    fn insert(&mut self, rank: Rank, topic: Topic, bytes: Vec<u8>) {
        self.ranks.insert(topic, rank);
        self.broadcasts.insert(rank, (topic, bytes));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_was_sent_least_often_is_first_and_then_the_newest() {
        let mut queue = Queue::default();
        for (id, text) in [(1, "old"), (2, "b"), (3, "too long"), (1, "a")] {
            queue.push(Topic::Profile(id), text.into());
        }
        let taken = [3, 3, 6, 6].map(|room| queue.take(room, 2).concat());
        assert_eq!(taken, ["a", "b", "ab", ""].map(Vec::from));
        assert!(!queue.is_empty());
    }

    #[test]
    fn a_full_queue_drops_what_was_sent_most_often() {
        let mut queue = Queue::default();
        (1..QUEUED_MAX).for_each(|id| queue.push(Topic::Profile(id as u128), vec![1]));
        queue.push(Topic::Profile(0), vec![0]);
        assert_eq!(queue.take(3, 9), [[0]]);
        queue.push(Topic::Departure(0), vec![1]);
        assert_eq!((queue.broadcasts.len(), queue.ranks.len()), (QUEUED_MAX, QUEUED_MAX));
        assert!(queue.broadcasts.values().all(|(_, bytes)| *bytes == [1]));
    }
}
