//! What one stream wants, has been sent, and has acknowledged: pure.
//!
//! For each kind of resource, at most one response awaits the client's answer. Changes in the meantime go into the next
//! response, so no queue builds up for a slow client. A resource is sent only if its bytes have changed, so a rejected
//! resource is not repeated. Only names that are marked as *due*, meaning possibly changed, are looked up again.
//!
//! Source: Envoy, "xDS REST and gRPC protocol".

use crate::resources::{Kind, Resource, Source};
use crate::target::WILDCARD;
use bytes::Bytes;
use model::{Index, Text};
use std::sync::Arc;

/// The subscriptions of a stream. `T` is what it keeps for each name.
pub struct Session<T> {
    kinds: [Subscribed<T>; 3],
    nonce: u64,
    /// Whether the resources depend on other keys of the catalogs than at the last call of [`Session::take_new_sources`].
    has_new_sources: bool,
}

/// The names of one kind.
struct Subscribed<T> {
    /// Sorted by name.
    slots: Vec<Slot<T>>,
    has_requested: bool,
    /// Whether any request has listed a name. From then on, an empty list means no resources instead of all.
    has_named: bool,
    /// Whether a slot is due.
    is_due: bool,
    /// The nonce of the response that is not answered.
    unanswered: Option<u64>,
}

/// The state of the subscription to one resource.
pub struct Slot<T> {
    pub name: Text,
    pub topic: T,
    pub sent: Option<Versioned>,
    /// Whether `sent` is in the response that the client has not answered yet.
    pub is_in_flight: bool,
    pub accepted: Option<Versioned>,
    /// The client's reason, if it has rejected what was sent last.
    pub rejection: Option<Text>,
    /// Whether the client may have the resource from an earlier stream.
    pub may_be_held: bool,
    /// Whether the resource may have changed since it was last looked up.
    is_due: bool,
    /// Whether the resource must be sent even if it has not changed.
    is_forced: bool,
}

/// A resource, with the index up to which it has all changes.
#[derive(Clone)]
pub struct Versioned {
    pub resource: Arc<Resource>,
    pub index: Index,
}

/// The names in a request.
pub struct Request<'r> {
    pub kind: Kind,
    pub names: Vec<&'r str>,
    /// Whether the client states a version, and so has resources of this kind.
    pub has_version: bool,
}

/// A response that is due, with its encoded resources.
#[derive(Debug)]
pub struct Response {
    pub kind: Kind,
    pub nonce: u64,
    pub resources: Vec<Bytes>,
}

impl<T> Default for Session<T> {
    fn default() -> Session<T> {
        let unused = |_| Subscribed {
            slots: Vec::new(),
            has_requested: false,
            has_named: false,
            is_due: false,
            unanswered: None,
        };
        Session { kinds: Kind::ALL.map(unused), nonce: 0, has_new_sources: false }
    }
}

impl<T> Slot<T> {
    fn new(name: &str, topic: T, may_be_held: bool) -> Slot<T> {
        Slot {
            name: name.into(),
            topic,
            sent: None,
            is_in_flight: false,
            accepted: None,
            rejection: None,
            may_be_held,
            is_due: true,
            is_forced: false,
        }
    }

    /// The resource that was sent last.
    pub fn resource(&self) -> Option<&Resource> {
        self.sent.as_ref().map(|sent| &*sent.resource)
    }

    /// Whether a response may leave out this listener or cluster. A client deletes what such a response omits, so this
    /// is safe only if the client cannot have the resource yet.
    pub fn may_be_omitted(&self) -> bool {
        self.sent.is_none() && !self.may_be_held && self.name.as_str() != WILDCARD
    }

