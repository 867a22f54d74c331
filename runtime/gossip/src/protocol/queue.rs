//! News that is still to be repeated to other members, in the free room of datagrams.

use crate::wire::Record;
use std::collections::BTreeMap;

/// What a piece of news is about; a newer one replaces the older one.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Topic {
    Profile(u128),
    Departure(u128),
    /// The suspected member, and the one that suspects it.
    Suspicion(u128, u128),
}

/// How many pieces of news a datagram has at most; its format has one byte for all records.
const TAKEN_MAX: usize = 200;

#[derive(Debug)]
struct News {
    bytes: Vec<u8>,
    sent: u32,
}

/// At most one piece of news for each topic.
#[derive(Debug, Default)]
pub(super) struct Queue {
    news: BTreeMap<Topic, News>,
}

impl Queue {
    pub(super) fn push(&mut self, topic: Topic, record: &Record) {
        self.news.insert(topic, News { bytes: record.encode(), sent: 0 });
    }

    pub(super) fn is_empty(&self) -> bool {
        self.news.is_empty()
    }

    /// Takes what fits into `room` bytes, those first that were sent least often. What was sent `limit` times is
    /// removed.
    pub(super) fn take(&mut self, mut room: usize, limit: u32) -> Vec<Vec<u8>> {
        let mut order: Vec<_> = self.news.iter().map(|(topic, news)| (news.sent, *topic)).collect();
        order.sort_unstable();
        let mut taken = Vec::new();
        for (_, topic) in order {
            let Some(news) = self.news.get_mut(&topic) else { continue };
            let length = news.bytes.len() + 2;
            if length > room || taken.len() == TAKEN_MAX {
                continue;
            }
            room -= length;
            news.sent += 1;
            match news.sent >= limit {
                true => taken.extend(self.news.remove(&topic).map(|news| news.bytes)),
                false => taken.push(news.bytes.clone()),
            }
        }
        taken
    }
}
