//! What a server remembers of one agent: its interests, its permissions, and which state of the catalog it has
//! received.
//!
//! An *interest* is a set of rows that the agent keeps a copy of, such as one service. A *visibility* decides from the
//! agent's tokens which rows it may receive. A *view* is an immutable snapshot of the catalog.
//!
//! All of it only saves work: a server that does not have it says so, and the agent sends it again.

use super::dispatch::{ChangedTopics, Subscription, TopicChange, Window};
use super::encoded::EncodedChanges;
use super::presented::Presented;
use super::sender::Sender;
use super::turns::Ticket;
use crate::protocol::agents::{Cause, Follow, MAX_SHOWN, Response, RpcFailure, decode_interests};
use bytes::{Buf, Bytes};
use catalog::{Changes, Interest, Interests, KvRowKey, Position, Topic, View, Visibility};
use consensus::Leadership;
use model::Index;
use std::sync::Arc;
use tokio::sync::{OwnedSemaphorePermit, watch};
use tokio::time::Instant;
use tracing::debug;

/// The most interests that are accepted from one agent. An agent limits itself to half of this number.
const MAX_INTERESTS: usize = 4 * MAX_SHOWN;

/// The most bytes of changes in one response.
const PAGE_BYTES: usize = 1 << 20;

/// The feed of one agent.
pub(super) struct Feed {
    /// The sequence number of the last request.
    sequence: u64,
    pub interests: Interests,
    pub presented: Presented,
    pub subscription: Subscription,
    /// Marked as seen at each response, so that it tells whether the agent lacks a change of leader.
    pub leadership: watch::Receiver<Leadership>,
    /// The ID of the cluster at the first request.
    pub cluster: Bytes,
    /// The visibility whose topics the subscription includes.
    subscribed_visibility: Arc<Visibility>,
    /// The further prefixes that the subscription includes; see [`View::near_prefixes`].
    near: Vec<KvRowKey>,
    is_near_outdated: bool,
    /// The rows that the agent had at its last request.
    applied: Option<Rows>,
    /// The rows that the agent has if it got the last response.
    sent: Option<Rows>,
    /// The changes that the agent has yet to request.
    pub unsent: EncodedChanges,
    /// The permit of a large fetch, which is held until its last page is sent.
    pub permit: Option<OwnedSemaphorePermit>,
    /// Its place in the queue for fetches, while the rows that it wants are deferred.
    pub ticket: Option<Ticket>,
    /// When the agent last sent a request or got a page.
    pub used: Instant,
}

/// A state of an agent's rows.
struct Rows {
    /// The agent names this state by its index and the fingerprint of its visibility.
    index: Index,
    fingerprint: u64,
    /// A view that contains the same rows. `None` stands for the start of the subscription's next window, so that an
    /// idle feed keeps no old view in memory.
    view: Option<Arc<View>>,
    visibility: Arc<Visibility>,
}

/// The state that an agent has and the newest state, between which its changes are computed.
#[derive(Clone)]
pub(super) struct Step {
    from: Position,
    /// The view that the agent's rows are from, if it is known.
    pub old_view: Option<Arc<View>>,
    /// The visibility with which the agent got its rows, if it is known.
    old_visibility: Option<Arc<Visibility>>,
    pub view: Arc<View>,
    pub visibility: Arc<Visibility>,
    /// The agent's topics that have changed between the two views. It is `None` if its visibility has changed too.
    pub changed_topics: ChangedTopics,
}

impl Step {
    /// The changes of `held`, with all rows of `requested`.
    pub fn changes(&self, held: &Interests, requested: &[Interest]) -> Changes {
        self.view.visible_changes(
            self.from,
            self.old_view.as_deref(),
            held,
            requested,
            self.old_visibility.as_deref(),
            &self.visibility,
        )
    }

    /// Whether nothing has changed for the agent, except perhaps the position in the log.
    pub fn is_empty(&self) -> bool {
        let (Some(view), Some(visibility)) = (&self.old_view, &self.old_visibility) else {
            return false;
        };
        Arc::ptr_eq(view, &self.view) && visibility.fingerprint() == self.visibility.fingerprint()
    }

    /// Whether the agent must get all its rows again.
    pub fn is_whole(&self) -> bool {
        !self.view.continues(self.from) || self.old_visibility.is_none()
    }

    /// Whether the catalog's history of changes is enough to update the agent, so that no rows need to be fetched.
    pub fn continues(&self) -> bool {
        self.view.continues(self.from)
            && self.old_visibility.as_ref().is_some_and(|it| self.visibility.shows_as(it))
    }
}