    /// Stores the current resource. Returns whether it must be sent.
    fn update(&mut self, resource: Arc<Resource>, index: Index) -> bool {
        self.is_due = false;
        let is_forced = std::mem::take(&mut self.is_forced);

        if let Some(sent) = &mut self.sent
            && sent.resource.bytes == resource.bytes
            && !is_forced
        {
            // The bytes are equal, but other instances may be behind the same addresses now.
            if let (Some(accepted), None) = (&mut self.accepted, &self.rejection) {
                accepted.resource = Arc::clone(&resource);
            }
            sent.resource = resource;
            return false;
        }

        self.sent = Some(Versioned { resource, index });
        self.is_in_flight = true;
        true
    }
}

impl<T> Session<T> {
    /// The names of a kind.
    pub fn slots(&self, kind: Kind) -> &[Slot<T>] {
        &self.kinds[kind as usize].slots
    }

    /// The resources of all kinds that were sent last.
    pub fn resources(&self) -> impl Iterator<Item = &Resource> {
        self.kinds.iter().flat_map(|it| &it.slots).filter_map(Slot::resource)
    }

    /// Whether any response was sent.
    pub fn has_responded(&self) -> bool {
        self.nonce > 0
    }

    /// Whether any resource may have changed since it was last looked up.
    pub fn is_any_due(&self) -> bool {
        self.kinds.iter().any(|it| it.is_due)
    }

    /// Whether a request of this kind has arrived.
    pub fn has_requested(&self, kind: Kind) -> bool {
        self.kinds[kind as usize].has_requested
    }

    /// Returns whether the stream must renew its watches on the catalogs, and resets that flag.
    pub fn take_new_sources(&mut self) -> bool {
        std::mem::take(&mut self.has_new_sources)
    }

    /// Marks the resources as due that depend on a key for which `has_changed` holds.
    pub fn mark(&mut self, has_changed: impl Fn(&Source) -> bool) {
        self.mark_slots(|slot| {
            slot.resource().is_some_and(|it| it.origin.sources.iter().any(&has_changed))
        });
    }

    pub fn mark_all(&mut self) {
        self.mark_slots(|_| true);
    }

    fn mark_slots(&mut self, is_concerned: impl Fn(&Slot<T>) -> bool) {
        for subscribed in &mut self.kinds {
            for slot in subscribed.slots.iter_mut().filter(|slot| is_concerned(slot)) {
                slot.is_due = true;
                subscribed.is_due = true;
            }
        }
    }

    /// Records an acknowledgement, or a rejection if there is an `error`. Returns `false`, and changes nothing, unless `nonce`
    /// belongs to the unanswered response.
    pub fn answer(&mut self, kind: Kind, nonce: &str, error: Option<&Text>) -> bool {
        let subscribed = &mut self.kinds[kind as usize];
        if subscribed.unanswered.take_if(|sent| nonce.parse() == Ok(*sent)).is_none() {
            return false;
        }

        for slot in subscribed.slots.iter_mut().filter(|it| it.is_in_flight) {
            slot.is_in_flight = false;
            slot.rejection = error.cloned();
            if error.is_none() {
                slot.accepted.clone_from(&slot.sent);
            }
        }
        true
    }

    /// Replaces the subscribed names of a kind, and returns whether they have changed.
    ///
    /// Call it even for a request with an outdated nonce, because the client has forgotten the names that it drops.
    pub fn subscribe(&mut self, request: Request<'_>, mut topic: impl FnMut(&str) -> T) -> bool {
        let Request { kind, mut names, has_version } = request;
        let subscribed = &mut self.kinds[kind as usize];

        // Only in the first request does a version come from an earlier stream. Later requests echo this stream's
        // versions.
        let may_be_held = has_version && !subscribed.has_requested;
        subscribed.has_requested = true;

        subscribed.has_named |= !names.is_empty();
        if kind.is_whole() && !subscribed.has_named {
            names.push(WILDCARD);
        }
        names.retain(|it| !it.is_empty() && (kind.is_whole() || *it != WILDCARD));
        names.sort_unstable();
        names.dedup();
        if subscribed.slots.iter().map(|it| it.name.as_str()).eq(names.iter().copied()) {
            return false;
        }

        // Both lists are sorted, so one pass finds the slots that stay.
        let mut old = std::mem::take(&mut subscribed.slots).into_iter().peekable();
        let slot = |name: &str| {
            while old.next_if(|it| it.name.as_str() < name).is_some() {}
            let kept = old.next_if(|it| it.name.as_str() == name);
            kept.unwrap_or_else(|| Slot::new(name, topic(name), may_be_held))
        };
        subscribed.slots = names.iter().copied().map(slot).collect();

        subscribed.is_due = true;
        self.has_new_sources = true;
        true
    }

