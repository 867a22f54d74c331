//! What a server remembers of one agent: its interests, its rights, and how far its rows are.
//!
//! All of it only saves work: a server that does not have it says so, and the agent sends it again.

use super::dispatch::Subscription;
use super::encoded::Parts;
use super::presented::Presented;
use super::sender::Sender;
use super::turns::Ticket;
use crate::protocol::agents::{Cause, Failure, Follow, MAX_SHOWN, Response, decode_interests};
use bytes::{Buf, Bytes};
use catalog::{Changes, Interest, Interests, KvRowKey, Position, Topic, View, Visibility};
use consensus::Leadership;
use model::Index;
use std::sync::Arc;
use tokio::sync::{OwnedSemaphorePermit, watch};
use tokio::time::Instant;

/// The most interests of one agent: twice as many as it keeps.
const MAX_INTERESTS: usize = 4 * MAX_SHOWN;

/// The most bytes of changes in one response.
const PAGE_BYTES: usize = 1 << 20;

/// The feed of one agent.
pub(super) struct Feed {
    /// That of the last request.
    sequence: u64,
    pub interests: Interests,
    pub presented: Presented,
    pub subscription: Subscription,
    /// Has changed since the last response.
    pub leadership: watch::Receiver<Leadership>,
    /// The ID of the cluster at the first request.
    pub cluster: Bytes,
    /// What the subscription has the topics of, besides the interests.
    rights: Arc<Visibility>,
    near: Vec<KvRowKey>,
    is_near_outdated: bool,
    /// The rows that the agent had at its last request, and those that it has if it got the response.
    applied: Option<Rows>,
    sent: Option<Rows>,
    /// The changes that the agent has yet to request.
    pub unsent: Parts,
    pub permit: Option<OwnedSemaphorePermit>,
    /// Its place in the queue for fetches, while the rows that it wants are deferred.
    pub ticket: Option<Ticket>,
    pub used: Instant,
}

/// A state of an agent's rows.
struct Rows {
    /// The index and the fingerprint by which the agent names it.
    stated: (Index, u64),
    /// A view that has the same rows; `None` for the one that the subscription returns next.
    view: Option<Arc<View>>,
    visibility: Arc<Visibility>,
}

/// The way from an agent's rows to the newest view.
#[derive(Clone)]
pub(super) struct Step {
    from: Position,
    /// The view and the visibility of its rows, as far as they are known.
    then: Option<Arc<View>>,
    before: Option<Arc<Visibility>>,
    pub view: Arc<View>,
    pub visibility: Arc<Visibility>,
}

impl Step {
    /// The changes of `held`, with all rows of `wanted`.
    pub fn changes(&self, held: &Interests, wanted: &[Interest]) -> Changes {
        let rights = (self.before.as_deref(), &*self.visibility);
        self.view.visible_changes(self.from, self.then.as_deref(), (held, wanted), rights)
    }

    /// Whether the agent lacks nothing but the position.
    pub fn is_empty(&self) -> bool {
        self.then.as_ref().is_some_and(|then| Arc::ptr_eq(then, &self.view))
            && self
                .before
                .as_ref()
                .is_some_and(|it| it.fingerprint() == self.visibility.fingerprint())
    }

    /// Whether the agent must get all its rows again.
    pub fn is_whole(&self) -> bool {
        !self.view.continues(self.from) || self.before.is_none()
    }

    /// Whether the history has all that the agent lacks.
    pub fn continues(&self) -> bool {
        self.view.continues(self.from)
            && self.before.as_ref().is_some_and(|it| self.visibility.shows_as(it))
    }
}

impl Feed {
    /// The feed of the agent with this name, before its first request.
    pub fn new(
        mut subscription: Subscription,
        name: &str,
        leadership: watch::Receiver<Leadership>,
    ) -> Feed {
        subscription.update(Topic::of_agent(name).map(|topic| (topic, true)).into(), None);
        let (interests, presented, cluster, rights, near, unsent) = Default::default();
        Feed {
            sequence: 0,
            interests,
            presented,
            subscription,
            leadership,
            cluster,
            rights,
            near,
            is_near_outdated: false,
            applied: None,
            sent: None,
            unsent,
            permit: None,
            ticket: None,
            used: Instant::now(),
        }
    }