impl Feed {
    /// The feed of the agent with this name, before its first request.
    pub fn new(
        mut subscription: Subscription,
        name: &str,
        leadership: watch::Receiver<Leadership>,
    ) -> Feed {
        subscription.update(Topic::of_agent(name).map(TopicChange::Add).into(), None);

        Feed {
            sequence: 0,
            interests: Interests::default(),
            presented: Presented::default(),
            subscription,
            leadership,
            cluster: Bytes::new(),
            subscribed_visibility: Arc::default(),
            near: Vec::new(),
            is_near_outdated: false,
            applied: None,
            sent: None,
            unsent: EncodedChanges::default(),
            permit: None,
            ticket: None,
            used: Instant::now(),
        }
    }

    /// Applies the changes of interests in a request, and determines which state of the rows the agent has.
    pub fn update(
        &mut self,
        request: &Follow,
        from: Position,
        sender: &Sender,
    ) -> Result<(), RpcFailure> {
        // A feed that was just made has the sequence 0, and requests begin with 1.
        let is_delayed = request.sequence <= self.sequence;
        let lacks_first = self.sequence == 0 && !request.is_first;
        if is_delayed || lacks_first {
            debug!(
                node = sender.name,
                sequence = request.sequence,
                last = self.sequence,
                "feed request out of order"
            );
            return Err(no_feed());
        }

        let added = decode_interests(&request.added)?;
        let mut released = decode_interests(&request.released)?;
        let kept = if request.is_first { 0 } else { self.interests.len() };
        if kept + added.len() + request.requested.len() > MAX_INTERESTS + released.len() {
            let text = format!("the agent has more than {MAX_INTERESTS} interests");
            return Err(RpcFailure::new(Cause::Unavailable, text));
        }

        // A first request states everything, and replaces what this feed remembers.
        if request.is_first {
            self.presented = Presented::default();
            self.applied = None;
            self.sent = None;
            released = self.interests.iter().cloned().collect();
        }

        // Add before releasing, so that no change is missed of rows that pass from one interest to another.
        self.add(&added);
        let added = Interests::from_iter(added);
        released.retain(|interest| !added.contains(interest));
        self.release(&released);

        // The agent may have cancelled its last request, so it has either of two states.
        let is_stated =
            |rows: &Rows| rows.index == from.index && rows.fingerprint == request.visibility;
        self.applied =
            [self.sent.take(), self.applied.take()].into_iter().flatten().find(is_stated);

        self.sequence = request.sequence;
        self.used = Instant::now();
        self.drop_unsent();
        Ok(())
    }

    /// Adds interests, and subscribes to the topics of the new ones.
    pub fn add(&mut self, interests: &[Interest]) {
        let mut topics = Vec::new();
        for interest in interests {
            if !self.interests.insert(interest.clone()) {
                continue;
            }

            topics.extend(interest.topics().into_iter().map(TopicChange::Add));
            self.is_near_outdated |= matches!(interest, Interest::Kv(_));
            if let Interest::Query(_, name) = interest {
                self.presented.add_query(name);
            }
        }

        self.subscription.update(topics, None);
    }

    /// Removes interests, and their references to topics.
    pub fn release(&mut self, interests: &[Interest]) {
        let mut topics = Vec::new();
        for interest in interests {
            if self.interests.contains(interest) {
                self.interests.remove(interest);
                topics.extend(interest.topics().into_iter().map(TopicChange::Remove));
                self.is_near_outdated |= matches!(interest, Interest::Kv(_));
                if let Interest::Query(..) = interest {
                    self.presented.release_query();
                }
            }
        }

        self.subscription.update(topics, None);
    }