    /// The next response of a kind, if one is due. `current` returns `None` for a resource that is not known yet.
    pub fn respond(
        &mut self,
        kind: Kind,
        index: Index,
        current: impl FnMut(&Slot<T>) -> Option<Arc<Resource>>,
    ) -> Option<Response> {
        let subscribed = &mut self.kinds[kind as usize];
        if subscribed.unanswered.is_some() || !subscribed.is_due {
            return None;
        }

        let mut has_changes = false;
        let mut has_new_settings = false;
        for (position, resource) in subscribed.look_up(kind, current)? {
            let slot = &mut subscribed.slots[position];
            let before = slot.resource();
            self.has_new_sources |=
                before.is_none_or(|it| it.origin.sources != resource.origin.sources);
            has_new_settings |= before.is_some_and(|it| it.settings != resource.settings);
            has_changes |= slot.update(resource, index);
        }
        if !has_changes {
            return None;
        }

        self.nonce += 1;
        subscribed.unanswered = Some(self.nonce);
        let response = Response { kind, nonce: self.nonce, resources: subscribed.encoded(kind) };

        // Envoy does not use a changed cluster until it has received its endpoints again.
        if has_new_settings {
            self.kinds[Kind::Endpoints as usize].force();
        }
        Some(response)
    }
}

impl<T> Subscribed<T> {
    /// Looks up the resources of the due slots, and returns each with the position of its slot.
    ///
    /// Returns `None` if the response must wait, because omitting an unknown resource would make the client delete it.
    fn look_up(
        &mut self,
        kind: Kind,
        mut current: impl FnMut(&Slot<T>) -> Option<Arc<Resource>>,
    ) -> Option<Vec<(usize, Arc<Resource>)>> {
        let mut found = Vec::new();
        let mut is_any_lacking = false;
        let mut is_blocked = false;

        for (position, slot) in self.slots.iter().enumerate().filter(|(_, slot)| slot.is_due) {
            match current(slot) {
                Some(resource) => found.push((position, resource)),
                None => {
                    is_any_lacking = true;
                    is_blocked |= kind.is_whole() && slot.sent.is_none() && !slot.may_be_omitted();
                }
            }
        }

        self.is_due = is_any_lacking;
        (!is_blocked).then_some(found)
    }

    /// Makes the next response repeat all resources.
    fn force(&mut self) {
        self.is_due = true;
        for slot in &mut self.slots {
            slot.is_due = true;
            slot.is_forced = true;
        }
    }

    /// The resources for a response. Names that the wildcard covers are not repeated.
    fn encoded(&self, kind: Kind) -> Vec<Bytes> {
        if !kind.is_whole() {
            let changed = self.slots.iter().filter(|slot| slot.is_in_flight);
            return changed.filter_map(Slot::resource).map(|it| it.bytes.clone()).collect();
        }

        let wildcard = self.slots.iter().find(|it| it.name.as_str() == WILDCARD);
        let covered = wildcard.and_then(Slot::resource).map_or(&[][..], |all| &all.names);
        let slots = self.slots.iter().filter(|slot| covered.binary_search(&slot.name).is_err());
        slots.filter_map(Slot::resource).map(|it| it.bytes.clone()).collect()
    }
}

#[cfg(test)]
mod tests;