    /// Takes over the changes of the agent's interests, and finds the rows that it has.
    pub fn update(
        &mut self,
        request: &Follow,
        from: Position,
        sender: &Sender,
    ) -> Result<(), Failure> {
        // A feed that was just made has the sequence 0, and requests begin with 1.
        if request.sequence <= self.sequence || self.sequence == 0 && !request.is_first {
            return Err(no_feed());
        }
        let added = decode_interests(&request.added)?;
        let mut released = decode_interests(&request.released)?;
        let kept = if request.is_first { 0 } else { self.interests.len() };
        if kept + added.len() + request.wanted.len() > MAX_INTERESTS + released.len() {
            let text = format!("the agent has more than {MAX_INTERESTS} interests");
            return Err(Failure::new(Cause::Unavailable, text));
        }
        if request.is_first {
            (self.presented, self.applied, self.sent) = Default::default();
            released = self.interests.iter().cloned().collect();
        }
        // In this order no change is missed of rows that pass from one interest to another.
        self.add(&added);
        let added = Interests::from_iter(added);
        released.retain(|interest| !added.contains(interest));
        self.release(&released);
        // It may not have waited for the last response. An older agent states no fingerprint.
        let is_it = |rows: &Rows| {
            rows.stated.0 == from.index && (sender.is_older || rows.stated.1 == request.visibility)
        };
        self.applied = [self.sent.take(), self.applied.take()].into_iter().flatten().find(is_it);
        self.sequence = request.sequence;
        self.used = Instant::now();
        (self.unsent, self.permit) = Default::default();
        Ok(())
    }

    /// Adds interests.
    pub fn add(&mut self, interests: &[Interest]) {
        let mut topics = Vec::new();
        for interest in interests.iter().filter(|it| self.interests.insert((*it).clone())) {
            topics.extend(interest.topics().into_iter().map(|topic| (topic, true)));
            self.is_near_outdated |= matches!(interest, Interest::Kv(_));
            if let Interest::Query(_, name) = interest {
                self.presented.add_query(name);
            }
        }
        self.subscription.update(topics, None);
    }

    /// Removes interests.
    pub fn release(&mut self, interests: &[Interest]) {
        let mut topics = Vec::new();
        for interest in interests {
            if self.interests.contains(interest) {
                self.interests.remove(interest);
                topics.extend(interest.topics().into_iter().map(|topic| (topic, false)));
                self.is_near_outdated |= matches!(interest, Interest::Kv(_));
                if let Interest::Query(..) = interest {
                    self.presented.release_query();
                }
            }
        }
        self.subscription.update(topics, None);
    }

    /// The way to the newest view, for an agent that has stated this position and fingerprint.
    pub fn step(
        &mut self,
        (from, fingerprint): (Position, u64),
        sender: &Sender,
    ) -> Result<Step, Failure> {
        let [since, view] = self.subscription.look();
        for rows in [&mut self.applied, &mut self.sent].into_iter().flatten() {
            rows.view.get_or_insert_with(|| Arc::clone(&since));
        }
        let visibility = self.presented.visibility([&since, &view], sender, &self.interests);
        self.is_near_outdated |= !Arc::ptr_eq(&since, &view);
        self.follow_topics(&view, &visibility);
        sender.admit(&view)?;
        let then = self.applied.as_ref().and_then(|rows| rows.view.clone());
        let before = match &self.applied {
            Some(rows) => Some(rows.visibility.clone()),
            None => Some(visibility.clone()).filter(|it| it.fingerprint() == fingerprint),
        };
        let from = then.as_ref().map_or(from, |then| then.position());
        Ok(Step { from, then, before, view, visibility })
    }

    fn follow_topics(&mut self, view: &Arc<View>, visibility: &Arc<Visibility>) {
        let mut topics = Vec::new();
        if !Arc::ptr_eq(visibility, &self.rights) {
            visibility.topics_since(&self.rights, |topic, is_added| topics.push((topic, is_added)));
            self.rights = visibility.clone();
        }
        if std::mem::take(&mut self.is_near_outdated) {
            let near = view.near_prefixes(&self.interests);
            if near != self.near {
                let topic = |prefix: &KvRowKey| Topic::Rows(Interest::Kv(prefix.clone()));
                topics.extend(near.iter().map(|it| (topic(it), true)));
                topics.extend(self.near.iter().map(|it| (topic(it), false)));
                self.near = near;
            }
        }
        self.subscription.update(topics, Some(view));
    }

    /// Notes that the last step has nothing for the agent, which therefore gets no response.
    pub fn skip(&mut self, step: Step, (from, fingerprint): (Position, u64)) {
        self.applied = Some(Rows {
            stated: (from.index, fingerprint),
            view: None,
            visibility: step.visibility,
        });
    }

    /// Notes that the changes of the last step are sent.
    pub fn send(&mut self, step: &Step) {
        let stated = (step.view.index(), step.visibility.fingerprint());
        self.sent = Some(Rows { stated, view: None, visibility: step.visibility.clone() });
    }

    /// Whether the agent has yet to request a part of the changes.
    pub fn has_unsent(&self) -> bool {
        self.unsent.iter().any(|part| !part.is_empty())
    }

    /// The next part of the changes.
    pub fn page(&mut self) -> Response {
        let [head, items] = &mut self.unsent;
        let length = PAGE_BYTES.min(head.len() + items.len());
        let bytes: Bytes = head.chain(items).copy_to_bytes(length);
        let has_more = self.has_unsent();
        if !has_more {
            (self.unsent, self.permit) = Default::default();
        }
        self.used = Instant::now();
        Response { bytes, has_more, ..Response::default() }
    }
}

pub(super) fn no_feed() -> Failure {
    Failure::new(Cause::NoFeed, "the server does not have this agent's interests")
}
