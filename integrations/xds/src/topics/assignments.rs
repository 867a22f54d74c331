//! The encoded endpoints of a name. Streams share them if their tokens show the same instances and they prefer the same zone.

use super::lookup::{Found, Subject};
use super::{MAX_VARIANTS, Preference, Topic, Topics};
use crate::catalogs::{Caller, CallerView, Lack};
use crate::endpoints;
use crate::resources::Resource;
use algorithms::sync::lock;
use catalog::acl::{self, Access, Fingerprint};
use model::{Folded, Index, Text};
use rutter_core::CatalogReader;
use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::Ordering::SeqCst;
use std::time::Duration;
use tokio::time::Instant;

/// How long endpoints are shared that depend on more than the catalog, such as on which datacenters respond.
const SHORT_LIFE: Duration = Duration::from_secs(1);

/// The encodings of one name.
#[derive(Default)]
pub(super) struct Assignments {
    stamp: Stamp,
    variants: HashMap<Audience, Variant>,
}

/// The state from which the cached encodings were made. They are dropped when it changes.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
struct Stamp {
    /// The last change of the rows, or a later index.
    changed: Index,
    /// Changes when the catalog is restored from a backup.
    restored: Index,
    /// The number of configuration reloads.
    generation: u64,
}

/// The clients that get the same encoding.
#[derive(PartialEq, Eq, Hash)]
struct Audience {
    /// `None` if the token may read every instance, so that all such tokens share one encoding.
    permissions: Option<Fingerprint>,
    preferred_zone: Text,
    /// What the name means in the client's network.
    zone_key: Option<Folded>,
}

/// The cached encoding for one audience.
struct Variant {
    resource: Arc<Resource>,
    /// The other datacenters that were read, with their indexes.
    others: Vec<(Arc<dyn CatalogReader>, Index)>,
    expires: Option<Instant>,
}

impl Variant {
    fn is_valid(&self) -> bool {
        self.expires.is_none_or(|at| Instant::now() < at)
            && self.others.iter().all(|(reader, index)| reader.view().index() == *index)
    }
}

impl Assignments {
    /// Caches an encoding, unless the cache has moved on to a newer state meanwhile. Returns its resource.
    fn keep(&mut self, stamp: Stamp, audience: Audience, variant: Variant) -> Arc<Resource> {
        let resource = Arc::clone(&variant.resource);
        if self.stamp == stamp {
            self.variants.insert(audience, variant);
        }

        resource
    }
}

impl Topics {
    /// The endpoints of a name.
    pub(super) fn assignment(&self, topic: &Topic, caller: &Caller) -> Result<Arc<Resource>, Lack> {
        // Lock before taking the view, so that the cache never goes back to an older view.
        let mut assignments = lock(&topic.assignments);
        let generation = self.generation.load(SeqCst);
        let seen = self.catalogs.view_for(topic.target.datacenter.as_deref(), caller)?;
        let subject = self.subject(&topic.target, &seen, caller)?;

        let changed = match &subject {
            Subject::Service { changed, .. } => *changed,
            Subject::Zone(name) => name.index(),
            _ => seen.view.index(),
        };
        let stamp = Stamp { changed, restored: seen.view.tables().restored, generation };
        if assignments.stamp != stamp || assignments.variants.len() >= MAX_VARIANTS {
            *assignments = Assignments { stamp, variants: HashMap::new() };
        }

        let near = self.preference_of(topic, caller);
        let audience = audience(&subject, &seen, near.as_ref());
        if let Some(known) = assignments.variants.get(&audience).filter(|it| it.is_valid()) {
            return Ok(Arc::clone(&known.resource));
        }

        let make_variant = || {
            let mut found = self.look_up(&topic.target, &subject, &seen, caller)?;
            let others = std::mem::take(&mut found.others);
            let resource = Arc::new(encode(&topic.name, found, near));
            self.encodings.inc();

            let is_service = matches!(subject, Subject::Service { .. });
            let expires = (!is_service).then(|| Instant::now() + SHORT_LIFE);
            Ok(Variant { resource, others, expires })
        };

        if !subject.may_be_large() {
            return Ok(assignments.keep(stamp, audience, make_variant()?));
        }

        // Other streams would block their threads while they wait for the lock.
        drop(assignments);
        self.lane.run(caller.turn.as_ref(), || {
            let variant = make_variant()?;
            Ok(lock(&topic.assignments).keep(stamp, audience, variant))
        })
    }

    /// The zone that a client prefers for a name. Zones of other datacenters are not near, whatever they are called.
    fn preference_of(&self, topic: &Topic, caller: &Caller) -> Option<Preference> {
        if topic.target.datacenter.is_some() {
            return None;
        }

        let mut preference = lock(&self.preference).clone()?;
        if !caller.zone.is_empty() {
            preference.zone = caller.zone.clone();
        }
        (!preference.zone.is_empty()).then_some(preference)
    }
}

fn audience(subject: &Subject<'_>, seen: &CallerView, near: Option<&Preference>) -> Audience {
    let permissions = &seen.permissions;
    let shows_all = matches!(subject, Subject::Service { service, .. }
        if permissions.service_read(service.service.as_str())
            && permissions.allows_all(acl::Resource::Node, "", Access::Read));

    Audience {
        permissions: (!shows_all).then(|| permissions.fingerprint()),
        preferred_zone: near.map(|it| it.zone.clone()).unwrap_or_default(),
        zone_key: match subject {
            Subject::Zone(name) => Some(name.key().clone()),
            _ => None,
        },
    }
}

fn encode(name: &str, found: Found, near: Option<Preference>) -> Resource {
    let Found { endpoints: mut all, mut origin, .. } = found;
    all.retain(|it| endpoints::refusal(it).is_none());
    origin.has_endpoints = !all.is_empty();
    origin.is_denied &= all.is_empty();

    // No zone of another datacenter is preferred, and `instances` lists only local instances.
    if origin.remote.is_some() {
        return Resource { origin, ..Resource::of([endpoints::assignment(name, &all, None)]) };
    }

    let near = near.as_ref().map(|it| (it.zone.as_str(), it.min_instances));
    let encoded = Resource::of([endpoints::assignment(name, &all, near)]);
    let mut instances = Vec::from_iter(all.into_iter().map(|it| it.instance));
    instances.sort();
    Resource { instances: instances.into(), origin, ..encoded }
}