    /// Advances to the newest view, for an agent that has stated this position and this fingerprint of its visibility.
    pub fn step(
        &mut self,
        from: Position,
        fingerprint: u64,
        sender: &Sender,
    ) -> Result<Step, RpcFailure> {
        let Window { since, now: view, changed } = self.subscription.advance();
        for rows in [&mut self.applied, &mut self.sent].into_iter().flatten() {
            rows.view.get_or_insert_with(|| Arc::clone(&since));
        }

        // The window does not describe the step of an agent that has missed a response.
        let old_view = self.applied.as_ref().and_then(|rows| rows.view.clone());
        let is_at_window = old_view.as_ref().is_some_and(|old| Arc::ptr_eq(old, &since));
        let changed = if is_at_window { changed } else { None };

        let unchanged = match &changed {
            Some(topics) if !topics.iter().any(|it| may_change_permissions(it)) => {
                self.presented.unchanged_visibility(sender)
            }
            _ => None,
        };
        let keeps_permissions = unchanged.is_some();
        let visibility = unchanged
            .unwrap_or_else(|| self.presented.visibility(&since, &view, sender, &self.interests));

        self.is_near_outdated |=
            changed.as_ref().is_none_or(|topics| topics.iter().any(|it| may_change_keys(it)));
        self.follow_topics(&view, &visibility);

        // An operator may have shut the agent out while its request waited.
        if !keeps_permissions {
            sender.admit(&view)?;
        }

        let old_visibility = match &self.applied {
            Some(rows) => Some(Arc::clone(&rows.visibility)),
            // This feed did not send the agent's rows, but they were selected by the same permissions.
            None if visibility.fingerprint() == fingerprint => Some(Arc::clone(&visibility)),
            None => None,
        };
        let from = old_view.as_ref().map_or(from, |view| view.position());
        let is_same_visibility =
            old_visibility.as_ref().is_some_and(|old| Arc::ptr_eq(old, &visibility));
        let changed_topics = if is_same_visibility { changed } else { None };
        Ok(Step { from, old_view, old_visibility, view, visibility, changed_topics })
    }

    /// Updates the topics that depend on the catalog: those of the permissions and of the near prefixes.
    fn follow_topics(&mut self, view: &Arc<View>, visibility: &Arc<Visibility>) {
        let mut topics = Vec::new();
        if !Arc::ptr_eq(visibility, &self.subscribed_visibility) {
            visibility.topics_since(&self.subscribed_visibility, |topic, is_added| {
                let change = if is_added { TopicChange::Add } else { TopicChange::Remove };
                topics.push(change(topic));
            });
            self.subscribed_visibility = visibility.clone();
        }

        if std::mem::take(&mut self.is_near_outdated) {
            let near = view.near_prefixes(&self.interests);
            if near != self.near {
                let topic = |prefix: &KvRowKey| Topic::Rows(Interest::Kv(prefix.clone()));
                topics.extend(near.iter().map(topic).map(TopicChange::Add));
                topics.extend(self.near.iter().map(topic).map(TopicChange::Remove));
                self.near = near;
            }
        }

        self.subscription.update(topics, Some(view));
    }

    /// Notes that the last step has nothing for the agent, which therefore gets no response.
    pub fn skip(&mut self, step: Step, from: Position, fingerprint: u64) {
        self.applied =
            Some(Rows { index: from.index, fingerprint, view: None, visibility: step.visibility });
    }

    /// Notes that the changes of the last step are sent.
    pub fn mark_sent(&mut self, step: &Step) {
        self.sent = Some(Rows {
            index: step.view.index(),
            fingerprint: step.visibility.fingerprint(),
            view: None,
            visibility: Arc::clone(&step.visibility),
        });
    }

    /// Whether the agent has yet to request a part of the changes.
    pub fn has_unsent(&self) -> bool {
        !self.unsent.head.is_empty() || !self.unsent.items.is_empty()
    }

    /// Frees the buffers of the last changes, and lets another large fetch begin.
    fn drop_unsent(&mut self) {
        self.unsent = EncodedChanges::default();
        self.permit = None;
    }

    /// Takes the next page of the changes.
    pub fn page(&mut self) -> Response {
        let EncodedChanges { head, items } = &mut self.unsent;
        let length = PAGE_BYTES.min(head.len() + items.len());
        let bytes: Bytes = head.chain(items).copy_to_bytes(length);

        let has_more = self.has_unsent();
        if !has_more {
            self.drop_unsent();
        }

        self.used = Instant::now();
        Response { bytes, has_more, ..Response::default() }
    }
}

/// Whether a change of this topic can alter who an agent is, or what it may receive.
fn may_change_permissions(topic: &Topic) -> bool {
    match topic {
        // The agent's node proves its name, and a prepared query lends it a token.
        Topic::Rows(interest) => matches!(interest, Interest::Node(_) | Interest::Queries(_)),
        Topic::Object(_)
        | Topic::Token(_)
        | Topic::Objects
        | Topic::AnyEntry
        | Topic::Everybody => true,
    }
}

/// Whether a change of this topic can alter an agent's near prefixes.
fn may_change_keys(topic: &Topic) -> bool {
    matches!(topic, Topic::Rows(Interest::Kv(_)) | Topic::Everybody)
}

/// The failure that makes an agent send a first request again.
pub(super) fn no_feed() -> RpcFailure {
    RpcFailure::new(Cause::NoFeed, "the server does not have this agent's interests")
}
